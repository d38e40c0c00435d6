// The graph of nodes and links.

import { inkOn } from "../block-tree.js";
import { h, render } from "../common/dom.js";
import {
  centreOf,
  layOutWithoutLabels,
  MIN_NUMBERED_RADIUS,
  MIN_TITLED_HEIGHT,
} from "./graph-layout.js";
import { entry } from "../model/model.js";
import {
  DOWN_STATES,
  FONTS,
  LINE_HEIGHT,
  MAX_CLICKABLE_LINKS,
  MAX_LABELLED_NODES,
  measure,
  NOTE_HEIGHT,
  plan,
  roleOf,
  shortName,
  STATUS_GAP,
  statusOf,
} from "./topology-labels.js";
import { holdings, percent, shape } from "../common/words.js";

/**
 * @typedef {import("../model/snapshot.js").LabNode} LabNode
 * @typedef {import("../model/snapshot.js").Link} Link
 * @typedef {import("./graph-layout.js").Box} Box
 * @typedef {import("./topology-labels.js").LabelStyle} LabelStyle
 * @typedef {import("./topology-labels.js").Plan} Plan
 * @typedef {import("./topology-labels.js").Content} Content
 */

/** More links are drawn thin, and without animation. */
const MAX_BOLD_LINKS = 45;
/** With more links, only those that differ from the rest have a label. */
const MAX_LABELLED_LINKS = 8;

