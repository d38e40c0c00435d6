// The two checks of a payment's signature, for the latest version beside the one before.

import { h } from "../common/dom.js";
import { tr, trLater } from "../common/language.js";
import { check, coins, labelled, paymentRow, shortened, verdict } from "./parts.js";

/** @typedef {import("./parts.js").Inspection} Inspection */

/** @type {Record<string, string>} */
const TITLES = {
  original: trLater("The real payment"),
  amount: trLater("Altered amount"),
  key: trLater("Forged signature"),
};
/** The digits of a signature's DER prefix, which look alike in all signatures. */
const DER_PREFIX = 8;

/** @param {Inspection} original @param {Inspection[]} inspections @param {import("./parts.js").Host} host */
export function signaturePicture(original, inspections, host) {
  const copies = inspections.filter(
    ({ payment, kind }) => payment === original.payment && (kind === "amount" || kind === "key"),
  );
  const versions = [original, ...copies].slice(-2);
  const [before, latest = before] = versions;
  // Otherwise two payments that read the same would have different hashes.
  const showsFee = before.amount === latest.amount && before.fee !== latest.fee;

  return versions.map((version) => {
    const { kind, amount, fee, signature } = version;
    const { verifies, key_matches } = signature;
    /** @param {"digest" | "signature" | "public_key"} field @param {string} label */
    const value = (field, label, start = 0) =>
      labelled(
        field,
        signature[field] === before.signature[field] ? label : h("mark", null, label),
        shortened(signature[field].slice(start)),
      );
    return h(
      "div.pic-card",
      { "data-kind": kind, "data-fault": !(verifies && key_matches) },
      h("h3", null, tr(TITLES[kind])),
      paymentRow(version, host, h(amount === before.amount ? "span" : "mark", null, coins(amount))),
      showsFee && labelled("fee", tr("Fee"), h("span", null, fee ? coins(fee) : "–")),
      value("digest", tr("Payment’s hash")),
      value("signature", tr("Signature"), DER_PREFIX),
      value("public_key", tr("Public key")),
      check(
        "verifies",
        verifies,
        verifies ? tr("The signature fits the hash") : tr("The signature does not fit"),
      ),
      check(
        "key_matches",
        key_matches,
        key_matches ? tr("It is the owner’s key") : tr("It is not the owner’s key"),
      ),
      verdict(version, host) ??
        (verifies && key_matches && h("p.pic-verdict", null, tr("The payment is valid."))),
    );
  });
}
