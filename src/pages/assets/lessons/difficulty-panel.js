// The block interval and the difficulty over time, with a mark at each change of the hash rate.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { clock } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {[t: number, value: number]} Point
 */

/** The charts span between these multiples of the block time. */
const MIN_SPAN = 60;
const MAX_SPAN = 600;
/** Fewer blocks make the mean noisy, and more make it lag behind a change. */
const MEAN_BLOCKS = 12;
/** The interval's axis ends at this multiple of the block time. */
const INTERVAL_RANGE = 3;
/** The buttons stay in this range of the hash rate, in which the chain keeps moving. */
const MIN_FACTOR = 0.25;
const MAX_FACTOR = 8;

/** @param {number} factor */
const times = (factor) => `${Number(factor.toFixed(2))}×`;

/** @param {number} seconds */
const duration = (seconds) =>
  seconds < 120
    ? tr("{number} s", { number: Number(seconds.toPrecision(2)) })
    : tr("{number} min", { number: Number((seconds / 60).toPrecision(2)) });

/**
 * Returns the interval before each block of the best chain, their running mean and the difficulty.
 * @param {View} view
 */
function measure({ model, snapshot }) {
  const chain = [...snapshot.best].filter(({ t }) => t >= model.started).reverse();
  /** @type {Point[]} */
  const intervals = chain.slice(1).map(({ t }, i) => [t, Math.max(0, t - chain[i].t)]);
  /** @type {Point[]} */
  const means = intervals.map(([t], i) => {
    const first = Math.max(0, i + 1 - MEAN_BLOCKS);
    return [t, (t - chain[first].t) / (i + 1 - first)];
  });
  /** @type {Point[]} */
  const difficulties = [];
  for (const block of chain) {
    const difficulty = model.difficulty(block);
    if (difficulty !== null) difficulties.push([block.t, difficulty]);
  }
  return { intervals, means, difficulties };
}

/** Whether the lab's miners, and no others, all work on one chain. @param {View["snapshot"]} snapshot */
const isHashRateKnown = ({ model, mining, nodes, parts, best }) =>
  mining &&
  parts.length === 1 &&
  nodes.every((node) => node.isStudent || (node.state === "up" && !node.isAttacker)) &&
  ![...best].slice(0, MEAN_BLOCKS).some(({ miner }) => model.isStudent(miner ?? 0));

/** @param {View} view @param {number} factor The present hash rate. */
function controls(view, factor) {
  /** @param {string} label @param {number} by */
  const button = (label, by) => {
    const isTooFar = by > 1 ? factor * by > MAX_FACTOR : factor * by < MIN_FACTOR;
    const onclick = () => view.act({ action: "hash_rate", factor: by });
    return h(
      "button.button",
      { type: "button", disabled: !view.canControl || isTooFar, onclick },
      label,
    );
  };
  return h(
    "div.task-buttons",
    null,
    tr("Hash rate:"),
    button(tr("Double"), 2),
    button(tr("Halve"), 0.5),
  );
}

