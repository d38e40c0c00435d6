// The graph of nodes and links.

import { inkOn } from "./block-tree.js";
import { h, render } from "./dom.js";
import { layOutGraph } from "./graph-layout.js";
import { entry } from "./model.js";
import { duration, percent, shape } from "./words.js";

/**
 * @typedef {import("./snapshot.js").LabNode} LabNode
 * @typedef {import("./snapshot.js").Link} Link
 */

/** Up to this many nodes carry their name and height. */
const MAX_LABELLED_NODES = 10;
/** With more links, only those of the selected nodes are elements that can be clicked. */
const MAX_CLICKABLE_LINKS = 120;
/** With more links, only those that differ from the rest show their latency. */
const MAX_LABELLED_LINKS = 8;
const MIN_NUMBERED_RADIUS = 7;

export const LINK_STATES = {
  connected: "connected",
  connecting: "connecting",
  cut: "cut by the partition",
  down: "down",
};

/**
 * Returns the most common shape among `links`.
 * @param {Link[]} links
 */
export function usualShape(links) {
  /** @type {Map<string, Link[]>} */
  const alike = new Map();
  for (const link of links)
    entry(alike, `${link.latency_ms} ${link.jitter_ms} ${link.bandwidth}`, () => []).push(link);
  return [...alike.values()].sort((a, b) => b.length - a.length).at(0) ?? [];
}

export class Topology {
  #size = { width: 0, height: 0 };
  #layoutKey = "";
  #layout = layOutGraph([], [], 0, 0, false);

