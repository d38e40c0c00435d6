// The student's balance and payments.

import { h } from "../common/dom.js";
import { tr, trCount, trParts } from "../common/language.js";
import { coins } from "../pictures/parts.js";
import { HIGH_FEE } from "./pay.js";
import { button, card, dotOf, explorer, link, outcome, who } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Payment} Payment
 * @typedef {import("./actions.js").Actions} Actions
 */

/** @param {NonNullable<Me["balance"]>} balance */
export const balanceView = ({ confirmed, pending }) =>
  h(
    "div.balance",
    null,
    h(
      "strong",
      { id: "balance", "data-confirmed": confirmed, "data-pending": pending },
      // Rounding down never shows coins that cannot be spent.
      coins(Number(confirmed) >= 1 ? confirmed.replace(/(\.\d{4})\d+/, "$1") : confirmed),
    ),
    h(
      "small",
      null,
      Number(pending) ? tr("+ {coins} on the way", { coins: coins(pending) }) : tr("Your balance"),
    ),
  );

/**
 * Returns the copy with another fee that has taken the place of a payment, if there is one.
 * @param {Me} me
 * @param {Payment} payment
 */
export function replacement(me, payment) {
  if (payment.state !== "reversed") return undefined;
  const versions = me.payments.filter(({ txid }) => payment.versions.includes(txid));
  return (
    versions.find(({ state }) => state !== "reversed") ??
    versions.find(({ fee }) => Number(fee) > Number(payment.fee))
  );
}

/** @param {Payment} payment */
function stateBadge({ state, confirmations }) {
  if (state === "confirmed")
    return h(
      "span.badge.good",
      null,
      trCount("{count} confirmations", "{count} confirmation", confirmations),
    );
  if (state === "reversed") return h("span.badge.bad", null, tr("Reversed"));
  return h(
    "span.badge.warn",
    null,
    state === "pending" ? tr("Waiting for a block") : tr("Handed over"),
  );
}

/** @param {Me} me @param {Actions} actions @param {Payment} payment */
export function bumpButton(me, actions, { txid, to, amount, fee }) {
  const higher = Math.max(2 * Number(fee), Number(HIGH_FEE)).toFixed(8);
  const action = { action: "pay", from: me.node, to, amount, fee: higher, double_spend: txid };
  const success = tr("A copy with a higher fee has replaced the payment.");
  return button(tr("Raise the fee"), () => actions.send("bump", action, success), {
    unavailable: !actions.isReady,
  });
}

/** @param {Me} me @param {Actions} actions @param {Payment} payment */
function row(me, actions, payment) {
  const { txid, from, to, amount, fee, label, state } = payment;
  const direction = from === to ? "self" : from === me.node ? "out" : "in";
  const [sign, title] = {
    in: [
      "+",
      label === "welcome" ? tr("Welcome gift") : trParts("From {name}", { name: who(me, from) }),
    ],
    out: ["−", trParts("To {name}", { name: who(me, to) })],
    self: ["", tr("Back to yourself")],
  }[direction];
  return h(
    "li",
    { key: txid, "data-txid": txid, "data-state": state, "data-direction": direction },
    link(
      explorer({ ...me, node: state === "elsewhere" ? to : me.node }, `tx/${txid}`),
      h("span.title", null, dotOf(me, direction === "in" ? from : to), h("span", null, title)),
      h("strong", null, sign, coins(amount)),
      stateBadge(payment),
      direction !== "in" && fee && h("small", null, tr("fee {coins}", { coins: coins(fee) })),
    ),
    direction === "out" && state === "pending" && bumpButton(me, actions, payment),
  );
}

/** @param {Me} me @param {Actions} actions */
export const paymentList = (me, actions) =>
  card(
    tr("Your payments"),
    me.payments.length
      ? tr(
          "A payment is confirmed once it is in a block, and gets safer with each block after that.",
        )
      : tr("New payments appear here. Your balance includes all earlier ones."),
    outcome("bump-result", actions.result("bump")),
    h(
      "ul.rows",
      { id: "payments" },
      me.payments.map((payment) => !replacement(me, payment) && row(me, actions, payment)),
    ),
  );
