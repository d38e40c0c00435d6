// Stepping through a lesson, and the progress of its task.

import assert from "node:assert/strict";
import { back } from "../../src/lab/dashboard/assets/lessons/steps.js";
import { progressOf, taskLine } from "../../src/lab/dashboard/assets/lessons/task.js";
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
  const caption = { ...CAPTION, step: 4, task: { learner: 1, goals: 2 } };
  const addProgress = (node, met) => log.add("task", { step: 4, node, met, goals: 2 });
  for (const node of [2, 3]) log.add("student", { node, away: false, removed: false });
  log.add("caption", caption);
  addProgress(2, 2);
  addProgress(3, 1);
  const line = taskLine(log.view(), caption);
  assert.deepEqual(texts(line, ".task-class"), ["1 of 2 students has finished"]);
  assert.equal(progressOf(log.view(), caption).isComplete, false);
  addProgress(3, 2);
  assert.equal(progressOf(log.view(), caption).isComplete, true);
});
