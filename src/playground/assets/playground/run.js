// The page's side of one run and its worker.

import { tr } from "../common/language.js";
import { Progress } from "./progress.js";

/**
 * @typedef {{error: string, line?: number}} Failure
 * @typedef {Partial<Failure & {hasCaptions: boolean, position: string, records: string}>} Body
 */

/** A worker that has not stopped after this time is terminated, and its log is lost. */
const STOP_MS = 1500;

let lastNumber = 0;

export class Run {
  number = ++lastNumber;
  /** That of its `lab` record, which says whether the page shows this run yet. */
  startedAt = NaN;
  hasCaptions = false;
  isStopped = false;
  /** Whether the worker is gone, and the log with it. */
  isClosed = false;
  /** Why the run has stopped by itself. @type {Failure | null} */
  failure = null;
  #worker = new Worker(new URL("worker.js", import.meta.url), { type: "module" });
  /** @type {Map<number, (body: Body) => void>} */
  #pending = new Map();
  #lastId = 0;

  /** @param {import("./address.js").Scenario} scenario @param {() => void} onChange */
  constructor(scenario, onChange) {
    this.scenario = scenario;
    this.progress = new Progress(scenario);
    this.onChange = onChange;
    this.#worker.onmessage = ({ data: { id, body, failure, crash } }) => {
      if (crash) {
        const text = tr("The simulator has failed. The scenario may need too much memory.");
        this.close({ error: `${text} (${crash})` });
      } else if (failure) this.#end(failure);
      this.#pending.get(id)?.(body);
      this.#pending.delete(id);
    };
    this.#worker.onerror = () =>
      this.close({ error: tr("The simulator did not load. Check the connection, and try again.") });
  }

  /** @param {import("./worker.js").Message} message @returns {Promise<Body>} */
  async send(message) {
    if (this.isClosed) return { error: tr("The run has stopped.") };
    const id = ++this.#lastId;
    this.#worker.postMessage({ id, ...message });
    return new Promise((resolve) => this.#pending.set(id, resolve));
  }

  async stop() {
    const timer = setTimeout(() => this.close(), STOP_MS);
    await this.send({ type: "stop" });
    clearTimeout(timer);
    this.#end(null);
  }

  /** @param {Failure | null} failure */
  close(failure = null) {
    this.#worker.terminate();
    this.isClosed = true;
    this.#end(failure);
  }

  /** @param {Failure | null} failure */
  #end(failure) {
    this.isStopped = true;
    this.failure ??= failure;
    for (const resolve of this.#pending.values()) resolve({ error: tr("The run has stopped.") });
    this.#pending.clear();
    this.onChange();
  }
}
