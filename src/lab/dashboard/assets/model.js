// Folds the event log into the histories of the nodes, links, blocks and transactions.

import { groupColor, groupOf } from "./census.js";
import { History } from "./history.js";

/**
 * @typedef {object} Block
 * @property {string} hash
 * @property {string} parent
 * @property {number} height
 * @property {number} t When the block was found, or else when the lab first knew of it.
 * @property {number | null} miner Null for stored history and submitted blocks.
 * @property {number[]} seen When each node first had the block, by node number.
 * @property {number} transactions
 * @property {number} size
 * @property {string[]} payments
 *
 * @typedef {object} Transaction
 * @property {string} txid
 * @property {string} name A short name, such as "Tx 2".
 * @property {number} t
 * @property {string[]} inputs
 * @property {import("./records.js").Output[]} outputs
 * @property {import("./records.js").PaymentRecord | null} payment
 * @property {Map<number, History<string>>} mempool By node number.
 * @property {Block[]} blocks One for each branch that includes the transaction.
 *
 * @typedef {{record: History<import("./records.js").NodeRecord>, tip: History<Block>}} NodeHistory
 * @typedef {{record: History<import("./records.js").LinkRecord>, connected: History<boolean>}}
 *   LinkHistory
 */

/** Beyond this many blocks the oldest tenth is dropped, and with it that part of the timeline. */
const MAX_BLOCKS = 5000;
const MAX_TRANSACTIONS = 500;

/** @param {number} a @param {number} b */
export const linkKey = (a, b) => `${Math.min(a, b)}-${Math.max(a, b)}`;

/** @param {number} node */
const explorerUrl = (node) => new URL(`explorer/${node}/`, location.href).href;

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
  #transactionCount = 0;
  #isTruncated = false;

  get isInLesson() {
    const caption = this.caption.latest;
    return caption !== undefined && (caption.waiting || caption.step < caption.steps);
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
    const inputs = new Set(tx.inputs);
    return [...this.transactions.values()].filter(
      (other) => other !== tx && other.inputs.some((i) => inputs.has(i)),
    );
  }

  /** @param {import("./records.js").LogRecord} record */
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
          explorer: record.state === "up" ? explorerUrl(record.node) : null,
        });
        break;
      case "link":
        this.#link(record).record.set(t, record);
        break;
      case "connection":
        this.#link(record).connected.set(t, record.connected);
        break;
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
      case "block": {
        const { parent, height, transactions, size, payments } = record;
        const block = Object.assign(this.#block(record.hash, height, t), {
          parent,
          transactions,
          size,
          payments,
        });
        for (const txid of payments) this.#transaction(txid, t).blocks.push(block);
        break;
      }
      case "block_seen": {
        const block = this.blocks.get(record.hash);
        if (!block) break;
        block.seen[record.node] ??= t;
        block.t = Math.min(block.t, t);
        if (record.mined) block.miner = record.node;
        break;
      }
      case "tip":
        this.#node(record.node).tip.set(t, this.#block(record.hash, record.height, t));
        break;
      case "transaction":
        Object.assign(this.#transaction(record.txid, t), {
          inputs: record.inputs,
          outputs: record.outputs,
        });
        break;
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
    return entry(this.nodes, node, () => ({ record: new History(), tip: new History() }));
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
      seen: [],
      transactions: 0,
      size: 0,
      payments: [],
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
      mempool: new Map(),
      blocks: [],
    }));
    const [oldest] = this.transactions.keys();
    if (this.transactions.size > MAX_TRANSACTIONS) this.transactions.delete(oldest);
    return tx;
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
