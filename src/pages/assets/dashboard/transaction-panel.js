// The state of one transaction, and of those that conflict with it, at each node.

import { h } from "../common/dom.js";
import { entry } from "../model/model.js";
import { transactionForms } from "./transaction-forms.js";
import { actionButton, empty, nodeChip } from "../common/widgets.js";
import { abbreviate, coins, count } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/model.js").Transaction} Transaction
 * @typedef {{state: "confirmed" | "mempool" | "rejected" | "replaced" | "unknown" | "down",
 *   node: number, height?: number, confirmations?: number, hasLostAncestor?: boolean}} Standing
 */

const MAX_CHIPS = 8;
const MAX_RIVALS = 3;
const ORDER = ["confirmed", "mempool", "rejected", "replaced", "unknown", "down"];

/**
 * Returns what each node makes of `tx`.
 * @param {View} view
 * @param {Transaction} tx
 * @returns {Standing[]}
 */
export function standings({ snapshot, model, t }, tx) {
  const rivals = model.rivals(tx);
  /** Only a transaction that a node lacks needs them. @type {Transaction[] | undefined} */
  let ancestorRivals;
  return snapshot.nodes.map(({ node, state, tip }) => {
    if (state !== "up" || !tip) return { node, state: "down" };
    /** @param {Transaction} candidate */
    const confirming = (candidate) =>
      candidate.blocks.find((block) => snapshot.contains(tip, block));
    const block = confirming(tx);
    if (block)
      return {
        node,
        state: "confirmed",
        height: block.height,
        confirmations: tip.height - block.height + 1,
      };
    if (rivals.some(confirming)) return { node, state: "rejected" };
    /** @param {Transaction} candidate */
    const isWaiting = (candidate) => candidate.mempool.get(node)?.at(t) === "added";
    if (isWaiting(tx)) return { node, state: "mempool" };
    ancestorRivals ??= model.ancestors(tx).flatMap((ancestor) => model.rivals(ancestor));
    if (ancestorRivals.some(confirming)) return { node, state: "rejected", hasLostAncestor: true };
    const hadIt = tx.mempool.get(node)?.at(t) !== undefined;
    return { node, state: hadIt && rivals.some(isWaiting) ? "replaced" : "unknown" };
  });
}

/**
 * Returns true if another version stands for the payment: the confirmed one, or else the latest.
 * @param {View} view
 * @param {Transaction} tx
 */
export function isReplaced(view, tx) {
  const others = view.model
    .rivals(tx)
    .filter(({ original, t }) => original === tx.original && t <= view.t);
  /** @param {Transaction} version */
  const isConfirmed = (version) =>
    standings(view, version).some(({ state }) => state === "confirmed");
  /** The time of a paused simulation stands still. @param {Transaction} version */
  const isLater = ({ t, payment }) =>
    (t - tx.t || Number(payment?.fee) - Number(tx.payment?.fee)) > 0;
  return (others.some(isLater) || others.some(isConfirmed)) && !isConfirmed(tx);
}

/** @param {Standing[]} all @param {boolean} hasRivals */
export function verdict(all, hasRivals) {
  const up = all.filter(({ state }) => state !== "down");
  /** @param {Standing["state"]} wanted */
  const number = (wanted) => up.filter(({ state }) => state === wanted).length;
  if (up.length && number("confirmed") === up.length)
    return h("span.badge.good", null, hasRivals ? "✓ Winner" : "✓ Confirmed");
  if (up.length && number("rejected") === up.length) return h("span.badge.bad", null, "✕ Lost");
  if (number("confirmed"))
    return h("span.badge.warn", null, `Confirmed on ${number("confirmed")} of ${up.length}`);
  if (number("replaced") && !number("mempool")) return h("span.badge.bad", null, "✕ Replaced");
  return h("span.badge", null, "Unconfirmed");
}

/** @param {View} view @param {Standing[]} all */
function standingRows(view, all) {
  /** @type {Map<string, Standing[]>} */
  const groups = new Map();
  for (const standing of [...all].sort((a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state))) {
    const where = standing.height === undefined ? "In a block" : `In block ${standing.height}`;
    const text = {
      confirmed: `${where}, ${count(standing.confirmations ?? 1, "confirmation")}`,
      mempool: "In the mempool",
      rejected: `Invalid: ${standing.hasLostAncestor ? "an ancestor’s" : "its"} rival is confirmed`,
      replaced: "Replaced in the mempool",
      unknown: "Does not have it",
      down: "Down",
    }[standing.state];
    entry(groups, text, () => []).push(standing);
  }
  const rows = [...groups].map(([text, group]) => {
    const chips =
      group.length > MAX_CHIPS
        ? count(group.length, "node")
        : group.map(({ node }) => nodeChip(view, node));
    return h(
      "li",
      { "data-state": group[0].state },
      h("span", null, text),
      h("span.chips", null, chips),
    );
  });
  return h("ul.standings", null, rows);
}

