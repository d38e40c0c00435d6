// How a page reaches its lab. The playground replaces these values, because its lab runs in the same tab.

export const transport = {
  /** @type {(path: string, options?: RequestInit) => Promise<Response>} */
  fetch: (path, options) => fetch(path, options),
  /** Whether the lab is the page's own, so that it needs no token and never disconnects. */
  isLocal: false,
  /** @type {(view: import("../model/view.js").View) => void} */
  onDraw: () => {},
};
