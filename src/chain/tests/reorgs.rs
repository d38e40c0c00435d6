//! Failure scenarios B19 to B23: reorgs, tie-breaking and validation cost.

use std::sync::Arc;

use quarry_core::consensus::{ChainSpec, RuleError};
use quarry_core::primitives::{OutPoint, Transaction, UncheckedAmount};
use quarry_core::util::limits::sized;

use super::activation::TipChange;
use super::engine::{Engine, PendingWrite};
use super::*;
use crate::storage::Store;

/// Builds `len` blocks on `parent` and submits their headers. Each contains the transaction that
/// `spend` derives from the previous block.
fn paying_branch(
    chain: &TestChain,
    parent: BlockHash,
    len: u32,
    salt: u32,
    spend: impl Fn(&Block) -> Option<Transaction>,
) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    for _ in 0..len {
        let on = blocks.last().map_or(parent, Block::hash);
        let spends = blocks.last().and_then(&spend).into_iter().collect();
        let block = chain.block_on(on, spends, salt);
        chain.handle().submit_headers_blocking(vec![block.header]).unwrap();
        blocks.push(block);
    }
    blocks
}

/// B19: a branch with more work has an invalid block in the middle.
/// ```text
/// 0 ── a1 ── a2
///  └── b1 ── b2 (coinbase overpays) ── b3 ── b4
/// ```
///
/// Covers scenario B19.
#[test]
fn invalid_block_inside_heavier_branch_changes_nothing() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(2);
    let b1 = branch(&chain, genesis, 1, 1).remove(0);
    let b2 = chain.block_with(b1.hash(), Vec::new(), 1, |block| {
        block.transactions[0].outputs[0].value = UncheckedAmount(51 * COIN);
    });
    chain.handle().submit_headers_blocking(vec![b2.header]).unwrap();
    let rest = branch(&chain, b2.hash(), 2, 1);
    let (before, stats) = (active_state(&chain), chain.reader().coin_stats().unwrap());
    // Submit in reverse order, so that the whole branch is validated at once.
    for block in rest.iter().rev().chain([&b2]) {
        chain.submit(block).unwrap();
        assert_eq!(tip(&chain), a[1].hash());
    }
    chain.submit(&b1).unwrap();
    assert_eq!(tip(&chain), a[1].hash(), "b1 alone has less work");
    assert_eq!(active_state(&chain), before);
    assert_eq!(chain.reader().coin_stats().unwrap(), stats);
    let invalid = |hash| chain.reader().header_info(&hash).unwrap().is_invalid;
    assert!(!invalid(b1.hash()) && invalid(b2.hash()) && invalid(rest[1].hash()));
    assert_eq!(chain.submit(&b2), Err(SubmitError::KnownInvalid(b2.hash())));
    chain.restart();
    assert_eq!(active_state(&chain), before);
    assert_consistent(&chain);
}

/// B20: a resubmitted invalid block and its child are rejected from the block index, without
/// database access.
///
/// Covers scenario B20.
#[test]
fn invalid_block_is_not_revalidated() {
    let mut chain = TestChain::new();
    let base = chain.extend(1);
    let bad = chain.block_with(base[0].hash(), Vec::new(), 0, |block| {
        block.transactions[0].outputs[0].value = UncheckedAmount(51 * COIN);
    });
    assert!(matches!(
        chain.submit(&bad),
        Err(SubmitError::Invalid(RuleError::CoinbaseAmount { .. }))
    ));
    let child = chain.block_on(bad.hash(), Vec::new(), 0);
    for _ in 0..2 {
        let dump = chain.reader().store().dump();
        let headers = chain.reader().header_count();
        for _ in 0..50 {
            let again = chain.submit(&bad);
            assert_eq!(again, Err(SubmitError::KnownInvalid(bad.hash())));
            let parent = chain.submit(&child);
            assert_eq!(parent, Err(SubmitError::InvalidParent(bad.hash())));
        }
        assert_eq!(chain.reader().store().dump(), dump);
        assert_eq!(chain.reader().header_count(), headers);
        chain.restart();
    }
}

