// Measures the run up to the moment of a snapshot. Blocks of the setup and of funding do not count.

/**
 * @typedef {import("./snapshot.js").Snapshot} Snapshot
 * @typedef {import("./model.js").Block} Block
 */

/** Propagation is measured over the latest blocks only, which bounds the cost with many nodes. */
const PROPAGATION_BLOCKS = 100;

/**
 * Returns the blocks that the nodes and their guests found during the run, oldest first.
 * @param {Snapshot} snapshot
 */
export function minedBlocks({ blocks, model }) {
  return [...blocks.values()].filter(
    (block) =>
      (block.miner || block.guest) && block.t >= model.started && !model.funding.has(block.hash),
  );
}

/**
 * Returns the seconds before each find, stale blocks included, as the report of a run does. The
 * first find counts from the start of mining, unless the blocks before it have been dropped.
 * @param {Snapshot} snapshot
 * @param {Block[]} mined
 */
export function intervals({ blocks, model }, mined) {
  const finds = [...mined].sort((a, b) => a.t - b.t);
  const base = finds.length ? blocks.get(finds[0].parent) : undefined;
  const times = finds.map((block) => block.t);
  if (base && base.t < model.started) times.unshift(model.started);
  return times.slice(1).map((time, i) => time - times[i]);
}

/**
 * Returns the stale rate after each block whose fate is decided.
 * @param {Snapshot} snapshot
 * @param {Block[]} mined
 */
export function staleRates(snapshot, mined) {
  let stale = 0;
  const rates = [];
  for (const block of mined) {
    const state = snapshot.stateOf(block);
    if (state === "stale") stale++;
    if (state === "stale" || state === "active") rates.push(stale / (rates.length + 1));
  }
  return { stale, rates };
}

/**
 * Returns the delays with which blocks reached the other nodes, ascending. An arrival that waited
 * for a heal, for a node or for a miner to publish says nothing about the links, and is left out.
 * @param {Snapshot} snapshot
 * @param {Block[]} mined
 */
export function propagationDelays({ model, t }, mined) {
  const { partition } = model;
  /** @type {number[]} */
  const delays = [];
  for (const block of mined.slice(-PROPAGATION_BLOCKS)) {
    const miner = block.miner ?? 0;
    const wasWithheld =
      model.attackers.at(block.t)?.includes(miner) ||
      model.nodes.get(miner)?.student.at(block.t)?.away;
    // The lab does not see when a guest finds its block.
    if (wasWithheld || block.guest) continue;
    const period = partition.indexAt(block.t);
    for (const [node, { record, student }] of model.nodes) {
      const seen = block.seen[node];
      if (node === block.miner || seen === undefined || seen > t) continue;
      const wasUp =
        record.at(block.t)?.state === "up" && record.indexAt(block.t) === record.indexAt(seen);
      const wasAway = student.at(block.t)?.away;
      if (wasUp && !wasAway && partition.indexAt(seen) === period) delays.push(seen - block.t);
    }
  }
  return Float64Array.from(delays).sort();
}

/**
 * Returns each node's fraction of the blocks, and its mean hash share while they were found.
 * @param {Snapshot} snapshot
 * @param {Block[]} mined
 */
export function foundAgainstShare({ model, nodes }, mined) {
  /** @type {Map<number | null, number>} */
  const found = new Map();
  /** @type {Map<number[], number>} */
  const periods = new Map();
  for (const block of mined) {
    found.set(block.miner, (found.get(block.miner) ?? 0) + 1);
    const shares = model.shares.at(block.t)?.shares;
    if (shares) periods.set(shares, (periods.get(shares) ?? 0) + 1);
  }
  return nodes.map((node) => ({
    node,
    found: (found.get(node.node) ?? 0) / mined.length,
    share:
      [...periods].reduce(
        (sum, [shares, blocks]) => sum + (shares[node.node - 1] ?? 0) * blocks,
        0,
      ) / mined.length,
  }));
}
