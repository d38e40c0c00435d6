//! Mempool methods: packages, ancestors, spenders, fee deltas and estimates, imports and batches.

use std::path::PathBuf;

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::{COIN, Encode, OutPoint, Transaction};
use quarry_mempool::testing::Running;
use quarry_mempool::{Policy, TxSource, spawn_with_file};
use serde_json::{Value, json};

use super::Node;
use super::protocol::parsed;

fn hex(tx: &Transaction) -> Value {
    json!(hex::encode(tx.to_bytes()))
}

fn output(tx: &Transaction, vout: u32) -> OutPoint {
    OutPoint { txid: tx.txid(), vout }
}

/// A parent with two outputs, and a child that spends the first.
fn family(node: &Node) -> (Transaction, Transaction) {
    let blocks = node.chain.extend(3);
    let parent = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 25 * COIN), (2, 25 * COIN - 500)]);
    let child = pay(2, &[output(&parent, 0)], &[(3, 25 * COIN - 1_000)]);
    (parent, child)
}

#[test]
fn testmempoolaccept_validates_packages() {
    let node = Node::new();
    let (parent, child) = family(&node);
    let both = node.call("testmempoolaccept", json!([[hex(&parent), hex(&child)]]));
    assert_eq!(both[0]["allowed"], true, "{both}");
    assert_eq!(both[1]["txid"], json!(child.txid()));
    assert_eq!(both[1]["fees"]["base"].to_string(), "0.00001000");
    assert_eq!(both[1]["fees"]["effective-includes"], json!([child.txid()]));
    let alone = node.call("testmempoolaccept", json!([[hex(&child)]]));
    assert_eq!(alone[0]["allowed"], false);
    assert_eq!(alone[0]["reject-reason"], "missing-inputs");
    let wrong_way = node.call("testmempoolaccept", json!([[hex(&child), hex(&parent)]]));
    assert_eq!(wrong_way[0]["package-error"], "package-not-sorted");
    assert!(wrong_way[0]["allowed"].is_null());
    let dear = node.call("testmempoolaccept", json!([[hex(&parent)], "0.00000001"]));
    assert_eq!(dear[0]["reject-reason"], "max-fee-exceeded");
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    node.call("sendrawtransaction", json!([hex(&parent)]));
    let known = node.call("testmempoolaccept", json!([[hex(&parent)]]));
    assert_eq!(known[0]["reject-reason"], "txn-already-in-mempool");
    assert_eq!(node.code("testmempoolaccept", json!([[]])), -8);
    assert_eq!(node.code("testmempoolaccept", json!([["zz"]])), -22);
    assert_eq!(node.code("testmempoolaccept", json!([[1]])), -3);
}

#[test]
fn submitted_package_has_ancestors_and_descendants() {
    let node = Node::new();
    let (parent, child) = family(&node);
    assert_eq!(node.code("submitpackage", json!([[hex(&child), hex(&parent)]])), -25);
    let response = node.call("submitpackage", json!([[hex(&parent), hex(&child)]]));
    assert_eq!(response["package_msg"], "success", "{response}");
    let (parent, child) = (json!(parent.txid()), json!(child.txid()));
    let result = &response["tx-results"][child.as_str().expect("txid")];
    assert_eq!(result["txid"], child);
    assert_eq!(result["fees"]["base"].to_string(), "0.00001000");
    assert_eq!(response["replaced-transactions"], json!([]));

    assert_eq!(node.call("getmempoolancestors", json!([child])), json!([parent]));
    assert_eq!(node.call("getmempooldescendants", json!([parent])), json!([child]));
    let verbose = node.call("getmempooldescendants", json!([parent, true]));
    assert_eq!(verbose[child.as_str().expect("txid")]["depends"], json!([parent]));
    assert_eq!(node.code("getmempoolancestors", json!(["00".repeat(32)])), -5);

    let spent = json!([[{ "txid": parent, "vout": 0 }, { "txid": parent, "vout": 1 }]]);
    let spenders = node.call("gettxspendingprevout", spent);
    assert_eq!(spenders[0]["spendingtxid"], child);
    assert_eq!(spenders[1], json!({ "txid": parent, "vout": 1 }));
    assert_eq!(node.code("gettxspendingprevout", json!([[]])), -8);
    let negative = json!([[{ "txid": parent, "vout": -1 }]]);
    assert_eq!(node.code("gettxspendingprevout", negative), -8);

    let numbered = node.call("getrawmempool", json!([false, true]));
    assert_eq!(numbered["txids"].as_array().expect("array").len(), 2);
    assert_eq!(numbered["mempool_sequence"], 3);
    assert_eq!(node.code("getrawmempool", json!([true, true])), -8);
}