/// B21: reorgs between branches whose blocks contain transactions.
/// ```text
/// 0 ── 1 ── a1 … an          active
///       └── b1 … bn ── b(n+1)
/// ```
///
/// Covers scenario B21.
#[test]
fn reorg_of_any_depth_yields_state_of_winning_branch() {
    for depth in [1, 6, 100, 1_088].into_iter().take(sized(3, 4)) {
        let mut chain = TestChain::new();
        let base = chain.extend(1);
        let onward = |to: u8| {
            move |block: &Block| {
                let coin = coinbase_coin(block);
                Some(pay(1, &[coin], &[(to, COIN / 1_000)]))
            }
        };
        let a = paying_branch(&chain, base[0].hash(), depth, 1, onward(2));
        for block in &a {
            chain.submit(block).unwrap();
        }
        let old = active_state(&chain);
        let b = paying_branch(&chain, base[0].hash(), depth + 1, 2, onward(3));
        let (last, rest) = b.split_last().unwrap();
        for block in rest {
            chain.submit(block).unwrap();
        }
        assert_eq!(active_state(&chain), old, "equal work changes nothing");
        assert_eq!(chain.submit(last), Ok(BlockAccepted::NewTip { height: depth + 2 }));
        let straight = TestChain::new();
        for block in base.iter().chain(&b) {
            straight.submit(block).unwrap();
        }
        let new = active_state(&chain);
        assert_eq!(new, active_state(&straight), "depth {depth}");
        chain.handle().invalidate_block_blocking(b[0].hash()).unwrap();
        assert_eq!(active_state(&chain), old, "the reverse reorg restores the state");
        chain.restart();
        assert_eq!(active_state(&chain), old);
        assert_consistent(&chain);
    }
}

/// Summarizes the pending events: `-3` for a block disconnected at height 3, `+3` for one
/// connected.
fn published_events(events: &mut EventReader) -> Vec<String> {
    let events = std::iter::from_fn(|| events.try_next());
    let names = events.filter_map(|event| match &*event.unwrap().event {
        Event::Chain(ChainEvent::Disconnected { height, .. }) => Some(format!("-{height}")),
        Event::Chain(ChainEvent::Connected { height, .. }) => Some(format!("+{height}")),
        Event::Chain(ChainEvent::Reorg { disconnected, connected, .. }) => {
            Some(format!("reorg {disconnected}/{connected}"))
        }
        Event::Chain(ChainEvent::TipChanged { height, .. }) => Some(format!("tip {height}")),
        _ => None,
    });
    names.collect()
}

fn reorg_events(
    down: std::ops::RangeInclusive<u32>,
    up: std::ops::RangeInclusive<u32>,
) -> Vec<String> {
    let down = down.rev().map(|height| format!("-{height}"));
    down.chain(up.map(|height| format!("+{height}"))).collect()
}

/// B21: a deep reorg is written in several batches but published as one reorg.
/// ```text
/// 0 ── a1 … a100
///  └── b1 … b100 ── b101
/// ```
///
/// Covers scenario B21.
#[test]
fn multi_batch_reorg_is_published_as_one() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    chain.extend(100);
    let b = branch(&chain, genesis, 101, 1);
    for block in &b[..100] {
        chain.submit(block).unwrap();
    }
    let mut events = chain.handle().subscribe();
    let changes_before = chain.reader().tip_change_count();
    chain.submit(&b[100]).unwrap();
    assert!(chain.reader().tip_change_count() > changes_before + 2, "expected several batches");
    let mut expected = reorg_events(1..=100, 1..=101);
    expected.extend(["reorg 100/101".to_owned(), "tip 101".to_owned()]);
    assert_eq!(published_events(&mut events), expected);
    assert_consistent(&chain);
}

