// Says in one sentence what state the network is in, and in another why.

import { h } from "./dom.js";
import { icon } from "./widgets.js";
import { clock, count, list, names } from "./words.js";

/**
 * @typedef {import("./view.js").View} View
 * @typedef {{state: keyof typeof LOOKS, title: string, reason: string}} Summary
 */

const LOOKS = /** @type {const} */ ({
  waiting: ["info", "muted"],
  agreed: ["check", "good"],
  split: ["cut", "warn"],
  forked: ["fork", "warn"],
  reorg: ["reorg", "accent"],
  gone: ["warning", "bad"],
});

/** A reorg stays in the headline this long for each lost block, up to three. */
const REORG_SECONDS = 3;
/** It also stays until this many further blocks have been found. */
const REORG_BLOCKS = 2;

/** @param {View} view @returns {Summary} */
function fork({ snapshot }) {
  const [first, second] = [...snapshot.branches].sort((a, b) => b.tip.height - a.tip.height);
  const lead = first.tip.height - second.tip.height;
  const where = snapshot.forkPoint ? ` after block ${snapshot.forkPoint.height}` : "";
  const race = lead
    ? `branch ${first.letter} leads by ${count(lead, "block")}`
    : `branches ${first.letter} and ${second.letter} are tied`;
  let reason = "Each node keeps the branch that it saw first, until another has more work.";
  if (snapshot.groups.length) {
    reason = "The sides cannot hear each other. Once they can, the branch with the most work wins.";
  } else if (lead) {
    reason = `${names(second.nodes)} will switch on receiving the branch with more work.`;
  }
  return { state: "forked", title: `The chain has forked${where}: ${race}.`, reason };
}

/** @param {View} view @returns {Summary | undefined} */
function recentReorg({ snapshot, story, model }) {
  const now = Math.min(snapshot.t, model.now);
  const last = story.events.findLast(
    (event) => event.t <= now && (event.reorg || event.kind === "cut"),
  );
  if (!last?.reorg || !snapshot.tip) return undefined;
  const { fork_height, disconnected, connected } = last.reorg;
  if (
    now - last.t > REORG_SECONDS * Math.min(disconnected, 3) &&
    snapshot.tip.height - fork_height - connected >= REORG_BLOCKS
  )
    return undefined;
  const who = list([...new Set(last.nodes)].sort((a, b) => a - b).map((node) => model.name(node)));
  return {
    state: "reorg",
    title: `Reorg: ${who} abandoned ${count(disconnected, "block")}.`,
    reason: `A branch with more work replaced everything after block ${fork_height}. All nodes follow one chain again.`,
  };
}

/** @param {View} view @returns {Summary} */
function summarize(view) {
  const { snapshot, model } = view;
  const { nodes, running, tip } = snapshot;
  if (view.connection === "gone" && view.t === Infinity) {
    const kept = nodes.length ? "This is its last known state. " : "";
    return {
      state: "gone",
      title: "The lab has stopped, or cannot be reached.",
      reason: `${kept}The page reconnects when it is back.`,
    };
  }
  if (!model.lab) return { state: "waiting", title: "Connecting to the lab…", reason: "" };
  if (model.started > Math.min(snapshot.t, model.now) || !tip) {
    return {
      state: "waiting",
      title: "The lab is starting…",
      reason:
        model.lab.attached && !nodes.length
          ? "It is waiting for its nodes."
          : `${running.length} of ${count(nodes.length, "node")} up.`,
    };
  }
  if (!running.length) {
    const reason = model.lab.attached
      ? "The lab keeps looking for them."
      : "Select a node to start it.";
    return { state: "gone", title: "No node is running.", reason };
  }
  if (snapshot.branches.length > 1) return fork(view);

  const atTip = snapshot.tips.get(tip) ?? [];
  if (snapshot.groups.length) {
    const sides = new Set(atTip.map((node) => node.side));
    const behind = running.filter((node) => !sides.has(node.side));
    return {
      state: "split",
      title: "The network is split, but the chain has not forked yet.",
      reason: behind.length
        ? `${names(behind)} cannot receive block ${tip.height}. A block found on that side will start a fork.`
        : "It will fork as soon as two sides have each found a block.",
    };
  }

  const down = nodes.filter((node) => node.state === "stopped" || node.state === "failed");
  const all =
    running.length === 1
      ? `${running[0].name} is`
      : `All ${running.length}${down.length ? " running" : ""} nodes are`;
  const found = tip.miner
    ? `${model.name(tip.miner)} found block ${tip.height}`
    : `The latest block is ${tip.height}`;
  const reach =
    atTip.length === running.length
      ? "every node has it"
      : `it has reached ${atTip.length} of ${running.length} nodes`;
  const missing = down.length ? ` ${names(down)} ${down.length === 1 ? "is" : "are"} down.` : "";
  return (
    recentReorg(view) ?? {
      state: "agreed",
      title: `${all} on one chain.${missing}`,
      reason: `${found}, and ${reach}.`,
    }
  );
}

/** @param {View} view */
export function headline(view) {
  const { state, title, reason } = summarize(view);
  const [symbol, tone] = LOOKS[state];
  return [
    h("span.symbol", { "data-state": state, style: { "--tone": `var(--${tone})` } }, icon(symbol)),
    h("div", null, h("h1", { "aria-live": "polite" }, title), h("p.muted", null, reason)),
    view.t !== Infinity && h("span.badge.warn", null, `Replay at ${clock(view.t)}`),
  ];
}
