// The coins in each node's wallet, and how they have changed since the lesson last showed them.

import { h } from "../common/dom.js";
import { tr } from "../common/language.js";
import { winningHash } from "../pictures/parts.js";
import { nameTag } from "./names.js";
import { previousStepEnd, stepsOf } from "./steps.js";

/** @typedef {import("../model/view.js").View} View */

/** With more nodes, the rows become smaller and form columns. */
const MAX_LARGE_ROWS = 8;
/** More rows would not fit the lesson view, which does not scroll. */
const MAX_ROWS = 36;

/** Fees would fill the panel with decimals. @param {number} amount */
const rounded = (amount) => String(Number(amount.toFixed(2)));

/** The learner's latest block, if the task is to mine one. @param {View} view */
function minedInTask({ caption, snapshot }) {
  const { plan = [], learner } = caption?.task ?? {};
  if (!plan.some(({ control }) => control === "mine")) return null;
  const block = [...snapshot.blocks.values()].findLast(({ miner }) => miner === learner);
  return block && winningHash(block);
}

/** @param {View} view */
export function balancesLessonPanel(view) {
  const { model, snapshot } = view;
  const nodes = snapshot.nodes.filter(({ balance }) => balance);
  if (!nodes.length) return h("p.lp-empty", null, tr("No node has reported its coins."));
  const isCrowded = nodes.length > MAX_LARGE_ROWS;
  // A sender loses the coins several steps before the recipient has them.
  const { step = 0, show } = view.caption ?? {};
  const earlier = stepsOf(model).findLast(
    ({ caption }) => show === "balances" && caption.show === show && caption.step < step,
  );
  const since = earlier?.t ?? previousStepEnd(view);
  const period = earlier
    ? tr("± since step {step}", { step: earlier.caption.step })
    : tr("± since the last step");
  const top = Math.max(
    1,
    ...nodes.map(({ balance }) => Number(balance?.confirmed) + Number(balance?.pending)),
  );
  const rows = nodes.slice(0, view.isLessonView ? MAX_ROWS : undefined).map((node) => {
    const [confirmed, pending] = [Number(node.balance?.confirmed), Number(node.balance?.pending)];
    const before = since === undefined ? undefined : model.nodes.get(node.node)?.balance.at(since);
    const change = before ? confirmed - Number(before.confirmed) : 0;
    const branch = !view.isLessonView && snapshot.branchOf(node);
    return h(
      "li",
      { key: node.node, "data-node": node.node, "data-confirmed": node.balance?.confirmed },
      h(
        "span.lp-who",
        null,
        nameTag(view, node.node),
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
            isCrowded
              ? `(+${rounded(pending)})`
              : tr("{amount} waiting", { amount: rounded(pending) }),
          ),
      ),
    );
  });
  return [
    h(
      "header.lp-title",
      null,
      h("h3", null, tr("Everyone’s coins")),
      since !== undefined && h("small", null, period),
    ),
    h(isCrowded ? "ul.lp-balances.many" : "ul.lp-balances", null, rows),
    minedInTask(view),
    nodes.length > rows.length &&
      h("p.lp-note", null, tr("and {count} more", { count: nodes.length - rows.length })),
  ];
}