#[test]
fn fee_deltas_are_reported_separately_from_base_fees() {
    let node = Node::new();
    let (parent, _) = family(&node);
    let txid = json!(parent.txid());
    assert_eq!(node.call("prioritisetransaction", json!([txid, 0, -700])), true);
    let listed = node.call("getprioritisedtransactions", json!([]));
    let line = &listed[txid.as_str().expect("txid")];
    assert_eq!(*line, json!({ "fee_delta": -700, "in_mempool": false }));
    // The modified fee would be negative, so raise it. The mempool's minimum fee is zero.
    node.call("prioritisetransaction", json!({ "txid": txid, "fee_delta": 300 }));
    node.call("sendrawtransaction", json!([hex(&parent)]));
    let entry = node.call("getmempoolentry", json!([txid]));
    assert_eq!(entry["fees"]["base"].to_string(), "0.00000500");
    assert_eq!(entry["fees"]["modified"].to_string(), "0.00000100");
    node.call("prioritisetransaction", json!([txid, null, -200]));
    let entry = node.call("getmempoolentry", json!([txid]));
    assert_eq!(entry["fees"]["ancestor"].to_string(), "-0.00000100");
    let listed = node.call("getprioritisedtransactions", json!([]));
    assert_eq!(listed[txid.as_str().expect("txid")]["modified_fee"], -100);
    assert_eq!(node.code("prioritisetransaction", json!([txid, 1, 5])), -8);
    assert_eq!(node.code("prioritisetransaction", json!([txid])), -1);
    assert_eq!(node.code("importmempool", json!(["/nowhere/at/all"])), -1);
}

/// Calls `gettxspendingprevout` for one output, and returns the members that describe the spender.
fn spender(node: &Node, outpoint: OutPoint, options: &Value) -> Value {
    let outputs = json!([{ "txid": outpoint.txid, "vout": outpoint.vout }]);
    let mut result = node.call("gettxspendingprevout", json!([outputs, options]));
    let line = result[0].as_object_mut().expect("object");
    assert_eq!(line.remove("txid"), Some(json!(outpoint.txid)));
    assert_eq!(line.remove("vout"), Some(json!(outpoint.vout)));
    result[0].take()
}

#[test]
fn node_reports_the_version_and_indexes_that_electrumx_requires() {
    let node = Node::new();
    assert_eq!(node.call("getnetworkinfo", json!([]))["version"], 310_000);
    let indexes = node.call("getindexinfo", json!([]));
    for name in ["txindex", "txospenderindex"] {
        assert_eq!(indexes[name]["synced"], true, "{name}");
    }
}

#[test]
fn spender_is_found_in_the_mempool_and_the_chain_across_reorgs() {
    let node = Node::new();
    let (parent, child) = family(&node);
    let mine = |on, transactions: &[&Transaction], salt| {
        let transactions = transactions.iter().map(|tx| (*tx).clone()).collect();
        let block = node.chain.block_on(on, transactions, salt);
        node.chain.submit(&block).expect("valid block");
        block.hash()
    };
    let (coin, with_hex) =
        (output(&parent, 0), json!({ "mempool_only": false, "return_spending_tx": true }));
    let (mempool_only, anywhere) =
        (json!({ "mempool_only": true }), json!({ "mempool_only": false }));
    let funded = mine(node.chain.reader().tip().hash, &[&parent], 0);
    for unspent in [coin, output(&parent, 2), output(&child, 0)] {
        assert_eq!(spender(&node, unspent, &with_hex), json!({}));
    }

    // The address has other history between the output and its spender.
    let sibling = pay(2, &[output(&parent, 1)], &[(2, COIN)]);
    let fork = mine(funded, &[&sibling], 0);
    node.call("sendrawtransaction", json!([hex(&child)]));
    let unconfirmed = json!({ "spendingtxid": child.txid() });
    assert_eq!(spender(&node, coin, &mempool_only), unconfirmed);
    assert_eq!(spender(&node, coin, &with_hex)["spendingtx"], hex(&child));

    let first = mine(fork, &[&child], 0);
    let confirmed = json!({ "spendingtxid": child.txid(), "blockhash": first });
    assert_eq!(spender(&node, coin, &anywhere), confirmed);
    assert_eq!(spender(&node, coin, &json!(null)), json!({}));
    assert_eq!(spender(&node, coin, &with_hex)["spendingtx"], hex(&child));
    assert_eq!(spender(&node, coin, &mempool_only), json!({}));

    // A longer branch confirms a conflict, whose output is spent in the same block.
    let conflict = pay(2, &[coin], &[(4, COIN)]);
    let next = pay(4, &[output(&conflict, 0)], &[(5, COIN)]);
    let branch = mine(fork, &[], 1);
    let second = mine(branch, &[&conflict, &next], 1);
    for (coin, tx) in [(coin, &conflict), (output(&conflict, 0), &next)] {
        let expected = json!({ "spendingtxid": tx.txid(), "blockhash": second });
        assert_eq!(spender(&node, coin, &anywhere), expected);
    }

    node.call("invalidateblock", json!([branch]));
    assert_eq!(spender(&node, coin, &anywhere), confirmed);
    node.call("invalidateblock", json!([first]));
    assert_eq!(spender(&node, coin, &anywhere), unconfirmed);
    let reward = spender(&node, parent.inputs[0].previous_output, &anywhere);
    assert_eq!(reward, json!({ "spendingtxid": parent.txid(), "blockhash": funded }));
}

