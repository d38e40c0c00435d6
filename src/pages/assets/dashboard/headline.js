// Says in one sentence what state the network is in, and in another why.

import { branchWith, countNodes } from "../model/census.js";
import { h } from "../common/dom.js";
import { byWork } from "../model/model.js";
import { LATE_SECONDS } from "../model/snapshot.js";
import { icon } from "../common/widgets.js";
import { clock, count, list, names } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/snapshot.js").Snapshot} Snapshot
 * @typedef {import("../model/model.js").Block} Block
 * @typedef {{state: keyof typeof LOOKS, title: string, reason: string}} Summary
 */

const LOOKS = /** @type {const} */ ({
  waiting: ["info", "muted"],
  agreed: ["check", "good"],
  impaired: ["warning", "warn"],
  split: ["cut", "warn"],
  forked: ["fork", "warn"],
  withheld: ["withheld", "warn"],
  reorg: ["reorg", "accent"],
  stuck: ["warning", "bad"],
  gone: ["warning", "bad"],
});

/** A reorg stays in the headline this long for each lost block, up to three. */
const REORG_SECONDS = 3;
/** It also stays until this many further blocks have been found. */
const REORG_BLOCKS = 2;

const MAX_COUNTED_BRANCHES = 3;

/** @param {unknown[]} subjects */
const be = (subjects) => (subjects.length === 1 ? "is" : "are");

/**
 * Returns a sentence for each reason why nodes are missing, after a space.
 * @param {Snapshot} snapshot
 */
function absences({ nodes, running }) {
  const reasons = {
    "away from the network": running.filter(({ isAway }) => isAway),
    down: nodes.filter(({ state }) => state === "stopped" || state === "failed"),
    "not responding": nodes.filter(({ state }) => state === "unresponsive"),
    starting: nodes.filter(({ state }) => state === "starting"),
  };
  return Object.entries(reasons)
    .map(([reason, absent]) => (absent.length ? ` ${names(absent)} ${be(absent)} ${reason}.` : ""))
    .join("");
}

/**
 * Names the nodes that cannot follow the others, and quotes the first of them.
 * @param {View} view
 * @returns {Summary | undefined}
 */
function stuck({ snapshot }) {
  const nodes = snapshot.running.filter(({ isStuck }) => isStuck);
  const condition = nodes[0]?.conditions.find(({ blocking }) => blocking);
  if (!condition) return undefined;
  const [first, ...others] = nodes;
  const letter = snapshot.branchOf(first)?.letter;
  const where = letter ? `on branch ${letter}` : `at block ${first.tip?.height ?? 0}`;
  let title = others.length ? `${names(nodes)} are stuck.` : `${first.name} is stuck ${where}.`;
  if (nodes.every(({ conditions }) => conditions.some(({ name }) => name === "alone")))
    title = `${names(nodes)} ${others.length ? "have" : "has"} no peers.`;
  if (snapshot.groups.length) title += " The network is split.";
  return {
    state: "stuck",
    title: title + absences(snapshot),
    reason: `${first.name} reports ${condition.name}: ${condition.cause}; ${condition.remedy}.`,
  };
}

/**
 * Quotes a condition that the headline has not explained, after a space.
 * @param {Snapshot} snapshot
 */
function otherConditions({ running }) {
  const [first, ...others] = running.filter((node) => node.conditions.length && !node.isStuck);
  if (!first) return "";
  const more = others.length
    ? ` ${count(others.length, "other node")} also ${others.length > 1 ? "have conditions" : "has a condition"}.`
    : "";
  const [{ name, cause }] = first.conditions;
  return ` ${first.name} reports ${name}: ${cause}.${more}`;
}

