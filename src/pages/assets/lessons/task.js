// The goals, the progress, the hint and the buttons of a lesson's task.

import { h } from "../common/dom.js";
import { tr, trCount, trParts } from "../common/language.js";
import { icon } from "../common/widgets.js";
import { clock } from "../common/words.js";
import { nameOf } from "./names.js";
import { previousStepEnd } from "./steps.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CaptionRecord} Caption
 * @typedef {import("../model/records.js").Task} Task
 */

/** The task whose hint is open. @type {Task | undefined} */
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
  return { records, own, students, finished, isComplete };
}

/** @param {Task} task */
export const goalNames = ({ plan }) =>
  plan.map(({ name }, i) => (name ? tr(name) : tr("Goal {number}", { number: i + 1 })));

/** @param {string} name @param {number} position @param {boolean} isMet */
export const goalLabel = (name, position, isMet) => [
  isMet
    ? h("span.goal.met", { role: "img", "aria-label": tr("Done!") }, icon("check"))
    : h("span.goal", null, position + 1),
  name,
];

/** @param {View} view @param {Task} task */
function hint(view, task) {
  const isHinted = hinted === task;
  const onclick = () => {
    hinted = isHinted ? undefined : task;
    view.page.redraw();
  };
  return (
    task.hint && [
      h("button.opener", { "aria-expanded": String(isHinted), onclick }, tr("Hint")),
      isHinted && h("span.hint", null, tr(task.hint)),
    ]
  );
}

/** @param {View} view @param {Caption} caption */
export function taskLine(view, caption) {
  const { task } = caption;
  if (!task) return null;
  const { own, students, finished } = progressOf(view, caption);
  const met = own?.met ?? 0;
  let state = task.goals > 1 ? `${met} of ${task.goals} done` : "Not done yet";
  if (own && isDone(own)) state = `Done at ${clock(own.t)}`;
  const owner = task.learner ? `Task for ${view.model.name(task.learner)}` : "Task";
  // The board of a class names the goals, so these appear only once the teacher joins in.
  const showsGoals = !view.isLessonView || !students.length || met > 0;
  const goals = goalNames(task).map((name, i) =>
    h("span.task-goal", { "data-met": String(i < met) }, goalLabel(name, i, i < met)),
  );
  return h(
    "div.task",
    { key: "task" },
    !view.isLessonView && h("span.task-progress", { lang: "en" }, `${owner}: ${state}`),
    showsGoals && goals,
    students.length > 0 &&
      h(
        "span.task-class",
        { title: finished.map(({ name }) => name).join(", ") },
        h("span.meter", { style: { "--fill": `${(100 * finished.length) / students.length}%` } }),
        trCount(
          "Finished: {done} of {count} students",
          "Finished: {done} of {count} student",
          students.length,
          { done: finished.length },
        ),
      ),
    hint(view, task),
  );
}

/** @param {View} view @param {Caption} caption */
function taskButtons(view, { task, show }) {
  if (!task || !view.hasAccess) return null;
  if (!task.buttons.length)
    // That picture has its own buttons.
    return (
      show !== "difficulty" &&
      h(
        "div.task-buttons.muted",
        null,
        tr("Press D for the dashboard, which has the controls for this task."),
      )
    );
  const since = previousStepEnd(view) ?? 0;
  const made = [...view.model.transactions.values()].filter(({ t }) => t >= since);
  /** Whether another button has yet to make this payment. @param {string} [label] */
  const isMissing = (label) =>
    !!label &&
    task.buttons.some(({ action }) => action.label === label && !action.double_spend) &&
    !made.some(({ payment }) => payment?.label === label);
  // Where fees compete for a block, each button has one unconfirmed payment at most. Further ones
  // would spend unconfirmed change, and a child's high fee would pull a low one into the block.
  const competes = show === "mempool" && task.plan.some(({ control }) => control === "confirm");
  const queued = competes && task.learner ? view.snapshot.mempool(task.learner) : [];
  const buttons = task.buttons.map(({ text, action }) => {
    /** @param {MouseEvent} event */
    const onclick = async ({ detail }) => {
      // A double click must not pay twice.
      if (detail > 1 && action.action === "pay") return;
      const txid = (await view.act(action))?.txid;
      if (txid && action.action === "pay" && show === "signature")
        await view.act({ action: "inspect", payment: txid });
    };
    const isQueued = queued.some(
      ({ payment }) =>
        payment?.from === task.learner && Number(payment?.fee) === Number(action.fee),
    );
    const disabled = !view.canControl || isMissing(action.double_spend) || isQueued;
    return h("button.button", { disabled, onclick }, tr(text));
  });
  const name = task.learner && h("bdi", null, nameOf(view, task.learner));
  return h(
    "div.task-buttons",
    { key: "buttons" },
    name && h("span.muted", null, trParts("For the node “{name}”:", { name })),
    buttons,
  );
}

/** All that the lesson view needs for a task. @param {View} view @param {Caption} caption */
export const taskControls = (view, caption) => [
  taskLine(view, caption),
  taskButtons(view, caption),
];
