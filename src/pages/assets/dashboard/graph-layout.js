// Places the nodes of the topology graph and their labels, with one area for each side of a
// partition. Nothing that it places overlaps: a label for which there is no space is left out.

/**
 * @typedef {{x: number, y: number}} Point
 * @typedef {{width: number, height: number}} Size
 * @typedef {Point & Size} Box
 * @typedef {{a: number, b: number}} Edge
 *
 * @typedef {object} GraphLayout
 * @property {Box[]} areas One for each side.
 * @property {Map<number, Point>} points
 * @property {number} radius
 * @property {Map<number, Box>} labels Of all nodes, or of none.
 * @property {number} cost How hard the labels are to read, as a mean over the nodes.
 */

/** Up to this many nodes of a side form a ring. More fill a disc. */
const MAX_RING = 16;
/** A ring or a line is drawn as a ring while its nodes are at least this far apart. */
const MIN_RING_SPACING = 17;
/** Untangling a denser graph gains nothing. */
const MAX_UNTANGLED_DEGREE = 12;
const UNTANGLING_PASSES = 8;
const SPREADING_PASSES = 30;
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));
/** How much wider than high the nodes of a side may be spread, and how much higher than wide. */
const [MAX_WIDENING, MAX_HEIGHTENING] = [1.6, 2.4];
const GAP = 12;
/** The space for the title of a side. */
const TITLE = 20;
/** A lower side has no title. */
export const MIN_TITLED_HEIGHT = 64;
const PADDING = 4;
const MAX_RADIUS = 13;
/** A smaller node does not show its number. */
export const MIN_NUMBERED_RADIUS = 7;
/** The selection ring and the branch badge of a labelled node extend this far beyond it. */
const HALO = 5;
/**
 * What makes a label hard to read: a link runs through it, it is as near to another node as to its
 * own, it is off centre, it points inwards, or the nodes had to move close together.
 */
const COSTS = { crossed: 1.5, ambiguous: 1.5, offCentre: 0.4, inward: 1, crowded: 2 };
/** The fractions of a link at which its label may stand, the best first. */
const LINK_STOPS = [0.5, 0.42, 0.58, 0.34, 0.66, 0.26, 0.74];

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

/** @param {Point} p @param {Point} q */
const distance = (p, q) => Math.sqrt((p.x - q.x) ** 2 + (p.y - q.y) ** 2);

/** @param {number} value @param {number} low @param {number} high */
const clamp = (value, low, high) => Math.max(low, Math.min(high, value));

/** @param {Point} centre @param {Size} size @returns {Box} */
const around = ({ x, y }, { width, height }) => ({
  x: x - width / 2,
  y: y - height / 2,
  width,
  height,
});

/** @param {Box} box */
export const centreOf = (box) => ({ x: box.x + box.width / 2, y: box.y + box.height / 2 });

/** @param {Box} box @param {number} x @param {number} y @returns {Box} */
const shrink = (box, x, y) =>
  around(centreOf(box), {
    width: Math.max(0, box.width - 2 * x),
    height: Math.max(0, box.height - 2 * y),
  });

/** @param {Box} a @param {Box} b */
const overlap = (a, b) =>
  a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;

/**
 * Returns the point of `box` that is nearest to `point`.
 * @param {Box} box
 * @param {Point} point
 */
const nearest = (box, point) => ({
  x: clamp(point.x, box.x, box.x + box.width),
  y: clamp(point.y, box.y, box.y + box.height),
});

/** @param {Box} outer @param {Box} inner */
const contains = (outer, inner) =>
  [inner, { x: inner.x + inner.width, y: inner.y + inner.height }].every(
    (corner) => distance(corner, nearest(outer, corner)) < 0.01,
  );

/**
 * Returns true if the line between `ends` crosses `box`.
 * @param {Box} box
 * @param {Point[]} ends
 */
function crosses(box, ends) {
  const [p, q] = ends;
  const [dx, dy] = [q.x - p.x, q.y - p.y];
  const { x, y } = centreOf(box);
  const bounds = { x: Math.min(p.x, q.x), y: Math.min(p.y, q.y) };
  return (
    overlap(box, { ...bounds, width: Math.abs(dx), height: Math.abs(dy) }) &&
    2 * Math.abs(dx * (y - p.y) - dy * (x - p.x)) <
      Math.abs(dx) * box.height + Math.abs(dy) * box.width
  );
}

