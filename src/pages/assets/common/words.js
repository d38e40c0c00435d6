// Formats numbers, times and lists for people.

/** @param {number} number @param {string} noun */
export const count = (number, noun) =>
  `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

/**
 * Rounds to three significant digits.
 * @param {number} number
 */
const round = (number) => Number(number.toPrecision(3));

/** @param {number} fraction */
export function percent(fraction) {
  // One node of a large simulation has less than a tenth of a percent.
  const value = 100 * fraction;
  return `${Number(value < 0.05 ? value.toPrecision(1) : value.toFixed(fraction < 0.1 ? 1 : 0))}%`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 0.9995) return `${Number((seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0))} ms`;
  return seconds < 120 ? `${round(seconds)} s` : `${round(seconds / 60)} min`;
}

/**
 * Formats a time since the start of the lab, as 4:07 or 1:04:07.
 * @param {number} t
 */
export function clock(t) {
  const whole = Math.max(0, Math.floor(t));
  const [hours, minutes, seconds] = [
    Math.floor(whole / 3600),
    Math.floor(whole / 60) % 60,
    whole % 60,
  ];
  const parts = hours ? [hours, minutes, seconds] : [minutes, seconds];
  return parts.map((part, i) => String(part).padStart(i ? 2 : 1, "0")).join(":");
}

/** @param {number} bits Per second. */
export const bandwidth = (bits) =>
  bits < 1e6 ? `${round(bits / 1e3)} kbit/s` : `${round(bits / 1e6)} Mbit/s`;

/**
 * Drops the trailing zeros of an amount.
 * @param {string} amount
 */
export const coins = (amount) =>
  `${amount.replace(/(\.\d*?)0*$/, "$1").replace(/\.$/, "")} coins`.replace(/^1 coins/, "1 coin");

/**
 * Rounds an amount of coins to two decimals, for a small space.
 * @param {string} value
 */
export const amount = (value) => Number(value).toLocaleString("en", { maximumFractionDigits: 2 });

/**
 * Formats a balance as "10 coins", or as "10 (+2) coins" while 2 more are unconfirmed.
 * @param {import("../model/records.js").BalanceRecord} balance
 */
export function holdings({ confirmed, pending }) {
  const text = amount(confirmed) + (Number(pending) > 0 ? ` (+${amount(pending)})` : "");
  return `${text} ${text === "1" ? "coin" : "coins"}`;
}

/** @param {string} id A txid, an outpoint or an address. */
export const abbreviate = (id) => `${id.slice(0, 6)}…${id.slice(-6)}`;

/**
 * Names up to three nodes, as "Alice, Bob and Carol" or "Alice and 5 others".
 * @param {string[]} names
 */
export function list(names) {
  if (names.length > 3) return `${names[0]} and ${(names.length - 1).toLocaleString("en")} others`;
  return names.length > 1
    ? `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`
    : (names[0] ?? "");
}

/** @param {{name: string}[]} nodes */
export const names = (nodes) => list(nodes.map((node) => node.name));

/**
 * Describes the shape of a link.
 * @param {import("../model/records.js").LinkRecord} link
 */
export function shape(link) {
  const jitter = link.jitter_ms ? ` ± ${duration(link.jitter_ms / 1000)}` : "";
  return `${duration(link.latency_ms / 1000)}${jitter}${link.bandwidth ? `, ${bandwidth(link.bandwidth)}` : ""}`;
}
