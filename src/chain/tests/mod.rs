//! Tests of the chain engine.

mod archive;
mod blocks;
mod corruption_check;
mod disk;
mod events;
mod headers;
mod hints;
mod ibd;
mod invalidation;
mod proposals;
mod recovery;
mod reorgs;
mod spending;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use quarry_core::consensus::{ChainSpec, RuleError};
use quarry_core::primitives::{
    Amount, Block, BlockHash, COIN, Decode, Encode, Txid, UncheckedAmount,
};

use super::testing::{TestChain, coinbase_coin, key_hash, pay, solve};
use super::*;
use crate::events::{ChainEvent, Event, EventLog, EventReader, Published};

/// All database entries that depend only on the active chain.
fn active_state(chain: &TestChain) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let mut entries = chain.reader().store().dump();
    entries.retain(|(column, key, _)| !is_of_any_branch(column, key));
    entries
}

/// Whether an entry holds a block or a header, or says where the block index finds headers.
fn is_of_any_branch(column: &str, key: &[u8]) -> bool {
    let is_list = column == "meta" && key.starts_with(b"H");
    matches!(column, "headers" | "bodies") || is_list || is_of_archive(column, key)
}

/// Whether an entry depends on when blocks were archived. The tests in `archive` check those.
fn is_of_archive(column: &str, key: &[u8]) -> bool {
    column == "meta" && matches!(key, [b'A' | b'B', ..] | b"archived" | b"archived-sides")
}

fn tip(chain: &TestChain) -> BlockHash {
    chain.reader().tip().hash
}

fn assert_consistent(chain: &TestChain) {
    let audit = chain.reader().audit(&mut |_| {}).unwrap();
    assert!(audit.is_consistent(), "{audit:?}");
    let reader = chain.reader();
    let height = reader.tip().height;
    let hashes = (0..=height).filter_map(|height| reader.hash_at(height));
    let counts = hashes.map(|hash| reader.header_info(&hash).unwrap().tx_count.unwrap());
    let count: u64 = counts.map(u64::from).sum();
    assert_eq!(reader.transactions_up_to(height), count);
}

/// Asserts that paging through an address's history, newest first, yields the full history in
/// reverse.
fn assert_pages_are_the_history(chain: &TestChain) {
    for number in 1..=3 {
        let owner = key_hash(number);
        let mut history = chain.reader().address_history(&owner, 0).unwrap();
        history.reverse();
        assert_eq!(chain.reader().history_len(&owner).unwrap(), history.len());
        assert_eq!(chain.reader().has_history(&owner).unwrap(), !history.is_empty());
        let (mut found, mut before) = (Vec::new(), None);
        loop {
            let page = chain.reader().history_before(&owner, before, 2).unwrap();
            let Some((height, index, _)) = page.last() else {
                break;
            };
            before = Some((*height, *index));
            found.extend(page);
        }
        assert_eq!(found, history);
        let coins = chain.reader().address_coins(&owner).unwrap();
        let sum = coins.iter().map(|(_, coin)| u128::from(coin.value.units())).sum();
        assert_eq!(chain.reader().address_sum(&owner).unwrap(), (coins.len(), sum));
    }
}

/// Builds `len` empty blocks on `parent` and submits only their headers.
fn branch(chain: &TestChain, mut parent: BlockHash, len: u32, salt: u32) -> Vec<Block> {
    (0..len)
        .map(|_| {
            let block = chain.block_on(parent, Vec::new(), salt);
            chain.handle().submit_headers_blocking(vec![block.header]).unwrap();
            parent = block.hash();
            block
        })
        .collect()
}

/// ```text
/// 0 ── a1 ── a2            active
///  └── b1 ── b2 ── b3      more work, received later
/// ```
#[test]
fn a_heavier_branch_wins_and_equal_work_does_not() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(2);
    let b = branch(&chain, genesis, 3, 1);
    assert_eq!(chain.submit(&b[0]), Ok(BlockAccepted::SideBranch { height: 1 }));
    assert_eq!(chain.submit(&b[1]), Ok(BlockAccepted::SideBranch { height: 2 }));
    assert_eq!(tip(&chain), a[1].hash(), "on equal work, the first received chain stays active");
    let mut events = chain.handle().subscribe();
    assert_eq!(chain.submit(&b[2]), Ok(BlockAccepted::NewTip { height: 3 }));
    assert_eq!(tip(&chain), b[2].hash());
    assert_consistent(&chain);
    let mut names = Vec::new();
    while let Some(Ok(Published { event, .. })) = events.try_next() {
        names.push(match &*event {
            Event::Chain(ChainEvent::Disconnected { height, .. }) => format!("-{height}"),
            Event::Chain(ChainEvent::Connected { height, .. }) => format!("+{height}"),
            Event::Chain(ChainEvent::Reorg { fork, disconnected, connected, .. }) => {
                assert_eq!(*fork, genesis);
                format!("reorg {disconnected}/{connected}")
            }
            Event::Chain(ChainEvent::TipChanged { height, .. }) => format!("tip {height}"),
            Event::BlockSeen(seen) => format!("seen {}", seen.height),
            other => format!("{other:?}"),
        });
    }
    assert_eq!(names, ["seen 3", "-2", "-1", "+1", "+2", "+3", "reorg 2/3", "tip 3"]);
}

