// Chooses the panel that a lesson shows beside its caption.

import { balancesLessonPanel } from "./balances-panel.js";
import { difficultyLessonPanel } from "./difficulty-panel.js";
import { h } from "../common/dom.js";
import { inspectionPanel } from "./inspection-panel.js";
import { mempoolLessonPanel } from "./mempool-panel.js";
import { revenueLessonPanel } from "./revenue-panel.js";

const PANELS = {
  balances: balancesLessonPanel,
  difficulty: difficultyLessonPanel,
  mempool: mempoolLessonPanel,
  revenue: revenueLessonPanel,
};

/** @param {import("../model/view.js").View} view @param {import("../model/records.js").Show} show */
export function lessonPanel(view, show) {
  if (show !== "block" && show !== "signature")
    return h("div.lp", { key: show, "data-show": show }, PANELS[show](view));
  const { inspections } = view.model;
  return inspectionPanel(show, inspections.values.slice(0, inspections.indexAt(view.t) + 1), {
    name: (node) => view.model.name(node),
    redraw: view.page.redraw,
    tamper: view.canControl ? (action) => view.act(action) : undefined,
  });
}
