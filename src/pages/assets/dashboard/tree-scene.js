// Describes a snapshot to the block tree: the look of each block, and the markers of the tips.

import { entry } from "../model/model.js";
import { count } from "../common/words.js";

/** @typedef {import("../model/model.js").Block} Block */

/** The fork that a reorg ended stays in view until this many further blocks have been found. */
const REORG_BLOCKS = 2;

export const BLOCK_STATES = {
  active: "in the best chain",
  fork: "on a competing branch",
  pending: "not yet adopted",
  stale: "stale",
  withheld: "withheld",
};

/** @param {import("../model/view.js").View} view @returns {import("../block-tree.js").Marker[]} */
function markers({ snapshot }) {
  /** @type {Map<Block, import("../model/snapshot.js").LabNode[]>} */
  const tips = new Map();
  for (const node of snapshot.nodes) {
    if (node.tip) entry(tips, node.tip, () => []).push(node);
  }
  return [...tips].map(([tip, nodes]) => {
    const isDown = nodes.every((node) => node.state !== "up");
    const branch =
      snapshot.branches.length > 1
        ? snapshot.branches.find((other) => other.tip === tip)
        : undefined;
    const noun = snapshot.census ? "sampled node" : "node";
    const several = isDown ? nodes.length : count(nodes.length, noun);
    const short = nodes.length === 1 ? nodes[0].name : several;
    const chips = nodes.map(({ label, color }) => ({ text: label, color }));
    let title =
      nodes.length === snapshot.nodes.length && nodes.length > 1
        ? `Tip of all ${noun}s`
        : `Tip of ${count(nodes.length, noun)}`;
    if (isDown) title = "Last tip (down)";
    if (snapshot.withheld.has(tip)) title = "Secret tip";
    if (branch) title = `Branch ${branch.letter} · ${count(branch.blocks.length, "block")}`;
    return {
      hash: tip.hash,
      short: branch ? `${branch.letter}: ${short}` : `${short}${isDown ? " down" : ""}`,
      title,
      chips,
    };
  });
}

/**
 * Returns the blocks that explain the present fork, partition or reorg, the most important first.
 * @param {import("../model/view.js").View} view
 * @returns {(Block | undefined)[]}
 */
function landmarks({ snapshot, story }) {
  const { branches, forkPoint, tip, withheld } = snapshot;
  const secret = snapshot.running.flatMap(({ tip }) => (tip && withheld.has(tip) ? tip : []));
  if (branches.length > 1) {
    const payments = branches.map(({ blocks }) => blocks.find((block) => block.payments.length));
    return [forkPoint, ...branches.map((branch) => branch.tip), ...secret, ...payments];
  }
  if (secret.length) {
    const bases = [...withheld].map((block) => snapshot.blocks.get(block.parent));
    return [tip, ...secret, ...bases.filter((block) => block && !withheld.has(block))];
  }
  if (snapshot.groups.length) return [...snapshot.tips.keys()];
  const reorg = story.events.findLast((event) => event.reorg && event.t <= snapshot.t)?.reorg;
  if (!reorg || !tip || tip.height - reorg.fork_height - reorg.connected >= REORG_BLOCKS) return [];
  const abandoned = snapshot.blocks.get(reorg.old_tip);
  let start = abandoned;
  while (start && start.height > reorg.fork_height) start = snapshot.blocks.get(start.parent);
  return [start, tip, abandoned];
}

/** @param {import("../model/view.js").View} view @returns {import("../block-tree.js").Scene<Block>} */
export function treeScene(view) {
  const { snapshot, model, subject } = view;
  return {
    blocks: snapshot.blocks,
    trunk: snapshot.trunk?.hash ?? null,
    selected: subject?.kind === "block" ? subject.id : null,
    markers: markers(view),
    keep: landmarks(view).flatMap((block) => block?.hash ?? []),
    look(block) {
      const state = snapshot.stateOf(block);
      const miner = block.guest ? "a guest" : model.finder(block);
      const origin = block.guest ? "guest" : block.height ? undefined : "genesis";
      const payments = block.payments.flatMap((txid) => model.transactions.get(txid)?.name ?? []);
      return {
        state,
        title: [
          `Block ${block.height}`,
          miner && `found by ${miner}`,
          BLOCK_STATES[state],
          ...payments.slice(0, 3),
        ]
          .filter(Boolean)
          .join(", "),
        color: model.color(block.miner),
        tag: block.miner ? model.label(block.miner) : origin,
        badge: payments.length > 1 ? `${payments.length} txs` : payments[0],
      };
    },
  };
}
