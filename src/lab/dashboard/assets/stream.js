// One subscription to the lab's event log. It folds the records into a story, and reconnects where
// it left off.

import { Model } from "./model.js";
import { Story } from "./story.js";

/** The lab sends a small message every second. After this much silence it counts as gone. */
const SILENCE_MS = 10_000;
const FIRST_RETRY_MS = 200;
const RETRY_MS = 2000;

export class Stream {
  /** A replay fills a new story, so that the page keeps its content until the replay is over. */
  story = new Story(new Model());
  /** @type {"connecting" | "live" | "gone"} */
  state = "connecting";
  /** Whether the story lacks earlier records that the lab may still have. */
  isPartial = false;
  /** The ID of the last message. */
  #id = "";
  /** @type {EventSource | null} */
  #source = null;
  /** The watchdog while the stream is open, and otherwise the next attempt. */
  #timer = 0;

  /**
   * @param {boolean} isRecent Whether a replay skips all but the latest records.
   * @param {(records: import("./records.js").LogRecord[]) => void} onChange Called after each
   *   message and each failure.
   */
  constructor(isRecent, onChange) {
    this.isRecent = isRecent;
    this.onChange = onChange;
  }

  open() {
    this.close();
    const query = new URLSearchParams({ recent: String(this.isRecent), from: this.#id });
    this.#source = new EventSource(`api/events?${query}`);
    this.#source.onopen = () => this.#watch();
    this.#source.onerror = () => this.#retry();
    this.#source.onmessage = ({ data, lastEventId }) => {
      this.#watch();
      this.#id = lastEventId ?? "";
      this.apply(JSON.parse(data));
    };
    this.#watch();
  }

  close() {
    clearTimeout(this.#timer);
    this.#source?.close();
    if (this.state === "live") this.state = "connecting";
  }

  #watch() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#retry(), SILENCE_MS);
  }

  /** One broken connection does not mean that the lab is gone, but a failed second attempt does. */
  #retry() {
    const wasLive = this.state === "live";
    this.close();
    if (!wasLive) this.state = "gone";
    this.#timer = setTimeout(() => this.open(), wasLive ? FIRST_RETRY_MS : RETRY_MS);
    this.onChange([]);
  }

  /** @param {import("./records.js").LogRecord[]} records */
  apply(records) {
    if (this.state === "gone") this.state = "connecting";
    for (const record of records) {
      if (record.type === "lab") {
        this.story = new Story(new Model());
        this.isPartial = false;
      }
      if (record.type === "truncated") this.isPartial ||= this.isRecent;
      if (record.type === "clock") this.state = "live";
      this.story.model.apply(record);
      this.story.apply(record);
    }
    this.onChange(records);
  }
}
