// The keys of a presenter's clicker.

import { back, next } from "./steps.js";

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
    const move = KEYS[event.key];
    if (!move || !view.model.caption.latest || event.defaultPrevented) return;
    if (event.altKey || event.ctrlKey || event.metaKey || event.shiftKey) return;
    const target = /** @type {Element} */ (event.target);
    if (target.closest("input, select, textarea, :popover-open")) return;
    // A button has no use for the page keys, and they must work after the teacher has clicked one.
    if (!event.key.startsWith("Page") && target.closest("button, a, [role=button]")) return;
    event.preventDefault();
    if (!event.repeat) move(view)?.();
  });
  // Otherwise Space would repeat the last click, which may have been on Restart.
  addEventListener("click", ({ target, detail }) => {
    const button = /** @type {Element} */ (target).closest("button.button, button.invite");
    if (detail > 0 && view.model.caption.latest) /** @type {HTMLElement} */ (button)?.blur();
  });
}
