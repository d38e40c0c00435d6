// Lists of payments, without any hash.

import { h } from "../common/dom.js";
import { tr, trParts } from "../common/language.js";
import { blockTitle, paymentRow } from "./parts.js";

/**
 * @typedef {import("./parts.js").Host} Host
 * @typedef {{height: number, payments: import("./parts.js").Payment[]}} Block
 */

/** More copies would be too small to read. */
const MAX_COPIES = 4;

/** @param {import("../common/dom.js").Child} title @param {Block[]} blocks @param {Host} host */
const list = (title, blocks, host) =>
  h(
    "div.pic-card.pic-list",
    null,
    h("h3", null, title),
    blocks.flatMap(({ payments }) => payments).map((payment) => paymentRow(payment, host)),
  );

/** @param {Block[]} blocks @param {Host} host */
export const ledgerPicture = (blocks, host) => list(tr("The ledger"), blocks, host);

/** @param {Block[]} blocks @param {Host} host */
export const copiesPicture = (blocks, host) =>
  host.nodes
    .slice(0, MAX_COPIES)
    .map((node) =>
      list(trParts("{name}’s node", { name: h("bdi", null, host.name(node)) }), blocks, host),
    );

/** @param {Block} block @param {Host} host */
export const paymentsPicture = (block, host) => list(blockTitle(block.height), [block], host);
