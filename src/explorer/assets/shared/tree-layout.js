// Assigns each block of a tree to a lane, so that no two branches overlap.

/**
 * @typedef {object} TreeBlock
 * @property {string} hash
 * @property {string} parent The parent need not be in the tree.
 * @property {number} height
 */

/**
 * @template {TreeBlock} B
 * @typedef {object} Layout
 * @property {Map<number, B[]>} columns The blocks of each height.
 * @property {Map<string, number>} lanes The lane of each block outside lane 0.
 * @property {number} lowest
 * @property {number} highest
 */

/**
 * Puts the chain that ends in `trunk` in lane 0, and every other branch in the first free lane
 * below the branch that it leaves.
 * @template {TreeBlock} B
 * @param {ReadonlyMap<string, B>} blocks
 * @param {string | null} trunk
 * @returns {Layout<B>}
 */
export function layOut(blocks, trunk) {
  /** @type {Map<number, B[]>} */
  const columns = new Map();
  let lowest = blocks.size ? Infinity : 0;
  let highest = 0;
  for (const block of blocks.values()) {
    const column = columns.get(block.height);
    if (column) column.push(block);
    else columns.set(block.height, [block]);
    lowest = Math.min(lowest, block.height);
    highest = Math.max(highest, block.height);
  }

  /** @type {Set<B>} */
  const placed = new Set();
  /**
   * Returns the unplaced blocks that lead to `tip`, newest first.
   * @param {B | undefined} tip
   */
  const claim = (tip) => {
    const branch = [];
    for (let block = tip; block && !placed.has(block); block = blocks.get(block.parent)) {
      placed.add(block);
      branch.push(block);
    }
    return branch;
  };
  claim(blocks.get(trunk ?? ""));

  // Highest first, so that the longer of two sub-branches stays straight.
  const rest = [...blocks.values()].filter((block) => !placed.has(block));
  rest.sort((a, b) => b.height - a.height);
  const branches = rest.map(claim).filter((branch) => branch.length);
  // Oldest first, so that a new branch does not move the others.
  branches.sort((a, b) => a[a.length - 1].height - b[b.length - 1].height);

  /** @type {Map<string, number>} */
  const lanes = new Map();
  /** The greatest height in use, by lane. @type {number[]} */
  const ends = [];
  for (const branch of branches) {
    const first = branch[branch.length - 1];
    let lane = (lanes.get(first.parent) ?? 0) + 1;
    // One column stays free, for the edge that leads to the branch.
    while ((ends[lane] ?? -Infinity) >= first.height - 1) lane++;
    ends[lane] = branch[0].height;
    for (const block of branch) lanes.set(block.hash, lane);
  }
  return { columns, lanes, lowest, highest };
}
