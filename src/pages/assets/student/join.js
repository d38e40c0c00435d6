// The form with which a student joins the class.

import { h } from "../common/dom.js";
import { tr, trLater } from "../common/language.js";
import { asciiDigits } from "../common/numbers.js";
import { LOST } from "./api.js";
import { explain } from "./errors.js";
import { button, symbol, typed } from "./widgets.js";

/** What the student can do about a rejection. @type {Record<string, string>} */
const ADVICE = {
  wrong_code: trLater("That is not the class code. Check the code on the teacher’s screen."),
  name_taken: trLater("That name is taken. Choose another one, unless you joined with it before."),
  reserved: trLater("That name belongs to one of the teacher’s nodes. Choose another one."),
  waiting: trLater("Ask the teacher to let you back in. This page then continues by itself."),
  locked: trLater(
    "The class is closed to new students. If you joined before, use the same name. Otherwise ask the teacher to open it.",
  ),
  no_class: trLater("No class is running here. Ask the teacher for the address."),
  removed: trLater("The teacher has removed you from the class."),
  unknown_token: trLater(
    "This browser is no longer signed in, because this is another class or the teacher released your name. Join again, or reload when your class is back. A released name keeps its coins.",
  ),
  [LOST]: trLater(
    "The class cannot be reached. Check that you are on the class’s Wi-Fi, or scan the code again.",
  ),
};

/** @type {[import("./widgets.js").Tab, string, string][]} */
const PROMISES = [
  ["wallet", trLater("Pay a classmate"), trLater("You get a wallet with play coins.")],
  [
    "mine",
    trLater("Mine a block"),
    trLater("Your browser joins the race to add the next payments."),
  ],
  [
    "network",
    trLater("Check everything"),
    trLater("You get your own node, with a copy of the whole chain."),
  ],
];

export const draft = { code: new URLSearchParams(location.search).get("code") ?? "", name: "" };

/**
 * @param {string} label
 * @param {keyof typeof draft} name
 * @param {import("../common/dom.js").Props} props
 */
const field = (label, name, props) =>
  h(
    "label.field",
    null,
    label,
    h("input", {
      name,
      value: draft[name],
      required: true,
      autocomplete: "off",
      autocorrect: "off",
      spellcheck: "false",
      oninput: (/** @type {Event} */ event) => {
        draft[name] = typed(event);
      },
      ...props,
    }),
  );

/** @param {import("./session.js").Session} session */
export function joinForm(session) {
  const { attempt, rejection } = session;
  if (attempt) Object.assign(draft, { code: attempt.code, name: attempt.name });
  /** @param {boolean} [returning] */
  const join = (returning) =>
    session.join(asciiDigits(draft.code.normalize("NFKC")).trim(), draft.name.trim(), returning);
  const isTaken = rejection?.code === "name_taken";
  const isWaiting = rejection?.code === "waiting";
  let label = attempt ? tr("Starting your node…") : tr("Join the class");
  if (attempt && rejection)
    label = isWaiting ? tr("Waiting for the teacher…") : tr("Trying again…");
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    join();
  };
  return [
    h("img", { src: "assets/icon.svg", alt: "" }),
    h("h1", null, tr("Join a real blockchain")),
    h("p.muted", null, tr("Your class runs it together. There is nothing to install.")),
    h(
      "form.card",
      // "This is me" is about the name that was rejected.
      { onsubmit, oninput: isTaken ? () => session.cancel() : null },
      field(tr("Class code"), "code", {
        autocapitalize: "characters",
        dir: "ltr",
        readonly: !!attempt,
        "aria-invalid": String(rejection?.code === "wrong_code"),
      }),
      field(tr("Your name"), "name", {
        autocapitalize: "words",
        enterkeyhint: "go",
        readonly: !!attempt,
        "aria-invalid": String(["reserved", "bad_name"].includes(rejection?.code ?? "") || isTaken),
      }),
      h(
        "p.result",
        { role: "alert", "data-tone": isWaiting ? "good" : "bad", "data-code": rejection?.code },
        rejection &&
          (ADVICE[rejection.code] ? tr(ADVICE[rejection.code]) : explain(rejection.error)),
      ),
      isTaken && button(tr("This is me"), () => join(true), { primary: true }),
      h(
        isTaken ? "button.button" : "button.button.primary",
        { "aria-disabled": String(!!attempt) },
        label,
      ),
      attempt && rejection && button(tr("Cancel"), () => session.cancel()),
    ),
    h(
      "ul.promises",
      null,
      PROMISES.map(([tab, title, text]) =>
        h("li", null, symbol(tab), h("p", null, h("strong", null, tr(title)), tr(text))),
      ),
    ),
  ];
}
