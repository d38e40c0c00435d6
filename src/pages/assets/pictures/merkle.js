// A block's Merkle tree, which is an optional part of the picture of a block.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { displayHash, fromHex, sha256d } from "../common/sha256.js";
import { shortened } from "./parts.js";

/** @param {string} hash In display order. */
export const hashBytes = (hash) => fromHex(hash).reverse();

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

/** Draws the pair of each level that leads from a payment to the root. @param {string[][]} levels @param {number} index */
export function merkleTree(levels, index) {
  const rows = levels.map((level, depth) => {
    const onPath = index >> depth;
    const first = onPath - (onPath % 2);
    const pair = level.slice(first, first + 2);
    return h(
      "div.pic-level",
      null,
      pair.map((hash, i) => h("span", { "data-path": first + i === onPath }, shortened(hash))),
    );
  });
  return h(
    "details.pic-merkle",
    { key: "merkle" },
    h("summary", null, tr("Optional: how payments are hashed")),
    h(
      "p",
      null,
      tr(
        "The payments’ hashes are hashed in pairs, until one is left for the block. This is a Merkle tree.",
      ),
    ),
    rows,
  );
}
