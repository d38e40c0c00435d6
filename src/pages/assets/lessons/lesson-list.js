// The list of the lessons that the lab can start.

import { byId, h } from "../common/dom.js";
import { tr } from "../common/language.js";

/** @typedef {import("../model/view.js").View} View */

/**
 * Returns the lesson after the present one.
 * @param {View} view
 */
export function nextLesson({ lessons }) {
  const index = lessons?.lessons.findIndex(({ name }) => name === lessons.current) ?? -1;
  return index < 0 ? undefined : lessons?.lessons[index + 1];
}

/**
 * Returns the label of the button that leaves the lessons, if the lab has a network of its own.
 * @param {View} view
 */
export function homeLabel({ lessons, model }) {
  if (!lessons?.has_home || !lessons.current) return undefined;
  return model.class.latest ? tr("Back to the class") : tr("Back to the lab");
}

/** @param {View} view */
export function lessonList(view) {
  if (!view.hasAccess || !view.lessons) return null;
  const { lessons, current } = view.lessons;
  const disabled = view.connection !== "live";
  /** @param {string} [name] */
  const start = (name) => {
    byId("lesson-list").hidePopover();
    // The focus has returned to the list's button, which would take the presenter's keys.
    /** @type {HTMLElement | null} */ (document.activeElement)?.blur();
    view.act({ action: "lesson", name });
  };
  const rows = lessons.map(({ name, title, description, is_done }, i) =>
    h(
      "li",
      { key: name },
      h(
        "button",
        {
          "data-lesson": name,
          "aria-current": name === current && "true",
          disabled,
          onclick: () => start(name),
        },
        h("span.ordinal", null, i + 1),
        h("strong", null, tr(title), is_done && [" ", h("span.badge.good", null, tr("Done!"))]),
        h("span.muted", null, tr(description)),
      ),
    ),
  );
  const home = homeLabel(view);
  const kept = view.model.class.latest && [" ", tr("The class keeps its coins.")];
  return [
    h("ol", null, rows),
    h(
      "footer",
      null,
      h("span.muted", null, tr("Each lesson starts a new chain with its own nodes."), kept),
      home && h("button.button", { disabled, onclick: () => start() }, home),
    ),
  ];
}
