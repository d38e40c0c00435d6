// The numbers that people type.

import assert from "node:assert/strict";
import { ambiguity, asciiDigits, parseDecimal } from "../../src/pages/assets/common/numbers.js";
import { numberField } from "../../src/pages/assets/common/widgets.js";
import { test } from "./support.mjs";

test("digits of every decimal script are read", () => {
  for (const numberingSystem of Intl.supportedValuesOf("numberingSystem")) {
    const text = (1234567890).toLocaleString("en", { numberingSystem, useGrouping: false });
    if (/\p{Nd}/u.test(text)) assert.equal(asciiDigits(`K${text}`), "K1234567890", numberingSystem);
  }
});

test("number has at most one separator, of any keyboard", () => {
  for (const text of ["2.5", " 02,5 ", "٢٫٥", "\u200f۲٫۵", "２．５", "２，５", "2。5"])
    assert.equal(parseDecimal(text), "2.5", text);
  assert.deepEqual([parseDecimal(".5"), parseDecimal("۲.")], ["0.5", "2"]);
  for (const text of ["", ".", "-1", "1e3", "2²", "1 0", "1,000.5", "١٬٠٠٠", "0.000000001"])
    assert.equal(parseDecimal(text), null, text);
});

test("separator that may be one of thousands is not guessed", () => {
  for (const text of ["1,000", "1.000", "12,500"]) assert.equal(parseDecimal(text), null, text);
  assert.match(ambiguity("12,500"), /12500 or 12,5000/);
  for (const text of ["12,5000", "0,125", "1.125"])
    assert.equal(Number(parseDecimal(text, 3)), Number(text.replace(",", ".")));
});

test("field enforces its limits", () => {
  const [, { props }] = numberField("Blocks", "count", 10, {
    min: 1,
    max: 20,
    decimals: 0,
  }).children;
  assert.equal(props.value, "10");
  for (const value of ["۲", "0", "21", "1.5", "x"]) {
    const setCustomValidity = (advice) => assert.equal(!advice, value === "۲", value);
    props.oninput({ target: { value, setCustomValidity } });
  }
});