/** @param {View} view @param {string} show "intervals" leaves the difficulty out. */
export function difficultyLessonPanel(view, show) {
  const { model } = view;
  const target = model.lab?.block_time ?? 1;
  const now = Math.min(view.t, model.now);
  const start = Math.max(Math.min(model.started, now), now - MAX_SPAN * target);
  const span = Math.max(now - start, MIN_SPAN * target);
  const { intervals, means, difficulties } = measure(view);
  /** @param {number} t */
  const factorAt = (t) => model.hashRate.at(t) ?? 1;
  const changes = model.hashRate.times.filter((t) => t > start && t <= now);
  /** @type {Point[]} */
  const rates = [start, ...changes].flatMap((t, i) => [
    [t, factorAt(t)],
    [changes[i] ?? now, factorAt(t)],
  ]);

  // An average of few blocks is mostly luck, and one of many lags behind a change.
  const showsExpected = show === "difficulty" && isHashRateKnown(view.snapshot);
  /** @type {Point[]} */
  const expected = [...difficulties.map(([t]) => t), ...changes]
    .filter((t) => t >= start)
    .sort((a, b) => a - b)
    .map((t) => [t, (target * (difficulties.findLast(([at]) => at <= t)?.[1] ?? 1)) / factorAt(t)]);
  const curve = showsExpected ? expected : means;

  /** @param {number} t */
  const x = (t) => ((100 * (t - start)) / span).toFixed(2);
  /** @param {Point[]} points */
  const visible = (points) => points.filter(([t]) => t >= start);
  /** @param {Point[]} points @param {number} top */
  const place = (points, top) =>
    visible(points).map(
      ([t, value]) => `${x(t)} ${(100 - 100 * Math.min(1, value / top)).toFixed(2)}`,
    );
  /** @param {Point[]} points @param {number} top */
  const line = (points, top) =>
    place(points, top)
      .map((point, i) => `${i ? "L" : "M"}${point}`)
      .join("");
  /** @param {string[]} ticks From the top down. @param {import("../common/dom.js").Child[]} paths */
  const plot = (ticks, ...paths) =>
    h(
      "div.lp-plot",
      null,
      h(
        "div.lp-ticks",
        null,
        ticks.map((tick) => h("span", null, tick)),
      ),
      h(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
        h("path.change", { d: changes.map((t) => `M${x(t)} 0V100`).join("") }),
        paths,
      ),
    );
  /** @param {string} title @param {string} value @param {string} legend */
  const heading = (title, value, legend) =>
    h("figcaption", null, h("h3", null, title), h("strong", null, value), h("small", null, legend));

  const slowest = INTERVAL_RANGE * target;
  const highest = Math.max(...visible([...difficulties, ...rates]).map(([, value]) => value));
  const top = 3 * Math.ceil((1.1 * highest) / 3);
  const [mean, difficulty] = [curve.at(-1)?.[1], difficulties.at(-1)?.[1]];
  const marks = changes.map((t, i) => {
    // A label gives way to the next one where the two would overlap.
    const hasSpace = (changes[i + 1] ?? Infinity) - t > span / 16;
    return hasSpace && h("span", { style: { left: `${x(t)}%` } }, times(factorAt(t)));
  });
  return [
    h(
      "figure.lp-chart",
      { "data-field": "interval" },
      heading(
        showsExpected ? tr("Expected time between blocks") : tr("Time between blocks"),
        mean === undefined ? "–" : duration(mean),
        `• ${tr("one block")}   ━ ${showsExpected ? tr("expected") : tr("average")}   ╌ ${tr("aim")}`,
      ),
      plot(
        [`${duration(slowest)}+`, duration(2 * target), duration(target), "0"],
        h("path.guide", {
          d: line(
            [
              [start, target],
              [start + span, target],
            ],
            slowest,
          ),
        }),
        h("path.dots", {
          d: place(intervals, slowest)
            .map((point) => `M${point}h0`)
            .join(""),
        }),
        h("path.curve", { d: line(curve, slowest) }),
      ),
    ),
    show === "difficulty" &&
      h(
        "figure.lp-chart",
        { "data-field": "difficulty" },
        heading(
          tr("Difficulty"),
          difficulty === undefined ? "–" : times(difficulty),
          `╌ ${tr("hash rate, now {factor}", { factor: times(factorAt(now)) })}`,
        ),
        plot(
          [times(top), times((2 * top) / 3), times(top / 3), "0"],
          h("path.guide", { d: line(rates, top) }),
          h("path.curve", { d: line(difficulties, top) }),
        ),
      ),
    h("div.lp-marks", null, marks),
    h(
      "div.lp-axis",
      null,
      h("span", null, clock(start)),
      h("span", null, changes.length > 0 && tr("Each mark is a change of the hash rate.")),
      h("span", null, clock(start + span)),
    ),
    show === "difficulty" && view.hasAccess && view.caption?.task && controls(view, factorAt(now)),
  ];
}