/// The state after a reorg equals that of a node that only ever saw the winning branch.
#[test]
fn state_depends_on_the_active_chain_alone() {
    let chain = TestChain::new();
    let base = chain.extend(3);
    let fork = tip(&chain);
    let coin = coinbase_coin(&base[0]);
    // Both branches confirm the same transaction, at different heights.
    let spend = pay(1, &[coin], &[(2, 10 * COIN), (1, 40 * COIN)]);
    let a1 = chain.block_on(fork, vec![spend.clone()], 1);
    chain.submit(&a1).unwrap();
    let spent_again = pay(
        2,
        &[quarry_core::primitives::OutPoint { txid: spend.txid(), vout: 0 }],
        &[(3, 10 * COIN)],
    );
    let a2 = chain.block_on(a1.hash(), vec![spent_again.clone()], 1);
    chain.submit(&a2).unwrap();

    let b = branch(&chain, fork, 1, 2);
    let b2 = chain.block_on(b[0].hash(), vec![spend.clone(), spent_again.clone()], 2);
    chain.handle().submit_headers_blocking(vec![b2.header]).unwrap();
    let b3 = chain.block_on(b2.hash(), Vec::new(), 2);
    // The bodies arrive in reverse order. The branch is not connected until it is complete.
    chain.handle().submit_headers_blocking(vec![b3.header]).unwrap();
    let towards = |hash| chain.reader().missing_blocks_towards(&hash, 9);
    assert_eq!(
        towards(chain.reader().best_header().hash),
        [(4, b[0].hash()), (5, b2.hash()), (6, b3.hash())]
    );
    assert_eq!(towards(b2.hash()), [(4, b[0].hash()), (5, b2.hash())]);
    assert!(towards(a2.hash()).is_empty(), "all bodies of this branch are stored");
    // `check_header` does not store the header.
    let next = chain.block_on(b3.hash(), Vec::new(), 3).header;
    assert_eq!(chain.handle().check_header(&next), Ok(()));
    assert_eq!(chain.reader().header_info(&next.hash()), None);
    chain.submit(&b3).unwrap();
    chain.submit(&b2).unwrap();
    assert_eq!(tip(&chain), a2.hash());
    assert_eq!(chain.submit(&b[0]), Ok(BlockAccepted::NewTip { height: 4 }));
    assert_eq!(tip(&chain), b3.hash());
    assert!(towards(b3.hash()).is_empty());

    let straight = TestChain::new();
    for block in base.iter().chain(&b).chain([&b2, &b3]) {
        straight.submit(block).unwrap();
    }
    assert_eq!(active_state(&chain), active_state(&straight));
    assert_consistent(&chain);
    let found = chain.reader().transaction(&spend.txid()).unwrap().unwrap();
    assert_eq!((found.block, found.height, found.index), (b2.hash(), 5, 1));
    let history = chain.reader().address_history(&key_hash(3), 5).unwrap();
    assert_eq!(history, [(5, 2, spent_again.txid())]);
    let later = chain.reader().address_history(&key_hash(3), 6).unwrap();
    assert!(later.is_empty());
    assert_pages_are_the_history(&chain);
}

