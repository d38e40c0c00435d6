//! Block submission, miner control and the mock clock.

use std::sync::atomic::Ordering;

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::{COIN, Encode, OutPoint};
use quarry_mempool::TxSource;
use serde_json::{Value, json};

use crate::tests::Node;

fn hex(value: &impl Encode) -> String {
    hex::encode(value.to_bytes())
}

#[test]
fn submitted_blocks_and_headers_may_have_trailing_bytes() {
    let node = Node::new();
    let block = node.chain.block_on(node.chain.reader().tip().hash, Vec::new(), 0);
    let padded = hex(&block) + "00ff";
    let proposal = json!([{ "mode": "proposal", "data": padded }]);
    assert_eq!(node.call("getblocktemplate", proposal), Value::Null);
    assert_eq!(node.call("submitheader", json!([padded])), Value::Null);
    assert_eq!(node.call("submitblock", json!([padded])), Value::Null);
    assert_eq!(node.chain.reader().tip().hash, block.hash());
    assert_eq!(node.code("submitheader", json!([padded[..158]])), -22);
}

#[test]
fn submitblock_ignores_the_parameters_of_bip22() {
    let node = Node::new();
    for parameters in [json!({}), json!({ "workid": "7" }), json!("text")] {
        let tip = node.chain.reader().tip().hash;
        let block = node.chain.block_on(tip, Vec::new(), 0);
        let result = node.call("submitblock", json!([hex(&block), parameters]));
        assert_eq!(result, Value::Null);
        assert_eq!(node.chain.reader().tip().hash, block.hash());
    }
}

#[test]
fn rejected_blocks_and_headers_name_the_reason_of_bitcoin_core() {
    let node = Node::new();
    let tip = node.chain.extend(1)[0].hash();
    let empty = node.chain.block_with(tip, Vec::new(), 0, |block| block.transactions.clear());
    let proposal = json!([{ "mode": "proposal", "data": hex(&empty) }]);
    assert_eq!(node.call("getblocktemplate", proposal), "bad-blk-length");
    assert_eq!(node.call("submitblock", json!([hex(&empty)])), "bad-blk-length");
    for (block, reason) in [
        (node.chain.block_on(empty.hash(), Vec::new(), 0), "bad-prevblk"),
        (node.chain.block_with(tip, Vec::new(), 0, |block| block.header.time = 1), "time-too-old"),
        (
            node.chain.block_with(tip, Vec::new(), 0, |block| block.header.time = u32::MAX),
            "time-too-new",
        ),
    ] {
        let error = &node.request("submitheader", json!([hex(&block.header)]))["error"];
        assert_eq!(error["code"], -25);
        assert!(error["message"].as_str().unwrap().starts_with(reason), "{error}");
    }
}

#[test]
fn mining_info_describes_the_last_template() {
    let node = Node::new();
    let tx = pay(1, &[coinbase_coin(&node.chain.extend(2)[0])], &[(2, 50 * COIN)]);
    assert_eq!(node.call("getmininginfo", json!([])).get("currentblocktx"), None);
    node.call("sendrawtransaction", json!([hex(&tx)]));
    node.call("getblocktemplate", json!([]));
    let info = node.call("getmininginfo", json!([]));
    assert_eq!(info["currentblocktx"], 1);
    assert_eq!(info["currentblockweight"], 8000 + 4 * tx.encoded_len());
}

#[test]
fn local_transaction_is_unbroadcast_until_it_is_sent_to_a_peer() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let [own, relayed] = [0, 1].map(|at| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 50 * COIN)]));
    let mempool = &node.context.mempool;
    node.call("sendrawtransaction", json!([hex(&own)]));
    mempool.submit_blocking(relayed, TxSource::Peer("peer".into())).unwrap();
    let state = || {
        json!([
            node.call("getmempoolinfo", json!([]))["unbroadcastcount"],
            node.call("getmempoolentry", json!([own.txid()]))["unbroadcast"],
        ])
    };
    assert_eq!(state(), json!([1, true]));
    mempool.mark_broadcast([own.txid()]);
    assert_eq!(state(), json!([0, false]));
}

#[test]
fn accepting_a_transaction_expires_old_ones() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let [old, new] = [0, 1].map(|at| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 50 * COIN)]));
    let child = pay(2, &[OutPoint { txid: old.txid(), vout: 0 }], &[(3, 50 * COIN)]);
    node.call("sendrawtransaction", json!([hex(&old)]));
    node.chain.clock.fetch_add(336 * 3600, Ordering::Relaxed);
    node.call("sendrawtransaction", json!([hex(&child)]));
    assert_eq!(node.call("getmempoolinfo", json!([]))["size"], 2);
    node.chain.clock.fetch_add(1, Ordering::Relaxed);
    node.call("sendrawtransaction", json!([hex(&new)]));
    assert_eq!(node.call("getrawmempool", json!([])), json!([new.txid()]));
}

#[test]
fn no_block_is_dated_before_the_mock_time() {
    let node = Node::new();
    let now = node.chain.clock.load(Ordering::Relaxed);
    node.call("setmocktime", json!([now]));
    let address = node.call("getnewaddress", json!([]));
    let hashes = node.call("generatetoaddress", json!([30, address]));
    assert_eq!(node.call("getblockheader", json!([hashes[0]]))["time"], now);
}

#[test]
fn hash_rate_is_set_paused_and_removed() {
    let node = Node::regtest();
    for (rate, target) in [
        (json!("1.5M"), Some(1.5e6)),
        (json!(0.5), Some(0.5)),
        (json!(0), Some(0.0)),
        (Value::Null, None),
    ] {
        node.call("sethashrate", json!([rate]));
        let status = node.wallet_call("", "getminingstatus", json!([]));
        assert_eq!(status["target_hashrate"].as_f64(), target);
        assert_eq!(status["keeps_rate"], true);
    }
    for params in [json!([]), json!([-1]), json!(["fast"])] {
        assert_eq!(node.code("sethashrate", params), -8);
    }
    assert_eq!(Node::new().code("sethashrate", json!([5])), -1);
}

#[test]
fn mockscheduler_advances_the_unlock_timer() {
    let node = Node::new();
    node.call("encryptwallet", json!(["secret"]));
    node.call("walletpassphrase", json!(["secret", 5000]));
    let is_locked = || node.call("getwalletinfo", json!([]))["unlocked_until"] == 0;
    node.call("mockscheduler", json!([3600]));
    assert!(!is_locked());
    node.call("mockscheduler", json!([1400]));
    assert!(is_locked());
    for seconds in [0, -1, 3601] {
        assert_eq!(node.code("mockscheduler", json!([seconds])), -1);
    }
}
