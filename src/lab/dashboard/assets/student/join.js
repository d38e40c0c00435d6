// The form with which a student joins the class.

import { h } from "../common/dom.js";
import { asciiDigits } from "../common/numbers.js";
import { LOST } from "./api.js";
import { button, symbol, typed } from "./widgets.js";

/** What the student can do about a rejection. Other codes show the lab's own sentence. @type {Record<string, string>} */
const ADVICE = {
  wrong_code: "That is not the class code. Check the code on the teacher’s screen.",
  name_taken: "That name is taken. Choose another one, unless you joined with it before.",
  reserved: "That name belongs to one of the teacher’s nodes. Choose another one.",
  waiting: "Ask the teacher to let you back in. This page then continues by itself.",
  locked:
    "The class is closed to new students. If you joined before, use the same name. Otherwise ask the teacher to open it.",
  no_class: "No class is running here. Ask the teacher for the address.",
  removed: "The teacher has removed you from the class.",
  unknown_token:
    "This browser is no longer signed in, because this is another class or the teacher released your name. Join again, or reload when your class is back. A released name keeps its coins.",
  [LOST]:
    "The class cannot be reached. Check that you are on the class’s Wi-Fi, or scan the code again.",
};

/** @type {[import("./widgets.js").Tab, string, string][]} */
const PROMISES = [
  ["wallet", "Pay a classmate", "You get a wallet with play coins."],
  ["mine", "Mine a block", "Your browser joins the race to add the next payments."],
  ["network", "Check everything", "You get your own node, with a copy of the whole chain."],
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
  let label = attempt ? "Starting your node…" : "Join the class";
  if (attempt && rejection) label = isWaiting ? "Waiting for the teacher…" : "Trying again…";
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    join();
  };
  return [
    h("img", { src: "assets/icon.svg", alt: "" }),
    h("h1", null, "Join a real blockchain"),
    h("p.muted", null, "Your class runs it together. There is nothing to install."),
    h(
      "form.card",
      // "This is me" is about the name that was rejected.
      { onsubmit, oninput: isTaken ? () => session.cancel() : null },
      field("Class code", "code", {
        autocapitalize: "characters",
        readonly: !!attempt,
        "aria-invalid": String(rejection?.code === "wrong_code"),
      }),
      field("Your name", "name", {
        autocapitalize: "words",
        enterkeyhint: "go",
        readonly: !!attempt,
        "aria-invalid": String(["reserved", "bad_name"].includes(rejection?.code ?? "") || isTaken),
      }),
      h(
        "p.result",
        { role: "alert", "data-tone": isWaiting ? "good" : "bad", "data-code": rejection?.code },
        rejection && (ADVICE[rejection.code] ?? rejection.message),
      ),
      isTaken && button("This is me", () => join(true), { primary: true }),
      h(
        isTaken ? "button.button" : "button.button.primary",
        { "aria-disabled": String(!!attempt) },
        label,
      ),
      attempt && rejection && button("Cancel", () => session.cancel()),
    ),
    h(
      "ul.promises",
      null,
      PROMISES.map(([tab, title, text]) =>
        h("li", null, symbol(tab), h("p", null, h("strong", null, title), text)),
      ),
    ),
  ];
}