/// Saves a mempool with the local transaction `present` and a fee delta for it and for `absent`.
fn mempool_file(node: &Node, present: &Transaction, absent: &Transaction) -> PathBuf {
    let (chain, clock) = (node.chain.handle().clone(), node.chain.as_clock());
    let file = node.dir.path().join("other.dat");
    let other = spawn_with_file(chain, Policy::default(), clock, file);
    let other = Running::from(other.expect("the mempool thread starts"));
    let mempool = other.handle();
    let accepted = mempool.submit_blocking(present.clone(), TxSource::Local);
    accepted.expect("valid transaction");
    for (tx, delta) in [(present, 40), (absent, 500)] {
        let added = mempool.prioritise_blocking(tx.txid(), delta);
        added.expect("below the limit");
    }
    mempool.save_blocking().expect("writable directory").0
}

#[test]
fn importmempool_applies_the_metadata_that_its_options_select() {
    for (with_deltas, with_unbroadcast) in [(None, None), (Some(true), None), (None, Some(false))] {
        let node = Node::new();
        let (parent, child) = family(&node);
        let file = mempool_file(&node, &parent, &child);
        node.call("prioritisetransaction", json!([parent.txid(), 0, 2]));
        let options = json!({
            "apply_fee_delta_priority": with_deltas,
            "apply_unbroadcast_set": with_unbroadcast,
        });
        assert_eq!(node.call("importmempool", json!([file, options])), json!({}));
        assert_eq!(node.call("getrawmempool", json!([])), json!([parent.txid()]));
        let listed = node.call("getprioritisedtransactions", json!([]));
        let deltas =
            [&parent, &child].map(|tx| listed[tx.txid().to_string()]["fee_delta"].as_i64());
        let expected = with_deltas.map_or([Some(2), None], |_| [Some(42), Some(500)]);
        assert_eq!(deltas, expected);
        let entry = node.call("getmempoolentry", json!([parent.txid()]));
        assert_eq!(entry["unbroadcast"], with_unbroadcast.unwrap_or(true));
    }
}

#[test]
fn importmempool_warns_of_transactions_that_it_skips() {
    let node = Node::new();
    let (parent, child) = family(&node);
    let file = mempool_file(&node, &parent, &child);
    let conflict = pay(1, &[parent.inputs[0].previous_output], &[(4, 50 * COIN - 9_000)]);
    node.call("sendrawtransaction", json!([hex(&conflict)]));
    let result = node.call("importmempool", json!([file]));
    let warning = result["warnings"][0].as_str().expect("a warning");
    assert!(warning.starts_with("1 of the file's transactions"), "{warning}");
}

#[test]
fn set_fee_estimate_is_reported_and_paid_until_it_is_cleared() {
    let node = Node::regtest();
    let address = node.call("getnewaddress", json!([]));
    node.call("faucet", json!([address, 5]));
    let estimate = |target: u32| node.call("estimatesmartfee", json!([target]));
    let before = estimate(6);
    for clear in [json!([]), json!([null])] {
        assert_eq!(node.call("setfeeestimate", json!([12.5])), Value::Null);
        for (target, blocks) in [(1, 1), (6, 6), (1008, 48)] {
            assert_eq!(estimate(target)["feerate"].to_string(), "0.00012500");
            assert_eq!(estimate(target)["blocks"], blocks);
        }
        node.call("setfeeestimate", clear);
        assert_eq!(estimate(6), before);
    }

    node.call("setfeeestimate", json!([20]));
    for invalid in [json!(-1), json!(0.0001), json!("high")] {
        assert_eq!(node.code("setfeeestimate", json!([invalid])), -3);
    }
    let fee = |options: Value| {
        let outputs = json!([{ address.as_str().expect("address"): 1 }]);
        node.call("walletcreatefundedpsbt", json!([[], outputs, 0, options]))["fee"].take()
    };
    let estimated = fee(json!({ "conf_target": 3 }));
    assert_eq!(estimated, fee(json!({ "fee_rate": 20 })));
    assert_ne!(estimated, fee(json!({})));
}

