// The hash function of the student's miner.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { displayHash, fromHex, sha256d } from "../../src/pages/assets/common/sha256.js";
import { test } from "./support.mjs";

const GENESIS_HEADER = [
  "01000000",
  "00".repeat(32),
  "3ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa4b1e5e4a29ab5f49ffff001d1dac2b7c",
].join("");
const GENESIS_HASH = "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f";

const hash = (hex) => displayHash(sha256d(fromHex(hex)));
const sha256 = (bytes) => createHash("sha256").update(bytes).digest();

test("sha256d matches the genesis block", () => {
  assert.equal(hash(GENESIS_HEADER), GENESIS_HASH);
});

test("sha256d matches OpenSSL at each position of the padding, in up to four blocks", () => {
  for (let length = 0; length < 200; length++) {
    const message = Buffer.from(Array.from({ length }, (_, index) => 255 - index));
    assert.equal(hash(message.toString("hex")), sha256(sha256(message)).reverse().toString("hex"));
  }
});
