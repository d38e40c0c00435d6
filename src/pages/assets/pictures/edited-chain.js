// A page's own copy of a few real blocks, in which one amount can be changed and the blocks mined again.

import { parseDecimal } from "../common/numbers.js";
import { displayHash, fromHex, sha256d } from "../common/sha256.js";
import { hashBytes, merkleLevels } from "./merkle.js";
import { trimmed } from "./parts.js";

/** @typedef {import("./parts.js").Inspection} Inspection */

const PARENT_OFFSET = 4;
const ROOT_OFFSET = 36;
const NONCE_OFFSET = 76;
/** A search pauses after this many hashes, so that the page responds and the nonce is seen to run. */
const SLICE = 2003;
const PAUSE_MS = 30;

/** Returns the satoshis in an amount of coins, or null if it is not one. @param {string} text */
function parseCoins(text) {
  const [whole, fraction = ""] = parseDecimal(text)?.split(".") ?? [];
  return whole && whole.length <= 7 ? BigInt(whole + fraction.padEnd(8, "0")) : null;
}

export class EditedChain {
  /** The amount as it was typed. */
  text = "";
  /** Null if the text is no amount. @type {bigint | null} */
  satoshis = null;
  /** The first block's Merkle tree. @type {string[][]} */
  levels = [];
  /** The position of the block that is being mined. @type {number | null} */
  mining = null;
  /** @type {Uint8Array[]} */
  #headers = [];
  #timer = 0;
  #copy;

  /**
   * @param {Inspection} original
   * @param {NonNullable<Inspection["block"]>} block Its block.
   * @param {Inspection} [copy] A falsified block that a node has received, with which the edit starts.
   */
  constructor(original, block, copy) {
    this.original = original;
    this.block = block;
    this.#copy = copy;
    // A log of an earlier version lists neither payments nor following blocks.
    this.real = [{ ...block, payments: block.payments ?? [original] }, ...(block.following ?? [])];
    this.type(trimmed((copy ?? original).amount));
  }

  /** The version on display. A copy's nonce and verdict apply only to its own amount. */
  get version() {
    const copy = this.#copy;
    return copy && parseCoins(copy.amount) === this.satoshis ? copy : this.original;
  }

  get isChanged() {
    return this.levels[0][this.block.index] !== this.original.txid;
  }

  /** Changes the amount, and discards what has been mined for the previous one. @param {string} text */
  type(text) {
    this.stop();
    this.text = text;
    this.satoshis = parseCoins(text);
    const { transaction, amount_offset, block } = this.version;
    const { txids, index, header } = block ?? this.block;
    const bytes = fromHex(transaction);
    if (this.satoshis !== null)
      new DataView(bytes.buffer).setBigUint64(amount_offset, this.satoshis, true);
    this.levels = merkleLevels(
      txids.map((txid, i) => (i === index ? displayHash(sha256d(bytes)) : txid)),
    );
    this.#headers = this.real.map((real, i) => fromHex(i ? real.header : header));
    this.#headers[0].set(hashBytes(this.levels[this.levels.length - 1][0]), ROOT_OFFSET);
  }

  /**
   * Returns the blocks, each with the first fault that it has: its previous hash is wrong (`link`),
   * it lacks the proof of work (`work`), or an earlier block has a fault (`ancestor`).
   */
  blocks() {
    const hashes = this.#headers.map((header) => displayHash(sha256d(header)));
    let isBroken = false;
    return this.#headers.map((header, i) => {
      const hash = hashes[i];
      const parent = displayHash(header.subarray(PARENT_OFFSET, ROOT_OFFSET));
      /** @type {"link" | "work" | "ancestor" | null} */
      let fault = isBroken ? "ancestor" : null;
      // A real block is valid even if its own target was easier than the first block's.
      if (hash > this.block.target && hash !== this.real[i].hash) fault = "work";
      if (i > 0 && parent !== hashes[i - 1]) fault = "link";
      const canMine = !!fault && !isBroken;
      isBroken ||= !!fault;
      const nonce = new DataView(header.buffer).getUint32(NONCE_OFFSET, true);
      const { height, payments } = this.real[i];
      return { height, payments, parent, nonce, hash, fault, canMine };
    });
  }

  /**
   * Gives a block the present hash of the one before it, and searches for a nonce.
   * @param {number} position
   * @param {() => void} onProgress
   */
  mine(position, onProgress) {
    this.stop();
    this.mining = position;
    const header = this.#headers[position];
    if (position > 0) header.set(sha256d(this.#headers[position - 1]), PARENT_OFFSET);
    const fields = new DataView(header.buffer);
    const [highestByte] = fromHex(this.block.target);
    let nonce = 0;
    const search = () => {
      for (const end = nonce + SLICE; nonce < end && this.mining !== null; nonce++) {
        fields.setUint32(NONCE_OFFSET, nonce, true);
        const hash = sha256d(header);
        // Formatting every hash would take longer than computing it.
        if (hash[31] <= highestByte && displayHash(hash) <= this.block.target) this.mining = null;
      }
      if (this.mining !== null) this.#timer = setTimeout(search, PAUSE_MS);
      onProgress();
    };
    search();
  }

  stop() {
    clearTimeout(this.#timer);
    this.mining = null;
  }
}
