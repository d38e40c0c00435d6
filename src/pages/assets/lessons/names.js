// The names of nodes and payments in a lesson's caption and pictures.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { dot, nodeChip } from "../common/widgets.js";

/** @typedef {import("../model/view.js").View} View */

/** Beside the dashboard's graph and forms, a name stays as it is there. @param {View} view @param {number} node */
export const nameOf = ({ model, isLessonView }, node) =>
  isLessonView && !model.isStudent(node) ? tr(model.name(node)) : model.name(node);

/** A node's colour and name. Only the dashboard has details to open. @param {View} view @param {number} node */
export const nameTag = (view, node) =>
  view.isLessonView
    ? h(
        "span.lp-name",
        { key: node },
        dot(view.model.color(node)),
        h("bdi", null, nameOf(view, node)),
      )
    : nodeChip(view, node);

/** @param {View} view @param {{node: number}[]} nodes @param {number} limit The rest is counted. */
export const nameList = (view, nodes, limit) =>
  h(
    "div.lp-names",
    null,
    nodes.slice(0, limit).map(({ node }) => nameTag(view, node)),
    nodes.length > limit &&
      h("span.muted", null, tr("and {count} more", { count: nodes.length - limit })),
  );

/** The lab itself labels the coins that it gives to students. @param {string} label */
export const paymentName = (label) => (label === "welcome" ? tr("Welcome gift") : tr(label));
