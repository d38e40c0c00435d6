// The bar above the dashboard: what the playground is, and the controls of the whole run.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { saveFile } from "../model/api.js";
import { saved_run } from "./simulator.js";

/** More than a log keeps. */
const ALL_RECORDS = 2 ** 31;

/** @param {import("./run.js").Run} run */
async function save(run) {
  const { records } = await run.send({ type: "records", position: "0", limit: ALL_RECORDS });
  const name = `quarry-${run.scenario.name ?? "run"}.html`;
  if (records) saveFile(new Blob([saved_run(records)], { type: "text/html" }), name);
}

/** @param {string} label @param {(() => unknown) | false | null} act */
export function button(label, act) {
  // The second click of a double click on Stop would start the run again.
  const onclick = (/** @type {MouseEvent} */ event) => event.detail < 2 && act && act();
  return h("button.button", { disabled: !act, onclick }, label);
}

/** @param {import("./lab.js").Lab} lab @param {() => void} edit */
export function bar(lab, edit) {
  const { run, starting } = lab;
  const failure = lab.refusal ?? run?.failure;
  const isRunning = starting || (run && !run.isStopped);
  const last = run?.scenario ?? lab.wanted;
  return [
    h(
      "span.about",
      null,
      tr("These nodes are simulated in your browser."),
      " ",
      h("a", { href: "manual/playground.html#real-nodes", target: "_blank" }, tr("Get real nodes")),
    ),
    h(
      "span.state",
      { role: "status" },
      run && !run.scenario.name && h("span.badge", null, tr("Edited scenario")),
      h("span.badge.warn.reminder", null, tr("Save the run to hand it in.")),
      starting && h("span.badge", null, tr("Starting")),
      !starting && run?.isStopped && h("span.badge.warn", null, tr("The run has stopped.")),
    ),
    h(
      "span.controls",
      null,
      button(tr("Free play"), () => lab.openBuiltIn("free-play")),
      button(tr("Edit or share"), edit),
      button(tr("Save the run"), run && !run.isClosed && (() => save(run))),
      isRunning
        ? button(tr("Stop"), () => lab.stop())
        : button(tr("Run again"), last && (() => lab.open(last))),
    ),
    failure && h("p.refusal", { role: "alert" }, failure.error),
    !run && !starting && h("a", { href: "./" }, tr("Go to the first lesson")),
  ];
}
