// The four charts: block interval, stale rate, propagation delay, and blocks found against share.

import { foundByGroup } from "../model/census.js";
import { h } from "../common/dom.js";
import {
  foundAgainstShare,
  intervals,
  minedBlocks,
  propagationDelays,
  staleRates,
} from "../model/statistics.js";
import { empty } from "../common/widgets.js";
import { count, duration, percent } from "../common/words.js";

/**
 * @typedef {import("../model/snapshot.js").Snapshot} Snapshot
 * @typedef {import("../model/model.js").Block} Block
 * @typedef {import("../common/dom.js").Child} Child
 */

const BINS = 12;
/** The histogram of intervals ends at this multiple of the target. Its last bin takes the rest. */
const INTERVAL_RANGE = 4;
const WARM_UP_BLOCKS = 20;
const MAX_POINTS = 100;
/** With more nodes, the rows of the last chart become unnamed columns. */
const MAX_NAMED_ROWS = 6;

/** @param {string} title @param {string} value @param {string} note @param {Child} body */
const figure = (title, value, note, body) =>
  h(
    "figure",
    null,
    h(
      "figcaption",
      null,
      h("h3", null, title),
      h("strong", null, value),
      " ",
      h("span.muted", null, note),
    ),
    body,
  );

/**
 * A plot whose coordinates run from 0 to 100 on both axes, with y pointing down.
 * @param {{top?: string, left: string, middle: string, right: string}} labels
 * @param {Child[]} shapes
 */
