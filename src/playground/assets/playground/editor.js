// The dialog in which a learner edits a scenario, and gets a link to it.

import { h, render } from "../common/dom.js";
import { tr } from "../common/language.js";
import { saveFile } from "../model/api.js";
import { addressOf } from "./address.js";
import { button } from "./bar.js";
import { store } from "./progress.js";
import { built_in, built_in_names } from "./simulator.js";

export class Editor {
  dialog = Object.assign(document.createElement("dialog"), { id: "editor", className: "card" });
  /** The text from which the edits started. @type {string | undefined} */
  #base;
  /** The text that has last run, been shared or been loaded, so that nothing is lost with it. */
  #kept = "";
  #link = "";

  /** @param {import("./lab.js").Lab} lab */
  constructor(lab) {
    this.lab = lab;
    document.body.append(this.dialog);
    // The keys of the presenter would move through the lesson behind the dialog.
    this.dialog.addEventListener("keydown", (event) => event.stopPropagation());
    this.dialog.addEventListener("close", () => {
      if (lab.run) lab.refusal = null;
      lab.onChange();
    });
    addEventListener("beforeunload", (event) => this.#hasDraft && event.preventDefault());
  }

  get #field() {
    return /** @type {HTMLTextAreaElement} */ (this.dialog.querySelector("textarea"));
  }

  get #hasDraft() {
    return this.#base !== undefined && this.#field.value !== this.#kept;
  }

  /** @returns {import("./address.js").Scenario} */
  get #scenario() {
    const text = this.#field.value;
    return { text, name: built_in_names().find((name) => built_in(name) === text) };
  }

  open() {
    const text = this.lab.wanted?.text ?? "";
    if (text !== this.#base) this.#load(text);
    this.#base = text;
    this.dialog.showModal();
    this.#showError();
  }

  /** @param {string} text */
  #load(text) {
    if (this.#hasDraft && !confirm(tr("Discard your changes?"))) return;
    this.#field.value = text;
    this.#field.setSelectionRange(0, 0);
    this.#kept = this.#field.value;
    this.#onInput();
  }

  #onInput() {
    this.#link = "";
    this.draw();
  }

  async #run() {
    const scenario = this.#scenario;
    store(scenario, { step: 1 });
    const hasStarted = await this.lab.open(scenario);
    this.#base = this.lab.wanted?.text ?? "";
    if (!hasStarted) return this.#showError();
    this.#kept = scenario.text;
    this.dialog.close();
  }

  #showError() {
    const line = this.lab.refusal?.line;
    if (!line) return;
    const field = this.#field;
    const lines = field.value.split("\n");
    const end = lines.slice(0, line).join("\n").length;
    field.focus();
    field.setSelectionRange(end - (lines[line - 1] ?? "").length, end);
    const height = Number.parseFloat(getComputedStyle(field).lineHeight);
    field.scrollTo(0, line * height - field.clientHeight / 2);
  }

  async #share() {
    this.#link = "";
    try {
      this.#link = new URL(await addressOf(this.#scenario), location.href).href;
      this.#kept = this.#field.value;
      // Only HTTPS pages have a clipboard, so the link is also shown.
      navigator.clipboard?.writeText(this.#link).catch(() => {});
    } catch (error) {
      this.lab.refusal = { error: /** @type {Error} */ (error).message };
    }
    this.draw();
    this.dialog.querySelector("input")?.select();
    // The link stays, because a learner may want help with the error.
    const link = this.#link;
    if (!link) return;
    const refusal = await this.lab.check(this.#scenario);
    if (this.dialog.open && this.#link === link) this.lab.refusal = refusal;
    this.draw();
  }

  #examples() {
    /** @param {{target: HTMLSelectElement}} event */
    const onchange = ({ target }) => {
      this.lab.refusal = null;
      this.#load(built_in(target.value) ?? "");
      target.value = "";
    };
    const options = built_in_names().map((name) => h("option", { value: name }, name));
    const label = tr("Start from an example");
    return h("select", { "aria-label": label, onchange }, h("option", { value: "" }, label), options);
  }

  #source() {
    const lines = (this.#field?.value ?? "").split("\n");
    /** @param {{target: HTMLElement}} event */
    const onscroll = ({ target }) => target.previousElementSibling?.scrollTo(0, target.scrollTop);
    return h(
      "div.source",
      { dir: "ltr", translate: "no" },
      h("pre", { "aria-hidden": "true" }, `${lines.map((_, i) => i + 1).join("\n")}\n\n\n`),
      h("textarea", {
        "aria-label": tr("Scenario"),
        wrap: "off",
        spellcheck: "false",
        autocapitalize: "off",
        autocorrect: "off",
        oninput: () => this.#onInput(),
        onscroll,
      }),
    );
  }

  draw() {
    const { refusal, starting } = this.lab;
    const link = this.#link;
    this.dialog.ariaLabel = tr("Edit or share");
    render(
      this.dialog,
      h(
        "header",
        null,
        this.#examples(),
        h("a", { href: "manual/scenarios.html", target: "_blank" }, tr("How to write a scenario")),
      ),
      this.#source(),
      refusal && h("p.refusal", { role: "alert" }, refusal.error),
      link && h("label", null, tr("Link"), h("input", { key: link, readonly: true, value: link })),
      h(
        "footer",
        null,
        button(tr("Close"), () => this.dialog.close()),
        button(tr("Download"), () => saveFile(new Blob([this.#field.value]), "scenario.toml")),
        button(tr("Get a link"), () => this.#share()),
        starting
          ? button(tr("Stop"), () => this.lab.stop())
          : h("button.button.primary", { onclick: () => this.#run() }, tr("Run")),
      ),
    );
  }
}
