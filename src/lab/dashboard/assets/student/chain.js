// The chain and the mempool of the student's node.

import { h } from "../common/dom.js";
import { card, dotOf, explorer, link, member, who, zeros } from "./widgets.js";
import { coins, count } from "../common/words.js";

/** @typedef {import("./api.js").Me} Me */

/** The explorer has the rest. */
const SHOWN_BLOCKS = 5;

/** A hash with a colour of its own, which shows where it occurs again. @param {string} label @param {string} hash */
const hashLine = (label, hash) =>
  h(
    "span.line",
    { style: { "--hue": String(Number.parseInt(hash.slice(-4), 16) % 360) } },
    h("small", null, label),
    zeros(hash),
  );

/** @param {Me} me @param {import("./api.js").Block} block */
const blockView = (me, { hash, parent, height, miner, transactions }) =>
  h(
    "li",
    { key: hash, "data-hash": hash, style: { "--color": member(me, miner)?.color } },
    h(
      "a",
      { href: explorer(me, `block/${hash}`), target: "_blank", rel: "noreferrer" },
      h(
        "span.heading",
        null,
        h("strong", null, `Block ${height}`),
        h("span.title", null, miner !== null && h("span", null, "by ", who(me, miner))),
        h("small", null, count(transactions - 1, "payment")),
      ),
      hashLine("Hash", hash),
      hashLine("Previous", parent),
    ),
  );

/** @param {Me} me */
function mempoolCard(me) {
  const { count: total, payments } = me.mempool;
  const rows = payments.map(({ txid, from, to, amount, fee }) =>
    h(
      "li",
      { key: txid, "data-txid": txid },
      link(
        explorer(me, `tx/${txid}`),
        h("span.title", null, dotOf(me, from), h("span", null, who(me, from), " → ", who(me, to))),
        h("strong", null, coins(amount)),
        fee && h("small", null, `fee ${coins(fee)}`),
      ),
    ),
  );
  return card(
    "Waiting for a block",
    total
      ? `Your node’s mempool holds ${count(total, "payment")} for the next blocks, highest fee first.`
      : "New payments wait here, in your node’s mempool. It is empty now.",
    h("ul.rows", { id: "mempool" }, rows),
    total > rows.length && h("p.muted", null, `${total - rows.length} more are not shown.`),
  );
}

/** @param {Me} me */
export const chainPanel = (me) => [
  card(
    "Your copy of the chain",
    "Each block holds payments and the hash of the previous block, so nobody can change an old block unnoticed. Tap one to look inside.",
    h(
      "ol",
      { id: "blocks" },
      me.blocks.slice(0, SHOWN_BLOCKS).map((block) => blockView(me, block)),
    ),
    h("p.more", null, link(explorer(me, ""), "Open your node’s explorer")),
  ),
  mempoolCard(me),
];
