// A text that anyone can edit, and its SHA-256.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { sha256, toHex } from "../common/sha256.js";
import { arrow, hueOf } from "./parts.js";

/** @param {{text?: string}} edit @param {import("./parts.js").Host} host */
export function hashPicture(edit, { ownName, redraw }) {
  const value = edit.text ?? ownName ?? tr("Alice");
  const hash = toHex(sha256(new TextEncoder().encode(value)));
  /** @param {{target: HTMLInputElement}} event */
  const oninput = ({ target }) => {
    edit.text = target.value;
    redraw();
  };
  const plain = { autocomplete: "off", autocorrect: "off", spellcheck: "false", dir: "auto" };
  return [
    h(
      "label.pic-card",
      null,
      h("h3", null, tr("Any text")),
      h("input", { value, oninput, ...plain }),
    ),
    arrow(),
    h(
      "div.pic-card",
      { "data-field": "hash" },
      h("h3", null, tr("Its hash")),
      h("code.pic-value", { dir: "ltr", translate: "no", style: { "--hue": hueOf(hash) } }, hash),
      h("p.muted", null, tr("Its digits are 0 to 9 and a to f.")),
    ),
  ];
}