/** Returns the least distance between two points. @param {Point[]} points */
const spacing = (points) =>
  Math.min(...points.map((p, i) => Math.min(...points.slice(0, i).map((q) => distance(p, q)))));

/**
 * Scales `points` so that they reach the edges of `box`.
 * @param {Point[]} points
 * @param {Box} box
 */
function stretch(points, box) {
  const [xs, ys] = [points.map((p) => p.x), points.map((p) => p.y)].map((values) => {
    const [low, high] = [Math.min(...values), Math.max(...values)];
    return values.map((value) => (high - low > 0.01 ? (value - low) / (high - low) : 0.5));
  });
  return points.map((_, i) => ({ x: box.x + xs[i] * box.width, y: box.y + ys[i] * box.height }));
}

/**
 * Returns `n` points at equal distances on the ellipse in `box`.
 * @param {number} n
 * @param {Box} box
 */
function ring(n, box) {
  const steps = 24 * n;
  // The corners of a polygon with few sides look best at equal angles.
  const shape = n > 6 ? box : { width: 1, height: 1 };
  const outline = Array.from({ length: steps + 1 }, (_, i) => {
    const angle = (2 * Math.PI * i) / steps - (n === 4 ? Math.PI / 4 : 0);
    return { x: (shape.width + 1) * Math.sin(angle), y: -(shape.height + 1) * Math.cos(angle) };
  });
  const lengths = [0];
  for (let i = 1; i <= steps; i++)
    lengths.push(lengths[i - 1] + distance(outline[i - 1], outline[i]));
  const points = Array.from(
    { length: n },
    (_, i) => outline[lengths.findIndex((length) => length >= (i / n - 1e-9) * lengths[steps])],
  );
  return stretch(points, box);
}

/**
 * Spreads points evenly over `box`, with linked ones near each other.
 * @param {number[][]} edges The neighbours of each point.
 * @param {Box} box
 */
