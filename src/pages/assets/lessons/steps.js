// Back and Next. Back only rewinds the page's time, so it shows what really happened.

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {{t: number, caption: import("../model/records.js").CaptionRecord}} Step
 */

/** Less than the resolution of the log's times. */
const INSTANT = 1e-7;

/**
 * Returns the captions so far. The moment of each is the last at which it waited for Next.
 * @param {import("../model/model.js").Model} model
 */
export function stepsOf({ caption: { times, values }, horizon }) {
  /** @type {Map<number, Step>} */
  const steps = new Map();
  for (const [i, caption] of values.entries()) {
    if (caption.status || (!caption.waiting && steps.has(caption.step))) continue;
    const t = caption.waiting ? Math.max(times[i], (times[i + 1] ?? Infinity) - INSTANT) : times[i];
    if (t >= horizon) steps.set(caption.step, { t, caption });
  }
  return [...steps.values()];
}

/** @param {View} view @param {Step | undefined} step */
const visit = (view, step) => view.set({ t: step?.t ?? Infinity, step: step ?? null });

/**
 * Returns the function that shows the previous caption, if there is one.
 * @param {View} view
 */
export function back(view) {
  const current = view.caption?.step ?? 0;
  const step = stepsOf(view.model).findLast(({ caption }) => caption.step < current);
  return step && (() => visit(view, step));
}

/**
 * Returns the function that shows the first caption, unless it is shown.
 * @param {View} view
 */
export function rewind(view) {
  return back(view) && (() => visit(view, stepsOf(view.model)[0]));
}

/**
 * Returns the function that goes on, if the user can: through the past, and then in the lab.
 * @param {View} view
 */
export function next(view) {
  const { caption, model } = view;
  if (view.t !== Infinity) {
    const later = stepsOf(model).find((step) => step.caption.step > (caption?.step ?? 0));
    const isLatest = later?.caption.step === model.caption.latest?.step;
    return () => visit(view, isLatest ? undefined : later);
  }
  if (!caption || !view.canControl) return undefined;
  if (caption.waiting) return () => view.act({ action: "next" });
  // The steps between two captions take time, so a paused simulation would wait for ever.
  const needsTime = model.pace?.paused && (caption.step < caption.steps || caption.status);
  return needsTime ? () => view.act({ action: "speed", paused: false }) : undefined;
}

/**
 * Returns when the audience left the previous caption, if there is one.
 * @param {View} view
 * @returns {number | undefined}
 */
export function previousStepEnd({ model, caption }) {
  const { times, values } = model.caption;
  return times[values.findLastIndex(({ step, status }) => step < (caption?.step ?? 0) && !status)];
}
