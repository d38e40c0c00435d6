// Assigns each block of a tree to a lane, so that no two branches overlap, and to a column.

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

/**
 * Two or more heights that share one column.
 * @typedef {{first: number, last: number}} Fold
 */

/**
 * Returns the folds with which the lowest of `heights` and `highest` are at most `capacity` columns
 * apart. The other heights get a column of their own while there is space, in the order given. The
 * remaining columns go to the height after the lowest, and then to the newest blocks.
 * @param {number[]} heights
 * @param {number} highest
 * @param {number} capacity
 * @returns {Fold[]} In ascending order.
 */
export function fold(heights, highest, capacity) {
  const lowest = Math.min(highest, ...heights);
  if (highest - lowest < capacity) return [];
  /** @param {Set<number>} shown */
  const gaps = (shown) =>
    [...shown]
      .sort((a, b) => a - b)
      .map((height, i, all) => ({ first: height + 1, last: (all[i + 1] ?? height) - 1 }))
      .filter(({ first, last }) => first <= last);
  let shown = new Set([lowest, highest]);
  const newest = Array.from({ length: capacity }, (_, i) => highest - i);
  for (const height of [...heights, lowest + 1, ...newest]) {
    const more = new Set([...shown, height]);
    if (more.size + gaps(more).length <= capacity) shown = more;
  }
  return gaps(shown).filter(({ first, last }) => first < last);
}

/**
 * Returns the column of `height`. Below the first fold, that is the height itself.
 * @param {Fold[]} folds
 * @param {number} height
 */
export function columnOf(folds, height) {
  return folds.reduce(
    (column, { first, last }) => column - Math.max(0, Math.min(height, last) - first),
    height,
  );
}

/**
 * Returns the heights in `column`.
 * @param {Fold[]} folds
 * @param {number} column
 */
export function heightsIn(folds, column) {
  let height = column;
  for (const { first, last } of folds) {
    if (height === first) return { first, last };
    if (height > first) height += last - first;
  }
  return { first: height, last: height };
}
