// Refreshes the page content on node events while the tab is visible. Without this script the page
// works the same but is static.
"use strict";
(() => {
  const REFRESH_DELAY_MS = 1000;
  // "open" fires on connecting and on each reconnect, when events may have been missed.
  const EVENT_NAMES = ["open", "tip", "reorg", "tx_added", "peer_connected", "peer_disconnected", "gap"];
  let timer = null;
  let events = null;
  const update = async () => {
    timer = null;
    const response = await fetch(location.href, { headers: { accept: "text/html" } }).catch(() => null);
    if (!response || !response.ok) return;
    // DOMParser does not execute scripts.
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const fresh = page.querySelector("main");
    if (fresh) document.querySelector("main").replaceWith(fresh);
  };
  const scheduleUpdate = () => { timer ??= setTimeout(update, REFRESH_DELAY_MS); };
  // Browsers allow six connections per server, so hidden tabs close their event stream to leave
  // connections for other pages.
  const subscribe = () => {
    events?.close();
    events = document.hidden ? null : new EventSource("/events");
    for (const name of EVENT_NAMES) events?.addEventListener(name, scheduleUpdate);
  };
  document.addEventListener("visibilitychange", subscribe);
  subscribe();
})();