function disc(edges, box) {
  const n = edges.length;
  // The seeds of a sunflower are evenly spaced, until they are stretched.
  const seeds = edges.map((_, i) => {
    const radius = Math.sqrt((i + 0.5) / n);
    return { x: radius * Math.cos(i * GOLDEN_ANGLE), y: radius * Math.sin(i * GOLDEN_ANGLE) };
  });
  const points = stretch(seeds, box);
  const wanted = 1.1 * Math.sqrt((box.width * box.height) / n);
  for (let pass = 0; pass < SPREADING_PASSES; pass++) {
    for (let i = 0; i < n; i++) {
      for (let j = 0; j < i; j++) {
        const [p, q] = [points[i], points[j]];
        const push = (wanted / (distance(p, q) || 1) - 1) / 2;
        if (push <= 0) continue;
        const [dx, dy] = [push * (p.x - q.x), push * (p.y - q.y)];
        points[i] = nearest(box, { x: p.x + dx, y: p.y + dy });
        points[j] = nearest(box, { x: q.x - dx, y: q.y - dy });
      }
    }
  }
  if (edges.flat().length > MAX_UNTANGLED_DEGREE * n) return points;
  /** @param {number} i */
  const length = (i) => edges[i].reduce((all, j) => all + distance(points[i], points[j]) ** 2, 0);
  for (let pass = 0; pass < UNTANGLING_PASSES; pass++) {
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
 * Returns a point in `space` for each node.
 * @param {number[]} nodes
 * @param {Edge[]} links
 * @param {Box} space
 * @returns {Point[]}
 */
function arrange(nodes, links, space) {
  const n = nodes.length;
  if (n === 1) return [centreOf(space)];
  const box = around(centreOf(space), {
    width: Math.min(space.width, MAX_WIDENING * space.height),
    height: n === 2 ? space.height : Math.min(space.height, MAX_HEIGHTENING * space.width),
  });
  const index = new Map(nodes.map((node, i) => [node, i]));
  /** @type {number[][]} */
  const edges = nodes.map(() => []);
  for (const { a, b } of links) {
    const [i, j] = [index.get(a), index.get(b)];
    if (i === undefined || j === undefined) continue;
    edges[i].push(j);
    edges[j].push(i);
  }
  const degree = Math.max(...edges.map((list) => list.length));
  const ends = edges.flat().length;
  const isStar = n > 3 && degree === n - 1 && ends === 2 * degree;
  const isPath = degree <= 2 && ends >= 2 * (n - 1);
  if (n > MAX_RING && !isStar && !isPath) return disc(edges, box);
  const points = ring(isStar ? n - 1 : n, box);
  if (isStar) {
    const hub = edges.findIndex((list) => list.length > 1);
    points.splice(hub, 0, centreOf(box));
  }
  return spacing(points) < MIN_RING_SPACING ? disc(edges, box) : points;
}

/**
 * Divides `length` in the proportions of `weights`.
 * @param {number} length
 * @param {number[]} weights
 */
function split(length, weights) {
  const gap = Math.min(GAP, length / weights.length / 8);
  const unit = (length - gap * (weights.length - 1)) / sum(weights);
  return weights.map((weight, i) => [unit * sum(weights.slice(0, i)) + gap * i, unit * weight]);
}

/**
 * Returns one area for each side, in rows.
 * @param {number[][]} sides
 * @param {Size} size
 * @returns {Box[]}
 */
function divide(sides, size) {
  const columns = sides.length <= 3 ? sides.length : Math.ceil(Math.sqrt(sides.length));
  const weights = sides.map((side) => Math.sqrt(side.length + 1));
  const rows = Array.from({ length: Math.ceil(sides.length / columns) }, (_, row) =>
    weights.slice(row * columns, (row + 1) * columns),
  );
  const heights = rows.map((row) => Math.max(...row));
  return split(size.height, heights).flatMap(([y, height], i) =>
    split(size.width, rows[i]).map(([x, width]) => ({ x, y, width, height })),
  );
}

/** Returns the part of each area below its title. @param {Box[]} areas */
const interiors = (areas) =>
  areas.map((area) => {
    if (areas.length === 1) return area;
    const title = area.height < MIN_TITLED_HEIGHT ? 0 : TITLE;
    return shrink({ ...area, y: area.y + title, height: area.height - title }, PADDING, PADDING);
  });

/**
 * Gives each node a label beside it, on the outside and clear of links where possible.
 * @param {Point[]} points
 * @param {Size[]} sizes
 * @param {Point[][]} wires
 * @param {Box} space
 * @param {number} reach The radius of a node with its halo.
 * @returns {{boxes: Box[], cost: number} | undefined} Undefined if one of them does not fit.
 */
function placeLabels(points, sizes, wires, space, reach) {
  const middle = centreOf(space);
  const bodies = points.map((point) => around(point, { width: 2 * reach, height: 2 * reach }));
  const choices = points.map((point, i) => {
    const { width, height } = sizes[i];
    const inside = shrink(space, width / 2, height / 2);
    const [dx, dy] = [reach + width / 2 + 1, reach + height / 2];
    const slide = Math.max(0, width / 2 - reach / 2);
    const offsets = [
      ...[dy, -dy].flatMap((y) => [0, -slide, slide].map((x) => [x, y])),
      ...[dx, -dx].map((x) => [x, 0]),
    ];
    const outward = Math.atan2(point.y - middle.y + 1, point.x - middle.x);
    return offsets
      .map(([x, y]) => {
        const box = around(nearest(inside, { x: point.x + x, y: point.y + y }), sizes[i]);
        const isAmbiguous = points.some(
          (other) => other !== point && distance(other, nearest(box, other)) < reach + HALO,
        );
        const cost = sum([
          COSTS.crossed * Math.sqrt(wires.filter((wire) => crosses(box, wire)).length),
          isAmbiguous ? COSTS.ambiguous : 0,
          x && y ? COSTS.offCentre : 0,
          (COSTS.inward * (1 - Math.cos(Math.atan2(y, x) - outward))) / 2,
        ]);
        return { box, cost };
      })
      .filter(({ box }) => contains(space, box))
      .filter(({ box }) => !bodies.some((body) => overlap(shrink(box, 0.1, 0.1), body)))
      .sort((a, b) => a.cost - b.cost);
  });
  // Each label takes its best free choice in turn, and each node gets to go first once.
  const attempts = points.flatMap((_, first) => {
    /** @type {Box[]} */
    const boxes = [];
    let cost = 0;
    for (let turn = 0; turn < points.length; turn++) {
      const i = (first + turn) % points.length;
      const free = choices[i].find(({ box }) => !boxes.some((b) => overlap(shrink(box, -4, 0), b)));
      if (!free) return [];
      boxes[i] = free.box;
      cost += free.cost;
    }
    return { boxes, cost };
  });
  return attempts.sort((a, b) => a.cost - b.cost).at(0);
}

/**
 * Lays out nodes with a label each.
 * @param {number[][]} sides
 * @param {Edge[]} links
 * @param {Size} size
 * @param {number} radius
 * @param {(node: number) => Size} labelSize
 * @returns {GraphLayout | undefined} Undefined if the labels do not fit.
 */
export function layOutWithLabels(sides, links, size, radius, labelSize) {
  const areas = divide(sides, size);
  /** @type {GraphLayout} */
  const layout = { areas, points: new Map(), radius, labels: new Map(), cost: 0 };
  const reach = radius + HALO;
  for (const [i, space] of interiors(areas).entries()) {
    const side = sides[i];
    const sizes = side.map(labelSize);
    const width = Math.max(...sizes.map((size) => size.width)) + 1;
    const height = Math.max(...sizes.map((size) => size.height));
    // Labels above and below the nodes need narrow margins, and labels beside them wide ones.
    const margins = [Math.max(reach, width / 2), reach, reach + width / 2, reach + width];
    const attempts = margins.flatMap((margin) => {
      const points = arrange(side, links, shrink(space, margin, reach + height));
      if (spacing(points) < 2 * reach) return [];
      const wires = links
        .map(({ a, b }) => [points[side.indexOf(a)], points[side.indexOf(b)]])
        .filter(([p, q]) => p && q);
      const placed = placeLabels(points, sizes, wires, space, reach);
      const crowding = COSTS.crowded * side.length * Math.max(0, 1 - spacing(points) / (4 * reach));
      return placed ? [{ points, boxes: placed.boxes, cost: placed.cost + crowding }] : [];
    });
    if (!attempts.length) return undefined;
    // A later attempt moves the nodes closer together, which has to gain something.
    const best = attempts.reduce((a, b) => (b.cost < a.cost - 1 ? b : a));
    layout.cost += best.cost / sides.flat().length;
    for (const [j, node] of side.entries()) {
      layout.points.set(node, best.points[j]);
      layout.labels.set(node, best.boxes[j]);
    }
  }
  return layout;
}

/**
 * Lays out nodes without labels, as large as they fit.
 * @param {number[][]} sides
 * @param {Edge[]} links
 * @param {Size} size
 * @returns {GraphLayout}
 */
export function layOutWithoutLabels(sides, links, size) {
  const areas = divide(sides, size);
  /** @type {GraphLayout["points"]} */
  const points = new Map();
  let radius = MAX_RADIUS;
  for (const [i, space] of interiors(areas).entries()) {
    const cell = Math.sqrt((space.width * space.height) / sides[i].length);
    const margin = Math.min(MAX_RADIUS + 2, cell / 2.5, space.width / 2, space.height / 2);
    const arranged = arrange(sides[i], links, shrink(space, margin, margin));
    for (const [j, node] of sides[i].entries()) points.set(node, arranged[j]);
    // Space is left for the links, unless the number in a node needs it.
    const apart = spacing(arranged);
    radius = Math.min(radius, margin, clamp(MIN_NUMBERED_RADIUS + 1, 0.35 * apart, 0.45 * apart));
  }
  return { areas, points, radius: Math.max(2, radius), labels: new Map(), cost: 0 };
}

/**
 * Returns a box on `link` that is clear of the nodes, their labels and `taken`, if there is one.
 * @param {GraphLayout} layout
 * @param {Edge} link
 * @param {Size} size
 * @param {Box[]} taken
 * @param {Edge[]} links The label avoids these where it can, so that it is clear whose it is.
 * @returns {Box | undefined}
 */
export function placeOnLink({ areas, points, radius, labels }, link, size, taken, links) {
  /** @param {Edge} edge */
  const ends = ({ a, b }) => [a, b].flatMap((node) => points.get(node) ?? []);
  const [p, q] = ends(link);
  const reach = radius + (labels.size ? HALO : 1);
  const bodies = [...points.values()].map((point) =>
    around(point, { width: 2 * reach, height: 2 * reach }),
  );
  const obstacles = [...bodies, ...labels.values(), ...taken];
  const spaces = interiors(areas);
  const free = LINK_STOPS.map((along) =>
    around({ x: p.x + along * (q.x - p.x), y: p.y + along * (q.y - p.y) }, size),
  ).filter(
    (box) =>
      spaces.some((space) => contains(space, box)) &&
      !obstacles.some((other) => overlap(box, other)),
  );
  /** @param {Box} box */
  const isClear = (box) => links.every((other) => other === link || !crosses(box, ends(other)));
  return free.find(isClear) ?? free.at(0);
}
