// Builds the dashboard's state from records, and reads the elements that its modules describe.

import { basename } from "node:path";
import { test as nodeTest } from "node:test";
import { runInNewContext } from "node:vm";
import { Snapshot } from "../../src/pages/assets/model/snapshot.js";
import { Stream } from "../../src/pages/assets/model/stream.js";
import { View } from "../../src/pages/assets/model/view.js";

const timeout = 10_000;

/** Declares a test with a time limit. Node's own limit cannot interrupt an endless loop. */
export function test(name, body) {
  const file = basename(process.argv[1]);
  nodeTest(`${file}: ${name}`, { timeout }, () => runInNewContext("body()", { body }, { timeout }));
}

/** Returns the view of the lab's owner, once the page has received `records`. */
export function viewOf(records) {
  const stream = new Stream(false, () => {});
  stream.apply([...records, { t: records.at(-1).t, type: "clock" }]);
  const { story, state } = stream;
  return Object.assign(new View({ redraw() {}, reveal() {} }, false), {
    story,
    model: story.model,
    snapshot: new Snapshot(story.model, Infinity),
    connection: state,
    hasAccess: true,
  });
}

/** The event log of a lab whose nodes are linked in a line. */
export class Log {
  records = [];
  t = 0;
  heights = {};

  constructor(...names) {
    this.nodes = names.map((_, index) => index + 1);
    this.add("lab", { chain: "lab", block_time: 2, topology: "line", started_at: 1 });
    for (const node of this.nodes)
      this.add("node", { node, name: names[node - 1], color: "#3366cc", state: "up" });
    for (const b of this.nodes.slice(1)) this.link(b - 1, b, true);
    this.add("shares", { shares: names.map(() => 1 / names.length), mining: true });
    this.add("started");
  }

  add(type, fields) {
    this.records.push({ t: this.t, type, ...fields });
  }

  link(a, b, up) {
    this.add("link", { a, b, latency_ms: 100, jitter_ms: 0, bandwidth: null, up });
    this.add("connection", { a, b, connected: up });
  }

  /** Adds a block 2 s after the last one. It reaches `followers` 100 ms later. */
  mine(hash, parent, miner, followers = [], fields = {}) {
    const height = (this.heights[parent] ?? 0) + 1;
    this.heights[hash] = height;
    this.t += 1.9;
    this.add("block", { hash, parent, height, transactions: 1, size: 1, payments: [], ...fields });
    this.adopt(hash, miner, true);
    this.t += 0.1;
    for (const node of followers) if (node !== miner) this.adopt(hash, node);
  }

  adopt(hash, node, mined = false) {
    this.add("block_seen", { hash, node, mined });
    this.add("tip", { hash, node, height: this.heights[hash] });
  }

  /** Lets node 1 find the blocks of these heights, which reach every node. */
  extend(first, last) {
    for (let height = first; height <= last; height++)
      this.mine(`b${height}`, `b${height - 1}`, 1, this.nodes);
  }

  view() {
    return viewOf(this.records);
  }
}

function text(child) {
  if (Array.isArray(child)) return child.map(text).join("");
  if (child?.children) return text(child.children);
  return child || child === 0 ? String(child) : "";
}

/** Returns the text of each element in `child` that matches `selector`: a "tag" or a ".class". */
export function texts(child, selector) {
  if (Array.isArray(child)) return child.flatMap((item) => texts(item, selector));
  if (!child?.children) return [];
  const classes = (child.props.class ?? "").split(" ").map((name) => `.${name}`);
  const isMatch = [child.tag, ...classes].includes(selector);
  return isMatch ? [text(child)] : texts(child.children, selector);
}