/** @param {View} view @returns {Summary} */
function fork({ snapshot }) {
  const { branches, parts } = snapshot;
  const [first, second] = [...branches].sort((a, b) => byWork(a.tip, b.tip));
  const lead = first.tip.height - second.tip.height;
  const where = snapshot.forkPoint ? ` after block ${snapshot.forkPoint.height}` : "";
  let race = `branch ${first.letter} has more work`;
  if (!byWork(first.tip, second.tip))
    race = `branches ${first.letter} and ${second.letter} are tied`;
  else if (lead > 0) race = `branch ${first.letter} leads by ${count(lead, "block")}`;

  // Two branches compete now only where nodes that follow them can reach each other.
  const contests = parts.map((part) =>
    branches
      .map(({ letter, nodes }) => ({
        letter,
        nodes: nodes.filter((node) => part.includes(node)),
      }))
      .filter(({ nodes }) => nodes.length)
      .map((side) => ({ ...side, tip: side.nodes.flatMap(({ tip }) => tip ?? []).sort(byWork)[0] }))
      .sort((a, b) => byWork(a.tip, b.tip)),
  );
  const [ahead, behind] = contests.find((contest) => contest.length > 1) ?? [];
  let reason =
    "The sides cannot hear each other. Once they can, the branch with the most work wins.";
  if (!behind && parts.length < 2)
    reason = "Each node keeps the branch that it saw first, until another has more work.";
  if (behind) {
    reason =
      byWork(ahead.tip, behind.tip) < 0
        ? `${names(behind.nodes)} will switch on receiving the branch with more work.`
        : "Each node keeps the branch that it saw first, until another has more work.";
    if (parts.length > 1) {
      const letters = list([ahead.letter, behind.letter].sort());
      reason = `The network is split, and branches ${letters} compete on one side. ${reason}`;
    }
  }
  if (snapshot.census) {
    const followers = branches.slice(0, MAX_COUNTED_BRANCHES).map((branch) => {
      const nodes = countNodes(snapshot, (tip) => branchWith(snapshot, tip) === branch);
      return `${count(nodes, "node")} on branch ${branch.letter}`;
    });
    reason = `The last count found ${list(followers)}.${snapshot.groups.length ? " The network is split." : ""}`;
  }
  const title = `The chain has forked${where}: ${race}.`;
  return { state: "forked", title, reason: reason + absences(snapshot) };
}

/** @param {View} view @param {Block} tip @returns {Summary} */
function split({ snapshot }, tip) {
  const [, ...smaller] = snapshot.parts;
  const behind = snapshot.parts.filter((part) => part.every((node) => node.tip !== tip)).flat();
  const cutOff = smaller.flat();
  const reason = behind.length
    ? `${names(behind)} cannot receive block ${tip.height}. A block found on that side will start a fork.`
    : "It will fork as soon as two sides have each found a block.";
  return {
    state: "split",
    title: snapshot.groups.length
      ? "The network is split, but the chain has not forked yet."
      : `${names(cutOff)} ${be(cutOff)} cut off, but the chain has not forked yet.`,
    reason: reason + absences(snapshot),
  };
}

/** @param {View} view @param {Block} tip @returns {Summary | undefined} */
function withholding({ snapshot }, tip) {
  const { running, withheld } = snapshot;
  const miners = running.filter((node) => node.tip && withheld.has(node.tip));
  const [secret] = miners.flatMap((node) => node.tip ?? []).sort(byWork);
  if (!secret) return undefined;
  const order = byWork(secret, tip);
  const standing = order < 0 ? "more work than" : order > 0 ? "less work than" : "as much work as";
  return {
    state: "withheld",
    title: `${names(miners)} ${be(miners)} withholding ${count(withheld.size, "block")}.`,
    reason: `The secret branch has ${standing} the public chain, which ends at block ${tip.height}.${absences(snapshot)}`,
  };
}

/** @param {View} view @returns {Summary | undefined} */
function recentReorg({ snapshot, story, model }) {
  const now = Math.min(snapshot.t, model.now);
  const last = story.events.findLast(
    (event) => event.t <= now && (event.reorg || event.kind === "cut"),
  );
  // A node that has marked a block invalid connects none, and does not follow the others.
  if (!last?.reorg?.connected || !snapshot.tip) return undefined;
  const { fork_height, disconnected, connected } = last.reorg;
  if (
    now - last.t > REORG_SECONDS * model.second * Math.min(disconnected, 3) &&
    snapshot.tip.height - fork_height - connected >= REORG_BLOCKS
  )
    return undefined;
  const who = list([...new Set(last.nodes)].sort((a, b) => a - b).map((node) => model.name(node)));
  return {
    state: "reorg",
    title: `Reorg${snapshot.census ? " in the sample" : ""}: ${who} abandoned ${count(disconnected, "block")}.${absences(snapshot)}`,
    reason: `A branch with more work replaced everything after block ${fork_height}. All running nodes follow one chain again.`,
  };
}

