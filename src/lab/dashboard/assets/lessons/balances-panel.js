// The coins in each node's wallet, and how they have changed since the lesson's previous step.

import { h } from "../common/dom.js";
import { nodeChip } from "../common/widgets.js";

/** @typedef {import("../model/view.js").View} View */

/** With more nodes, the rows become smaller and form columns. */
const MAX_LARGE_ROWS = 8;

/** Fees would fill the panel with decimals. @param {number} amount */
const rounded = (amount) => amount.toLocaleString("en", { maximumFractionDigits: 2 });

/**
 * Returns when the audience left the previous caption, if there is one.
 * @param {View} view
 */
function previousStepEnd({ model: { caption }, t }) {
  const step = caption.at(t)?.step ?? 0;
  return caption.times[caption.values.findLastIndex((past) => past.step < step && !past.status)];
}

/** @param {View} view */
export function balancesLessonPanel(view) {
  const { model, snapshot } = view;
  const nodes = snapshot.nodes.filter(({ balance }) => balance);
  if (!nodes.length) return h("p.lp-empty", null, "No wallet has reported a balance.");
  const isCrowded = nodes.length > MAX_LARGE_ROWS;
  const since = previousStepEnd(view);
  const top = Math.max(
    1,
    ...nodes.map(({ balance }) => Number(balance?.confirmed) + Number(balance?.pending)),
  );
  const rows = nodes.map((node) => {
    const [confirmed, pending] = [Number(node.balance?.confirmed), Number(node.balance?.pending)];
    const before = since === undefined ? undefined : model.nodes.get(node.node)?.balance.at(since);
    const change = before ? confirmed - Number(before.confirmed) : 0;
    const branch = snapshot.branchOf(node);
    return h(
      "li",
      { key: node.node, "data-node": node.node, "data-confirmed": node.balance?.confirmed },
      h(
        "span.lp-who",
        null,
        nodeChip(view, node.node),
        branch && h("small", null, `branch ${branch.letter}`),
      ),
      h(
        "span.lp-track",
        { style: { "--color": node.color } },
        h("span.lp-bar", { style: { width: `${(100 * confirmed) / top}%` } }),
        h("span.lp-bar.hatched", { style: { width: `${(100 * pending) / top}%` } }),
      ),
      h("strong", null, rounded(confirmed)),
      h(
        "span.lp-changes",
        null,
        Math.abs(change) >= 0.005 &&
          h(
            change > 0 ? "b.good" : "b.bad",
            null,
            change > 0 ? "+" : "−",
            rounded(Math.abs(change)),
          ),
        pending > 0 &&
          h(
            "small",
            null,
            isCrowded ? `(+${rounded(pending)})` : `${rounded(pending)} unconfirmed`,
          ),
      ),
    );
  });
  return [
    h(
      "header.lp-title",
      null,
      h("h3", null, "Coins in each wallet"),
      h("small", null, "± since the last step"),
    ),
    h(isCrowded ? "ul.lp-balances.many" : "ul.lp-balances", null, rows),
  ];
}
