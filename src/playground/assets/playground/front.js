// The front page, which an address without a scenario opens.

import { h } from "../common/dom.js";
import { languageMenu, tr } from "../common/language.js";
import { forkPicture } from "../pictures/fork.js";
import { rewindIfDone, stored } from "./progress.js";

/** @param {{name: string, title: string}[]} lessons @param {() => void} redraw */
export function frontPage(lessons, redraw) {
  const all = lessons.map((lesson) => ({ ...lesson, ...stored(lesson) }));
  const open = all.filter(({ isDone }) => !isDone);
  const next = open.find(({ step }) => step > 1) ?? open.at(0);
  const isNew = all.every(({ step, isDone }) => step === 1 && !isDone);
  const node = { href: "manual/first-node.html" };
  const items = all.map(({ name, title, isDone }) =>
    h(
      "li",
      null,
      h("a", { href: `#scenario=${name}`, onclick: () => rewindIfDone(name) }, tr(title)),
      isDone && h("b", { role: "img", "aria-label": tr("Done!") }, " ✓"),
    ),
  );
  return [
    h("h1", { translate: "no" }, "Quarry"),
    h("p", null, tr("Learn how a proof-of-work blockchain works, by running one and breaking it.")),
    forkPicture([1, 2, 3, 4]),
    next
      ? h(
          "a.button.primary",
          { href: `#scenario=${next.name}` },
          isNew ? tr("Start the first lesson") : tr("Continue: {title}", { title: tr(next.title) }),
        )
      : h("a.button.primary", node, tr("Run a real node")),
    h("small.muted", null, tr("Eight lessons, about an hour in all. Nothing to install.")),
    h("ol", { "aria-label": tr("Lessons") }, items),
    h(
      "footer",
      null,
      h("a", { href: "#scenario=free-play" }, tr("Free play")),
      h("a", { href: "manual/index.html" }, tr("Read the manual")),
      next && h("a", node, tr("Run a real node")),
      languageMenu(redraw),
    ),
  ];
}
