// A real block with an amount that anyone can edit, and the hashes that follow from that amount.

import { h } from "../common/dom.js";
import { rehash } from "./merkle.js";
import { parseDecimal } from "../common/numbers.js";

/**
 * @typedef {import("../model/records.js").InspectionRecord} Inspection
 * @typedef {import("../common/dom.js").Child} Child
 */

/** Of a wider level of the Merkle tree, only the pair on the payment's path is drawn. */
const MAX_LEAVES = 8;

/** What the user has typed. A new `version` replaces the field, and so its content. */
const edit = { subject: "", text: "", version: 0 };

/** @param {string} amount */
const trimmed = (amount) => amount.replace(/(\.\d*?)0*$/, "$1").replace(/\.$/, "");

/**
 * Returns the satoshis in an amount of coins, or null if it is not one.
 * @param {string} text
 */
function parseCoins(text) {
  const [whole, fraction = ""] = parseDecimal(text)?.split(".") ?? [];
  return whole && whole.length <= 7 ? BigInt(whole + fraction.padEnd(8, "0")) : null;
}

/** @param {string} label @param {string} value @param {boolean} isChanged @param {import("../common/dom.js").Props} [props] */
const cell = (label, value, isChanged, props) =>
  h(
    isChanged ? "div.lp-cell.changed" : "div.lp-cell",
    { title: value, ...props },
    h("span", null, label, isChanged && h("span.visually-hidden", null, " (changed)")),
    h("code", null, value),
  );

/** @param {string[][]} levels @param {number} index @param {boolean} isChanged */
function merkleTree(levels, index, isChanged) {
  /** @param {number} depth @param {number} position @param {boolean} isOnPath */
  const label = (depth, position, isOnPath) => {
    if (depth === levels.length - 1) return "Merkle root";
    if (depth > 0) return "Hash of the pair";
    if (isOnPath) return "This txid";
    return position === 0 ? "Reward" : "Other txid";
  };
  const isWhole = levels[0].length <= MAX_LEAVES;
  return levels.map((level, depth) => {
    const own = index >> depth;
    const first = isWhole ? 0 : own - (own % 2);
    const columns = 2 ** Math.min(levels.length - 1 - depth, isWhole ? Infinity : 1);
    const cells = level.slice(first, first + columns).map((hash, i) => {
      const isOnPath = first + i === own;
      return cell(label(depth, first + i, isOnPath), hash, isOnPath && isChanged, {
        "data-path": isOnPath,
      });
    });
    return h("div.lp-level", { style: { "--columns": columns } }, cells);
  });
}

/** @param {string} label @param {string} hash @param {string} field */
function comparedHash(label, hash, field) {
  const rest = hash.replace(/^0+/, "");
  const zeros = hash.slice(0, hash.length - rest.length);
  return [
    h("dt", null, label),
    h("dd", { "data-field": field }, h("code", null, h("b", null, zeros), rest)),
  ];
}

/**
 * @param {Inspection} original
 * @param {Inspection | undefined} falsified The latest copy of the block that a node has received.
 * @param {import("./inspection-panel.js").Host} host
 * @param {(inspection: Inspection) => Child} respond
 * @returns {Child}
 */
export function blockLessonPanel(original, falsified, { name, redraw, tamper }, respond) {
  const real = original.block;
  if (!real) return h("p.lp-empty", null, "The payment is in no block yet.");
  /** @param {string} amount */
  const fill = (amount) =>
    Object.assign(edit, { text: trimmed(amount), version: edit.version + 1 });
  const latest = falsified ?? original;
  const subject = `${latest.kind} ${latest.block?.hash}`;
  if (edit.subject !== subject) fill(latest.amount).subject = subject;

  const typed = parseCoins(edit.text);
  const satoshis = typed ?? parseCoins(original.amount) ?? 0n;
  // A copy that was mined again has its own nonce, which is valid only with its own amount.
  const shown = falsified && parseCoins(falsified.amount) === typed ? falsified : original;
  const block = shown.block ?? real;
  const hashes = rehash(shown, block, satoshis);
  const before = rehash(original, real, parseCoins(original.amount) ?? 0n);
  const isChanged = hashes.root !== before.root;
  const meetsTarget = hashes.hash <= block.target;

  const field = h("input", {
    key: edit.version,
    value: edit.text,
    inputmode: "decimal",
    autocomplete: "off",
    maxlength: 16,
    "aria-label": "Amount in the block",
    "aria-invalid": String(typed === null),
    oninput: (/** @type {InputEvent} */ event) => {
      edit.text = /** @type {HTMLInputElement} */ (event.target).value;
      redraw();
    },
  });
  const undo = () => {
    fill(original.amount);
    redraw();
  };
  /** @param {string} label @param {string} what */
  const submit = (label, what) => {
    const amount = `${satoshis / 10n ** 8n}.${String(satoshis % 10n ** 8n).padStart(8, "0")}`;
    const action = {
      action: "tamper",
      payment: original.payment,
      what,
      amount,
      via: original.to,
    };
    const disabled = !isChanged || !typed;
    return h("button.button", { type: "button", disabled, onclick: () => tamper?.(action) }, label);
  };
  const attempts = shown.kind === "mined_block" && block.attempts;

  return [
    h(
      "div.lp-payment",
      null,
      h("h3", null, `Block ${real.height}`),
      h(
        "span",
        null,
        h("bdi", null, name(original.from)),
        " pays ",
        h("bdi", null, name(original.to)),
      ),
      h("label", null, field, " coins"),
      edit.text !== trimmed(original.amount) &&
        h("button.button", { type: "button", onclick: undo }, "Undo"),
    ),
    typed === null && h("p.lp-note.bad", null, "Type an amount, such as 40 or 0.5."),
    h("div.lp-merkle", null, merkleTree(hashes.levels, block.index, isChanged)),
    h(
      "div.lp-header",
      { role: "group", "aria-label": "Header" },
      h("span", null, "Header"),
      cell("Previous block", hashes.parent, false),
      cell("Merkle root", hashes.root, isChanged),
      cell("Nonce", String(hashes.nonce), hashes.nonce !== before.nonce),
    ),
    h(
      meetsTarget ? "div.lp-proof.good" : "div.lp-proof.bad",
      { "data-meets-target": String(meetsTarget) },
      h(
        "dl",
        null,
        comparedHash("Block hash", hashes.hash, "hash"),
        comparedHash("Target", block.target, "target"),
      ),
      h(
        "strong",
        null,
        meetsTarget ? "✓ The hash is below the target." : "✗ The hash is above the target.",
        attempts && ` Finding this nonce took ${attempts.toLocaleString("en")} hashes.`,
      ),
    ),
    respond(shown),
    tamper &&
      h(
        "div.lp-actions",
        null,
        submit("Send it as it is", "block"),
        submit("Mine it again and send it", "mined_block"),
      ),
  ];
}
