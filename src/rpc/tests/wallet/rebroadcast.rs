//! When the wallet submits its inactive transactions again. No background task runs here, so the
//! wallet sees all events since its previous sync at once.

use std::fs;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use crate::tests::Node;

use super::spending::text;

const EXTERNAL: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// A node at height 3 whose wallet has one coin, from block 1.
fn funded() -> Node {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    node.chain.extend(2);
    node
}

fn send(node: &Node, options: Value) -> Value {
    let params = json!({ "outputs": { EXTERNAL: 1 }, "options": options });
    node.wallet_call("", "send", params)["txid"].take()
}

/// Runs one pass of the background task, between two periodic rebroadcasts.
fn sync(node: &Node) -> bool {
    let context = &node.context;
    context.wallet.sync(&context.wallet_context(), false)
}

#[track_caller]
fn assert_mempool(node: &Node, expected: &[&Value]) {
    let found = node.call("getrawmempool", json!([]));
    let found = found.as_array().expect("array");
    let is_same = found.len() == expected.len() && expected.iter().all(|it| found.contains(it));
    assert!(is_same, "expected {expected:?}, found {found:?}");
}

#[test]
fn payments_return_when_their_lock_time_passes_after_invalidateblock() {
    for syncs_in_between in [false, true] {
        let node = funded();
        let parent = send(&node, json!({ "locktime": 3 }));
        // The child spends the change, and is final throughout.
        let child = send(&node, json!({ "locktime": 0 }));
        assert!(sync(&node));
        let tip = node.call("getbestblockhash", json!([]));
        node.call("invalidateblock", json!([tip]));
        assert!(!syncs_in_between || sync(&node));
        assert_mempool(&node, &[]);
        node.call("generatetoaddress", json!([1, EXTERNAL]));
        assert!(sync(&node));
        assert_mempool(&node, &[&parent, &child]);
    }
}

#[test]
fn payment_is_broadcast_when_its_relative_lock_time_passes() {
    let node = funded();
    let coin = node.wallet_call("", "listunspent", json!([]))[0].take();
    let inputs = json!([{ "txid": coin["txid"], "vout": 0, "sequence": 5 }]);
    let txid = send(&node, json!({ "inputs": inputs }));
    for _ in 0..2 {
        assert!(sync(&node));
        assert_mempool(&node, &[]);
        node.chain.extend(1);
    }
    assert!(sync(&node));
    assert_mempool(&node, &[&txid]);
}

#[test]
fn expired_payment_waits_for_the_periodic_rebroadcast() {
    let node = funded();
    let txid = send(&node, json!({}));
    node.chain.clock.fetch_add(337 * 3600, Ordering::Relaxed);
    for _ in 0..2 {
        node.chain.extend(1);
        assert_mempool(&node, &[]);
        assert!(sync(&node));
        assert_mempool(&node, &[]);
    }
    let context = &node.context;
    assert!(context.wallet.sync(&context.wallet_context(), true));
    assert_mempool(&node, &[&txid]);
}

#[test]
fn failed_sync_is_reported_and_the_next_one_broadcasts() {
    let node = funded();
    let txid = send(&node, json!({ "locktime": 4 }));
    let path = node.dir.path().join("wallet.json");
    let content = fs::read(&path).expect("the file exists");
    fs::write(&path, "{").expect("writable file");
    node.chain.extend(1);
    assert!(!sync(&node));
    assert_mempool(&node, &[]);
    fs::write(&path, content).expect("writable file");
    assert!(sync(&node));
    assert_mempool(&node, &[&txid]);
}

#[test]
fn spend_of_a_reward_that_was_orphaned_between_two_syncs_stays_abandoned() {
    let node = funded();
    let txid = send(&node, json!({}));
    let block = node.call("getblockhash", json!([1]));
    node.call("invalidateblock", json!([block]));
    assert_mempool(&node, &[]);
    node.call("reconsiderblock", json!([block]));
    let context = &node.context;
    assert!(context.wallet.sync(&context.wallet_context(), true));
    assert_mempool(&node, &[]);
    let known = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!(known["details"][0]["abandoned"], true);
    let balance = node.wallet_call("", "getbalance", json!([]));
    assert_eq!(text(&balance), "50.00000000");
}
