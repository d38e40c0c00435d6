// The chain and the mempool of the student's node.

import { h } from "../common/dom.js";
import { tr, trCount, trParts } from "../common/language.js";
import { blockTitle, coins, parties } from "../pictures/parts.js";
import { card, dotOf, explorer, link, member, nameOf, who, zeros } from "./widgets.js";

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
        h("strong", null, blockTitle(height)),
        h(
          "span.title",
          null,
          miner !== null &&
            h(
              "span",
              null,
              miner === me.node ? tr("by you") : trParts("by {name}", { name: who(me, miner) }),
            ),
        ),
        h("small", null, trCount("{count} payments", "{count} payment", transactions - 1)),
      ),
      hashLine(tr("Hash"), hash),
      hashLine(tr("Previous"), parent),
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
        h(
          "span.title",
          null,
          dotOf(me, from),
          parties({ from, to }, (node) => nameOf(me, node)),
        ),
        h("strong", null, coins(amount)),
        fee && h("small", null, tr("fee {coins}", { coins: coins(fee) })),
      ),
    ),
  );
  return card(
    tr("Waiting for a block"),
    total
      ? trCount(
          "Your node’s mempool holds {count} payments for the next blocks, highest fee first.",
          "Your node’s mempool holds {count} payment for the next block.",
          total,
        )
      : tr("New payments wait here, in your node’s mempool. It is empty now."),
    h("ul.rows", { id: "mempool" }, rows),
    total > rows.length &&
      h(
        "p.muted",
        null,
        trCount("{count} more are not shown.", "{count} more is not shown.", total - rows.length),
      ),
  );
}

/** @param {Me} me */
export const chainPanel = (me) => [
  card(
    tr("Your copy of the chain"),
    tr(
      "Each block holds payments and the hash of the previous block, so nobody can change an old block unnoticed. Tap one to look inside.",
    ),
    h(
      "ol",
      { id: "blocks" },
      me.blocks.slice(0, SHOWN_BLOCKS).map((block) => blockView(me, block)),
    ),
    h("p.more", null, link(explorer(me, ""), tr("Open your node’s explorer"))),
  ),
  mempoolCard(me),
];
