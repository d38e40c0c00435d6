// The forms that change the hash rate, mine blocks and replace blocks on request.

import { h } from "../common/dom.js";
import { actionForm, nodeField, numberField, numberInput } from "../common/widgets.js";

/** @param {import("../model/view.js").View} view */
function reorgForm(view) {
  const nodes = view.snapshot.nodes.map(({ node, name }) =>
    h("option", { key: node, value: node }, name),
  );
  const depth = numberInput({ name: "depth", placeholder: "least" }, { min: 1, decimals: 0 });
  const txid = h("input.txid", { name: "txid", placeholder: "optional", autocomplete: "off" });
  const form = actionForm(
    view,
    "Replace",
    (values) => ({
      action: "reorg",
      depth: Number(values.depth) || undefined,
      double_spend: values.txid.trim() || undefined,
      node: Number(values.node) || undefined,
    }),
    h("label", null, "Depth", depth),
    h("label", null, "Txid to double-spend", txid),
    h(
      "label",
      null,
      "Mined by",
      h(
        "select",
        { name: "node", "aria-label": "Mined by" },
        h("option", { value: "" }, "Default"),
        nodes,
      ),
    ),
  );
  return h(
    "section",
    null,
    h("h3", null, "Cause a reorg"),
    h("p.muted", null, "A longer branch replaces the last blocks."),
    form,
  );
}

/** @param {import("../model/view.js").View} view */
export function miningControls(view) {
  const { model, snapshot } = view;
  const factor = Number((model.hashRate.at(view.t) ?? 1).toPrecision(3));
  const change = factor === 1 ? "the same as" : `${factor} times that`;
  // A student's hash rate is that of their browser.
  const miners = snapshot.nodes.filter((node) => !node.isStudent);
  const learner = view.caption?.task?.learner ?? undefined;
  const hashRate = actionForm(
    view,
    "Multiply",
    (values) => ({
      action: "hash_rate",
      factor: Number(values.factor),
      node: Number(values.node) || undefined,
    }),
    h(
      "label",
      null,
      "Miner",
      h(
        "select",
        { name: "node", "aria-label": "Miner" },
        h("option", { value: "" }, "All nodes"),
        miners.map(({ node, name }) => h("option", { key: node, value: node }, name)),
      ),
    ),
    numberField("Factor", "factor", 2),
  );
  const mine = actionForm(
    view,
    "Mine",
    ({ node, count }) => ({ action: "mine", node: Number(node), count: Number(count) }),
    nodeField(view, "Node", "node", learner),
    numberField("Number of blocks", "count", 1, { min: 1, decimals: 0 }),
  );
  return h(
    "div.columns",
    null,
    model.hasMiners &&
      h(
        "section",
        null,
        h("h3", null, "Change the hash rate"),
        h("p.muted", null, `The total is ${change} at the start.`),
        hashRate,
      ),
    h(
      "section",
      null,
      h("h3", null, "Mine at once"),
      h("p.muted", null, "The node builds on its own tip."),
      mine,
    ),
    view.offersReorg && reorgForm(view),
  );
}
