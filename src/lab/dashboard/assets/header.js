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

/** @param {import("./view.js").View} view */
export function header(view) {
  const { lab } = view.model;
  const { mining, nodes } = view.snapshot;
  let pace = "blocks on request";
  if (lab?.block_time)
    pace = mining ? `a block every ${duration(lab.block_time)}` : "mining paused";
  const lost = nodes.reduce((sum, node) => sum + (node.state === "up" ? 0 : node.share), 0);
  if (lab?.block_time && mining && lost > 0) pace = `${percent(lost)} of the hash rate is down`;
  const parameters = lab ? `${count(nodes.length, "node")} · ${pace}` : "";
  const hint = "To control the lab, open the link that `quarry network status` prints.";
  return [
    h(
      "div.brand",
      null,
      h("img", { src: "assets/icon.svg", alt: "" }),
      "Quarry",
      h("span.muted", null, lab?.attached ? "attached lab" : "lab"),
    ),
    h(
      "span.parameters.muted",
      { title: lab && `Chain ${lab.chain}, Quarry ${lab.version}` },
      parameters,
    ),
    CONNECTION[view.connection],
    view.connection === "live" && !view.hasAccess && h("span.badge", { title: hint }, "Read-only"),
    view.hasAccess &&
      h(
        "div.lab-controls",
        null,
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
