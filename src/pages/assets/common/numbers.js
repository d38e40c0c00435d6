// Reads the numbers that people type, on any keyboard.

import { language, tr } from "./language.js";

/** Replaces the decimal digits of every script with 0 to 9. @param {string} text */
export const asciiDigits = (text) =>
  text.replace(/\p{Nd}/gu, (digit) => {
    // Unicode encodes each set of digits in order from zero, and some sets are adjacent.
    const point = digit.codePointAt(0) ?? 0;
    let first = point;
    while (/\p{Nd}/u.test(String.fromCodePoint(first - 1))) first -= 1;
    return String((point - first) % 10);
  });

/** Right-to-left text can contain invisible direction marks. @param {string} text */
const plain = (text) => asciiDigits(text.replace(/\p{Cf}/gu, "").trim());

/** Returns advice if the separator in `text` may be one of thousands. @param {string} text */
export function ambiguity(text) {
  const [, whole, mark, rest] = /^([1-9]\d{0,2})([.,，])(\d{3})$/.exec(plain(text)) ?? [];
  const isPoint = mark === "." && rest !== "000" && !(0.5).toLocaleString(language.code).includes(",");
  if (!whole || isPoint) return null;
  const readings = { large: whole + rest, small: rest === "000" ? whole : `${whole}${mark}${rest}0` };
  return tr("That can be read in two ways. Write {large} or {small}.", readings);
}

/**
 * Returns a number without a sign as "2" or "2.5", or null if `text` is not one. The decimal
 * separator is a point or a comma in its Latin, Arabic, full-width or ideographic form.
 * @param {string} text
 * @param {number} decimals The most digits after the separator. The default is that of coins.
 */
export function parseDecimal(text, decimals = 8) {
  const [, whole, fraction = ""] = /^(\d*)(?:[.,\u066b\u060c．，。、](\d*))?$/.exec(plain(text)) ?? [];
  if (!(whole || fraction) || fraction.replace(/0+$/, "").length > decimals || ambiguity(text)) return null;
  return `${BigInt(whole)}.${fraction.slice(0, decimals)}`.replace(/\.$/, "");
}
