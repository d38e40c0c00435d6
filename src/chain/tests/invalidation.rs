//! Marking blocks invalid, manually or by validation, and reconsidering them.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::Index;
use quarry_core::consensus::CheckedBlock;
use quarry_core::primitives::OutPoint;

use super::activation::TipChange;
use super::connect::NewBlock;
use super::engine::{Engine, PendingWrite};
use super::*;
use crate::storage::Store;

/// B21: disconnecting blocks restores every database entry, and so does reconnecting them.
///
/// Covers scenario B21.
#[test]
fn invalidate_and_reconsider_restore_every_entry() {
    for depth in [1, 6, 100] {
        let mut chain = TestChain::new();
        let base = chain.extend(2);
        let before = active_state(&chain);
        let spend = pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)]);
        let first = chain.block_on(tip(&chain), vec![spend], 0);
        chain.submit(&first).unwrap();
        chain.extend(depth - 1);
        let after = active_state(&chain);
        chain.handle().invalidate_block_blocking(first.hash()).unwrap();
        assert_eq!(active_state(&chain), before, "depth {depth}");
        assert_eq!(chain.submit(&first), Err(SubmitError::KnownInvalid(first.hash())));
        chain.restart();
        assert_eq!(active_state(&chain), before);
        chain.handle().reconsider_block_blocking(first.hash()).unwrap();
        assert_eq!(active_state(&chain), after);
        assert_consistent(&chain);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Disconnecting inverts connecting for random transactions. Each is generated from a coin that
    /// selects the payer, a maximum input count and a payee.
    #[test]
    fn disconnect_inverts_connect_in_every_column_family(
        blocks in prop::collection::vec(prop::collection::vec((any::<Index>(), 1_usize..4, 1_u8..4), 0..6), 1..8),
        first in any::<Index>(),
    ) {
        let chain = TestChain::new();
        let mut coins: Vec<(u8, OutPoint, u64)> = Vec::new();
        let (mut hashes, mut states) = (Vec::new(), vec![active_state(&chain)]);
        for spends in blocks {
            let mut txs = Vec::new();
            for (payer, most, payee) in spends {
                if coins.is_empty() {
                    break;
                }
                let payer = coins[payer.index(coins.len())].0;
                let mut spent = Vec::new();
                coins.retain(|&(owner, coin, units)| {
                    let is_spent = owner == payer && spent.len() < most;
                    if is_spent {
                        spent.push((coin, units));
                    }
                    !is_spent
                });
                let (spent, units): (Vec<_>, Vec<u64>) = spent.into_iter().unzip();
                let units: u64 = units.iter().sum();
                let outputs = [(payee, units / 3), (payer, units - units / 3)];
                let tx = pay(payer, &spent, &outputs);
                let txid = tx.txid();
                coins.extend((0..).zip(outputs).map(|(vout, (owner, units))| (owner, OutPoint { txid, vout }, units)));
                txs.push(tx);
            }
            let block = chain.block_on(tip(&chain), txs, 0);
            chain.submit(&block).unwrap();
            coins.push((1, coinbase_coin(&block), 50 * COIN));
            hashes.push(block.hash());
            states.push(active_state(&chain));
        }
        let first = first.index(hashes.len());
        chain.handle().invalidate_block_blocking(hashes[first]).unwrap();
        prop_assert!(active_state(&chain) == states[first]);
        chain.handle().reconsider_block_blocking(hashes[first]).unwrap();
        prop_assert!(Some(&active_state(&chain)) == states.last());
    }
}