#[test]
fn view_keeps_its_answers_through_blocks_and_a_reorg_of_archived_blocks() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(20);
    let b = branch(&chain, genesis, 40, 1);
    let answers = |reader: &ChainReader| {
        let of_block = |block: &Block| {
            let is_active = reader.header_info(&block.hash()).unwrap().in_active_chain;
            let found = reader.transaction(&block.transactions[0].txid()).unwrap();
            (is_active, found, reader.undo(&block.hash()).unwrap())
        };
        let of_height =
            |at| (reader.hash_at(at), reader.median_time_at(at), reader.transactions_up_to(at));
        let (stats, coins) = reader.all_coins().unwrap();
        (
            (reader.tip(), stats, coins.count()),
            a.iter().chain(&b).map(of_block).collect::<Vec<_>>(),
            (0..42).map(of_height).collect::<Vec<_>>(),
            reader.address_coins(&key_hash(1)).unwrap(),
            reader.address_history(&key_hash(1), 0).unwrap(),
            reader.headers_after(&[], &BlockHash::ZERO, 99),
        )
    };
    let (view, before) = (chain.reader().view(), answers(chain.reader()));
    chain.extend(2);
    for block in &b {
        chain.submit(block).unwrap();
        assert_eq!(answers(&view), before);
        assert_eq!(answers(&chain.reader().view()), answers(chain.reader()));
    }
    assert_eq!(tip(&chain), b[39].hash());
}

/// S1: a reorg, such as after a network partition, can outlast the shutdown, so it is deferred to
/// the next startup.
/// ```text
/// 0 ── a1 ── a2 ── a3                a3 arrives during shutdown and becomes the tip
///  └── b1 ── b2 ── b3 ── b4          b4 is stored, and activated at the next startup
/// ```
///
/// Covers scenario S1.
#[test]
fn shutdown_defers_reorg_to_next_startup() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    chain.extend(2);
    let b = branch(&chain, genesis, 4, 1);
    for block in &b[..2] {
        chain.submit(block).unwrap();
    }
    chain.handle().begin_shutdown();
    let a3 = chain.extend(1);
    assert_eq!(tip(&chain), a3[0].hash());
    for block in &b[2..] {
        let height = chain.reader().header_info(&block.hash()).unwrap().height;
        assert_eq!(chain.submit(block), Ok(BlockAccepted::SideBranch { height }));
    }
    assert_eq!(tip(&chain), a3[0].hash());
    chain.restart();
    assert_eq!(tip(&chain), b[3].hash());
    assert_consistent(&chain);
}

/// B19, B21: the last block of a long branch is invalid, after batches were already committed.
/// Readers may have seen those blocks as the tip, so their events must be published. Otherwise the
/// mempool could keep transactions that spend their outputs.
/// ```text
/// 0 ── a1 … a100
///  └── b1 … b100 ── b101 (coinbase overpays)
/// ```
///
/// Covers scenario B21.
#[test]
fn partly_committed_reorg_to_invalid_branch_is_reverted() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(100);
    let b = branch(&chain, genesis, 100, 1);
    for block in &b {
        chain.submit(block).unwrap();
    }
    let before = active_state(&chain);
    assert_eq!(chain.reader().rollback_count(), 0, "the chain has only grown");
    let bad = chain.block_with(b[99].hash(), Vec::new(), 1, |block| {
        block.transactions[0].outputs[0].value = UncheckedAmount(51 * COIN);
    });
    let mut events = chain.handle().subscribe();
    let rejected = chain.submit(&bad);
    assert!(matches!(rejected, Err(SubmitError::Invalid(RuleError::CoinbaseAmount { .. }))));
    assert_eq!(tip(&chain), a[99].hash());
    assert!(chain.reader().rollback_count() > 1, "blocks were disconnected in between");
    let published = published_events(&mut events);
    let turned_at = published.iter().find_map(|name| name.strip_prefix("tip "));
    let turned_at: u32 = turned_at.unwrap().parse().unwrap();
    assert!((1..=100).contains(&turned_at), "{published:?}");
    let mut expected = reorg_events(1..=100, 1..=turned_at);
    expected.push(format!("reorg 100/{turned_at}"));
    expected.push(format!("tip {turned_at}"));
    expected.extend(reorg_events(1..=turned_at, 1..=100));
    expected.push(format!("reorg {turned_at}/100"));
    expected.push("tip 100".to_owned());
    assert_eq!(published, expected);
    assert_eq!(active_state(&chain), before);
    chain.restart();
    assert_eq!(active_state(&chain), before);
    assert_consistent(&chain);
}

