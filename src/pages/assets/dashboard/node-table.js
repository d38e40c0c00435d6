// The table of all nodes, and of their guests.

import { h } from "../common/dom.js";
import { conditionBadge, stateBadge, tipOpener } from "./node-panel.js";
import { minedBlocks } from "../model/statistics.js";
import { nodeChip, table } from "../common/widgets.js";
import { count, holdings, percent } from "../common/words.js";

/** @typedef {import("../model/view.js").View} View */

/** All peer IDs begin alike, so a guest is named by this many of the last characters, as in logs. */
const PEER_ID_CHARACTERS = 6;

/**
 * Lists the peers that are not the lab's nodes. The lab does not know which of them found a block.
 * @param {View} view
 */
function guestList(view) {
  const { guests } = view.snapshot;
  const found = minedBlocks(view.snapshot).filter((block) => block.guest).length;
  if (!guests.length && !found) return null;
  const rows = guests.map(({ peer, nodes }) =>
    h(
      "li",
      { key: peer },
      h("span.mono", { title: peer }, `…${peer.slice(-PEER_ID_CHARACTERS)}`),
      h(
        "span.chips",
        null,
        h("span.muted", null, "connected to"),
        nodes.map((node) => nodeChip(view, node)),
      ),
    ),
  );
  return h(
    "section.guests",
    null,
    h("h3", null, count(guests.length, "guest")),
    h("p.muted", null, `Guests are outside the lab. They have found ${count(found, "block")}.`),
    h("ul.rows", null, rows),
  );
}

/** @param {View} view */
export function nodeTable(view) {
  const { snapshot } = view;
  const tally = new Map(snapshot.nodes.map(({ node }) => [node, { peers: 0, found: 0, stale: 0 }]));
  for (const link of snapshot.links.filter(({ state }) => state === "connected")) {
    for (const counts of [tally.get(link.a), tally.get(link.b)]) if (counts) counts.peers++;
  }
  for (const block of minedBlocks(snapshot)) {
    const counts = tally.get(block.miner ?? 0);
    if (!counts) continue;
    counts.found++;
    if (snapshot.stateOf(block) === "stale") counts.stale++;
  }
  const hasBalances = snapshot.nodes.some((node) => node.balance);
  const hasVersions = snapshot.nodes.some((node) => node.version);
  const rows = snapshot.nodes.map((node) => {
    const { peers, found, stale } = tally.get(node.node) ?? {};
    const cells = [
      node.node,
      nodeChip(view, node.node),
      [stateBadge(node), node.conditions.map((condition) => [" ", conditionBadge(condition)])],
      tipOpener(view, node),
      peers,
      view.model.hasMiners ? percent(node.share) : "–",
      found,
      stale,
      ...(hasBalances ? [node.balance ? holdings(node.balance) : "–"] : []),
      ...(hasVersions ? [node.version ?? "–"] : []),
    ];
    return h(
      "tr",
      { key: node.node },
      cells.map((cell) => h("td", null, cell)),
    );
  });
  const titles = [
    "#",
    "Node",
    "State",
    "Tip",
    snapshot.census ? "Sampled peers" : "Peers",
    "Hash share",
    "Found",
    "Stale",
    ...(hasBalances ? ["Balance"] : []),
    ...(hasVersions ? ["Version"] : []),
  ];
  return [table("table", titles, rows), guestList(view)];
}
