//! Consistency of results during continuous reorgs.

use std::sync::atomic::{AtomicBool, Ordering};

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::COIN;
use serde_json::{Value, json};

use crate::tests::Node;

/// Two branches alternate as the active chain, as the longer one is repeatedly invalidated and
/// reconsidered:
///
/// ```text
/// 0 - 1 - 2 - 3 - 4
///       \ 2'- 3'
/// ```
///
/// Every result must be consistent with a single tip.
///
/// Covers scenario R10.
#[test]
fn results_are_consistent_with_one_tip_during_reorgs() {
    let node = Node::new();
    let first = node.chain.extend(1);
    let transfer = pay(1, &[coinbase_coin(&first[0])], &[(2, 49 * COIN)]);
    let mut side = vec![node.chain.block_on(first[0].hash(), vec![transfer.clone()], 7)];
    node.chain.submit(&side[0]).expect("a valid block");
    // A later timestamp than the other blocks, which are one second apart.
    side.push(node.chain.block_with(side[0].hash(), Vec::new(), 8, |block| {
        block.header.time += 10;
    }));
    let main = {
        let mut parent = first[0].hash();
        let mut blocks = Vec::new();
        for salt in 0..3 {
            let block = node.chain.block_on(parent, Vec::new(), 100 + salt);
            node.chain.submit(&block).expect("a valid block");
            parent = block.hash();
            blocks.push(block);
        }
        blocks
    };
    node.chain.submit(&side[1]).expect("a valid block");
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ends = Ends(&stop);
        let storm = scope.spawn(|| {
            let mut turns = 0;
            while !stop.load(Ordering::Relaxed) {
                let chain = node.chain.handle();
                chain.invalidate_block_blocking(main[0].hash()).expect("known block");
                chain.reconsider_block_blocking(main[0].hash()).expect("known block");
                turns += 1;
            }
            turns
        });
        for _ in 0..60 {
            for block in [&main[0], &side[0]] {
                check_block(&node.call("getblock", json!([block.hash(), 3])));
            }
            check_block(&node.call("getblockheader", json!([main[2].hash()])));
            check_chain_info(
                &node,
                &node.call("getblockchaininfo", json!([])),
                [&main[2].hash(), &side[1].hash()].map(|hash| json!(hash)),
            );
            for _ in 0..5 {
                check_mining_info(&node.call("getmininginfo", json!([])));
            }
            let coin = node.call("gettxout", json!([first[0].transactions[0].txid(), 0, false]));
            // The coin is unspent on one branch and spent on the other.
            if !coin.is_null() {
                assert_eq!(coin["confirmations"], json!(4), "{coin}");
                assert_eq!(coin["bestblock"], json!(main[2].hash()));
            }
            // A block whose undo data was just removed by a reorg is not a failure.
            assert_eq!(node.call("verifychain", json!([3, 0])), json!(true));
            let set = node.call("gettxoutsetinfo", json!([]));
            let height = set["height"].as_u64().expect("a height");
            // The side branch creates one extra coin and spends one.
            let coins = if height == 4 { 4 } else { 3 };
            assert_eq!(
                (&set["txouts"], &set["transactions"]),
                (&json!(coins), &json!(coins)),
                "{set}"
            );
        }
        stop.store(true, Ordering::Relaxed);
        assert!(storm.join().expect("no panic") > 5);
    });
}

