// Hashes a block header with one nonce after another, at the rate that the lab gives every browser.

import { displayHash, fromHex, sha256d } from "../common/sha256.js";

/**
 * @typedef {{nonce: number, hash: string}} Try
 * @typedef {{job: number | null, count: number, recent: Try[], best: Try | null,
 *   found: boolean}} Report What happened since the last report. If `found`, `best` is the block.
 */

const TICK_MS = 50;
const NONCE_OFFSET = 76;
/** The most seconds of hashing that are made up for after a delay, such as a frozen tab. */
const MAX_BACKLOG = 1;
/** The lab counts a browser as a miner for this long after it has requested work. */
const JOB_LIFETIME_MS = 5000;
const RECENT_TRIES = 5;

/**
 * @type {{id: number, header: Uint8Array, target: Uint8Array, rate: number, nonce: number,
 *   expires: number, isSolved: boolean} | null}
 */
let job = null;
/** The hashes that are due. It outlives a job, so that frequent jobs do not change the rate. */
let credit = 0;
let lastTick = performance.now();

/** Compares two little-endian numbers of 32 bytes. @param {Uint8Array} a @param {Uint8Array} b */
function isAtMost(a, b) {
  for (let i = 31; i >= 0; i--) if (a[i] !== b[i]) return a[i] < b[i];
  return true;
}

/** Computes the hashes that are due. @param {NonNullable<typeof job>} current @returns {Report} */
function scan(current) {
  const { header, target, nonce: first } = current;
  const fields = new DataView(header.buffer);
  const end = first + Math.floor(credit);
  /** @type {Try[]} */
  const recent = [];
  /** @type {{nonce: number, hash: Uint8Array} | null} */
  let best = null;
  while (current.nonce < end && !current.isSolved) {
    const nonce = current.nonce++;
    fields.setUint32(NONCE_OFFSET, nonce, true);
    const hash = sha256d(header);
    if (!best || isAtMost(hash, best.hash)) best = { nonce, hash };
    current.isSolved = isAtMost(hash, target);
    if (current.isSolved || end - nonce <= RECENT_TRIES)
      recent.unshift({ nonce, hash: displayHash(hash) });
  }
  credit -= current.nonce - first;
  return {
    job: current.id,
    count: current.nonce - first,
    recent,
    best: best && { nonce: best.nonce, hash: displayHash(best.hash) },
    found: current.isSolved,
  };
}

/** Reports even without work, which shows the page that the worker is running. */
function tick() {
  const now = performance.now();
  if (job && now > job.expires) job = null;
  if (job) {
    const due = credit + (job.rate * (now - lastTick)) / 1000;
    credit = Math.min(due, job.rate * MAX_BACKLOG + 1);
  }
  lastTick = now;
  const idle = { job: null, count: 0, recent: [], best: null, found: false };
  postMessage(job && !job.isSolved ? scan(job) : idle);
}

addEventListener("message", (event) => {
  /** @type {import("./api.js").Work | null} */
  const work = event.data;
  job = work && {
    id: work.job,
    header: fromHex(work.header),
    target: fromHex(work.target).reverse(),
    rate: work.rate,
    nonce: 0,
    expires: performance.now() + JOB_LIFETIME_MS,
    isSolved: false,
  };
});
setInterval(tick, TICK_MS);
