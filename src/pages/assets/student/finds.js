// The blocks that this browser has found, and whether they are still in the student's chain.

import { tr } from "../common/language.js";
import { codeOf, LOST } from "./api.js";
import { explain } from "./errors.js";
import { loadForTab, saveForTab } from "./storage.js";
import { explorer } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {{hash: string, height: number, isStale: boolean, isPrivate: boolean}} Find
 */

const MAX_FINDS = 5;

/** The first lessons have not introduced the word "stale". @param {number} number */
export const lostText = (number) =>
  tr("Another block took the place of your block {number}, so its reward is gone.", { number });

export class Finds {
  /** Newest first. @type {Find[]} */
  list = [];
  /** @type {string | null} */
  #tip = null;
  #isAway = false;
  #session;
  #notices;

  /**
   * @param {import("./session.js").Session} session
   * @param {import("./notices.js").Notices} notices
   */
  constructor(session, notices) {
    this.#session = session;
    this.#notices = notices;
  }

  /** @param {boolean} [isReload] Whether to continue with the finds from before the page was loaded. */
  reset(isReload) {
    this.list = (isReload && loadForTab("finds")) || [];
    saveForTab("finds", this.list);
    this.#tip = null;
  }

  /** @param {{hash: string, height: number, best: boolean}} block The node's response. */
  add({ hash, height, best }) {
    const find = { hash, height, isStale: !best, isPrivate: this.#isAway };
    this.list = [find, ...this.list].slice(0, MAX_FINDS);
    saveForTab("finds", this.list);
    if (best)
      this.#notices.show("found", hash, tr("You found block {number}!", { number: height }));
    else
      this.#notices.show(
        "stale",
        hash,
        tr("You found block {number}, but another came first.", { number: height }),
      );
  }

  /** Reports a find that the node has not confirmed. @param {unknown} error */
  fail(error) {
    const text =
      codeOf(error) === LOST
        ? tr("You found a block, but it may not have arrived.")
        : tr("You found a block, but it was not accepted.");
    this.#notices.show("stale", "", [text, " ", explain(error)]);
  }

  /** Compares the finds with the student's chain. @param {Me} me */
  update(me) {
    this.#isAway = me.away;
    for (const find of this.list) find.isPrivate &&= me.away;
    if (me.tip === this.#tip || !me.blocks.length) return;
    const isExtension = me.blocks.some((block) => block.parent === this.#tip);
    this.#tip = me.tip;
    for (const find of this.list) {
      const block = me.blocks.find(({ height }) => height === find.height);
      if (block) this.#mark(find, block.hash !== find.hash);
      else if (!isExtension) this.#query(me, find);
    }
  }

  /** A deep reorg replaces more blocks than `me` lists. @param {Me} me @param {Find} find */
  async #query(me, find) {
    const path = explorer(me, `api/block/${find.hash}/status`);
    const status = await this.#session.get(path).catch(() => null);
    if (status && this.list.includes(find)) this.#mark(find, !status.in_best_chain);
  }

  /** @param {Find} find @param {boolean} isStale */
  #mark(find, isStale) {
    if (isStale === find.isStale) return;
    find.isStale = isStale;
    saveForTab("finds", this.list);
    if (isStale) this.#notices.show("stale", find.hash, lostText(find.height));
  }
}
