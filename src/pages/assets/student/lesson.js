// The step that the teacher is showing: its caption, its question or task, and its picture.

import { h } from "../common/dom.js";
import { tr, trLater } from "../common/language.js";
import { coins, labelled, shortened } from "../pictures/parts.js";
import { PICTURES, picture } from "../pictures/pictures.js";
import { resolutionView } from "./question.js";
import { queueView, showsQueue } from "./queue.js";
import { taskView } from "./task.js";
import { nameOf } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Lesson} Lesson
 * @typedef {import("./api.js").Task} Task
 * @typedef {import("./task.js").Page & {ballot: import("./question.js").Ballot, redraw: () => void}} Page
 */

/** The lab's own captions are written for the teacher. */
const STATUSES = {
  pending: trLater("The next step is on its way…"),
  differs: trLater("The lesson is waiting for the teacher."),
  stopped: trLater("The lesson is waiting for the teacher."),
  restarting: trLater("The lesson is starting…"),
};

/** The student's own coins, key and signature. @param {Me} me @param {Lesson} lesson @param {import("../pictures/parts.js").Host} host */
function ownPictures({ address, balance }, { own }, host) {
  if (own)
    return [
      ["coins", tr("Your coins")],
      ["key", tr("Your key")],
      ["signature", tr("Your signature")],
    ].map(([show, title]) => [h("h3", null, title), picture(show, [own], host)]);
  if (!address || !balance) return null;
  const total = (Number(balance.confirmed) + Number(balance.pending)).toFixed(8);
  return h(
    "div.pic-card",
    null,
    labelled("address", tr("Your address"), shortened(address)),
    labelled("coins", tr("Your coins"), h("strong", null, coins(total))),
  );
}

/** @param {Me} me @param {Lesson} lesson @param {Task | null} task @param {() => void} redraw */
function illustration(me, lesson, task, redraw) {
  const show = lesson.caption?.show ?? "";
  const isOwn = !!task && task.learner !== null;
  const host = {
    name: (/** @type {number} */ node) => nameOf(me, node),
    nodes: me.nodes.filter(({ student }) => !student).map(({ node }) => node),
    ownName: me.name,
    step: `${lesson.name} ${lesson.caption?.step}`,
    redraw,
  };
  if (showsQueue(show))
    return queueView(me, isOwn ? me.mempool.payments : lesson.mempool, isOwn || show === "mempool");
  if (isOwn && show === "signature") return ownPictures(me, lesson, host);
  return PICTURES.has(show) && picture(show, lesson.inspections, host);
}

/** @param {Me} me @param {Lesson} lesson @param {Task | null} task The task to show. @param {Page} page */
export function lessonView(me, lesson, task, page) {
  const { step, steps = 0, status } = lesson.caption ?? {};
  const caption = status ? null : lesson.caption;
  return [
    h(
      "p.step",
      null,
      h("span", null, tr(lesson.title)),
      !!step && h("span", null, tr("{step} of {steps}", { step, steps })),
    ),
    lesson.reviewing &&
      h("p.muted", { id: "reviewing" }, tr("The teacher has gone back to this step.")),
    caption?.resolution && resolutionView(caption.resolution, lesson.previous_choice),
    h(
      "div.caption",
      { "aria-live": "polite", "data-status": status },
      h("h2", null, tr(caption?.title ?? STATUSES[status ?? "restarting"])),
      caption && h("p", null, tr(caption.text)),
    ),
    caption && page.ballot.view(lesson),
    task && taskView(me, task, showsQueue(caption?.show), page),
    caption && h("div", { id: "inspection" }, illustration(me, lesson, task, page.redraw)),
    (step === 1 || me.node !== null) &&
      Number(me.class_balance) > 0 &&
      h(
        "p.safe",
        null,
        tr("This lesson has its own coins. Your class balance of {coins} is safe.", {
          coins: coins(me.class_balance),
        }),
      ),
  ];
}