#[test]
fn fee_estimate_comes_only_from_the_requested_estimator() {
    let node = Node::regtest();
    node.call("setfeeestimate", json!([2]));
    let estimate = |options: Value| node.call("estimatesmartfee", json!([6, "unset", options]));
    let automatic = estimate(Value::Null);
    assert_eq!(automatic["feerate"].to_string(), "0.00002000");
    assert_eq!(automatic["estimator"], "block_policy");
    assert_eq!(estimate(json!({ "fee_rate_estimator": "AUTO", "verbosity": 2 })), automatic);
    assert_eq!(
        estimate(json!({ "fee_rate_estimator": "block_policy" })),
        json!({ "feerate": automatic["feerate"], "blocks": 6 })
    );
    assert_eq!(
        estimate(json!({ "fee_rate_estimator": "mempool_policy" })),
        json!({ "errors": ["This node has no mempool_policy estimator"], "blocks": 6 })
    );
    let unknown = json!([6, "unset", { "fee_rate_estimator": "block" }]);
    assert_eq!(node.code("estimatesmartfee", unknown), -8);
}

#[test]
fn every_virtual_size_is_the_serialized_size() {
    let node = Node::new();
    let (parent, child) = family(&node);
    let txid = parent.txid().to_string();
    let tested = node.call("testmempoolaccept", json!([[hex(&parent)]]));
    let submitted = node.call("submitpackage", json!([[hex(&parent), hex(&child)]]));
    let entry = node.call("getmempoolentry", json!([txid]));
    for result in [&tested[0], &submitted["tx-results"][&txid], &entry] {
        for key in ["vsize", "vsize_bip141", "vsize_adjusted"] {
            assert_eq!(result[key], parent.encoded_len(), "{key} in {result}");
        }
    }
    let decoded = |txid| node.call("getrawtransaction", json!([txid, 1]));
    assert_eq!(decoded(parent.txid())["vsize_adjusted"], parent.encoded_len());
    let confirmed = parent.inputs[0].previous_output.txid;
    assert_eq!(decoded(confirmed).get("vsize_adjusted"), None);
}

#[test]
fn fee_estimate_can_be_set_only_on_regtest() {
    let node = Node::new();
    assert_eq!(node.code("setfeeestimate", json!([5])), -1);
    assert!(node.call("estimatesmartfee", json!([1]))["feerate"].is_null());
}

/// Consecutive submissions in a batch are validated together, but each gets the same response as on
/// its own.
#[test]
fn batched_submissions_get_individual_responses() {
    let node = Node::new();
    let (parent, child) = family(&node);
    let conflict = pay(2, &[output(&parent, 0)], &[(4, 25 * COIN - 900)]);
    let send = |id: u32, params: Value| json!({ "jsonrpc": "2.0", "id": id, "method": "sendrawtransaction", "params": params });
    let batch = json!([
        send(1, json!([hex(&parent)])),
        send(2, json!([hex(&child)])),
        send(3, json!(["zz"])),
        send(4, json!([hex(&child), "0.00000001"])),
        send(5, json!([hex(&conflict)])),
        { "jsonrpc": "2.0", "id": 6, "method": "getrawmempool" },
        send(7, json!([5])),
        { "jsonrpc": "2.0", "method": "sendrawtransaction", "params": [hex(&parent)] },
    ]);
    let responses = parsed(&node.post(batch.to_string()).body);
    let responses = responses.as_array().expect("array");
    assert_eq!(responses.len(), 7, "a notification gets no response");
    assert_eq!(responses[0]["result"], json!(parent.txid()));
    assert_eq!(responses[1]["result"], json!(child.txid()));
    assert_eq!(responses[2]["error"]["code"], -22);
    assert_eq!(responses[3]["result"], json!(child.txid()), "already in the mempool");
    assert_eq!(responses[4]["error"]["code"], -26);
    assert_eq!(responses[5]["result"].as_array().expect("array").len(), 2);
    assert_eq!(responses[6]["error"]["code"], -3);
    let ids: Vec<_> = responses.iter().map(|response| response["id"].to_string()).collect();
    assert_eq!(ids, ["1", "2", "3", "4", "5", "6", "7"]);
}
