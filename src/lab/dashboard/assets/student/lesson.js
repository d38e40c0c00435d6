// The lesson that the teacher is showing: its caption, its panel and its task.

import { h } from "../common/dom.js";
import { inspectionPanel } from "../lessons/inspection-panel.js";
import { nameOf } from "./widgets.js";
import { icon } from "../common/widgets.js";
import { coins } from "../common/words.js";

/** @typedef {import("./api.js").Me} Me */

/** @param {Me} me @param {import("./api.js").Task} task @param {number} met */
function taskView(me, { hint, learner, goals }, met) {
  const isDone = met >= goals;
  const progress = goals > 1 ? `${met} of ${goals} goals reached` : "Not done yet";
  const label = learner === null ? "Task for the class" : "Your task";
  return h(
    "div",
    { id: "task", "data-done": String(isDone) },
    h(
      "p",
      { role: "status" },
      isDone && icon("check"),
      h("strong", null, label),
      isDone ? "Done!" : progress,
    ),
    h("progress", { max: goals, value: met, "aria-label": "Task progress" }),
    learner !== null && me.node === null && h("p.muted", null, "Your node is starting…"),
    hint && !isDone && h("details", null, h("summary", null, "Show a hint"), h("p", null, hint)),
  );
}

/** @param {Me} me @param {import("./api.js").Lesson} lesson @param {() => void} redraw */
export function lessonView(me, { name, title, caption, inspections, met }, redraw) {
  const show = caption?.show;
  const host = { name: (/** @type {number} */ node) => nameOf(me, node), redraw };
  const panel =
    (show === "block" || show === "signature") &&
    h("div", { id: "inspection" }, inspectionPanel(show, inspections, host));
  return [
    h("p.step", null, title, caption?.step ? ` · ${caption.step} of ${caption.steps}` : ""),
    h(
      "div.caption",
      { "aria-live": "polite" },
      h("h2", null, caption?.title ?? "The lesson is starting…"),
      h("p", null, caption?.text),
    ),
    caption?.task && h("div", { key: `${name} ${caption.step}` }, taskView(me, caption.task, met)),
    // In a task, the panel would push the student's controls far below the screen.
    panel && caption?.task
      ? h("details", null, h("summary", null, `Show the lesson’s ${show}`), panel)
      : panel,
    h(
      "p.safe",
      null,
      `This lesson has its own chain. Your class balance of ${coins(me.class_balance)} is safe.`,
    ),
  ];
}
