//! `reorg` on a chain that retargets, and whose blocks take real work.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quarry_chain::testing::key_hash;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHeader, PubkeyHash, Txid};
use quarry_miner::{GuestMining, Regtest, RegtestError, ReorgChanges, ReorgOptions};
use serde_json::{Value, json};

use crate::tests::Node;

/// The test key that gets the rewards of the new branch.
const PAYEE: u8 = 9;

fn start(guest: Option<GuestMining>) -> Node {
    let dev = ChainSpec::dev();
    let spec = ChainSpec {
        name: "unit".into(),
        coinbase_maturity: 1,
        retarget: dev.retarget,
        target_spacing: dev.target_spacing,
        ..ChainSpec::regtest()
    };
    Node::with_miner(spec, guest)
}

/// A node whose wallet has mined so quickly that the difficulty is far above its limit.
fn mined() -> Node {
    let node = start(None);
    node.call("generatetoaddress", json!([100, node.call("getnewaddress", json!([]))]));
    node
}

/// Mines a block after each of these numbers of seconds.
fn mine_after(node: &Node, delays: &[u64]) {
    for delay in delays {
        node.chain.clock.fetch_add(*delay, Ordering::Relaxed);
        node.call("generatetoaddress", json!([1, node.context.address(key_hash(7))]));
    }
}

fn header(node: &Node, block: &Value) -> BlockHeader {
    let hash = block["hash"].as_str().unwrap().parse().unwrap();
    node.chain.reader().header_info(&hash).unwrap().header
}

fn pay(node: &Node) -> Txid {
    let txid = node.call("sendtoaddress", json!([node.context.address(key_hash(3)), 2]));
    txid.as_str().unwrap().parse().unwrap()
}

fn balance(node: &Node, key: u8) -> u128 {
    node.chain.reader().address_sum(&key_hash(key)).unwrap().1
}

fn tools(node: &Node) -> Regtest {
    node.context.miner.as_ref().unwrap().regtest(&node.context.chain, &node.context.mempool)
}

fn options(depth: u32, cancel: &AtomicBool) -> ReorgOptions<'_> {
    let deadline = Instant::now() + Duration::from_secs(60);
    ReorgOptions { depth: Some(depth), payout: key_hash(PAYEE), deadline, cancel }
}

#[test]
fn new_blocks_keep_timestamps_and_bits_and_barely_raise_the_difficulty() {
    let node = mined();
    // The last two solve times raise the difficulty as much as any can.
    mine_after(&node, &[30, 3, 140, 12, 7, 0]);
    let old_difficulty = node.call("getdifficulty", json!([])).as_f64().unwrap();
    let address = node.context.address(key_hash(PAYEE));
    let result = node.call("reorg", json!({ "depth": 6, "address": address }));

    let [old, new] = ["disconnected", "connected"].map(|key| result[key].as_array().unwrap());
    assert_eq!((old.len(), new.len()), (6, 7));
    for (old, new) in old.iter().rev().zip(new) {
        let [old, new] = [old, new].map(|block| header(&node, block));
        assert_ne!(old.hash(), new.hash());
        assert_eq!((old.time, old.bits), (new.time, new.bits));
    }
    let next = node.call("getmininginfo", json!([]))["next"]["difficulty"].as_f64().unwrap();
    assert!((1.1..=1.15).contains(&(next / old_difficulty)), "{next} after {old_difficulty}");
    let subsidy = node.context.spec().subsidy_at(101).units();
    assert_eq!([7, PAYEE].map(|key| balance(&node, key)), [0, u128::from(7 * subsidy)]);
}

#[test]
fn unconfirmed_payment_is_double_spent_without_replacing_a_block() {
    let node = mined();
    let payment = pay(&node);
    let address = node.context.address(key_hash(PAYEE));
    let result = node.call("reorg", json!({ "double_spend": [payment], "address": address }));
    assert_eq!((&result["disconnected"], &result["fork"]["height"]), (&json!([]), &json!(100)));
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    assert_eq!(node.call("gettransaction", json!([payment]))["confirmations"], -1);
}

#[test]
fn depth_that_replaces_the_reward_of_the_payment_is_explained() {
    let node = mined();
    let params = json!([100, [], [pay(&node)], [], node.context.address(key_hash(PAYEE))]);
    node.assert_fails("reorg", params, -8, "descends from a block reward that this depth replaces");
}

#[test]
fn reorg_overtakes_blocks_that_are_found_meanwhile() {
    let node = mined();
    let payment = pay(&node);
    // The reorg looks up keys after it has fixed its fork point. These blocks confirm the payment.
    let has_raced = Cell::new(false);
    let keys = |hash: &PubkeyHash| {
        if !has_raced.replace(true) {
            mine_after(&node, &[25, 4, 9]);
            node.chain.clock.fetch_add(5, Ordering::Relaxed);
            assert_ne!(balance(&node, 3), 0);
        }
        let wallet = node.context.wallet.select(None).unwrap();
        wallet.with_keys(|wallet| wallet.secret_key_for(hash)).unwrap().unwrap()
    };
    let changes = ReorgChanges { double_spend: vec![payment], ..ReorgChanges::default() };
    let reorg = tools(&node).reorg(options(2, &AtomicBool::new(false)), &changes, &keys).unwrap();

    assert_eq!((reorg.disconnected.len(), reorg.connected.len()), (5, 6));
    let reader = node.chain.reader();
    for (old, new) in reorg.disconnected.iter().rev().zip(&reorg.connected) {
        let [old, new] = [old, new].map(|block| reader.header_info(&block.hash).unwrap().header);
        assert_eq!((old.time, old.bits), (new.time, new.bits));
    }
    assert_eq!((reader.tip().hash, balance(&node, 3)), (reorg.connected[5].hash, 0));
}

#[test]
fn concurrent_reorgs_run_one_after_the_other() {
    let node = mined();
    let params = json!({ "depth": 4, "address": node.context.address(key_hash(PAYEE)) });
    let mut forks = std::thread::scope(|scope| {
        let calls = [(); 2].map(|()| scope.spawn(|| node.call("reorg", params.clone())));
        calls.map(|call| call.join().unwrap()["fork"]["height"].as_u64().unwrap())
    });
    forks.sort_unstable();
    assert_eq!((forks, node.chain.reader().tip().height), ([96, 97], 102));
}

#[test]
fn reorg_that_is_cancelled_or_out_of_time_keeps_the_old_branch() {
    let node = mined();
    let tip = node.chain.reader().tip();
    let reorg = |options| tools(&node).reorg(options, &ReorgChanges::default(), &|_| None);
    let [running, cancelled] = [false, true].map(AtomicBool::new);
    assert!(matches!(reorg(options(3, &cancelled)), Err(RegtestError::Cancelled)));
    let late = ReorgOptions { deadline: Instant::now(), ..options(3, &running) };
    assert!(matches!(reorg(late), Err(RegtestError::TimedOut { mined: 0, needed: 4 })));
    assert_eq!(node.chain.reader().tip(), tip);
}

#[test]
fn reorg_needs_an_address_and_is_not_for_guests() {
    start(None).assert_fails("reorg", json!([1]), -8, "address is required");
    for guest in [GuestMining::Off, GuestMining::Share, GuestMining::Rate] {
        let node = start(Some(guest));
        let params = json!({ "address": node.context.address(key_hash(PAYEE)) });
        node.assert_fails("reorg", params, -1, "A guest of a paced network");
    }
}
