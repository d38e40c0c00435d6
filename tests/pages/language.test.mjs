import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import {
  loadLanguage,
  negotiate,
  tr,
  trCount,
} from "../../src/pages/assets/common/language.js";
import { Ballot } from "../../src/pages/assets/student/question.js";
import { texts } from "./support.mjs";

Object.defineProperty(globalThis, "navigator", { value: { languages: ["pl"] } });

/** Returns the files with this ending below a directory of src, as one text. */
function read(directory, ending) {
  const base = new URL(`../../src/${directory}/`, import.meta.url);
  const names = readdirSync(base, { recursive: true }).filter((name) => name.endsWith(ending));
  return names.map((name) => readFileSync(new URL(name, base), "utf8")).join("\n");
}

const literals = (text, pattern) => [...text.matchAll(pattern)].map((found) => JSON.parse(found[1]));

test("Spanish has every string of the pages, and none that is unused", () => {
  const pages = read("pages/assets", ".js") + read("playground/assets", ".js");
  const used = literals(pages, /\btr(?:Parts|Count|Later)?\(\s*("(?:[^"\\]|\\.)*")/g);
  const keys = literals(read("pages/languages", "es.toml"), /^("(?:[^"\\]|\\.)*") =/gm);
  const lessons = read("sim/scenario/builtin", ".toml").replaceAll("\\\n", "").replaceAll('"\n', '"');
  const missing = used.filter((text) => !keys.includes(text));
  const unused = keys.filter((key) => !used.includes(key) && !lessons.includes(`"${key}"`));
  assert.ok(used.length > 100);
  assert.deepEqual({ missing, unused }, { missing: [], unused: [] });
});

test("the first wanted language that exists is chosen, also with another region", () => {
  const codes = ["en", "es", "pt", "pt-BR"];
  assert.equal(negotiate(["", "de", "es-MX", "en"], codes), "es");
  assert.equal(negotiate(["en-GB", "es"], codes), "en");
  assert.equal(negotiate(["pt-br"], codes), "pt-BR");
  assert.equal(negotiate(["de"], codes), "en");
});

test("a language has its own plural forms, and a missing string stays English", async (t) => {
  const strings = { "{count} blocks": { one: "blok", few: "{count} bloki", other: "{count} bloków" } };
  const polish = { code: "pl", strings, languages: [{ code: "pl" }] };
  t.mock.method(globalThis, "fetch", async () => Response.json(polish));
  await loadLanguage();
  const counts = [1, 2, 5].map((count) => trCount("{count} blocks", "{count} block", count));
  assert.deepEqual(counts, ["blok", "2 bloki", "5 bloków"]);
  assert.equal(trCount("{count} coins", "{count} coin", 1), "1 coin");
  assert.equal(tr("Pay {name} {other}", { name: "{name}$&" }), "Pay {name}$& {other}");
  assert.equal(tr("constructor"), "constructor");
});

test("a failed answer is explained in words in another language", async (t) => {
  const polish = { code: "pl", strings: {}, languages: [{ code: "pl" }] };
  t.mock.method(globalThis, "fetch", async () => Response.json(polish));
  await loadLanguage();
  const lesson = { caption: { step: 1, question: { text: "Which?", choices: ["A"] } }, open: true };
  const session = { me: { lesson }, post: () => Promise.reject(new Error("no answer")) };
  const ballot = new Ballot(session, () => {});
  await new Promise((resolve) => {
    ballot.onChange = resolve;
    const [, [button]] = ballot.view(lesson).children;
    button.props.onclick();
  });
  const [result] = texts(ballot.view(lesson), ".result");
  assert.match(result, /^That did not work.*No answer\. Tap your answer again/);
});
