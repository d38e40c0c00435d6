// The table of the groups of a large simulation, with the tips that their nodes have.

import { branchWith, groupColor } from "../model/census.js";
import { h } from "../common/dom.js";
import { dot, opener, table } from "../common/widgets.js";
import { count, percent } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CensusRecord} Census
 */

const MAX_TIPS = 4;

/** @param {View} view @param {Census} census @param {number} group */
function tips(view, census, group) {
  const { snapshot } = view;
  const { running } = census.groups[group];
  const shown = census.tips
    .filter(({ nodes }) => nodes[group])
    .slice(0, MAX_TIPS)
    .sort((a, b) => b.height - a.height);
  /** @param {import("../common/dom.js").Child} label @param {number} nodes */
  const row = (label, nodes) =>
    h(
      "li",
      null,
      label,
      h("span.meter", {
        style: { "--fill": `${(100 * nodes) / running}%`, "--color": groupColor(group) },
      }),
      h("span", null, count(nodes, "node")),
    );
  const rows = shown.map(({ hash, height, nodes }) => {
    const letter = branchWith(snapshot, snapshot.blocks.get(hash))?.letter;
    const text = `Block ${height}${letter ? `, branch ${letter}` : ""}`;
    return row(opener(view, { kind: "block", id: hash }, text), nodes[group]);
  });
  const rest = shown.reduce((left, { nodes }) => left - nodes[group], running);
  return h("ul.bars", null, rows, rest > 0 && row(h("span.muted", null, "Other tips"), rest));
}

/** @param {View} view @param {Census} census */
export function groupTable(view, census) {
  const rows = census.groups.map(({ name, nodes, running, share }, i) => {
    const cells = [
      [dot(groupColor(i)), " ", h("bdi", null, name)],
      `${nodes.toLocaleString("en")}${running < nodes ? ` (${nodes - running} down)` : ""}`,
      view.model.hasMiners ? percent(share) : "–",
      tips(view, census, i),
    ];
    return h(
      "tr",
      { key: i },
      cells.map((cell) => h("td", null, cell)),
    );
  });
  const titles = ["Group", "Nodes", "Hash share", "Tips"];
  const note = `This table counts all ${count(census.nodes, "node")}, and the tree has every block. The graph, the list of nodes and the delays cover a sample of ${view.snapshot.nodes.length}.`;
  return [table("table.groups", titles, rows), h("p.muted", null, note)];
}
