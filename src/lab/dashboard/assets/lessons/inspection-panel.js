// Shows an inspected payment or block, and what a node has said about a falsified copy. The
// students' page uses this too, so it knows nothing of the dashboard's model.

import { blockLessonPanel } from "./block-panel.js";
import { h } from "../common/dom.js";
import { signatureLessonPanel } from "./signature-panel.js";

/**
 * @typedef {import("../model/records.js").InspectionRecord} Inspection
 * @typedef {object} Host
 * @property {(node: number) => string} name
 * @property {() => void} redraw
 * @property {(action: {action: string} & Record<string, unknown>) => void} [tamper] Sends an action.
 */

/** The reject reasons that the panels' own checks of a signature and of a hash explain. */
const EXPLAINED_REASON = /script-verify-flag|^high-hash/;

/**
 * A node reports only the first rule that a copy breaks, which may not be the one on display.
 * @param {string} reason
 */
function explainRejection(reason) {
  if (EXPLAINED_REASON.test(reason)) return h("code", null, reason);
  const name = reason.replace(/\s*[,:(].*/, "");
  const why =
    name === "bad-txns-inputs-missingorspent"
      ? "the coin is already spent or unknown in its chain, so the signature does not matter"
      : "the copy breaks another rule than the ones shown here";
  return h("span", null, `${why} (`, h("code", null, name), ").");
}

/** @param {Inspection} inspection @param {Host} host */
function nodeResponse({ response }, { name }) {
  if (!response) return null;
  const { node, accepted, reason } = response;
  const stored = reason === "inconclusive" ? "stored it on a side branch" : "accepted it";
  return h(
    accepted ? "p.lp-response.warn" : "p.lp-response.bad",
    { "data-accepted": String(accepted) },
    h("strong", null, "The node ", h("bdi", null, name(node)), " "),
    h("strong", null, accepted ? stored : "rejected it", reason ? ": " : "."),
    reason && (accepted ? h("code", null, reason) : explainRejection(reason)),
  );
}

/**
 * @param {"block" | "signature"} show
 * @param {Inspection[]} inspections The oldest first.
 * @param {Host} host
 */
export function inspectionPanel(show, inspections, host) {
  const original = inspections.findLast(({ kind }) => kind === "original");
  /** @param {Inspection} inspection */
  const respond = (inspection) => nodeResponse(inspection, host);
  /** @param {import("../common/dom.js").Child} content */
  const panel = (content) => h("div.lp", { key: show, "data-show": show }, content);

  if (!original) return panel(h("p.lp-empty", null, "No payment has been inspected yet."));
  if (show === "block") {
    const newer = inspections.slice(inspections.lastIndexOf(original));
    const copy = newer.findLast(({ kind }) => kind === "block" || kind === "mined_block");
    return panel(blockLessonPanel(original, copy, host, respond));
  }
  const related = inspections.filter(({ payment }) => payment === original.payment);
  const copies = ["amount", "key"].flatMap(
    (wanted) => related.findLast(({ kind }) => kind === wanted) ?? [],
  );
  return panel(signatureLessonPanel(original, copies, host.name, respond));
}
