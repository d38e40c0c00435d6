// The pictures that the projector and the phones share. They are drawn from inspections alone.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { blockPicture, chainPicture } from "./blocks.js";
import { EditedChain } from "./edited-chain.js";
import { hashPicture } from "./hash.js";
import { copiesPicture, ledgerPicture, paymentsPicture } from "./ledger.js";
import { coinsPicture, keyPicture } from "./ownership.js";
import { signaturePicture } from "./signature.js";

/**
 * @typedef {import("./parts.js").Inspection} Inspection
 * @typedef {import("./parts.js").Host} Host
 */

export const PICTURES = new Set([
  "ledger",
  "copies",
  "hash",
  "payments",
  "block_hash",
  "chain",
  "mining",
  "block",
  "coins",
  "key",
  "signature",
]);

/** What the user has changed in the picture on display. @type {{subject: string, text?: string, chain?: EditedChain}} */
let edit = { subject: "" };

/** @param {string} show @param {Inspection[]} inspections @param {Host} host */
function content(show, inspections, host) {
  const original = inspections.findLast(({ kind }) => kind === "original");
  const newer = original ? inspections.slice(inspections.lastIndexOf(original)) : [];
  const copy = newer.findLast(({ kind }) => show === "block" && kind.endsWith("block"));
  const subject = `${show} ${host.step} ${(copy ?? original)?.block?.hash}`;
  if (edit.subject !== subject) {
    edit.chain?.stop();
    edit = { subject };
  }

  if (show === "hash") return hashPicture(edit, host);
  if (!original) {
    const remedy = tr("A lesson chooses one with the action “inspect”.");
    return h("p.muted", null, tr("There is no payment to show yet."), " ", remedy);
  }
  if (show === "coins") return coinsPicture(original, host);
  if (show === "key") return keyPicture(original);
  if (show === "signature") return signaturePicture(original, inspections, host);

  const { block } = original;
  if (!block) return h("p.muted", null, tr("The payment is in no block yet."));
  edit.chain ??= new EditedChain(original, block, copy);
  if (show === "ledger") return ledgerPicture(edit.chain.real, host);
  if (show === "copies") return copiesPicture(edit.chain.real, host);
  if (show === "payments") return paymentsPicture(edit.chain.real[0], host);
  return show === "block" ? blockPicture(edit.chain, host) : chainPicture(show, edit.chain, host);
}

/**
 * @param {string} show One of `PICTURES`.
 * @param {Inspection[]} inspections The oldest first.
 * @param {Host} host
 */
export function picture(show, inspections, host) {
  const children = content(show, inspections, host);
  // A new key replaces the fields, and so what has been typed in them.
  return h("div.pic", { key: edit.subject, "data-show": show }, children);
}
