// What the dashboard says about the conditions that nodes report.

import assert from "node:assert/strict";
import { headline } from "../../src/pages/assets/dashboard/headline.js";
import { nodePanel } from "../../src/pages/assets/dashboard/node-panel.js";
import { nodeTable } from "../../src/pages/assets/dashboard/node-table.js";
import { Log, test, texts } from "./support.mjs";

const title = (log) => texts(headline(log.view()), "h1")[0];
const reason = (log) => texts(headline(log.view()), "p")[0];

/** Lets a node report the conditions that `blocking` names, and says whether each is blocking. */
function report(log, node, blocking, cause = "why") {
  const conditions = Object.keys(blocking).map((name) => ({
    name,
    cause,
    remedy: "how",
    blocking: blocking[name],
  }));
  log.add("diagnosis", { node, version: "0.7.0", conditions });
}

/** Carol's branch has less work than that of Alice and Bob. */
function forked() {
  const log = new Log("Alice", "Bob", "Carol");
  log.extend(1, 1);
  log.mine("b2", "b1", 1, [2]);
  log.mine("own", "b1", 3);
  log.mine("b3", "b2", 1, [2]);
  return log;
}

test("node that rejects the better branch is not promised to switch", () => {
  const log = forked();
  assert.match(reason(log), /Carol will switch/);
  report(log, 3, { invalid_chain: true });
  assert.equal(title(log), "Carol is stuck on branch B.");
  assert.equal(reason(log), "Carol reports invalid_chain: why; how.");
  report(log, 3, {});
  assert.match(title(log), /^The chain has forked/);
});

test("node that is stuck without a fork is not said to be on the others' chain", () => {
  const log = new Log("Alice", "Bob");
  log.extend(1, 1);
  report(log, 2, { wrong_clock: true });
  log.mine("b2", "b1", 1);
  assert.equal(title(log), "All 2 nodes are on one chain.");
  assert.match(reason(log), /Bob reports wrong_clock: why\.$/);
  log.mine("b3", "b2", 1);
  assert.equal(title(log), "Bob is stuck at block 1.");
});

test("node without peers is named although it has the same tip", () => {
  const log = new Log("Alice", "Bob", "Carol");
  log.extend(1, 1);
  report(log, 3, { alone: true });
  assert.equal(title(log), "Carol has no peers.");
});

test("condition does not make the losing side of a partition stuck", () => {
  const log = forked();
  log.add("partition", { groups: [[1, 2], [3]] });
  report(log, 3, { wrong_clock: true });
  assert.match(title(log), /^The chain has forked/);
  assert.match(reason(log), /cannot hear each other.* Carol reports wrong_clock: why\.$/);
});

test("condition that blocks nothing only adds to the headline", () => {
  const log = forked();
  for (const node of log.nodes) report(log, node, { low_disk_space: false });
  assert.match(reason(log), /will switch.* Alice reports low_disk_space: why\. 2 other nodes also have/);
});

test("table and panel have the version, and the conditions while the node is up", () => {
  const log = forked();
  assert.ok(!texts(nodeTable(log.view()), "th").includes("Version"));
  report(log, 3, { invalid_chain: true });
  const row = () => texts(nodeTable(log.view()), "tr")[3];
  assert.match(row(), /stuck invalid_chain.*0\.7\.0$/);
  const panel = nodePanel(Object.assign(log.view(), { isSaved: true }), "3");
  assert.deepEqual(texts(panel, ".condition"), ["invalid_chain why; how"]);
  assert.equal(texts(panel, "dd").at(-1), "0.7.0");
  log.add("node", { node: 3, name: "Carol", color: "#3366cc", state: "stopped" });
  assert.match(row(), /stoppedBlock.*0\.7\.0$/);
  assert.equal(title(log), "All 2 running nodes are on one chain. Carol is down.");
  assert.equal(reason(log), "Alice found block 3, and every running node has it.");
});

test("headline has no check mark while a node is down or has a condition", () => {
  const log = new Log("Alice", "Bob");
  const symbol = () => headline(log.view())[0].props["data-state"];
  log.extend(1, 1);
  assert.equal(symbol(), "agreed");
  report(log, 2, { low_disk_space: false });
  assert.equal(symbol(), "impaired");
  log.add("node", { node: 2, name: "Bob", color: "#3366cc", state: "failed" });
  assert.equal(symbol(), "impaired");
});

test("node that gives up blocks as invalid is not said to follow a better branch", () => {
  const log = new Log("Alice", "Bob");
  log.extend(1, 2);
  const tips = { old_tip: "b2", new_tip: "b1" };
  log.add("reorg", { node: 2, fork_height: 1, ...tips, disconnected: 1, connected: 0 });
  log.adopt("b1", 2);
  assert.equal(reason(log), "Alice found block 2, and it has reached 1 of 2 nodes.");
});

test("events have the start and the end of a condition, but not each new figure", () => {
  const log = new Log("Alice", "Bob");
  report(log, 2, { behind: false }, "at block 1");
  log.t += 10;
  report(log, 2, { behind: false }, "at block 2");
  report(log, 2, {});
  const [, ...events] = log.view().story.events.map(({ text }) => text);
  assert.deepEqual(events, [
    "Bob reported behind: at block 1.",
    "The condition behind ended for Bob.",
  ]);
});
