// Chooses the labels of the network graph, and where they go, so that none overlaps another.

import { layOutWithLabels, layOutWithoutLabels, placeOnLink } from "./graph-layout.js";
import { bandwidth, names, shape } from "../common/words.js";

/**
 * @typedef {import("../model/snapshot.js").LabNode} LabNode
 * @typedef {import("../model/snapshot.js").Link} Link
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
export const MAX_LABELLED_NODES = 16;
/** With more links, only those of the selected nodes are elements that can be clicked. */
export const MAX_CLICKABLE_LINKS = 120;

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
/** Labels without balances are used only if no others fit. */
const HIDDEN_BALANCE_COST = 100;
/** The weights and sizes of topology.css. */
export const FONTS = { name: "600 12.5px", small: "400 11.5px", balance: "600 11.5px" };
export const LINE_HEIGHT = 15;
export const STATUS_GAP = 4;
export const NOTE_HEIGHT = 17;

/** The states of a node that is down. @type {Record<string, string | undefined>} */
export const DOWN_STATES = {
  stopped: "stopped",
  failed: "failed",
  unresponsive: "not responding",
};

const ROLE_NOTES = { attacker: "attacker", away: "left the network", stuck: "stuck" };

const ruler = /** @type {CanvasRenderingContext2D} */ (
  document.createElement("canvas").getContext("2d")
);
/** @type {string | undefined} */
let fontFamily;

/** @param {string} text @param {string} font */
export function measure(text, font) {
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
export const shortName = ({ label }, style) =>
  shorten(label, FONTS.name, style.width, /\d{0,3}$/.exec(label)?.[0].length ?? 0);

/** @param {LabNode} node */
export const statusOf = (node) =>
  node.state === "up" ? `#${node.tip?.height ?? 0}` : (DOWN_STATES[node.state] ?? node.state);

/** @param {LabNode} node */
export const roleOf = ({ isAttacker, isAway, isStuck }) =>
  isAttacker ? "attacker" : isAway ? "away" : isStuck && "stuck";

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
 * @property {string} balance As wide as the balance of any node. Empty if the log has none.
 */

/** @param {Content} content @param {Size} size @returns {Pick<Plan, "layout" | "style">} */
function planNodes({ sides, links, height, balance }, size) {
  const numbers = sides.map((side) => side.map(({ node }) => node));
  const nodes = new Map(sides.flat().map((node) => [node.node, node]));
  const fitting = (nodes.size <= MAX_LABELLED_NODES ? LABEL_STYLES : []).flatMap((style) => {
    const layout = layOutWithLabels(numbers, links, size, style.radius, (number) => {
      const node = /** @type {LabNode} */ (nodes.get(number));
      const name = measure(shortName(node, style), FONTS.name);
      const status = measure(node.state === "up" ? height : statusOf(node), FONTS.small);
      const coins = balance ? measure(balance, FONTS.balance) : 0;
      if (style.status === "none") return { width: name, height: LINE_HEIGHT };
      // Below a name, the balance takes the place of the height.
      if (style.status === "below")
        return { width: Math.max(name, status, coins), height: 2 * LINE_HEIGHT };
      return {
        width: Math.max(name + STATUS_GAP + status, coins),
        height: (balance ? 2 : 1) * LINE_HEIGHT,
      };
    });
    const penalty = balance && style.status === "none" ? HIDDEN_BALANCE_COST : 0;
    return layout ? { layout, style, cost: layout.cost + style.cost + penalty } : [];
  });
  const best = fitting.sort((a, b) => a.cost - b.cost).at(0);
  return (
    best ?? {
      layout: layOutWithoutLabels(numbers, links, size),
      style: undefined,
    }
  );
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
export function plan(content, size, rows = 0) {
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
  const roles = Object.entries(ROLE_NOTES).flatMap(([role, words]) => {
    const nodes = content.sides.flat().filter((node) => roleOf(node) === role);
    const who = names(nodes.map((node) => ({ name: shortName(node, LABEL_STYLES[1]) })));
    return nodes.length ? `${who}: ${words}` : [];
  });
  const shapes = content.unusual
    .filter(({ key }) => !linkLabels.has(key))
    .map((link) => `Link ${link.a}–${link.b}: ${linkWords(link).join(", ")}`);
  /** @type {string[]} */
  const notes = [];
  for (const note of [...states, ...roles, ...shapes]) {
    const joined = `${notes.at(-1)} · ${note}`;
    if (notes.length && measure(joined, FONTS.small) <= size.width) notes.splice(-1, 1, joined);
    else notes.push(shorten(note, FONTS.small, size.width, 0));
  }
  if (notes.length > rows) return plan(content, size, notes.length);
  return { layout, style, linkLabels, notes };
}
