// The keys of a presenter's clicker, and the key that switches the view.

import { byId } from "../common/dom.js";
import { back, next } from "./steps.js";
import { toggleView } from "./views.js";

/** @type {Record<string, typeof back | typeof next | undefined>} */
const KEYS = {
  PageDown: next,
  ArrowRight: next,
  ArrowDown: next,
  " ": next,
  PageUp: back,
  ArrowLeft: back,
  ArrowUp: back,
};

/** @param {import("../model/view.js").View} view */
export function listenToPresenter(view) {
  addEventListener("keydown", (event) => {
    const { key = "", code } = event;
    if (event.altKey || event.ctrlKey || event.metaKey || event.defaultPrevented) return;
    const target = /** @type {Element} */ (event.target);
    const isTyping = target.closest("input:not([type=range], [type=checkbox]), select, textarea");
    // A step that says "Type your name" must not need a click first, or a D would switch the view.
    const field = byId("lesson-panel").querySelector("input");
    const isForField = (field?.inputMode === "decimal" ? /^\p{Nd}$/u : /^\S$/u).test(key);
    if (field && isForField && !isTyping) {
      field.focus();
      return field.select();
    }
    // A keyboard without Latin letters has the key in the same place.
    const isD = /^[a-z]$/i.test(key) ? key.toLowerCase() === "d" : code === "KeyD";
    if (isD && view.hasLesson && !isTyping && !event.repeat) toggleView(view);

    const move = KEYS[key];
    if (!move || !view.model.caption.latest || event.shiftKey) return;
    // A clicker cannot move the focus, so its page keys work wherever that is.
    if (key.startsWith("Page")) byId("lesson-list").togglePopover(false);
    else if (isTyping || target.closest("input, button, a, summary, [role=button], :popover-open"))
      return;
    event.preventDefault();
    if (!event.repeat) move(view)?.();
  });
  // The arrow keys would go on changing the language, which only a keyboard's user wants.
  addEventListener("pointerdown", ({ target }) => {
    const menu = /** @type {Element} */ (target).closest(".language select");
    if (menu instanceof HTMLElement)
      menu.addEventListener("change", () => menu.blur(), { once: true });
  });
  // Otherwise Space would repeat the last click, which may have been on Restart.
  addEventListener("click", ({ target, detail }) => {
    const button = /** @type {Element} */ (target).closest(
      "button.button, button.invite, .task button, summary",
    );
    if (detail > 0 && view.model.caption.latest) /** @type {HTMLElement} */ (button)?.blur();
  });
}
