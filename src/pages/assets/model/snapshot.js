// The state of the network at one moment: its nodes, links and competing branches.

import { byWork, entry } from "./model.js";

/**
 * @typedef {import("./model.js").Block} Block
 * @typedef {import("./records.js").NodeRecord & {tip: Block | undefined, share: number, side:
 *   number, label: string, balance: import("./records.js").BalanceRecord | undefined,
 *   isStudent: boolean, isAway: boolean, isAttacker: boolean, isStuck: boolean,
 *   version: string | null, conditions: import("./records.js").Condition[]}} LabNode
 * @typedef {"connected" | "connecting" | "cut" | "down"} LinkState
 * @typedef {import("./records.js").LinkRecord & {key: string, state: LinkState}} Link
 *
 * A chain that a running node follows, and that no other node has extended.
 * @typedef {object} Branch
 * @property {Block} tip
 * @property {string} letter
 * @property {LabNode[]} nodes The nodes whose tip is on this branch and on no other.
 * @property {Block[]} blocks The blocks above the last one that all branches share, oldest first.
 */

/** A branch that falls further behind gives up the top lane of the tree. */
const TRUNK_MAX_DEFICIT = 6;

/** A block that a node still lacks after this many seconds is late. */
export const LATE_SECONDS = 1.5;

/** A partition can list 100,000 nodes. @type {WeakMap<number[][], Map<number, number>>} */
const knownSides = new WeakMap();

/**
 * Returns the side of each node.
 * @param {number[][]} groups
 */
function sidesOf(groups) {
  const sides =
    knownSides.get(groups) ??
    new Map(groups.flatMap((group, side) => group.map((node) => [node, side])));
  knownSides.set(groups, sides);
  return sides;
}

export class Snapshot {
  /**
   * The oldest first, so that letters and lanes stay put while the lead changes.
   * @type {Branch[]}
   */
  branches = [];
  /** The last block that all branches share, if it is known. @type {Block | undefined} */
  forkPoint;
  /** The published chain with the most work. @type {Set<Block>} */
  best = new Set();
  /** The unpublished blocks that attackers and absent students build on. @type {Set<Block>} */
  withheld = new Set();
  /** @type {Set<Block>} */
  #contested = new Set();
  /** @type {Link[] | undefined} */
  #links;

  /** @param {import("./model.js").Model} model @param {number} t Infinity for the present. */
  constructor(model, t) {
    this.model = model;
    this.t = t;
    /** @type {ReadonlyMap<string, Block>} */
    this.blocks =
      t === Infinity
        ? model.blocks
        : new Map([...model.blocks].filter(([, block]) => block.t <= t));
    this.groups = model.sides(t);
    this.guests = model.guests.at(t) ?? [];
    /** Present if the lab has a class. */
    this.class = model.class.at(t);
    this.attackers = model.attackers.at(t) ?? [];
    /** Present if `nodes` is only a sample. */
    this.census = model.census.at(t) ?? model.census.values.at(0);
    this.mining = model.shares.at(t)?.mining ?? false;

    /** The hash shares of all nodes, also of those outside a sample. */
    this.shares = model.shares.at(t)?.shares ?? [];
    const sides = sidesOf(this.groups);
    /** @type {LabNode[]} */
    this.nodes = [];
    for (const [node, history] of model.nodes) {
      const record = history.record.at(t);
      const student = history.student.at(t);
      const diagnosis = history.diagnosis.at(t);
      const [isAway, isAttacker] = [student?.away ?? false, this.attackers.includes(node)];
      const side = sides.get(node) ?? (isAway || isAttacker ? 0 : this.groups.length);
      if (record && !student?.removed)
        this.nodes.push({
          ...record,
          label: model.label(node),
          explorer: model.pace ? null : record.explorer,
          tip: history.tip.at(t),
          share: this.shares[node - 1] ?? 0,
          side,
          balance: history.balance.at(t),
          isStudent: student !== undefined,
          isAway,
          isAttacker,
          isStuck: false,
          version: diagnosis?.version ?? null,
          conditions: (record.state === "up" && diagnosis?.conditions) || [],
        });
    }
    this.nodes.sort((a, b) => a.node - b.node);
    this.byNumber = new Map(this.nodes.map((node) => [node.node, node]));
    this.running = this.nodes.filter((node) => node.state === "up");

    /** The running nodes that publish their blocks. */
    this.honest = this.running.filter((node) => !node.isAttacker && !node.isAway);

    /** @type {Map<Block, LabNode[]>} */
    const tips = new Map();
    const voters = this.running.some((node) => node.tip) ? this.running : this.nodes;
    for (const node of voters) {
      const tip = this.#publishedTip(node);
      if (tip) entry(tips, tip, () => []).push(node);
    }
    /** The nodes at each published tip, the most work first. */
    this.tips = new Map([...tips].sort(([a], [b]) => byWork(a, b)));
    /** The published tip with the most work. */
    this.tip = [...this.tips.keys()].at(0);
    for (let block = this.tip; block; block = this.blocks.get(block.parent)) this.best.add(block);
    this.#findBranches();
    this.#findStuckNodes();
  }

