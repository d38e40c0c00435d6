// The top bar: the lab's parameters, its connection state and the controls of the whole lab.

import { h } from "./dom.js";
import { actionButton, icon } from "./widgets.js";
import { count, duration, percent } from "./words.js";

const CONNECTION = {
  connecting: h("span.badge", null, "Connecting"),
  live: h("span.badge.good", null, "Connected"),
  gone: h("span.badge.bad", null, "Disconnected"),
};

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme
    ? dataset.theme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
}

const SPEEDS = [0.1, 1, 10, 60, 600, 3600];

/** @param {number} speed */
const times = (speed) => `${speed.toLocaleString("en")}×`;

/**
 * @param {import("./view.js").View} view
 * @param {import("./records.js").SpeedRecord} pace
 */
function timeControls(view, { speed, paused }) {
  // They work during a replay too, so that a simulation can wait while its past is shown.
  const disabled = view.connection !== "live";
  const speeds = [...new Set([...SPEEDS, speed])].sort((a, b) => a - b);
  /** @param {Event} event */
  const onchange = ({ target }) =>
    view.act({ action: "speed", speed: Number(/** @type {HTMLSelectElement} */ (target).value) });
  return [
    h(
      paused ? "button.button.primary" : "button.button",
      { key: "time", disabled, onclick: () => view.act({ action: "speed", paused: !paused }) },
      paused ? "Resume time" : "Pause time",
    ),
    h(
      "select.button",
      { "aria-label": "Speed", title: "Simulated seconds per real second", disabled, onchange },
      // A new key selects the option again after the user has chosen another.
      speeds.map((value) =>
        h("option", { key: `${value} ${speed}`, value, selected: value === speed }, times(value)),
      ),
    ),
  ];
}

/** @param {import("./view.js").View} view */
export function header(view) {
  const { lab, pace: time } = view.model;
  const { mining, nodes, census } = view.snapshot;
  let pace = "blocks on request";
  if (lab?.block_time)
    pace = mining ? `a block every ${duration(lab.block_time)}` : "mining paused";
  const lost = nodes.reduce((sum, node) => sum + (node.state === "up" ? 0 : node.share), 0);
  if (lab?.block_time && mining && lost > (census ? 0.001 : 0))
    pace = `${percent(lost)} of the hash rate is down`;
  const parameters = lab ? `${count(census?.nodes ?? nodes.length, "node")} · ${pace}` : "";
  const hint = "To control the lab, open the link that `quarry network status` prints.";
  return [
    h(
      "div.brand",
      null,
      h("img", { src: "assets/icon.svg", alt: "" }),
      "Quarry",
      h("span.muted", null, time ? "simulation" : lab?.attached ? "attached lab" : "lab"),
    ),
    h(
      "span.parameters.muted",
      { title: lab && `Chain ${lab.chain}, Quarry ${lab.version}` },
      parameters,
    ),
    CONNECTION[view.connection],
    time?.paused && h("span.badge.warn", null, "Paused"),
    time && !time.paused && !view.hasAccess && h("span.badge", null, `Speed ${times(time.speed)}`),
    view.connection === "live" && !view.hasAccess && h("span.badge", { title: hint }, "Read-only"),
    view.hasAccess &&
      h(
        "div.lab-controls",
        null,
        time && timeControls(view, time),
        view.model.hasMiners &&
          actionButton(view, mining ? "Pause mining" : "Start mining", {
            action: "mining",
            on: !mining,
          }),
        !lab?.attached && actionButton(view, "Add node", { action: "add" }),
      ),
    h(
      "button.button.theme",
      { key: "theme", "aria-label": "Switch between light and dark", onclick: switchTheme },
      icon("theme"),
    ),
  ];
}
