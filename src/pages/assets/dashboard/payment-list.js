// The list of payments, with the forms that make a payment and set the background traffic.

import { h } from "../common/dom.js";
import { describe, isReplaced, standings, verdict } from "./transaction-panel.js";
import { actionForm, empty, feeField, nodeField, numberField, opener } from "../common/widgets.js";
import { clock } from "../common/words.js";

/** @typedef {import("../model/view.js").View} View */

const MAX_PAYMENTS = 50;

/** @param {View} view */
export function paymentList(view) {
  const { model, snapshot } = view;
  const latest = [...model.transactions.values()]
    .filter(({ t }) => t <= view.t)
    .slice(-MAX_PAYMENTS)
    .filter((tx) => !isReplaced(view, tx))
    .reverse();
  const rows = latest.map((tx) =>
    h(
      "li",
      { key: tx.txid, "data-txid": tx.txid },
      h("time.muted", null, clock(tx.t)),
      opener(
        view,
        { kind: "transaction", id: tx.txid },
        h("span.tag", null, tx.name),
        describe(view, tx),
      ),
      verdict(standings(view, tx), model.isDoubleSpent(tx)),
    ),
  );
  const task = view.caption?.task;
  const sender = task?.learner ?? snapshot.nodes[0]?.node;
  const pay = actionForm(
    view,
    "Pay",
    ({ from, to, amount, fee, via }) => ({
      action: "pay",
      from: Number(from),
      to: Number(to),
      amount,
      fee: fee || undefined,
      via: via ? Number(to) : undefined,
    }),
    nodeField(view, "From", "from", sender),
    nodeField(view, "To", "to", snapshot.nodes.find(({ node }) => node !== sender)?.node),
    numberField("Coins", "amount", 1),
    feeField(),
    // Across a partition, a payment reaches its recipient in no other way.
    (task?.attacks || snapshot.parts.length > 1) &&
      h(
        "label.option",
        { title: "Give the transaction to the recipient’s node instead of the sender’s own" },
        h("input", { type: "checkbox", name: "via" }),
        "Hand it over",
      ),
  );
  const traffic = actionForm(
    view,
    "Set",
    ({ rate }) => ({ action: "traffic", rate: Number(rate) }),
    numberField("Background payments a second", "rate", model.traffic.at(view.t) ?? 0),
  );
  return h(
    task ? "div.columns.payments.forms-first" : "div.columns.payments",
    null,
    h(
      "section",
      null,
      rows.length
        ? h("ul.rows", null, rows)
        : empty("No payments yet. Background traffic is not listed here."),
    ),
    view.hasAccess &&
      h(
        "section.forms",
        null,
        h("div.controls", null, pay),
        !task && h("div.controls", null, traffic),
      ),
  );
}
