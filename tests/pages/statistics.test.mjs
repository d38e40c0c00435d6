// The dashboard's statistics and block tree, for made-up runs and for a recorded one.
//
// The report computes the same things in Rust. src/sim/report/tests/recorded.rs compares them with
// the same file of expected values, which also explains the differences.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { layOut } from "../../src/explorer/assets/shared/tree-layout.js";
import { charts } from "../../src/pages/assets/dashboard/charts.js";
import { treeScene } from "../../src/pages/assets/dashboard/tree-scene.js";
import { Log, test, texts, viewOf } from "./support.mjs";

const RECORDING = new URL("../browser/recorded_run/", import.meta.url);

const read = (name) => readFileSync(new URL(name, RECORDING), "utf8");
const milliseconds = (seconds) => `${Math.round(seconds * 1000)} ms`;

/** Reads TOML whose values are JSON, apart from trailing commas. */
function parseTables(toml) {
  const root = {};
  let table = root;
  for (const statement of toml.replace(/^#.*/gm, "").trim().split(/\n+(?=[[\w])/)) {
    const [key, value] = statement.split(" = ");
    if (value) {
      table[key] = JSON.parse(value.replace(/,\s*]/g, "]"));
      continue;
    }
    table = root;
    for (const name of key.slice(1, -1).split(".")) {
      table[name] ??= {};
      table = table[name];
    }
  }
  return root;
}

test("charts show the values of a known run", () => {
  const log = new Log("Alice", "Bob");
  log.extend(1, 2);
  log.mine("lost", "b2", 2);
  log.extend(3, 4);
  const figures = charts(log.view());
  // A block is found every 2 s. The best chain alone would have intervals of 2, 4 and 2 s.
  assert.deepEqual(texts(figures, "strong"), ["2 s", "20%", "100 ms", "5"]);
  assert.deepEqual(texts(figures, "li"), ["Alice80%", "Bob20%"]);
});

test("first block interval counts from the start as in a report", () => {
  const log = new Log("Alice", "Bob");
  log.add("block", { t: -1, hash: "b0", parent: "", height: 0, payments: [] });
  log.t += 3.1;
  log.extend(1, 3);
  // The intervals are 5, 2 and 2 seconds.
  const [interval] = texts(charts(log.view()), "figcaption");
  assert.equal(interval, "Block interval3 s mean of 3 finds, target 2 s");
});

for (const [name, moment] of Object.entries(parseTables(read("expected.toml")))) {
  const expected = { ...moment.both, ...moment.dashboard };
  const lines = read("events.jsonl").split("\n").slice(0, moment.records);
  const records = lines.map((line) => JSON.parse(line));

  test(`recorded run has the expected statistics: ${name}`, () => {
    const { blocks, stale, arrivals, mean_interval, median_delay } = expected;
    const [interval, rate, delay] = texts(charts(viewOf(records)), "figcaption");
    const percent = Math.round((100 * stale.length) / blocks);
    assert.match(interval, new RegExp(`^Block interval${milliseconds(mean_interval)} mean`));
    assert.equal(rate, `Stale rate${percent}% ${stale.length} of ${blocks} blocks`);
    assert.equal(delay, `Propagation delay${milliseconds(median_delay)} median of ${arrivals}`);
  });

  test(`recorded run has the expected tree: ${name}`, () => {
    const scene = treeScene(viewOf(records));
    const { lanes, columns } = layOut(scene.blocks, scene.trunk);
    const blocks = [...scene.blocks.values()];
    const names = (some) => new Set(some.map(({ hash }) => hash.slice(-6)));

    const stale = blocks.filter((block) => scene.look(block).state === "stale");
    assert.deepEqual(names(stale), new Set(expected.stale));
    const rows = expected.rows.flatMap((row, index) => row.map((block) => [block, index + 1]));
    const placed = [...lanes].map(([hash, lane]) => [hash.slice(-6), lane]);
    assert.deepEqual(new Map(placed), new Map(rows));
    const logged = records.filter(({ type }) => type === "block");
    assert.deepEqual(
      new Map([...columns].flatMap(([column, some]) => some.map(({ hash }) => [hash, column]))),
      new Map(logged.map(({ hash, height }) => [hash, height])),
    );
  });
}
