// The requests of a student's page, and the types of their responses.

/**
 * @typedef {{txid: string, from: number, to: number, amount: string, fee: string | null,
 *   label: string | null}} Transfer
 * @typedef {Transfer & {confirmations: number,
 *   versions: string[], state: "pending" | "confirmed" | "reversed" | "elsewhere"}} Payment
 * @typedef {{hash: string, parent: string, height: number, miner: number | null,
 *   transactions: number}} Block
 * @typedef {{node: number, name: string, color: string, student: boolean, up: boolean,
 *   peer: boolean, reachable: boolean}} Member
 * @typedef {{name: string | null, to: number | null, amount: string | null,
 *   control: "mine" | "pay" | "confirm" | "take_back" | "leave" | "return" | null}} Goal
 * @typedef {{hint: string | null, learner: number | null, plan: Goal[], attacks: boolean,
 *   coins: string | null}} Task
 * @typedef {{text: string, choices: string[]}} Question
 * @typedef {Question & {answer: number | null}} Resolution
 * @typedef {{title: string, text: string, step: number, steps: number, show?: string | null,
 *   status?: "pending" | "differs" | "stopped" | "restarting" | null, task?: Task | null,
 *   question?: Question, resolution?: Resolution}} Caption
 * @typedef {import("../pictures/parts.js").Inspection} Inspection
 * @typedef {{name: string, title: string, caption: Caption | null, met: number,
 *   choice: number | null, previous_choice: number | null, open: boolean, reviewing: boolean,
 *   mempool: Transfer[], inspections: Inspection[], own: Inspection | null}} Lesson
 * @typedef {{version: string, name: string, node: number | null, address: string | null,
 *   state: import("../model/records.js").NodeState | null, paused: boolean, attacks: boolean,
 *   away: boolean, may_mine: boolean, fast: boolean, block_time: number,
 *   balance: {confirmed: string, pending: string} | null, class_balance: string,
 *   blocks_found: number, height: number | null, tip: string | null, blocks: Block[],
 *   mempool: {count: number, payments: Transfer[]}, payments: Payment[], nodes: Member[],
 *   lesson: Lesson | null}} Me
 * @typedef {{job: number, header: string, target: string, height: number, parent: string,
 *   transactions: number, reward: string, rate: number}} Work
 */

/** The code of a request that got no response. */
export const LOST = "lost";

export class ApiError extends Error {
  /** @param {string} message @param {string} code The lab's code, `LOST`, or "". */
  constructor(message, code) {
    super(message);
    this.code = code;
  }
}

/** @param {unknown} error */
export const codeOf = (error) => (error instanceof ApiError ? error.code : "");

/** Returns the message of an error as a sentence. @param {unknown} error */
export function messageOf(error) {
  const text = error instanceof Error ? error.message : String(error);
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? "" : ".");
}

/**
 * Returns the parsed response, or throws an `ApiError`.
 * @param {"GET" | "POST"} method
 * @param {string} path
 * @param {{token?: string | null, body?: object, seconds: number}} options A phone that loses its
 *   Wi-Fi gets no error, so every request has a timeout of `seconds`.
 */
export async function request(method, path, { token, body, seconds }) {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), seconds * 1000);
  const headers = new Headers();
  if (token) headers.set("Authorization", `Bearer ${token}`);
  if (body) headers.set("Content-Type", "application/json");
  const options = { method, headers, body: JSON.stringify(body), signal: controller.signal };
  // Chromium makes the second of two equal cacheable requests wait for the first.
  const response = await fetch(path, { ...options, cache: "no-store" }).catch(() => null);
  const parsed = await response?.json().catch(() => null);
  clearTimeout(timer);
  if (response?.ok && parsed) return parsed;
  if (!response || response.ok) throw new ApiError("The class cannot be reached.", LOST);
  const message = parsed?.error ?? `The teacher’s computer responded with ${response.status}.`;
  throw new ApiError(message, parsed?.code ?? "");
}

/** @param {number} seconds */
export const sleep = (seconds) => new Promise((resolve) => setTimeout(resolve, seconds * 1000));
