// A scrollable block tree. Only the blocks in view are in the document, and the view follows the
// highest block until the user scrolls away. A fork that is too long for the view is folded.
// Needs theme.css and block-tree.css.

import { columnOf, fold, heightsIn, layOut } from "./tree-layout.js";

/** @typedef {import("./tree-layout.js").TreeBlock} TreeBlock */

/**
 * @typedef {object} Look
 * @property {"active" | "fork" | "stale" | "pending" | "invalid" | "withheld"} state
 * @property {string} title The tooltip and accessible name.
 * @property {string} [color] As `#rrggbb`.
 * @property {string} [tag] A word below the height.
 * @property {string} [badge] A few characters on the upper edge.
 */

/**
 * A label that points at a block.
 * @typedef {object} Marker
 * @property {string} hash
 * @property {string} short Shown where there is only one column of space.
 * @property {string} title
 * @property {{text: string, color?: string}[]} [chips]
 */

/**
 * @template {TreeBlock} B
 * @typedef {object} Scene
 * @property {ReadonlyMap<string, B>} blocks By hash.
 * @property {string | null} trunk The tip of the chain to draw as the straight top lane.
 * @property {(block: B) => Look} look Called only for the blocks in view.
 * @property {Marker[]} [markers] At most one for each block.
 * @property {string[]} [keep] The blocks that should stay in view, the most important first.
 * @property {string | null} [selected]
 */

/**
 * What one column shows in one lane: a block, or the number of blocks in a fold.
 * @template {TreeBlock} B
 * @typedef {object} Cell
 * @property {B[]} blocks Oldest first.
 * @property {B} block The newest.
 * @property {boolean} isFold
 */

// In pixels. block-tree.css has the same block sizes.
const BLOCK_WIDTH = 62;
const BADGE_RISE = 5;
const COLUMN = 82;
const MARGIN = 18;
const BOTTOM_MARGIN = 9;
/** The height of the row of markers that have no block to point at. */
const PINNED_ROW = 24;
/**
 * The height of a block, the space above the top lane, and the limits of the distance between
 * lanes. Flat blocks are used when the lanes of the kept blocks would not fit otherwise.
 */
const FULL = { block: 48, top: 30, minPitch: 78, maxPitch: 96 };
const FLAT = { block: 22, top: 8, minPitch: 26, maxPitch: 48 };
/** With lanes closer than this, a marker has one row of chips instead of two. */
const TWO_ROW_PITCH = 86;
const CHIPS_PER_ROW = 2;
/** How far the highlight of a competing branch extends around its blocks. */
const BAND = 7;
/** The space after the highest block, for its marker. */
const MARKER_WIDTH = 180;
/** In a narrower view all markers stand above their blocks, which leaves space for two more. */
const MIN_WIDE_VIEW = 520;
/** Columns drawn beyond each edge of the view, so that scrolling shows no gap. */
const OVERSCAN = 3;
/** Further lanes are only counted, because a browser takes minutes to paint the edges of thousands. */
const MAX_LANES = 64;
const SVG = "http://www.w3.org/2000/svg";

/**
 * @param {string} tag
 * @param {string} className
 * @param {string} [text]
 */
function element(tag, className, text = "") {
  return Object.assign(document.createElement(tag), { className, textContent: text });
}

/**
 * Returns black or white, whichever is more legible on `color`.
 * @param {string} color As `#rrggbb`.
 */
export function inkOn(color) {
  const [r, g, b] = [1, 3, 5].map((i) => (Number.parseInt(color.slice(i, i + 2), 16) / 255) ** 2.2);
  return 0.2126 * r + 0.7152 * g + 0.0722 * b > 0.2 ? "#10141a" : "#ffffff";
}

/** Elements that are reused by key between draws, which keeps focus and transitions. */
class Pool {
  /** @type {Map<string, HTMLElement | SVGElement>} */
  items = new Map();
  /** @type {Set<string>} */
  #used = new Set();

  /** @param {Element} parent @param {() => HTMLElement | SVGElement} create */
  constructor(parent, create) {
    this.parent = parent;
    this.create = create;
  }

