// Joins the class, keeps the student's token, and follows the student's state.

import { toHex } from "../common/sha256.js";
import { codeOf, LOST, request, sleep } from "./api.js";
import { load, save } from "./storage.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {{code: string, name: string, token: string, returning?: boolean}} Attempt
 */

/** The least seconds between two polls, which keeps a student with two windows below the request limit. */
const POLL_GAP = 0.3;
/** The same for a hidden tab, of which a student can have many. */
const HIDDEN_POLL_GAP = 4;
const RETRY_GAP = 1;
/** One request can fail because the teacher switches lessons, which is no lost connection. */
const FAILURES_UNTIL_LOST = 2;
/** A restart of the lab or a gap in the Wi-Fi is usually over sooner. */
const LONG_LOST_MS = 30_000;
/** The rejections of a join that time or the teacher can end. A busy lab or a proxy sends no code. */
const TEMPORARY = [LOST, "", "too_fast", "full", "waiting"];
const SIGNED_OUT = ["removed", "replaced", "unknown_token"];
/** The number of classes at one address whose tokens a browser keeps. */
const MAX_TOKENS = 4;

/** Returns the stored tokens except one, the newest first. @param {string} token */
const otherTokens = (token) =>
  (load("quarry.tokens") ?? "").split(" ").filter((other) => other && other !== token);

/** Returns the join that was in progress before a reload. @returns {Attempt | null} */
function storedAttempt() {
  try {
    return JSON.parse(load("quarry.attempt") ?? "null");
  } catch {
    return null;
  }
}

/** Slows a hidden tab's polls, until the tab is shown. */
async function whileHidden() {
  for (let waited = 0; document.hidden && waited < HIDDEN_POLL_GAP; waited += 1) await sleep(1);
}

export class Session {
  /** @type {"loading" | "join" | "class"} */
  screen = "loading";
  /** @type {Me | null} */
  me = null;
  /** The join that is in progress. @type {Attempt | null} */
  attempt = null;
  /** Why the student is not in the class. @type {{code: string, error: unknown} | null} */
  rejection = null;
  isLost = false;
  isLongLost = false;
  /** The latest token, which is kept after its rejection. @type {string | null} */
  #token = null;
  /** The token of the class that runs now, which can be an earlier one. */
  #active = "";

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.onChange = onChange;
  }

  start() {
    addEventListener("storage", () => this.screen === "join" && !this.attempt && this.#adopt());
    const attempt = storedAttempt();
    if (attempt) this.#join(attempt);
    else if (!this.#adopt()) this.screen = "join";
    this.onChange();
  }

  /**
   * @param {string} code
   * @param {string} name
   * @param {boolean} [returning] Whether the student claims the seat that has this name.
   */
  join(code, name, returning) {
    // A second join would replace the token of another tab, and with it the student's coins.
    if (this.attempt || this.#adopt()) return;
    const token = storedAttempt()?.token ?? toHex(crypto.getRandomValues(new Uint8Array(16)));
    this.#join({ code, name, token, returning });
  }

  /** Stops repeating the join, and forgets its rejection. */
  cancel() {
    save("quarry.attempt", null);
    this.attempt = null;
    this.rejection = null;
    this.onChange();
  }

  /** Reads any route with the student's token. @param {string} path */
  get(path) {
    return request("GET", path, { token: this.#active, seconds: 10 });
  }

  /** Sends a request with the student's token. @param {string} path @param {object} [body] */
  post(path, body) {
    return request("POST", `api/${path}`, { token: this.#active, body, seconds: 20 });
  }

  /** Starts to use the stored token, if it is new. Returns true if it is. */
  #adopt() {
    const token = load("quarry.token");
    if (!token || token === this.#token) return false;
    this.#follow(token);
    return true;
  }

  /** Repeats a join until the lab decides. The token makes that safe. @param {Attempt} attempt */
  async #join(attempt) {
    save("quarry.attempt", JSON.stringify(attempt));
    this.screen = "join";
    this.attempt = attempt;
    this.rejection = null;
    while (this.attempt === attempt) {
      this.onChange();
      try {
        const { token } = await request("POST", "api/class/join", { body: attempt, seconds: 60 });
        // A join that was cancelled too late has the seat, and counts unless another has followed it.
        if ((this.attempt ?? attempt) !== attempt || this.screen !== "join") return;
        save("quarry.token", token);
        save("quarry.attempt", null);
        this.attempt = null;
        this.#follow(token);
      } catch (error) {
        if (this.attempt !== attempt) return;
        const code = codeOf(error);
        if (!TEMPORARY.includes(code)) this.cancel();
        // A name that cannot even be claimed is that of a teacher's node.
        const isReserved = attempt.returning && code === "name_taken";
        this.rejection = { code: isReserved ? "reserved" : code, error };
        this.onChange();
        if (this.attempt) await sleep(2 * RETRY_GAP);
      }
    }
  }

  /**
   * Gets the student's state, with the token of whichever class runs at this address.
   * @param {string} query
   * @returns {Promise<Me>}
   */
  async #poll(query) {
    let rejection;
    for (const token of [this.#active, ...otherTokens(this.#active)]) {
      try {
        const me = await request("GET", `api/class/me${query}`, { token, seconds: 6 });
        this.#active = token;
        return me;
      } catch (error) {
        if (!SIGNED_OUT.includes(codeOf(error))) throw error;
        rejection ??= error;
      }
    }
    throw rejection;
  }

  /** Polls until the lab rejects the token. @param {string} token */
  async #follow(token) {
    this.#token = token;
    this.#active = token;
    save("quarry.tokens", [token, ...otherTokens(token)].slice(0, MAX_TOKENS).join(" "));
    this.screen = "loading";
    this.rejection = null;
    this.onChange();
    let failures = 0;
    let failingSince = 0;
    while (!this.rejection) {
      const gap = sleep(POLL_GAP);
      const after = this.me && !failures ? `?after=${encodeURIComponent(this.me.version)}` : "";
      try {
        this.me = await this.#poll(after);
        this.screen = "class";
        failures = 0;
      } catch (error) {
        const code = codeOf(error);
        if (SIGNED_OUT.includes(code)) {
          this.rejection = { code, error };
          break;
        }
        if (!failures) failingSince = Date.now();
        if (code !== "too_fast") failures += 1;
        await sleep(RETRY_GAP);
      }
      this.isLost = failures >= FAILURES_UNTIL_LOST;
      this.isLongLost = this.isLost && Date.now() - failingSince >= LONG_LOST_MS;
      this.onChange();
      await gap;
      await whileHidden();
    }
    this.screen = "join";
    this.me = null;
    this.isLost = false;
    this.onChange();
  }
}
