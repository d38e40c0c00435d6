// Responds to the dashboard's requests as the lab's HTTP server does.

import { stored } from "./progress.js";
import { language, languages, lessons } from "./simulator.js";

/** @typedef {import("./lab.js").Lab} Lab */

/** Maximum records in a message. The page handles input only between two messages. */
const MESSAGE_RECORDS = 512;
const POLL_MS = 30;
/** Maximum time between two messages, without which the dashboard would reconnect. */
const HEARTBEAT_MS = 1000;

/** @param {number} milliseconds @returns {Promise<undefined>} */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * The records of the present run, and then of each later one. They are read only as fast as the page
 * takes them.
 * @param {Lab} lab
 * @param {string} from The ID of the last message that the page has.
 */
function events(lab, from) {
  let id = from;
  async function next() {
    const [number, position] = id.split("-");
    const deadline = performance.now() + HEARTBEAT_MS;
    while (performance.now() < deadline + HEARTBEAT_MS) {
      const { run } = lab;
      const start = String(run?.number) === number ? position : "0";
      const read = run?.send({ type: "records", position: start, limit: MESSAGE_RECORDS });
      const batch = await Promise.race([read, sleep(HEARTBEAT_MS)]);
      if (batch?.records && (batch.position !== start || performance.now() >= deadline)) {
        if (run && start === "0") run.startedAt = JSON.parse(batch.records)[0]?.started_at;
        id = `${run?.number}-${batch.position}`;
        return batch.records;
      }
      await sleep(POLL_MS);
    }
    return "[]";
  }
  return new ReadableStream({
    async pull(controller) {
      const records = await next();
      controller.enqueue(new TextEncoder().encode(`id: ${id}\ndata: ${records}\n\n`));
    },
  });
}

/** @param {Lab} lab @param {string} path @param {string} body @returns {Promise<object>} */
async function answer(lab, path, body) {
  const { run } = lab;
  const [kind, code] = path.split("/");
  if (kind === "access") return {};
  if (kind === "languages") return JSON.parse(code ? language(code) : languages());
  if (kind === "lessons") {
    const current = run?.hasCaptions ? (run.scenario.name ?? "edited") : null;
    /** @param {{name: string}} lesson */
    const marked = (lesson) => ({ ...lesson, is_done: stored(lesson).isDone });
    return { lessons: JSON.parse(lessons()).map(marked), current, has_home: false };
  }
  if (!run) return { error: "no scenario is running" };
  const { action, name } = JSON.parse(body);
  if (action === "lesson") await lab.openBuiltIn(name);
  else if (action === "restart") await lab.restart();
  else return run.send({ type: "request", path, body });
  return lab.refusal ?? { done: "the lesson starts" };
}

/** @param {Lab} lab @param {string} url @param {RequestInit} [options] */
export async function respond(lab, url, options) {
  const [path, query] = url.replace("api/", "").split("?");
  if (path === "events")
    return new Response(events(lab, new URLSearchParams(query).get("from") ?? ""));
  const body = await answer(lab, path, String(options?.body ?? "{}"));
  return new Response(JSON.stringify(body), { status: "error" in body ? 400 : 200 });
}
