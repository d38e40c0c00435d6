// A step's question, and the resolution of the question before it.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { explain } from "./errors.js";
import { outcome } from "./widgets.js";

/** @param {import("./api.js").Resolution} resolution @param {number | null} choice The student's. */
export function resolutionView({ text, choices, answer }, choice) {
  if (!answer && !choice) return null;
  const quote = (/** @type {number} */ number) => ({ choice: tr(choices[number - 1]) });
  const isRight = choice === answer;
  return h(
    "div",
    { id: "resolution", "data-right": answer && choice && String(isRight) },
    h("small", null, tr(text)),
    answer &&
      h(
        "strong",
        null,
        isRight
          ? tr("You were right: {choice}", quote(answer))
          : tr("Answer: {choice}", quote(answer)),
      ),
    choice && !isRight && h("span", null, tr("You chose: {choice}", quote(choice))),
  );
}

export class Ballot {
  /** @type {unknown} */
  #error = null;
  /** Answers are sent in turn, so that the last tap counts. */
  #queue = Promise.resolve();
  #session;

  /** @param {import("./session.js").Session} session @param {() => void} onChange */
  constructor(session, onChange) {
    this.#session = session;
    this.onChange = onChange;
  }

  reset() {
    this.#error = null;
  }

  /** @param {import("./api.js").Lesson} lesson */
  view({ caption, choice, open }) {
    if (!caption?.question) return null;
    const { step, question } = caption;
    const buttons = question.choices.map((text, i) =>
      h(
        "button.button",
        {
          type: "button",
          "aria-pressed": String(choice === i + 1),
          "aria-disabled": String(!open),
          onclick: () => open && this.#send(step, i + 1),
        },
        tr(text),
      ),
    );
    const advice = choice
      ? tr("Your answer is in. You can still change it.")
      : tr("Tap your answer.");
    const failure = this.#error ? [explain(this.#error), " ", tr("Tap your answer again.")] : null;
    return h(
      "div",
      { id: "question", key: `question ${step}`, role: "group", "aria-labelledby": "asked" },
      h("h3", { id: "asked" }, tr(question.text)),
      buttons,
      h("small", { role: "status" }, open ? advice : tr("That question is closed.")),
      outcome("answer-result", failure && open ? { tone: "bad", text: failure } : null),
    );
  }

  /** @param {number} step @param {number} choice */
  #send(step, choice) {
    this.#queue = this.#queue.then(async () => {
      try {
        await this.#session.post("class/answer", { step, choice });
        this.#error = null;
      } catch (error) {
        if (this.#session.me?.lesson?.caption?.step === step) this.#error = error;
      }
      this.onChange();
    });
  }
}
