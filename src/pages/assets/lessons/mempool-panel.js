// The payments that wait in a node's mempool: as they arrived, or by fee rate beside its latest blocks.

import { h } from "../common/dom.js";
import { opener } from "../common/widgets.js";
import { tr, trCount } from "../common/language.js";
import { blockTitle, parties, trimmed } from "../pictures/parts.js";
import { nameOf, paymentName } from "./names.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/model.js").Transaction} Transaction
 */

const MAX_QUEUED = 9;
const MAX_IN_BLOCK = 4;

/** In coins per byte. @param {Transaction} tx */
const feeRate = ({ payment }) => Number(payment?.fee ?? 0) / (payment?.size ?? 1);

/** @param {Transaction} a @param {Transaction} b */
const byFeeRate = (a, b) => feeRate(b) - feeRate(a);

/** @param {Transaction} tx */
const fee = ({ payment }) => trimmed(payment?.fee ?? "?");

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
function title(view, { txid, payment }) {
  const text = h(
    "bdi",
    null,
    payment?.label
      ? paymentName(payment.label)
      : payment
        ? nameOf(view, payment.from)
        : tr("payment"),
  );
  return h(
    "strong",
    null,
    view.isLessonView ? text : opener(view, { kind: "transaction", id: txid }, text),
  );
}

/** @param {string} heading @param {import("../common/dom.js").Child[]} rows @param {number} total */
const list = (heading, rows, total) =>
  h(
    "section",
    null,
    h("header.lp-title", null, h("h3", null, heading), h("h3", null, tr("Fee"))),
    total ? h("ol.lp-queue", null, rows) : h("p.lp-empty", null, tr("No payment is waiting.")),
    total > MAX_QUEUED &&
      h("p.lp-note", null, tr("and {count} more", { count: total - MAX_QUEUED })),
  );

/** @param {View} view @param {Transaction[]} waiting */
function queue(view, waiting) {
  const shown = waiting.slice(0, MAX_QUEUED);
  const replaced = shown
    .flatMap((tx) => bumped(view, tx) ?? [])
    .slice(0, MAX_QUEUED - shown.length);
  const top = Math.max(...shown.map(feeRate)) || 1;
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
        position ? h("span.lp-bar", { style }) : h("small", null, tr("replaced")),
      ),
      h("span.lp-fee", null, isBump && "↑ ", fee(tx)),
    );
  });
  return list(tr("Waiting, highest fee first"), rows, waiting.length);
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
      h("strong", null, blockTitle(block.height)),
      h("small", null, trCount("{count} payments", "{count} payment", block.transactions - 1)),
    ),
    h("ul", null, rows),
  );
}

/** @param {View} view */
export function mempoolLessonPanel(view) {
  const { snapshot } = view;
  const [node] = snapshot.honest;
  if (!node) return h("p.lp-empty", null, tr("No node is running."));
  const waiting = snapshot.mempool(node.node).sort(byFeeRate);
  const latest = [node.tip, snapshot.blocks.get(node.tip?.parent ?? "")];
  const blocks = latest.map(
    (block, i) => !!block?.height && (i === 0 || block.transactions > 1) && blockCard(view, block),
  );
  return h("div.lp-mempool", null, queue(view, waiting), h("ol.lp-blocks", null, blocks));
}

/** @param {View} view */
export function arrivalsLessonPanel(view) {
  const waiting = view.snapshot.mempool(view.snapshot.honest[0]?.node);
  const rows = waiting
    .slice(0, MAX_QUEUED)
    .map((tx, i) =>
      h(
        "li",
        { key: tx.txid, "data-txid": tx.txid, "data-state": "waiting" },
        h("span.muted", null, i + 1),
        title(view, tx),
        h("span.muted", null, tx.payment && parties(tx.payment, (node) => nameOf(view, node))),
        h("span.lp-fee", null, fee(tx)),
      ),
    );
  return h("div.lp-mempool", null, list(tr("Waiting, in order of arrival"), rows, waiting.length));
}
