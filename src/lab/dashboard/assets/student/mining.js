// Shows the miner at work: its hashes beside the target, the header, and the blocks it has found.

import { h } from "../common/dom.js";
import { displayHash, fromHex } from "../common/sha256.js";
import { BARRED } from "./miner.js";
import { button, card, explorer, link, zeros } from "./widgets.js";
import { coins, count, duration } from "../common/words.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Work} Work
 * @typedef {import("./miner.js").Miner} Miner
 * @typedef {import("../common/dom.js").Child} Child
 */

/** @param {number} number */
const whole = (number) => Math.round(number).toLocaleString("en");

/** The mean number of tries until a hash is at most `limit`. @param {string} limit */
const triesFor = (limit) => 2 ** 256 / (Number(BigInt(`0x${limit}`)) + 1);

/** @param {Child} label @param {string | undefined} hash @param {import("../common/dom.js").Props} [props] */
const hashRow = (label, hash, props) => h("li", props, h("span", null, label), hash && zeros(hash));

const introduction = () => [
  h(
    "ol.steps",
    null,
    h("li", null, "Your node puts new payments into a block, with a reward for you."),
    h("li", null, "Your browser changes one number in it, the nonce, and computes the hash."),
    h("li", null, "If the hash starts with enough zeros, you win. If not, it tries again."),
  ),
  h("p.muted", null, "Your browser mines slowly, and only while you can see this page."),
];

/** @param {Miner} miner @param {Work} work */
function race({ recent, best }, { target }) {
  const isWinner = (/** @type {string | undefined} */ hash) => !!hash && hash <= target;
  return h(
    "div.race",
    { key: "race" },
    h(
      "ul.goal",
      null,
      hashRow("Target", target),
      hashRow("Your best", best?.hash, { "data-winner": isWinner(best?.hash) }),
    ),
    h("p", { "aria-hidden": "true" }, h("span", null, "Nonce"), h("span", null, "Hash")),
    h(
      "ul",
      { id: "hashes", "aria-label": "Latest tries" },
      recent.map(({ nonce, hash }) =>
        hashRow(whole(nonce), hash, { "data-winner": isWinner(hash) }),
      ),
    ),
  );
}

/** @param {Miner} miner @param {Work} work */
function odds({ tries }, { target, rate }) {
  /** @param {string} value @param {string} label @param {import("../common/dom.js").Props} [props] */
  const figure = (value, label, props) => h("li", props, h("strong", null, value), label);
  const wait = triesFor(target) / rate;
  const unit = wait < 120 ? 1 : 60;
  return [
    h(
      "ul.figures",
      null,
      figure(whole(tries), "tries so far", { id: "tries", "data-count": tries }),
      figure(rate < 10 ? rate.toPrecision(2) : whole(rate), "tries a second"),
      figure(duration(Math.max(1, Math.round(wait / unit)) * unit), "average wait"),
    ),
    h(
      "p.muted",
      null,
      `About 1 try in ${whole(triesFor(target))} wins. Every browser gets the same speed, so luck decides.`,
    ),
  ];
}

/** @param {Miner} miner @param {Work} work */
function headerCard({ recent }, work) {
  const bytes = fromHex(work.header);
  const hex = (/** @type {number} */ start, /** @type {number} */ end) =>
    displayHash(bytes.subarray(start, end));
  const time = new Date(1000 * Number.parseInt(hex(68, 72), 16));
  const payments = count(work.transactions - 1, "payment");
  /** @type {[string, Child, string][]} */
  const fields = [
    ["Version", hex(0, 4), "The rules that the block follows."],
    ["Previous block", zeros(hex(4, 36)), `The hash of block ${work.height - 1}.`],
    ["Merkle root", zeros(hex(36, 68)), `One hash for ${payments} and your reward.`],
    ["Time", time.toLocaleTimeString(), "When the block was put together."],
    ["Bits", hex(72, 76), "The target, written briefly."],
    ["Nonce", whole(recent[0]?.nonce ?? 0), "The number that changes with every try."],
  ];
  return card(
    "What you are hashing",
    `This is the header of your block ${work.height}. If it wins, you earn ${coins(work.reward)}.`,
    h(
      "dl.header",
      null,
      fields.map(([name, value, meaning]) => [
        h("dt", null, name),
        h("dd.mono", null, value),
        h("dd.muted", null, meaning),
      ]),
    ),
  );
}

/** @param {Me} me @param {import("./finds.js").Find[]} finds */
function findsCard(me, finds) {
  const rows = finds.map(({ hash, height, isStale, isPrivate }) =>
    h(
      "li",
      { key: hash, "data-hash": hash, "data-state": isStale ? "stale" : "kept" },
      link(
        explorer(me, `block/${hash}`),
        h("span.title", null, `Block ${height}`),
        isStale
          ? h("span.badge.warn", null, "Stale")
          : h("span.badge.good", null, isPrivate ? "Private" : "In the chain"),
        zeros(hash),
      ),
    ),
  );
  return card(
    "Your blocks",
    [
      !me.lesson && `You have found ${count(me.blocks_found, "block")} in this class. `,
      finds.some((find) => find.isStale) && "A stale block lost to another one, and earns nothing.",
    ],
    h("ul.rows", { id: "finds" }, rows),
  );
}

/** @param {Miner} miner */
export function minerState({ isOn, work, problem }) {
  if (!isOn) return "off";
  return work && !problem ? "mining" : "waiting";
}

/** @param {Me} me @param {Miner} miner @param {import("./finds.js").Find[]} finds */
export function miningPanel(me, miner, finds) {
  const { isOn, work, problem } = miner;
  return [
    card(
      "Mine a block",
      "A hash is a number computed from data, and nobody can predict it. The first miner whose block has a hash below the target adds that block to the chain.",
      button(isOn ? "Stop mining" : "Start mining", () => miner.turn(!isOn), {
        primary: !isOn,
        unavailable: !isOn && !me.may_mine,
        key: "switch",
      }),
      h("p.result", { role: "status", "data-tone": "warn" }, me.may_mine ? problem : BARRED),
      work ? [race(miner, work), odds(miner, work)] : introduction(),
    ),
    (finds.length > 0 || (!me.lesson && me.blocks_found > 0)) && findsCard(me, finds),
    work && headerCard(miner, work),
  ];
}
