// The caption of a guided lesson, with its Next and Restart buttons.

import { h, render } from "./dom.js";
import { icon } from "./widgets.js";

/** The step whose transaction was last opened. */
let opened = "";
/** The last caption, once the user has closed it. @type {unknown} */
let closed;

/** @param {HTMLElement} container @param {import("./view.js").View} view */
export function drawLesson(container, view) {
  const caption = view.model.caption.at(view.t);
  container.hidden = !caption || caption === closed;
  if (!caption) return;
  const { step, steps, waiting, focus, status } = caption;
  container.dataset.status = status ?? "";
  if (status === "restarting") opened = "";
  else if (!status && opened !== `${step} ${focus}`) {
    opened = `${step} ${focus}`;
    if (focus) view.show({ kind: "transaction", id: focus });
  }

  const isOver = step === steps && !waiting && !status;
  // The steps between two captions take time, so a paused simulation would wait for ever.
  const needsTime = !waiting && !!view.model.pace?.paused;
  // `disabled` would take the keyboard focus away between two steps.
  const isReady = (waiting || needsTime) && view.canControl;
  const action = needsTime ? { action: "speed", paused: false } : { action: "next" };
  const busy = status ? "Waiting…" : "Working…";
  const next = h(
    "button.button.primary",
    {
      key: "next",
      "aria-disabled": String(!isReady),
      // The second click of a double click would skip a step.
      onclick: (/** @type {MouseEvent} */ event) => isReady && event.detail < 2 && view.act(action),
    },
    waiting ? "Next" : needsTime ? "Resume time to go on" : busy,
  );
  const hasNext = waiting || status === "pending" || (!status && !isOver);
  const restart = h(
    "button.button",
    {
      key: "restart",
      disabled: !view.canControl,
      onclick: () => view.act({ action: "restart" }),
    },
    "Restart",
  );
  const hasRestart = status !== "restarting";
  const close = () => {
    closed = caption;
    view.page.redraw();
  };
  render(
    container,
    h(
      "div.progress",
      null,
      h("span", null, step ? `Step ${step} of ${steps}` : "Starting"),
      h("span.meter", {
        style: { "--fill": `${step && (100 * step) / steps}%` },
      }),
    ),
    h(
      "div.caption",
      { "aria-live": "polite" },
      h("h2", null, caption.title),
      h("p", null, caption.text),
    ),
    isOver && h("span.badge.good", null, "Lesson complete"),
    view.hasAccess && h("div.actions", null, hasRestart && restart, hasNext && next),
    isOver &&
      h("button.close", { "aria-label": "Close the lesson", onclick: close }, icon("close")),
  );
}