/// B19: the last block of a branch with more work is invalid.
/// ```text
/// 0 ── a1 ── a2 ── a3
///  └── b1 ── b2 ── b3 ── b4 (coinbase overpays)
/// ```
///
/// Covers scenario B19.
#[test]
fn a_heavier_invalid_branch_changes_nothing() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(3);
    let b = branch(&chain, genesis, 3, 1);
    let b4 = chain.block_with(b[2].hash(), Vec::new(), 1, |block| {
        block.transactions[0].outputs[0].value = UncheckedAmount(51 * COIN);
    });
    for block in &b {
        chain.submit(block).unwrap();
    }
    let before = active_state(&chain);
    let rejected = chain.submit(&b4).unwrap_err();
    assert!(
        matches!(rejected, SubmitError::Invalid(RuleError::CoinbaseAmount { .. })),
        "{rejected}"
    );
    assert_eq!(tip(&chain), a[2].hash());
    assert_eq!(active_state(&chain), before);
    // B20: resubmit the invalid block, then submit a child of it.
    assert_eq!(chain.submit(&b4), Err(SubmitError::KnownInvalid(b4.hash())));
    let mut child = chain.block_on(b4.hash(), Vec::new(), 1);
    solve(&mut child.header);
    assert_eq!(chain.submit(&child), Err(SubmitError::InvalidParent(b4.hash())));
    assert_consistent(&chain);
}

/// B1: a mutated block does not get its hash marked invalid, so the genuine body is accepted
/// afterwards.
///
/// Covers scenario B1.
#[test]
fn mutated_body_does_not_invalidate_block_hash() {
    let chain = TestChain::new();
    let base = chain.extend(4);
    let coin = |index: usize| coinbase_coin(&base[index]);
    let spends = vec![pay(1, &[coin(0)], &[(2, 50 * COIN)]), pay(1, &[coin(1)], &[(2, 50 * COIN)])];
    let valid = chain.block_on(tip(&chain), spends, 0);
    let mut repeated = valid.clone();
    repeated.transactions.push(valid.transactions[2].clone());
    assert_eq!(chain.submit(&repeated), Err(SubmitError::Mutated(RuleError::MerkleTreeMutated)));
    let mut other = valid.clone();
    other.transactions.truncate(1);
    assert!(matches!(
        chain.submit(&other),
        Err(SubmitError::Mutated(RuleError::MerkleRootMismatch { .. }))
    ));
    assert_eq!(chain.submit(&valid), Ok(BlockAccepted::NewTip { height: 5 }));
}

/// H3: a block with a future timestamp is rejected, then accepted once the clock catches up.
///
/// Covers scenario H3.
#[test]
fn future_block_is_accepted_later() {
    let chain = TestChain::new();
    let limit = chain.clock.load(Ordering::Relaxed) + 7200;
    let block = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
        block.header.time = u32::try_from(limit + 1).unwrap();
    });
    assert_eq!(chain.submit(&block), Err(SubmitError::Future { time: block.header.time, limit }));
    chain.clock.fetch_add(1, Ordering::Relaxed);
    assert_eq!(chain.submit(&block), Ok(BlockAccepted::NewTip { height: 1 }));
}

#[test]
fn block_with_unknown_parent_is_rejected_and_not_stored() {
    let chain = TestChain::new();
    let other = TestChain::new();
    let blocks = other.extend(2);
    let parent = blocks[0].hash();
    assert_eq!(chain.submit(&blocks[1]), Err(SubmitError::UnknownParent(parent)));
    assert_eq!(chain.reader().header_count(), 1);
}

