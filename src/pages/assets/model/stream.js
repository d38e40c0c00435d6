// One subscription to the lab's event log. It folds the records into a story, and reconnects where
// it left off.

import { events } from "./api.js";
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
  #connection = new AbortController();
  /** The time of the latest rename that has caused a replay, so that it cannot cause another. */
  #renamedAt = -Infinity;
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

  async open() {
    this.close();
    this.#connection = new AbortController();
    const { signal } = this.#connection;
    const query = new URLSearchParams({ recent: String(this.isRecent), from: this.#id });
    const messages = events(query, signal);
    while (!signal.aborted) {
      this.#watch();
      const message = await messages.next().catch(() => null);
      if (signal.aborted) return;
      if (message?.value) this.#receive(JSON.parse(message.value.data), message.value.id);
      else this.#retry();
    }
  }

  close() {
    clearTimeout(this.#timer);
    this.#connection.abort();
    if (this.state === "live") this.state = "connecting";
  }

  /** @param {import("./records.js").LogRecord[]} records @param {string | undefined} id */
  #receive(records, id) {
    const { model } = this.story;
    const rename = records.findLast(
      (record) =>
        record.type === "node" &&
        model.isStudent(record.node) &&
        (model.nodes.get(record.node)?.record.latest ?? record).name !== record.name,
    );
    // The lab erases a student's old name from its log, so a replay erases it from the story.
    if (rename && rename.t > this.#renamedAt && records[0].type !== "lab") {
      this.#renamedAt = rename.t;
      this.#id = "";
      this.open();
    } else {
      this.#id = id ?? "";
      this.apply(records);
    }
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
        if (record.started_at !== this.story.model.lab?.started_at) this.#renamedAt = -Infinity;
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
