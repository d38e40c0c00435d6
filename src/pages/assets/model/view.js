// The state that all parts of the page share: what the user is looking at, and may do.

import { Queries, send } from "./api.js";
import { Classroom } from "./classroom.js";
import { byId, h, render } from "../common/dom.js";
import { language, tr } from "../common/language.js";
import { transport } from "../common/transport.js";
import { labSentence } from "../common/widgets.js";
import { Model } from "./model.js";
import { Snapshot } from "./snapshot.js";
import { Story } from "./story.js";

/**
 * @typedef {{kind: "block" | "transaction" | "node" | "link", id: string}} Subject
 * @typedef {"class" | "groups" | "charts" | "nodes" | "payments" | "mining" | "events" |
 *   "subject"} Tab
 */

const TOAST_MS = 4000;
const ERROR_TOAST_MS = 10_000;
/** An action that takes longer than this says what it waits for. */
const SLOW_ACTION_MS = 1000;
/** A scenario that has shown no caption after this time is taken to have none. */
const SETUP_SECONDS = 10;

/** @type {Record<string, string>} */
const WAITS = {
  add: "the new node to start and to sync",
  cut: "the nodes to exchange their last blocks and to disconnect",
  heal: "the nodes to reconnect and to exchange their blocks",
  lesson: "the nodes to start",
  link: "the nodes to change their connection",
  mine: "the node to find a block",
  pay: "the sender to have the coins, and to sign",
  reorg: "the node to mine the new branch, and for the others to follow it",
  start: "the node to start and to sync",
  stop: "the node to shut down",
  tamper: "the node to check the falsified copy",
  traffic: "the coins of the background payments to reach every node",
};

export class View {
  model = new Model();
  story = new Story(this.model);
  snapshot = new Snapshot(this.model, Infinity);
  /** @type {"connecting" | "live" | "gone"} */
  connection = "connecting";
  hasAccess = false;
  /** The moment shown; Infinity for the present. */
  t = Infinity;
  /** Null for the first tab. @type {Tab | null} */
  tab = null;
  /** @type {Subject | null} */
  subject = null;
  /** The nodes that are selected in the topology. @type {Set<number>} */
  selection = new Set();
  showsBlockEvents = true;
  /** Whether the details take the place of the tree. */
  isEnlarged = false;
  /** Null until the lab has listed them. @type {import("./records.js").LessonsResponse | null} */
  lessons = null;
  /**
   * The caption that Back or Next chose, since several can share one moment.
   * @type {import("../lessons/steps.js").Step | null}
   */
  step = null;
  prefersDashboard = false;
  /** Whether this lab has replaced one that played a lesson. */
  followsLesson = false;
  /** A lone learner's answers, counted from 1, by step. @type {Map<number, number>} */
  choices = new Map();
  /** The actions in flight, as JSON. @type {Set<string>} */
  #pending = new Set();
  #toastTimer = 0;

  /**
   * @param {{redraw: () => void, reveal: (hash: string) => void}} page
   * @param {boolean} isSaved Whether the page is a saved run, which makes no request.
   */
  constructor(page, isSaved) {
    this.page = page;
    this.isSaved = isSaved;
    this.queries = new Queries(page.redraw);
    this.classroom = new Classroom(this);
  }

  get caption() {
    return this.step?.t === this.t ? this.step.caption : this.model.caption.at(this.t);
  }

  /** Stays true from one lesson to the next, so that the dashboard does not flash between them. */
  get hasLesson() {
    const { model, caption } = this;
    if (caption) return model.hasSteps;
    const isEarly = !model.hasSteps && model.now < model.started + SETUP_SECONDS * model.second;
    return (this.followsLesson || transport.isLocal) && this.lessons?.current !== null && isEarly;
  }

  get isLessonView() {
    return this.hasLesson && !this.prefersDashboard;
  }

  /** A simulation has no reorg on demand, and a lesson causes its reorgs in its own way. */
  get offersReorg() {
    return this.hasAccess && !this.model.pace && !this.model.isInLesson;
  }

  get canControl() {
    return this.hasAccess && this.connection === "live" && this.t === Infinity;
  }

  /**
   * @param {Partial<Pick<View, "t" | "tab" | "subject" | "selection" | "showsBlockEvents" |
   *   "isEnlarged" | "step" | "prefersDashboard">>} changes
   */
  set(changes) {
    Object.assign(this, changes);
    this.page.redraw();
  }

  /**
   * Opens the details of `subject`.
   * @param {Subject} subject
   */
  show(subject) {
    this.set({ subject, tab: "subject" });
    if (subject.kind === "block") this.page.reveal(subject.id);
  }

  /** Closes the details, and clears the selection. */
  dismiss() {
    this.set({
      subject: null,
      selection: new Set(),
      tab: this.tab === "subject" ? null : this.tab,
    });
  }

  /**
   * Sends an action and shows the lab's response, which it returns on success.
   * @param {{action: string} & Record<string, unknown>} action
   */
  async act(action) {
    const key = JSON.stringify([action, this.model.caption.latest?.step]);
    // A double click must not pay twice, or skip a step of a lesson.
    if (this.#pending.has(key) && action.action !== "mine") return;
    this.#pending.add(key);
    document.body.classList.add("busy");
    const wait = this.isLessonView
      ? tr("Working…")
      : `Waiting for ${WAITS[action.action] ?? "the nodes to respond"}…`;
    const slow = setTimeout(() => this.#toast(wait, false, Infinity), SLOW_ACTION_MS);
    try {
      const { done, txid } = await send(action);
      // The response to these would put the student's old name on the projector.
      const isPrivate = action.action === "student" && (action.name || action.remove);
      // The lesson view shows the effect in its picture, without the lab's terms.
      if (isPrivate || this.isLessonView) render(byId("toast"));
      else if (action.action !== "next" && action.action !== "lesson")
        this.#toast(done, false, TOAST_MS);
      else if (byId("toast").textContent === wait) render(byId("toast"));
      // No node keeps a falsified copy, so the original stays open.
      if (txid && action.action === "pay") this.show({ kind: "transaction", id: txid });
      this.classroom.refresh();
      return { done, txid };
    } catch (error) {
      this.report(/** @type {Error} */ (error));
    } finally {
      clearTimeout(slow);
      this.#pending.delete(key);
      document.body.classList.toggle("busy", this.#pending.size > 0);
    }
  }

  /** @param {Error} error */
  report(error) {
    const text =
      this.isLessonView && language.code !== "en"
        ? [tr("That did not work."), labSentence(error.message)]
        : [h("strong", null, "Not done: "), error.message];
    this.#toast(text, true, ERROR_TOAST_MS);
  }

  /** @param {import("../common/dom.js").Child} text @param {boolean} isError @param {number} milliseconds */
  #toast(text, isError, milliseconds) {
    const hide = () => render(byId("toast"));
    render(byId("toast"), h(isError ? "p.error" : "p", null, text));
    clearTimeout(this.#toastTimer);
    if (milliseconds < Infinity) this.#toastTimer = setTimeout(hide, milliseconds);
  }
}
