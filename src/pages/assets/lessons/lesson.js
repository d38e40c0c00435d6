// The caption of a guided lesson, with its task and its buttons.

import { h, render } from "../common/dom.js";
import { language, tr, trLater } from "../common/language.js";
import { icon, labSentence } from "../common/widgets.js";
import { lessonBar, standing, stepButtons } from "./lesson-bar.js";
import { resolutionLine } from "./question.js";
import { progressOf, taskControls, taskLine } from "./task.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CaptionRecord} Caption
 */

const STATUSES = {
  pending: trLater("The next step is on its way…"),
  differs: trLater("This went differently. Undo your change, or restart the lesson."),
  stopped: trLater("The lesson cannot go on. Restart it to try again."),
  restarting: trLater("The lesson is starting…"),
};

/** Stands in for the first caption while the lab sets a lesson up. @type {Caption} */
const STARTING = {
  type: "caption",
  title: STATUSES.restarting,
  text: "",
  step: 0,
  steps: 0,
  waiting: false,
  focus: null,
  status: "restarting",
};

/** The step whose details were last opened. */
let opened = "";
/** The last caption, once the user has closed it. @type {unknown} */
let closed;

/**
 * Returns the caption whose picture is shown. A message of the lab leaves the picture in place.
 * @param {View} view
 */
export function illustrated({ caption, model }) {
  if (!caption || caption === closed) return undefined;
  if (!caption.status) return caption;
  return model.caption.values.findLast(({ step, status }) => step === caption.step && !status);
}

/**
 * Opens what a new step is about: its transaction, or the controls of its task.
 * @param {View} view
 * @param {Caption} caption
 */
function openDetails(view, { step, focus, status, task, show }) {
  const key = `${view.model.lab?.started_at} ${step} ${focus}`;
  if (status === "restarting") opened = "";
  if (status || opened === key) return;
  const { subject } = view;
  // The node that the address has selected stays open until the next step.
  const isLinked = !opened && subject?.kind === "node";
  opened = key;
  if (isLinked) return;
  const shown = subject?.kind === "transaction" && view.model.transactions.get(subject.id);
  if (focus) view.show({ kind: "transaction", id: focus });
  else if (task && view.hasAccess) {
    const isAboutMining =
      task.plan[0]?.control === "mine" ||
      show === "block" ||
      show === "difficulty" ||
      show === "revenue";
    view.set({ tab: isAboutMining ? "mining" : "payments" });
  } else if (shown && shown.t > view.t) view.dismiss();
}

/** The lab's own captions are English. @param {Caption} caption */
function wording({ title, text, status }) {
  if (!status) return [h("h2", null, tr(title)), h("p", null, tr(text))];
  if (language.code === "en") return [h("h2", null, title), h("p", null, text)];
  return [h("h2", null, tr(STATUSES[status])), text && labSentence(text)];
}

/** @param {HTMLElement} container @param {View} view */
export function drawLesson(container, view) {
  const { isLessonView } = view;
  const caption = view.caption ?? (isLessonView ? STARTING : undefined);
  if (isLessonView) closed = undefined;
  container.hidden = !caption || caption === closed;
  if (!caption) return;
  const { step, steps, waiting, status, task, question } = caption;
  Object.assign(container.dataset, { step, status: status ?? "" });
  openDetails(view, caption);

  const isLast = step === steps && !waiting && !status;
  const isComplete = isLast && (!task || progressOf(view, caption).isComplete);
  const text = h(
    "div.caption",
    { key: "caption", "aria-live": "polite" },
    isLessonView && resolutionLine(view, caption),
    wording(caption),
    !isLessonView && [question && h("em", null, tr(question.text)), taskLine(view, caption)],
  );
  if (isLessonView) {
    render(container, lessonBar(view, caption, isComplete), text, taskControls(view, caption));
    return;
  }
  const close = () => {
    closed = caption;
    view.page.redraw();
  };
  render(
    container,
    standing(caption, isComplete),
    text,
    stepButtons(view, caption, isComplete),
    isComplete &&
      !view.isSaved &&
      h("button.close", { "aria-label": tr("Close the lesson"), onclick: close }, icon("close")),
  );
}
