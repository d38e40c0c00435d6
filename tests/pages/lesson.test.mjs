// Stepping through a lesson, its questions and pictures, and the progress of its task.

import assert from "node:assert/strict";
import { goalBoard } from "../../src/pages/assets/lessons/goal-board.js";
import { columnsOf } from "../../src/pages/assets/lessons/lanes.js";
import { questionCard, resolutionLine } from "../../src/pages/assets/lessons/question.js";
import { back } from "../../src/pages/assets/lessons/steps.js";
import { progressOf, taskControls, taskLine } from "../../src/pages/assets/lessons/task.js";
import { Log, test, texts } from "./support.mjs";

const CAPTION = { title: "Title", text: "Text.", steps: 4, waiting: false, focus: null };

test("back passes captions of one moment one by one", () => {
  const log = new Log("Alice");
  for (const step of [1, 2, 3, 4]) log.add("caption", { ...CAPTION, step });
  const view = log.view();
  for (const step of [3, 2, 1]) {
    back(view)();
    assert.equal(view.caption.step, step);
  }
  assert.equal(back(view), undefined);
});

test("task counts the students who have finished", () => {
  const log = new Log("Alice", "Bob", "Carol");
  const caption = {
    ...CAPTION,
    step: 4,
    task: { learner: 1, goals: 2, plan: [{ name: "Pay" }, {}] },
  };
  const addProgress = (node, met) => log.add("task", { step: 4, node, met, goals: 2 });
  for (const node of [2, 3]) log.add("student", { node, away: false, removed: false });
  log.add("caption", caption);
  addProgress(2, 2);
  addProgress(3, 1);
  const line = taskLine(log.view(), caption);
  assert.deepEqual(texts(line, ".task-class"), ["Finished: 1 of 2 students"]);
  const rows = texts(goalBoard(log.view(), caption), "li");
  assert.deepEqual(rows, ["1Pay0", "2Goal 21Carol", "Done!1Bob"]);
  assert.equal(progressOf(log.view(), caption).isComplete, false);
  addProgress(3, 2);
  assert.equal(progressOf(log.view(), caption).isComplete, true);
});

test("button of a task about fees waits until its payment is confirmed", () => {
  const log = new Log("Alice", "Bob");
  const buttons = ["0.0001", "0.001"].map((fee) => ({ text: fee, action: { action: "pay", fee } }));
  buttons.push({ text: "Mine", action: { action: "mine" } });
  const disabled = (show = "mempool", control = "confirm") => {
    const task = { learner: 1, goals: 1, plan: [{ control }], buttons };
    const [, row] = taskControls(log.view(), { step: 1, show, task });
    const found = row.children.flat().filter((child) => child.props.disabled);
    return texts(found, "button");
  };
  log.add("caption", { ...CAPTION, step: 1 });
  for (const [txid, from, fee] of [
    ["low", 1, "0.00010000"],
    ["other", 2, "0.00100000"],
  ]) {
    log.add("payment", { txid, from, to: 2, amount: "1.0", fee, inputs: [txid], outputs: [] });
    log.add("mempool", { txid, node: 1, state: "added" });
  }
  assert.deepEqual(disabled(), ["0.0001"]);
  assert.deepEqual(disabled("balances"), []);
  assert.deepEqual(disabled("mempool", "pay"), []);
  log.add("mempool", { txid: "low", node: 1, state: "confirmed" });
  assert.deepEqual(disabled(), []);
});

const QUESTION = { step: 1, text: "Which?", choices: ["A", "B", "C"] };
const resolve = (view, answer) =>
  texts(resolutionLine(view, { resolution: { ...QUESTION, answer } }), "div");

test("class sees its tally, and then how many were right or what most chose", () => {
  const log = new Log("Alice");
  log.add("class");
  log.add("tally", { step: 1, counts: [2, 1, 2] });
  const view = log.view();
  assert.deepEqual(texts(questionCard(view, { step: 1, question: QUESTION }), ".choice"), [
    "A2",
    "B1",
    "C2",
  ]);
  assert.deepEqual(resolve(view, 2), ["Which?Answer: BRight answers: 1 of 5"]);
  assert.deepEqual(resolve(view, null), ["Which?Most chosen: A / C (2 of 5)"]);
});

test("open question shows only the number of answers", () => {
  const log = new Log("Alice");
  const caption = { ...CAPTION, step: 1, waiting: true, question: QUESTION };
  log.add("class");
  log.add("caption", caption);
  log.add("tally", { step: 1, counts: [2, 1, 2] });
  const card = questionCard(log.view(), caption);
  assert.deepEqual(texts(card, ".choice"), ["A", "B", "C"]);
  assert.match(texts(card, "footer")[0], /5 answers/);
});

test("lone learner is told whether the choice was right", () => {
  const view = new Log("Alice").view();
  assert.deepEqual(resolve(view, null), []);
  view.choices.set(1, 2);
  assert.deepEqual(resolve(view, 2), ["Which?You were right: B"]);
  assert.deepEqual(resolve(view, 1), ["Which?Answer: AYou chose: B"]);
});

test("long branches are folded between the fork and the tips", () => {
  const columns = (heights) =>
    columnsOf(heights, 6)
      .map(({ height, count }) => `${height}x${count}`)
      .join(" ");
  assert.equal(columns([3, 20, 40]), "3x1 4x16 20x1 21x18 39x1 40x1");
  assert.equal(columns([2]), "1x1 2x1");
});
