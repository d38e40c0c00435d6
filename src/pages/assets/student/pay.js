// The form with which a student pays.

import { byId, h } from "../common/dom.js";
import { tr, trLater, trParts } from "../common/language.js";
import { ambiguity, parseDecimal } from "../common/numbers.js";
import { coins } from "../pictures/parts.js";
import { button, card, dotOf, outcome, shownName, typed, who } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Member} Member
 */

export const HIGH_FEE = "0.01";
/** The lab's default fee depends on the size of the payment. */
const FEES = [
  { name: trLater("Low"), label: trLater("Low fee"), fee: undefined },
  { name: trLater("Medium"), label: trLater("Medium fee"), fee: "0.001" },
  { name: trLater("High"), label: trLater("High fee"), fee: HIGH_FEE },
];

/** Compares amounts without rounding errors. @param {string | null | undefined} amount */
export const satoshis = (amount) => Math.round(Number(amount ?? 0) * 1e8);

/** In satoshis. @param {Me} me */
export const spendable = ({ balance }) => satoshis(balance?.confirmed) + satoshis(balance?.pending);

/** Ignores case and accents, which are slow to type on a phone. @param {string} name */
const fold = (name) => name.normalize("NFKD").replace(/\p{M}/gu, "").trim().toLowerCase();

/** Classmates come first, except in a lesson, whose task names its own nodes. @param {Me} me */
function recipients(me) {
  const rank = (/** @type {Member} */ { student }) => Number(student === !!me.lesson);
  return me.nodes
    .filter(({ node }) => node !== me.node)
    .map((each) => ({ ...each, name: shownName(each) }))
    .sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name));
}

export class PayForm {
  #text = { to: "", amount: "" };
  /** The node whose name was pressed, since a lesson's node can have a student's name. @type {number | null} */
  #chosen = null;
  #fee = FEES[0];
  #isDirect = false;
  /** The payment whose coins are spent again. @type {import("./api.js").Payment | null} */
  #rival = null;
  #actions;

  /** @param {import("./actions.js").Actions} actions @param {() => void} onChange */
  constructor(actions, onChange) {
    this.#actions = actions;
    this.onChange = onChange;
  }

  reset() {
    this.#chosen = null;
    this.#fill("to", "");
    this.#rival = null;
    this.#setDirect(false);
  }

