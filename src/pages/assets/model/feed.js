// Decides which streams the page has open. It goes live from the latest records, loads the whole
// history beside them if that is wanted, and holds no connection while its tab is hidden.

import { Stream } from "./stream.js";

/** The stream with the history replaces the live one once it is at most this far behind. */
const MAX_LAG_SECONDS = 2;

export class Feed {
  /** The stream that the page shows. @type {Stream} */
  live;
  /** @type {Stream | null} */
  #history = null;
  #wantsHistory = false;

  /**
   * @param {(records: import("./records.js").LogRecord[]) => void} onChange
   * @param {boolean} isSaved A saved run opens no stream, and applies its records to `live`.
   */
  constructor(onChange, isSaved) {
    this.live = new Stream(!isSaved, (records) => {
      this.#updateHistory();
      onChange(records);
    });
    if (isSaved) return;
    // Browsers allow six connections per server, for all tabs together.
    const followVisibility = () => {
      for (const stream of [this.live, this.#history]) {
        if (document.hidden) stream?.close();
        else stream?.open();
      }
      onChange([]);
    };
    document.addEventListener("visibilitychange", followVisibility);
    if (!document.hidden) this.live.open();
  }

  get isLoadingHistory() {
    return this.#history !== null;
  }

  /** Loads the earlier records, now and after each later replay. */
  loadHistory() {
    this.#wantsHistory = true;
    this.#updateHistory();
  }

  #updateHistory() {
    if (!this.live.isPartial) {
      this.#history?.close();
      this.#history = null;
    } else if (this.#wantsHistory && !this.#history && this.live.state === "live") {
      const history = new Stream(false, () => this.#adopt(history));
      this.#history = history;
      history.open();
    }
  }

  /** @param {Stream} history */
  #adopt(history) {
    const { now, second } = this.live.story.model;
    const lag = (now - history.story.model.now) / second;
    if (history.state !== "live" || lag > MAX_LAG_SECONDS) return;
    this.live.close();
    history.isRecent = true;
    history.onChange = this.live.onChange;
    this.live = history;
    this.#history = null;
    history.onChange([]);
  }
}
