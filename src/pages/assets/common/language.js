// Translates the student's page and the lesson view. The English text is the key of each string.

import { h } from "./dom.js";
import { transport } from "./transport.js";

/**
 * @typedef {import("./dom.js").Child} Child
 * @typedef {{code: string, name: string}} Entry
 * @typedef {Entry & {note: string | null, direction: "ltr" | "rtl",
 *   strings: Record<string, string | Record<string, string>>}} Language
 */

const STORAGE_KEY = "quarry.language";
/** A page waits no longer than this for its strings. */
const TIMEOUT_MS = 5000;

/** @type {Language} */
const ENGLISH = { code: "en", name: "English", note: null, direction: "ltr", strings: {} };
/** @type {Entry[]} */
let available = [];
export let language = ENGLISH;

/** @param {string} english @param {string} [form] A plural category. */
function lookUp(english, form = "other") {
  if (!Object.hasOwn(language.strings, english)) return undefined;
  const found = language.strings[english];
  return typeof found === "string" ? found : (found[form] ?? found.other);
}

/** @param {string} text @param {Record<string, Child>} values @returns {Child[]} */
const fill = (text, values) =>
  text.split(/\{(\w+)\}/).map((part, i) => {
    if (i % 2 === 0) return part;
    return Object.hasOwn(values, part) ? values[part] : `{${part}}`;
  });

/**
 * Fills in a text that the language lacks. On a page that runs from right to left, Unicode's isolates
 * keep its own direction, without which "Alice pays Bob" would read "Bob pays Alice".
 * @param {string} text
 * @param {Record<string, Child>} values
 */
function fillUntranslated(text, values) {
  if (language.direction !== "rtl" || /^\p{L}*$/u.test(text)) return fill(text, values);
  const isolate = (/** @type {string} */ part) => `\u2068${part}\u2069`;
  return fill(isolate(text.replace(/\{\w+\}/g, isolate)), values);
}

/**
 * Translates a sentence whose `{placeholders}` stand for elements.
 * @param {string} english
 * @param {Record<string, Child>} values
 */
export function trParts(english, values) {
  const text = lookUp(english);
  return text === undefined ? fillUntranslated(english, values) : fill(text, values);
}

/** @param {string} english @param {Record<string, string | number>} [values] */
export const tr = (english, values = {}) => trParts(english, values).join("");

/**
 * Translates a text with a `{count}`. Its key is the English plural.
 * @param {string} other
 * @param {string} one
 * @param {number | string} count
 * @param {Record<string, string | number>} [values]
 */
export function trCount(other, one, count, values = {}) {
  const form = new Intl.PluralRules(language.code).select(Number(count));
  const [text, all] = [lookUp(other, form), { count, ...values }];
  if (text !== undefined) return fill(text, all).join("");
  return fillUntranslated(Number(count) === 1 ? one : other, all).join("");
}

/** Marks a text that is translated later, for the test that lists all strings. @param {string} english */
export const trLater = (english) => english;

/** @param {string} path */
async function get(path) {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), TIMEOUT_MS);
  const response = await transport.fetch(path, { signal: controller.signal }).catch(() => null);
  const body = response?.ok ? await response.json().catch(() => null) : null;
  clearTimeout(timer);
  return body;
}

/** Returns the stored choice, after replacing it with `code`. @param {string | null} code */
function remember(code) {
  try {
    if (code) localStorage.setItem(STORAGE_KEY, code);
    return localStorage.getItem(STORAGE_KEY);
  } catch {
    return code;
  }
}

/** @param {string} code */
async function use(code) {
  language = code === "en" ? ENGLISH : ((await get(`api/languages/${code}`)) ?? language);
}

/**
 * Returns the first wanted language that exists, also with another region.
 * @param {string[]} wanted
 * @param {string[]} codes
 */
export function negotiate(wanted, codes) {
  const base = (/** @type {string} */ code) => code.split("-")[0].toLowerCase();
  const matches = wanted.map(
    (tag) =>
      codes.find((code) => code.toLowerCase() === tag.toLowerCase()) ??
      codes.find((code) => base(code) === base(tag)),
  );
  return matches.find(Boolean) ?? "en";
}

/** Loads the language that the user has chosen, or else the browser's. */
export async function loadLanguage() {
  available = [ENGLISH, ...((await get("api/languages"))?.languages ?? [])];
  const codes = available.map(({ code }) => code);
  await use(negotiate([remember(null) ?? "", ...navigator.languages], codes));
}

/** The menu of the languages, with the note of the present one. @param {() => void} onChange */
export function languageMenu(onChange) {
  if (available.length < 2) return null;
  /** @param {{target: HTMLSelectElement}} event */
  const onchange = ({ target }) => {
    remember(target.value);
    use(target.value).then(onChange);
  };
  const options = available.map(({ code, name }) =>
    h("option", { value: code, lang: code, selected: code === language.code }, name),
  );
  return h(
    "span.language",
    { key: "language" },
    h("select", { "aria-label": tr("Language"), translate: "no", onchange }, options),
    language.note && h("small", null, language.note),
  );
}
