// The list of events. A click on an event moves the whole page to its moment.

import { h } from "../common/dom.js";
import { SETTLE_SECONDS } from "../model/story.js";
import { dot, empty, icon } from "../common/widgets.js";
import { clock } from "../common/words.js";

/** @typedef {import("../model/view.js").View} View */

const MAX_ROWS = 80;
/** While an earlier moment is shown, this many later events stay in the list. */
const LATER_ROWS = 3;

/** @param {View} view @param {import("../model/feed.js").Feed} feed */
function historyButton(view, feed) {
  if (!feed.live.isPartial) return null;
  const onclick = () => {
    feed.loadHistory();
    view.page.redraw();
  };
  return h(
    "button.button",
    {
      title: "The tree, the charts and the events show only the latest part of the run.",
      "aria-disabled": String(feed.isLoadingHistory),
      onclick,
    },
    feed.isLoadingHistory ? "Loading history…" : "Load history",
  );
}

/** @param {View} view @param {import("../model/feed.js").Feed} feed */
export function eventList(view, feed) {
  const events = view.story.events.filter(
    (event) => event.t >= view.model.horizon && (view.showsBlockEvents || event.kind !== "block"),
  );
  const end = events.findLastIndex((event) => event.t <= view.t) + 1 + LATER_ROWS;
  const rows = events
    .slice(0, end)
    .slice(-MAX_ROWS)
    .reverse()
    .map((event) => {
      const onclick = () => {
        view.set({ t: event.until + SETTLE_SECONDS });
        if (event.subject) view.show(event.subject);
      };
      return h(
        "li",
        { key: event.id, "data-kind": event.kind, class: event.t > view.t && "later" },
        h(
          "button",
          { onclick, title: "Show this moment", tabindex: -1 },
          h("time", null, clock(event.t)),
          event.kind === "block" ? dot(view.model.color(event.nodes[0])) : icon(event.kind),
          h("span", null, event.text),
        ),
      );
    });
  const onchange = () => view.set({ showsBlockEvents: !view.showsBlockEvents });
  const filter = h(
    "label.muted",
    null,
    h("input", { type: "checkbox", checked: view.showsBlockEvents, onchange }),
    "Blocks",
  );
  return [
    h("div.card-title", null, h("h2", null, "Events"), historyButton(view, feed), filter),
    rows.length
      ? h("ol", { tabindex: 0, "aria-label": "Events, newest first", onkeydown: moveFocus }, rows)
      : empty("Nothing has happened yet."),
  ];
}

/**
 * Moves between the rows with the arrow keys, so that Tab passes the list in one step.
 * @param {KeyboardEvent} event
 */
function moveFocus(event) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;
  event.preventDefault();
  const rows = [.../** @type {HTMLElement} */ (event.currentTarget).querySelectorAll("button")];
  rows[rows.indexOf(/** @type {HTMLButtonElement} */ (event.target)) + step]?.focus();
}
