// What needs the teacher's attention: claims of seats, a shared address and a miner that is too fast.

import { h } from "../common/dom.js";
import { icon } from "../common/widgets.js";
import { tr, trCount } from "../common/language.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../common/dom.js").Child} Child
 */

/** @param {string} kind @param {"info" | "warning"} level @param {Child} text @param {Child[]} buttons */
const notice = (kind, level, text, ...buttons) =>
  h(
    `div.card.${level}`,
    { key: kind, "data-kind": kind },
    icon(level),
    h("p", null, text),
    buttons,
  );

/**
 * Unlike an `actionButton`, it also works while the page shows an earlier moment.
 * @param {View} view
 * @param {string} label
 * @param {Parameters<View["act"]>[0]} action
 */
const button = (view, label, action, style = ".primary") =>
  h(
    `button.button${style}`,
    { key: label, disabled: view.connection !== "live", onclick: () => view.act(action) },
    label,
  );

/**
 * Leaves out no name, so that the class can check each one.
 * @param {string} title
 * @param {{name: string}[]} students
 */
const rollCall = (title, students) =>
  students.length > 0 && [
    h("strong", null, `${title}: `),
    students.map(({ name }, i) => [i > 0 && ", ", h("bdi", null, name)]),
    ". ",
  ];

/** @param {View} view */
function returnNotice(view) {
  const { classroom } = view;
  const { students, returned } = classroom;
  const isOpen = classroom.status?.readmitting;
  const waiting = students.filter((student) => student.waiting && !student.online);
  if (!isOpen && !waiting.length && !returned.length) return null;
  return notice(
    "return",
    "info",
    [
      isOpen && [tr("The seats of offline students are open."), " "],
      rollCall(tr("Waiting to get back in"), waiting),
      rollCall(tr("Back in a new browser"), returned),
    ],
    waiting.length > 0 && button(view, tr("Let them back in"), { action: "class", readmit: true }),
    isOpen
      ? button(view, tr("Close the seats"), { action: "class", readmit: false }, "")
      : returned.length > 0 &&
          h("button.button", { onclick: () => classroom.dismissReturned() }, tr("Dismiss")),
  );
}

/** @param {View} view */
function disputeNotice(view) {
  const disputed = view.classroom.students.filter((student) => student.waiting && student.online);
  if (!disputed.length) return null;
  return notice(
    "dispute",
    "warning",
    [
      rollCall(tr("A second browser asks for a seat in use"), disputed),
      tr("Release the seat only if its owner is the one who waits."),
    ],
    disputed.map(({ name }) =>
      button(
        view,
        tr("Release {name}", { name }),
        { action: "student", student: name, release: true },
        "",
      ),
    ),
  );
}

/** @param {View} view */
function addressNotice(view) {
  const address = view.classroom.status?.limited_address;
  if (!address) return null;
  return notice(
    "address",
    "info",
    [
      h("strong", null, tr("Students at {address} were turned away.", { address }), " "),
      tr("If the room shares that address, lift the limit per address."),
    ],
    button(view, tr("Lift the limit"), { action: "class", limit_addresses: false }),
  );
}

/** @param {View} view */
function fastNotice(view) {
  const fast = view.classroom.students.filter((student) => student.fast && student.may_mine);
  if (!fast.length) return null;
  const names = fast.map(({ name }) => name).join(", ");
  const stop = { action: "student", mining: false };
  return notice(
    "fast",
    "warning",
    [
      h(
        "strong",
        null,
        trCount(
          "A 51% attack? {names} mine far faster than a browser may.",
          "A 51% attack? {names} mines far faster than a browser may.",
          fast.length,
          { names },
        ),
        " ",
      ),
      tr("A miner with most of the hash rate can rewrite the chain and undo payments."),
    ],
    fast.map(({ name }) =>
      button(view, tr("Stop {name}’s mining", { name }), { ...stop, student: name }, ".danger"),
    ),
  );
}

/** @param {View} view */
export const classNotices = (view) =>
  view.hasAccess && [
    disputeNotice(view),
    returnNotice(view),
    addressNotice(view),
    fastNotice(view),
  ];
