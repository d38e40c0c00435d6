//! `generateblock` and `generatetoaddress`, after Bitcoin Core's `rpc_generate.py`.

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::{Block, COIN, Decode, Encode, OutPoint, Transaction};
use serde_json::{Value, json};

use crate::tests::Node;

fn hex(tx: &Transaction) -> Value {
    json!(hex::encode(tx.to_bytes()))
}

/// The error code and message of a call that must fail.
fn error_of(node: &Node, method: &str, params: Value) -> (i64, String) {
    let response = node.request(method, params);
    let error = &response["error"];
    let message = error["message"].as_str().unwrap_or_default().to_owned();
    (error["code"].as_i64().unwrap_or_default(), message)
}

#[test]
fn a_block_is_generated_with_the_given_transactions() {
    let node = Node::new();
    let blocks = node.chain.extend(4);
    let address = node.call("getnewaddress", json!([]));
    let transfer = |at: usize| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 50 * COIN)]);
    let (unconfirmed, other, raw) = (transfer(0), transfer(1), transfer(2));
    let txids = [&unconfirmed, &other].map(|tx| node.call("sendrawtransaction", json!([hex(tx)])));

    // With `submit=false` the chain is unchanged, and the block can be submitted later.
    let made = node.call("generateblock", json!([address, [], false]));
    assert_eq!(node.call("getblockcount", json!([])), json!(4));
    assert_eq!(node.call("submitblock", json!([made["hex"]])), Value::Null);
    assert_eq!(node.call("getbestblockhash", json!([])), made["hash"]);

    // One transaction by hex and one by txid. The other mempool transaction is left out.
    let params = json!({ "output": address, "transactions": [hex(&raw), txids[0]] });
    let made = node.call("generateblock", params);
    assert_eq!(made.get("hex"), None);
    let block = node.call("getblock", json!([made["hash"], 2]));
    assert_eq!(block["height"], json!(6));
    let ids: Vec<_> = (1..3).map(|at| block["tx"][at]["txid"].clone()).collect();
    assert_eq!(ids, [json!(raw.txid()), txids[0].clone()]);
    let coinbase = &block["tx"][0]["vout"][0];
    assert_eq!(coinbase["value"].to_string(), "50.00000000");
    assert_eq!(coinbase["scriptPubKey"]["address"], address);
    assert_eq!(node.call("getrawmempool", json!([])), json!([txids[1]]));
}

#[test]
fn invalid_generateblock_is_rejected_without_effect() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let address = node.call("getnewaddress", json!([]));
    let parent = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 50 * COIN)]);
    let child = pay(2, &[OutPoint { txid: parent.txid(), vout: 0 }], &[(3, 50 * COIN)]);
    let txid = node.call("sendrawtransaction", json!([hex(&parent)]));
    let missing = "00".repeat(32);
    let long = "zz".repeat(100_000);
    for (transactions, code, expected) in [
        (
            json!([hex(&child), txid]),
            -25,
            "TestBlockValidity failed: bad-txns-inputs-missingorspent, ".to_owned(),
        ),
        (json!([txid, txid]), -25, "TestBlockValidity failed: ".to_owned()),
        (json!([missing]), -5, format!("Transaction {missing} not in mempool.")),
        (
            json!(["0000"]),
            -22,
            "Transaction decode failed for 0000. Make sure the tx has at least one input.".into(),
        ),
        (json!([long]), -22, "Transaction decode failed for zz".into()),
        (json!([5]), -3, "transactions: 5 is not a string".into()),
        (json!("00"), -3, "not of expected type array".into()),
    ] {
        for submit in [true, false] {
            let params = json!([address, transactions, submit]);
            let (found, message) = error_of(&node, "generateblock", params);
            assert_eq!(found, code, "{message}");
            assert!(message.contains(&expected), "{message}");
            assert!(message.len() < 500);
        }
    }
    let bad = error_of(&node, "generateblock", json!(["1234", []]));
    assert_eq!(bad.0, -5, "{}", bad.1);
    assert_eq!(node.code("generateblock", json!([address])), -1);
    assert_eq!(node.call("getblockcount", json!([])), json!(3));
    assert_eq!(node.call("getrawmempool", json!([])), json!([txid]));
    // In topological order the same transactions form a valid block.
    let params = json!([address, [txid, hex(&child)], false]);
    let made = node.call("generateblock", params);
    let bytes = hex::decode(made["hex"].as_str().expect("string")).expect("hex");
    let block = Block::from_bytes(&bytes).expect("a block");
    assert_eq!(block.transactions[1..], [parent, child]);
}

#[test]
fn blocks_can_be_generated_concurrently() {
    let node = Node::new();
    let address = node.call("getnewaddress", json!([]));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..10 {
                    node.call("generateblock", json!([address, []]));
                    node.call("generatetoaddress", json!([2, address]));
                }
            });
        }
    });
    // A `generateblock` block may lose a race and go stale, but `generatetoaddress` always adds
    // two.
    let height = node.call("getblockcount", json!([])).as_u64().expect("a number");
    assert!((80..=120).contains(&height), "{height}");
}

#[test]
fn one_call_generates_a_thousand_blocks() {
    let node = Node::new();
    let address = node.call("getnewaddress", json!([]));
    let hashes = node.call("generatetoaddress", json!([1000, address]));
    let hashes = hashes.as_array().expect("array");
    assert_eq!(hashes.len(), 1000);
    for (index, height) in [(0, 1), (499, 500), (999, 1000)] {
        let found = node.call("getblockhash", json!([height]));
        assert_eq!(found, hashes[index]);
    }
    let info = node.call("getmininginfo", json!([]));
    assert_eq!(info["blocks"], json!(1000));
    assert_eq!(info["miner"], node.call("getminingstatus", json!([])));
    assert_eq!(info["miner"]["expected_seconds"], Value::Null);
    assert_eq!(node.call("generatetoaddress", json!([0, address])), json!([]));
}
