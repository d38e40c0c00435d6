// Says why a request has failed, in the student's language. The lab's own sentences are English.

import { language, tr, trLater } from "../common/language.js";
import { labSentence } from "../common/widgets.js";
import { codeOf, LOST, messageOf } from "./api.js";

/** By the lab's codes. The join form has its own advice for the others. @type {Record<string, string>} */
const SENTENCES = {
  [LOST]: trLater("The class cannot be reached."),
  full: trLater("There is no seat for you yet. Ask the teacher."),
  bad_name: trLater(
    "That name cannot be used. Choose a short one, with letters and without a comma.",
  ),
  replaced: trLater(
    "Another browser has signed in under your name. If that was not you, tell the teacher.",
  ),
  forbidden: trLater("The teacher has not allowed that."),
  paused: trLater("The teacher has paused the class. Nobody can pay or mine."),
  no_node: trLater("Your node is starting. This takes a few seconds."),
  mining_stopped: trLater("The teacher has stopped your mining."),
  too_fast: trLater("That was too fast. Try again in a moment."),
  closed: trLater("That question is closed."),
};

/** @param {unknown} error @returns {import("../common/dom.js").Child} */
export function explain(error) {
  if (language.code === "en") return messageOf(error);
  return [
    tr(SENTENCES[codeOf(error)] ?? trLater("That did not work. Try again, or ask the teacher.")),
    labSentence(messageOf(error)),
  ];
}
