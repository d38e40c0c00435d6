// A chain with a branch of one block beside it.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";

const SPACING = 50;

/** @param {number[]} heights Those of the chain. The branch builds on the first. */
export function forkPicture(heights) {
  /** @param {string} selector @param {number} column @param {number} y */
  const block = (selector, column, y) =>
    h(
      selector,
      { transform: `translate(${2 + column * SPACING} ${y})` },
      h("rect", { width: 34, height: 22, rx: 4 }),
      h("text", { x: 17, y: 16 }, heights[column]),
    );
  const width = heights.length * SPACING - 12;
  return h(
    "svg.pic-fork",
    { viewBox: `0 0 ${width} 56`, role: "img", "aria-label": tr("A chain with a short branch") },
    h("path", { d: `M19 13H${width - 19}M19 13V43H${SPACING + 19}` }),
    heights.map((_, column) => block("g", column, 2)),
    block("g.beside", 1, 32),
  );
}
