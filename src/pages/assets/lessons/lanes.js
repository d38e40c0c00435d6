// Chooses the few branches and blocks that explain a step, and arranges them in lanes and columns.

import { byWork } from "../model/model.js";
import { previousStepEnd } from "./steps.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/model.js").Block} Block
 * @typedef {import("../model/snapshot.js").LabNode} LabNode
 * Lanes are ordered by `rank`, their lowest node number, so they stay put while the lead changes.
 * @typedef {{tip: Block, nodes: LabNode[], rank: number}} Lane
 */

const MAX_LANES = 3;
/** Two miners that find a block at once cause a reorg of this many blocks, old and new together. */
const CHANCE_REORG = 3;
/** Such a reorg is shown until the chain is this far ahead of its stale block. */
const RECENT_BLOCKS = 3;

/** Nodes share a lane if they hear each other and follow one chain. @param {View} view */
function followedLanes({ snapshot }) {
  const { running, honest, withheld } = snapshot;
  const apart = running.filter(({ tip, isAway }) => isAway || (tip && withheld.has(tip)));
  const idleAttackers = running.filter((node) => !honest.includes(node) && !apart.includes(node));
  const [largest = [], ...others] = snapshot.parts;
  return [[...largest, ...idleAttackers], ...others, ...apart.map((node) => [node])].flatMap(
    (part) => {
      /** @type {Lane[]} */
      const lanes = [];
      const rest = new Set(part.sort((a, b) => a.node - b.node));
      for (const tip of part.flatMap((node) => node.tip ?? []).sort(byWork)) {
        const nodes = [...rest].filter((node) => node.tip && snapshot.contains(tip, node.tip));
        for (const node of nodes) rest.delete(node);
        if (nodes.length) lanes.push({ tip, nodes, rank: nodes[0].node });
      }
      return lanes;
    },
  );
}

/** The branch that was last abandoned in this step, if any. @param {View} view @returns {Lane[]} */
function abandonedLane(view) {
  const { snapshot, story, caption } = view;
  const since = previousStepEnd(view) ?? 0;
  const lanes = story.events.flatMap(({ t, reorg, nodes = [] }) => {
    const tip = reorg && t >= since && t <= view.t && snapshot.blocks.get(reorg.old_tip);
    if (!tip || snapshot.stateOf(tip) !== "stale") return [];
    const matters =
      reorg.connected + reorg.disconnected > CHANCE_REORG || tip.miner === caption?.task?.learner;
    const isRecent = tip.height + RECENT_BLOCKS > (snapshot.tip?.height ?? 0);
    const rank = Math.min(reorg.node, ...nodes);
    return matters || isRecent ? { tip, nodes: [], rank, matters } : [];
  });
  return lanes.sort((a, b) => Number(a.matters) - Number(b.matters)).slice(-1);
}

/**
 * Returns the lanes, and the number of nodes left out. Each has the blocks that no earlier lane
 * has, by height, and the `base` on which they build.
 * @param {View} view
 */
export function lanesOf(view) {
  const followed = followedLanes(view);
  const all = [...(followed.length < 2 ? abandonedLane(view) : []), ...followed];
  const taken = new Set();
  const lanes = all
    .slice(0, MAX_LANES)
    .sort((a, b) => a.rank - b.rank)
    .map((lane) => {
      /** @type {Map<number, Block>} */
      const blocks = new Map();
      /** @type {Block | undefined} */
      let base = lane.tip;
      for (; base && !taken.has(base); base = view.snapshot.blocks.get(base.parent)) {
        blocks.set(base.height, base);
        taken.add(base);
      }
      return { ...lane, blocks, base };
    });
  return { lanes, omitted: all.slice(MAX_LANES).flatMap(({ nodes }) => nodes).length };
}

/**
 * Gives a column to each of `heights` and to each gap between them. The latest other heights then
 * get columns too, up to `limit` columns.
 * @param {number[]} heights
 * @param {number} limit
 * @returns {{height: number, count: number}[]}
 */
export function columnsOf(heights, limit) {
  /** @param {number[]} chosen */
  const arrange = (chosen) =>
    [...new Set(chosen)]
      .sort((a, b) => a - b)
      .flatMap((height, i, all) => [
        { height, count: 1 },
        { height: height + 1, count: (all[i + 1] ?? 0) - height - 1 },
      ])
      .filter(({ count }) => count > 0);
  const chosen = [...heights];
  for (let height = Math.max(...heights); height > 0; height--) {
    if (arrange([...chosen, height]).length > limit) break;
    chosen.push(height);
  }
  return arrange(chosen);
}
