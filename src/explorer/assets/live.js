// Draws the block tree, and updates the page in place on node events while its tab is visible.

import { BlockTree } from "./shared/block-tree.js";

/**
 * @typedef {object} Block
 * @property {string} hash
 * @property {string} parent
 * @property {number} height
 * @property {"active" | "stale" | "pending" | "invalid"} state
 * @property {string} title
 * @property {string | null} miner The address that gets the reward.
 * @property {boolean} own Whether that is this node's mining address.
 */

const REFRESH_DELAY_MS = 500;
const RETRY_MS = 3000;
const PAGE_TIMEOUT_MS = 60_000;
/** A frozen node or a vanished network leaves the event stream open, so the page also checks. */
const CHECK_MS = 15_000;
const LOST = "The node has stopped, is busy or cannot be reached. This page may be out of date, and reconnects by itself.";
const BUSY = "The node cannot update this page at the moment. It may be out of date, and tries again by itself.";
/** The URL of the home page. A lab's dashboard serves the explorer under a prefix. */
const ROOT = new URL(".", import.meta.url);
// These colours are among those of the dashboard's nodes.
const OWN_COLOR = "#3b82f6";
const COLORS = ["#f59e0b", "#10b981", "#ec4899", "#8b5cf6", "#06b6d4", "#ef4444", "#84cc16", "#a16207"];
// "open" fires on connecting and on each reconnect, when events may have been missed.
const EVENT_NAMES = ["open", "gap", "tip", "block_seen", "tx_added", "tx_removed", "peer_connected", "peer_disconnected"];

/** @type {{container: HTMLElement, tree: BlockTree<Block>} | null} */
let drawn = null;
/** @type {EventSource | null} */
let events = null;
let isOutdated = false;
let isUpdating = false;
/** The next check while the event stream is open, and otherwise the next attempt to open it. */
let timer = 0;

const notice = Object.assign(document.createElement("p"), { id: "connection", className: "notice", role: "status" });
document.querySelector("main")?.before(notice);

/** @param {string} text Why the page may be out of date, or nothing. */
function warn(text) {
  if (notice.textContent !== text) notice.textContent = text;
}

/** @type {Map<string, string>} */
const minerColors = new Map();

/**
 * Returns a miner's colour, which follows from its address unless another miner has that colour.
 * @param {string} address
 * @param {boolean} isOwn
 */
function colorOf(address, isOwn) {
  const known = isOwn ? OWN_COLOR : minerColors.get(address);
  if (known) return known;
  const first = [...address].reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % COLORS.length;
  const used = new Set(minerColors.values());
  const color = [...COLORS.slice(first), ...COLORS].find((it) => !used.has(it)) ?? COLORS[first];
  minerColors.set(address, color);
  return color;
}

/**
 * @param {Block} block
 * @returns {import("./shared/block-tree.js").Look}
 */
function look({ state, title, miner, own }) {
  if (!miner) return { state, title };
  // Several nodes can mine to one address, so a block does not show which of them has found it.
  const payee = own ? `this node's mining address, ${miner}` : miner;
  return { state, title: `${title}, pays ${payee}`, color: colorOf(miner, own), badge: own ? "this node" : "" };
}

function drawBlocks() {
  for (const cell of document.querySelectorAll("td")) {
    if (cell.dataset.miner) cell.style.setProperty("--color", colorOf(cell.dataset.miner, "own" in cell.dataset));
  }
  const container = document.getElementById("tree");
  if (!container) return;
  if (drawn?.container !== container) {
    drawn = { container, tree: new BlockTree(container, { onSelect: (hash) => location.assign(`${ROOT}block/${hash}`) }) };
  }
  /** @type {Block[]} */
  const blocks = JSON.parse(container.dataset.blocks ?? "[]");
  const tip = container.dataset.tip ?? "";
  drawn.tree.update({
    blocks: new Map(blocks.map((block) => [block.hash, block])),
    trunk: tip,
    look,
    markers: [{ hash: tip, short: "tip", title: "This node's tip" }],
  });
}

