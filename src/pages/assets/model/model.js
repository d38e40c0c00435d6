// Folds the event log into the histories of the nodes, links, blocks and transactions.

import { groupColor, groupOf } from "./census.js";
import { History } from "./history.js";

/**
 * @typedef {object} Block
 * @property {string} hash
 * @property {string} parent
 * @property {number} height
 * @property {number} t When the block was found, or else when the lab first knew of it.
 * @property {number | null} miner Null for stored history, submitted blocks and guests' blocks.
 * @property {{address: string | null} | null} guest Present if a guest node found the block.
 * @property {number[]} seen When each node first had the block, by node number.
 * @property {number} transactions
 * @property {number} size
 * @property {string[]} payments
 * @property {number | null} chainWork The expected hashes for this block and its ancestors.
 * @property {number | null} work The expected hashes for this block. Null if its parent is unknown.
 *
 * @typedef {object} Transaction
 * @property {string} txid
 * @property {string} name A short name, such as "Tx 2".
 * @property {number} t
 * @property {string[]} inputs
 * @property {import("./records.js").Output[]} outputs
 * @property {import("./records.js").PaymentRecord | null} payment
 * @property {string} original The txid of the payment's first version, which a fee bump shares.
 * @property {Map<number, History<string>>} mempool By node number.
 * @property {Block[]} blocks One for each branch that includes the transaction.
 *
 * The playground adds these records to a saved run. No lab writes them.
 * @typedef {{t: number, type: "choice", step: number, choice: number}} Choice
 *
 * @typedef {object} NodeHistory
 * @property {History<import("./records.js").NodeRecord>} record
 * @property {History<import("./records.js").DiagnosisRecord>} diagnosis
 * @property {History<Block>} tip
 * @property {History<import("./records.js").BalanceRecord>} balance
 * @property {History<import("./records.js").StudentRecord>} student
 *
 * @typedef {{record: History<import("./records.js").LinkRecord>, connected: History<boolean>}}
 *   LinkHistory
 */

/** Beyond this many blocks the oldest tenth is dropped, and with it that part of the timeline. */
const MAX_BLOCKS = 5000;
const MAX_TRANSACTIONS = 500;

/** @param {number} a @param {number} b */
export const linkKey = (a, b) => `${Math.min(a, b)}-${Math.max(a, b)}`;

/**
 * Orders blocks by the work of their chains, the most first. The height stands in for unknown work.
 * @param {Block} a
 * @param {Block} b
 */
export const byWork = (a, b) =>
  a.chainWork !== null && b.chainWork !== null ? b.chainWork - a.chainWork : b.height - a.height;

/**
 * Returns the value of `key`, which is created if necessary.
 * @template K, V
 * @param {Map<K, V>} map
 * @param {K} key
 * @param {() => NoInfer<V>} create
 */
export function entry(map, key, create) {
  const value = map.get(key) ?? create();
  map.set(key, value);
  return value;
}

/**
 * Compares the outputs, because a `payment` record can arrive after its transaction. The first
 * output is the recipient's, and a higher fee shrinks or removes the change after it.
 * @param {Transaction} a
 * @param {Transaction} b
 */
const paysTheSame = (a, b) =>
  a.outputs.length > 0 &&
  a.outputs[0].amount === b.outputs[0]?.amount &&
  a.outputs.every((output, i) => {
    const other = b.outputs[i] ?? output;
    return (output.node ?? output.address) === (other.node ?? other.address);
  });

