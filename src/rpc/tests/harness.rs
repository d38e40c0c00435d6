//! Methods that test harnesses and tools call incidentally.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::{COIN, Encode, OutPoint};
use quarry_mempool::TxSource;
use serde_json::{Value, json};

use super::Node;

#[test]
fn echo_returns_its_arguments() {
    let node = Node::new();
    for method in ["echo", "echojson"] {
        for (given, expected) in [
            (json!([]), json!([])),
            (json!([0, "1", null]), json!([0, "1", null])),
            (json!({ "arg1": [{}] }), json!([null, [{}]])),
            (json!({ "arg9": null }), json!(vec![Value::Null; 10])),
            (json!({ "args": [true], "arg2": 2 }), json!([true, null, 2])),
        ] {
            assert_eq!(node.wallet_call("", method, given), expected);
        }
        assert_eq!(node.code(method, json!(vec![0; 11])), -1);
    }
}

#[test]
fn no_op_compatibility_methods_succeed() {
    let node = Node::new();
    for (method, response) in [
        ("getzmqnotifications", json!([])),
        ("keypoolrefill", Value::Null),
        ("syncwithvalidationinterfacequeue", Value::Null),
    ] {
        assert_eq!(node.wallet_call("", method, json!([])), response, "{method}");
    }
    assert_eq!(node.code("setnetworkactive", json!([false])), -31);
    let parts = node.wallet_call("", "logging", json!([["all"], ["network"]]));
    assert!(parts["network"].is_boolean());
    assert_eq!(node.code("logging", json!([["nothing"]])), -8);
    assert_eq!(node.code("logging", json!([[1]])), -3);
}

#[test]
fn getorphantxs_lists_an_orphan_until_its_parent_arrives() {
    let node = Node::new();
    let block = &node.chain.extend(2)[0];
    let parent = pay(1, &[coinbase_coin(block)], &[(2, 50 * COIN)]);
    let coin = OutPoint { txid: parent.txid(), vout: 0 };
    let child = pay(2, &[coin], &[(3, 50 * COIN)]);
    let mempool = node._mempool.handle();
    let peer = TxSource::Peer("peer".into());
    let rejected = mempool.submit_blocking(Arc::new(child.clone()), peer);
    assert!(rejected.is_err());
    let list = |verbosity: u8| node.wallet_call("", "getorphantxs", json!([verbosity]));
    assert_eq!(list(0), json!([child.txid()]));
    // Typed clients expect numeric peer IDs here, and the sender is not connected.
    assert_eq!(list(1)[0]["from"], json!([]));
    assert_eq!(list(2)[0]["hex"], json!(hex::encode(child.to_bytes())));
    assert_eq!(node.code("getorphantxs", json!([3])), -8);
    node.call("sendrawtransaction", json!([hex::encode(parent.to_bytes())]));
    let unconfirmed = || node.call("getrawmempool", json!([])).as_array().map(Vec::len);
    let begun = Instant::now();
    while unconfirmed() != Some(2) {
        assert!(begun.elapsed() < Duration::from_secs(60), "the orphan was not accepted");
    }
    assert_eq!(list(0), json!([]));
}
