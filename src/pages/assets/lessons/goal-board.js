// Which student is at which goal of a task.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { nameList } from "./names.js";
import { goalLabel, goalNames, progressOf } from "./task.js";

/** More names would not fit a projector at a legible size. */
const MAX_NAMES = 32;
/** A board with no more names and rows together is drawn larger. */
const MAX_LARGE_ENTRIES = 10;

/**
 * Returns null unless students do the task.
 * @param {import("../model/view.js").View} view
 * @param {import("../model/records.js").CaptionRecord} caption
 */
export function goalBoard(view, caption) {
  const { students, records } = progressOf(view, caption);
  if (!caption.task || !students.length) return null;
  const names = [...goalNames(caption.task), tr("Done!")];
  const groups = names.map((_, met) =>
    students.filter(({ node }) => (records.get(node)?.met ?? 0) === met),
  );
  // The largest groups give up names first, so that the few who need help stay listed.
  let limit = MAX_NAMES;
  while (groups.flatMap((group) => group.slice(0, limit)).length > MAX_NAMES) limit--;
  const isFew = students.length + names.length <= MAX_LARGE_ENTRIES;
  const rows = groups.map((group, i) =>
    h(
      "li",
      { style: { "--fill": `${(100 * group.length) / students.length}%` } },
      h("h3", null, goalLabel(names[i], i, i === names.length - 1)),
      h("strong", null, group.length),
      nameList(view, group, limit),
    ),
  );
  return h(
    "div.lp",
    { key: "goals", "data-show": "goals" },
    h("ol.goal-board", { "data-few": isFew }, rows),
  );
}
