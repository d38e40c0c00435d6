// A value that changes over time, and can be read as it was at any moment.

/** More changes than this drop the oldest, so that a long run cannot exhaust the page's memory. */
const MAX_CHANGES = 6000;

/** @template T */
export class History {
  /** Ascending. @type {number[]} */
  times = [];
  /** @type {T[]} */
  values = [];

  /** @param {number} t @param {T} value */
  set(t, value) {
    // The order of arrival is the order of cause, even where two clocks disagree.
    this.times.push(Math.max(t, this.times.at(-1) ?? t));
    this.values.push(value);
    if (this.times.length > MAX_CHANGES) this.forget(this.times[MAX_CHANGES / 10]);
  }

  /**
   * Returns the index of the value in force at `t`, or -1.
   * @param {number} t
   */
  indexAt(t) {
    let [low, high] = [0, this.times.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.times[middle] <= t) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** @param {number} t @returns {T | undefined} */
  at(t) {
    const index = this.indexAt(t);
    return index < 0 ? undefined : this.values[index];
  }

  get latest() {
    return this.values.at(-1);
  }

  /**
   * Drops the values that had been replaced by `t`.
   * @param {number} t
   */
  forget(t) {
    const count = Math.max(0, this.indexAt(t));
    this.times.splice(0, count);
    this.values.splice(0, count);
  }
}
