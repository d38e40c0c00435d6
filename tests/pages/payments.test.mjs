// Fee bumps and double spends on the dashboard.

import assert from "node:assert/strict";
import { paymentList } from "../../src/pages/assets/dashboard/payment-list.js";
import { transactionPanel } from "../../src/pages/assets/dashboard/transaction-panel.js";
import { Log, test, texts } from "./support.mjs";

/** Alice pays Bob 1 coin, and then spends the same coin on `second`. */
function spendTwice(second, types = ["transaction", "payment"]) {
  const log = new Log("Alice", "Bob", "Carol");
  for (const [txid, changes] of Object.entries({ first: {}, second })) {
    const { to = 2, amount = "1.0" } = changes;
    const [inputs, outputs] = [["coin:0"], [{ node: to, amount }]];
    log.t += 1;
    for (const type of types) log.add(type, { txid, from: 1, to, amount, inputs, outputs });
  }
  return log;
}

const sentences = (log) => log.view().story.events.map(({ text }) => text);

test("fee bump is one payment in either order of its records", () => {
  for (const log of [spendTwice({}), spendTwice({}, ["payment", "transaction"])]) {
    assert.deepEqual(sentences(log).slice(1), [
      "Alice sent 1 coin to Bob (Tx 1).",
      "Alice raised the fee for 1 coin to Bob (Tx 2).",
    ]);
    assert.deepEqual(texts(paymentList(log.view()), ".tag"), ["Tx 2"]);
  }
});

test("confirmed version stands for a payment whose fee was raised too late", () => {
  const log = spendTwice({});
  log.mine("b1", "b0", 1, log.nodes, { payments: ["first"] });
  const view = log.view();
  assert.deepEqual(texts(paymentList(view), ".tag"), ["Tx 1"]);
  assert.deepEqual(texts(transactionPanel(view, "first"), ".badge"), ["✓ Confirmed", "Replaced"]);
});

test("payment is lost once a rival of its ancestor is confirmed", () => {
  const log = spendTwice({});
  const outputs = [{ node: 3, amount: "1.0" }];
  log.add("transaction", { txid: "child", inputs: ["first:0"], outputs });
  log.add("transaction", { txid: "grandchild", inputs: ["child:0"], outputs });
  log.mine("b1", "b0", 1, log.nodes, { payments: ["first", "child", "grandchild"] });
  const shown = (selector) => texts(transactionPanel(log.view(), "grandchild"), selector);
  assert.deepEqual(shown(".button"), ["Double-spend by a reorg"]);

  log.mine("c1", "b0", 1, [], { payments: ["second"] });
  log.mine("c2", "c1", 1, log.nodes);
  assert.deepEqual([shown(".badge"), shown(".button")], [["✕ Lost"], []]);
});

test("another recipient or amount is a double spend", () => {
  for (const log of [spendTwice({ to: 3 }), spendTwice({ amount: "0.5" })]) {
    assert.match(sentences(log).join(), /Double spend/);
    assert.deepEqual(texts(paymentList(log.view()), ".tag"), ["Tx 2", "Tx 1"]);
  }
});

test("payment is unconfirmed only until every node has replaced it", () => {
  const log = spendTwice({ to: 1 });
  const badges = () => texts(paymentList(log.view()), ".badge");
  for (const node of log.nodes) log.add("mempool", { txid: "first", node, state: "added" });
  log.extend(1, 1);
  for (const node of log.nodes) {
    assert.deepEqual(badges(), ["Unconfirmed", "Unconfirmed"]);
    log.add("mempool", { txid: "first", node, state: "replaced" });
    log.add("mempool", { txid: "second", node, state: "added" });
  }
  assert.deepEqual(badges(), ["Unconfirmed", "✕ Replaced"]);
});
