// What the dashboard shows of a class, and how it reads the event stream.

import assert from "node:assert/strict";
import { adoptToken } from "../../src/pages/assets/model/api.js";
import { classBar } from "../../src/pages/assets/dashboard/class-bar.js";
import { classNotices } from "../../src/pages/assets/dashboard/class-notices.js";
import { header } from "../../src/pages/assets/dashboard/header.js";
import { Stream } from "../../src/pages/assets/model/stream.js";
import { Log, test, texts } from "./support.mjs";

function viewOfClass(status) {
  const log = new Log("Granite");
  log.add("class", {});
  const view = log.view();
  view.classroom.status = { name: "default", code: "K7M4QX", students: [], ...status };
  return view;
}

test("notices distinguish disputed, waiting and returned students", () => {
  const students = [
    { name: "Ada", waiting: true, online: true },
    { name: "Ben", waiting: true },
    { name: "Cleo", returned: true, online: true },
  ];
  const view = viewOfClass({ students });
  const shown = (selector) => texts(classNotices(view), selector);
  assert.deepEqual(shown("button"), ["Release Ada", "Let them back in", "Dismiss"]);
  assert.equal(shown("p")[1], "Waiting to get back in: Ben. Back in a new browser: Cleo. ");
  view.classroom.dismissReturned();
  Object.assign(students[1], { waiting: false, returned: true });
  assert.equal(shown("p")[1], "Back in a new browser: Ben. ");
});

test("header names every class but the default one", () => {
  assert.match(
    texts(header(viewOfClass({ name: "monday" })), ".parameters")[0],
    /^monday · 1 node/,
  );
  assert.match(texts(header(viewOfClass()), ".parameters")[0], /^1 node/);
});

test("only a viewer of a running class gets the link to join", () => {
  const links = (state) => texts(classBar(Object.assign(viewOfClass(), state)), "a");
  assert.deepEqual(links({ hasAccess: false }), ["Join the class"]);
  assert.deepEqual([...links({}), ...links({ hasAccess: false, isSaved: true })], []);
});

test("stream sends the token, and replays the log after a rename", async () => {
  globalThis.location = { hash: "#token=secret" };
  globalThis.history = { replaceState() {} };
  adoptToken();
  const requests = [];
  globalThis.fetch = async (url, { headers }) => {
    const log = new Log("Granite", requests.length ? "Zoë" : "Rude");
    requests.push([url, headers.Authorization]);
    log.add("student", { node: 2, away: true });
    const rename = [{ t: 1, type: "node", node: 2, name: "Zoë", state: "up" }];
    const messages = [log.records, rename].map(
      (data) => `data: ${JSON.stringify(data)}\nid: 1\n\n`,
    );
    // A chunk can end anywhere, even inside a character.
    const chunks = [...Buffer.from(messages.join(""))].map((byte) => Uint8Array.of(byte));
    const pull = (controller) => chunks.length && controller.enqueue(chunks.shift());
    return { ok: true, body: new ReadableStream({ pull }) };
  };
  const stream = new Stream(true, () => stream.story.model.now === 1 && stream.close());
  await stream.open();
  await new Promise(setImmediate);
  assert.deepEqual(requests, Array(2).fill(["api/events?recent=true&from=", "Bearer secret"]));
  assert.equal(stream.story.events.at(-1).text, "Zoë left the network.");
});
