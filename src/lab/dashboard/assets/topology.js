// The graph of nodes and links.

import { inkOn } from "./block-tree.js";
import { h, render } from "./dom.js";
import {
  centreOf,
  layOutWithLabels,
  layOutWithoutLabels,
  MIN_NUMBERED_RADIUS,
  MIN_TITLED_HEIGHT,
  placeOnLink,
} from "./graph-layout.js";
import { entry } from "./model.js";
import { bandwidth, names, percent, shape } from "./words.js";

/**
 * @typedef {import("./snapshot.js").LabNode} LabNode
 * @typedef {import("./snapshot.js").Link} Link
 * @typedef {import("./graph-layout.js").Box} Box
 * @typedef {import("./graph-layout.js").Size} Size
 * @typedef {(typeof LABEL_STYLES)[number]} LabelStyle
 *
 * Where everything goes, and what the labels say.
 * @typedef {object} Plan
 * @property {import("./graph-layout.js").GraphLayout} layout
 * @property {LabelStyle | undefined} style Undefined if the nodes have no labels.
 * @property {Map<string, {box: Box, lines: string[]}>} linkLabels
 * @property {string[]} notes Lines below the graph, for what has no space for a label.
 */

/** Up to this many nodes carry their name and height, if there is space. */
const MAX_LABELLED_NODES = 16;
/** With more links, only those of the selected nodes are elements that can be clicked. */
const MAX_CLICKABLE_LINKS = 120;
/** With more links, only those that differ from the rest have a label. */
const MAX_LABELLED_LINKS = 8;
/** More links are drawn thin, and without animation. */
const MAX_BOLD_LINKS = 45;

/**
 * The ways to label a node. `status` says where its height or state stands, and `width` is the most
 * that its name may take. Of those that fit, the one is used whose `cost` and that of its layout
 * have the least sum.
 */
const LABEL_STYLES = [
  { radius: 16, status: "beside", width: 120, cost: 0 },
  { radius: 16, status: "below", width: 90, cost: 0.2 },
  { radius: 13, status: "below", width: 66, cost: 0.4 },
  { radius: 13, status: "none", width: 66, cost: 1 },
  { radius: 11, status: "none", width: 54, cost: 1.5 },
];
/** The weights and sizes of topology.css. */
const FONTS = { name: "600 12.5px", small: "400 11.5px" };
const LINE_HEIGHT = 15;
const STATUS_GAP = 4;
const NOTE_HEIGHT = 17;

/** The states of a node that is down. @type {Record<string, string | undefined>} */
const DOWN_STATES = { stopped: "stopped", failed: "failed", unresponsive: "not responding" };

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

const ruler = /** @type {CanvasRenderingContext2D} */ (
  document.createElement("canvas").getContext("2d")
);
/** @type {string | undefined} */
let fontFamily;

/** @param {string} text @param {string} font */
function measure(text, font) {
  fontFamily ??= getComputedStyle(document.body).fontFamily;
  ruler.font = `${font} ${fontFamily}`;
  return Math.ceil(ruler.measureText(text).width) + 2;
}

/**
 * Shortens `text` to `width`.
 * @param {string} text
 * @param {string} font
 * @param {number} width
 * @param {number} tail How many characters of its end are kept.
 */
function shorten(text, font, width, tail) {
  const characters = [...text];
  const end = characters.splice(characters.length - tail).join("");
  let short = text;
  while (measure(short, font) > width && characters.pop())
    short = `${characters.join("").trimEnd()}…${end}`;
  return short;
}

/**
 * Long names often differ only in a number at their end, so that is kept.
 * @param {LabNode} node
 * @param {LabelStyle} style
 */
const shortName = ({ name }, style) =>
  shorten(name, FONTS.name, style.width, /\d{0,3}$/.exec(name)?.[0].length ?? 0);

/** @param {LabNode} node */
const statusOf = (node) =>
  node.state === "up" ? `#${node.tip?.height ?? 0}` : (DOWN_STATES[node.state] ?? node.state);

/**
 * Returns the delay and the bandwidth of a link, without a delay of zero beside a bandwidth.
 * @param {Link} link
 */
function linkWords(link) {
  const delay = shape({ ...link, bandwidth: null });
  if (!link.bandwidth) return [delay];
  return [...(link.latency_ms || link.jitter_ms ? [delay] : []), bandwidth(link.bandwidth)];
}

/**
 * Everything that a plan depends on.
 * @typedef {object} Content
 * @property {LabNode[][]} sides
 * @property {Link[]} links
 * @property {Link[]} unusual The links that need a label.
 * @property {Link[]} usual The links that have a label if all of them can.
 * @property {string} height As wide as the height of any node, so that a block moves no label.
 */

