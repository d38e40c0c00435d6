// Gives the most prominent place of the page to the invitation, a lesson's panel or the details.

import { byId, renderOrHide } from "../common/dom.js";
import { invitation } from "../dashboard/invitation.js";
import { goalBoard } from "./goal-board.js";
import { illustrated } from "./lesson.js";
import { lessonPanel } from "./lesson-panels.js";
import { questionCard } from "./question.js";

/**
 * Returns the name of a layout in page.css.
 * @param {import("../model/view.js").View} view
 * @param {import("../model/records.js").Show | undefined} show
 */
function layoutOf(view, show) {
  if (view.classroom.showsInvitation) return "tall";
  if (view.isEnlarged) return "details";
  if (!show) return "";
  // A lesson about forks needs the tree and the network at their full size.
  if (show === "balances") return "corner";
  // A task needs the network and the forms in view, unless its panel has the controls.
  return view.caption?.task && view.hasAccess && show !== "difficulty" ? "task" : "tall";
}

/**
 * Returns true if the stage is in use, which leaves no space for the card of the events.
 * @param {import("../model/view.js").View} view
 */
export function drawStage(view) {
  const isInviting = view.classroom.showsInvitation;
  let show = isInviting || view.isEnlarged ? undefined : illustrated(view)?.show;
  // The dashboard has its own tree and graph.
  if (show === "branches" || show === "network") show = "balances";
  const layout = layoutOf(view, show);
  renderOrHide(byId("invitation"), isInviting && invitation(view));
  renderOrHide(byId("lesson-panel"), show && lessonPanel(view, show));
  const details = view.subject ? "open" : "closed";
  Object.assign(byId("main").dataset, { layout, details, panel: show ?? "" });
  byId("question").hidden = true;
  byId("events").hidden = layout !== "";
  return layout !== "";
}

/** @param {import("../model/view.js").View} view */
export function drawLessonStage(view) {
  const isInviting = view.classroom.showsInvitation;
  const caption = isInviting ? undefined : illustrated(view);
  renderOrHide(byId("invitation"), isInviting && invitation(view));
  renderOrHide(
    byId("lesson-panel"),
    caption && (goalBoard(view, caption) ?? lessonPanel(view, caption.show ?? "branches")),
  );
  renderOrHide(byId("question"), caption && view.caption && questionCard(view, view.caption));
}
