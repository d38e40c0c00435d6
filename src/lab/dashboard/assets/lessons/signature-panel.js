// The check of a payment's signature, step by step, beside that of its falsified copies.

import { h } from "../common/dom.js";

/**
 * @typedef {import("../model/records.js").InspectionRecord} Inspection
 * @typedef {import("../common/dom.js").Child} Child
 */

/** @type {Partial<Record<Inspection["kind"], string>>} */
const TITLES = { original: "The real payment", amount: "Altered amount", key: "Forged signature" };

/** @param {boolean} passes @param {string} field @param {string} yes @param {string} no */
const check = (passes, field, yes, no) =>
  h(
    passes ? "p.lp-check.good" : "p.lp-check.bad",
    { "data-field": field, "data-passes": String(passes) },
    passes ? `✓ ${yes}` : `✗ ${no}`,
  );

/**
 * @param {Inspection} original
 * @param {Inspection[]} falsified
 * @param {(node: number) => string} name
 * @param {(inspection: Inspection) => Child} respond
 */
export function signatureLessonPanel(original, falsified, name, respond) {
  /** @param {Inspection} inspection */
  const column = (inspection) => {
    const { kind, amount, from, to, signature } = inspection;
    /** @param {string} label @param {"owner" | "public_key" | "key_address" | "digest" | "signature"} field */
    const value = (label, field) => {
      const isChanged = signature[field] !== original.signature[field];
      return h(
        isChanged ? "div.lp-cell.changed" : "div.lp-cell",
        { title: signature[field], "data-field": field },
        h("span", null, label, isChanged && " (changed)"),
        h("code", null, signature[field]),
      );
    };
    const isValid = signature.key_matches && signature.verifies;
    const coins = amount.replace(/\.?0+$/, "");
    return h(
      "section.lp-signature",
      { key: kind, "data-kind": kind },
      h(
        "header",
        null,
        h("h3", null, TITLES[kind]),
        h("bdi", null, name(from)),
        " pays ",
        h("bdi", null, name(to)),
        " ",
        h(
          amount === original.amount ? "span" : "mark",
          null,
          coins,
          coins === "1" ? " coin" : " coins",
        ),
      ),
      value("1. The coin’s owner", "owner"),
      value("2. Public key", "public_key"),
      value("3. That key’s address", "key_address"),
      check(
        signature.key_matches,
        "key_matches",
        "It is the owner’s key",
        "It is not the owner’s key",
      ),
      value("4. Payment’s digest", "digest"),
      value("5. Signature", "signature"),
      check(signature.verifies, "verifies", "It fits key and digest", "It does not fit the digest"),
      respond(inspection) ||
        h(
          isValid ? "p.lp-response.good" : "p.lp-response.bad",
          null,
          h("strong", null, isValid ? "The signature is valid." : "The signature is invalid."),
        ),
    );
  };
  return h("div.lp-signatures", null, [original, ...falsified].map(column));
}
