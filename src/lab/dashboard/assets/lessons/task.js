// The hint and the progress of a lesson's task.

import { h } from "../common/dom.js";
import { icon } from "../common/widgets.js";
import { clock, count } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CaptionRecord} Caption
 */

/** The task whose hint is open. @type {import("../model/records.js").Task | undefined} */
let hinted;

/** @param {{met: number, goals: number} | undefined} record */
const isDone = (record) => record !== undefined && record.met >= record.goals;

/**
 * A task is complete once its own learner has done it, or every student has.
 * @param {View} view
 * @param {Caption} caption
 */
export function progressOf({ model, snapshot, t }, { step, task }) {
  const records = new Map(model.progress(step, t).map((record) => [record.node, record]));
  const own = records.get(task?.learner ?? null);
  const students = task?.learner ? snapshot.nodes.filter((node) => node.isStudent) : [];
  const finished = students.filter(({ node }) => isDone(records.get(node)));
  const isComplete = isDone(own) || (students.length > 0 && finished.length === students.length);
  return { own, students, finished, isComplete };
}

/** @param {View} view @param {Caption} caption */
export function taskLine(view, caption) {
  const { task } = caption;
  if (!task) return null;
  const { own, students, finished } = progressOf(view, caption);
  const met = own?.met ?? 0;
  const marks = Array.from({ length: task.goals }, (_, i) =>
    h(i < met ? "span.goal.met" : "span.goal", null, i < met && icon("check")),
  );
  let state = task.goals > 1 ? `${met} of ${task.goals} done` : "Not done yet";
  if (own && isDone(own)) state = `Done at ${clock(own.t)}`;
  const isHinted = hinted === task;
  const onclick = () => {
    hinted = isHinted ? undefined : task;
    view.page.redraw();
  };
  const verb = finished.length === 1 ? "has" : "have";
  return h(
    "div.task",
    null,
    h(
      "span.task-progress",
      null,
      marks,
      task.learner ? `Task for ${view.model.name(task.learner)}: ` : "Task: ",
      state,
    ),
    students.length > 0 &&
      h(
        "span.task-class",
        { title: finished.map(({ name }) => name).join(", ") },
        h("span.meter", { style: { "--fill": `${(100 * finished.length) / students.length}%` } }),
        `${finished.length} of ${count(students.length, "student")} ${verb} finished`,
      ),
    task.hint && h("button.opener", { "aria-expanded": String(isHinted), onclick }, "Hint"),
    isHinted && h("span.hint", null, task.hint),
  );
}