const plot = ({ top, left, middle, right }, ...shapes) => [
  h(
    "div.plot",
    null,
    h(
      "svg",
      { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
      shapes,
    ),
    top && h("span", null, top),
  ),
  h(
    "div.axis",
    null,
    [left, middle, right].map((text) => h("span", null, text)),
  ),
];

/** @param {number[][]} points Fractions of the axes. */
const line = (points) =>
  points
    .map(([x, y], i) => `${i ? "L" : "M"}${(100 * x).toFixed(1)} ${(100 - 100 * y).toFixed(1)}`)
    .join("");

/** @param {number[][]} points */
const curve = (points) => [
  h("path.area", { d: `${line(points)}V100H${100 * points[0][0]}Z` }),
  h("path.line", { d: line(points) }),
];

/**
 * @param {number} index
 * @param {number} total
 * @param {number} height A fraction.
 * @param {string} [color]
 */
const bar = (index, total, height, color) =>
  h("rect", {
    x: (100 * (index + 0.08)) / total,
    width: 84 / total,
    y: 100 - 100 * height,
    height: 100 * height,
    style: { fill: color },
  });

/**
 * Returns the least of 1, 2, 5, 10, 20… (also below 1) that is not less than `value`.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((step) => step * power >= value) ?? 10);
}

/**
 * Returns up to `MAX_POINTS` evenly spread indexes, with the first and the last.
 * @param {number} length
 */
function sample(length) {
  const points = Math.max(2, Math.min(length, MAX_POINTS));
  return Array.from({ length: points }, (_, i) => Math.round((i * (length - 1)) / (points - 1)));
}

/** @param {Snapshot} snapshot @param {Block[]} mined */
function intervalChart(snapshot, mined) {
  const seconds = intervals(snapshot, mined);
  if (!seconds.length) return figure("Block interval", "–", "", empty("Needs two blocks."));
  const mean = seconds.reduce((a, b) => a + b) / seconds.length;
  const target = snapshot.model.lab?.block_time;
  const range = INTERVAL_RANGE * (target ?? roundUp(mean || 1));
  const bins = Array(BINS).fill(0);
  for (const value of seconds)
    bins[Math.max(0, Math.min(BINS - 1, Math.floor((BINS * value) / range)))]++;
  // Mining has no memory, so intervals are distributed exponentially.
  const peak = (seconds.length * INTERVAL_RANGE) / BINS;
  const top = Math.max(...bins, target ? peak : 0);
  const theory = sample(40).map((i) => [
    i / 39,
    (peak * Math.exp((-INTERVAL_RANGE * i) / 39)) / top,
  ]);
  return figure(
    "Block interval",
    duration(mean),
    `mean of ${count(seconds.length, "find")}${target ? `, target ${duration(target)}` : ""}`,
    plot(
      { left: "0", middle: target ? "╌ theory" : "", right: `${duration(range)}+` },
      bins.map((number, i) => bar(i, BINS, number / top)),
      !!target && h("path.theory", { d: line(theory) }),
    ),
  );
}

/** @param {Snapshot} snapshot @param {Block[]} mined */
function staleChart(snapshot, mined) {
  const { stale, rates } = staleRates(snapshot, mined);
  if (!rates.length) return figure("Stale rate", "–", "", empty("Needs a block."));
  // The rate swings widely over the first few blocks, which would flatten the rest.
  const skipped = rates.length > 2 * WARM_UP_BLOCKS ? WARM_UP_BLOCKS - 1 : 0;
  const shown = sample(rates.length - skipped).map((i) => rates[skipped + i]);
  const top = roundUp(Math.max(0.05, ...shown));
  return figure(
    "Stale rate",
    percent(stale / rates.length),
    `${stale} of ${count(rates.length, "block")}`,
    plot(
      {
        top: percent(top),
        left: String(skipped + 1),
        middle: "blocks so far",
        right: String(rates.length),
      },
      curve(shown.map((rate, i) => [i / (shown.length - 1), rate / top])),
    ),
  );
}

/** @param {Snapshot} snapshot @param {Block[]} mined */
function propagationChart(snapshot, mined) {
  const delays = propagationDelays(snapshot, mined);
  if (!delays.length)
    return figure("Propagation delay", "–", "", empty("Needs a block to reach a peer."));
  /** @param {number} fraction */
  const quantile = (fraction) => delays[Math.floor(fraction * (delays.length - 1))];
  const range = roundUp(Math.max(0.001, quantile(0.95)));
  const points = sample(MAX_POINTS).map((i) => {
    const x = i / (MAX_POINTS - 1);
    return [x, (delays.findLastIndex((delay) => delay <= x * range) + 1) / delays.length];
  });
  return figure(
    "Propagation delay",
    duration(quantile(0.5)),
    `median of ${delays.length.toLocaleString("en")}${snapshot.census ? ", in the sample" : ""}`,
    plot({ top: "100% arrived", left: "0", middle: "", right: duration(range) }, curve(points)),
  );
}

/** @param {Snapshot} snapshot @param {Block[]} mined */
function shareChart(snapshot, mined) {
  const { hasMiners } = snapshot.model;
  const title = hasMiners ? "Blocks found against share" : "Blocks by miner";
  if (!mined.length) return figure(title, "–", "", empty("Needs a block."));
  const { census } = snapshot;
  const rows = census ? foundByGroup(snapshot, census, mined) : foundAgainstShare(snapshot, mined);
  const top = Math.max(...rows.flatMap(({ found, share }) => [found, share]));
  const total = mined.length.toLocaleString("en");
  if (rows.length > MAX_NAMED_ROWS) {
    const marks = rows.map(({ share }, i) =>
      line([
        [i / rows.length, share / top],
        [(i + 1) / rows.length, share / top],
      ]),
    );
    const bars = rows.map(({ node, found }, i) => bar(i, rows.length, found / top, node.color));
    const labels = {
      left: census ? "group 1" : "node 1",
      middle: hasMiners ? "╌ hash share" : "",
      right: String(rows.length),
    };
    return figure(
      title,
      total,
      "found",
      plot(labels, bars, hasMiners && h("path.theory", { d: marks.join("") })),
    );
  }
  const bars = rows.map(({ node, found, share }) => {
    const style = {
      "--fill": `${(100 * found) / top}%`,
      "--mark": `${(100 * share) / top}%`,
      "--color": node.color,
    };
    const hint = `${node.name} found ${percent(found)} of the blocks${hasMiners ? ` with ${percent(share)} of the hash rate` : ""}`;
    return h(
      "li",
      { title: hint },
      h("span", null, node.name),
      h(hasMiners ? "span.meter.marked" : "span.meter", { style }),
      h("span", null, percent(found)),
    );
  });
  return figure(
    title,
    total,
    hasMiners ? "found; tick = share" : "found",
    h("ul.bars", null, bars),
  );
}

/** @param {import("../model/view.js").View} view */
export function charts({ snapshot }) {
  const mined = minedBlocks(snapshot);
  return h(
    "div.charts",
    null,
    [intervalChart, staleChart, propagationChart, shareChart].map((chart) =>
      chart(snapshot, mined),
    ),
  );
}
