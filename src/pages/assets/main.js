// Connects the event stream to the model, and redraws the page when either changes.

import { adoptToken, get, hasAccess } from "./model/api.js";
import { BlockTree } from "./block-tree.js";
import { classBar } from "./dashboard/class-bar.js";
import { classNotices } from "./dashboard/class-notices.js";
import { details } from "./dashboard/details.js";
import { byId, render, renderOrHide } from "./common/dom.js";
import { eventList } from "./dashboard/event-list.js";
import { Feed } from "./model/feed.js";
import { drawGate } from "./dashboard/gate.js";
import { header } from "./dashboard/header.js";
import { headline } from "./dashboard/headline.js";
import { drawLesson } from "./lessons/lesson.js";
import { lessonList } from "./lessons/lesson-list.js";
import { loadLanguage } from "./common/language.js";
import { leadPhones } from "./lessons/phones.js";
import { applyView, restoreView, toggleView } from "./lessons/views.js";
import { networkControls, networkTitle } from "./dashboard/network-controls.js";
import { listenToPresenter } from "./lessons/presenter.js";
import { drawScrubber } from "./dashboard/scrubber.js";
import { Snapshot } from "./model/snapshot.js";
import { drawLessonStage, drawStage } from "./lessons/stage.js";
import { Topology } from "./dashboard/topology.js";
import { transport } from "./common/transport.js";
import { treeScene } from "./dashboard/tree-scene.js";
import { View } from "./model/view.js";

/** Records redraw the tree at once, but everything else at most this often. */
const SLOW_REDRAW_MS = 200;
/** Wallets follow the chain with a delay, so heartbeats still redraw this long after a record. */
const SETTLE_SECONDS = 3;
/** These records do not change the tree, and a class sends hundreds of them in a second. */
const UNHURRIED = new Set(["clock", "mempool", "balance", "transaction", "payment", "shares"]);

/** The event log of a saved run. */
const saved = document.getElementById("records")?.textContent;
if (saved === undefined) {
  adoptToken();
  await loadLanguage();
}
const view = new View(
  { redraw: () => schedule(true), reveal: (hash) => tree.reveal(hash) },
  saved !== undefined,
);
/** @type {BlockTree<import("./model/model.js").Block>} */
const tree = new BlockTree(byId("tree"), { onSelect: (id) => view.show({ kind: "block", id }) });
const topology = new Topology(byId("topology"), view);
restoreView(view);
const feed = new Feed(update, view.isSaved);

let frame = 0;
let drawsEverything = false;
let slowTimer = 0;
let slowDue = 0;
let lastChange = -Infinity;
/** @type {unknown} */
let drawnCaption;

/**
 * Requests one frame. Nothing is drawn while nothing changes.
 * @param {boolean} everything
 */
function schedule(everything) {
  if (everything) drawsEverything = true;
  if (!frame) frame = requestAnimationFrame(draw);
}

function scheduleSlowly() {
  if (!slowTimer) slowTimer = setTimeout(() => schedule(true), slowDue - performance.now());
}

function drawDashboard() {
  render(byId("header"), header(view));
  renderOrHide(byId("class-bar"), classBar(view));
  const hasStage = drawStage(view);
  byId("legend-withheld").hidden = !view.snapshot.nodes.some((n) => n.isAttacker || n.isAway);
  render(byId("network-title"), networkTitle(view));
  render(byId("network-controls"), networkControls(view));
  render(byId("details"), details(view, hasStage ? () => eventList(view, feed) : undefined));
  render(byId("events"), eventList(view, feed));
  drawScrubber(byId("scrubber"), view);
  topology.draw();
}

