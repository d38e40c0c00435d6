// The table of the students, and the teacher's controls for each of them.

import { attendance, classControls, hasClassBar } from "./class-bar.js";
import { h } from "../common/dom.js";
import { actionButton, actionForm, empty, nodeChip, table } from "../common/widgets.js";
import { amount } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").Student} Student
 */

const TITLES = ["Node", "Student", "State", "Mining", "Coins", "Blocks", "Payments", "Tasks", ""];
const RELEASE_HINT =
  "For a lost phone: the next student to join with this name gets the node and its coins.";

/** The name of the student whose controls are open. */
let managed = "";
/** The name of the student whose removal waits for a confirmation. */
let removing = "";

/** @param {View} view @param {Student} student */
export function studentControls(view, { name, node, may_mine, away, released }) {
  /** @param {string} chosen */
  const confirm = (chosen) => {
    removing = chosen;
    view.page.redraw();
  };
  const target = { action: "student", student: name };
  const disabled = !view.canControl;
  if (removing === name) {
    const onclick = () => {
      confirm("");
      view.act({ ...target, remove: true });
    };
    // Cancel takes the place of Remove, so that it keeps the focus and a double click is harmless.
    return h(
      "div.controls",
      null,
      h("p", null, "The student loses their node and their coins. This cannot be undone."),
      h("button.button.danger", { key: "confirm", disabled, onclick }, `Remove ${name}`),
      h("button.button", { key: "remove", onclick: () => confirm("") }, "Cancel"),
    );
  }
  return h(
    "div.controls",
    null,
    actionForm(
      view,
      "Rename",
      (values) => ({ ...target, name: values.name }),
      h("input.name", {
        key: name,
        name: "name",
        value: name,
        required: true,
        "aria-label": "Name",
      }),
    ),
    actionButton(view, may_mine ? "Stop mining" : "Allow mining", { ...target, mining: !may_mine }),
    away && actionButton(view, "Bring back", { action: "return", node }),
    !released &&
      h(
        "span",
        { title: RELEASE_HINT },
        actionButton(view, "Release", { ...target, release: true }),
      ),
    h("button.button", { key: "remove", disabled, onclick: () => confirm(name) }, "Remove"),
  );
}

/** @param {Student} student */
function presence({ released, away, online, waiting }) {
  if (waiting && online) return h("span.badge.bad", null, "disputed");
  if (waiting) return h("span.badge.warn", null, "waiting");
  if (released) return h("span.badge.warn", { title: RELEASE_HINT }, "released");
  if (away) return h("span.badge.warn", null, "left the network");
  return online ? h("span.badge.good", null, "online") : h("span.badge", null, "offline");
}

/** @param {Student} student */
function miningState({ may_mine, fast, mining }) {
  if (!may_mine) return h("span.badge.warn", null, "stopped");
  if (fast) return h("span.badge.bad", null, "too fast");
  return mining ? h("span.badge.good", null, "mining") : h("span.muted", null, "no");
}

/** @param {View} view @param {Student} student */
function rows(view, student) {
  const { name, node, tasks } = student;
  const isOpen = view.hasAccess && managed === name;
  const onclick = () => {
    [managed, removing] = [isOpen ? "" : name, ""];
    view.page.redraw();
  };
  const cells = [
    node ?? "–",
    node && view.snapshot.byNumber.get(node)?.name === name
      ? nodeChip(view, node)
      : h("bdi", null, name),
    presence(student),
    miningState(student),
    amount(student.balance),
    student.blocks,
    h(
      "span",
      { title: "Sent / received" },
      `${student.payments_sent} / ${student.payments_received}`,
    ),
    h("span", { title: tasks.map(({ title }) => title).join("\n") }, tasks.length),
    view.hasAccess &&
      h(
        "button.opener",
        { "aria-label": `Manage ${name}`, "aria-expanded": String(isOpen), onclick },
        "Manage",
      ),
  ];
  return [
    h(
      "tr",
      { key: `student ${name}`, "data-student": name },
      cells.map((cell) => h("td", null, cell)),
    ),
    isOpen &&
      h(
        "tr.managed",
        { key: `controls ${name}` },
        h("td", { colspan: TITLES.length }, studentControls(view, student)),
      ),
  ];
}

/** @param {View} view */
export function roster(view) {
  const { students } = view.classroom;
  const body = students.map((student) => rows(view, student));
  return [
    !hasClassBar(view) && h("div.class-state", null, attendance(view), classControls(view)),
    body.length ? table("table.roster", TITLES, body) : empty("Students appear here as they join."),
  ];
}
