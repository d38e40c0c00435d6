// The branches of the chain, who follows each, and where the step's payment stands on each.

import { h } from "../common/dom.js";
import { tr, trCount } from "../common/language.js";
import { standings } from "../dashboard/transaction-panel.js";
import { blockTitle, coins, parties } from "../pictures/parts.js";
import { columnsOf, lanesOf } from "./lanes.js";
import { nameList, nameOf, paymentName } from "./names.js";
import { previousStepEnd } from "./steps.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/model.js").Transaction} Transaction
 */

const COLUMNS = 7;
const COLUMNS_BESIDE_QUESTION = 5;
/** A picture with no more columns is drawn larger. */
const SHORT_COLUMNS = 3;
/** Below this width, the chain grows downwards, and its older blocks would push the tips out of sight. */
const PHONE_WIDTH = 560;
const COLUMNS_ON_PHONE = 2;
const MAX_FOLLOWERS = 5;
const NAMED_OF_MANY = 2;

/** Returns the caption's payment, or else the latest of this step, with its rival. @param {View} view */
function paymentsOf(view) {
  const { model, caption } = view;
  const known = [...model.transactions.values()].filter(({ t, payment }) => payment && t <= view.t);
  const since = previousStepEnd(view) ?? 0;
  const focus = known.findLast(({ txid, t }) =>
    caption?.focus ? txid === caption.focus : t >= since,
  );
  const rival = focus && model.rivals(focus).findLast((tx) => known.includes(tx));
  return known.filter((tx) => tx === focus || tx === rival);
}

/** @param {Transaction} tx @param {number} position */
const tag = ({ payment }, position) =>
  h(
    "span.lp-tag",
    { "data-rival": position > 0 },
    payment?.label ? paymentName(payment.label) : tr("payment"),
  );

/** @param {View} view @param {import("./lanes.js").Lane} lane @param {Transaction[]} payments */
function followers(view, { tip, nodes }, payments) {
  if (!nodes.length) return h("strong.muted", null, tr("Left behind"));
  const witness = nodes.find((node) => node.tip === tip)?.node;
  const lines = payments.map((tx, position) => {
    const standing = standings(view, tx).find(({ node }) => node === witness);
    let state = standing?.state;
    if (state !== "confirmed" && !nodes.some(({ node }) => tx.mempool.get(node)?.at(view.t)))
      state = "unknown";
    let text = tr("not seen");
    if (state === "confirmed")
      text = trCount("{count} confirmations", "{count} confirmation", standing?.confirmations ?? 1);
    else if (state === "mempool") text = tr("waiting");
    else if (state === "rejected" || state === "replaced") text = tr("gone");
    return h("p", { "data-state": state }, tag(tx, position), h("span", null, text));
  });
  return [
    nameList(view, nodes, nodes.length > MAX_FOLLOWERS ? NAMED_OF_MANY : MAX_FOLLOWERS),
    view.snapshot.withheld.has(tip) && h("strong", null, tr("Kept secret")),
    lines,
  ];
}

/** @param {View} view @param {import("../model/model.js").Block} block @param {Transaction[]} payments */
const blockFace = (view, block, payments) => [
  h("strong", { "aria-label": blockTitle(block.height) }, block.height),
  block.miner && h("bdi", null, nameOf(view, block.miner)),
  payments.map((tx, position) => tx.blocks.includes(block) && tag(tx, position)),
];

/** The style of a part of the grid. @param {number} lane @param {number} column */
const area = (lane, column, lanes = 1, columns = 1) => ({
  "--lane": lane + 1,
  "--column": column + 1,
  "--lanes": lanes,
  "--columns": columns,
});

/** @param {View} view */
export function branchesLessonPanel(view) {
  const { lanes, omitted } = lanesOf(view);
  if (!lanes.length) return h("p.lp-empty", null, tr("No node is running."));
  const payments = paymentsOf(view);
  /** @param {import("../model/model.js").Block} block */
  const laneOf = (block) => lanes.findIndex(({ blocks }) => blocks.get(block.height) === block);
  const landmarks = [
    ...lanes.flatMap(({ tip, base }) => [tip, base ?? tip]),
    ...payments.flatMap(({ blocks }) => blocks).filter((block) => laneOf(block) >= 0),
  ];
  const limit = view.caption?.question ? COLUMNS_BESIDE_QUESTION : COLUMNS;
  const columns = columnsOf(
    landmarks.map(({ height }) => height),
    globalThis.innerWidth < PHONE_WIDTH ? COLUMNS_ON_PHONE : limit,
  );
  /** @param {{height: number}} block */
  const columnOf = (block) => columns.findIndex(({ height }) => height === block.height);

  const parts = lanes.map((lane, row) => {
    const { tip, base, blocks } = lane;
    const top = base ? laneOf(base) : row;
    const start = base ? columnOf(base) : columns.findIndex(({ height }) => blocks.has(height));
    const end = columnOf(tip) + 1;
    const cells = columns.map(({ height, count }, column) => {
      const block = blocks.get(height);
      if (!block) return null;
      const style = { ...area(row, column), "--color": view.model.color(block.miner) };
      const props = { key: block.hash, "data-state": view.snapshot.stateOf(block), style };
      return count > 1
        ? h("div.lp-fold", props, "•••")
        : h("div.lp-link", props, blockFace(view, block, payments));
    });
    return [
      h("div.lp-line", { key: `line ${row}`, style: area(top, start, row - top + 1, end - start) }),
      cells,
      h(
        "div.lp-followers",
        { key: `followers ${row}`, style: area(row, end, 1, columns.length + 1 - end) },
        followers(view, lane, payments),
      ),
    ];
  });
  const legend = payments.map(
    (tx, position) =>
      tx.payment &&
      h(
        "span",
        null,
        tag(tx, position),
        parties(tx.payment, (node) => nameOf(view, node)),
        h("strong", null, coins(tx.payment.amount)),
      ),
  );
  return [
    h(
      "div.lp-branches",
      {
        "data-short": columns.length <= SHORT_COLUMNS && lanes.length < 3,
        style: area(0, 0, lanes.length, columns.length),
      },
      parts,
    ),
    h(
      "p.lp-legend",
      null,
      legend.length ? legend : h("small", null, tr("Each block shows its number and its miner.")),
      omitted > 0 &&
        h(
          "small",
          null,
          trCount("{count} nodes are not shown.", "{count} node is not shown.", omitted),
        ),
    ),
  ];
}
