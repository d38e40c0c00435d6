// Connects the event stream to the model, and redraws the page when either changes.

import { adoptToken, hasAccess } from "./api.js";
import { BlockTree } from "./block-tree.js";
import { details } from "./details.js";
import { byId, render } from "./dom.js";
import { eventList } from "./event-list.js";
import { Feed } from "./feed.js";
import { header } from "./header.js";
import { headline } from "./headline.js";
import { drawLesson } from "./lesson.js";
import { networkControls, networkTitle } from "./network-controls.js";
import { drawScrubber } from "./scrubber.js";
import { Snapshot } from "./snapshot.js";
import { Topology } from "./topology.js";
import { treeScene } from "./tree-scene.js";
import { View } from "./view.js";

/** Records redraw the tree at once, but everything else at most this often. */
const SLOW_REDRAW_MS = 200;
/** Wallets follow the chain with a delay, so heartbeats still redraw this long after a record. */
const SETTLE_SECONDS = 3;

const view = new View({ redraw: () => schedule(true), reveal: (hash) => tree.reveal(hash) });
/** @type {BlockTree<import("./model.js").Block>} */
const tree = new BlockTree(byId("tree"), { onSelect: (id) => view.show({ kind: "block", id }) });
const topology = new Topology(byId("topology"), view);
const feed = new Feed(update);

let frame = 0;
let drawsEverything = false;
let slowTimer = 0;
let slowDue = 0;
let lastChange = -Infinity;

/**
 * Requests one frame. Nothing is drawn while nothing changes.
 * @param {boolean} everything
 */
function schedule(everything) {
  if (everything) drawsEverything = true;
  if (!frame) frame = requestAnimationFrame(draw);
}

function draw() {
  frame = 0;
  if (view.t < view.model.horizon) view.t = view.model.horizon;
  const hasJumped = view.t !== view.snapshot.t;
  view.snapshot = new Snapshot(view.model, view.t);
  tree.update(treeScene(view));
  if (hasJumped) tree.follow();
  render(byId("headline"), headline(view));
  drawLesson(byId("lesson"), view);

  const start = performance.now();
  if (!drawsEverything) {
    // In a later frame, so that a new block does not wait for the charts.
    if (!slowTimer) slowTimer = setTimeout(() => schedule(true), slowDue - start);
    return;
  }
  drawsEverything = false;
  clearTimeout(slowTimer);
  slowTimer = 0;
  document.body.dataset.connection = view.connection;
  render(byId("header"), header(view));
  render(byId("network-title"), networkTitle(view));
  render(byId("network-controls"), networkControls(view));
  render(byId("details"), details(view));
  render(byId("events"), eventList(view, feed));
  drawScrubber(byId("scrubber"), view);
  topology.draw();
  // On a slow device or with a large network, these parts get at most a fifth of the time.
  const end = performance.now();
  slowDue = end + Math.max(SLOW_REDRAW_MS, 4 * (end - start));
}

async function checkAccess() {
  adoptToken();
  view.hasAccess = await hasAccess();
  // A class on a shared link would congest it, so viewers without the token ask for the history.
  if (view.hasAccess) feed.loadHistory();
  schedule(true);
}

/**
 * Takes over the state of the feed.
 * @param {import("./records.js").LogRecord[]} records The records that it has just applied.
 */
function update(records) {
  const { state, story } = feed.live;
  if (state !== view.connection) {
    view.connection = state;
    // Another lab may have started, with another token.
    if (state === "live") checkAccess();
    schedule(true);
  }
  if (story === view.story) {
    if (records.some((record) => record.type !== "clock")) lastChange = view.model.now;
    if (view.model.now < lastChange + SETTLE_SECONDS * view.model.second) schedule(false);
    else if (!document.hidden) drawScrubber(byId("scrubber"), view);
  } else if (state === "live") {
    if (story.model.lab?.started_at !== view.model.lab?.started_at) {
      view.t = Infinity;
      view.dismiss();
      tree.follow();
    }
    lastChange = -Infinity;
    Object.assign(view, { story, model: story.model });
    schedule(true);
  }
}

addEventListener("hashchange", checkAccess);
addEventListener("keydown", (event) => {
  if (event.key === "Escape") view.dismiss();
});
checkAccess();
schedule(true);
