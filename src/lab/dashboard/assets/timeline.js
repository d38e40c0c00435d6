// The list of events, and the slider that moves the whole page to an earlier moment.

import { h, render } from "./dom.js";
import { dot, empty, icon } from "./widgets.js";
import { clock } from "./words.js";

/** @typedef {import("./view.js").View} View */

const MAX_ROWS = 80;
/** While an earlier moment is shown, this many later events stay in the list. */
const LATER_ROWS = 3;
/** A node reports its new tip just after the event that caused it. */
const SETTLE_SECONDS = 0.02;
const SLIDER_STEPS = 1000;
const MAX_MARKS = 30;

/** @param {View} view @param {import("./feed.js").Feed} feed */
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

/** @param {View} view @param {import("./feed.js").Feed} feed */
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

/** @param {HTMLElement} container @param {View} view */
export function drawScrubber(container, view) {
  const { model, story } = view;
  const start = Math.max(model.horizon, model.started === Infinity ? 0 : model.started);
  const span = Math.max(model.now - start, 0.001);
  /** @param {number} t */
  const position = (t) => Math.round(SLIDER_STEPS * Math.min(1, Math.max(0, (t - start) / span)));

  const { times, values } = model.partition;
  const splits = values.map((groups, i) =>
    groups.length ? `M${position(times[i])} 5H${position(times[i + 1] ?? Infinity)}` : "",
  );
  // Of many reorgs, the deepest are marked.
  const reorgs = story.events.filter((event) => event.reorg && event.t >= start);
  reorgs
    .sort((a, b) => (b.reorg?.disconnected ?? 0) - (a.reorg?.disconnected ?? 0) || b.t - a.t)
    .splice(MAX_MARKS);
  const isLive = view.t === Infinity;
  /** @param {Event} event */
  const oninput = (event) => {
    const value = /** @type {HTMLInputElement} */ (event.target).valueAsNumber;
    view.set({ t: value === SLIDER_STEPS ? Infinity : start + (span * value) / SLIDER_STEPS });
  };
  /**
   * Steps from event to event.
   * @param {KeyboardEvent} event
   */
  const onkeydown = (event) => {
    if (event.key !== "ArrowLeft" && event.key !== "ArrowRight") return;
    event.preventDefault();
    const moments = story.events.map(({ until }) => until + SETTLE_SECONDS).sort((a, b) => a - b);
    const t =
      event.key === "ArrowLeft"
        ? (moments.findLast((t) => t < view.t) ?? start)
        : moments.find((t) => t > view.t);
    view.set({ t: t ?? Infinity });
  };
  const time = clock(isLive ? model.now : view.t);
  render(
    container,
    h("time", null, time),
    h(
      "div.track",
      null,
      h(
        "svg",
        { viewBox: `0 0 ${SLIDER_STEPS} 10`, preserveAspectRatio: "none", "aria-hidden": "true" },
        h("path.rail", { d: `M0 5H${SLIDER_STEPS}` }),
        h("path.split", { d: splits.join("") }),
        h("path.reorg", { d: reorgs.map(({ t }) => `M${position(t)} 0V10`).join("") }),
      ),
      h("input", {
        type: "range",
        max: SLIDER_STEPS,
        "aria-label": "Time",
        "aria-valuetext": time,
        oninput,
        onkeydown,
      }),
    ),
    h("span.key.split", null, "split"),
    h("span.key.reorg", null, "reorg"),
    h(
      isLive ? "button.button" : "button.button.primary",
      { "aria-disabled": String(isLive), onclick: () => view.set({ t: Infinity }) },
      isLive ? (view.connection === "live" ? "Live" : "End") : "Back to now",
    ),
  );
  /** @type {HTMLInputElement} */ (container.querySelector("input")).valueAsNumber = position(
    view.t,
  );
}
