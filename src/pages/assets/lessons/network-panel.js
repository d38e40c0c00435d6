// The nodes on a ring, and their links.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { dot } from "../common/widgets.js";
import { nameTag } from "./names.js";

/** More names would overlap, so the nodes become dots. */
const MAX_NAMED = 12;

/** @param {import("../model/view.js").View} view */
export function networkLessonPanel(view) {
  const { nodes, links } = view.snapshot;
  const own = nodes.filter(({ isStudent }) => !isStudent);
  const isNamed = new Set([nodes, own].find(({ length }) => length <= MAX_NAMED));
  // The named nodes have most of the ring, and the nodes of one side are neighbours.
  const weightOf = (/** @type {typeof nodes[0]} */ node) =>
    isNamed.has(node) ? 1 : 3 / nodes.length;
  const unit = Math.PI / nodes.reduce((sum, node) => sum + weightOf(node), 0);
  let angle = Math.PI / 2;
  /** In percent, by node number. @type {number[][]} */
  const places = [];
  for (const node of [...nodes].sort((a, b) => a.side - b.side)) {
    angle += unit * weightOf(node);
    places[node.node] = [50 + 40 * Math.cos(angle), 50 - 43 * Math.sin(angle)];
    angle += unit * weightOf(node);
  }
  const broken = links.filter(({ state }) => state === "cut" || state === "down");
  /** @param {typeof links} some */
  const lines = (some) => ({ d: some.map(({ a, b }) => `M${places[a]}L${places[b]}`).join("") });
  return [
    h(
      "div.lp-network",
      { "data-crowded": nodes.length > MAX_NAMED },
      h(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
        h("path.broken", lines(broken)),
        h("path.linked", lines(links.filter((link) => !broken.includes(link)))),
      ),
      nodes.map((node) => {
        const [left, top] = places[node.node].map((part) => `${part}%`);
        return h(
          "div",
          { key: node.node, "data-state": node.state, style: { left, top, "--color": node.color } },
          isNamed.has(node) ? nameTag(view, node.node) : dot(node.color),
        );
      }),
    ),
    h(
      "p.lp-legend",
      null,
      h("span", null, "━ ", tr("link")),
      broken.length > 0 && h("span.bad", null, "╌ ", tr("dropped link")),
    ),
  ];
}
