// Real blocks with an amount that anyone can edit, and the hashes that follow from that amount.

import { h } from "../common/dom.js";
import { tr, trCount, trLater, trParts } from "../common/language.js";
import { parseDecimal } from "../common/numbers.js";
import { forkPicture } from "./fork.js";
import { merkleTree } from "./merkle.js";
import {
  arrow,
  blockTitle,
  check,
  labelled,
  paymentRow,
  shortened,
  trimmed,
  verdict,
} from "./parts.js";

/**
 * @typedef {import("./edited-chain.js").EditedChain} Chain
 * @typedef {ReturnType<Chain["blocks"]>[number]} Block
 * @typedef {import("./parts.js").Host} Host
 */

/** The colours of the hashes along a chain, and of one that the next block does not contain. */
const HUES = [170, 220, 300, 100];
const CHANGED_HUE = 38;

const FAULTS = {
  link: trLater("The previous hash does not match"),
  work: trLater("The hash has too few zeros"),
  ancestor: trLater("It follows a broken block"),
};

/** @param {Chain} chain @param {Host} host */
function amountField(chain, { redraw }) {
  /** @param {{target: HTMLInputElement}} event */
  const oninput = ({ target }) => {
    chain.type(target.value);
    redraw();
  };
  const field = h("input", {
    value: chain.text,
    inputmode: "decimal",
    autocomplete: "off",
    maxlength: 16,
    dir: "ltr",
    style: { "--length": String(Math.max(4, chain.text.length)) },
    "aria-label": tr("Amount in the block"),
    "aria-invalid": String(chain.satoshis === null),
    oninput,
  });
  return trParts("{count} coins", { count: field });
}

/** @param {Chain} chain @param {Host} host */
function undoButton(chain, { redraw }) {
  const amount = trimmed(chain.original.amount);
  /** @param {{target: Element}} event */
  const onclick = ({ target }) => {
    // Rendering never overwrites what is in a field.
    const field = target.closest(".pic")?.querySelector("input");
    if (field) field.value = amount;
    chain.type(amount);
    redraw();
  };
  return chain.text !== amount && h("button.button", { type: "button", onclick }, tr("Undo"));
}

/** @param {Chain} chain @param {Block} block @param {number} position @param {Host} host */
function mineButton(chain, { canMine }, position, { redraw }) {
  const isReady = canMine && chain.mining === null;
  return h(
    canMine ? "button.button.primary" : "button.button",
    {
      type: "button",
      "aria-disabled": String(!isReady),
      onclick: () => isReady && chain.mine(position, redraw),
    },
    chain.mining === position ? tr("Mining…") : tr("Mine"),
  );
}

/**
 * Each picture shows only those parts of a block that the course has introduced by then.
 * @param {string} show @param {Chain} chain @param {Block} block @param {number} position @param {Host} host
 */
function blockCard(show, chain, block, position, host) {
  const hasWork = show === "mining" || show === "block";
  const hasLink = show === "mining" || show === "chain";
  const isFirst = position === 0;
  const fault = hasWork || !isFirst ? block.fault : null;
  const hue = chain.blocks()[position + 1]?.fault === "link" ? CHANGED_HUE : HUES[position + 1];
  let status = hasWork ? tr("The hash has enough zeros") : tr("The previous hash matches");
  if (fault) status = tr(FAULTS[fault]);
  return h(
    "div.pic-card.pic-block",
    { "data-fault": fault, "data-changed": isFirst && chain.isChanged },
    h(
      "div.pic-title",
      null,
      h("h3", null, blockTitle(block.height)),
      isFirst && undoButton(chain, host),
      show === "mining" && mineButton(chain, block, position, host),
    ),
    hasLink &&
      labelled("parent", tr("Previous hash"), shortened(block.parent, { hue: HUES[position] })),
    h(
      "div.pic-payments",
      null,
      block.payments.map((payment) =>
        paymentRow(
          payment,
          host,
          payment.txid === chain.original.txid ? amountField(chain, host) : undefined,
        ),
      ),
    ),
    hasWork && labelled("nonce", tr("Nonce"), h("code", null, block.nonce)),
    labelled("hash", tr("Hash"), shortened(block.hash, { marksZeros: hasWork, hue })),
    isFirst && chain.satoshis === null
      ? check("amount", false, tr("Type an amount, such as 40 or 0.5."))
      : hasWork || !isFirst
        ? check("valid", !fault, status)
        : h(
            "p.pic-check",
            null,
            chain.isChanged ? tr("The hash has changed") : tr("This is the original hash"),
          ),
  );
}

/** @param {string} show @param {Chain} chain @param {Host} host */
export const chainPicture = (show, chain, host) =>
  chain
    .blocks()
    .slice(0, show === "block_hash" ? 1 : undefined)
    .map((block, position) => [
      position > 0 && arrow(),
      blockCard(show, chain, block, position, host),
    ]);

/** One block, and what a node says about it. @param {Chain} chain @param {Host} host */
export function blockPicture(chain, host) {
  const { original, version } = chain;
  /** @param {string} label @param {string} what */
  const send = (label, what) => {
    const amount = parseDecimal(chain.text);
    const action = { action: "tamper", payment: original.payment, what, amount, via: original.to };
    const disabled = !chain.isChanged || !chain.satoshis;
    return h(
      "button.button",
      { type: "button", disabled, onclick: () => host.tamper?.(action) },
      label,
    );
  };
  const attempts = version.block?.attempts;
  return [
    blockCard("block", chain, chain.blocks()[0], 0, host),
    h(
      "div.pic-aside",
      null,
      verdict(version, host),
      version.response?.reason === "inconclusive" &&
        forkPicture([chain.block.height - 1, ...chain.real.map(({ height }) => height)]),
      !!attempts &&
        h(
          "p",
          null,
          trCount("Mining it took {count} hashes.", "Mining it took {count} hash.", attempts),
        ),
      host.tamper && [
        send(tr("Send it as it is"), "block"),
        send(tr("Mine it again and send it"), "mined_block"),
      ],
      merkleTree(chain.levels, chain.block.index),
    ),
  ];
}
