// Computes the hashes of a block in which one amount has been changed.

import { displayHash, fromHex, sha256d } from "../common/sha256.js";

const ROOT_OFFSET = 36;
const NONCE_OFFSET = 76;

/** @param {string} hash In display order. */
const hashBytes = (hash) => fromHex(hash).reverse();

/**
 * Returns the levels of the Merkle tree, from the txids to the root, in display order.
 * @param {string[]} txids
 */
export function merkleLevels(txids) {
  const levels = [txids];
  for (let level = txids; level.length > 1; levels.push(level)) {
    const below = level;
    level = Array.from({ length: Math.ceil(below.length / 2) }, (_, i) => {
      // The last hash of an odd level is paired with itself.
      const [left, right = left] = below.slice(2 * i, 2 * i + 2);
      return displayHash(sha256d(Uint8Array.of(...hashBytes(left), ...hashBytes(right))));
    });
  }
  return levels;
}

/**
 * Hashes an inspected block, after giving its payment the amount `satoshis`.
 * @param {{transaction: string, amount_offset: number}} payment
 * @param {{header: string, txids: string[], index: number}} block
 * @param {bigint} satoshis
 */
export function rehash(payment, block, satoshis) {
  const transaction = fromHex(payment.transaction);
  new DataView(transaction.buffer).setBigUint64(payment.amount_offset, satoshis, true);
  const levels = merkleLevels(block.txids.with(block.index, displayHash(sha256d(transaction))));
  const [root] = levels[levels.length - 1];
  const header = fromHex(block.header);
  header.set(hashBytes(root), ROOT_OFFSET);
  return {
    levels,
    root,
    parent: displayHash(header.subarray(4, ROOT_OFFSET)),
    nonce: new DataView(header.buffer).getUint32(NONCE_OFFSET, true),
    hash: displayHash(sha256d(header)),
  };
}