function draw() {
  frame = 0;
  if (view.t < view.model.horizon) view.t = view.model.horizon;
  const hasJumped = view.t !== view.snapshot.t;
  view.snapshot = new Snapshot(view.model, view.t);
  applyView(view);
  leadPhones(view);
  if (!view.isLessonView) {
    tree.update(treeScene(view));
    render(byId("headline"), headline(view));
  }
  if (hasJumped) tree.follow();
  drawLesson(byId("lesson"), view);
  // A caption must not stand beside the panel of the one before it.
  if (view.caption !== drawnCaption) drawsEverything = true;
  drawnCaption = view.caption;

  const start = performance.now();
  if (!drawsEverything) {
    // In a later frame, so that a new block does not wait for the charts.
    scheduleSlowly();
    return;
  }
  drawsEverything = false;
  clearTimeout(slowTimer);
  slowTimer = 0;
  document.body.dataset.connection = view.connection;
  render(byId("lesson-list"), lessonList(view));
  render(byId("notice"), classNotices(view));
  if (view.isLessonView) drawLessonStage(view);
  else drawDashboard();
  transport.onDraw(view);
  // On a slow device or with a large network, these parts get at most a fifth of the time.
  const end = performance.now();
  slowDue = end + Math.max(SLOW_REDRAW_MS, 4 * (end - start));
}

/** Selects the node that the address names as `#node=N`. */
function selectLinkedNode() {
  const node = Number(new URLSearchParams(location.hash.slice(1)).get("node"));
  if (!view.model.nodes.has(node)) return;
  view.prefersDashboard = true;
  view.selection = new Set([node]);
  view.show({ kind: "node", id: String(node) });
  // On a phone, the graph is below the first screen.
  requestAnimationFrame(() => byId("network").scrollIntoView({ block: "nearest" }));
}

async function checkAccess() {
  if (view.isSaved) return;
  adoptToken();
  view.hasAccess = await hasAccess();
  // A class on a shared link would congest it, so viewers without the token ask for the history.
  if (view.hasAccess) feed.loadHistory();
  view.classroom.refresh();
  schedule(true);
  // The lab takes a moment to list its lessons, and Next must not wait for that.
  view.lessons = await get("lessons").catch(() => null);
  schedule(true);
}

/**
 * Takes over the state of the feed.
 * @param {import("./model/records.js").LogRecord[]} records The records that it has just applied.
 */
function update(records) {
  const { state, story } = feed.live;
  drawGate();
  if (state !== view.connection) {
    view.connection = state;
    // Another lab may have started, with another token.
    if (state === "live") checkAccess();
    schedule(true);
  }
  if (story === view.story) {
    if (records.some((record) => record.type === "class")) view.classroom.refresh();
    if (records.some((record) => record.type !== "clock")) lastChange = view.model.now;
    if (records.some(({ type }) => !UNHURRIED.has(type))) schedule(false);
    else if (view.model.now < lastChange + SETTLE_SECONDS * view.model.second) scheduleSlowly();
    else if (!view.caption && document.body.dataset.view === "lesson") schedule(true);
    else if (!document.hidden) drawScrubber(byId("scrubber"), view);
  } else if (state === "live") {
    const { lab: before, hasSteps } = view.model;
    lastChange = -Infinity;
    Object.assign(view, { story, model: story.model });
    if (story.model.lab?.started_at !== before?.started_at) {
      view.set({ t: Infinity, step: null, tab: null, isEnlarged: false });
      view.dismiss();
      view.followsLesson = hasSteps;
      view.choices = new Map(story.model.choices);
      view.classroom.showInvitation(null);
      tree.follow();
      // In the next lab, the number belongs to another node.
      if (!before) selectLinkedNode();
      else if (transport.isLocal) {
        if (view.prefersDashboard) toggleView(view);
        render(byId("toast"));
        checkAccess();
      }
    } else {
      // The toast may have a student's old name.
      render(byId("toast"));
    }
    schedule(true);
  }
}

addEventListener("hashchange", () => {
  checkAccess();
  selectLinkedNode();
});
addEventListener("keydown", (event) => {
  if (event.key !== "Escape") return;
  if (view.isLessonView) view.classroom.showInvitation(null);
  else view.dismiss();
});
listenToPresenter(view);
if (saved) feed.live.apply(JSON.parse(saved));
checkAccess();
schedule(true);
