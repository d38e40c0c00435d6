// The playground's lab: the present run, and the one that is about to replace it.

import { tr } from "../common/language.js";
import { addressOf, readAddress } from "./address.js";
import { rewindIfDone, store } from "./progress.js";
import { Run } from "./run.js";
import { built_in } from "./simulator.js";

/** @typedef {import("./address.js").Scenario} Scenario */

/** A scenario that has neither started nor failed after this time counts as valid. */
const CHECK_MS = 10_000;

export class Lab {
  /** @type {Run | null} */
  run = null;
  /** @type {Run | null} */
  starting = null;
  /** The scenario that was asked for last, even if it did not start. @type {Scenario | null} */
  wanted = null;
  /** Why it did not start. @type {import("./run.js").Failure | null} */
  refusal = null;
  /** The run goes on behind the front page. */
  showsFront = false;

  /** @param {WebAssembly.Module} module @param {() => void} onChange */
  constructor(module, onChange) {
    this.module = module;
    this.onChange = onChange;
  }

  get isResuming() {
    return !!this.run?.progress.isResuming && !this.run.isStopped;
  }

  /** Starts the scenario of the address. */
  async followAddress() {
    const scenario = await readAddress(location.hash, built_in).catch((e) => this.#refuse(e));
    const returns = this.showsFront && !this.run?.isStopped && scenario?.text === this.run?.scenario.text;
    this.showsFront = scenario === null;
    if (scenario && !returns) await this.#start(scenario);
    else this.onChange();
  }

  /** Starts the present scenario from its first step. */
  async restart() {
    const { run } = this;
    const question = tr("Start this lesson again, without your answers?");
    if (!run || (run.progress.choices.size && !confirm(question))) return;
    store(run.scenario, { step: 1, answers: {} });
    await this.open(run.scenario);
  }

  /**
   * Starts a scenario, and puts it into the address. Returns false if the earlier run stays.
   * @param {Scenario} scenario
   */
  async open(scenario) {
    const hash = await addressOf(scenario).catch((error) => this.#refuse(error));
    if (!hash || !(await this.#start(scenario))) return false;
    if (hash !== location.hash) history.pushState(null, "", hash);
    return true;
  }

  /** @param {string} name */
  openBuiltIn(name) {
    rewindIfDone(name);
    return this.open({ name, text: built_in(name) ?? "" });
  }

  /** Returns the scenario's error, and leaves the present run alone. @param {Scenario} scenario */
  async check(scenario) {
    const run = new Run(scenario, () => {});
    setTimeout(() => run.close(), CHECK_MS);
    await run.send({ type: "start", module: this.module, text: scenario.text });
    run.close();
    return run.failure;
  }

  stop() {
    if (this.starting) this.starting.close();
    else this.run?.stop();
  }

  /** @param {Error} error */
  #refuse({ message }) {
    this.refusal = { error: message };
    this.onChange();
  }

  /** @param {Scenario} scenario */
  async #start(scenario) {
    this.starting?.close();
    const run = new Run(scenario, this.onChange);
    Object.assign(this, { starting: run, wanted: scenario, refusal: null });
    this.onChange();
    const started = await run.send({ type: "start", module: this.module, text: scenario.text });
    if (this.starting !== run) return false;
    run.hasCaptions = Boolean(started.hasCaptions);
    (started.error ? run : this.run)?.close();
    Object.assign(this, { starting: null }, started.error ? { refusal: run.failure } : { run });
    this.onChange();
    return !started.error;
  }
}
