// Starts the playground: the simulator, the front page, the bar and the editor, and then the dashboard.

import { byId, h, render, renderOrHide } from "../common/dom.js";
import { language, loadLanguage } from "../common/language.js";
import { transport } from "../common/transport.js";
import { bar } from "./bar.js";
import { Editor } from "./editor.js";
import { frontPage } from "./front.js";
import { Lab } from "./lab.js";
import { respond } from "./routes.js";
import init, { lessons } from "./simulator.js";

const GZIP_MAGIC = 0x1f;

/** The file is compressed, because many hosts do not compress. Some make the browser unpack it. */
async function compile() {
  const response = await fetch(new URL("simulator.wasm.gz", import.meta.url));
  if (!response.ok) throw new Error(`${response.url} has the status ${response.status}`);
  let bytes = await response.arrayBuffer();
  if (new Uint8Array(bytes)[0] === GZIP_MAGIC) {
    const unpacked = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
    bytes = await new Response(unpacked).arrayBuffer();
  }
  return WebAssembly.compile(bytes);
}

async function start() {
  const module = await compile();
  await init({ module_or_path: module });
  const lab = new Lab(module, draw);
  const editor = new Editor(lab);
  const course = JSON.parse(lessons());
  /** @type {import("../model/view.js").View | undefined} */
  let view;

  function draw() {
    const { classList } = document.body;
    classList.toggle("has-run", lab.run !== null && !lab.showsFront);
    classList.toggle("resuming", lab.isResuming);
    for (const part of [byId("playground"), byId("front"), editor.dialog]) part.lang = language.code;
    const edit = () => editor.open();
    renderOrHide(byId("playground"), !lab.showsFront && bar(lab, view, edit));
    renderOrHide(byId("front"), lab.showsFront && frontPage(course, view?.page.redraw ?? draw));
    editor.draw();
  }

  transport.isLocal = true;
  transport.fetch = (url, options) => respond(lab, url, options);
  await loadLanguage();
  transport.onDraw = (drawn) => {
    view = drawn;
    if (view.model.lab?.started_at === lab.run?.startedAt) lab.run?.progress.follow(view);
    draw();
  };
  byId("lesson-panel").before(byId("question"));
  // The keys of the presenter would move through a lesson that is not in sight.
  document.addEventListener("keydown", (event) => {
    if (lab.showsFront || lab.isResuming) event.stopPropagation();
  });
  // On a phone, each step starts at its caption.
  const { dataset } = byId("lesson");
  new MutationObserver(([{ oldValue }]) => oldValue !== dataset.step && scrollTo(0, 0)).observe(
    byId("lesson"),
    { attributeFilter: ["data-step"], attributeOldValue: true },
  );
  addEventListener("hashchange", () => {
    editor.dialog.close();
    lab.followAddress();
  });
  await Promise.all([lab.followAddress(), import("../main.js")]);
}

await start().catch((error) => {
  const text = `The playground cannot start: ${error.message}. Reload, or try a newer browser.`;
  render(byId("playground"), h("p.refusal", { role: "alert" }, text));
});
