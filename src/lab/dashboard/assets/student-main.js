// Starts the student's page, and draws it whenever something changes.

import { byId, h, render } from "./common/dom.js";
import { Actions } from "./student/actions.js";
import { attackPanel } from "./student/attack.js";
import { banners } from "./student/banners.js";
import { chainPanel } from "./student/chain.js";
import { Finds } from "./student/finds.js";
import { draft, joinForm } from "./student/join.js";
import { lessonView } from "./student/lesson.js";
import { Miner } from "./student/miner.js";
import { minerState, miningPanel } from "./student/mining.js";
import { networkPanel } from "./student/network.js";
import { Notices } from "./student/notices.js";
import { PayForm } from "./student/pay.js";
import { Session } from "./student/session.js";
import { loadForTab, saveForTab } from "./student/storage.js";
import { balanceView, paymentList } from "./student/wallet.js";
import { member, symbol } from "./student/widgets.js";

/**
 * @typedef {import("./student/api.js").Me} Me
 * @typedef {import("./student/widgets.js").Tab} Tab
 * @typedef {import("./common/dom.js").Child} Child
 */

/** @type {[Tab, string][]} */
const TABS = [
  ["wallet", "Wallet"],
  ["mine", "Mine"],
  ["chain", "Chain"],
  ["network", "Network"],
  ["attack", "Attack"],
];

const session = new Session(update);
const notices = new Notices(draw);
const finds = new Finds(notices);
const miner = new Miner(session, drawMining, finds);
const actions = new Actions(session, draw);
const form = new PayForm(actions, draw);

/** The panel that a narrow screen shows. @type {Tab} */
let currentTab = loadForTab("tab") ?? "wallet";
/** Identifies the chain and the node that the page shows. */
let shownChain = "";
/** @type {number | undefined} */
let shownStep;
/** @type {string[]} */
let shownNames = [];

/** @param {Tab} tab */
function open(tab) {
  currentTab = tab;
  saveForTab("tab", tab);
  draw();
  // A lesson's caption can fill a phone's screen, and would hide the change.
  if (session.me?.lesson || !byId("tabs").offsetHeight) byId(tab).scrollIntoView();
  else scrollTo(0, 0);
}

/** Fills an element of join.html, and hides it if there is nothing to show. @param {string} id @param {Child} content */
function fill(id, content) {
  byId(id).hidden = !content;
  render(byId(id), content);
}

/** @param {Me} me */
const header = (me) => [
  h(
    "span.avatar",
    { "aria-hidden": "true", style: { "--color": member(me, me.node)?.color } },
    [...me.name][0],
  ),
  h("h1", { id: "name", dir: "auto" }, me.name),
  me.node !== null && me.balance && balanceView(me.balance),
];

/** @param {Me} me */
const tabs = (me) =>
  TABS.filter(([tab]) => tab !== "attack" || me.attacks).map(([tab, label]) =>
    h(
      "button",
      {
        type: "button",
        "data-tab": tab,
        "aria-current": tab === currentTab && "true",
        onclick: () => open(tab),
      },
      symbol(tab),
      label,
    ),
  );

function drawMining() {
  const state = minerState(miner);
  byId("mine").dataset.state = state;
  byId("tabs").dataset.miner = state;
  if (session.me) render(byId("mine"), miningPanel(session.me, miner, finds.list));
}

/** @param {Me} me */
function drawPanels(me) {
  if (currentTab === "attack" && !me.attacks) currentTab = "wallet";
  for (const [tab] of TABS) byId(tab).classList.toggle("current", tab === currentTab);
  render(byId("wallet"), form.view(me), paymentList(me, actions));
  drawMining();
  render(byId("chain"), chainPanel(me));
  render(byId("network"), networkPanel(me));
  fill("attack", me.attacks && attackPanel(me, { actions, miner, form, open }));
}

function draw() {
  const { me, screen, isLost } = session;
  const hasNode = !!me && me.node !== null;
  document.body.dataset.screen = screen;
  document.body.dataset.connection = isLost ? "lost" : "live";
  byId("loading").hidden = screen !== "loading";
  byId("panels").hidden = !hasNode;
  if (hasNode) drawPanels(me);
  fill("top", me && header(me));
  fill("join", screen === "join" && joinForm(session));
  fill("lesson", me?.lesson && lessonView(me, me.lesson, draw));
  fill("tabs", hasNode && tabs(me));
  render(byId("banners"), banners(session));
  render(byId("notices"), notices.view());
}

function update() {
  const { me } = session;
  const chain = me ? `${me.lesson?.name} ${me.node}` : "";
  if (chain !== shownChain) {
    // A task may need a chain on which nobody mines yet.
    if (shownChain && (!me || me.lesson)) miner.turn(false);
    shownChain = chain;
    for (const part of [notices, finds, miner, form]) part.reset();
    actions.clear();
    // A task starts on the tab with which it begins.
    const task = me?.node ? me.lesson?.caption?.task : undefined;
    if (task) currentTab = task.coins ? "wallet" : task.attacks ? "attack" : "mine";
  }
  if (me) {
    // A name that the teacher has changed or removed must not stay anywhere on the page.
    const names = me.nodes.map(({ name }) => name);
    for (const name of shownNames.filter((shown) => !names.includes(shown))) {
      for (const part of [notices, form]) part.forget(name);
      actions.clear();
    }
    shownNames = names;
    draft.name = "";
    notices.update(me);
    finds.update(me);
  }
  miner.update();
  draw();
  const step = me?.lesson?.caption?.step;
  if (step !== shownStep) scrollTo(0, 0);
  shownStep = step;
}

session.start();
