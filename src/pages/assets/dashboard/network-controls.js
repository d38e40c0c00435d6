// The title of the topology graph, and the buttons that partition and heal the network.

import { h } from "../common/dom.js";
import { usualShape } from "./topology.js";
import { icon } from "../common/widgets.js";
import { count, shape } from "../common/words.js";

/** @typedef {import("../model/view.js").View} View */

/** @param {View} view */
export function networkTitle({ model, snapshot }) {
  const usual = usualShape(snapshot.links);
  const others = snapshot.links.length - usual.length;
  const common = usual.length && `${others ? "mostly " : ""}${shape(usual[0])}`;
  const delay = others > usual.length ? "varied delays" : common;
  const { census, nodes, links } = snapshot;
  const size = census
    ? `${nodes.length} of ${count(census.nodes, "node")}`
    : count(links.length, "link");
  // Students are linked in a way of their own.
  const topology = !nodes.some(({ isStudent }) => isStudent) && model.lab?.topology;
  const parts = [topology, size, delay];
  return [
    h("h2", null, census ? "Sample" : "Network"),
    h("span.muted", null, model.lab && parts.filter(Boolean).join(" · ")),
  ];
}

/** @param {View} view */
export function networkControls(view) {
  const { snapshot, selection } = view;
  if (!view.hasAccess) return h("span.muted", null, "Select a node or a link to see its details.");

  // During a lesson, Next is the only button that stands out.
  const main = view.model.isInLesson ? "button.button" : "button.button.primary";
  const isSplit = snapshot.groups.length > 0;
  const chosen = snapshot.nodes.filter(({ node }) => selection.has(node));
  // The split in half leads to a double spend, for which the sides must know the same coins.
  const hasStudents = [...view.model.nodes.keys()].some((node) => view.model.isStudent(node));
  const halves = { action: "cut", fund: !view.model.isInLesson && !hasStudents };
  const cut = () => {
    // Existing sides stay apart, so that a second cut makes a third side.
    const sides = (isSplit && view.model.partition.latest) || [];
    const rest = sides.map((group) => group.filter((node) => !selection.has(node)));
    const groups = [[...selection], ...rest].filter((group) => group.length);
    view.act(chosen.length ? { action: "cut", groups } : halves);
    view.dismiss();
  };
  const label = chosen.length
    ? `Cut off ${chosen.length === 1 ? chosen[0].name : count(chosen.length, "node")}`
    : "Split in half";
  const total = snapshot.census?.nodes ?? snapshot.nodes.length;
  const canCut = view.canControl && chosen.length < total && total > 1;
  const hint = chosen.length ? `${chosen.length} selected` : "Select nodes to cut them off.";
  return [
    h("span.muted", null, hint),
    (!isSplit || chosen.length > 0) &&
      h(
        main,
        { key: chosen.length && isSplit ? "cut" : "main", disabled: !canCut, onclick: cut },
        icon("cut"),
        h("span", null, label),
      ),
    isSplit &&
      h(
        chosen.length ? "button.button" : main,
        { key: "main", disabled: !view.canControl, onclick: () => view.act({ action: "heal" }) },
        icon("heal"),
        h("span", null, "Heal"),
      ),
  ];
}
