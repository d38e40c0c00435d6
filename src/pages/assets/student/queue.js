// The payments that wait for a block during a lesson.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { parties, trimmed } from "../pictures/parts.js";
import { nameOf } from "./widgets.js";

/** @param {string | null | undefined} show */
export const showsQueue = (show) => show === "arrivals" || show === "mempool";

/** @param {import("./api.js").Me} me @param {import("./api.js").Transfer[]} payments @param {boolean} isSorted */
export function queueView(me, payments, isSorted) {
  const listed = isSorted ? [...payments].sort((a, b) => Number(b.fee) - Number(a.fee)) : payments;
  const rows = listed.map((payment) =>
    h(
      "li",
      { key: payment.txid, "data-own": payment.from === me.node },
      payment.label &&
        h("strong", null, payment.label === "welcome" ? tr("Welcome gift") : tr(payment.label)),
      parties(payment, (node) => nameOf(me, node)),
      h("code", null, payment.fee && trimmed(payment.fee)),
    ),
  );
  const title = isSorted ? tr("Waiting, highest fee first") : tr("Waiting, in order of arrival");
  return h(
    "div",
    { id: "queue", key: "queue" },
    h("h3", null, h("span", null, title), h("span", null, tr("Fee"))),
    rows.length ? h("ol", null, rows) : h("p.muted", null, tr("No payment is waiting.")),
  );
}
