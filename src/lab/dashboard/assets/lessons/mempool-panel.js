// The payments that wait in a node's mempool, by fee rate, beside those in its latest blocks.

import { h } from "../common/dom.js";
import { opener } from "../common/widgets.js";
import { count } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/model.js").Transaction} Transaction
 */

const MAX_QUEUED = 10;
const MAX_BLOCKS = 2;
const MAX_IN_BLOCK = 4;

/** In coins per byte. @param {Transaction} tx */
const feeRate = ({ payment }) => Number(payment?.fee ?? 0) / (payment?.size ?? 1);

/** @param {Transaction} a @param {Transaction} b */
const byFeeRate = (a, b) => feeRate(b) - feeRate(a);

/** @param {Transaction} tx */
const fee = ({ payment }) => payment?.fee?.replace(/\.?0+$/, "") ?? "?";

/**
 * Returns the earlier version of a payment whose fee has been raised.
 * @param {View} view
 * @param {Transaction} tx
 */
const bumped = ({ model }, tx) =>
  model
    .rivals(tx)
    .findLast((old) => old.t < tx.t && old.original === tx.original && feeRate(old) < feeRate(tx));

/** @param {View} view @param {Transaction} tx */
const title = (view, tx) =>
  opener(
    view,
    { kind: "transaction", id: tx.txid },
    tx.payment && h("bdi", null, view.model.name(tx.payment.from)),
    h("span.muted", null, tx.payment?.label ?? tx.name),
  );

/** @param {View} view @param {Transaction[]} waiting */
function queue(view, waiting) {
  if (!waiting.length) return h("p.lp-empty", null, "No payment is waiting.");
  const shown = waiting.slice(0, MAX_QUEUED);
  const replaced = shown
    .flatMap((tx) => bumped(view, tx) ?? [])
    .slice(0, MAX_QUEUED - shown.length);
  const top = feeRate(shown[0]) || 1;
  const rows = [...shown, ...replaced].sort(byFeeRate).map((tx) => {
    const position = shown.indexOf(tx) + 1;
    const isBump = position > 0 && bumped(view, tx) !== undefined;
    const style = {
      width: `${(100 * feeRate(tx)) / top}%`,
      "--color": view.model.color(tx.payment?.from ?? null),
    };
    return h(
      "li",
      {
        key: tx.txid,
        "data-txid": tx.txid,
        "data-state": position ? "waiting" : "replaced",
        "data-bump": isBump,
      },
      h("span.muted", null, position || ""),
      title(view, tx),
      h(
        "span.lp-track",
        null,
        position ? h("span.lp-bar", { style }) : h("small", null, "replaced"),
      ),
      h("span.lp-fee", null, isBump && "↑ ", fee(tx)),
    );
  });
  return [
    h("ol.lp-queue", null, rows),
    waiting.length > shown.length &&
      h("p.lp-note", null, `${waiting.length - shown.length} more are waiting.`),
  ];
}

/** @param {View} view @param {import("../model/model.js").Block} block */
function blockCard(view, block) {
  const payments = block.payments.flatMap((txid) => view.model.transactions.get(txid) ?? []);
  const rows = payments
    .sort(byFeeRate)
    .slice(0, MAX_IN_BLOCK)
    .map((tx) => {
      const isBump = bumped(view, tx) !== undefined;
      return h(
        "li",
        { key: tx.txid, "data-txid": tx.txid, "data-bump": isBump },
        title(view, tx),
        h("span.lp-fee", null, isBump && "↑ ", fee(tx)),
      );
    });
  return h(
    "li.lp-block",
    { key: block.hash, "data-hash": block.hash },
    h(
      "header",
      null,
      h("strong", null, `Block ${block.height}`),
      h("small", null, `${count(block.transactions - 1, "payment")}, ${count(block.size, "byte")}`),
    ),
    h("ul", null, rows),
  );
}

/** @param {View} view */
export function mempoolLessonPanel(view) {
  const { snapshot } = view;
  const [node] = snapshot.honest;
  if (!node) return h("p.lp-empty", null, "No node is running.");
  const waiting = snapshot.mempool(node.node).sort(byFeeRate);
  const blocks = [];
  let block = node.tip;
  for (; block?.height && blocks.length < MAX_BLOCKS; block = snapshot.blocks.get(block.parent))
    blocks.push(blockCard(view, block));
  return h(
    "div.lp-mempool",
    null,
    h(
      "section",
      null,
      h("h3", null, `${count(waiting.length, "payment")} waiting at `, h("bdi", null, node.name)),
      h(
        "p.lp-note",
        null,
        "The highest fee per byte is first. Fees are in coins; ↑ is a fee bump.",
      ),
      queue(view, waiting),
    ),
    h("section", null, h("h3", null, "The latest blocks"), h("ol.lp-blocks", null, blocks)),
  );
}
