// The pictures that the projector and the phones share.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { EditedChain } from "../../src/pages/assets/pictures/edited-chain.js";
import { merkleLevels } from "../../src/pages/assets/pictures/merkle.js";
import { PICTURES, picture } from "../../src/pages/assets/pictures/pictures.js";
import { test, texts } from "./support.mjs";

const sha256 = (bytes) => createHash("sha256").update(bytes).digest();
const sha256d = (...parts) => sha256(sha256(Buffer.concat(parts)));
const display = (bytes) => Buffer.from(bytes).reverse().toString("hex");
const target = "000".padEnd(64, "f");

/** An inspection of a payment of 10 coins, in the first of three mined blocks. */
function inspect() {
  const transaction = Buffer.alloc(12);
  transaction.writeBigUInt64LE(10n ** 9n, 4);
  const root = sha256d(transaction);
  const payment = { txid: display(root), from: 1, to: 2, amount: "10.00000000" };
  let parent = Buffer.alloc(32);
  const [first, ...following] = [1, 2, 3].map((height) => {
    const header = Buffer.concat([Buffer.alloc(4), parent, root], 80);
    for (let nonce = 0; display(sha256d(header)) > target; nonce++) header.writeUInt32LE(nonce, 76);
    parent = sha256d(header);
    const payments = [height === 1 ? payment : { from: 2, to: 1, amount: `${height}.00000000` }];
    return { height, hash: display(parent), header: header.toString("hex"), payments };
  });
  const values = { digest: "d1", signature: "30440220aa", public_key: "02", key_address: "m1" };
  return {
    ...payment,
    kind: "original",
    payment: payment.txid,
    transaction: transaction.toString("hex"),
    amount_offset: 4,
    coins: ["50.00000000"],
    change: "39.99000000",
    fee: "0.01000000",
    signature: { ...values, verifies: true, key_matches: true },
    block: { ...first, txids: [payment.txid], index: 0, target, following },
  };
}

const original = inspect();
const host = { name: (node) => ["Alice", "Bob"][node - 1], nodes: [1, 2], step: 1, redraw() {} };
const faults = (chain) => chain.blocks().map(({ fault }) => fault);
const elements = (child) =>
  [child].flat(Infinity).flatMap((item) => (item?.tag ? [item, ...elements(item.children)] : []));
const field = (child) => elements(child).find(({ tag }) => tag === "input").props;

test("an edit breaks all following blocks, and the old amount restores them", () => {
  const chain = new EditedChain(original, original.block);
  chain.type("10.00000001");
  assert.deepEqual(faults(chain), ["work", "link", "ancestor"]);
  for (const text of ["10,0", "ten", "", "9".repeat(16)]) {
    chain.type(text);
    assert.deepEqual(faults(chain), [null, null, null]);
    assert.equal(chain.blocks()[0].hash, original.block.hash);
  }
});

test("mining repairs one block at a time", async () => {
  const chain = new EditedChain(original, original.block);
  chain.type("40");
  for (const [position, expected] of [
    [null, "link", "ancestor"],
    [null, null, "link"],
    [null, null, null],
  ].entries()) {
    assert.equal(
      chain.blocks().findLastIndex(({ canMine }) => canMine),
      position,
    );
    await new Promise((done) => chain.mine(position, () => chain.mining === null && done()));
    assert.deepEqual(faults(chain), expected);
    assert.match(chain.blocks()[position].hash, /^000/);
  }
});

test("a search yields to the page, and an edit ends it", () => {
  const chain = new EditedChain(original, { ...original.block, target: "0".repeat(64) });
  chain.mine(0, () => {});
  assert.equal(chain.mining, 0);
  chain.type("11");
  assert.equal(chain.mining, null);
});

test("an edit lasts until the step changes", () => {
  const amount = (step) => field(picture("chain", [original], { ...host, step }));
  amount(1).oninput({ target: { value: "11" } });
  assert.deepEqual([amount(1).value, amount(2).value], ["11", "10"]);
});

test("the hash of a name is its SHA-256", () => {
  const shown = picture("hash", [], { ...host, ownName: "Zoë" });
  assert.deepEqual(texts(shown, "code"), [sha256("Zoë").toString("hex")]);
});

test("the last hash of an odd Merkle level is paired with itself", () => {
  const [a, b, c] = ["a", "b", "c"].map(sha256);
  const root = display(sha256d(sha256d(a, b), sha256d(c, c)));
  assert.deepEqual(merkleLevels([a, b, c].map(display)).at(-1), [root]);
});

test("the ledger lists the payments of all blocks, and a payment its outputs", () => {
  const amounts = (show) => texts(picture(show, [original], host), "strong").join();
  assert.equal(amounts("ledger"), "10 coins,2 coins,3 coins");
  assert.equal(amounts("payments"), "10 coins");
  assert.equal(amounts("coins"), "50 coins,10 coins,39.99 coins,0.01 coins");
});

test("a verdict is a sentence, and applies only to the amount that was sent", () => {
  const response = { node: 1, accepted: false, reason: "high-hash" };
  const copy = { ...original, kind: "block", amount: "40.00000000", response };
  const draw = () => picture("block", [original, copy], host);
  assert.match(texts(draw(), "summary")[0], /^Alice’s node rejects the block: .* zeros\.$/);
  field(draw()).oninput({ target: { value: "41" } });
  assert.deepEqual(texts(draw(), ".pic-verdict"), []);
});

test("the last two versions are compared, with their fees only if nothing else differs", () => {
  const altered = { ...original, kind: "amount", amount: "40.00000000" };
  const forged = { ...altered, kind: "key", fee: "0.02000000" };
  const shown = picture("signature", [original, altered, forged], host);
  assert.deepEqual(texts(shown, "h3"), ["Altered amount", "Forged signature"]);
  assert.ok(texts(shown, "span").includes("Fee"));
  assert.ok(!texts(picture("signature", [original, forged], host), "span").includes("Fee"));
});

test("every picture has a text without an inspection or a block", () => {
  for (const show of PICTURES)
    for (const inspections of [[], [{ ...original, block: null }]])
      assert.ok(texts(picture(show, inspections, host), "p").length, show);
});
