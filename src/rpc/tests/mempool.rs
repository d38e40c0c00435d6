//! Mempool methods: packages, test acceptance, ancestors, fee deltas and batched submission.

use serde_json::{Value, json};

use crate::chain::testing::{coinbase_coin, pay};
use crate::primitives::{COIN, Encode, OutPoint, Transaction};

use super::Node;
use super::protocol::parsed;

fn hex(tx: &Transaction) -> Value {
    json!(hex::encode(tx.to_bytes()))
}

fn output(tx: &Transaction, vout: u32) -> OutPoint {
    OutPoint {
        txid: tx.txid(),
        vout,
    }
}

/// A parent with two outputs, and a child that spends the first.
fn family(node: &Node) -> (Transaction, Transaction) {
    let blocks = node.chain.extend(3);
    let parent = pay(
        1,
        &[coinbase_coin(&blocks[0])],
        &[(2, 25 * COIN), (2, 25 * COIN - 500)],
    );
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
    assert_eq!(
        node.code("submitpackage", json!([[hex(&child), hex(&parent)]])),
        -25
    );
    let response = node.call("submitpackage", json!([[hex(&parent), hex(&child)]]));
    assert_eq!(response["package_msg"], "success", "{response}");
    let (parent, child) = (json!(parent.txid()), json!(child.txid()));
    let result = &response["tx-results"][child.as_str().expect("txid")];
    assert_eq!(result["txid"], child);
    assert_eq!(result["fees"]["base"].to_string(), "0.00001000");
    assert_eq!(response["replaced-transactions"], json!([]));

    assert_eq!(
        node.call("getmempoolancestors", json!([child])),
        json!([parent])
    );
    assert_eq!(
        node.call("getmempooldescendants", json!([parent])),
        json!([child])
    );
    let verbose = node.call("getmempooldescendants", json!([parent, true]));
    assert_eq!(
        verbose[child.as_str().expect("txid")]["depends"],
        json!([parent])
    );
    assert_eq!(
        node.code("getmempoolancestors", json!(["00".repeat(32)])),
        -5
    );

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
    assert_eq!(
        node.call("prioritisetransaction", json!([txid, 0, -700])),
        true
    );
    let listed = node.call("getprioritisedtransactions", json!([]));
    let line = &listed[txid.as_str().expect("txid")];
    assert_eq!(*line, json!({ "fee_delta": -700, "in_mempool": false }));
    // The modified fee would be negative, so raise it. The mempool's minimum fee is zero.
    node.call(
        "prioritisetransaction",
        json!({ "txid": txid, "fee_delta": 300 }),
    );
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
    assert_eq!(
        responses[3]["result"],
        json!(child.txid()),
        "already in the mempool"
    );
    assert_eq!(responses[4]["error"]["code"], -26);
    assert_eq!(responses[5]["result"].as_array().expect("array").len(), 2);
    assert_eq!(responses[6]["error"]["code"], -3);
    let ids: Vec<_> = responses
        .iter()
        .map(|response| response["id"].to_string())
        .collect();
    assert_eq!(ids, ["1", "2", "3", "4", "5", "6", "7"]);
}
