// Reads the numbers that people type, on any keyboard.

/** Replaces the decimal digits of every script with 0 to 9. @param {string} text */
export const asciiDigits = (text) =>
  text.replace(/\p{Nd}/gu, (digit) => {
    // Unicode encodes each set of digits in order from zero, and some sets are adjacent.
    const point = digit.codePointAt(0) ?? 0;
    let first = point;
    while (/\p{Nd}/u.test(String.fromCodePoint(first - 1))) first -= 1;
    return String((point - first) % 10);
  });

/**
 * Returns a number without a sign as "2" or "2.5", or null if `text` is not one. The decimal
 * separator is a point or a comma in its Latin, Arabic, full-width or ideographic form.
 * @param {string} text
 * @param {number} decimals The most digits after the separator. The default is that of coins.
 */
export function parseDecimal(text, decimals = 8) {
  // Right-to-left text can contain invisible direction marks.
  const plain = asciiDigits(text.replace(/\p{Cf}/gu, "").trim());
  const [, whole, fraction = ""] = /^(\d*)(?:[.,\u066b\u060c．，。、](\d*))?$/.exec(plain) ?? [];
  if (!(whole || fraction) || fraction.length > decimals) return null;
  return `${BigInt(whole)}${fraction && `.${fraction}`}`;
}
