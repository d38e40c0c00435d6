// Small elements that several parts of the page use.

import { h } from "./dom.js";
import { tr } from "./language.js";
import { ambiguity, parseDecimal } from "./numbers.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("./dom.js").Child} Child
 * @typedef {{min?: number, max?: number, decimals?: number}} Limits
 */

/** Outlines on a 24 × 24 grid. */
const ICONS = {
  check: "M5 12.5l4.5 4.5L19 7.5",
  fork: "M3 12h6c4 0 3-6 7-6h5M9 12c4 0 3 6 7 6h5",
  cut: "M3 12h5M16 12h5M14.5 5l-5 14",
  heal: "M3 12h18M9 8v8M15 8v8",
  reorg: "M4 8h15l-4-4M20 16H5l4 4",
  warning: "M12 5v9M12 18.5v.5",
  info: "M12 11v8M12 6v.5",
  payment: "M4 12h15M13 6l6 6-6 6",
  past: "M12 7v5l3 2M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18",
  theme: "M20 14.5A8.5 8.5 0 0 1 9.5 4 8.5 8.5 0 1 0 20 14.5",
  enlarge: "M14 4h6v6M20 4l-6 6M10 20H4v-6M4 20l6-6",
  shrink: "M20 10h-6V4M14 10l6-6M4 14h6v6M10 14l-6 6",
  withheld: "M6 11h12v9H6zM8.5 11V8a3.5 3.5 0 0 1 7 0v3",
  close: "M6 6l12 12M18 6L6 18",
};

/** @param {keyof typeof ICONS} name */
export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: ICONS[name] }));

/** @param {string | undefined} color */
export const dot = (color) => h("span.dot", { style: { "--color": color } });

/**
 * A text that opens the details of `subject`.
 * @param {View} view
 * @param {import("../model/view.js").Subject} subject
 * @param {Child[]} content
 */
export const opener = (view, subject, ...content) =>
  h(
    "button.opener",
    { type: "button", key: subject.id, onclick: () => view.show(subject) },
    content,
  );

/**
 * A node's colour and name.
 * @param {View} view
 * @param {number} node
 */
export const nodeChip = (view, node) =>
  opener(
    view,
    { kind: "node", id: String(node) },
    dot(view.model.color(node)),
    h("bdi", null, view.model.name(node)),
  );

/** @param {View} view @param {string} label @param {Parameters<View["act"]>[0]} action */
export const actionButton = (view, label, action) =>
  h(
    "button.button",
    { type: "button", disabled: !view.canControl, onclick: () => view.act(action) },
    label,
  );

/**
 * A row of fields and a button, which sends the action that `toAction` makes of their values.
 * @param {View} view
 * @param {string} label
 * @param {(values: Record<string, string>) => Parameters<View["act"]>[0]} toAction
 * @param {Child[]} fields
 */
export function actionForm(view, label, toAction, ...fields) {
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    const form = /** @type {HTMLFormElement} */ (event.target);
    const data = new FormData(form);
    for (const { name, value, inputMode } of form.querySelectorAll("input"))
      if (inputMode === "decimal") data.set(name, parseDecimal(value)?.replace(/\.0+$/, "") ?? value);
    view.act(toAction(Object.fromEntries([...data].map(([name, value]) => [name, String(value)]))));
  };
  return h(
    "form",
    { onsubmit },
    h("fieldset", { disabled: !view.canControl }, fields, h("button.button", null, label)),
  );
}

/**
 * A text field, because a field of the type "number" accepts only the digits of the browser's locale.
 * @param {import("./dom.js").Props} props
 * @param {Limits} [limits]
 */
export function numberInput(props, { min = 0, max = Infinity, decimals = 8 } = {}) {
  const range = max < Infinity ? `from ${min} to ${max}` : `of at least ${min}`;
  const advice = `Enter a number ${range}, with ${decimals ? `at most ${decimals}` : "no"} decimals.`;
  /** @param {{target: HTMLInputElement}} event */
  const oninput = ({ target }) => {
    const number = Number(parseDecimal(target.value, decimals) ?? NaN);
    const isValid = !target.value || (number >= min && number <= max);
    target.setCustomValidity(isValid ? "" : (ambiguity(target.value) ?? advice));
  };
  return h("input", { inputmode: "decimal", autocomplete: "off", oninput, ...props });
}

/** @param {string} label @param {string} name @param {number} number @param {Limits} [limits] */
export function numberField(label, name, number, limits) {
  const value = number.toFixed(8).replace(/\.?0+$/, "");
  return h("label", null, label, numberInput({ key: value, name, value, required: true }, limits));
}

/** An amount of coins that may stay empty, for the lab's default. */
export const feeField = (label = "Fee") =>
  h(
    "label",
    { title: "In coins, such as 0.0001" },
    label,
    numberInput({ class: "fee", name: "fee", placeholder: "default" }),
  );

/**
 * @param {View} view
 * @param {string} label
 * @param {string} name
 * @param {number | undefined} chosen
 */
export function nodeField(view, label, name, chosen) {
  const options = view.snapshot.nodes.map(({ node, name }) =>
    h("option", { key: node, value: node, selected: node === chosen }, name),
  );
  return h("label", null, label, h("select", { name, "aria-label": label }, options));
}

/** @param {[string, Child][]} rows */
export const facts = (rows) =>
  h(
    "dl",
    null,
    rows.map(([term, value]) => [h("dt", null, term), h("dd", null, value)]),
  );

/** @param {string} selector @param {string[]} titles @param {Child} rows */
export function table(selector, titles, rows) {
  const cells = titles.map((title) => h("th", null, title));
  return h(selector, null, h("thead", null, h("tr", null, cells)), h("tbody", null, rows));
}

/** Folds an English sentence of the lab away, on a page in another language. @param {string} text */
export const labSentence = (text) =>
  h("details", null, h("summary", null, tr("Details")), h("bdi", { lang: "en" }, text));

/** @param {string} text */
export const empty = (text) => h("p.empty", null, text);

/**
 * A link to a page of a node's explorer.
 * @param {View} view
 * @param {string | null | undefined} base
 * @param {string} path
 */
export const explorerLink = (view, base, path) =>
  !view.isSaved &&
  !!base &&
  h("a", { href: base + path, target: "_blank", rel: "noreferrer" }, "Explorer ↗");
