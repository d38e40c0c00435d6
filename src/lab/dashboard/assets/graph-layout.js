// Places the nodes of the topology graph, with one area for each side of a partition.

/**
 * @typedef {{x: number, y: number}} Point
 * @typedef {{x: number, y: number, width: number, height: number}} Area
 * @typedef {{points: Map<number, Point & {isUpper: boolean}>, areas: Area[], spacing: number}}
 *   GraphLayout
 */

/** Up to this many nodes of a side form a ring. More fill a disc. */
const MAX_RING = 12;
/** A ring or a line is drawn as a ring up to this size. */
const MAX_SPARSE_RING = 50;
/** Untangling a denser graph gains nothing. */
const MAX_UNTANGLED_DEGREE = 12;
const UNTANGLING_PASSES = 8;
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));
const GAP = 18;
/** The space for the title of a side. */
const TITLE = 20;

/**
 * Returns a point in the unit disc for each node.
 * @param {number[]} nodes
 * @param {Map<number, number[]>} neighbours
 * @returns {Point[]}
 */
function arrange(nodes, neighbours) {
  const index = new Map(nodes.map((node, i) => [node, i]));
  const edges = nodes.map((node) =>
    (neighbours.get(node) ?? []).flatMap((other) => index.get(other) ?? []),
  );
  const n = nodes.length;
  if (n === 1) return [{ x: 0, y: 0 }];

  const degree = Math.max(...edges.map((list) => list.length));
  const ends = edges.flat().length;
  if (n <= MAX_RING || (degree <= 2 && n <= MAX_SPARSE_RING && ends >= 2 * (n - 1))) {
    const hub =
      n > 3 && degree === n - 1 && ends === 2 * degree
        ? edges.findIndex((list) => list.length > 1)
        : -1;
    const rim = hub < 0 ? n : n - 1;
    return nodes.map((_, i) => {
      const angle =
        (2 * Math.PI * (hub >= 0 && i > hub ? i - 1 : i)) / rim - (rim === 4 ? Math.PI / 4 : 0);
      return i === hub ? { x: 0, y: 0 } : { x: Math.sin(angle), y: -Math.cos(angle) };
    });
  }

  // The seeds of a sunflower are evenly spaced. Swaps then bring linked nodes together.
  const points = nodes.map((_, i) => {
    const radius = Math.sqrt((i + 0.5) / n);
    return { x: radius * Math.cos(i * GOLDEN_ANGLE), y: radius * Math.sin(i * GOLDEN_ANGLE) };
  });
  /** @param {number} i */
  const length = (i) =>
    edges[i].reduce(
      (sum, j) => sum + (points[i].x - points[j].x) ** 2 + (points[i].y - points[j].y) ** 2,
      0,
    );
  for (let pass = 0; pass < UNTANGLING_PASSES && ends <= MAX_UNTANGLED_DEGREE * n; pass++) {
    for (let i = 0; i < n; i++) {
      for (let j = 0; j < i; j++) {
        const before = length(i) + length(j);
        [points[i], points[j]] = [points[j], points[i]];
        if (length(i) + length(j) >= before) [points[i], points[j]] = [points[j], points[i]];
      }
    }
  }
  return points;
}

/**
 * Returns one area for each side, in rows.
 * @param {number[][]} sides
 * @param {number} width
 * @param {number} height
 */
function divide(sides, width, height) {
  const columns = sides.length <= 3 ? sides.length : Math.ceil(Math.sqrt(sides.length));
  const rows = Math.ceil(sides.length / columns);
  const gap = GAP / rows;
  return sides.map((side, i) => {
    const row = Math.floor(i / columns);
    const weights = sides
      .slice(row * columns, (row + 1) * columns)
      .map((nodes) => Math.sqrt(nodes.length + 1));
    /** @param {number[]} list */
    const extent = (list) =>
      ((width + gap) * list.reduce((a, b) => a + b, 0)) / weights.reduce((a, b) => a + b);
    return {
      x: extent(weights.slice(0, i % columns)),
      y: (row * (height + gap)) / rows,
      width: extent([Math.sqrt(side.length + 1)]) - gap,
      height: (height + gap) / rows - gap,
    };
  });
}

/**
 * @param {number[][]} sides
 * @param {{a: number, b: number}[]} links
 * @param {number} width
 * @param {number} height
 * @param {boolean} isLabelled Leaves space for a name above or below each node.
 * @returns {GraphLayout}
 */
export function layOutGraph(sides, links, width, height, isLabelled) {
  /** @type {Map<number, number[]>} */
  const neighbours = new Map(sides.flat().map((node) => [node, []]));
  for (const { a, b } of links) {
    neighbours.get(a)?.push(b);
    neighbours.get(b)?.push(a);
  }
  const areas = divide(sides, width, height);
  /** @type {GraphLayout["points"]} */
  const points = new Map();
  for (const [i, side] of sides.entries()) {
    const area = areas[i];
    const [inset, bottom] = isLabelled ? [40, 42] : [14, 14];
    const top = (isLabelled ? 40 : 14) + (sides.length > 1 ? TITLE : 0);
    const unit = arrange(side, neighbours);
    const [low, high] = [Math.min(...unit.map((p) => p.y)), Math.max(...unit.map((p) => p.y))];
    const reach = Math.max(0.5, ...unit.map((p) => Math.abs(p.x)));
    const innerHeight = Math.max(0, area.height - top - bottom);
    const halfWidth = Math.max(0, Math.min(area.width / 2 - inset, 0.85 * innerHeight));
    for (const [j, { x, y }] of unit.entries()) {
      points.set(side[j], {
        x: Math.round(area.x + area.width / 2 + (halfWidth * x) / reach),
        y: Math.round(area.y + top + innerHeight * (high > low ? (y - low) / (high - low) : 0.5)),
        isUpper: y < -0.2,
      });
    }
  }
  let spacing = Infinity;
  const all = [...points.values()];
  for (const [i, p] of all.entries()) {
    for (const q of all.slice(0, i)) spacing = Math.min(spacing, Math.hypot(p.x - q.x, p.y - q.y));
  }
  return { points, areas, spacing };
}
