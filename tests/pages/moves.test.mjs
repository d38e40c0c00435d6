// What a task's screen offers a student next.

import assert from "node:assert/strict";
import { needsTabs, nextMove } from "../../src/pages/assets/student/moves.js";
import { test } from "./support.mjs";

const taskOf = (...controls) => ({
  plan: controls.map((control) => ({ name: "Goal", control, to: 1, amount: "2" })),
});
const student = (met, fields) => ({
  node: 5,
  lesson: { met },
  balance: { confirmed: "10" },
  payments: [],
  ...fields,
});
const paid = (...states) => ({
  payments: states.map((state) => ({ from: 5, to: 1, amount: "2", state, versions: [] })),
});

test("a student who was brought back too early leaves again", () => {
  const task = taskOf("leave", "mine", "return");
  const moves = (away) => [0, 1, 2, 3].map((met) => nextMove(student(met, { away }), task));
  assert.deepEqual(moves(false), ["leave", "leave", "wait", null]);
  assert.deepEqual(moves(true), ["wait", "mine", "return", null]);
});

test("a student pays again if the goal's payment is of no more use", () => {
  const moves = (control) =>
    ["pending", "confirmed", "reversed"].map((state) =>
      nextMove(student(0, paid(state)), taskOf(control)),
    );
  assert.deepEqual(moves("pay"), ["wait", "wait", "pay"]);
  assert.deepEqual(moves("confirm"), ["mine", "mine", "pay"]);
  assert.deepEqual(moves("take_back"), ["take_back", "pay", "wait"]);
});

test("a student without coins waits for the task's gift, or else mines", () => {
  const poor = student(0, { balance: null });
  assert.equal(nextMove(poor, { ...taskOf("pay"), coins: "10" }), "coins");
  assert.equal(nextMove(poor, taskOf("pay")), "earn");
});

test("only a goal without a control or an older file has tabs", () => {
  assert.deepEqual(
    [0, 1, 2].map((met) => needsTabs(student(met), taskOf("mine", null))),
    [false, true, false],
  );
  assert.ok(needsTabs(student(0), { plan: [{ name: null, control: "mine" }] }));
});
