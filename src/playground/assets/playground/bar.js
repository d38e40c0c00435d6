// The bar above the dashboard: the state and the controls of the whole run. A lesson folds those into a menu.

import { byId, h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { lessonTools } from "../lessons/lesson-bar.js";
import { saveFile } from "../model/api.js";
import { saved_run } from "./simulator.js";

/** More than a log keeps. */
const ALL_RECORDS = 2 ** 31;

/** @param {import("./run.js").Run} run */
async function save(run) {
  const { records } = await run.send({ type: "records", position: "0", limit: ALL_RECORDS });
  const name = `quarry-${run.scenario.name ?? "run"}.html`;
  if (!records) return;
  const log = JSON.parse(records);
  // The log must end with its clock record.
  for (const [step, choice] of run.progress.choices)
    log.splice(-1, 0, { t: log.at(-1).t, type: "choice", step, choice });
  saveFile(new Blob([saved_run(JSON.stringify(log))], { type: "text/html" }), name);
}

/** @param {string} label @param {(() => unknown) | false | null} act */
export function button(label, act) {
  // The second click of a double click on Stop would start the run again.
  const onclick = (/** @type {MouseEvent} */ event) => event.detail < 2 && act && act();
  return h("button.button", { disabled: !act, onclick }, label);
}

/** @param {{target: Element}} event */
const closeMenu = ({ target }) => target.closest("button, a") && byId("menu").hidePopover();

/**
 * @param {import("./lab.js").Lab} lab
 * @param {import("../model/view.js").View | undefined} view
 * @param {() => void} edit
 */
export function bar(lab, view, edit) {
  const { run, starting } = lab;
  const failure = lab.refusal ?? run?.failure;
  const isRunning = starting || (run && !run.isStopped);
  const last = run?.scenario ?? lab.wanted;
  const title = view?.lessons?.lessons.find(({ name }) => name === run?.scenario.name)?.title;
  const saveRun = run && !run.isClosed && (() => save(run));
  const about = h(
    "span.about",
    null,
    tr("These nodes are simulated in your browser."),
    " ",
    h("a", { href: "manual/playground.html#real-nodes", target: "_blank" }, tr("Get real nodes")),
  );
  const controls = [
    button(tr("Free play"), () => lab.openBuiltIn("free-play")),
    button(tr("Edit or share"), edit),
    button(tr("Save the run"), saveRun),
    isRunning
      ? button(tr("Stop"), () => lab.stop())
      : button(tr("Run again"), last && (() => lab.open(last))),
  ];
  const menu = run && view?.isLessonView && [
    h("button.button", { popovertarget: "menu" }, tr("Menu")),
    h(
      "nav.card",
      { id: "menu", popover: true, onclick: closeMenu },
      lessonTools(view),
      button(tr("Restart"), () => lab.restart()),
      controls,
      about,
    ),
  ];
  return [
    h("a.name", { href: "#", translate: "no" }, "Quarry"),
    menu ? h("span.title", null, title && tr(title)) : about,
    h(
      "span.state",
      { role: "status" },
      run && !run.scenario.name && h("span.badge", null, tr("Edited scenario")),
      h("span.reminder", null, button(tr("Save the run to hand it in."), saveRun)),
      starting && h("span.badge", null, tr("Starting")),
      lab.isResuming && h("span.badge", null, tr("Returning to your step…")),
      !starting && run?.isStopped && h("span.badge.warn", null, tr("The run has stopped.")),
    ),
    h("span.controls", { key: menu ? "menu" : "all" }, menu || controls),
    failure && h("p.refusal", { role: "alert" }, failure.error),
    !run && !starting && h("a", { href: "#scenario=hashing" }, tr("Go to the first lesson")),
  ];
}