/// B21: after a crash between two batches, startup continues to the best chain. The invalid flag
/// and the resulting reorg take effect together or not at all.
/// ```text
/// 0 ── a1 (invalidated) … a200
///  └── b1 … b100
/// ```
///
/// Covers scenario B21.
#[test]
fn crash_between_batches_recovers_old_or_new_chain() {
    let source = TestChain::new();
    let genesis = tip(&source);
    let a = source.extend(200);
    let b = branch(&source, genesis, 100, 1);
    let spec = source.reader().spec();
    let now = u64::from(a[199].header.time);
    let (mut on_old_chain, mut on_new_chain) = (0, 0);
    for steps in 0.. {
        let dir = tempfile::tempdir().unwrap();
        let open = || {
            let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
            Engine::open(store, Arc::clone(spec), EventLog::default(), false).unwrap()
        };
        let mut engine = open();
        for block in a.iter().chain(&b) {
            let block = PreparedBlock::received(Arc::new(block.clone()));
            engine.accept_block(block, now).unwrap();
        }
        let marked = a[0].hash();
        engine.shared().block_index_mut().mark_invalid(&marked);
        let pending = PendingWrite::of_records(vec![marked]);
        let mut change = TipChange::new(Some(&pending));
        let is_over = (0..steps).any(|_| !engine.step(&mut change).unwrap());
        drop(engine);
        let engine = open();
        let is_marked = engine.shared().block_index().is_invalid(&marked);
        let end = if is_marked { &b[99] } else { &a[199] };
        assert_eq!(engine.stats.tip, end.hash(), "after {steps} batches");
        (on_old_chain, on_new_chain) = if is_marked {
            (on_old_chain, on_new_chain + 1)
        } else {
            (on_old_chain + 1, on_new_chain)
        };
        let reader = ChainReader::new(Arc::clone(engine.shared()));
        assert!(reader.audit(&mut |_| {}).unwrap().is_consistent());
        if is_over {
            break;
        }
    }
    assert!(
        on_old_chain > 2 && on_new_chain > 2,
        "{on_old_chain} on the old chain, {on_new_chain} on the new"
    );
}

/// B22: on equal work, the branch whose bodies were complete first wins, regardless of header order
/// and restarts.
/// ```text
/// 0 ── a1 ── a2
///  └── b1 ── b2
/// ```
///
/// Covers scenario B22.
#[test]
fn first_complete_branch_wins_tie() {
    let source = TestChain::new();
    let genesis = tip(&source);
    let a = branch(&source, genesis, 2, 1);
    let b = branch(&source, genesis, 2, 2);
    // Each case is an order of bodies and the expected winner.
    let orders: [([&Block; 4], &Block); 4] = [
        ([&a[0], &a[1], &b[0], &b[1]], &a[1]),
        ([&b[0], &b[1], &a[0], &a[1]], &b[1]),
        ([&a[0], &b[0], &b[1], &a[1]], &b[1]),
        ([&a[1], &b[0], &b[1], &a[0]], &b[1]),
    ];
    for (order, winner) in &orders {
        for headers_first in [false, true] {
            for restart_after in (0..=4).step_by(sized(3, 1)) {
                let mut chain = TestChain::new();
                if headers_first {
                    for branch in [&b, &a] {
                        let headers = branch.iter().map(|block| block.header).collect();
                        chain.handle().submit_headers_blocking(headers).unwrap();
                    }
                }
                for (index, block) in order.iter().enumerate() {
                    if restart_after == index {
                        chain.restart();
                    }
                    // A block with an unknown parent is rejected, so send the parent's header
                    // first.
                    if !headers_first {
                        let parent = if a.contains(block) { &a[0] } else { &b[0] };
                        let headers = vec![parent.header, block.header];
                        let _ = chain.handle().submit_headers_blocking(headers);
                    }
                    chain.submit(block).unwrap();
                }
                chain.restart();
                assert_eq!(tip(&chain), winner.hash());
                assert_consistent(&chain);
            }
        }
    }
}

