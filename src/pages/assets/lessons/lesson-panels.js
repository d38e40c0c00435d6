// Chooses the picture that a lesson shows with its caption.

import { h } from "../common/dom.js";
import { PICTURES, picture } from "../pictures/pictures.js";
import { balancesLessonPanel } from "./balances-panel.js";
import { branchesLessonPanel } from "./branches-panel.js";
import { difficultyLessonPanel } from "./difficulty-panel.js";
import { arrivalsLessonPanel, mempoolLessonPanel } from "./mempool-panel.js";
import { nameOf } from "./names.js";
import { networkLessonPanel } from "./network-panel.js";
import { revenueLessonPanel } from "./revenue-panel.js";
import { previousStepEnd } from "./steps.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").Show} Show
 * @typedef {import("../common/dom.js").Child} Child
 */

/** @type {Record<string, (view: View, show: Show) => Child>} */
const PANELS = {
  arrivals: arrivalsLessonPanel,
  balances: balancesLessonPanel,
  branches: branchesLessonPanel,
  difficulty: difficultyLessonPanel,
  intervals: difficultyLessonPanel,
  mempool: mempoolLessonPanel,
  network: networkLessonPanel,
  revenue: revenueLessonPanel,
};

/** @param {View} view @param {Show} show @returns {Child} */
export function lessonPanel(view, show) {
  if (!PICTURES.has(show))
    return h("div.lp", { key: show, "data-show": show }, PANELS[show](view, show));
  const { model, snapshot, caption } = view;
  const inspections = model.inspections.values.slice(0, model.inspections.indexAt(view.t) + 1);
  /** @type {import("../pictures/parts.js").Host} */
  const host = {
    name: (node) => nameOf(view, node),
    nodes: snapshot.nodes.filter(({ isStudent }) => !isStudent).map(({ node }) => node),
    step: `${model.lab?.started_at} ${caption?.step}`,
    redraw: view.page.redraw,
    // Sending a block would give the answer away.
    tamper:
      view.canControl && !(view.isLessonView && caption?.question)
        ? (action) => view.act(action)
        : undefined,
  };
  const pays = caption?.task?.buttons.some(({ action }) => action.action === "pay");
  if (!view.isLessonView || show !== "signature" || !pays) return picture(show, inspections, host);

  // This task is about the learner's own payment.
  const since = previousStepEnd(view) ?? 0;
  if (!inspections.some(({ t }) => t >= since)) return lessonPanel(view, "balances");
  const pictures = ["coins", "key", "signature"].map((part) => picture(part, inspections, host));
  return h("div.own-payment", { key: "own" }, pictures);
}