/** @param {Node | undefined} node */
function idOf(node) {
  return node instanceof Element ? node.id : "";
}

/**
 * Makes `old` equal to `fresh` with few changes. Replacing it would lose scroll positions, focus,
 * selected text and opened sections.
 * @param {Node} old
 * @param {Node} fresh A node with the same name.
 */
function patch(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element)) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  const isTree = old === drawn?.container;
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (value !== null) old.setAttribute(name, value);
    else if (!isTree) old.removeAttribute(name);
  }
  if (isTree) return;

  const children = [...fresh.childNodes];
  const ids = new Set(children.map(idOf));
  for (const child of [...old.children]) {
    if (child.id && !ids.has(child.id)) child.remove();
  }
  for (const [index, child] of children.entries()) {
    const current = old.childNodes[index];
    if (current?.nodeName === child.nodeName && idOf(current) === idOf(child)) patch(current, child);
    else if (current && !idOf(current) && !idOf(child)) current.replaceWith(child);
    else old.insertBefore(child, current ?? null);
  }
  while (old.childNodes.length > children.length) old.lastChild?.remove();
}

async function update() {
  // A fresh copy of a form lacks what the user has entered, and the message about it.
  if (document.querySelector("main form")) return;
  // Behind a proxy, only the browser may know the address that the page "Connect" must show.
  const headers = { "X-Explorer-Origin": location.origin };
  const response = await fetch(location.href, { headers, signal: AbortSignal.timeout(PAGE_TIMEOUT_MS) });
  // An error page is replaced once its subject exists, but a busy node does not blank a good page.
  if (response.status >= 500) throw new Error(`status ${response.status}`);
  // DOMParser does not execute scripts.
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const selector of ["main", "#auto-mining", "header .node"]) {
    const [old, fresh] = [document, page].map((root) => root.querySelector(selector));
    if (!old || !fresh) return;
    patch(old, fresh);
  }
  document.title = page.title;
  drawBlocks();
  // No event announces that the index is complete.
  isOutdated ||= document.getElementById("incomplete") !== null;
}

/** Updates the page soon. Requests never overlap, so an older page cannot replace a newer one. */
async function scheduleUpdate() {
  isOutdated = true;
  if (isUpdating) return;
  isUpdating = true;
  while (isOutdated && !document.hidden) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_DELAY_MS));
    isOutdated = false;
    const isDone = await update().then(() => true, () => false);
    // Without a stream, `reconnect` has given the reason, and the next "open" updates the page.
    if (!events) break;
    warn(isDone ? "" : BUSY);
    if (isDone) continue;
    isOutdated = true;
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
  isUpdating = false;
}

function unsubscribe() {
  clearTimeout(timer);
  events?.close();
  events = null;
}

// The browser would give up for good after a response such as 503.
function reconnect() {
  unsubscribe();
  warn(LOST);
  timer = setTimeout(subscribe, RETRY_MS);
}

/** @param {EventSource} source */
async function check(source) {
  const response = await fetch(`${ROOT}healthy`, { signal: AbortSignal.timeout(CHECK_MS) }).catch(() => null);
  if (source !== events) return;
  if (!response?.ok) return reconnect();
  timer = setTimeout(check, CHECK_MS, source);
  // Ages and the node's settings change without an event.
  scheduleUpdate();
}

// Browsers allow six connections per server, so hidden tabs close their event stream to leave
// connections for other pages.
function subscribe() {
  unsubscribe();
  if (document.hidden) return;
  events = new EventSource(`${ROOT}events`);
  events.onerror = reconnect;
  for (const name of EVENT_NAMES) events.addEventListener(name, scheduleUpdate);
  timer = setTimeout(check, CHECK_MS, events);
}

drawBlocks();
document.addEventListener("visibilitychange", subscribe);
subscribe();
// A proxy may hold back the event stream, whose opening would cause this update.
if (document.getElementById("connect")) scheduleUpdate();