  /** @param {HTMLElement} container @param {import("./view.js").View} view */
  constructor(container, view) {
    this.container = container;
    this.view = view;
    new ResizeObserver(([{ contentRect }]) => {
      this.#size = { width: Math.floor(contentRect.width), height: Math.floor(contentRect.height) };
      this.draw();
    }).observe(container);
    container.addEventListener("keydown", (event) => this.#navigate(event));
  }

  draw() {
    const { snapshot, selection, subject } = this.view;
    const { width, height } = this.#size;
    if (!width) return;
    /** @type {Map<number, LabNode[]>} */
    const bySide = new Map();
    for (const node of snapshot.nodes) entry(bySide, node.side, () => []).push(node);
    const sides = [...bySide.values()];
    const numbers = sides.map((side) => side.map(({ node }) => node));
    const isLabelled = snapshot.nodes.length <= MAX_LABELLED_NODES && sides.length <= 3;
    const key = JSON.stringify([numbers, snapshot.links.length, width, height]);
    if (key !== this.#layoutKey)
      this.#layout = layOutGraph(numbers, snapshot.links, width, height, isLabelled);
    this.#layoutKey = key;

    const isFew = snapshot.links.length <= MAX_CLICKABLE_LINKS;
    const ofSelection = snapshot.links.filter(
      (link) =>
        selection.has(link.a) ||
        selection.has(link.b) ||
        (subject?.kind === "link" && subject.id === link.key),
    );
    const clickable = isFew ? snapshot.links : ofSelection.slice(0, 2 * MAX_CLICKABLE_LINKS);
    const usual = new Set(usualShape(snapshot.links));
    let labelled = snapshot.links.filter(
      (link) =>
        link.state !== "cut" && link.state !== "down" && (link.latency_ms || link.bandwidth),
    );
    if (labelled.length > MAX_LABELLED_LINKS || !isLabelled)
      labelled = labelled.filter((link) => !usual.has(link));
    const radius = Math.max(
      3,
      Math.min(isLabelled ? 16 : 13, Math.floor(this.#layout.spacing * 0.42)),
    );

    render(
      this.container,
      h(
        "svg",
        {
          width,
          height,
          role: "group",
          "aria-label": "Nodes and links. The arrow keys move between them.",
          class: !isLabelled && "dense",
        },
        h("g", null, sides.length > 1 && sides.map((side, i) => this.#side(side, i))),
        h(
          "g.bundle",
          {
            style: {
              opacity: String(Math.min(0.6, Math.max(0.08, 120 / (snapshot.links.length || 1)))),
            },
          },
          !isFew && Object.keys(LINK_STATES).map((state) => this.#bundle(state)),
        ),
        h(
          "g",
          null,
          clickable.map((link) => this.#link(link)),
        ),
        h(
          "g",
          null,
          labelled.length <= MAX_LABELLED_LINKS && labelled.map((link) => this.#linkLabel(link)),
        ),
        h(
          "g",
          null,
          snapshot.nodes.map((node, i) => this.#node(node, i === 0, radius, isLabelled)),
        ),
      ),
    );
  }

  /** @param {number} node */
  #point(node) {
    return this.#layout.points.get(node) ?? { x: 0, y: 0, isUpper: false };
  }

  /** @param {Link} link */
  #path(link) {
    const [a, b] = [this.#point(link.a), this.#point(link.b)];
    return `M${a.x} ${a.y}L${b.x} ${b.y}`;
  }

  /** @param {LabNode[]} nodes @param {number} index */
  #side(nodes, index) {
    const area = this.#layout.areas[index];
    const share = percent(
      nodes.reduce((sum, node) => sum + (node.state === "up" ? node.share : 0), 0),
    );
    const { snapshot } = this.view;
    const letters = new Set(nodes.map((node) => snapshot.branchOf(node)?.letter).filter(Boolean));
    const branch = letters.size === 1 && `Branch ${[...letters]}`;
    const power =
      snapshot.mining && (area.width > (branch ? 170 : 120) ? `${share} of hash rate` : share);
    const title = [branch, power].filter(Boolean).join(" · ");
    return h(
      "g.side",
      null,
      h("rect", { ...area, rx: 10 }),
      area.height > 60 && h("text", { x: area.x + area.width / 2, y: area.y + 15 }, title),
    );
  }

  /**
   * Draws all links in one state as a single path.
   * @param {string} state
   */
  #bundle(state) {
    const links = this.view.snapshot.links.filter((link) => link.state === state);
    return h("path.wire", {
      "data-state": state,
      d: links.map((link) => this.#path(link)).join(""),
    });
  }

  /** @param {Link} link */
  #link(link) {
    const { view } = this;
    const label = `Link between ${view.model.name(link.a)} and ${view.model.name(link.b)}: ${LINK_STATES[link.state]}, ${shape(link)}`;
    const d = this.#path(link);
    return h(
      "g.link",
      {
        key: link.key,
        role: "button",
        tabindex: -1,
        "data-link": link.key,
        "data-near": view.selection.has(link.a) || view.selection.has(link.b),
        "aria-pressed": String(view.subject?.kind === "link" && view.subject.id === link.key),
        onclick: () => view.show({ kind: "link", id: link.key }),
      },
      h("title", null, label),
      h("path.target", { d }),
      h("path.wire", { d, "data-state": link.state }),
    );
  }

  /** @param {Link} link */
  #linkLabel(link) {
    const [a, b] = [this.#point(link.a), this.#point(link.b)];
    // Off the middle on a diagonal of a square or a hexagon, where two links cross.
    const along =
      2 * (link.b - link.a) === this.view.snapshot.nodes.length && link.b - link.a > 1 ? 0.33 : 0.5;
    const translate = `${a.x + along * (b.x - a.x)}px ${a.y + along * (b.y - a.y)}px`;
    return h(
      "text.latency",
      { key: link.key, style: { translate } },
      duration(link.latency_ms / 1000),
    );
  }

  /**
   * @param {LabNode} node
   * @param {boolean} isFirst
   * @param {number} radius
   * @param {boolean} isLabelled
   */
  #node(node, isFirst, radius, isLabelled) {
    const { view } = this;
    const { x, y, isUpper } = this.#point(node.node);
    const letter = view.snapshot.branchOf(node)?.letter;
    const status = node.state === "up" ? `#${node.tip?.height ?? 0}` : node.state;
    const where =
      node.state === "up"
        ? `at block ${node.tip?.height ?? 0}${letter ? ` of branch ${letter}` : ""}`
        : node.state;
    const name = [...node.name].length > 10 ? `${[...node.name].slice(0, 9).join("")}…` : node.name;
    const isDown = node.state === "stopped" || node.state === "failed";
    const arm = radius * 0.4;
    return h(
      "g.node",
      {
        key: node.node,
        role: "button",
        tabindex: isFirst ? 0 : -1,
        "data-node": node.node,
        "data-state": node.state,
        "aria-pressed": String(view.selection.has(node.node)),
        style: {
          translate: `${x}px ${y}px`,
          "--color": node.color,
          "--ink": inkOn(node.color),
          "--radius": `${radius}px`,
        },
        onclick: () => this.#toggle(node.node),
      },
      h("title", null, `${node.name}, ${where}`),
      h("circle.ring", { r: radius + (isLabelled ? 4 : 2.5) }),
      // A new key restarts the animation.
      node.tip?.miner === node.node &&
        view.t === Infinity &&
        h("circle.ripple", { key: node.tip.hash, r: radius }),
      h("circle.body", { r: radius }),
      isDown
        ? h("path.cross", { d: `M${-arm} ${-arm}L${arm} ${arm}M${arm} ${-arm}L${-arm} ${arm}` })
        : radius >= MIN_NUMBERED_RADIUS && h("text.number", null, node.node),
      isLabelled &&
        h(
          "text.name",
          { y: isUpper ? -radius - 8 : radius + 17 },
          name,
          h("tspan", { dx: 4 }, status),
        ),
      isLabelled &&
        letter &&
        h(
          "g.branch",
          { transform: `translate(${radius} ${-radius / 2})` },
          h("circle", { r: 8 }),
          h("text", null, letter),
        ),
    );
  }

  /** @param {number} node */
  #toggle(node) {
    const { view } = this;
    if (!view.selection.delete(node)) view.selection.add(node);
    const last = [...view.selection].at(-1);
    if (last) view.show({ kind: "node", id: String(last) });
    else view.dismiss();
  }

  /** @param {KeyboardEvent} event */
  #navigate(event) {
    const target = /** @type {SVGElement} */ (event.target);
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    if (step) {
      const stops = [
        ...this.container.querySelectorAll(".node"),
        ...this.container.querySelectorAll(".link"),
      ];
      /** @type {SVGElement} */ (stops.at((stops.indexOf(target) + step) % stops.length)).focus();
    } else if (event.key === "Enter" || event.key === " ")
      target.dispatchEvent(new MouseEvent("click"));
    else return;
    event.preventDefault();
  }
}
