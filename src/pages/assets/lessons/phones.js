// Keeps the phones of a class on the step that the teacher shows.

import { send } from "../model/api.js";

/** The step that the lab was last told on this connection; 0 is the present. @type {number | null} */
let told = null;
/** Steps are sent in turn, so that the last one counts. @type {Promise<unknown>} */
let queue = Promise.resolve();

/** @param {import("../model/view.js").View} view */
export function leadPhones(view) {
  const { model, hasAccess, connection } = view;
  if (!hasAccess || connection !== "live" || !model.class.latest || !model.caption.latest?.step) {
    told = null;
    return;
  }
  const step = view.step?.t === view.t ? view.step.caption.step : 0;
  if (step === told) return;
  told = step;
  // The page reports a lab that is gone, and sends the step again once it is back.
  queue = queue.then(() => send({ action: "class", step })).catch(() => {});
}