/// Two branches that share no block take turns, and the longer one grows. Each reorg takes several
/// write batches, whose tips no answer may show.
///
/// Covers scenario R10.
#[test]
fn balances_are_right_for_one_tip_beside_blocks_and_reorgs() {
    let node = Node::new();
    let address = node.call("getnewaddress", json!([]));
    let mine = |count: u32| node.call("generatetoaddress", json!([count, address]));
    let long = json!([mine(95)[0]]);
    node.call("invalidateblock", long.clone());
    node.chain.extend(20);
    mine(70);
    let balance_at = |height: &Value| match height.as_u64().unwrap() {
        90 => 70.0 * 50.0,
        height @ 95..=107 => height as f64 * 50.0,
        other => panic!("no tip has the height {other}"),
    };
    let descriptor = format!("addr({})", address.as_str().unwrap());
    std::thread::scope(|scope| {
        let changes = scope.spawn(|| {
            for _ in 0..6 {
                node.call("reconsiderblock", long.clone());
                mine(2);
                node.call("invalidateblock", long.clone());
            }
        });
        let mut is_last = false;
        while !is_last {
            is_last = changes.is_finished();
            let scan = node.call("scantxoutset", json!(["start", [descriptor]]));
            assert_eq!(scan["total_amount"], balance_at(&scan["height"]));
            let wallet = node.call("getbalances", json!([]));
            assert_eq!(
                wallet["mine"]["trusted"],
                balance_at(&wallet["lastprocessedblock"]["height"])
            );
            let found = node.call("getaddressbalance", json!([address]));
            let count = &found["transactions"];
            assert_eq!(
                found["balance"],
                balance_at(&if *count == 70 { json!(90) } else { count.clone() })
            );
        }
    });
    assert!(node.chain.reader().rollback_count() > 13);
}

#[test]
fn payment_is_found_throughout_a_deep_rollback() {
    let node = Node::new();
    let blocks = node.chain.extend(300);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let last = node.chain.block_on(blocks[299].hash(), vec![tx.clone()], 0);
    node.chain.submit(&last).unwrap();
    std::thread::scope(|scope| {
        let rollback = scope.spawn(|| node.call("invalidateblock", json!([blocks[1].hash()])));
        let mut is_last = false;
        while !is_last {
            is_last = rollback.is_finished();
            assert_eq!(node.call("gettxout", json!([tx.txid(), 0]))["value"], 49.0);
        }
    });
}

/// Stops the reorg thread on drop, so that the scope can join it after a failed assertion.
struct Ends<'s>(&'s AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn check_block(block: &Value) {
    let confirmations = block["confirmations"].as_i64().expect("a number");
    let height = block["height"].as_i64().expect("a number");
    let has_next = block.get("nextblockhash").is_some();
    // The two tips are at heights 3 and 4.
    match confirmations {
        -1 => assert!(!has_next, "{block}"),
        1 => assert!(!has_next && (3..=4).contains(&height), "{block}"),
        more => assert!(has_next && (3..=4).contains(&(height + more - 1)), "{block}"),
    }
    if confirmations == -1
        && let Some(transactions) = block.get("tx").and_then(Value::as_array)
    {
        assert!(transactions.iter().all(|tx| tx.get("fee").is_none()), "{block}");
    }
}

fn check_chain_info(node: &Node, info: &Value, tips: [Value; 2]) {
    // The tip must be that of one of the two branches.
    let [long, short] = tips;
    match info["blocks"].as_u64() {
        Some(4) => assert_eq!(info["bestblockhash"], long),
        Some(3) => assert_eq!(info["bestblockhash"], short),
        other => panic!("{other:?}: {info}"),
    }
    let header = node.call("getblockheader", json!([info["bestblockhash"]]));
    for name in ["time", "mediantime", "chainwork", "bits", "difficulty"] {
        assert_eq!(info[name], header[name], "{name}");
    }
}

/// Each block has a work of two hashes: eight in four seconds, or six in thirteen.
fn check_mining_info(info: &Value) {
    let expected = match info["blocks"].as_u64() {
        Some(4) => 8.0 / 4.0,
        Some(3) => 6.0 / 13.0,
        other => panic!("{other:?}: {info}"),
    };
    let rate = info["networkhashps"].as_f64().expect("a number");
    assert!((rate / expected - 1.0).abs() < 1e-9, "{info}");
    let next = info["blocks"].as_u64().map(|height| height + 1);
    assert_eq!(info["next"]["height"].as_u64(), next);
}
