// The buttons that lead through a lesson, and the bar of the lesson view.

import { h } from "../common/dom.js";
import { languageMenu, tr, trParts } from "../common/language.js";
import { transport } from "../common/transport.js";
import { invitationButton } from "../dashboard/class-bar.js";
import { joinCode, joinUrl } from "../dashboard/invitation.js";
import { homeLabel, nextLesson } from "./lesson-list.js";
import { back, next, rewind } from "./steps.js";
import { progressOf } from "./task.js";
import { viewButton } from "./views.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CaptionRecord} Caption
 */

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
  if (view.t !== Infinity) return stepButton("next", tr("Next"), move, { isPrimary: true });
  if (view.isSaved) return stepButton("next", tr("Next"), undefined);
  if (!view.hasAccess) return null;
  if (waiting) {
    const skips = task && !progressOf(view, caption).isComplete;
    return stepButton(
      "next",
      tr("Next"),
      move,
      skips ? { title: tr("Skip this task") } : { isPrimary: true },
    );
  }
  if (status === "pending" || (!status && step < steps)) {
    const busy = status ? tr("Waiting…") : tr("Working…");
    return stepButton("next", move ? tr("Resume time to go on") : busy, move, { isPrimary: true });
  }
  const lesson = nextLesson(view);
  if (transport.isLocal && !lesson && !status)
    return h(
      isComplete ? "a.button.primary" : "a.button",
      { href: "manual/first-node.html", target: "_blank" },
      tr("Run a real node"),
    );
  const label = lesson ? tr("Next lesson") : homeLabel(view);
  if (status || !label) return null;
  const start = () => view.act({ action: "lesson", name: lesson?.name });
  // Its own key keeps the focus of Next from passing to it.
  return stepButton("onward", label, view.canControl ? start : undefined, {
    isPrimary: isComplete,
  });
}

/** @param {View} view @param {Caption} caption */
function restartButton(view, { status, step }) {
  if (view.isSaved) return stepButton("restart", tr("From the start"), rewind(view));
  if (!view.hasAccess || status === "restarting") return null;
  const losesProgress = view.model.class.latest && step > 1 && !status;
  const restart = () => {
    if (!losesProgress || confirm(tr("Take the whole class back to the first step?")))
      view.act({ action: "restart" });
  };
  return stepButton("restart", tr("Restart"), view.connection === "live" ? restart : undefined);
}

/** @param {View} view @param {Caption} caption @param {boolean} isComplete */
export const stepButtons = (view, caption, isComplete) =>
  h(
    "div.actions",
    { key: "actions" },
    !(transport.isLocal && view.isLessonView) && restartButton(view, caption),
    caption.status !== "restarting" && stepButton("back", tr("Back"), back(view)),
    forwardButton(view, caption, isComplete),
  );

/** @param {Caption} caption @param {boolean} isComplete */
export const standing = ({ step, steps }, isComplete) =>
  h(
    "div.standing",
    { key: "standing" },
    h(
      "div.progress",
      null,
      h("span", null, step ? tr("Step {step} of {steps}", { step, steps }) : tr("Starting")),
      h("span.meter", { style: { "--fill": `${step && (100 * step) / steps}%` } }),
    ),
    isComplete && h("span.badge.good", null, tr("Lesson complete")),
  );

/** How many of the answers in a saved run were right. @param {View} view */
function score({ model: { caption, choices } }) {
  const answers = new Map(
    caption.values.flatMap(({ resolution: it }) => (it?.answer ? [[it.step, it.answer]] : [])),
  );
  const count = [...answers].filter(([step, answer]) => choices.get(step) === answer).length;
  const text = tr("Right answers: {count} of {total}", { count, total: answers.size });
  return choices.size > 0 && answers.size > 0 && h("span.badge", null, text);
}

/** Says why nothing moves. @param {View} view @param {Caption} caption */
function conditions(view, { status }) {
  if (view.isSaved) return [h("span.badge", null, tr("Saved run")), score(view)];
  if (view.connection === "gone")
    return h(status === "restarting" ? "span.badge" : "span.badge.bad", null, tr("Disconnected"));
  /** @param {string} text @param {string} action */
  const pause = (text, action) => [
    h("span.badge.warn", null, text),
    view.hasAccess && stepButton(action, tr("Resume"), () => view.act({ action, paused: false })),
  ];
  return [
    view.model.class.latest?.paused && pause(tr("Class paused"), "class"),
    view.model.pace?.paused && pause(tr("Simulation paused"), "speed"),
    view.t !== Infinity && h("span.badge", null, tr("Looking back")),
  ];
}

/** @param {View} view */
function joining(view) {
  if (view.isSaved || !view.model.class.latest) return null;
  if (!view.hasAccess) return h("a.button", { href: "join" }, tr("Join the class"));
  return (
    view.classroom.isOwner &&
    invitationButton(view, [trParts("Join with {code}", { code: joinCode(view) }), joinUrl(view)])
  );
}

/** @param {View} view */
export const lessonTools = (view) => [
  languageMenu(view.page.redraw),
  view.hasAccess &&
    !!view.lessons?.lessons.length &&
    h("button.button", { popovertarget: "lesson-list" }, tr("Lessons")),
  viewButton(view),
];

/** @param {View} view @param {Caption} caption @param {boolean} isComplete */
export const lessonBar = (view, caption, isComplete) =>
  h(
    "div.lesson-bar",
    { key: "bar" },
    standing(caption, isComplete),
    h("div.conditions", { "aria-live": "polite" }, conditions(view, caption)),
    joining(view),
    // The playground has these in its menu.
    !transport.isLocal && lessonTools(view),
    stepButtons(view, caption, isComplete),
  );
