// What the dashboard shows instead of a class to a browser that has neither its code nor a token.

import { byId, h, renderOrHide } from "../common/dom.js";
import { tr } from "../common/language.js";
import { asciiDigits } from "../common/numbers.js";
import { transport } from "../common/transport.js";
import { isRejected } from "../model/api.js";

let isWrong = false;

/** @param {SubmitEvent} event */
async function watch(event) {
  event.preventDefault();
  const typed = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("code"));
  const code = asciiDigits(typed.normalize("NFKC")).replace(/[^0-9a-z]/gi, "");
  const headers = { Authorization: `Bearer ${code}` };
  const response = await transport.fetch("api/status", { headers }).catch(() => null);
  isWrong = response?.status === 403;
  // The stream's next attempt sends the code, also in a browser that blocks cookies.
  if (response?.ok) location.hash = `token=${code}`;
  drawGate();
}

const gate = () => [
  h("h1", null, tr("This class is private")),
  h("a.button.primary", { href: "join" }, tr("Join the class")),
  h(
    "form",
    { onsubmit: watch },
    h(
      "label",
      null,
      tr("Class code"),
      h("input", { name: "code", required: true, autocomplete: "off", dir: "ltr" }),
    ),
    h("button.button", null, tr("Only watch")),
  ),
  h(
    "p",
    { role: "alert" },
    isWrong && tr("That is not the class code. Check the code on the teacher’s screen."),
  ),
  h("p.muted", null, tr("`quarry network class dashboard` prints the teacher’s URL.")),
];

export function drawGate() {
  renderOrHide(byId("gate"), isRejected() && gate());
}