/** @param {Content} content @param {Size} size @returns {Pick<Plan, "layout" | "style">} */
function planNodes({ sides, links, height }, size) {
  const numbers = sides.map((side) => side.map(({ node }) => node));
  const nodes = new Map(sides.flat().map((node) => [node.node, node]));
  const fitting = (nodes.size <= MAX_LABELLED_NODES ? LABEL_STYLES : []).flatMap((style) => {
    const layout = layOutWithLabels(numbers, links, size, style.radius, (number) => {
      const node = /** @type {LabNode} */ (nodes.get(number));
      const name = measure(shortName(node, style), FONTS.name);
      const status = measure(node.state === "up" ? height : statusOf(node), FONTS.small);
      if (style.status === "none") return { width: name, height: LINE_HEIGHT };
      return style.status === "below"
        ? { width: Math.max(name, status), height: 2 * LINE_HEIGHT }
        : { width: name + STATUS_GAP + status, height: LINE_HEIGHT };
    });
    return layout ? { layout, style, cost: layout.cost + style.cost } : [];
  });
  const best = fitting.sort((a, b) => a.cost - b.cost).at(0);
  return best ?? { layout: layOutWithoutLabels(numbers, links, size), style: undefined };
}

/** @param {Content} content @param {Plan["layout"]} layout */
function planLinks({ links, unusual, usual }, layout) {
  /** @type {Plan["linkLabels"]} */
  const labels = new Map();
  const avoided = links.length <= MAX_CLICKABLE_LINKS ? links : [];
  /** @param {Link} link */
  const place = (link) => {
    const words = linkWords(link);
    const taken = [...labels.values()].map(({ box }) => box);
    for (const lines of [[words.join(", ")], words]) {
      const width = Math.max(...lines.map((line) => measure(line, FONTS.small))) + 8;
      const size = { width, height: lines.length * LINE_HEIGHT + 2 };
      const box = placeOnLink(layout, link, size, taken, avoided);
      if (box) return labels.set(link.key, { box, lines });
    }
    return undefined;
  };
  for (const link of unusual) place(link);
  // The title of the graph has the usual shape too.
  if (!usual.every(place)) for (const { key } of usual) labels.delete(key);
  return labels;
}

/**
 * @param {Content} content
 * @param {Size} size
 * @param {number} rows How many lines are reserved for notes.
 * @returns {Plan}
 */
function plan(content, size, rows = 0) {
  const { layout, style } = planNodes(content, {
    ...size,
    height: Math.max(0, size.height - rows * NOTE_HEIGHT),
  });
  const linkLabels = planLinks(content, layout);
  const unexplained = style && style.status !== "none" ? [] : content.sides.flat();
  const states = Object.entries(DOWN_STATES).flatMap(([state, words]) => {
    const nodes = unexplained.filter((node) => node.state === state);
    const who = names(nodes.map((node) => ({ name: shortName(node, LABEL_STYLES[1]) })));
    return nodes.length ? `${who}: ${words}` : [];
  });
  const shapes = content.unusual
    .filter(({ key }) => !linkLabels.has(key))
    .map((link) => `Link ${link.a}–${link.b}: ${linkWords(link).join(", ")}`);
  /** @type {string[]} */
  const notes = [];
  for (const note of [...states, ...shapes]) {
    const joined = `${notes.at(-1)} · ${note}`;
    if (notes.length && measure(joined, FONTS.small) <= size.width) notes.splice(-1, 1, joined);
    else notes.push(shorten(note, FONTS.small, size.width, 0));
  }
  if (notes.length > rows) return plan(content, size, notes.length);
  return { layout, style, linkLabels, notes };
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
    };
    const key = JSON.stringify([
      this.#size,
      this.view.model.lab?.started_at,
      nodes.map(({ name, side, state }) => [name, side, state]),
      nodes.length <= MAX_LABELLED_NODES && content.height,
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
      const power = nodes.reduce((sum, node) => sum + (node.state === "up" ? node.share : 0), 0);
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
    const status = style.status === "below" ? { x: start, dy: LINE_HEIGHT } : { dx: STATUS_GAP };
    return h(
      "text.name",
      {
        x: start,
        y: y - (box.height - LINE_HEIGHT) / 2,
        style: { "text-anchor": ["end", "middle", "start"][side + 1] },
      },
      shortName(node, style),
      style.status !== "none" && h("tspan", status, statusOf(node)),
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
      h("circle.ring", { r: radius + (label ? 4 : 2.5) }),
      // A new key restarts the animation.
      node.tip?.miner === node.node &&
        view.t === Infinity &&
        h("circle.ripple", { key: node.tip.hash, r: radius }),
      h("circle.body", { r: radius }),
      isDown
        ? h("path.cross", { d: `M${-arm} ${-arm}L${arm} ${arm}M${arm} ${-arm}L${-arm} ${arm}` })
        : radius >= MIN_NUMBERED_RADIUS && h("text.number", null, node.node),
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
