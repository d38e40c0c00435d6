// Starts the playground: the simulator, the bar and the editor, and then the dashboard.

import { byId, h, render } from "../common/dom.js";
import { language, loadLanguage } from "../common/language.js";
import { transport } from "../common/transport.js";
import { bar } from "./bar.js";
import { Editor } from "./editor.js";
import { Lab } from "./lab.js";
import { respond } from "./routes.js";
import init from "./simulator.js";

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

  function draw() {
    document.body.classList.toggle("has-run", lab.run !== null);
    for (const part of [byId("playground"), editor.dialog]) part.lang = language.code;
    const edit = () => editor.open();
    render(byId("playground"), bar(lab, edit));
    editor.draw();
  }

  transport.isLocal = true;
  transport.fetch = (url, options) => respond(lab, url, options);
  await loadLanguage();
  // The dashboard has the menu of the languages.
  new MutationObserver(draw).observe(byId("lesson"), { attributeFilter: ["lang"] });
  // On a phone, each step starts at its caption.
  const { dataset } = byId("lesson");
  new MutationObserver(([{ oldValue }]) => oldValue !== dataset.step && scrollTo(0, 0)).observe(
    byId("lesson"),
    { attributeFilter: ["data-step"], attributeOldValue: true },
  );
  addEventListener("hashchange", () => lab.followAddress());
  await Promise.all([lab.followAddress(), import("../main.js")]);
}

await start().catch((error) => {
  const text = `The playground cannot start: ${error.message}. Reload, or try a newer browser.`;
  render(byId("playground"), h("p.refusal", { role: "alert" }, text));
});
