// Starts the student's page, and draws it whenever something changes.

import { byId, h, render, renderOrHide } from "./common/dom.js";
import { language, languageMenu, loadLanguage, tr, trLater } from "./common/language.js";
import { Actions } from "./student/actions.js";
import { attackPanel } from "./student/attack.js";
import { banners } from "./student/banners.js";
import { chainPanel } from "./student/chain.js";
import { Finds } from "./student/finds.js";
import { draft, joinForm } from "./student/join.js";
import { lessonView } from "./student/lesson.js";
import { Miner } from "./student/miner.js";
import { minerState, miningPanel } from "./student/mining.js";
import { needsMiner, needsTabs } from "./student/moves.js";
import { networkPanel } from "./student/network.js";
import { Notices } from "./student/notices.js";
import { PayForm } from "./student/pay.js";
import { Ballot } from "./student/question.js";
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
  ["wallet", trLater("Wallet")],
  ["mine", trLater("Mine")],
  ["chain", trLater("Chain")],
  ["network", trLater("Network")],
  ["attack", trLater("Attack")],
];

/** The labels of the elements of join.html. */
const LABELS = [
  ...TABS,
  ["join", trLater("Join the class")],
  ["lesson", trLater("Lesson")],
  ["tabs", trLater("Sections")],
];

const session = new Session(update);
const notices = new Notices(draw);
const finds = new Finds(session, notices);
const miner = new Miner(session, drawMining, finds);
const actions = new Actions(session, draw);
const form = new PayForm(actions, draw);
const ballot = new Ballot(session, draw);
const page = { actions, miner, form, finds, ballot, open, redraw: draw };

/** The panel that a narrow screen shows. @type {Tab} */
let currentTab = loadForTab("tab") ?? "wallet";
/** Identifies the chain and the node that the page shows. */
let shownChain = "";
/** @type {number | undefined} */
let shownStep;
/** @type {string[]} */
let shownNames = [];
/** The present step's task, which goes on while another caption is shown. @type {import("./student/api.js").Task | null} */
let task = null;
let wasMinerNeeded = false;

/** @param {Me} me */
const hasTabs = (me) => me.node !== null && (task ? needsTabs(me, task) : !me.lesson?.reviewing);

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
const fill = (id, content) => renderOrHide(byId(id), content);

/** @param {Me} me */
const header = (me) => [
  h(
    "span.avatar",
    { "aria-hidden": "true", style: { "--color": member(me, me.node)?.color } },
    [...me.name][0],
  ),
  h("h1", { id: "name", dir: "auto", translate: "no" }, me.name),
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
      tr(label),
    ),
  );

/** Draws the parts that can show the miner: its tab, and the lesson. */
function drawMining() {
  const state = minerState(miner);
  byId("mine").dataset.state = state;
  byId("tabs").dataset.miner = state;
  const { me } = session;
  if (me && hasTabs(me)) render(byId("mine"), miningPanel(me, miner, finds.list));
  fill("lesson", me?.lesson && lessonView(me, me.lesson, me.lesson.reviewing ? null : task, page));
}

/** @param {Me} me */
function drawPanels(me) {
  if (currentTab === "attack" && !me.attacks) currentTab = "wallet";
  for (const [tab] of TABS) byId(tab).classList.toggle("current", tab === currentTab);
  render(byId("wallet"), form.view(me), paymentList(me, actions));
  render(byId("chain"), chainPanel(me));
  render(byId("network"), networkPanel(me));
  fill("attack", me.attacks && attackPanel(me, page));
}

function draw() {
  const { me, screen, isLost } = session;
  const showsTabs = !!me && hasTabs(me);
  document.body.dataset.screen = screen;
  document.body.dataset.connection = isLost ? "lost" : "live";
  byId("loading").hidden = screen !== "loading";
  byId("panels").hidden = !showsTabs;
  if (showsTabs) drawPanels(me);
  else for (const [tab] of TABS) render(byId(tab));
  fill("top", me && header(me));
  fill("join", screen === "join" && joinForm(session));
  drawMining();
  fill("tabs", showsTabs && tabs(me));
  render(byId("banners"), banners(session));
  render(byId("notices"), notices.view());
}

/** Translates the text of join.html, and drops the messages in the previous language. */
function applyLanguage() {
  Object.assign(document.documentElement, { lang: language.code, dir: language.direction });
  document.title = tr("Quarry class");
  for (const [id, label] of LABELS) byId(id).setAttribute("aria-label", tr(label));
  render(
    byId("loading"),
    tr("Connecting to the class…"),
    " ",
    h("a", { href: "" }, tr("Try again")),
  );
  render(byId("language"), languageMenu(applyLanguage));
  notices.reset();
  actions.clear();
  update();
}

/** Stops the miner once no goal needs it. With tabs, the student can start it again. @param {Me} me */
function releaseMiner(me) {
  const isNeeded = !!task && needsMiner(me, task);
  if (me.lesson && miner.isOn && !isNeeded && (wasMinerNeeded || !hasTabs(me))) miner.turn(false);
  wasMinerNeeded = isNeeded;
}

function update() {
  const { me } = session;
  const caption = me?.lesson?.caption;
  const isInterrupted = me?.lesson?.reviewing || caption?.status;
  if (!isInterrupted || me?.node === null) task = (!isInterrupted && caption?.task) || null;
  const chain = me ? `${me.lesson?.name} ${me.node}` : "";
  if (chain !== shownChain) {
    // A task may need a chain on which nobody mines yet.
    if (shownChain && (!me || me.lesson)) miner.turn(false);
    finds.reset(!shownChain && !!me?.lesson && me.blocks_found > 0);
    shownChain = chain;
    for (const part of [notices, miner, form]) part.reset();
    actions.clear();
    // A task starts on the tab with which it begins.
    if (task && me?.node && hasTabs(me))
      currentTab = task.coins ? "wallet" : task.attacks ? "attack" : "mine";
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
    notices.update(me, task);
    finds.update(me);
    releaseMiner(me);
  }
  miner.update();
  if (caption?.step !== shownStep) {
    ballot.reset();
    scrollTo(0, 0);
  }
  shownStep = caption?.step;
  draw();
}

loadLanguage().then(() => {
  applyLanguage();
  session.start();
});