export class Model {
  /** @type {import("./records.js").LabRecord | null} */
  lab = null;
  now = 0;
  /** The earliest moment that can be shown. */
  horizon = 0;
  /** When the setup ended. */
  started = Infinity;
  /** @type {Map<number, NodeHistory>} */
  nodes = new Map();
  /** By `linkKey`. @type {Map<string, LinkHistory>} */
  links = new Map();
  /** In the order of arrival. @type {Map<string, Block>} */
  blocks = new Map();
  /** In the order of arrival. @type {Map<string, Transaction>} */
  transactions = new Map();
  /** The hashes of the blocks that were mined to give nodes coins. @type {Set<string>} */
  funding = new Set();
  /** The peers that are not the lab's nodes. @type {History<import("./records.js").Guest[]>} */
  guests = new History();
  /** @type {History<number[][]>} */
  partition = new History();
  /** @type {History<import("./records.js").SharesRecord>} */
  shares = new History();
  /** @type {History<number>} */
  traffic = new History();
  /** @type {History<import("./records.js").CaptionRecord>} */
  caption = new History();
  /** Only a simulation has one. @type {import("./records.js").SpeedRecord | null} */
  pace = null;
  /** Empty unless the nodes are a sample. @type {History<import("./records.js").CensusRecord>} */
  census = new History();
  /** Empty unless the lab has a class. @type {History<import("./records.js").ClassRecord>} */
  class = new History();
  /** The nodes that follow a strategy. @type {History<number[]>} */
  attackers = new History();
  /** @type {History<import("./records.js").InspectionRecord & {t: number}>} */
  inspections = new History();
  /**
   * By step, and then by learner.
   * @type {Map<number, Map<number | null, History<import("./records.js").TaskRecord & {t: number}>>>}
   */
  tasks = new Map();
  /** How many students have chosen each answer, by step. @type {Map<number, History<number[]>>} */
  tallies = new Map();
  /** A lone learner's answers by step, which only a saved run has. @type {Map<number, number>} */
  choices = new Map();
  /** The total hash rate, as a multiple of that at the start. @type {History<number>} */
  hashRate = new History();
  /** The work of a block at difficulty 1. Null unless the chain retargets. @type {number | null} */
  baseWork = null;
  /** The transactions that spend each outpoint. @type {Map<string, Set<Transaction>>} */
  #spenders = new Map();
  #transactionCount = 0;
  #isTruncated = false;

  /** A lab without a lesson has a caption too, while it restarts. */
  get hasSteps() {
    return this.caption.values.some(({ steps }) => steps > 0);
  }

  get isInLesson() {
    const caption = this.caption.latest;
    return !!caption && (caption.waiting || caption.step < caption.steps || !!caption.task);
  }

  /** @param {number} node */
  isStudent(node) {
    return this.nodes.get(node)?.student.latest !== undefined;
  }

  /**
   * Returns the sides of the partition at `t`. A student who has left the network is not a side.
   * @param {number} t
   */
  sides(t) {
    const groups = this.partition.at(t) ?? [];
    if (!this.class.latest || !groups.length) return groups;
    /** @param {number} node */
    const isPresent = (node) => {
      const { record, student } = this.nodes.get(node) ?? {};
      return record?.at(t) && !student?.at(t)?.away && !student?.at(t)?.removed;
    };
    const sides = groups.map((group) => group.filter(isPresent)).filter((side) => side.length);
    const listed = new Set(groups.flat());
    const hasRest = [...this.nodes.keys()].some((node) => !listed.has(node) && isPresent(node));
    return sides.length + Number(hasRest) > 1 ? sides : [];
  }

  /** The seconds of the log that pass in one real second, for what must last long enough to read. */
  get second() {
    return Math.max(1, this.pace?.speed ?? 1);
  }

  /** Without miners, blocks are only made on request and hash shares mean nothing. */
  get hasMiners() {
    return Boolean(this.lab?.block_time);
  }

  /** @param {number} node */
  name(node) {
    return this.nodes.get(node)?.record.latest?.name ?? `Node ${node}`;
  }

  /**
   * Names the miner of a block, if it is known, as the subject of a sentence.
   * @param {Block} block
   */
  finder({ miner, guest }) {
    if (miner) return this.name(miner);
    return guest ? "A guest" : undefined;
  }

  /**
   * Returns a name for a small space. In a large simulation, a name that ends in a serial number
   * would be cut, and gives way to the node's number.
   * @param {number} node
   */
  label(node) {
    const name = this.name(node);
    return this.census.latest && /[- ]\d+$/.test(name) ? String(node) : name;
  }