  /** @param {string} key */
  get(key) {
    this.#used.add(key);
    const item = this.items.get(key) ?? this.parent.appendChild(this.create());
    this.items.set(key, item);
    return item;
  }

  /** Removes the elements that were not requested since the last sweep. */
  sweep() {
    for (const [key, item] of this.items) {
      if (this.#used.has(key)) continue;
      item.remove();
      this.items.delete(key);
    }
    this.#used.clear();
  }
}

/** @template {TreeBlock} B */
export class BlockTree {
  /** @type {Scene<B> | null} */
  #scene = null;
  /** @type {import("./tree-layout.js").Layout<B>} */
  #layout = layOut(new Map(), null);
  /** The blocks of `keep`. @type {B[]} */
  #kept = [];
  /** @type {import("./tree-layout.js").Fold[]} */
  #folds = [];
  /** True from when the user opens a fold until the view follows the highest block again. */
  #isUnfolded = false;
  #size = FULL;
  #following = true;
  /** The block that the Tab key reaches. */
  #cursor = "";
  /** The last scroll position that this class set, which is not scrolling by the user. */
  #ownScroll = 0;
  #width = 0;
  #height = 0;
  #scroller = element("div", "tree-scroller");
  #stage = element("div", "tree-stage");
  #latest = element("button", "button tree-latest");
  #pinned = element("div", "tree-pinned");
  #bands = this.#layer("rect");
  #edges = this.#layer("path");
  #blocks = new Pool(this.#stage, () => element("button", "tree-block"));
  #foldButtons = new Pool(this.#stage, () => element("button", "tree-fold"));
  #markers = new Pool(this.#stage, () => element("div", "tree-marker"));

  /**
   * @param {HTMLElement} container Is emptied. The page gives it a height.
   * @param {{onSelect: (hash: string) => void}} options
   */
  constructor(container, { onSelect }) {
    container.classList.add("block-tree");
    container.replaceChildren(this.#scroller, this.#pinned, this.#latest);
    this.#scroller.append(this.#stage);
    this.#scroller.role = "group";
    this.#scroller.ariaLabel = "Block tree. The arrow keys move between blocks.";
    this.#latest.hidden = true;
    this.#latest.addEventListener("click", () => this.follow());
    this.#stage.addEventListener("click", ({ target }) => {
      const { hash, fold } = /** @type {Element} */ (target).closest("button")?.dataset ?? {};
      if (hash) onSelect(hash);
      if (fold) this.#focus(fold);
    });
    this.#stage.addEventListener("keydown", (event) => this.#navigate(event));
    this.#scroller.addEventListener("scroll", () => this.#adoptUserScroll());
    this.#scroller.addEventListener("wheel", (event) => this.#wheel(event), { passive: false });
    new ResizeObserver(() => {
      this.#width = this.#scroller.clientWidth;
      this.#height = this.#scroller.clientHeight;
      this.#scrollTo(this.#following ? Infinity : this.#ownScroll);
    }).observe(this.#scroller);
  }

  /**
   * Replaces what is shown.
   * @param {Scene<B>} scene
   */
  update(scene) {
    // The browser reports a scroll only with the next frame.
    this.#adoptUserScroll();
    const before = this.#layout;
    this.#scene = scene;
    this.#layout = layOut(scene.blocks, scene.trunk);
    this.#kept = (scene.keep ?? []).flatMap((hash) => scene.blocks.get(hash) ?? []);
    if (!this.#kept.length) this.#isUnfolded = false;
    const unmoved = this.#ownScroll - (this.#layout.lowest - before.lowest) * COLUMN;
    if (this.#layout.lowest !== before.lowest) this.#stage.classList.add("still");
    this.#scrollTo(this.#following ? Infinity : unmoved);
    const shift = this.#ownScroll - unmoved;
    if (shift > 1 && shift <= 2 * COLUMN && !matchMedia("(prefers-reduced-motion)").matches) {
      this.#stage.animate(
        { translate: [`${shift}px`, "0px"] },
        { duration: 240, easing: "ease-out" },
      );
    }
  }

  /** Scrolls to the highest block, and stays with it. */
  follow() {
    this.#isUnfolded = false;
    this.#scrollTo(Infinity);
  }

  /**
   * Scrolls a block into view, and opens the folds if it is in one.
   * @param {string} hash
   */
  reveal(hash) {
    const block = this.#scene?.blocks.get(hash);
    if (!block) return;
    const isFolded = !this.#cells(this.#column(block)).some(
      (cell) => cell.block === block && !cell.isFold,
    );
    if (isFolded) {
      this.#isUnfolded = true;
      this.#refold();
    }
    const x = this.#x(block) - this.#ownScroll;
    if (isFolded || x < 0 || x + BLOCK_WIDTH > this.#width)
      this.#scrollTo(this.#x(block) - this.#width / 2);
  }

  /** @param {string} hash */
  #focus(hash) {
    this.#cursor = hash;
    this.reveal(hash);
    this.#draw();
    this.#blocks.items.get(hash)?.focus();
  }

