// Short messages about what has just happened to the student.

import { h } from "../common/dom.js";
import { tr, trParts } from "../common/language.js";
import { icon } from "../common/widgets.js";
import { coins } from "../pictures/parts.js";
import { replacement } from "./wallet.js";
import { who } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("../common/dom.js").Child} Child
 * @typedef {keyof typeof ICONS} Kind
 * @typedef {{kind: Kind, subject: string, text: Child, secondsLeft: number}} Notice
 */

const ICONS = /** @type {const} */ ({
  received: "payment",
  reversed: "warning",
  found: "check",
  stale: "fork",
  task: "check",
});
/** More would cover a phone's screen. */
const MAX_NOTICES = 2;
const SECONDS_SHOWN = 6;
const CONFETTI = 14;

/** @param {Me} me @param {import("./api.js").Payment} payment @returns {Child} */
function arrival(me, { from, amount, label }) {
  if (label === "welcome")
    return tr("Welcome! Here are {coins} to start with.", { coins: coins(amount) });
  return trParts("{name} paid you {coins}.", { name: who(me, from), coins: coins(amount) });
}

/** @param {Me} me @param {import("./api.js").Payment} payment @returns {Child} */
function reversal(me, { from, to, amount }) {
  const values = { coins: coins(amount), name: who(me, from === me.node ? to : from) };
  if (from === to) return trParts("Your attempt to take back {coins} has failed.", values);
  return from === me.node
    ? trParts("The payment of {coins} to {name} was reversed.", values)
    : trParts("The payment of {coins} from {name} was reversed.", values);
}

const confetti = () =>
  h(
    "span.confetti",
    { "aria-hidden": "true" },
    Array.from({ length: CONFETTI }, (_, i) =>
      h("i", { style: { "--turn": String(i / CONFETTI) } }),
    ),
  );

export class Notices {
  /** Oldest first. @type {Notice[]} */
  #list = [];
  /** The last state of each payment, or null before the first look. @type {Map<string, string> | null} */
  #states = null;
  /** @type {boolean | null} */
  #wasTaskDone = null;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.onChange = onChange;
    setInterval(() => this.#age(), 1000);
  }

  reset() {
    this.#list = [];
    this.#states = null;
    this.#wasTaskDone = null;
  }

  /**
   * Shows a notice, in place of an earlier one about the same subject.
   * @param {Kind} kind
   * @param {string} subject
   * @param {Child} text
   * @param {boolean} [isLasting] Whether the notice stays until the student dismisses it.
   */
  show(kind, subject, text, isLasting = false) {
    const secondsLeft = isLasting ? Number.POSITIVE_INFINITY : SECONDS_SHOWN;
    const others = this.#list.filter((notice) => notice.subject !== subject);
    if (others.length >= MAX_NOTICES) {
      const soonest = Math.min(...others.map((notice) => notice.secondsLeft));
      others.splice(
        others.findIndex((notice) => notice.secondsLeft === soonest),
        1,
      );
    }
    this.#list = [...others, { kind, subject, text, secondsLeft }];
    this.onChange();
  }

  /** Announces what has changed since the last call. @param {Me} me @param {import("./api.js").Task | null} task */
  update(me, task) {
    const isDone = task && (me.lesson?.met ?? 0) >= task.plan.length;
    if (isDone && this.#wasTaskDone === false) this.show("task", "task", tr("The task is done!"));
    this.#wasTaskDone = isDone;

    if (me.state !== "up") return;
    const isFirstLook = !this.#states;
    this.#states ??= new Map();
    for (const payment of [...me.payments].reverse()) {
      const { txid, from, to, state, label } = payment;
      const before = this.#states.get(txid);
      this.#states.set(txid, state);
      if (isFirstLook && !(label === "welcome" && state === "pending")) continue;
      const copy = replacement(me, payment);
      if (copy) {
        // The recipient already knows of this payment.
        if (before && before !== state) this.#states.set(copy.txid, "pending");
        this.#remove(this.#list.filter((notice) => notice.subject === txid));
      } else if (state === "reversed" && before !== state) {
        // The lab can list the copy with a higher fee one update later than the reversal.
        if (before !== "reversing") this.#states.set(txid, "reversing");
        else this.show("reversed", txid, reversal(me, payment), to === me.node);
      } else if (
        state !== "reversed" &&
        to === me.node &&
        from !== to &&
        (!before || before === "reversed")
      )
        this.show("received", txid, arrival(me, payment));
    }
  }

  /** Removes the notices that contain a name. @param {string} name */
  forget(name) {
    const quoted = JSON.stringify(name);
    this.#list = this.#list.filter(({ text }) => !JSON.stringify(text).includes(quoted));
  }

  view() {
    return this.#list.map((notice) =>
      h(
        "div.notice",
        { key: notice.kind + notice.subject, "data-kind": notice.kind },
        icon(ICONS[notice.kind]),
        h("p", null, notice.text),
        h(
          "button",
          { type: "button", "aria-label": tr("Dismiss"), onclick: () => this.#remove([notice]) },
          icon("close"),
        ),
        (notice.kind === "found" || notice.kind === "task") && confetti(),
      ),
    );
  }

  /** Time counts only while the student can see the page. */
  #age() {
    if (document.hidden) return;
    for (const notice of this.#list) notice.secondsLeft -= 1;
    this.#remove(this.#list.filter((notice) => notice.secondsLeft < 0));
  }

  /** @param {Notice[]} notices */
  #remove(notices) {
    if (!notices.length) return;
    this.#list = this.#list.filter((notice) => !notices.includes(notice));
    this.onChange();
  }
}