/** @param {View} view @param {Pick<Transaction, "outputs"> & Partial<Transaction>} tx */
export function describe({ model }, { payment, outputs }) {
  if (payment)
    return `${model.name(payment.from)} sends ${coins(payment.amount)} to ${model.name(payment.to)}`;
  if (!outputs.length) return "No node has this transaction";
  const parts = outputs
    .slice(0, 2)
    .map(
      ({ amount, node, address }) =>
        `${coins(amount)} to ${node ? model.name(node) : abbreviate(address ?? "")}`,
    );
  return parts.join(", ") + (outputs.length > 2 ? ", …" : "");
}

/** @param {View} view @param {string} txid @param {Standing[]} all */
function reorgButton(view, txid, all) {
  const isValid = all.some(({ state }) => state === "confirmed" || state === "mempool");
  const action = { action: "reorg", double_spend: txid };
  return view.offersReorg && isValid && actionButton(view, "Double-spend by a reorg", action);
}

/** @param {View} view @param {Transaction} tx @param {boolean} hasRivals */
function card(view, tx, hasRivals) {
  const all = standings(view, tx);
  return h(
    "article.transaction",
    { key: tx.txid, "data-txid": tx.txid },
    h(
      "h3",
      null,
      h("span.tag", { title: tx.txid }, tx.name),
      h("span.summary", null, describe(view, tx)),
    ),
    h(
      "p.muted",
      null,
      isReplaced(view, tx) ? h("span.badge", null, "Replaced") : verdict(all, hasRivals),
      h(
        "span.summary",
        null,
        [tx.payment?.label, tx.payment?.fee && `fee ${coins(tx.payment.fee)}`]
          .filter(Boolean)
          .join(" · "),
      ),
      h("span.mono", { title: tx.txid }, abbreviate(tx.txid)),
    ),
    standingRows(view, all),
    reorgButton(view, tx.txid, all),
  );
}

/**
 * Shows a transaction that the log does not follow, as the nodes report it now.
 * @param {View} view
 * @param {string} txid
 */
function queried(view, txid) {
  const { value, error } = view.queries.get(`tx/${txid}`, Math.floor(view.model.now));
  const response = /** @type {import("../model/records.js").TransactionResponse | undefined} */ (value);
  if (!response) return empty(error ?? "Loading…");
  const all = response.nodes.map((standing) => ({
    ...standing,
    height: view.model.blocks.get(standing.block ?? "")?.height,
  }));
  return h(
    "article.transaction",
    null,
    h("h3", null, h("span.summary", null, describe(view, response))),
    h(
      "p.muted",
      null,
      verdict(all, false),
      h("span.summary", null, "as the nodes report it now"),
      h("span.mono", null, txid),
    ),
    standingRows(view, all),
    reorgButton(view, txid, all),
  );
}

/** @param {View} view @param {string} txid */
export function transactionPanel(view, txid) {
  const tx = view.model.transactions.get(txid);
  if (!tx && view.isSaved) return empty("The saved run has no details of this transaction.");
  if (!tx) return queried(view, txid);
  const all = [tx, ...view.model.rivals(tx).slice(0, MAX_RIVALS)]
    .filter(({ t }) => t <= view.t)
    .sort((a, b) => a.t - b.t);
  if (!all.length) return empty("This transaction does not exist yet at the moment shown.");
  const forms = transactionForms(view, tx, standings(view, tx));
  // A task is done with the forms, so they come first where the two do not fit side by side.
  const columns = view.caption?.task ? "div.columns.two.forms-first" : "div.columns.two";
  if (all.length === 1)
    return h(columns, null, card(view, all[0], false), h("div.forms", null, forms));
  const isDoubleSpent = view.model.isDoubleSpent(tx);
  const coin = all[0].inputs.find((input) => all[1].inputs.includes(input)) ?? "";
  return [
    h(
      "p.conflict",
      null,
      isDoubleSpent ? "These" : "These versions of one payment",
      " spend the same coin, ",
      h("span.mono", { title: coin }, abbreviate(coin)),
      ", so a chain can hold only one of them.",
    ),
    h(
      "div.columns.two",
      null,
      all.map((rival) => card(view, rival, isDoubleSpent)),
      // A first attempt at a task may fail.
      view.caption?.task && h("div.forms", null, forms),
    ),
  ];
}