  /** @param {number | null} node */
  color(node) {
    const own = this.nodes.get(node ?? 0)?.record.latest?.color;
    const census = this.census.latest;
    return own ?? (census && node ? groupColor(Math.max(0, groupOf(census, node))) : undefined);
  }

  /**
   * Returns the transactions that share an input with `tx`.
   * @param {Transaction} tx
   */
  rivals(tx) {
    const spenders = new Set(tx.inputs.flatMap((input) => [...(this.#spenders.get(input) ?? [])]));
    return [...spenders].filter((other) => other !== tx);
  }

  /**
   * Returns the known transactions from which `tx` spends, directly or through others.
   * @param {Transaction} tx
   */
  ancestors(tx) {
    const family = new Set([tx]);
    // The loop also visits the members that it adds.
    for (const { inputs } of family) {
      for (const input of inputs) family.add(this.transactions.get(input.split(":")[0]) ?? tx);
    }
    return [...family].slice(1);
  }

  /**
   * Returns true if another payment spends a coin of `tx`. A fee bump is the same payment.
   * @param {Transaction} tx
   */
  isDoubleSpent(tx) {
    return this.rivals(tx).some((rival) => rival.original !== tx.original);
  }

  /**
   * Returns a block's difficulty as a multiple of that at the start, if it is known.
   * @param {Block} block
   */
  difficulty(block) {
    if (this.baseWork === null) return 1;
    return block.work === null ? null : block.work / this.baseWork;
  }

  /**
   * Returns the progress at `t` of each learner of the task in `step`.
   * @param {number} step
   * @param {number} t
   */
  progress(step, t) {
    return [...(this.tasks.get(step)?.values() ?? [])].flatMap((history) => history.at(t) ?? []);
  }

  /** @param {import("./records.js").LogRecord | Choice} record */
  apply(record) {
    const { t } = record;
    this.now = Math.max(this.now, t);
    switch (record.type) {
      case "lab":
        this.lab = record;
        break;
      case "speed":
        this.pace = record;
        break;
      case "census":
        this.census.set(t, record);
        break;
      case "truncated":
        this.horizon = t;
        this.started = Math.min(this.started, t);
        this.#isTruncated = true;
        for (const tx of this.transactions.values()) tx.name = this.#nameOf(tx.txid);
        break;
      case "started":
        this.started = t;
        break;
      case "node":
        // The node's own URL works only on the lab's machine. The dashboard's relay works anywhere.
        this.#node(record.node).record.set(t, {
          ...record,
          explorer: record.state === "up" ? `explorer/${record.node}/` : null,
        });
        break;
      case "diagnosis":
        this.#node(record.node).diagnosis.set(t, record);
        break;
      case "link":
        this.#link(record).record.set(t, record);
        break;
      case "connection":
        this.#link(record).connected.set(t, record.connected);
        break;
      case "guests":
        this.guests.set(t, record.guests);
        break;
      case "guest_block": {
        const block = this.blocks.get(record.hash);
        if (block && !block.miner) block.guest = { address: record.address };
        break;
      }
      case "partition":
        this.partition.set(t, record.groups);
        break;
      case "shares":
        this.shares.set(t, record);
        break;
      case "funding":
        for (const hash of record.blocks) this.funding.add(hash);
        break;
      case "traffic":
        this.traffic.set(t, record.rate);
        break;
      case "caption":
        this.caption.set(t, record);
        break;
      case "class":
        this.class.set(t, record);
        break;
      case "student":
        this.#node(record.node).student.set(t, record);
        break;
      case "balance":
        this.#node(record.node).balance.set(t, record);
        break;
      case "attackers":
        this.attackers.set(t, record.nodes);
        break;
      case "inspection":
        this.inspections.set(t, record);
        break;
      case "task": {
        const learners = entry(this.tasks, record.step, () => new Map());
        entry(learners, record.node, () => new History()).set(t, record);
        break;
      }
      case "tally":
        entry(this.tallies, record.step, () => new History()).set(t, record.counts);
        break;
      case "choice":
        this.choices.set(record.step, record.choice);
        break;
      case "hash_rate":
        this.hashRate.set(t, record.factor);
        break;
      case "difficulty":
        this.baseWork = record.work;
        break;
      case "block": {
        const { parent, height, transactions, size, payments } = record;
        const chainWork = record.chain_work ?? null;
        const parentWork = this.blocks.get(parent)?.chainWork ?? null;
        const block = Object.assign(this.#block(record.hash, height, t), {
          parent,
          transactions,
          size,
          payments,
          chainWork,
          work: chainWork === null || parentWork === null ? null : chainWork - parentWork,
        });
        for (const txid of payments) this.#transaction(txid, t).blocks.push(block);
        break;
      }
      case "block_seen": {
        const block = this.blocks.get(record.hash);
        if (!block) break;
        block.seen[record.node] ??= t;
        block.t = Math.min(block.t, t);
        if (record.mined) Object.assign(block, { miner: record.node, guest: null });
        break;
      }
      case "tip":
        this.#node(record.node).tip.set(t, this.#block(record.hash, record.height, t));
        break;
      case "transaction": {
        const { inputs, outputs } = record;
        const tx = Object.assign(this.#transaction(record.txid, t), { inputs, outputs });
        for (const input of inputs) entry(this.#spenders, input, () => new Set()).add(tx);
        tx.original = (this.rivals(tx).find((rival) => paysTheSame(rival, tx)) ?? tx).original;
        break;
      }
      case "payment":
        this.#transaction(record.txid, t).payment = record;
        break;
      case "mempool": {
        const tx = this.transactions.get(record.txid);
        if (tx) entry(tx.mempool, record.node, () => new History()).set(t, record.state);
        break;
      }
    }
  }

  /** @param {number} node */
  #node(node) {
    return entry(this.nodes, node, () => ({
      record: new History(),
      diagnosis: new History(),
      tip: new History(),
      balance: new History(),
      student: new History(),
    }));
  }

  /** @param {{a: number, b: number}} ends */
  #link({ a, b }) {
    return entry(this.links, linkKey(a, b), () => ({
      record: new History(),
      connected: new History(),
    }));
  }

  /** @param {string} hash @param {number} height @param {number} t */
  #block(hash, height, t) {
    if (this.blocks.size >= MAX_BLOCKS && !this.blocks.has(hash)) this.#prune();
    const block = entry(this.blocks, hash, () => ({
      hash,
      parent: "",
      height,
      t,
      miner: null,
      guest: null,
      seen: [],
      transactions: 0,
      size: 0,
      payments: [],
      chainWork: null,
      work: null,
    }));
    block.t = Math.min(block.t, t);
    return block;
  }

