// The top bar: the lab's parameters, its connection state and the controls of the whole lab.

import { hasClassBar, invitationButton } from "./class-bar.js";
import { h } from "../common/dom.js";
import { joinCode } from "./invitation.js";
import { viewButton } from "../lessons/views.js";
import { actionButton, icon } from "../common/widgets.js";
import { count, duration, percent } from "../common/words.js";

const CONNECTION = {
  connecting: h("span.badge", null, "Connecting"),
  live: h("span.badge.good", null, "Connected"),
  gone: h("span.badge.bad", null, "Disconnected"),
};

/** The shapes of icon.svg, which a saved run cannot request. */
const LOGO = h(
  "svg",
  { viewBox: "0 0 32 32", "aria-hidden": "true" },
  h("rect", { width: 32, height: 32, rx: 7, fill: "#2657cf" }),
  h("path", { d: "M10 11h12M10 11v6q0 5 5 5h6", fill: "none", stroke: "#fff", "stroke-width": 2 }),
  h("rect", { x: 6, y: 7, width: 8, height: 8, rx: 2, fill: "#fff" }),
  h("rect", { x: 18, y: 7, width: 8, height: 8, rx: 2, fill: "#fff" }),
  h("rect", { x: 18, y: 18, width: 8, height: 8, rx: 2, fill: "#ffc766" }),
);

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
 * @param {import("../model/view.js").View} view
 * @param {import("../model/records.js").SpeedRecord} pace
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

/** @param {import("../model/view.js").View} view */
function lessonControls(view) {
  const { lessons } = view;
  const hasScenario = Boolean(lessons?.current);
  const restart = {
    disabled: view.connection !== "live",
    onclick: () => view.act({ action: "restart" }),
  };
  return [
    // A caption has its own Restart button.
    hasScenario && !view.model.caption.latest && h("button.button", restart, "Restart"),
    Boolean(lessons?.lessons.length) &&
      h("button.button", { popovertarget: "lesson-list" }, "Lessons"),
  ];
}

/**
 * Links to the explorer's page Connect: the published one if there is one, or else the first node's.
 * @param {import("../model/view.js").View} view
 */
function connectLink(view) {
  const { model, snapshot } = view;
  // The network of a lesson or a class is not for other programs.
  if (view.hasLesson || snapshot.class) return null;
  const status = /** @type {import("../model/records.js").StatusResponse | undefined} */ (
    model.lab?.attached ? view.queries.get("status", model.lab.started_at).value : undefined
  );
  const explorer = snapshot.running[0]?.explorer;
  const href = status?.connect_url ?? (explorer && `${explorer}connect`);
  const title = "How nodes, wallets and other programs reach this network";
  const attributes = { href, title, target: "_blank", rel: "noreferrer" };
  return href && h("a.button.connect", attributes, "How to connect ↗");
}

/** @param {import("../model/view.js").View} view */
export function header(view) {
  const { lab, pace: time } = view.model;
  const { mining, nodes, census, guests } = view.snapshot;
  let pace = "blocks on request";
  if (lab?.block_time)
    pace = mining ? `a block every ${duration(lab.block_time)}` : "mining paused";
  const lost = nodes.reduce((sum, node) => sum + (node.state === "up" ? 0 : node.share), 0);
  if (lab?.block_time && mining && lost > (census ? 0.001 : 0))
    pace = `${percent(lost)} of the hash rate is down`;
  const size = count(census?.nodes ?? nodes.length, "node");
  const company = guests.length ? ` and ${count(guests.length, "guest")}` : "";
  const parameters = lab ? `${size}${company} · ${pace}` : "";
  const { classroom, isSaved } = view;
  const className = classroom.status?.name !== "default" && classroom.status?.name;
  const isLive = view.connection === "live" && !isSaved;
  const savedAt = lab && new Date(1000 * (lab.started_at + view.model.now)).toLocaleString();
  const hint = "To control the lab, open the link that `quarry network status` prints.";
  return [
    h(
      "div.brand",
      null,
      LOGO,
      "Quarry",
      h("span.muted", null, time ? "simulation" : lab?.attached ? "attached lab" : "lab"),
    ),
    h(
      "span.parameters.muted",
      { title: lab && `Chain ${lab.chain}, Quarry ${lab.version}` },
      className && [h("strong", null, className), " · "],
      parameters,
    ),
    classroom.isOwner &&
      !hasClassBar(view) &&
      !classroom.showsInvitation &&
      invitationButton(view, [h("span.muted", null, "Join with "), joinCode(view)]),
    isSaved
      ? h("span.badge", { title: !time && savedAt }, "Saved run")
      : CONNECTION[view.connection],
    isLive && time?.paused && h("span.badge.warn", null, "Paused"),
    isLive &&
      time &&
      !time.paused &&
      !view.hasAccess &&
      h("span.badge", null, `Speed ${times(time.speed)}`),
    isLive && !view.hasAccess && h("span.badge", { title: hint }, "Read-only"),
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
        lessonControls(view),
      ),
    view.hasLesson && viewButton(view),
    isLive && connectLink(view),
    isLive &&
      h(
        "a.button.save",
        { href: "api/replay", download: true, title: "One file that replays this run offline" },
        "Save",
      ),
    h(
      "button.button.theme",
      { key: "theme", "aria-label": "Switch between light and dark", onclick: switchTheme },
      icon("theme"),
    ),
  ];
}
