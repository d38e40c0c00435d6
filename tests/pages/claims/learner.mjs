// Plays a lesson on the playground's simulator, in virtual time, and reads the page's own pictures.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { lessonPanel } from "../../../src/pages/assets/lessons/lesson-panels.js";
import { progressOf } from "../../../src/pages/assets/lessons/task.js";
import { texts, viewOf } from "../support.mjs";

const TICK_MS = 100;
/** No learner waits longer for a step or a goal. */
const TIMEOUT_SECONDS = 180;

const built = `${process.env.QUARRY_SITE}/assets/playground/simulator`;
export const simulator = await import(pathToFileURL(`${built}.js`));
simulator.initSync({ module: gunzipSync(readFileSync(`${built}.wasm.gz`)) });
let now = 0;
performance.now = () => now;

export class Learner {
  records = [];
  #position = "0";

  constructor(lesson, seed) {
    const text = simulator
      .built_in(lesson)
      .replace(/^seed = .*/m, "")
      .replace("[network]", `[network]\nseed = ${seed}`);
    this.run = simulator.Run.start(text);
  }

  #tick() {
    now += TICK_MS;
    this.run.poll();
    const [position, records] = this.run.records(this.#position, 2 ** 31);
    this.#position = position;
    this.records.push(...JSON.parse(records).filter(({ type }) => type !== "clock"));
  }

  wait(seconds) {
    for (const end = now + 1000 * seconds; now < end; ) this.#tick();
  }

  /** Waits until the latest record of a type meets a condition. */
  until(type, holds) {
    const end = now + 1000 * TIMEOUT_SECONDS;
    while (!holds(this.records.findLast((record) => record.type === type) ?? {})) {
      assert.ok(now < end, `no such ${type}: ${holds}`);
      this.#tick();
    }
  }

  act(action) {
    this.run.request(1, "action", JSON.stringify(action));
    this.#tick();
    const response = JSON.parse(this.run.responses()).at(-1)?.[1];
    assert.equal(response?.error, undefined);
    return response;
  }

  /** Presses buttons of the task, by their positions. */
  press(...positions) {
    const { buttons } = viewOf(this.records).caption.task;
    return positions.map((position) => {
      const response = this.act(buttons[position].action);
      this.wait(1.5);
      return response;
    });
  }

  get isDone() {
    const view = viewOf(this.records);
    return progressOf(view, view.caption).isComplete;
  }

  get #picture() {
    const view = viewOf(this.records);
    return lessonPanel(view, view.caption.show);
  }

  /** The texts of the picture's elements that match a tag or a class. */
  sees(selector = "div") {
    return texts(this.#picture, selector);
  }

  /** Types into the picture's field. */
  type(value) {
    const fields = (child) =>
      child?.tag === "input" ? child : (child?.children ?? []).flat(Infinity).flatMap(fields);
    fields(this.#picture)[0].props.oninput({ target: { value } });
  }
}
