// The caption of a guided lesson, with its task and its buttons.

import { h, render } from "../common/dom.js";
import { homeLabel, nextLesson } from "./lesson-list.js";
import { back, next, rewind } from "./steps.js";
import { progressOf, taskLine } from "./task.js";
import { icon } from "../common/widgets.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CaptionRecord} Caption
 */

/** The step whose details were last opened. */
let opened = "";
/** The last caption, once the user has closed it. @type {unknown} */
let closed;

/**
 * Returns the panel that belongs to the caption. A message of the lab leaves it in place.
 * @param {View} view
 */
export function panelOf({ caption, model }) {
  if (!caption || caption === closed) return undefined;
  if (!caption.status) return caption.show;
  return model.caption.values.findLast(({ step, status }) => step === caption.step && !status)
    ?.show;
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
    const isAboutMining = show === "block" || show === "difficulty" || show === "revenue";
    view.set({ tab: isAboutMining ? "mining" : "payments" });
  } else if (shown && shown.t > view.t) view.dismiss();
}

/**
 * @param {string} key
 * @param {string} label
 * @param {(() => void) | undefined} move Undefined if the button cannot be used now.
 * @param {{isPrimary?: boolean, title?: string}} [options]
 */
const stepButton = (key, label, move, { isPrimary, title } = {}) =>
  h(
    isPrimary ? "button.button.primary" : "button.button",
    {
      key,
      title,
      // `disabled` would take the keyboard focus away between two steps.
      "aria-disabled": String(!move),
      // The second click of a double click would skip a step.
      onclick: (/** @type {MouseEvent} */ event) => event.detail < 2 && move?.(),
    },
    label,
  );

/** @param {View} view @param {Caption} caption @param {boolean} isComplete */
function forwardButton(view, caption, isComplete) {
  const { step, steps, waiting, status, task } = caption;
  const move = next(view);
  if (view.t !== Infinity) return stepButton("next", "Next", move, { isPrimary: true });
  if (view.isSaved) return stepButton("next", "Next", undefined);
  if (!view.hasAccess) return null;
  if (waiting) {
    const skips = task && !progressOf(view, caption).isComplete;
    return stepButton(
      "next",
      "Next",
      move,
      skips ? { title: "Skip this task" } : { isPrimary: true },
    );
  }
  if (status === "pending" || (!status && step < steps)) {
    const busy = status ? "Waiting…" : "Working…";
    return stepButton("next", move ? "Resume time to go on" : busy, move, { isPrimary: true });
  }
  const lesson = nextLesson(view);
  const label = lesson ? "Next lesson" : homeLabel(view);
  if (status || !label) return null;
  const start = () => view.act({ action: "lesson", name: lesson?.name });
  // Its own key keeps the focus of Next from passing to it.
  return stepButton("onward", label, view.canControl ? start : undefined, {
    isPrimary: isComplete,
    title: lesson?.title,
  });
}

/** @param {View} view @param {Caption} caption */
function restartButton(view, { status }) {
  if (view.isSaved) return stepButton("restart", "From the start", rewind(view));
  if (!view.hasAccess || status === "restarting") return null;
  const restart = () => view.act({ action: "restart" });
  return stepButton("restart", "Restart", view.connection === "live" ? restart : undefined);
}

/** @param {HTMLElement} container @param {View} view */
export function drawLesson(container, view) {
  const { caption } = view;
  container.hidden = !caption || caption === closed;
  if (!caption) return;
  const { step, steps, waiting, status, task } = caption;
  Object.assign(container.dataset, { step, status: status ?? "" });
  openDetails(view, caption);

  const isLast = step === steps && !waiting && !status;
  const isComplete = isLast && (!task || progressOf(view, caption).isComplete);
  const close = () => {
    closed = caption;
    view.page.redraw();
  };
  render(
    container,
    h(
      "div.standing",
      null,
      h(
        "div.progress",
        null,
        h("span", null, step ? `Step ${step} of ${steps}` : "Starting"),
        h("span.meter", { style: { "--fill": `${step && (100 * step) / steps}%` } }),
      ),
      isComplete && h("span.badge.good", null, "Lesson complete"),
    ),
    h(
      "div.caption",
      { "aria-live": "polite" },
      h("h2", null, caption.title),
      h("p", null, caption.text),
      taskLine(view, caption),
    ),
    h(
      "div.actions",
      null,
      restartButton(view, caption),
      status !== "restarting" && stepButton("back", "Back", back(view)),
      forwardButton(view, caption, isComplete),
    ),
    isComplete &&
      !view.isSaved &&
      h("button.close", { "aria-label": "Close the lesson", onclick: close }, icon("close")),
  );
}
