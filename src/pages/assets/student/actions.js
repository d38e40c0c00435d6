// Sends a student's actions one at a time, and keeps their outcomes.

import { tr } from "../common/language.js";
import { codeOf, LOST } from "./api.js";
import { explain } from "./errors.js";

/** @typedef {"pay" | "bump" | "attack" | "task"} Origin The part of the page that shows the outcome. */

export class Actions {
  isBusy = false;
  /** @type {{origin: Origin, result: import("./widgets.js").Result} | null} */
  #latest = null;
  #session;

  /** @param {import("./session.js").Session} session @param {() => void} onChange */
  constructor(session, onChange) {
    this.#session = session;
    this.onChange = onChange;
  }

  /** Whether an action can be sent now. */
  get isReady() {
    const { me, isLost } = this.#session;
    return !this.isBusy && !isLost && me?.state === "up" && !me.paused;
  }

  /** @param {Origin} origin */
  result(origin) {
    return this.#latest?.origin === origin ? this.#latest.result : null;
  }

  clear() {
    this.#latest = null;
  }

  /** Reports a mistake in a form. @param {Origin} origin @param {import("../common/dom.js").Child} text */
  reject(origin, text) {
    this.#latest = { origin, result: { tone: "bad", text } };
    this.onChange();
  }

  /**
   * Returns true if the lab has applied the action.
   * @param {Origin} origin
   * @param {object} action
   * @param {import("../common/dom.js").Child} success
   */
  async send(origin, action, success) {
    if (this.isBusy) return false;
    this.isBusy = true;
    this.#latest = null;
    this.onChange();
    try {
      await this.#session.post("action", action);
      this.#latest = { origin, result: { tone: "good", text: success } };
      return true;
    } catch (error) {
      // Repeating a payment whose response was lost would pay twice.
      const lost = tr("The connection was lost. Check whether it worked before you try again.");
      this.reject(origin, codeOf(error) === LOST ? lost : explain(error));
      return false;
    } finally {
      this.isBusy = false;
      this.onChange();
    }
  }
}