  /**
   * Adds a layer of SVG shapes above the earlier ones.
   * @param {string} tag
   */
  #layer(tag) {
    const svg = this.#stage.appendChild(document.createElementNS(SVG, "svg"));
    return new Pool(svg, () => document.createElementNS(SVG, tag));
  }

  /** @param {{height: number}} block */
  #column({ height }) {
    return columnOf(this.#folds, height);
  }

  /** @param {{height: number}} block */
  #x(block) {
    return MARGIN + (this.#column(block) - this.#layout.lowest) * COLUMN;
  }

  /** @param {B} block */
  #lane(block) {
    return this.#layout.lanes.get(block.hash) ?? 0;
  }

  #chooseSize() {
    const { columns, highest } = this.#layout;
    const blocks = [...this.#kept];
    // Blocks stay flat while recent forks need it, or they would change size with each fork.
    for (let i = 0; this.#size === FLAT && i < this.#width / COLUMN; i++)
      blocks.push(...(columns.get(highest - i) ?? []));
    const lanes = Math.max(0, ...blocks.map((block) => this.#lane(block)));
    const mayPin = this.#scene?.markers?.some(({ hash }) => {
      const block = this.#scene?.blocks.get(hash);
      return block && block.height < highest - 1 && !this.#kept.includes(block);
    });
    const needed =
      (mayPin ? PINNED_ROW : 0) + FULL.top + lanes * FULL.minPitch + FULL.block + BOTTOM_MARGIN;
    this.#size = this.#width && lanes && needed > this.#height ? FLAT : FULL;
  }

  /** The space after the highest block. Flat blocks have no space for a marker above them. */
  get #markerSpace() {
    if (this.#width >= MIN_WIDE_VIEW) return MARKER_WIDTH;
    return this.#size === FLAT ? COLUMN + MARGIN : 0;
  }

  #refold() {
    const capacity = Math.floor((this.#width - MARGIN - this.#markerSpace) / COLUMN);
    const heights = this.#isUnfolded ? [] : this.#kept.map((block) => block.height);
    const folds = fold(heights, this.#layout.highest, Math.max(1, capacity));
    if (JSON.stringify(folds) !== JSON.stringify(this.#folds)) this.#stage.classList.add("still");
    this.#folds = folds;
  }

  #adoptUserScroll() {
    // A resize can move the view before the observer reports it.
    if (!this.#width || this.#scroller.clientWidth !== this.#width) return;
    if (Math.abs(this.#scroller.scrollLeft - this.#ownScroll) < 1) return;
    this.#scrollTo(this.#scroller.scrollLeft, false);
  }

  /** @param {number} left @param {boolean} move False if the view is there already. */
  #scrollTo(left, move = true) {
    this.#chooseSize();
    this.#refold();
    const width = this.#x({ height: this.#layout.highest }) + COLUMN + this.#markerSpace;
    const end = Math.max(0, width - this.#width);
    this.#stage.style.width = `${width}px`;
    this.#ownScroll = Math.max(0, Math.min(left, end));
    this.#following = this.#ownScroll > end - MARGIN;
    this.#latest.hidden = this.#following && !this.#isUnfolded;
    this.#latest.textContent = this.#isUnfolded ? "Fit to view" : "Latest block →";
    this.#draw();
    if (move) this.#scroller.scrollLeft = this.#ownScroll;
    if (this.#stage.classList.contains("still")) {
      // Applies the new positions before transitions are on again.
      this.#stage.getBoundingClientRect();
      this.#stage.classList.remove("still");
    }
  }

  /**
   * Lets a mouse wheel scroll sideways, unless the tree or the page needs it.
   * @param {WheelEvent} event
   */
  #wheel(event) {
    const tall = [this.#scroller, document.documentElement].some(
      (e) => e.scrollHeight > e.clientHeight,
    );
    if (tall || event.ctrlKey || Math.abs(event.deltaX) >= Math.abs(event.deltaY)) return;
    event.preventDefault();
    this.#scrollTo(this.#ownScroll + event.deltaY);
  }

  /** @param {KeyboardEvent} event */
  #navigate(event) {
    const from = this.#scene?.blocks.get(
      /** @type {HTMLElement} */ (event.target).dataset.hash ?? "",
    );
    if (!from) return;
    const { columns, lowest, highest } = this.#layout;
    /** @param {number} height */
    const column = (height) =>
      [...(columns.get(height) ?? [])].sort((a, b) => this.#lane(a) - this.#lane(b));
    const siblings = column(from.height);
    /** @type {Record<string, B | undefined>} */
    const targets = {
      ArrowLeft: this.#scene?.blocks.get(from.parent),
      ArrowRight: column(from.height + 1).find((block) => block.parent === from.hash),
      ArrowUp: siblings[siblings.indexOf(from) - 1],
      ArrowDown: siblings[siblings.indexOf(from) + 1],
      Home: column(lowest)[0],
      End: column(highest)[0],
    };
    if (!(event.key in targets)) return;
    event.preventDefault();
    this.#focus((targets[event.key] ?? from).hash);
  }

  /**
   * A fold shows only the branches that lead to a kept block. Where such a branch ends in the fold,
   * its last block stands for the rest.
   * @param {number} column
   * @returns {Cell<B>[]}
   */
  #cells(column) {
    const { first, last } = heightsIn(this.#folds, column);
    if (first === last) {
      const blocks = this.#layout.columns.get(first) ?? [];
      return blocks.map((block) => ({ blocks: [block], block, isFold: false }));
    }
    /** @type {Map<number, Cell<B>>} */
    const cells = new Map();
    /** @type {Set<B>} */
    const seen = new Set();
    for (const kept of [...this.#kept].sort((a, b) => b.height - a.height)) {
      /** @type {B | undefined} */
      let block = kept;
      for (; block && block.height >= first; block = this.#scene?.blocks.get(block.parent)) {
        if (seen.has(block)) break;
        seen.add(block);
        if (block.height > last) continue;
        const isFold = !this.#kept.includes(block);
        const cell = cells.get(this.#lane(block)) ?? { blocks: [], block, isFold };
        cells.set(this.#lane(block), cell);
        cell.blocks.push(block);
      }
    }
    return [...cells.values()].map((cell) => ({
      ...cell,
      blocks: cell.blocks.reverse(),
      isFold: cell.isFold && cell.blocks.length > 1,
    }));
  }

  #draw() {
    const scene = this.#scene;
    if (!scene || !this.#width) return;
    const first = this.#layout.lowest + Math.floor(this.#ownScroll / COLUMN) - OVERSCAN;
    const last = first + Math.ceil(this.#width / COLUMN) + 2 * OVERSCAN;
    /** @type {Cell<B>[]} */
    const all = [];
    for (let column = first; column <= last; column++) all.push(...this.#cells(column));
    const cells = all.filter((cell) => this.#lane(cell.block) < MAX_LANES);
    const visible = cells.filter((cell) => !cell.isFold).map((cell) => cell.block);
    const marked = (scene.markers ?? []).flatMap((marker) => {
      const block = scene.blocks.get(marker.hash);
      if (!block || this.#column(block) > last) return [];
      return [{ marker, block, place: this.#placeOfMarker(block, cells) }];
    });
    const pinned = marked.filter(({ place }) => place === "pinned");
    this.#drawPinned(pinned, all.length - cells.length);

    // A second lane is always reserved, so that the trunk does not move when a fork starts.
    const deepest = Math.max(0, ...cells.map((cell) => this.#lane(cell.block)));
    const lanes = Math.max(1, deepest);
    const size = this.#size;
    const spare = this.#height - size.top - size.block - BOTTOM_MARGIN;
    const row = this.#pinned.hasChildNodes() ? PINNED_ROW : 0;
    const pitch = Math.max(
      size.minPitch,
      Math.min(size.maxPitch, Math.floor((spare - row) / lanes)),
    );
    const top = size.top + Math.max(row, Math.floor((spare - lanes * pitch) / 2));
    /** @param {B} block */
    const y = (block) => top + this.#lane(block) * pitch;
    const bottom = top + deepest * pitch + size.block + BOTTOM_MARGIN;
    this.#stage.style.height = `${Math.max(this.#height, bottom)}px`;
    this.#stage.classList.toggle("flat", size === FLAT);
    this.#stage.style.setProperty("--marker-space", `${this.#markerSpace}px`);

    const inView = visible.filter(
      (block) => this.#x(block) + BLOCK_WIDTH <= this.#ownScroll + this.#width,
    );
    const cursor = visible.find((block) => block.hash === this.#cursor) ?? inView.at(-1);
    const padding = Math.min(BAND, (pitch - size.block - 2) / 2);
    for (const { blocks, block, isFold } of cells) {
      const look = scene.look(block);
      if (isFold) this.#drawFold(blocks, y(block));
      else {
        const button = this.#drawBlock(block, look, y(block));
        button.tabIndex = block === cursor ? 0 : -1;
        button.ariaPressed = String(block.hash === scene.selected);
      }
      const parent = scene.blocks.get(blocks[0].parent);
      if (look.state === "fork") {
        // The bands of a branch's blocks overlap, and look like one.
        const joins = parent && y(parent) === y(block) && scene.look(parent).state === "fork";
        const reach = joins ? COLUMN : 0;
        const band = this.#bands.get(block.hash);
        band.style.translate = `${this.#x(block) - reach - BAND}px ${y(block) - padding}px`;
        band.setAttribute("width", String(reach + BLOCK_WIDTH + 2 * BAND));
        band.setAttribute("height", String(size.block + 2 * padding));
        band.setAttribute("rx", String(BAND + padding));
      }
      if (!parent) continue;
      const [x0, x1] = [this.#x(parent) + BLOCK_WIDTH, this.#x(block)];
      const [y0, y1] = [y(parent) + size.block / 2, y(block) + size.block / 2];
      const edge = this.#edges.get(block.hash);
      let path = `M${x0} ${y0}C${x1} ${y0} ${x0} ${y1} ${x1} ${y1}`;
      // A branch that starts within a fold leaves from its button, or else from its left edge.
      if (x0 > x1 && cells.some((cell) => cell.isFold && cell.blocks.includes(parent)))
        path = `M${x1 + BLOCK_WIDTH / 2} ${y0}V${y1}`;
      else if (x0 > x1) path = `M${x1} ${y0}C${x1 - MARGIN} ${y0} ${x1 - MARGIN} ${y1} ${x1} ${y1}`;
      edge.setAttribute("d", path);
      edge.setAttribute("class", look.state);
      edge.classList.toggle("skips", !isFold && blocks.length > 1);
    }

    const rows = size === FLAT ? 0 : pitch < TWO_ROW_PITCH ? 1 : 2;
    for (const { marker, block, place } of marked) {
      const x = this.#x(block);
      if (place === "above") {
        const above = y(block) - (scene.look(block).badge ? BADGE_RISE : 0);
        this.#drawMarker(marker, place, x + BLOCK_WIDTH / 2, above, 0);
      } else if (place === "beside")
        this.#drawMarker(marker, place, x + BLOCK_WIDTH, y(block) + size.block / 2, rows);
    }
    for (const pool of [this.#bands, this.#edges, this.#blocks, this.#foldButtons, this.#markers])
      pool.sweep();
  }

  /** @param {B} block @param {Cell<B>[]} cells */
  #placeOfMarker(block, cells) {
    const isDrawn = cells.some((cell) => cell.block === block && !cell.isFold);
    if (!isDrawn || this.#x(block) < this.#ownScroll + MARGIN / 2) return "pinned";
    const isCrowded = cells.some((cell) => {
      const distance = this.#x(cell.block) - this.#x(block);
      const isNear = distance > 0 && distance < COLUMN + MARKER_WIDTH;
      return isNear && this.#lane(cell.block) === this.#lane(block);
    });
    if (!isCrowded && this.#markerSpace) return "beside";
    return this.#size === FLAT ? "pinned" : "above";
  }

  /** @param {{marker: Marker, block: B}[]} marked @param {number} omitted */
  #drawPinned(marked, omitted) {
    const texts = marked
      .sort((a, b) => b.block.height - a.block.height)
      .map(({ marker, block }) => {
        const arrow = this.#x(block) < this.#ownScroll + MARGIN / 2 ? "← " : "";
        return `${arrow}${marker.short} at ${block.height}`;
      });
    if (omitted) texts.unshift(`Blocks not drawn: ${omitted}`);
    const limit = Math.max(2, Math.floor(this.#width / MARKER_WIDTH));
    if (texts.length > limit) texts.push(`+${texts.splice(limit - 1).length} more`);
    if (this.#pinned.textContent === texts.join("")) return;
    this.#pinned.replaceChildren(
      ...texts.map((text) => element("div", "tree-marker tree-marker-title", text)),
    );
  }

  /** @param {B[]} blocks @param {number} y */
  #drawFold(blocks, y) {
    const [first, last] = [blocks[0], blocks[blocks.length - 1]];
    const button = this.#foldButtons.get(first.hash);
    button.style.translate = `${this.#x(first)}px ${y}px`;
    button.dataset.fold = first.hash;
    button.ariaLabel = `Show blocks ${first.height} to ${last.height}`;
    button.setAttribute("title", button.ariaLabel);
    button.textContent = `+${blocks.length}`;
  }

  /** @param {B} block @param {Look} look @param {number} y */
  #drawBlock(block, look, y) {
    const button = this.#blocks.get(block.hash);
    button.style.translate = `${this.#x(block)}px ${y}px`;
    const key = JSON.stringify(look);
    if (button.dataset.look === key) return button;
    Object.assign(button.dataset, { look: key, hash: block.hash, state: look.state });
    button.setAttribute("title", look.title);
    button.ariaLabel = look.title;
    button.style.setProperty("--color", look.color ?? null);
    button.style.setProperty("--ink", look.color ? inkOn(look.color) : null);
    const height = String(block.height);
    button.replaceChildren(
      element("span", height.length > 5 ? "tree-height long" : "tree-height", height),
      element("span", "tree-tag", look.tag ?? block.hash.slice(-4)),
      look.badge ? element("span", "tree-badge", look.badge) : "",
    );
    return button;
  }

  /**
   * @param {Marker} marker
   * @param {"beside" | "above"} place
   * @param {number} x
   * @param {number} y
   * @param {number} rows How many rows of chips fit. With none, the marker has its short text.
   */
  #drawMarker(marker, place, x, y, rows) {
    const item = this.#markers.get(`${place} ${marker.hash}`);
    item.style.translate = `${x}px ${y}px`;
    const text = rows ? marker.title : marker.short;
    const chips = rows ? [...(marker.chips ?? [])] : [];
    if (chips.length > rows * CHIPS_PER_ROW)
      chips.push({ text: `+${chips.splice(rows * CHIPS_PER_ROW - 1).length} more` });
    const key = JSON.stringify([text, chips]);
    if (item.dataset.look === key) return;
    Object.assign(item.dataset, { look: key, place });
    item.replaceChildren(element("span", "tree-marker-title", text));
    for (const { text, color } of chips) {
      const chip = item.appendChild(
        element("span", color ? "tree-chip colored" : "tree-chip", text),
      );
      chip.style.setProperty("--color", color ?? null);
    }
  }
}
