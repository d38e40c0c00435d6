// Reads the census of a large simulation, whose other records cover only a sample of its nodes.

/**
 * @typedef {import("./records.js").CensusRecord} Census
 * @typedef {import("./snapshot.js").Snapshot} Snapshot
 * @typedef {import("./model.js").Block} Block
 */

/** The colours of the groups. They are those of the first nodes. */
const COLORS = ["#3b82f6", "#f59e0b", "#10b981", "#ec4899", "#8b5cf6", "#06b6d4", "#ef4444"];

/** @param {number} index */
export const groupColor = (index) => COLORS[index % COLORS.length];

/**
 * Returns the index of a node's group.
 * @param {Census} census
 * @param {number} node
 */
export const groupOf = ({ groups }, node) =>
  groups.findIndex(({ first, nodes }) => first === null || (node >= first && node < first + nodes));

/**
 * Counts the running nodes whose tip is a block that `matches`.
 * @param {Snapshot} snapshot
 * @param {(tip: Block) => boolean} matches
 */
export function countNodes({ census, blocks }, matches) {
  const tips = (census?.tips ?? []).filter(({ hash }) => {
    const block = blocks.get(hash);
    return block && matches(block);
  });
  return tips.flatMap(({ nodes }) => nodes).reduce((a, b) => a + b, 0);
}

/**
 * Returns the branch that has a block, if there is a fork.
 * @param {Snapshot} snapshot
 * @param {Block | undefined} block
 */
export function branchWith({ branches }, block) {
  const owners = branches.filter((branch) => block && branch.blocks.includes(block));
  return owners.length === 1 ? owners[0] : undefined;
}

/**
 * Returns each group's fraction of the blocks, and its mean hash share while they were found.
 * @param {Snapshot} snapshot
 * @param {Census} census
 * @param {Block[]} mined
 */
export function foundByGroup({ model }, census, mined) {
  const rows = census.groups.map(({ name }, i) => ({
    node: { name, color: groupColor(i) },
    found: 0,
    share: 0,
  }));
  /** @type {Map<Census, number>} */
  const periods = new Map();
  for (const block of mined) {
    const row = rows[groupOf(census, block.miner ?? 0)];
    if (row) row.found += 1 / mined.length;
    const then = model.census.at(block.t) ?? census;
    periods.set(then, (periods.get(then) ?? 0) + 1 / mined.length);
  }
  for (const [{ groups }, weight] of periods) {
    for (const [i, row] of rows.entries()) row.share += weight * (groups[i]?.share ?? 0);
  }
  return rows;
}