/// Reconsidering a block that failed to connect only makes the node validate and reject it again.
/// ```text
/// 0 ── a1 ── a2
///  └── b1 ── b2 ── b3 (coinbase overpays)
/// ```
#[test]
fn reconsidered_invalid_block_is_rejected_again() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(2);
    let b = branch(&chain, genesis, 2, 1);
    let b3 = chain.block_with(b[1].hash(), Vec::new(), 1, |block| {
        block.transactions[0].outputs[0].value = UncheckedAmount(51 * COIN);
    });
    for block in &b {
        chain.submit(block).unwrap();
    }
    assert!(chain.submit(&b3).is_err());
    for marked in [b3.hash(), b[0].hash()] {
        if marked != b3.hash() {
            chain.handle().invalidate_block_blocking(marked).unwrap();
        }
        chain.handle().reconsider_block_blocking(marked).unwrap();
        assert_eq!(tip(&chain), a[1].hash());
        chain.restart();
        assert_eq!(tip(&chain), a[1].hash());
        assert_eq!(chain.submit(&b3), Err(SubmitError::KnownInvalid(b3.hash())));
        let best = chain.reader().best_header().hash;
        assert!(chain.reader().missing_blocks_towards(&best, 9).is_empty());
        assert_consistent(&chain);
    }
}

/// A block is invalidated while its parent's body is missing. After the body arrives and the block
/// is reconsidered, it must become a tip candidate.
/// ```text
/// 0 ── a1 ── a2
///  └── b1 (body arrives late) ── b2 (invalidated meanwhile) ── b3
/// ```
#[test]
fn block_invalidated_before_parent_body_arrives_can_be_reconsidered() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    chain.extend(2);
    let mut parent = genesis;
    let b: Vec<Block> = (0..3)
        .map(|_| {
            let block = chain.block_on(parent, Vec::new(), 1);
            let headers = vec![block.header];
            chain.handle().submit_headers_blocking(headers).unwrap();
            parent = block.hash();
            block
        })
        .collect();
    chain.submit(&b[1]).unwrap();
    chain.submit(&b[2]).unwrap();
    chain.handle().invalidate_block_blocking(b[1].hash()).unwrap();
    chain.submit(&b[0]).unwrap();
    chain.handle().reconsider_block_blocking(b[1].hash()).unwrap();
    assert_eq!(tip(&chain), b[2].hash());
    chain.restart();
    assert_eq!(tip(&chain), b[2].hash());
    assert_consistent(&chain);
}

/// The node crashes after marking b2 invalid but before writing b1's body, which triggered the
/// validation. Reconsidering b2 must not select a chain with a missing body.
/// ```text
/// 0 ── b1 (body arrives last) ── b2 (coinbase overpays)
/// ```
#[test]
fn crash_after_invalidation_leaves_no_candidate_with_missing_body() {
    let source = TestChain::new();
    let b1 = branch(&source, tip(&source), 1, 1).remove(0);
    let b2 = source.block_with(b1.hash(), Vec::new(), 1, |block| {
        block.transactions[0].outputs[0].value = UncheckedAmount(51 * COIN);
    });
    let spec = source.reader().spec();
    let now = u64::from(b2.header.time);
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
        Engine::open(store, Arc::clone(spec), EventLog::default(), false).unwrap()
    };
    let received = |block: &Block| PreparedBlock::received(Arc::new(block.clone()));
    let mut engine = open();
    let headers = [b1.header, b2.header];
    engine.accept_headers(&headers, now).unwrap();
    engine.accept_block(received(&b2), now).unwrap();
    let changed = engine.shared().block_index_mut().body_stored(&b1.hash(), 1);
    let checked = CheckedBlock::trusted(Arc::new(b1.clone()), b1.hash());
    let pending = PendingWrite {
        seen: None,
        block: Some(NewBlock { block: checked, hints: None }),
        raw: b1.to_bytes(),
        changed,
        expects_more: false,
    };
    engine.step(&mut TipChange::new(Some(&pending))).unwrap();
    assert!(engine.shared().block_index().is_invalid(&b2.hash()));
    drop(engine);

    let mut engine = open();
    engine.reconsider(&b2.hash()).unwrap();
    assert_eq!(engine.stats.height, 0, "the body of b1 is not stored");
    let accepted = engine.accept_block(received(&b1), now);
    assert_eq!(accepted, Ok(BlockAccepted::NewTip { height: 1 }));
    assert!(engine.shared().block_index().is_invalid(&b2.hash()));
}
