// The elements that several pictures use.

import { h } from "../common/dom.js";
import { tr, trCount, trLater, trParts } from "../common/language.js";

/**
 * @typedef {import("../common/dom.js").Child} Child
 * @typedef {Omit<import("../model/records.js").InspectionRecord, "type">} Inspection
 * @typedef {{txid: string, from: number, to: number, amount: string}} Payment
 * @typedef {object} Host The page that shows a picture.
 * @property {(node: number) => string} name Returns a translated name.
 * @property {number[]} nodes The lesson's own nodes.
 * @property {unknown} step An edit is reset when this changes.
 * @property {() => void} redraw
 * @property {(action: {action: string} & Record<string, unknown>) => void} [tamper] Sends an action.
 * @property {string} [ownName]
 */

/** Enough to tell hashes apart that start with four zeros. */
const SHOWN_DIGITS = 10;

/** Drops the trailing zeros of an amount. @param {string} amount */
export const trimmed = (amount) => amount.replace(/(\.\d*?)0*$/, "$1").replace(/\.$/, "");

/** @param {string} amount */
export const coins = (amount) => trCount("{count} coins", "{count} coin", trimmed(amount));

/** @param {number} number */
export const blockTitle = (number) => tr("Block {number}", { number });

/** @param {{from: number, to: number}} payment @param {Host["name"]} name */
export const parties = ({ from, to }, name) =>
  h(
    "span",
    null,
    trParts("{from} pays {to}", { from: h("bdi", null, name(from)), to: h("bdi", null, name(to)) }),
  );

/** @param {Payment} payment @param {Host} host @param {Child} [amount] */
export const paymentRow = (payment, { name }, amount = coins(payment.amount)) =>
  h("p.pic-row.pic-payment", null, parties(payment, name), h("strong", null, amount));

/** Gives equal values the same colour. @param {string} text */
export const hueOf = (text) => Number.parseInt(text.slice(-6), 36) % 360;

/**
 * The start of a hash, a key or an address.
 * @param {string} text
 * @param {{marksZeros?: boolean, hue?: number}} [options]
 */
export function shortened(text, { marksZeros = false, hue = hueOf(text) } = {}) {
  const start = text.slice(0, SHOWN_DIGITS);
  const rest = marksZeros ? start.replace(/^0+/, "") : start;
  return h(
    "code.pic-value",
    { dir: "ltr", translate: "no", "data-value": text, style: { "--hue": hue } },
    rest !== start && h("b", null, "0".repeat(start.length - rest.length)),
    `${rest}…`,
  );
}

/** @param {string} field @param {Child} label @param {Child} value */
export const labelled = (field, label, value) =>
  h("p.pic-row", { "data-field": field }, h("span.muted", null, label), value);

/** @param {{hash: string, height: number}} block */
export const winningHash = ({ hash, height }) =>
  h(
    "p.pic.pic-won",
    null,
    tr("The hash of your block {number}:", { number: height }),
    shortened(hash, { marksZeros: true }),
  );

export const arrow = () => h("span.pic-arrow", { "aria-hidden": "true" });

/** @param {string} field @param {boolean} passes @param {string} text */
export const check = (field, passes, text) =>
  h("p.pic-check", { "data-field": field, "data-passes": String(passes) }, text);

/**
 * A node reports only the first rule that a copy breaks, which may not be the one on display.
 * @param {boolean} accepted
 * @param {string} reason
 */
function verdictSentence(accepted, reason) {
  if (reason === "inconclusive")
    return trLater("{name}’s node keeps its chain, and stores this block beside it.");
  if (accepted) return trLater("{name}’s node accepts it.");
  if (reason.startsWith("high-hash"))
    return trLater("{name}’s node rejects the block: its hash has too few zeros.");
  if (reason.includes("script-verify-flag")) return trLater("{name}’s node rejects the payment.");
  if (reason.startsWith("bad-txns-inputs-missingorspent"))
    return trLater("{name}’s node rejects it: the output is already spent or unknown.");
  return trLater("{name}’s node rejects it for breaking another rule than those shown here.");
}

/** What a node has said about a falsified copy. The sentence opens to show the node's code. @param {Inspection} copy @param {Host} host */
export function verdict({ response }, host) {
  if (!response) return null;
  const { node, accepted, reason } = response;
  const name = h("bdi", null, host.name(node));
  const sentence = trParts(verdictSentence(accepted, reason ?? ""), { name });
  const props = { "data-accepted": String(accepted) };
  if (!reason) return h("p.pic-verdict", props, sentence);
  return h(
    "details.pic-verdict",
    props,
    h("summary", null, sentence),
    h("code", { lang: "en", dir: "ltr" }, reason),
  );
}