/**
 * Describes a large simulation whose sample is on one chain.
 * @param {View} view
 * @param {import("../model/records.js").CensusRecord} census
 * @param {Block} tip
 * @returns {Summary}
 */
function counted({ snapshot, model }, census, tip) {
  if (snapshot.groups.length) {
    const sizes = list(snapshot.groups.map(({ length }) => length.toLocaleString("en")));
    const sides =
      snapshot.groups.length > 3 ? `${snapshot.groups.length} sides` : `sides of ${sizes} nodes`;
    return {
      state: "split",
      title: "The network is split, but the chain has not forked yet.",
      reason: `It has ${sides}, and will fork as soon as two sides have each found a block.`,
    };
  }
  const { running, nodes } = census;
  const agreeing = countNodes(
    snapshot,
    (own) => snapshot.best.has(own) || snapshot.contains(own, tip),
  );
  const all = count(running, running < nodes ? "running node" : "node");
  const finder = model.finder(tip);
  const some = agreeing < running ? `${agreeing.toLocaleString("en")} of` : "All";
  return {
    state: agreeing < running ? "waiting" : "agreed",
    title: `${some} ${all} are on one chain.`,
    reason: `${finder ? `${finder} found block` : "The latest block is"} ${tip.height}.${absences(snapshot)}`,
  };
}

/** @param {View} view @returns {Summary} */
function summarize(view) {
  const { snapshot, model } = view;
  const { nodes, running, tip } = snapshot;
  if (view.caption?.status === "restarting")
    return { state: "waiting", title: "The lab is restarting…", reason: "" };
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
  const summary = stuck(view) ?? progress(view, tip);
  const isImpaired = nodes.some(
    ({ state, conditions }) => conditions.length || (state !== "up" && state !== "starting"),
  );
  return {
    state: summary.state === "agreed" && isImpaired ? "impaired" : summary.state,
    title: summary.title,
    reason: summary.reason + otherConditions(snapshot),
  };
}

/**
 * Describes a running network in which no node is stuck.
 * @param {View} view
 * @param {Block} tip
 * @returns {Summary}
 */
function progress(view, tip) {
  const { snapshot, model } = view;
  const { nodes, running } = snapshot;
  if (snapshot.branches.length > 1) return fork(view);
  const secret = withholding(view, tip);
  if (secret) return secret;
  if (snapshot.census) {
    const summary = counted(view, snapshot.census, tip);
    return (summary.state === "agreed" && recentReorg(view)) || summary;
  }
  if (snapshot.parts.length > 1) return split(view, tip);

  const present = running.filter((node) => !node.isAway);
  const behind = present.filter((node) => node.tip !== tip);
  const reach = `has reached ${present.length - behind.length} of ${present.length} nodes`;
  if (behind.length && Math.min(snapshot.t, model.now) - tip.t > LATE_SECONDS * model.second) {
    return {
      state: "waiting",
      title: `Block ${tip.height} ${reach}.${absences(snapshot)}`,
      reason: `${names(behind)} ${be(behind)} connected, and still waiting for it.`,
    };
  }
  let kind = running.length < nodes.length ? " running" : "";
  if (present.length < running.length) kind = " connected";
  const all =
    present.length === 1 ? `${present[0].name} is` : `All ${present.length}${kind} nodes are`;
  const finder = model.finder(tip);
  const found = finder ? `${finder} found block ${tip.height}` : `The latest block is ${tip.height}`;
  return (
    recentReorg(view) ?? {
      state: "agreed",
      title: `${all} on one chain.${absences(snapshot)}`,
      reason: `${found}, and ${behind.length ? `it ${reach}` : `every${kind} node has it`}.`,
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