  /**
   * Without the whole history, a count would give a name that another viewer sees on another
   * transaction.
   * @param {string} txid
   */
  #nameOf(txid) {
    return `Tx ${this.#isTruncated ? txid.slice(-4) : ++this.#transactionCount}`;
  }

  /** @param {string} txid @param {number} t */
  #transaction(txid, t) {
    const tx = entry(this.transactions, txid, () => ({
      txid,
      name: this.#nameOf(txid),
      t,
      inputs: [],
      outputs: [],
      payment: null,
      original: txid,
      mempool: new Map(),
      blocks: [],
    }));
    const [oldest] = this.transactions.values();
    if (this.transactions.size > MAX_TRANSACTIONS) this.#forget(oldest);
    return tx;
  }

  /** @param {Transaction} tx */
  #forget(tx) {
    this.transactions.delete(tx.txid);
    for (const input of tx.inputs) {
      const spenders = this.#spenders.get(input);
      spenders?.delete(tx);
      if (!spenders?.size) this.#spenders.delete(input);
    }
  }

  #prune() {
    for (const block of [...this.blocks.values()].slice(0, MAX_BLOCKS / 10))
      this.blocks.delete(block.hash);
    const [oldest] = this.blocks.values();
    this.horizon = Math.max(this.horizon, oldest.t);
    for (const parts of [...this.nodes.values(), ...this.links.values()]) {
      for (const history of Object.values(parts)) history.forget(this.horizon);
    }
  }
}
