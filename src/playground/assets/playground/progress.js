// What the learner has done in each lesson, which this browser keeps across reloads.

import { sha256, toHex } from "../common/sha256.js";
import { progressOf } from "../lessons/task.js";
import { send } from "../model/api.js";

/**
 * @typedef {import("./address.js").Scenario} Scenario
 * @typedef {import("../model/view.js").View} View
 * Answers are stored by the texts of the question and the choice, which outlast a new order of steps.
 * @typedef {{step: number, isDone: boolean, answers: Record<string, string>}} Stored
 */

/** The speeds at which a lesson returns to its step, and at which it waits for blocks between two steps. */
const [RESUME_SPEED, WAITING_SPEED] = [50, 8];

/** The bar reports a run that has stopped. @param {{action: string, speed?: number}} action */
const act = (action) => send(action).catch(() => {});

/** @param {Partial<Scenario>} scenario */
const keyOf = ({ name, text }) =>
  `quarry.progress.1.${name ?? toHex(sha256(new TextEncoder().encode(text)))}`;

/** @param {Partial<Scenario>} scenario @returns {Stored} */
export function stored(scenario) {
  try {
    const { step, isDone, answers } = JSON.parse(localStorage.getItem(keyOf(scenario)) ?? "{}");
    return { step: Number(step) || 1, isDone: isDone === true, answers: { ...answers } };
  } catch {
    return { step: 1, isDone: false, answers: {} };
  }
}

/** @param {Partial<Scenario>} scenario @param {Partial<Stored>} changes */
export function store(scenario, changes) {
  try {
    localStorage.setItem(keyOf(scenario), JSON.stringify({ ...stored(scenario), ...changes }));
  } catch {
    // Without storage, the progress lasts as long as the run.
  }
}

/** A finished lesson that the learner chooses again begins at its start. @param {string} name */
export function rewindIfDone(name) {
  if (stored({ name }).isDone) store({ name }, { step: 1 });
}

/** Takes one run to the stored step, and then stores each change. Other tabs may store theirs too. */
export class Progress {
  /** The learner's answers by step, as they were last stored. @type {Map<number, number>} */
  choices = new Map();
  #scenario;
  #state;
  /** The last step that was passed on the way to the stored one. */
  #passed = 0;
  #speed = 1;

  /** @param {Scenario} scenario */
  constructor(scenario) {
    this.#scenario = scenario;
    this.#state = stored(scenario);
    this.isResuming = this.#state.step > 1;
  }

  /** @param {View} view */
  follow(view) {
    const caption = view.model.caption.latest;
    if (!caption?.step) return;
    const { step, steps, waiting, status, task } = caption;
    this.#followAnswer(view, view.model.caption.values.findLast(({ question }) => question));
    if (this.isResuming) this.#resume(caption);
    const isWaiting = status === "pending" && view.isLessonView && this.#scenario.name;
    const speed = this.isResuming ? RESUME_SPEED : isWaiting ? WAITING_SPEED : 1;
    if (speed !== this.#speed) act({ action: "speed", speed });
    this.#speed = speed;
    if (this.isResuming) return;
    if (step !== this.#state.step) this.#change({ step });
    const isLast = step === steps && !waiting && !status;
    if (isLast && !this.#state.isDone && (!task || progressOf(view, caption).isComplete)) {
      this.#change({ isDone: true });
      const entry = view.lessons?.lessons.find(({ name }) => name === this.#scenario.name);
      if (entry) entry.is_done = true;
      view.page.redraw();
    }
  }

  /** @param {Partial<Stored>} changes */
  #change(changes) {
    Object.assign(this.#state, changes);
    store(this.#scenario, changes);
  }

  /** @param {View} view @param {import("../model/records.js").CaptionRecord} [caption] */
  #followAnswer(view, caption) {
    if (!caption?.question) return;
    const { text, choices } = caption.question;
    const choice = view.choices.get(caption.step) ?? choices.indexOf(this.#state.answers[text]) + 1;
    if (!choice || choice === this.choices.get(caption.step)) return;
    for (const each of [this.choices, view.choices]) each.set(caption.step, choice);
    this.#change({ answers: { ...stored(this.#scenario).answers, [text]: choices[choice - 1] } });
    view.page.redraw();
  }

  /** @param {import("../model/records.js").CaptionRecord} caption */
  #resume({ step, steps, waiting, status }) {
    if (step >= Math.min(steps, this.#state.step) || status === "stopped") {
      this.isResuming = false;
    } else if (waiting && step > this.#passed) {
      this.#passed = step;
      act({ action: "next" });
    }
  }
}
