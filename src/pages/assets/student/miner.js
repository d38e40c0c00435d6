// Runs the mining worker: requests work while the worker can hash, and submits what it finds.

import { tr, trLater } from "../common/language.js";
import { codeOf } from "./api.js";
import { explain } from "./errors.js";
import { loadForTab, saveForTab } from "./storage.js";

/**
 * @typedef {import("./api.js").Work} Work
 * @typedef {import("./miner-worker.js").Try} Try
 */

const WORK_INTERVAL_MS = 2000;
/**
 * The page requests work at most twice in this time, because a student's requests are limited. A
 * pause after every request would often keep the worker on an old tip.
 */
const WORK_WINDOW_MS = 800;
/** A worker that has not reported for this long is replaced. */
const WORKER_TIMEOUT_MS = 10_000;
/** Faster changes of the hashes cannot be read. */
const DRAW_INTERVAL_MS = 200;
const SHOWN_TRIES = 5;
export const BARRED = trLater("The teacher has stopped your mining.");

/** Returns the reason why the student cannot mine now. @param {import("./session.js").Session} session */
function obstacle({ me, isLost }) {
  if (isLost) return tr("Mining continues when the connection is back.");
  if (!me || me.node === null || me.state !== "up")
    return tr("Mining continues when your node runs.");
  if (me.paused) return tr("Mining continues when the teacher resumes the class.");
  if (!me.may_mine) return tr(BARRED);
  if (document.hidden) return tr("Mining continues when this page is visible.");
  return null;
}

export class Miner {
  /** Whether the student wants to mine. */
  isOn = false;
  /** Why no hashes are computed, if the student should know. @type {import("../common/dom.js").Child} */
  problem = null;
  /** @type {Work | null} */
  work = null;
  /** Newest first. @type {Try[]} */
  recent = [];
  /** The lowest hash for the present parent block. @type {Try | null} */
  best = null;
  tries = 0;

  #session;
  #finds;
  /** @type {Worker | null} */
  #worker = null;
  /** @type {BroadcastChannel | null} */
  #tabs = null;
  #claim = 0;
  #isRequesting = false;
  /** The tip for which work was last requested, or null if new work is needed. @type {string | null} */
  #tip = null;
  /** The times of the last two requests for work, the earlier one first. */
  #requestedAt = [Number.NEGATIVE_INFINITY, Number.NEGATIVE_INFINITY];
  #reportedAt = 0;
  #drawnAt = 0;

  /**
   * @param {import("./session.js").Session} session
   * @param {() => void} onChange
   * @param {import("./finds.js").Finds} finds
   */
  constructor(session, onChange, finds) {
    this.#session = session;
    this.onChange = onChange;
    this.#finds = finds;
    try {
      this.#tabs = new BroadcastChannel("quarry.miner");
      this.#tabs.onmessage = (event) => this.#yieldTo(event.data);
    } catch {
      // A browser that blocks this also blocks the storage through which tabs share a token.
    }
    if (loadForTab("mining")) this.#set(true);
    document.addEventListener("visibilitychange", () => this.update());
  }

  /** @param {boolean} isOn */
  turn(isOn) {
    this.#set(isOn);
    this.update();
    this.onChange();
  }

  /** Starts or stops the worker, to match the student's state. */
  update() {
    const reason = this.isOn ? obstacle(this.#session) : null;
    const shouldRun = this.isOn && !reason;
    if (!shouldRun || performance.now() - this.#reportedAt > WORKER_TIMEOUT_MS) {
      this.#worker?.terminate();
      this.#worker = null;
    }
    if (reason) this.problem = reason;
    if (shouldRun && !this.#worker) this.#startWorker();
  }

  /** Forgets the work of a chain that the lab has replaced. */
  reset() {
    this.#worker?.postMessage(null);
    this.work = null;
    this.recent = [];
    this.best = null;
    this.#tip = null;
  }

  /** @param {boolean} isOn */
  #set(isOn) {
    this.isOn = isOn;
    this.problem = null;
    saveForTab("mining", isOn);
    if (!isOn) return;
    // The fraction decides between two tabs that start in the same millisecond.
    this.#claim = Date.now() + Math.random();
    this.#tabs?.postMessage(this.#claim);
  }

  /** Only the tab that started last mines, so that tabs add no hash rate. @param {number} claim */
  #yieldTo(claim) {
    if (!this.isOn) return;
    if (claim < this.#claim) {
      this.#tabs?.postMessage(this.#claim);
      return;
    }
    this.turn(false);
    this.problem = tr("Another tab is mining for you. Only one tab mines at a time.");
    this.onChange();
  }

  #startWorker() {
    const fail = () => {
      this.problem = tr(
        "This browser cannot run the miner. Reload the page, or try another browser.",
      );
    };
    this.#reportedAt = performance.now();
    this.#tip = null;
    try {
      this.#worker = new Worker("assets/student/miner-worker.js", { type: "module" });
      this.#worker.onmessage = (event) => this.#receive(event.data);
      this.#worker.onerror = () => {
        fail();
        this.onChange();
      };
    } catch {
      fail();
    }
  }

  /**
   * Only a report leads to a request, so a browser that cannot hash is never counted as a miner.
   * @param {import("./miner-worker.js").Report} report
   */
  #receive({ job, count, recent, best, found }) {
    const now = performance.now();
    this.#reportedAt = now;
    this.tries += count;
    if (job === this.work?.job) {
      this.recent = [...recent, ...this.recent].slice(0, SHOWN_TRIES);
      if (best && (!this.best || best.hash < this.best.hash)) this.best = best;
    }
    if (found && best) this.#submit(job, best.nonce);
    const isCurrent = this.#tip === this.#session.me?.tip;
    const [earlier, latest] = this.#requestedAt;
    const due = isCurrent ? latest + WORK_INTERVAL_MS : earlier + WORK_WINDOW_MS;
    if (!found && !this.#isRequesting && now >= due) this.#requestWork();
    if (count && (found || now - this.#drawnAt >= DRAW_INTERVAL_MS)) {
      this.#drawnAt = now;
      this.onChange();
    }
  }

  async #requestWork() {
    const worker = this.#worker;
    this.#isRequesting = true;
    this.#requestedAt = [this.#requestedAt[1], performance.now()];
    this.#tip = this.#session.me?.tip ?? null;
    /** @type {Work | null} */
    let work = null;
    let problem = null;
    try {
      work = await this.#session.post("class/work");
    } catch (error) {
      problem = explain(error);
    }
    this.#isRequesting = false;
    if (!worker || worker !== this.#worker) return;
    worker.postMessage(work);
    if (work && work.parent !== this.work?.parent) this.best = null;
    this.work = work ?? this.work;
    this.problem = problem;
    this.onChange();
  }

  /** @param {number | null} job @param {number} nonce */
  async #submit(job, nonce) {
    // Work that is requested meanwhile would compete with this block.
    this.#isRequesting = true;
    try {
      this.#finds.add(await this.#session.post("class/block", { job, nonce }));
    } catch (error) {
      // The teacher has switched lessons, so the block's chain no longer exists.
      if (codeOf(error) !== "no_node") this.#finds.fail(error);
    }
    this.#isRequesting = false;
    this.#tip = null;
    this.onChange();
  }
}
