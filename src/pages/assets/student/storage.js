// Values that survive a reload. If the browser blocks its storage, the tab's history entry keeps
// them until the tab is closed.

/** @typedef {"quarry.token" | "quarry.tokens" | "quarry.attempt"} Key */

/** @param {string} key */
export const loadForTab = (key) => history.state?.[key] ?? null;

/** @param {string} key @param {unknown} value */
export function saveForTab(key, value) {
  try {
    history.replaceState({ ...history.state, [key]: value }, "");
  } catch {
    // Safari limits how often a page may do this. The value is then lost at a reload.
  }
}

/** @param {Key} key @returns {string | null} */
export function load(key) {
  try {
    return loadForTab(key) ?? localStorage.getItem(key);
  } catch {
    return null;
  }
}

/** @param {Key} key @param {string | null} value */
export function save(key, value) {
  try {
    if (value === null) localStorage.removeItem(key);
    else localStorage.setItem(key, value);
    saveForTab(key, null);
  } catch {
    saveForTab(key, value);
  }
}

/** Returns true if the student's token outlives this tab. */
export const isDurable = () => loadForTab("quarry.token") === null;
