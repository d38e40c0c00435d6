// A scrollable block tree. Only the blocks in view are in the document, and the view follows the
// highest block until the user scrolls away. Needs theme.css and block-tree.css.

import { layOut } from "./tree-layout.js";

/** @typedef {import("./tree-layout.js").TreeBlock} TreeBlock */

/**
 * @typedef {object} Look
 * @property {"active" | "fork" | "stale" | "pending" | "invalid"} state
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
 * @property {string | null} [selected]
 */

// In pixels. block-tree.css has the same block size.
const BLOCK_WIDTH = 62;
const BLOCK_HEIGHT = 48;
const BADGE_RISE = 5;
const COLUMN = 82;
const LANE = 96;
const TIGHT_LANE = 68;
const MARGIN = 18;
/** How far the highlight of a competing branch extends around its blocks. */
const BAND = 7;
/** The space after the highest block, for its marker. */
const MARKER_WIDTH = 180;
/** In a narrower view all markers stand above their blocks, which leaves space for two more. */
const MIN_WIDE_VIEW = 520;
/** Columns drawn beyond each edge of the view, so that scrolling shows no gap. */
const OVERSCAN = 3;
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
  #following = true;
  /** The block that the Tab key reaches. */
  #cursor = "";
  /** The last scroll position that this class set, which is not scrolling by the user. */
  #ownScroll = 0;
  #width = 0;
  #height = 0;
  #scroller = element("div", "tree-scroller");
  #stage = element("div", "tree-stage");
  #latest = element("button", "button tree-latest", "Latest block →");
  #bands = this.#layer("rect");
  #edges = this.#layer("path");
  #blocks = new Pool(this.#stage, () => element("button", "tree-block"));
  #markers = new Pool(this.#stage, () => element("div", "tree-marker"));

  /**
   * @param {HTMLElement} container Is emptied. The page gives it a height.
   * @param {{onSelect: (hash: string) => void}} options
   */
  constructor(container, { onSelect }) {
    container.classList.add("block-tree");
    container.replaceChildren(this.#scroller, this.#latest);
    this.#scroller.append(this.#stage);
    this.#scroller.role = "group";
    this.#scroller.ariaLabel = "Block tree. The arrow keys move between blocks.";
    this.#latest.hidden = true;
    this.#latest.addEventListener("click", () => this.follow());
    this.#stage.addEventListener("click", ({ target }) => {
      const hash = /** @type {Element} */ (target)
        .closest("[data-hash]")
        ?.getAttribute("data-hash");
      if (hash) onSelect(hash);
    });
    this.#stage.addEventListener("keydown", (event) => this.#navigate(event));
    this.#scroller.addEventListener("scroll", () => {
      // A resize can move the view before the observer reports it.
      if (this.#scroller.clientWidth !== this.#width) return;
      if (Math.abs(this.#scroller.scrollLeft - this.#ownScroll) < 1) return;
      this.#scrollTo(this.#scroller.scrollLeft, false);
    });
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
    const before = this.#layout;
    this.#scene = scene;
    this.#layout = layOut(scene.blocks, scene.trunk);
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
    if (this.#stage.classList.contains("still")) {
      // Applies the new positions before transitions are on again.
      this.#stage.getBoundingClientRect();
      this.#stage.classList.remove("still");
    }
  }

  /** Scrolls to the highest block, and stays with it. */
  follow() {
    this.#scrollTo(Infinity);
  }

  /**
   * Scrolls a block into view.
   * @param {string} hash
   */
  reveal(hash) {
    const block = this.#scene?.blocks.get(hash);
    if (!block) return;
    const x = this.#x(block) - this.#ownScroll;
    if (x < 0 || x + BLOCK_WIDTH > this.#width) this.#scrollTo(this.#x(block) - this.#width / 2);
  }

  /**
   * Adds a layer of SVG shapes above the earlier ones.
   * @param {string} tag
   */
  #layer(tag) {
    const svg = this.#stage.appendChild(document.createElementNS(SVG, "svg"));
    return new Pool(svg, () => document.createElementNS(SVG, tag));
  }

  /** @param {B} block */
  #x(block) {
    return MARGIN + (block.height - this.#layout.lowest) * COLUMN;
  }

  /** @param {B} block */
  #lane(block) {
    return this.#layout.lanes.get(block.hash) ?? 0;
  }

  /** @param {number} left @param {boolean} move False if the view is there already. */
  #scrollTo(left, move = true) {
    const { lowest, highest } = this.#layout;
    const width =
      MARGIN + (highest - lowest + 1) * COLUMN + (this.#width < MIN_WIDE_VIEW ? 0 : MARKER_WIDTH);
    const end = Math.max(0, width - this.#width);
    this.#stage.style.width = `${width}px`;
    this.#ownScroll = Math.max(0, Math.min(left, end));
    this.#following = this.#ownScroll > end - MARGIN;
    this.#latest.hidden = this.#following;
    this.#draw();
    if (move) this.#scroller.scrollLeft = this.#ownScroll;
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
    this.#cursor = (targets[event.key] ?? from).hash;
    this.reveal(this.#cursor);
    this.#draw();
    this.#blocks.items.get(this.#cursor)?.focus();
  }

  #draw() {
    const scene = this.#scene;
    if (!scene || !this.#width) return;
    const { columns, lowest } = this.#layout;
    const first = lowest + Math.floor(this.#ownScroll / COLUMN) - OVERSCAN;
    const last = first + Math.ceil(this.#width / COLUMN) + 2 * OVERSCAN;
    /** @type {B[]} */
    const visible = [];
    for (let height = first; height <= last; height++) visible.push(...(columns.get(height) ?? []));
    const marked = (scene.markers ?? []).flatMap((marker) => {
      const block = scene.blocks.get(marker.hash);
      return block && block.height <= last ? [{ marker, block }] : [];
    });

    // A second lane is always reserved, so that the trunk does not move when a fork starts.
    const lanes = Math.max(
      1,
      ...[...visible, ...marked.map((m) => m.block)].map((b) => this.#lane(b)),
    );
    const spare = this.#height - BLOCK_HEIGHT - 3 * MARGIN;
    const pitch = Math.max(TIGHT_LANE, Math.min(LANE, Math.floor(spare / lanes)));
    const top = 1.5 * MARGIN + Math.max(0, Math.floor((spare - lanes * pitch) / 2));
    /** @param {B} block */
    const y = (block) => top + this.#lane(block) * pitch;
    const deepest = Math.max(0, ...[...visible, ...marked.map((m) => m.block)].map(y));
    this.#stage.style.height = `${Math.max(this.#height, deepest + BLOCK_HEIGHT + MARGIN / 2)}px`;

    const inView = visible.filter(
      (block) => this.#x(block) + BLOCK_WIDTH <= this.#ownScroll + this.#width,
    );
    const cursor = visible.find((block) => block.hash === this.#cursor) ?? inView.at(-1);
    for (const block of visible) {
      const look = scene.look(block);
      const button = this.#drawBlock(block, look, y(block));
      button.tabIndex = block === cursor ? 0 : -1;
      button.ariaPressed = String(block.hash === scene.selected);
      const parent = scene.blocks.get(block.parent);
      if (look.state === "fork") {
        // The bands of a branch's blocks overlap, and look like one.
        const joins = parent && y(parent) === y(block) && scene.look(parent).state === "fork";
        const reach = joins ? COLUMN : 0;
        const band = this.#bands.get(block.hash);
        band.style.translate = `${this.#x(block) - reach - BAND}px ${y(block) - BAND}px`;
        band.setAttribute("width", String(reach + BLOCK_WIDTH + 2 * BAND));
        band.setAttribute("height", String(BLOCK_HEIGHT + 2 * BAND));
        band.setAttribute("rx", String(2 * BAND));
      }
      if (!parent) continue;
      const [x0, x1] = [this.#x(parent) + BLOCK_WIDTH, this.#x(block)];
      const [y0, y1] = [y(parent) + BLOCK_HEIGHT / 2, y(block) + BLOCK_HEIGHT / 2];
      const edge = this.#edges.get(block.hash);
      edge.setAttribute("d", `M${x0} ${y0}C${x1} ${y0} ${x0} ${y1} ${x1} ${y1}`);
      edge.setAttribute("class", look.state);
    }

    /** Markers of blocks left of the view, by lane. @type {Map<number, number>} */
    const pinned = new Map();
    for (const { marker, block } of marked.sort((a, b) => b.block.height - a.block.height)) {
      const x = this.#x(block);
      if (x < this.#ownScroll - BLOCK_WIDTH / 4) {
        const count = pinned.get(this.#lane(block)) ?? 0;
        pinned.set(this.#lane(block), count + 1);
        const left = this.#ownScroll + 8 + count * MARKER_WIDTH;
        if (count < 3)
          this.#drawMarker(
            marker,
            "pinned",
            left,
            y(block),
            `← ${marker.short} at ${block.height}`,
          );
        continue;
      }
      const crowded = [1, 2, 3].some((step) =>
        columns.get(block.height + step)?.some((next) => this.#lane(next) === this.#lane(block)),
      );
      const above = y(block) - (scene.look(block).badge ? BADGE_RISE : 0);
      if (crowded || this.#width < MIN_WIDE_VIEW)
        this.#drawMarker(marker, "above", x + BLOCK_WIDTH / 2, above, marker.short);
      else
        this.#drawMarker(
          marker,
          "beside",
          x + BLOCK_WIDTH,
          y(block) + BLOCK_HEIGHT / 2,
          marker.title,
        );
    }
    for (const pool of [this.#bands, this.#edges, this.#blocks, this.#markers]) pool.sweep();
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
   * @param {"beside" | "above" | "pinned"} place
   * @param {number} x
   * @param {number} y
   * @param {string} text
   */
  #drawMarker(marker, place, x, y, text) {
    const item = this.#markers.get(`${place} ${marker.hash}`);
    item.style.translate = `${x}px ${y}px`;
    const chips = place === "beside" ? (marker.chips ?? []) : [];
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
