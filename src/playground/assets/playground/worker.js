// Runs one scenario. Each message from the page has an ID, and gets one response with that ID.

import init, { Run } from "./simulator.js";

/**
 * @typedef {{type: "start", module: WebAssembly.Module, text: string} | {type: "stop"} |
 *   {type: "request", path: string, body: string} |
 *   {type: "records", position: string, limit: number}} Message
 */

/** The real time between two steps of the simulated clock. */
const TICK_MS = 20;

/** @type {Run} */
let run;
let timer = 0;

function respond() {
  for (const [id, body] of JSON.parse(run.responses())) postMessage({ id, body });
}

/** Returns false if the run has failed. */
function tick() {
  clearTimeout(timer);
  timer = setTimeout(tick, TICK_MS);
  try {
    run.poll();
    respond();
    return true;
  } catch (error) {
    fail(error);
    return false;
  }
}

/** The simulator throws its own errors as JSON. Anything else leaves it unusable. @param {unknown} error */
function fail(error) {
  clearTimeout(timer);
  postMessage(typeof error === "string" ? { failure: JSON.parse(error) } : { crash: String(error) });
}

/** @param {Message & {id: number}} message */
async function handle(message) {
  const { id } = message;
  if (message.type === "start") {
    await init({ module_or_path: message.module });
    run = Run.start(message.text);
    if (tick()) postMessage({ id, body: { hasCaptions: run.has_captions() } });
  } else if (message.type === "request") {
    run.request(id, message.path, message.body);
    tick();
  } else if (message.type === "records") {
    const [position, records] = run.records(message.position, message.limit);
    postMessage({ id, body: { position, records } });
  } else {
    clearTimeout(timer);
    run.stop();
    respond();
    postMessage({ id, body: {} });
  }
}

addEventListener("message", ({ data }) => handle(data).catch(fail));
