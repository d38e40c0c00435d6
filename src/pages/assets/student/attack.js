// Guides a student through a double spend, once the teacher allows attacks.

import { h } from "../common/dom.js";
import { tr, trParts } from "../common/language.js";
import { coins } from "../pictures/parts.js";
import { button, card, outcome, who } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {{actions: import("./actions.js").Actions,
 *   miner: import("./miner.js").Miner, form: import("./pay.js").PayForm,
 *   open: (tab: import("./widgets.js").Tab) => void}} Page
 */

/** The latest payments are enough for an attack. */
const MAX_CANDIDATES = 3;

/** The step that sent the latest action, which shows its outcome. */
let activeStep = "";

/** @param {Page} page @param {string} step @param {object} action @param {string} success */
function send({ actions }, step, action, success) {
  activeStep = step;
  actions.send("attack", action, success);
}

/** The payments whose coins the student's own chain has not spent yet. @param {Me} me @param {Page} page */
function candidates(me, page) {
  const { actions, form, open } = page;
  const payments = me.payments.filter(
    ({ from, to, state }) =>
      from === me.node && to !== from && (state === "pending" || state === "elsewhere"),
  );
  if (!payments.length)
    return h("p.muted", null, tr("You have no unconfirmed payment to take back."));
  const rows = payments.slice(0, MAX_CANDIDATES).map((payment) => {
    const { txid, to, amount } = payment;
    const action = { action: "pay", from: me.node, to: me.node, amount, double_spend: txid };
    const success = tr(
      "You paid the same coins to yourself. Only one of the two payments can last.",
    );
    const redirect = () => {
      form.spendAgain(payment);
      open("wallet");
    };
    return h(
      "li",
      { key: txid, "data-txid": txid },
      h("strong", null, trParts("{coins} to {name}", { coins: coins(amount), name: who(me, to) })),
      button(tr("Take it back"), () => send(page, "spend", action, success), {
        unavailable: !actions.isReady,
      }),
      button(tr("Pay someone else"), redirect),
    );
  });
  return h("ul.candidates", null, rows);
}

/** @param {Me} me @param {Page} page */
export function attackPanel(me, page) {
  const { actions, miner, form, open } = page;
  /** @param {string} label @param {"leave" | "return"} action @param {string} success */
  const move = (label, action, success) =>
    button(label, () => send(page, action, { action, node: me.node }, success), {
      unavailable: !actions.isReady || me.away === (action === "leave"),
    });
  /** @param {string} name @param {string} text @param {import("../common/dom.js").Child} control */
  const step = (name, text, control) =>
    h(
      "li",
      null,
      h("p", null, text),
      control,
      name === activeStep && outcome("attack-result", actions.result("attack")),
    );
  const prepare = () => {
    form.handOver();
    open("wallet");
  };
  const mine = () => {
    if (!miner.isOn) miner.turn(true);
    open("mine");
  };
  return card(
    tr("Try to spend a coin twice"),
    tr(
      "If your payment is not in a block yet, step 3 is enough. To undo a block, you must mine faster than everyone else together, so expect to lose.",
    ),
    h(
      "ol.steps",
      null,
      step(
        "leave",
        tr("Disconnect, so that nobody sees your blocks."),
        move(tr("Leave the network"), "leave", tr("You have left the network.")),
      ),
      step(
        "pay",
        tr("Hand a payment directly to someone. Your own node does not see it."),
        button(tr("Prepare the payment"), prepare),
      ),
      step("spend", tr("Spend the same coins again."), candidates(me, page)),
      step(
        "mine",
        tr("Mine until your chain is longer than the one on the teacher’s screen."),
        button(tr("Mine in private"), mine, { unavailable: !me.away }),
      ),
      step(
        "return",
        tr("Show your chain, which ends at block {number}. The longer chain wins.", {
          number: me.height ?? 0,
        }),
        move(
          tr("Return to the network"),
          "return",
          tr("You are back. Your payments show who won."),
        ),
      ),
    ),
  );
}
