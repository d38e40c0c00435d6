// What a wallet owns: the outputs that a payment spends and makes, and the key to which they belong.

import { h } from "../common/dom.js";
import { tr, trParts } from "../common/language.js";
import { arrow, coins, shortened } from "./parts.js";

/**
 * @typedef {import("./parts.js").Inspection} Inspection
 * @typedef {import("../common/dom.js").Child} Child
 */

/** @param {Inspection} payment @param {import("./parts.js").Host} host */
export function coinsPicture({ from, to, amount, coins: spent, change, fee }, host) {
  const owner = (/** @type {number} */ node) => ({ name: h("bdi", null, host.name(node)) });
  /** @param {string} field @param {Child} label @param {string} value */
  const output = (field, label, value) =>
    h(
      "p.pic-row.pic-output",
      { "data-field": field },
      h("span", null, label),
      h("strong", null, coins(value)),
    );
  return [
    h(
      "div.pic-aside",
      null,
      h("h3", null, tr("Used up")),
      spent.map((value) => output("spent", trParts("{name}’s output", owner(from)), value)),
    ),
    arrow(),
    h(
      "div.pic-aside",
      null,
      h("h3", null, tr("New outputs")),
      output("paid", trParts("For {name}", owner(to)), amount),
      change && output("change", trParts("Change for {name}", owner(from)), change),
      fee && output("fee", tr("Fee for the miner"), fee),
    ),
  ];
}

/** @param {Inspection} payment */
export function keyPicture({ signature }) {
  /** @param {string} field @param {string} title @param {Child} value @param {string} note */
  const card = (field, title, value, note) =>
    h(
      "div.pic-card",
      { "data-field": field },
      h("div.pic-row", null, h("h3", null, title), value),
      h("p.muted", null, note),
    );
  const hidden = h("code.pic-value.pic-secret", { "aria-hidden": "true" }, "•".repeat(11));
  return [
    card("private_key", tr("Private key"), hidden, tr("It stays in the wallet.")),
    arrow(),
    card("public_key", tr("Public key"), shortened(signature.public_key), tr("Anyone may see it.")),
    arrow(),
    card("address", tr("Address"), shortened(signature.key_address), tr("Coins are paid to it.")),
  ];
}