/// B2, B3, B10, B12 and the contextual rules: each block violates one rule and leaves the state
/// unchanged.
#[test]
fn rule_violations_report_their_reason_and_change_nothing() {
    let chain = TestChain::new();
    let base = chain.extend(3);
    let fork = tip(&chain);
    let coin = coinbase_coin(&base[0]);
    let before = active_state(&chain);
    let unknown = quarry_core::primitives::OutPoint { txid: Txid::from_bytes([9; 32]), vout: 0 };
    let mut overspend = pay(1, &[coin], &[(2, 50 * COIN), (2, 1)]);
    quarry_core::keys::sign_input(&mut overspend, 0, &testing::key(1));
    let mut unsigned = pay(1, &[coin], &[(2, 50 * COIN)]);
    unsigned.outputs[0].value = UncheckedAmount(49 * COIN);
    let mut too_much = pay(1, &[coin], &[(2, COIN)]);
    too_much.outputs[0].value = UncheckedAmount(u64::MAX);
    let mut locked = pay(1, &[coin], &[(2, COIN)]);
    (locked.lock_time, locked.inputs[0].sequence) = (1000, 0);
    let parent_and_child = {
        let parent = pay(1, &[coin], &[(2, 50 * COIN)]);
        let child = pay(
            2,
            &[quarry_core::primitives::OutPoint { txid: parent.txid(), vout: 0 }],
            &[(3, 50 * COIN)],
        );
        (parent, child)
    };
    let cases: Vec<(&str, Vec<quarry_core::primitives::Transaction>)> = vec![
        ("bad-txns-inputs-duplicate", vec![pay(1, &[coin, coin], &[(2, 100 * COIN)])]),
        ("bad-txns-inputs-missingorspent", vec![pay(1, &[unknown], &[(2, COIN)])]),
        (
            "bad-txns-inputs-missingorspent",
            vec![pay(1, &[coin], &[(2, COIN)]), pay(1, &[coin], &[(3, COIN)])],
        ),
        (
            "bad-txns-inputs-missingorspent",
            vec![parent_and_child.1.clone(), parent_and_child.0.clone()],
        ),
        ("bad-txns-in-belowout", vec![overspend]),
        ("bad-txns-vout-negative", vec![too_much]),
        ("bad-txns-nonfinal", vec![locked]),
        ("mandatory-script-verify-flag-failed", vec![unsigned]),
        ("mandatory-script-verify-flag-failed", vec![pay(2, &[coin], &[(2, COIN)])]),
    ];
    for (salt, (reason, transactions)) in (100..).zip(cases) {
        let block = chain.block_on(fork, transactions, salt);
        let rejected = chain.submit(&block).unwrap_err();
        assert_eq!(rejected.reject_reason(), reason, "{rejected}");
        assert_eq!(active_state(&chain), before);
    }
    // B11: a transaction may spend an earlier one in the same block.
    let (parent, child) = parent_and_child;
    let block = chain.block_on(fork, vec![parent, child], 200);
    assert_eq!(chain.submit(&block), Ok(BlockAccepted::NewTip { height: 4 }));
    assert_consistent(&chain);
}

/// Covers scenario B9.
#[test]
fn immature_coinbase_spend_is_rejected() {
    let spec = ChainSpec { name: "mature".into(), coinbase_maturity: 3, ..ChainSpec::regtest() };
    let chain = TestChain::with_spec(spec);
    let base = chain.extend(2);
    let spend = pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)]);
    let early = chain.block_on(tip(&chain), vec![spend.clone()], 0);
    let rejected = chain.submit(&early).unwrap_err();
    assert!(matches!(
        rejected,
        SubmitError::Invalid(RuleError::ImmatureCoinbase { depth: 2, maturity: 3, .. })
    ));
    chain.extend(1);
    let ripe = chain.block_on(tip(&chain), vec![spend], 0);
    assert_eq!(chain.submit(&ripe), Ok(BlockAccepted::NewTip { height: 4 }));
}

/// After the headers, bodies in any order lead to the same state.
#[test]
fn body_arrival_order_does_not_affect_state() {
    let source = TestChain::new();
    let genesis = tip(&source);
    source.extend(2);
    let long = branch(&source, genesis, 5, 7);
    let mut states = BTreeMap::new();
    for rotation in 0..5 {
        let chain = TestChain::new();
        chain
            .handle()
            .submit_headers_blocking(long.iter().map(|block| block.header).collect())
            .unwrap();
        for at in 0..5 {
            chain.submit(&long[(at * 2 + rotation) % 5]).unwrap();
        }
        assert_eq!(tip(&chain), long[4].hash());
        states.insert(rotation, active_state(&chain));
    }
    assert!(states.values().all(|state| *state == states[&0]));
}

#[test]
fn chain_tips_report_branch_length_and_status() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(3);
    let b = branch(&chain, genesis, 1, 1);
    chain.submit(&b[0]).unwrap();
    let headers_only = branch(&chain, a[0].hash(), 1, 2);
    let ahead = branch(&chain, a[1].hash(), 5, 3);
    let beside = branch(&chain, ahead[1].hash(), 1, 4);
    let tips = chain.reader().tips();
    let status = |hash: BlockHash| {
        tips.iter().find(|tip| tip.hash == hash).map(|tip| (tip.branch_len, tip.status))
    };
    assert_eq!(tips.len(), 5);
    assert_eq!(status(ahead[4].hash()), Some((5, TipStatus::HeadersOnly)));
    assert_eq!(status(beside[0].hash()), Some((3, TipStatus::HeadersOnly)));
    assert_eq!(status(a[2].hash()), Some((0, TipStatus::Active)));
    assert_eq!(status(b[0].hash()), Some((1, TipStatus::ValidHeaders)));
    assert_eq!(status(headers_only[0].hash()), Some((1, TipStatus::HeadersOnly)));
}
