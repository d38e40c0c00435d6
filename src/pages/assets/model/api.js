// The lab's HTTP API: queries and actions.

import { transport } from "../common/transport.js";

const MAX_CACHED_QUERIES = 32;
/** The time that the browser has to save a download. */
const DOWNLOAD_MS = 60_000;

let token = "";
let streamStatus = 0;

/** @type {typeof transport.fetch} */
const call = (path, options) => transport.fetch(path, options);

/** Moves the token out of the address bar, where a projector or a copied link would reveal it. */
export function adoptToken() {
  const parameters = new URLSearchParams(location.hash.slice(1));
  const given = parameters.get("token");
  token = given ?? history.state?.token ?? token;
  parameters.delete("token");
  const rest = String(parameters);
  /** @type {{token: string} | null} */
  let state = null;
  try {
    if (given) sessionStorage.setItem("token", given);
    token = sessionStorage.getItem("token") ?? token;
  } catch {
    // Without storage, the history entry keeps the token over a reload.
    state = { token };
  }
  if (given) history.replaceState(state, "", location.pathname + (rest && `#${rest}`));
}

/** @returns {Record<string, string>} */
const authorization = () => (token ? { Authorization: `Bearer ${token}` } : {});

/** Returns true if the lab has rejected the latest event stream, as a class does for a stranger. */
export const isRejected = () => streamStatus === 403;

/** Returns true if the lab accepts the token. */
export async function hasAccess() {
  if (!token) return transport.isLocal;
  const response = await call("api/access", { headers: authorization() }).catch(() => null);
  return response?.ok ?? false;
}

/**
 * Returns the parsed response, or throws the lab's sentence.
 * @param {string} path
 * @param {RequestInit} [options]
 */
async function request(path, options) {
  const response = await call(path, options).catch(() => null);
  if (!response) throw new Error("The lab does not respond.");
  const body = await response.json().catch(() => null);
  if (!response.ok || !body)
    throw new Error(body?.error ?? `The lab responded with status ${response.status}.`);
  return body;
}

/** @param {object} action @returns {Promise<import("./records.js").ActionResponse>} */
export function send(action) {
  const headers = { ...authorization(), "Content-Type": "application/json" };
  return request("api/action", { method: "POST", headers, body: JSON.stringify(action) });
}

/**
 * Returns a response as the owner of the token sees it.
 * @param {string} path
 */
export const get = (path) => request(`api/${path}`, { headers: authorization() });

/**
 * Yields the messages of the event stream. An EventSource cannot send the token.
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 */
export async function* events(query, signal) {
  const headers = authorization();
  const response = await call(`api/events?${query}`, { headers, signal, cache: "no-store" });
  streamStatus = response.status;
  if (!response.ok || !response.body) return;
  const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const messages = (rest + decoder.decode(chunk.value, { stream: true })).split("\n\n");
    rest = messages.pop() ?? "";
    for (const lines of messages.map((message) => message.split("\n"))) {
      /** @param {string} prefix */
      const field = (prefix) => lines.find((line) => line.startsWith(prefix))?.slice(prefix.length);
      yield { id: field("id: "), data: field("data: ") ?? "[]" };
    }
  }
}

/**
 * Saves a response as a file. A link cannot do that, because it cannot send the token.
 * @param {string} path
 * @param {string} name
 * @param {string} prefix Text that the file has before the response.
 */
export async function download(path, name, prefix = "") {
  const response = await call(`api/${path}`, { headers: authorization() }).catch(() => null);
  if (!response) throw new Error("The lab does not respond.");
  if (!response.ok) throw new Error(`The lab responded with status ${response.status}.`);
  saveFile(new Blob([prefix, await response.blob()]), name);
}

/** @param {Blob} content @param {string} name */
export function saveFile(content, name) {
  const href = URL.createObjectURL(content);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
}

/** Remembers responses, so that views can read them while they render. */
export class Queries {
  /** @type {Map<string, {version: unknown, loading: boolean, value?: unknown, error?: string}>} */
  #cache = new Map();

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.onChange = onChange;
  }

  /**
   * Returns the latest response for `path`, and requests a new one if `version` has changed.
   * @param {string} path
   * @param {unknown} version
   * @returns {{value?: unknown, error?: string}}
   */
  get(path, version) {
    const query = this.#cache.get(path) ?? { version: Symbol(), loading: false };
    this.#cache.delete(path);
    this.#cache.set(path, query);
    const [oldest] = this.#cache.keys();
    if (this.#cache.size > MAX_CACHED_QUERIES) this.#cache.delete(oldest);
    if (query.version === version || query.loading) return query;
    Object.assign(query, { version, loading: true });
    get(path)
      .then(
        (value) => Object.assign(query, { value, error: undefined }),
        (error) => Object.assign(query, { error: error.message }),
      )
      .finally(() => {
        query.loading = false;
        this.onChange();
      });
    return query;
  }
}
