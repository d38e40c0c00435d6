// The slider that moves the whole page to an earlier moment.

import { h, render } from "../common/dom.js";
import { SETTLE_SECONDS } from "../model/story.js";
import { clock } from "../common/words.js";

/** @typedef {import("../model/view.js").View} View */

const SLIDER_STEPS = 1000;
const MAX_MARKS = 30;

/** @param {HTMLElement} container @param {View} view */
export function drawScrubber(container, view) {
  const { model, story } = view;
  const start = Math.max(model.horizon, model.started === Infinity ? 0 : model.started);
  const span = Math.max(model.now - start, 0.001);
  /** @param {number} t */
  const position = (t) => Math.round(SLIDER_STEPS * Math.min(1, Math.max(0, (t - start) / span)));

  const { times } = model.partition;
  const splits = times.map((t, i) =>
    model.sides(t).length ? `M${position(times[i])} 5H${position(times[i + 1] ?? Infinity)}` : "",
  );
  // Of many reorgs, the deepest are marked.
  const reorgs = story.events.filter((event) => event.reorg && event.t >= start);
  reorgs
    .sort((a, b) => (b.reorg?.disconnected ?? 0) - (a.reorg?.disconnected ?? 0) || b.t - a.t)
    .splice(MAX_MARKS);
  const isLive = view.t === Infinity;
  const isRunning = view.connection === "live" && !view.isSaved;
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
      isLive ? (isRunning ? "Live" : "End") : view.isSaved ? "To the end" : "Back to now",
    ),
  );
  /** @type {HTMLInputElement} */ (container.querySelector("input")).valueAsNumber = position(
    view.t,
  );
}
