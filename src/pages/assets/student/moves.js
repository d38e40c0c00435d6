// Decides what a student must do next in a task. It reads only the lab's state, so that neither a
// reload nor an action of the teacher leaves the student without a way on.

import { satoshis, spendable } from "./pay.js";
import { replacement } from "./wallet.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Task} Task
 * @typedef {import("./api.js").Goal} Goal
 * @typedef {"leave" | "return" | "mine" | "earn" | "pay" | "take_back" | "wait" | "coins"} Move
 *   `earn` is mining for the coins that a payment needs, and `coins` the wait for the task's gift.
 */

/** @param {Me} me @param {Task} task @returns {Goal | undefined} */
export const presentGoal = (me, task) => task.plan[me.lesson?.met ?? 0];

/** Whether the goals so far have taken the student out of the network. @param {Me} me @param {Task} task */
function shouldBeAway(me, task) {
  const controls = task.plan.slice(0, me.lesson?.met).map(({ control }) => control);
  return controls.lastIndexOf("leave") > controls.lastIndexOf("return");
}

/** The student's payments for a goal that have one of these states. @param {Me} me @param {Goal} goal @param {string[]} states */
export const paymentsFor = (me, goal, ...states) =>
  me.payments.filter(
    (payment) =>
      payment.from === me.node &&
      (goal.to === null ? payment.to !== me.node : payment.to === goal.to) &&
      states.includes(payment.state) &&
      !replacement(me, payment),
  );

/** @param {Me} me @param {Task} task @param {Goal} goal @returns {Move} */
function paymentMove(me, task, goal) {
  const needed = satoshis(goal.amount);
  /** @param {string[]} states */
  const isCovered = (...states) =>
    paymentsFor(me, goal, ...states).reduce((sum, { amount }) => sum + satoshis(amount), 0) >=
    needed;
  if (goal.control === "take_back") {
    if (isCovered("reversed")) return "wait";
    if (paymentsFor(me, goal, "pending").length) return "take_back";
  } else if (isCovered("pending", "confirmed")) return goal.control === "confirm" ? "mine" : "wait";
  if (spendable(me) > needed) return "pay";
  return task.coins && !spendable(me) && !me.payments.some(({ from }) => from === me.node)
    ? "coins"
    : "earn";
}

/** Returns null if the task is done, or if its screen has no control for the goal. @param {Me} me @param {Task} task @returns {Move | null} */
export function nextMove(me, task) {
  const goal = presentGoal(me, task);
  if (!goal?.control || me.node === null) return null;
  if (goal.control === "leave") return me.away ? "wait" : "leave";
  if (goal.control === "return") return me.away ? "return" : "wait";
  if (shouldBeAway(me, task)) {
    // Paying from outside the network takes the steps of the Attack tab.
    if (goal.control !== "mine") return null;
    return me.away ? "mine" : "leave";
  }
  if (me.away) return "return";
  return goal.control === "mine" ? "mine" : paymentMove(me, task, goal);
}

/** The text of an older file, whose goals have no names, may refer to the tabs. @param {Me} me @param {Task} task */
export const needsTabs = (me, task) =>
  task.plan.some(({ name }) => name === null) || (!!presentGoal(me, task) && !nextMove(me, task));

/** @param {Me} me @param {Task} task */
export const needsMiner = (me, task) => ["mine", "earn"].includes(nextMove(me, task) ?? "");
