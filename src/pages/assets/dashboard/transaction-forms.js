// The forms that spend a payment's coins again, raise its fee or falsify it.

import { h } from "../common/dom.js";
import { actionButton, actionForm, feeField, nodeField, numberField } from "../common/widgets.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").PaymentRecord} Payment
 */

const FALSIFICATIONS = {
  amount: "Change the amount",
  key: "Sign with another key",
  block: "Change it in its block",
  mined_block: "Change it and mine again",
};

/** @param {View} view @param {Payment} payment */
function doubleSpendForm(view, { txid, from, to, amount }) {
  const { parts } = view.snapshot;
  /** @param {number} wanted */
  const without = (wanted) => parts.find((part) => part.every(({ node }) => node !== wanted));
  // A payment that the sender handed across a partition is unknown on the sender's own side.
  const tx = view.model.transactions.get(txid);
  const wasHandedOver = tx?.mempool.has(to) && !tx.mempool.has(from);
  const via = wasHandedOver ? from : (without(from)?.[0].node ?? to);
  return h(
    "section",
    { key: "double spend" },
    h("h3", null, "Try a double spend"),
    h(
      "p.muted",
      null,
      "Spend the same coins again before a block confirms this payment, or through a node across a split.",
    ),
    actionForm(
      view,
      "Spend again",
      (values) => ({
        action: "pay",
        from,
        to: Number(values.to),
        via: Number(values.via),
        amount,
        fee: values.fee || undefined,
        double_spend: txid,
      }),
      nodeField(view, "To", "to", from),
      nodeField(view, "Through", "via", via),
      feeField(),
    ),
  );
}

/** @param {View} view @param {Payment} payment */
function feeBumpForm(view, { txid, from, to, amount }) {
  return h(
    "section",
    { key: "fee bump" },
    h("h3", null, "Pay a higher fee"),
    h("p.muted", null, "Send the same payment again. Without a value, the fee doubles."),
    actionForm(
      view,
      "Raise the fee",
      ({ fee }) => ({ action: "pay", from, to, amount, fee: fee || undefined, double_spend: txid }),
      feeField("New fee"),
    ),
  );
}

/** @param {View} view @param {Payment} payment @param {boolean} isConfirmed */
function tamperForm(view, { txid, to, amount }, isConfirmed) {
  const preset = isConfirmed ? "block" : "amount";
  const options = Object.entries(FALSIFICATIONS).map(([value, label]) =>
    h("option", { value, selected: value === preset }, label),
  );
  return h(
    "section",
    { key: "tamper" },
    h("h3", null, "Try to falsify it"),
    h(
      "div.controls",
      null,
      actionForm(
        view,
        "Submit a falsified copy",
        (values) => ({
          action: "tamper",
          payment: txid,
          what: values.what,
          amount: values.amount,
          via: Number(values.via),
        }),
        h("label", null, "How", h("select.wide", { name: "what", "aria-label": "How" }, options)),
        numberField("New amount", "amount", 2 * Number(amount)),
        nodeField(view, "Checked by", "via", to),
      ),
      actionButton(view, "Inspect", { action: "inspect", payment: txid }),
    ),
  );
}

/**
 * Returns the forms that suit the lesson and the state of `tx`, the most relevant first.
 * @param {View} view
 * @param {import("../model/model.js").Transaction} tx
 * @param {import("./transaction-panel.js").Standing[]} standings
 */
export function transactionForms(view, { payment }, standings) {
  const { task, show } = view.caption ?? {};
  if (!view.hasAccess || !payment || (view.model.isInLesson && !task)) return [];
  if (show === "block" || show === "signature") {
    const isConfirmed = standings.some(({ state }) => state === "confirmed");
    return [tamperForm(view, payment, isConfirmed)];
  }
  const isWaiting = standings.some(
    ({ node, state }) => node === payment.from && state === "mempool",
  );
  const forms = [doubleSpendForm(view, payment), isWaiting && feeBumpForm(view, payment)];
  return show === "mempool" ? forms.reverse() : forms;
}