/// B22: `preciousblock` moves a block to the front and keeps the order of the others.
/// ```text
/// 0 ── a      received in this order
///  ├── b
///  └── c
/// ```
///
/// Covers scenario B22.
#[test]
fn precious_block_wins_tie_and_others_keep_their_order() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    let [a, b, c] = [1, 2, 3].map(|salt| {
        let block = branch(&chain, genesis, 1, salt).remove(0);
        chain.submit(&block).unwrap();
        block.hash()
    });
    assert_eq!(tip(&chain), a);
    chain.handle().prefer_block_blocking(c).unwrap();
    chain.restart();
    for best in [c, a, b] {
        assert_eq!(tip(&chain), best);
        chain.handle().invalidate_block_blocking(best).unwrap();
    }
    assert_eq!(tip(&chain), genesis);
}

/// B22: among header chains of equal work, the active chain stays the best, also after a restart.
/// ```text
/// 0 ── a1 ── a2      active
///  └── h1 ── h2      headers only, several of these
/// ```
///
/// Covers scenario B22.
#[test]
fn active_chain_is_best_header_chain_on_equal_work() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    chain.extend(2);
    for salt in 1..=8 {
        branch(&chain, genesis, 2, salt);
    }
    for _ in 0..2 {
        assert_eq!(chain.reader().best_header().hash, tip(&chain));
        chain.restart();
    }
}

/// Covers scenario B23.
#[test]
fn large_blocks_of_inputs_or_chained_transactions_connect() {
    connect_large_blocks(665, 515);
}

/// Each block has 1 MB.
#[test]
#[ignore = "`make test-long` runs it"]
fn full_blocks_of_inputs_or_chained_transactions_connect_long_variant() {
    connect_large_blocks(6_650, 5_150);
}

/// The timings are only printed; `consensus` tests that the cost is linear.
fn connect_large_blocks(inputs: u32, chained: u32) {
    let spec = ChainSpec { name: "unit".into(), coinbase_maturity: 1, ..ChainSpec::regtest() };
    let timed = |name: &str, chain: &TestChain, block: &Block| {
        let begin = std::time::Instant::now();
        let result = chain.submit(block);
        let size = block.encoded_len();
        println!("{name}: {size} bytes in {:?}", begin.elapsed());
        assert!(matches!(result, Ok(BlockAccepted::NewTip { .. })));
    };
    let chain = TestChain::with_spec(spec);
    let funds = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
        let coinbase = &mut block.transactions[0];
        let mut output = coinbase.outputs[0].clone();
        output.value = UncheckedAmount(COIN / 1_000);
        coinbase.outputs = vec![output; 2 * inputs as usize];
    });
    chain.submit(&funds).unwrap();
    let txid = funds.transactions[0].txid();
    let coins = |range: std::ops::Range<u32>| -> Vec<OutPoint> {
        range.map(|vout| OutPoint { txid, vout }).collect()
    };
    let one = pay(1, &coins(0..inputs), &[(2, COIN / 10)]);
    let block = chain.block_on(tip(&chain), vec![one], 0);
    timed("one transaction with all inputs", &chain, &block);

    let many: Vec<Transaction> = coins(inputs..2 * inputs)
        .chunks(100)
        .map(|coins| pay(1, coins, &[(2, COIN / 100)]))
        .collect();
    let block = chain.block_on(tip(&chain), many, 0);
    timed("transactions with 100 inputs", &chain, &block);

    let mut coin = coinbase_coin(&chain.extend(1)[0]);
    let family: Vec<Transaction> = (0..chained)
        .map(|_| {
            let tx = pay(1, &[coin], &[(1, COIN)]);
            coin = OutPoint { txid: tx.txid(), vout: 0 };
            tx
        })
        .collect();
    let block = chain.block_on(tip(&chain), family, 0);
    timed("chained transactions", &chain, &block);
    assert_consistent(&chain);
}