  /**
   * Returns the transactions in a node's mempool, the oldest first, without background payments.
   * @param {number} node
   */
  mempool(node) {
    return [...this.model.transactions.values()].filter(
      (tx) => tx.mempool.get(node)?.at(this.t) === "added",
    );
  }

  /** Computed on demand, because a mesh has many links and the tree needs none. */
  get links() {
    if (this.#links) return this.#links;
    this.#links = [];
    for (const [key, history] of this.model.links) {
      const record = history.record.at(this.t);
      if (!record) continue;
      const [a, b] = [this.byNumber.get(record.a), this.byNumber.get(record.b)];
      if (!a || !b) continue;
      /** @type {LinkState} */
      let state = history.connected.at(this.t) ? "connected" : "connecting";
      if (a.side !== b.side) state = "cut";
      if (!record.up || [a, b].some((end) => end.state !== "up" || end.isAway)) state = "down";
      this.#links.push({ ...record, key, state });
    }
    return this.#links;
  }

  /** The sets of honest nodes that links join, the largest first. */
  get parts() {
    // The nodes of a sample are joined through nodes that are not shown.
    if (this.census) {
      const sides = [...new Set(this.honest.map(({ side }) => side))];
      return sides
        .map((side) => this.honest.filter((node) => node.side === side))
        .sort((a, b) => b.length - a.length);
    }
    const partOf = new Map(this.honest.map((node) => [node.node, [node]]));
    for (const { a, b, state } of this.links) {
      const [first, second] = [partOf.get(a), partOf.get(b)];
      if (state === "cut" || state === "down" || !first || !second || first === second) continue;
      first.push(...second);
      for (const { node } of second) partOf.set(node, first);
    }
    return [...new Set(partOf.values())]
      .map((part) => part.sort((a, b) => a.node - b.node))
      .sort((a, b) => b.length - a.length);
  }

  /**
   * Returns the hash rate of a side of the partition, without its nodes that are known to be down.
   * @param {LabNode[]} nodes The nodes of that side that are shown.
   */
  powerOf(nodes) {
    const all = this.groups[nodes[0].side] ?? nodes.map(({ node }) => node);
    const up = all.filter((node) => (this.byNumber.get(node)?.state ?? "up") === "up");
    return up.reduce((sum, node) => sum + (this.shares[node - 1] ?? 0), 0);
  }

  /** The tip of the chain that the tree draws in its top lane. */
  get trunk() {
    const height = this.tip?.height ?? 0;
    const tip = this.branches.find((branch) => branch.tip.height >= height - TRUNK_MAX_DEFICIT)?.tip;
    if (!this.census) return tip;
    // A new block takes a while to reach a node of the sample, and must not look like a fork.
    const next = [...this.blocks.values()].find((block) => block.parent === tip?.hash);
    return next && this.stateOf(next) === "pending" ? next : tip;
  }

  /**
   * Returns true if `block` is in the chain that ends in `tip`.
   * @param {Block} tip
   * @param {Block} block
   */
  contains(tip, block) {
    /** @type {Block | undefined} */
    let at = tip;
    while (at && at.height > block.height && !this.best.has(at)) at = this.blocks.get(at.parent);
    if (!at || at.height < block.height) return false;
    return at === block || (this.best.has(at) && this.#isBest(block));
  }

  /** @param {Block} block @returns {"active" | "fork" | "pending" | "stale" | "withheld"} */
  stateOf(block) {
    if (this.withheld.has(block)) return "withheld";
    if (this.#contested.has(block)) return "fork";
    if (this.#isBest(block)) return "active";
    // A node reports a new block just before it reports its new tip.
    const isNext = this.branches.some((branch) => branch.tip.hash === block.parent);
    return isNext || !this.tip || byWork(block, this.tip) < 0 ? "pending" : "stale";
  }

  /**
   * Returns the branch that a node is on, if there is a fork.
   * @param {LabNode} node
   */
  branchOf(node) {
    return this.branches.length > 1
      ? this.branches.find((branch) => branch.nodes.includes(node))
      : undefined;
  }

  /**
   * The known part of the best chain ends somewhere. An older block, such as the tip of a node that
   * is still syncing, is taken to be in that chain rather than on a fork.
   * @param {Block} block
   */
  #isBest(block) {
    return this.best.has(block) || block.height <= (this.tip?.height ?? -1) - this.best.size;
  }

  /**
   * Returns the last block of a node's chain that it does not withhold, and collects the others.
   * @param {LabNode} node
   */
  #publishedTip({ tip, isAttacker, isAway }) {
    if (!isAttacker && !isAway) return tip;
    /** @param {Block} block */
    const isPrivate = ({ miner, seen }) =>
      miner !== null &&
      seen.every((t, number) => {
        const node = this.byNumber.get(number);
        return t > this.t || node?.isAttacker || node?.isAway;
      });
    let at = tip;
    for (; at && isPrivate(at); at = this.blocks.get(at.parent)) this.withheld.add(at);
    return at;
  }

  /** Marks the nodes that say why they cannot follow, and have no peer or lack their side's best tip. */
  #findStuckNodes() {
    /** @param {LabNode} node */
    const isBlocked = (node) => node.conditions.some(({ blocking }) => blocking);
    if (!this.honest.some(isBlocked)) return;
    const now = Math.min(this.t, this.model.now);
    for (const part of this.parts) {
      const [best] = part.flatMap(({ tip }) => tip ?? []).sort(byWork);
      for (const node of part.filter(isBlocked)) {
        const { tip, conditions } = node;
        const isOnItsWay = best?.parent === tip?.hash && now - best?.t <= LATE_SECONDS;
        const lags = !!tip && byWork(best, tip) < 0 && !isOnItsWay;
        node.isStuck = lags || conditions.some(({ name }) => name === "alone");
      }
    }
  }

  #findBranches() {
    for (const [tip, nodes] of this.tips) {
      const owners = this.branches.filter((branch) => this.contains(branch.tip, tip));
      if (!owners.length) this.branches.push({ tip, letter: "", nodes: [...nodes], blocks: [] });
      else if (owners.length === 1) owners[0].nodes.push(...nodes);
    }
    if (this.branches.length < 2) return;

    let forkHeight = Infinity;
    for (const branch of this.branches.slice(1)) {
      /** @type {Block | undefined} */
      let at = branch.tip;
      while (at && !this.best.has(at)) at = this.blocks.get(at.parent);
      if ((at?.height ?? -1) >= forkHeight) continue;
      forkHeight = at?.height ?? -1;
      this.forkPoint = at;
    }
    for (const branch of this.branches) {
      /** @type {Block | undefined} */
      let at = branch.tip;
      for (; at && at.height > forkHeight; at = this.blocks.get(at.parent)) {
        branch.blocks.push(at);
        this.#contested.add(at);
      }
      branch.blocks.reverse();
      branch.nodes.sort((a, b) => a.node - b.node);
    }
    this.branches.sort((a, b) => {
      const split = a.blocks.findIndex((block, i) => block !== b.blocks[i]);
      return (a.blocks[split]?.t ?? 0) - (b.blocks[split]?.t ?? 0);
    });
    for (const [i, branch] of this.branches.entries()) {
      branch.letter = i < 26 ? String.fromCharCode(65 + i) : String(i + 1);
    }
  }
}
