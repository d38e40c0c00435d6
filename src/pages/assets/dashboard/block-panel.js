// The details of a block: its place in the tree, its transactions and its arrival at each node.

import { h } from "../common/dom.js";
import { BLOCK_STATES } from "./tree-scene.js";
import { empty, explorerLink, facts, nodeChip, opener } from "../common/widgets.js";
import { abbreviate, clock, coins, count, duration } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/model.js").Block} Block
 */

const TONES = { active: ".good", fork: ".warn", pending: "", stale: ".bad", withheld: ".warn" };

/** @param {View} view @param {Block} block */
function arrivals(view, block) {
  if (block.t <= view.model.horizon && view.model.horizon > 0)
    return empty("This block is older than the history that the page has.");
  if (!block.seen.length) return empty("The nodes had this block before the lab began to watch.");
  const delays = view.snapshot.nodes.map(({ node }) => {
    const seen = block.seen[node];
    return { node, delay: seen !== undefined && seen <= view.t ? seen - block.t : Infinity };
  });
  delays.sort((a, b) => a.delay - b.delay || a.node - b.node);
  const longest = Math.max(0.001, ...delays.map(({ delay }) => delay).filter(Number.isFinite));
  const rows = delays.map(({ node, delay }) => {
    const hasIt = Number.isFinite(delay);
    const style = {
      "--fill": `${hasIt ? (100 * delay) / longest : 0}%`,
      "--color": view.model.color(node),
    };
    const text = node === block.miner ? "found it" : `+${duration(delay)}`;
    return h(
      "li",
      { key: node },
      nodeChip(view, node),
      h("span.meter", { style }),
      h(hasIt ? "span" : "span.muted", null, hasIt ? text : "not seen"),
    );
  });
  return h("ul.bars", null, rows);
}

/**
 * Lists the transactions of a block that the log has, which lacks amounts of block rewards.
 * @param {View} view
 * @param {Block} block
 * @returns {{value: import("../model/records.js").BlockResponse, error?: string}}
 */
function recorded({ model }, { payments, transactions }) {
  const txs = payments.flatMap((txid) => {
    const tx = model.transactions.get(txid);
    return tx ? { txid, coinbase: false, outputs: tx.outputs } : [];
  });
  return { value: { transactions, txs: [{ txid: "", coinbase: true, outputs: [] }, ...txs] } };
}

/** @param {View} view @param {Block} block */
function transactions(view, block) {
  const { value, error } = view.isSaved
    ? recorded(view, block)
    : view.queries.get(`block/${block.hash}`, view.connection);
  const response = /** @type {import("../model/records.js").BlockResponse | undefined} */ (value);
  if (!response) return empty(error ?? "Loading…");
  const rows = response.txs.map(({ txid, coinbase, outputs: [output] }) => {
    const known = view.model.transactions.get(txid);
    const name = coinbase
      ? h("span", null, "Block reward")
      : opener(
          view,
          { kind: "transaction", id: txid },
          known?.name ?? h("span.mono", null, abbreviate(txid)),
        );
    const { amount, to } = known?.payment ?? { amount: output?.amount, to: output?.node };
    return h(
      "li",
      null,
      name,
      h("span.muted", null, amount && coins(amount), !!to && ` to ${view.model.name(to)}`),
    );
  });
  const more = response.transactions - rows.length;
  return h("ul.rows", null, rows, more > 0 && h("li.muted", null, `and ${more} more`));
}

/** @param {View} view @param {Block} block */
function finder(view, { miner, guest, t }) {
  if (miner) return [nodeChip(view, miner), ` at ${clock(t)}`];
  if (!guest) return "unknown";
  const { address } = guest;
  return ["a guest", address && [", for ", h("span.mono", { title: address }, abbreviate(address))]];
}

/** @param {View} view @param {string} hash */
export function blockPanel(view, hash) {
  const { snapshot } = view;
  const block = snapshot.blocks.get(hash);
  if (!block) return empty("This block is not in the tree at the moment shown.");
  const state = snapshot.stateOf(block);
  const followers = snapshot.running.filter(
    (node) => node.tip && snapshot.contains(node.tip, block),
  );
  const noun = snapshot.census ? "sampled node" : "node";
  const parent = snapshot.blocks.get(block.parent);
  const host = followers[0] ?? snapshot.running.find(({ node }) => block.seen[node] !== undefined);
  return h(
    "div.columns",
    null,
    h(
      "section",
      null,
      h(
        "h3",
        null,
        h(`span.badge${TONES[state]}`, null, BLOCK_STATES[state]),
        explorerLink(view, host?.explorer, `block/${hash}`),
      ),
      facts([
        ["Found by", finder(view, block)],
        ["Followed by", `${followers.length} of ${count(snapshot.running.length, noun)}`],
        [
          "Parent",
          parent
            ? opener(view, { kind: "block", id: parent.hash }, `Block ${parent.height}`)
            : "not shown",
        ],
        ["Size", count(block.size, "byte")],
        ["Hash", h("span.mono.identifier", { title: hash }, hash)],
      ]),
    ),
    h("section", null, h("h3", null, `Arrival at each ${noun}`), arrivals(view, block)),
    h(
      "section",
      null,
      h("h3", null, count(block.transactions, "transaction")),
      transactions(view, block),
    ),
  );
}
