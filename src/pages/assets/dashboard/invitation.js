// The address, the code and the QR code with which students join the class.

import { h } from "../common/dom.js";
import { icon } from "../common/widgets.js";
import { tr, trCount } from "../common/language.js";

/** @typedef {import("../model/view.js").View} View */

/** The white margin that a scanner needs, in modules (ISO/IEC 18004). */
const QUIET_ZONE = 4;
const MAX_NAMES = 12;

/** @param {string[]} modules */
export function qrCode(modules) {
  const size = modules.length + 2 * QUIET_ZONE;
  const runs = modules.flatMap((row, y) =>
    [...row.matchAll(/1+/g)].map(
      ({ index, 0: { length } }) =>
        `M${index + QUIET_ZONE} ${y + QUIET_ZONE}h${length}v1h-${length}z`,
    ),
  );
  return (
    modules.length > 0 &&
    h(
      "svg.qr",
      { viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": tr("QR code") },
      h("rect", { width: size, height: size }),
      h("path", { d: runs.join("") }),
    )
  );
}

/** @param {View} view */
export const joinUrl = ({ classroom }) =>
  h(
    "strong.join-url",
    { dir: "ltr" },
    // A browser adds "http://" by itself. A long address wraps before its port or its path.
    classroom.status?.url
      ?.replace(/^http:\/\//, "")
      .split(/(?=:\d|\/join)/)
      .map((part) => [part, h("wbr")]),
  );

/** @param {View} view */
export const joinCode = ({ classroom }) => h("strong.join-code", null, classroom.status?.code);

/** @param {View} view */
export function invitation(view) {
  const { status, students, modules } = view.classroom;
  const state = [
    students.length
      ? trCount("{count} students have joined.", "{count} student has joined.", students.length)
      : tr("Nobody has joined yet."),
  ];
  if (status?.locked) state.push(tr("Joining is locked."));
  else if (status && students.length >= status.size) state.push(tr("The class is full."));
  if (students.some(({ online }) => !online)) state.push(tr("To get back in, use the same name."));
  const names = students.slice(-MAX_NAMES).reverse();
  return [
    qrCode(modules),
    h(
      "div.instructions",
      null,
      h("h2", null, tr("Scan to join")),
      h("p", null, h("span.muted", null, tr("or open")), joinUrl(view)),
      h("p", null, h("span.muted", null, tr("and enter the code")), joinCode(view)),
      h("p.joined", { "aria-live": "polite" }, state.join(" ")),
      h(
        "ul.chips",
        null,
        names.map(({ name }) => h("li.badge", { key: name }, h("bdi", null, name))),
      ),
    ),
    h(
      "button.close",
      { "aria-label": tr("Hide the QR code"), onclick: () => view.classroom.showInvitation(false) },
      icon("close"),
    ),
  ];
}
