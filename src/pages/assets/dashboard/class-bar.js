// The controls of the whole class.

import { download } from "../model/api.js";
import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { joinCode, joinUrl, qrCode } from "./invitation.js";
import { actionButton } from "../common/widgets.js";
import { count } from "../common/words.js";

/** @typedef {import("../model/view.js").View} View */

/**
 * A lesson needs the bar's space, so the header and the Class tab then take over its parts.
 * @param {View} view
 */
export const hasClassBar = (view) => view.classroom.isOwner && !view.model.caption.latest;

/** @param {View} view @param {import("../common/dom.js").Child} content */
export const invitationButton = (view, content) =>
  h(
    "button.invite",
    {
      key: "invite",
      "aria-label": tr("Show the QR code"),
      title: tr("Show the QR code"),
      onclick: () => view.classroom.showInvitation(true),
    },
    content,
  );

/** @param {View} view */
export function classControls(view) {
  const settings = view.model.class.latest;
  if (!view.hasAccess || !settings) return null;
  /** @param {"locked" | "paused" | "attacks"} name @param {string} on @param {string} off */
  const toggle = (name, on, off) =>
    actionButton(view, settings[name] ? off : on, { action: "class", [name]: !settings[name] });
  // Without a byte order mark, Excel does not read the names as UTF-8.
  const onclick = () =>
    download("class/export", "class.csv", "\ufeff").catch((error) => view.report(error));
  return h(
    "div.class-controls",
    null,
    toggle("locked", "Lock joining", "Unlock joining"),
    toggle("paused", "Pause the class", "Resume the class"),
    toggle("attacks", "Allow attacks", "Forbid attacks"),
    h("button.button", { disabled: view.connection !== "live", onclick }, "Export CSV"),
  );
}

/** @param {View} view */
export function attendance({ classroom: { students }, snapshot }) {
  const online = students.filter((student) => student.online).length;
  const mining = students.filter((student) => student.mining).length;
  return h(
    "div.attendance",
    null,
    h("span", null, `${count(students.length, "student")} · ${online} online · ${mining} mining`),
    snapshot.class?.locked && h("span.badge", null, "Locked"),
    snapshot.class?.paused && h("span.badge.warn", null, "Class paused"),
    snapshot.class?.attacks && h("span.badge.bad", null, "Attacks allowed"),
  );
}

/** @param {View} view */
export function classBar(view) {
  if (!view.hasAccess && !view.isSaved && view.model.class.latest)
    return [
      h("a.button.primary", { href: "join" }, "Join the class"),
      "Here you can only watch. `quarry network class dashboard` prints the teacher’s URL.",
    ];
  if (!hasClassBar(view)) return null;
  const { showsInvitation, modules } = view.classroom;
  return [
    !showsInvitation && [
      invitationButton(view, qrCode(modules) || "QR code"),
      h("p", null, h("span.muted", null, "Join at"), joinUrl(view)),
      h("p", null, h("span.muted", null, "Code"), joinCode(view)),
    ],
    h("div.class-state", { key: "state" }, attendance(view), classControls(view)),
  ];
}
