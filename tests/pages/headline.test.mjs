// What the dashboard says about the state of the network.

import assert from "node:assert/strict";
import { headline } from "../../src/pages/assets/dashboard/headline.js";
import { Log, test, texts } from "./support.mjs";

const title = (log) => texts(headline(log.view()), "h1")[0];
const reason = (log) => texts(headline(log.view()), "p")[0];

test("longer branch leads by its extra blocks", () => {
  const log = new Log("Alice", "Bob");
  log.extend(1, 3);
  log.mine("short", "b3", 2);
  for (let height = 4; height < 60; height++) log.mine(`b${height}`, `b${height - 1}`, 1);
  assert.equal(title(log), "The chain has forked after block 3: branch B leads by 55 blocks.");
});

test("branch with more work leads although it is shorter", () => {
  const log = new Log("Alice", "Bob");
  log.mine("b1", "b0", 1, [2], { chain_work: 10 });
  log.mine("heavy", "b1", 1, [], { chain_work: 50 });
  log.mine("light2", "b1", 2, [], { chain_work: 20 });
  log.mine("light3", "light2", 2, [], { chain_work: 30 });
  assert.equal(title(log), "The chain has forked after block 1: branch A has more work.");
});

test("node that syncs from before the known history is no fork", () => {
  const log = new Log("Alice", "Bob");
  log.heights.b500 = 500;
  log.extend(501, 503);
  log.mine("b1", "genesis", 2);
  assert.equal(title(log), "Block 503 has reached 1 of 2 nodes.");
});

test("headline names nodes that a link has cut off", () => {
  const log = new Log("alice", "bob", "carol", "victim", "attacker");
  log.extend(1, 1);
  log.link(3, 4, false);
  assert.equal(title(log), "victim and attacker are cut off, but the chain has not forked yet.");
});

test("headline distinguishes a fork within one side from one between sides", () => {
  const log = new Log("Alice", "Bob", "Carol");
  log.extend(1, 1);
  log.add("partition", { groups: [[1], [2], [3]] });
  log.mine("first", "b1", 1);
  log.mine("second", "b1", 2);
  assert.match(reason(log), /The sides cannot hear each other/);
  log.add("partition", { groups: [[1, 2], [3]] });
  assert.match(reason(log), /branches A and B compete on one side/);
  assert.doesNotMatch(reason(log), /cannot hear/);
});

test("attacker is no partition and withholds its block until another node has it", () => {
  const log = new Log("Alice", "Bob", "Mallory");
  log.records = log.records.filter(({ b }) => b !== 3);
  log.add("attackers", { nodes: [3] });
  log.extend(1, 1);
  assert.equal(title(log), "All 3 nodes are on one chain.");
  log.mine("b2", "b1", 3);
  assert.equal(title(log), "Mallory is withholding 1 block.");
  for (const node of [1, 2]) log.adopt("b2", node);
  assert.equal(title(log), "All 3 nodes are on one chain.");
});

test("student who is away is no partition and a removed one is not counted", () => {
  const log = new Log("Alice", "Bob", "Dana");
  log.add("class", { locked: false, paused: false, attacks: true });
  log.extend(1, 1);
  log.add("student", { node: 3, away: true, removed: false });
  assert.equal(
    title(log),
    "All 2 connected nodes are on one chain. Dana is away from the network.",
  );

  log.add("student", { node: 3, away: false, removed: true });
  log.add("node", { node: 3, name: "Dana", color: "#3366cc", state: "stopped" });
  assert.equal(title(log), "All 2 nodes are on one chain.");
});
