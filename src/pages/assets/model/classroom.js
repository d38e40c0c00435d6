// Polls the lab for what the event log does not hold: the class's code and its roster.

import { get } from "./api.js";

const POLL_MS = 1500;
/** A class scans the code together, so it stays large this long after the latest join. */
const LINGER_MS = 20_000;

export class Classroom {
  /** @type {import("./records.js").ClassStatus | null} */
  status = null;
  /** The rows of the QR code, with "1" for a dark module. @type {string[]} */
  modules = [];
  /** The user's choice for the large invitation, if any. @type {boolean | null} */
  #choice = null;
  /** Whether nobody is online, or the first students are still joining. */
  #isGathering = false;
  #lastJoin = 0;
  /** The students whose return the teacher has seen. @type {string[]} */
  #dismissed = [];
  #encodedUrl = "";
  #isLoading = false;
  #isStale = false;
  #timer = 0;

  /** @param {import("./view.js").View} view */
  constructor(view) {
    this.view = view;
  }

  get students() {
    return this.status?.students ?? [];
  }

  /** The students who are back in a new browser, until the teacher dismisses their names. */
  get returned() {
    return this.students.filter(
      ({ name, returned }) => returned && !this.#dismissed.includes(name),
    );
  }

  dismissReturned() {
    this.#dismissed.push(...this.returned.map(({ name }) => name));
    this.view.page.redraw();
  }

  /** Guests are not given the code or the roster. */
  get isOwner() {
    return Boolean(this.status?.code);
  }

  get showsInvitation() {
    if (!this.isOwner) return false;
    return this.#choice ?? (this.#isGathering && !this.view.caption);
  }

  /** @param {boolean | null} choice Null leaves it to the state of the class. */
  showInvitation(choice) {
    this.#choice = choice;
    this.view.page.redraw();
  }

  /** Polls now, and then regularly while the lab has a class and the page is connected. */
  async refresh() {
    clearTimeout(this.#timer);
    if (this.view.isSaved || this.view.connection !== "live") return;
    // The response in flight may be older than the action that asks for this one.
    this.#isStale = this.#isLoading;
    if (this.#isLoading) return;
    const state = () => JSON.stringify([this.status, this.modules, this.#isGathering]);
    const before = state();
    const hasClass = this.view.model.class.latest !== undefined;
    this.#isLoading = true;
    try {
      this.#adopt(hasClass ? ((await get("status")).class ?? null) : null);
      const url = this.status?.join_url;
      if (url && url !== this.#encodedUrl) {
        this.modules = [];
        this.modules = (await get("class/qr")).modules;
        this.#encodedUrl = url;
      }
    } catch {
      // The headline reports a lab that is gone, and the next poll tries again.
    }
    this.#isLoading = false;
    if (state() !== before) this.view.page.redraw();
    if (hasClass || this.#isStale)
      this.#timer = setTimeout(() => this.refresh(), this.#isStale ? 0 : POLL_MS);
  }

  /** @param {import("./records.js").ClassStatus | null} status */
  #adopt(status) {
    const online = () => this.students.filter((student) => student.online).length;
    const before = online();
    this.status = status;
    // An open seat can change hands again.
    const closed = this.students.filter(({ released }) => !released && !status?.readmitting);
    this.#dismissed = this.#dismissed.filter((name) => closed.some((seat) => seat.name === name));
    if (online() > before) this.#lastJoin = performance.now();
    const isRecent = performance.now() - this.#lastJoin < LINGER_MS;
    const isOpen = !status?.locked || status.readmitting;
    const expectsMore = online()
      ? isOpen && this.#isGathering && isRecent
      : isOpen || this.students.length > 0;
    this.#isGathering = this.isOwner && expectsMore;
  }
}