/** A longer number does not fit into its node. */
const MAX_SHOWN_NUMBER = 999;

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
  #planKey = "";
  /** @type {Plan} */
  #plan = {
    layout: layOutWithoutLabels([], [], this.#size),
    style: undefined,
    linkLabels: new Map(),
    notes: [],
  };

  /** @param {HTMLElement} container @param {import("../model/view.js").View} view */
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
    const unusual = new Set(this.#updatePlan(sides).unusual);
    const { style, linkLabels, notes } = this.#plan;

    const isFew = snapshot.links.length <= MAX_CLICKABLE_LINKS;
    const ofSelection = snapshot.links.filter(
      (link) =>
        selection.has(link.a) ||
        selection.has(link.b) ||
        (subject?.kind === "link" && subject.id === link.key),
    );
    const clickable = isFew
      ? snapshot.links
      : [...new Set([...ofSelection.slice(0, 2 * MAX_CLICKABLE_LINKS), ...unusual])];

    render(
      this.container,
      h(
        "svg",
        {
          width,
          height,
          role: "group",
          "aria-label": "Nodes and links. The arrow keys move between them.",
          class: (!style || snapshot.links.length > MAX_BOLD_LINKS) && "dense",
        },
        h("g", null, sides.length > 1 && this.#sides(sides)),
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
          clickable.map((link) => this.#link(link, unusual.has(link))),
        ),
        h(
          "g",
          null,
          [...linkLabels].map(([key, { box, lines }]) => this.#linkLabel(key, box, lines)),
        ),
        h(
          "g",
          null,
          snapshot.nodes.map((node, i) => this.#node(node, i === 0)),
        ),
        notes.map((note, i) =>
          h(
            "text.note",
            { x: width / 2, y: height - (notes.length - i - 0.65) * NOTE_HEIGHT },
            note,
          ),
        ),
      ),
    );
  }

  /** @param {LabNode[][]} sides @returns {Content} */
  #updatePlan(sides) {
    const { nodes, links, tip } = this.view.snapshot;
    const alike = new Set(usualShape(links));
    const working = links.filter(({ state }) => state !== "cut" && state !== "down");
    const unusual = working.filter((link) => !alike.has(link));
    const usual = working.filter((link) => alike.has(link) && (link.latency_ms || link.bandwidth));
    const content = {
      sides,
      links,
      unusual: unusual.length <= MAX_LABELLED_LINKS ? unusual : [],
      usual: unusual.length + usual.length <= MAX_LABELLED_LINKS ? usual : [],
      height: `#${"0".repeat(Math.max(2, String(tip?.height ?? 0).length))}`,
      balance: nodes
        .flatMap(({ balance }) =>
          balance ? ["00 coins", holdings(balance).replace(/\d/g, "0")] : [],
        )
        .reduce((widest, text) => (text.length > widest.length ? text : widest), ""),
    };
    const key = JSON.stringify([
      this.#size,
      this.view.model.lab?.started_at,
      nodes.map((node) => [node.node, node.name, node.side, node.state, roleOf(node)]),
      nodes.length <= MAX_LABELLED_NODES && [content.height, content.balance],
      links.length,
      [...content.unusual, ...content.usual].map((link) => [link.key, shape(link)]),
    ]);
    if (key !== this.#planKey) this.#plan = plan(content, this.#size);
    this.#planKey = key;
    return content;
  }

  /** @param {number} node */
  #point(node) {
    const { x, y } = this.#plan.layout.points.get(node) ?? { x: 0, y: 0 };
    return { x: Math.round(x), y: Math.round(y) };
  }

  /** @param {Link} link */
  #path(link) {
    const [a, b] = [this.#point(link.a), this.#point(link.b)];
    return `M${a.x} ${a.y}L${b.x} ${b.y}`;
  }

  /** @param {LabNode[][]} sides */
  #sides(sides) {
    const { snapshot } = this.view;
    const { areas } = this.#plan.layout;
    const titles = sides.map((nodes) => {
      const power = snapshot.powerOf(nodes);
      const share = snapshot.mining && percent(power);
      const letters = new Set(nodes.map((node) => snapshot.branchOf(node)?.letter).filter(Boolean));
      const letter = letters.size === 1 && [...letters][0];
      const branch = letter && `Branch ${letter}`;
      const wordings = [
        [branch, share && `${share} of hash rate`],
        [branch, share],
        [letter, share],
        [letter],
      ];
      return wordings.map((parts) => parts.filter(Boolean).join(" · "));
    });
    // All sides use the same wording: the longest that fits each of them.
    const wording = titles[0].findIndex((_, i) =>
      areas.every((area, side) => measure(titles[side][i], FONTS.small) <= area.width - 6),
    );
    return areas.map((area, i) =>
      h(
        "g.side",
        null,
        h("rect", { ...area, rx: 10 }),
        area.height >= MIN_TITLED_HEIGHT &&
          h("text", { x: centreOf(area).x, y: area.y + 12 }, titles[i][wording]),
      ),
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

  /** @param {Link} link @param {boolean} isUnusual */
  #link(link, isUnusual) {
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
        "data-unusual": isUnusual,
        "data-near": view.selection.has(link.a) || view.selection.has(link.b),
        "aria-pressed": String(view.subject?.kind === "link" && view.subject.id === link.key),
        onclick: () => view.show({ kind: "link", id: link.key }),
      },
      h("title", null, label),
      h("path.target", { d }),
      h("path.wire", { d, "data-state": link.state }),
    );
  }

  /** @param {string} key @param {Box} box @param {string[]} lines */
  #linkLabel(key, box, lines) {
    const { x, y } = centreOf(box);
    const { width, height } = box;
    return h(
      "g.latency",
      {
        key,
        style: { translate: `${x}px ${y}px` },
        onclick: () => this.view.show({ kind: "link", id: key }),
      },
      h("rect", { x: -width / 2, y: -height / 2, width, height, rx: 8 }),
      lines.map((line, i) => h("text", { y: (i - (lines.length - 1) / 2) * LINE_HEIGHT }, line)),
    );
  }

  /** @param {LabNode} node @param {LabelStyle} style @param {Box} box */
  #nodeLabel(node, style, box) {
    const point = this.#point(node.node);
    const { x, y } = centreOf({ ...box, x: box.x - point.x, y: box.y - point.y });
    // A label at the side of its node is aligned with the edge that faces the node.
    const side = Math.abs(x) > box.width / 2 ? Math.sign(x) : 0;
    const start = x - (side * box.width) / 2;
    const below = { x: start, dy: LINE_HEIGHT };
    const isBeside = style.status === "beside";
    const balance =
      (isBeside || (style.status === "below" && node.state === "up")) &&
      node.balance &&
      h("tspan.balance", below, holdings(node.balance));
    return h(
      "text.name",
      {
        x: start,
        y: y - (box.height - LINE_HEIGHT) / 2,
        style: { "text-anchor": ["end", "middle", "start"][side + 1] },
      },
      shortName(node, style),
      isBeside && h("tspan", { dx: STATUS_GAP }, statusOf(node)),
      balance || (style.status === "below" && h("tspan", below, statusOf(node))),
    );
  }

  /** @param {LabNode} node @param {boolean} isFirst */
  #node(node, isFirst) {
    const { view } = this;
    const { layout, style } = this.#plan;
    const { radius } = layout;
    const label = layout.labels.get(node.node);
    const { x, y } = this.#point(node.node);
    const letter = view.snapshot.branchOf(node)?.letter;
    const where =
      node.state === "up"
        ? `at block ${node.tip?.height ?? 0}${letter ? ` of branch ${letter}` : ""}`
        : statusOf(node);
    const isDown = node.state in DOWN_STATES;
    const arm = radius * 0.4;
    return h(
      "g.node",
      {
        key: node.node,
        role: "button",
        tabindex: isFirst ? 0 : -1,
        "data-node": node.node,
        "data-state": node.state,
        "data-role": roleOf(node),
        "aria-pressed": String(view.selection.has(node.node)),
        style: {
          translate: `${x}px ${y}px`,
          "--color": node.color,
          "--ink": inkOn(node.color),
          "--radius": `${radius}px`,
        },
        onclick: () => this.#toggle(node.node),
      },
      h(
        "title",
        null,
        `${node.name}${view.snapshot.census ? ` (node ${node.node})` : ""}, ${where}`,
        node.balance && `, ${holdings(node.balance)}`,
      ),
      h("circle.ring", { r: radius + (label ? 4 : 2.5) }),
      // A new key restarts the animation.
      node.tip?.miner === node.node &&
        view.t === Infinity &&
        h("circle.ripple", { key: node.tip.hash, r: radius }),
      h("circle.body", { r: radius }),
      isDown
        ? h("path.cross", { d: `M${-arm} ${-arm}L${arm} ${arm}M${arm} ${-arm}L${-arm} ${arm}` })
        : radius >= MIN_NUMBERED_RADIUS &&
            node.node <= MAX_SHOWN_NUMBER &&
            !(label && node.label === String(node.node)) &&
            h("text.number", null, node.node),
      style && label && this.#nodeLabel(node, style, label),
      label &&
        letter &&
        h(
          "g.branch",
          { transform: `translate(${radius - 2} ${2 - radius})` },
          h("circle", { r: 7 }),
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
