// What the dashboard says about peers that are not the lab's nodes.

import assert from "node:assert/strict";
import { header } from "../../src/pages/assets/dashboard/header.js";
import { nodeTable } from "../../src/pages/assets/dashboard/node-table.js";
import { treeScene } from "../../src/pages/assets/dashboard/tree-scene.js";
import { Log, test, texts } from "./support.mjs";

/** A guest is connected to Bob, and block 2 pays an address that the lab does not know. */
function visited() {
  const log = new Log("Alice", "Bob");
  log.extend(1, 1);
  log.add("guests", { guests: [{ peer: "12D3KooWabcdef", nodes: [2] }] });
  log.heights.b2 = 2;
  log.add("block", { hash: "b2", parent: "b1", height: 2, transactions: 1, size: 1, payments: [] });
  log.add("guest_block", { hash: "b2", address: "1Guest" });
  log.adopt("b2", 2);
  return log;
}

const tag = (view) => treeScene(view).look(view.model.blocks.get("b2")).tag;

test("guest and its block are shown", () => {
  const view = visited().view();
  assert.match(texts(header(view), ".parameters")[0], /^2 nodes and 1 guest · /);
  assert.match(texts(nodeTable(view), ".guests")[0], /found 1 block\.…abcdefconnected toBob$/);
  assert.equal(view.story.events.at(-1).text, "A guest found block 2.");
  assert.equal(tag(view), "guest");
});

test("block is no guest's once a node reports that it has mined it", () => {
  const log = visited();
  log.adopt("b2", 1, true);
  const view = log.view();
  assert.equal(tag(view), "Alice");
  const sentences = view.story.events.map(({ text }) => text);
  assert.deepEqual(sentences.filter((text) => text.includes("block 2")), ["Alice found block 2."]);
});