  /** Empties the recipient's field if it has this name. @param {string} name */
  forget(name) {
    if (fold(this.#text.to) === fold(name)) this.#choose(null);
  }

  /** Prepares a payment that is handed to its recipient. */
  handOver() {
    this.#rival = null;
    this.#setDirect(true);
  }

  /** Prepares a second payment with the coins of `rival`. @param {import("./api.js").Payment} rival */
  spendAgain(rival) {
    this.#rival = rival;
    this.#setDirect(false);
    this.#choose(null);
    this.#fill("amount", rival.amount.replace(/\.?0+$/, ""));
  }

  /** @param {Me} me */
  view(me) {
    if (!me.attacks) this.#rival = null;
    /** @param {SubmitEvent} event */
    const onsubmit = (event) => {
      event.preventDefault();
      if (this.#actions.isReady) this.#submit(me);
    };
    const label = this.#rival ? tr("Spend again") : tr("Pay");
    return card(
      tr("Pay someone"),
      null,
      h(
        "form",
        { onsubmit },
        this.#rivalNote(me),
        this.#field(tr("Pay to"), "to", { placeholder: tr("Type or tap a name") }),
        this.#picker(me),
        this.#field(tr("Amount"), "amount", {
          inputmode: "decimal",
          placeholder: tr("Coins, such as 1.5"),
        }),
        !this.#rival && this.fees(),
        me.attacks && this.#directBox(),
        h("button.button.primary", { "aria-disabled": String(!this.#actions.isReady) }, label),
        outcome("pay-result", this.#actions.result("pay")),
      ),
    );
  }

  /** @param {string} label @param {"to" | "amount"} name @param {import("../common/dom.js").Props} props */
  #field(label, name, props) {
    /** @param {Event} event */
    const oninput = (event) => {
      this.#text[name] = typed(event);
      if (name === "to") this.#chosen = null;
      this.#actions.clear();
      this.onChange();
    };
    const plain = { autocomplete: "off", autocorrect: "off", spellcheck: "false" };
    const input = { id: `pay-${name}`, value: this.#text[name], oninput, ...plain, ...props };
    return h("label.field", null, label, h("input", input));
  }

  /** @param {Me} me */
  #picker(me) {
    const search = this.#chosen === null ? fold(this.#text.to) : "";
    const matches = recipients(me).filter(({ name }) => fold(name).includes(search));
    const selected = this.#recipient(me);
    return h(
      "div.picker",
      { role: "group", "aria-label": tr("Recipients") },
      matches.map((each) =>
        h(
          "button.chip",
          {
            key: each.node,
            type: "button",
            "aria-pressed": String(each.node === selected?.node),
            onclick: () => this.#choose(each),
          },
          dotOf(me, each.node),
          h("bdi", null, each.name),
          !each.student && h("small", null, me.lesson ? tr("lesson") : tr("teacher")),
        ),
      ),
      !matches.length && h("p.muted", null, tr("Nobody has that name.")),
    );
  }

  /** The chosen fee. */
  get fee() {
    return this.#fee.fee;
  }

  fees() {
    const options = FEES.map((option) =>
      h(
        "label",
        null,
        h("input", {
          type: "radio",
          name: "fee",
          "aria-label": tr(option.label),
          checked: option === this.#fee,
          onchange: () => {
            this.#fee = option;
            this.onChange();
          },
        }),
        h("span", null, tr(option.name), h("small", null, option.fee ?? tr("almost 0"))),
      ),
    );
    return h(
      "fieldset.fees",
      null,
      h("legend", null, tr("Fee"), h("span.muted", null, " · ", tr("miners pick high fees first"))),
      h("div", null, options),
    );
  }

  #directBox() {
    const onchange = () => {
      this.#isDirect = !this.#isDirect;
    };
    return h(
      "label.check",
      null,
      h("input", { id: "pay-direct", type: "checkbox", checked: this.#isDirect, onchange }),
      tr("Hand it directly to the recipient"),
    );
  }

  /** @param {Me} me */
  #rivalNote(me) {
    if (!this.#rival) return null;
    const cancel = () => {
      this.#rival = null;
      this.onChange();
    };
    return h(
      "div.rival",
      null,
      h(
        "p",
        null,
        trParts("This spends the coins that you gave {name} again.", {
          name: who(me, this.#rival.to),
        }),
      ),
      button(tr("Cancel"), cancel),
    );
  }

  /** Returns the one node that the student has named. @param {Me} me */
  #recipient(me) {
    const named = recipients(me).filter(({ node, name }) =>
      this.#chosen === null ? fold(name) === fold(this.#text.to) : node === this.#chosen,
    );
    return named.length === 1 ? named[0] : undefined;
  }

  /** @param {Member | null} recipient */
  #choose(recipient) {
    this.#chosen = recipient?.node ?? null;
    this.#fill("to", recipient?.name ?? "");
    this.#actions.clear();
    this.onChange();
  }

  /** Rendering never overwrites what is in a field. @param {"to" | "amount"} name @param {string} text */
  #fill(name, text) {
    this.#text[name] = text;
    const input = byId(`pay-${name}`);
    if (input instanceof HTMLInputElement) input.value = text;
  }

  /** @param {boolean} isDirect */
  #setDirect(isDirect) {
    this.#isDirect = isDirect;
    const box = byId("pay-direct");
    if (box instanceof HTMLInputElement) box.checked = isDirect;
  }

  /** @param {Me} me */
  async #submit(me) {
    const reject = (/** @type {string} */ text) => this.#actions.reject("pay", text);
    const to = this.#recipient(me)?.node;
    const amount = parseDecimal(this.#text.amount);
    const fee = this.#rival ? undefined : this.fee;
    const { confirmed = "0", pending = "0" } = me.balance ?? {};
    if (to === undefined) return reject(tr("Tap the name of the person you want to pay."));
    const advice = ambiguity(this.#text.amount);
    if (advice) return reject(advice);
    if (!amount || !Number(amount))
      return reject(tr("Enter an amount above 0, such as 2 or 0.5, with at most 8 decimals."));
    if (!this.#rival && satoshis(amount) + (satoshis(fee) || 1) > spendable(me)) {
      const funds = { coins: coins(confirmed), pending: coins(pending) };
      return reject(
        satoshis(pending)
          ? tr(
              "You have {coins} and {pending} on the way, too few for this amount and its fee.",
              funds,
            )
          : tr("You have {coins}, too few for this amount and its fee.", funds),
      );
    }
    const via = me.attacks && this.#isDirect ? to : undefined;
    const double_spend = this.#rival?.txid;
    const action = { action: "pay", from: me.node, to, amount, fee, via, double_spend };
    const values = { coins: coins(amount), name: who(me, to) };
    const success = via
      ? trParts("You handed {coins} to {name}.", values)
      : trParts("You sent {coins} to {name}.", values);
    if (!(await this.#actions.send("pay", action, success))) return;
    // With the amount gone, a second tap cannot pay again.
    this.#fill("amount", "");
    this.#rival = null;
    this.#setDirect(false);
    this.onChange();
  }
}
