// A task's own screen: its goals, and the controls of the present goal.

import { h } from "../common/dom.js";
import { language, tr } from "../common/language.js";
import { icon } from "../common/widgets.js";
import { coins, winningHash } from "../pictures/parts.js";
import { lostText } from "./finds.js";
import { plainMiner } from "./mining.js";
import { needsTabs, nextMove, paymentsFor, presentGoal } from "./moves.js";
import { bumpButton } from "./wallet.js";
import { button, nameOf, outcome } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Task} Task
 * @typedef {import("./api.js").Goal} Goal
 * @typedef {import("../common/dom.js").Child} Child
 * @typedef {{actions: import("./actions.js").Actions, miner: import("./miner.js").Miner,
 *   form: import("./pay.js").PayForm, finds: import("./finds.js").Finds}} Page
 */

/** The payments that the page listed when it last paid. */
let paidAfter = "";

/** @param {string} text */
const note = (text) => h("p", { key: text }, text);

/** @param {Me} me @param {Page} page @param {string} label @param {object} terms */
function payButton(me, { actions }, label, terms) {
  const listed = me.payments.map(({ txid }) => txid).join();
  const pay = () => {
    paidAfter = listed;
    actions.send("task", { action: "pay", from: me.node, ...terms }, null);
  };
  // Until the next poll shows the payment, another tap would pay again.
  const isSent = actions.result("task")?.tone === "good" && paidAfter === listed;
  return button(label, pay, { primary: true, unavailable: !actions.isReady || isSent });
}

/** @param {Me} me @param {Task} task @param {Goal} goal @param {boolean} hasFees @param {Page} page @returns {Child} */
function payControls(me, task, { to, amount }, hasFees, page) {
  const { form } = page;
  // The Wallet tab has the same form.
  const hasTabs = needsTabs(me, task);
  if (to === null || amount === null || (hasFees && hasTabs)) return !hasTabs && form.view(me);
  // The captions write names with a capital.
  const name = nameOf(me, to).replace(/^./, (first) =>
    language.code === "en" ? first.toUpperCase() : first,
  );
  const label = tr("Pay {coins} to {name}", { coins: coins(amount), name });
  return [
    hasFees && form.fees(),
    payButton(me, page, label, { to, amount, fee: hasFees ? form.fee : undefined }),
  ];
}

/** @param {Me} me @param {Task} task @param {Goal} goal @param {boolean} hasFees @param {Page} page @returns {Child} */
function controls(me, task, goal, hasFees, page) {
  const { actions, miner } = page;
  const [pending] = paymentsFor(me, goal, "pending");
  /** @param {"leave" | "return"} action */
  const travel = (action, { primary = true, isPossible = true } = {}) =>
    button(
      action === "leave" ? tr("Leave the network") : tr("Return to the network"),
      () => actions.send("task", { action, node: me.node }, null),
      { primary, unavailable: !actions.isReady || !isPossible },
    );
  switch (nextMove(me, task)) {
    case "leave":
      // The lab starts to follow a student's goals once the node has had a peer.
      if (goal.control === "leave")
        return travel("leave", { isPossible: me.nodes.some(({ peer }) => peer) });
      return [note(tr("You are back in the network. Leave again to mine alone.")), travel("leave")];
    case "return":
      return travel("return");
    case "mine":
      return [
        plainMiner(me, miner, goal.control === "mine"),
        hasFees &&
          pending?.fee && [
            note(
              tr("Your payment is waiting, with a fee of {coins}.", { coins: coins(pending.fee) }),
            ),
            bumpButton(me, actions, pending),
            outcome("task-bump-result", actions.result("bump")),
          ],
      ];
    case "earn":
      return [
        note(tr("You have too few coins. Mine a block to earn some.")),
        plainMiner(me, miner, true),
      ];
    case "pay":
      return [
        goal.control === "take_back" &&
          paymentsFor(me, goal, "confirmed").length > 0 &&
          note(tr("A block came first and confirmed your payment. Pay again.")),
        payControls(me, task, goal, hasFees, page),
      ];
    case "take_back":
      return payButton(me, page, tr("Take it back"), {
        to: me.node,
        amount: pending.amount,
        double_spend: pending.txid,
      });
    case "coins":
      return note(tr("Your coins are on their way…"));
    case "wait":
      return [
        note(tr("Waiting for the other nodes…")),
        me.away && travel("return", { primary: false }),
      ];
    default:
      return null;
  }
}

/** Says whether the student's latest block has stayed in the chain. @param {Me} me @param {import("./finds.js").Find} find */
function fate(me, { height: number, isStale }) {
  const kept = me.away
    ? tr("Only your node knows your block {number}.", { number })
    : tr("Your block {number} is in the chain. Its reward is yours while it stays there.", {
        number,
      });
  return h(
    "p.result",
    { id: "fate", role: "status", "data-tone": isStale || me.away ? "warn" : "good" },
    isStale ? lostText(number) : kept,
  );
}

/** @param {Goal} goal @param {number} position @param {number} met */
const goalRow = ({ name }, position, met) =>
  h(
    "li",
    { "data-met": String(position < met), "aria-current": position === met && "step" },
    position < met
      ? h("b", { role: "img", "aria-label": tr("Done!") }, icon("check"))
      : h("b", null, position + 1),
    h("span", null, name === null ? tr("Goal {number}", { number: position + 1 }) : tr(name)),
  );

/** @param {Me} me @param {Task} task @param {boolean} hasFees Whether the task is about fees. @param {Page} page */
export function taskView(me, task, hasFees, page) {
  const { hint, learner, plan } = task;
  const goal = presentGoal(me, task);
  const [find] = page.finds.list;
  const label = learner === null ? tr("Task for the class") : tr("Your task");
  return h(
    "div",
    { id: "task", key: "task", "data-done": String(!goal), "data-move": nextMove(me, task) },
    h("h3", { role: "status" }, goal ? label : tr("The task is done!")),
    h(
      "ol.goals",
      null,
      plan.map((each, position) => goalRow(each, position, me.lesson?.met ?? 0)),
    ),
    find && plan.some(({ control }) => control === "mine") && [fate(me, find), winningHash(find)],
    learner !== null && me.node === null && note(tr("Your node is starting…")),
    goal && [
      controls(me, task, goal, hasFees, page),
      outcome("task-result", page.actions.result("task")),
      hint &&
        h("details", { key: hint }, h("summary", null, tr("Show a hint")), h("p", null, tr(hint))),
    ],
  );
}
