// Small elements that several parts of the student's page use.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { dot } from "../common/widgets.js";

/**
 * @typedef {import("../common/dom.js").Child} Child
 * @typedef {import("./api.js").Me} Me
 * @typedef {{tone: "good" | "bad", text: Child}} Result
 */

/** Outlines on a 24 × 24 grid. */
const SYMBOLS = {
  wallet: "M4 7v10a2 2 0 0 0 2 2h14V9H6a2 2 0 0 1 0-4h11M16 14h.01",
  mine: "M4 20L16 8M8 4c7 0 12 5 12 12-3-5-7-9-12-12",
  chain: "M3 4h7v7H3zM14 13h7v7h-7zM10 7.5h7.5V13",
  network:
    "M10 5a2 2 0 1 0 4 0 2 2 0 1 0-4 0M3 18a2 2 0 1 0 4 0 2 2 0 1 0-4 0M17 18a2 2 0 1 0 4 0 2 2 0 1 0-4 0M11 7l-5 9M13 7l5 9M7 18h10",
  attack: "M13 3L5 13.5h6L10 21l9-11h-6z",
};

/** @typedef {keyof typeof SYMBOLS} Tab */

/** @param {Tab} name */
export const symbol = (name) =>
  h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: SYMBOLS[name] }));

/** @param {Me} me @param {number | null} node */
export const member = (me, node) => me.nodes.find((each) => each.node === node);

/** A student's name is never translated. @param {import("./api.js").Member} node */
export const shownName = ({ name, student }) => (student ? name : tr(name));

/** A removed student's node is no longer listed. @param {Me} me @param {number | null} node */
export function nameOf(me, node) {
  const found = member(me, node);
  return found ? shownName(found) : tr("someone");
}

/** A name inside a sentence, whose direction of writing it cannot change. @param {Me} me @param {number | null} node */
export const who = (me, node) => h("bdi", null, nameOf(me, node));

/** @param {Me} me @param {number | null} node */
export const dotOf = (me, node) => dot(member(me, node)?.color);

/**
 * A card with a heading and one sentence that explains it.
 * @param {string} title
 * @param {Child} explanation
 * @param {Child[]} content
 */
export const card = (title, explanation, ...content) =>
  h(
    "div.card",
    { key: title },
    h("h2", null, title),
    explanation && h("p.muted", null, explanation),
    content,
  );

/**
 * A button that keeps the keyboard focus while it is unavailable, unlike a disabled one.
 * @param {string} label
 * @param {() => void} onPress
 * @param {{primary?: boolean, unavailable?: boolean, key?: string}} [options]
 */
export const button = (label, onPress, { primary, unavailable, key } = {}) =>
  h(
    primary ? "button.button.primary" : "button.button",
    {
      key: key ?? label,
      type: "button",
      "aria-disabled": String(!!unavailable),
      // The second click of a double click would repeat or undo the first.
      onclick: (/** @type {MouseEvent} */ event) => {
        if (!unavailable && event.detail < 2) onPress();
      },
    },
    label,
  );

/** The outcome of an action. @param {string} id @param {Result | null} result */
export const outcome = (id, result) =>
  h("p.result", { id, key: id, role: "status", "data-tone": result?.tone }, result?.text);

/** A link that opens in a new tab. @param {string} href @param {Child[]} content */
export const link = (href, ...content) =>
  h("a", { href, target: "_blank", rel: "noreferrer" }, content);

/** The address of a page of the explorer of the student's node. @param {Me} me @param {string} path */
export const explorer = (me, path) => `explorer/${me.node}/${path}`;

/** A hash with its leading zeros highlighted. @param {string} hash */
export function zeros(hash) {
  const rest = hash.replace(/^0+/, "");
  return h(
    "code.digits",
    { dir: "ltr", translate: "no" },
    h("mark", null, "0".repeat(hash.length - rest.length)),
    rest,
  );
}

/** Returns the text in the field of an input event. @param {Event} event */
export const typed = (event) => /** @type {HTMLInputElement} */ (event.target).value;
