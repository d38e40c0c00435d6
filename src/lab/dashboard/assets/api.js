// The lab's HTTP API: queries and actions.

const MAX_CACHED_QUERIES = 32;

let token = "";

/** Moves the token out of the address bar, where a projector or a copied link would reveal it. */
export function adoptToken() {
  const given = new URLSearchParams(location.hash.slice(1)).get("token");
  token = given ?? token;
  try {
    if (given) sessionStorage.setItem("token", given);
    token = sessionStorage.getItem("token") ?? token;
    if (given) history.replaceState(null, "", location.pathname);
  } catch {
    // Without storage the token stays in the address, so that a reload keeps it.
  }
}

const authorization = () => ({ Authorization: `Bearer ${token}` });

/** Returns true if the lab accepts the token. */
export async function hasAccess() {
  if (!token) return false;
  const response = await fetch("api/access", { headers: authorization() }).catch(() => null);
  return response?.ok ?? false;
}

/**
 * Returns the parsed response, or throws the lab's sentence.
 * @param {string} path
 * @param {RequestInit} [options]
 */
async function request(path, options) {
  const response = await fetch(path, options).catch(() => null);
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
    request(`api/${path}`)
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
