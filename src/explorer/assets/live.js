// Refreshes the page content on node events while the tab is visible. Without this script the page
// works the same but is static.
"use strict";
(() => {
  const PAUSE = 1000;
  // "open" fires on connecting and on each reconnect, when events may have been missed.
  const NEWS = ["open", "tip", "reorg", "tx_added", "peer_connected", "peer_disconnected", "gap"];
  let timer = null;
  let events = null;
  const update = async () => {
    timer = null;
    const answer = await fetch(location.href, { headers: { accept: "text/html" } }).catch(() => null);
    if (!answer || !answer.ok) return;
    // DOMParser does not execute scripts.
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const fresh = page.querySelector("main");
    if (fresh) document.querySelector("main").replaceWith(fresh);
  };
  const soon = () => { timer ??= setTimeout(update, PAUSE); };
  // Browsers allow six connections per server, so hidden tabs close their event stream to leave
  // connections for other pages.
  const follow = () => {
    events?.close();
    events = document.hidden ? null : new EventSource("/events");
    for (const name of NEWS) events?.addEventListener(name, soon);
  };
  document.addEventListener("visibilitychange", follow);
  follow();
})();
