// Switches between the lesson view and the full dashboard.

import { byId, h, render } from "../common/dom.js";
import { language, tr, trLater } from "../common/language.js";
import { transport } from "../common/transport.js";

/** @typedef {import("../model/view.js").View} View */

const STORAGE_KEY = "view";

/** The labels of the regions that are translated, by their IDs. */
const REGIONS = {
  lesson: trLater("Lesson"),
  "lesson-list": trLater("List of lessons"),
  "lesson-panel": trLater("Illustration"),
  question: trLater("Question"),
  invitation: trLater("Join the class"),
};

/** @param {View} view */
export function restoreView(view) {
  try {
    view.prefersDashboard = sessionStorage.getItem(STORAGE_KEY) === "dashboard";
  } catch {
    // Without storage, every visit starts in the lesson view.
  }
}

/** @param {View} view */
export function toggleView(view) {
  view.set({ prefersDashboard: !view.prefersDashboard });
  try {
    sessionStorage.setItem(STORAGE_KEY, view.prefersDashboard ? "dashboard" : "lesson");
  } catch {
    // The choice then lasts until a reload.
  }
}

/** @param {View} view */
export const viewButton = (view) =>
  h(
    "button.button",
    { key: "view", onclick: () => toggleView(view) },
    view.isLessonView ? tr("Dashboard (D)") : "Lesson view (D)",
  );

/** Gives the document the layout and the language of the present view. @param {View} view */
export function applyView({ isLessonView }) {
  const name = isLessonView ? "lesson" : "dashboard";
  if (document.body.dataset.view === name && byId("lesson").lang === language.code) return;
  document.body.dataset.view = name;
  if (!transport.isLocal) document.title = isLessonView ? tr("Quarry lesson") : "Quarry lab";
  const translated = { lang: language.code, dir: language.direction };
  Object.assign(document.documentElement, isLessonView ? translated : { lang: "en", dir: "ltr" });
  Object.assign(byId("notice"), translated);
  for (const [id, label] of Object.entries(REGIONS))
    Object.assign(byId(id), translated).setAttribute("aria-label", tr(label));
  render(byId("toast"));
}
