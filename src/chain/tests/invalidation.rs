//! Marking blocks invalid, manually or by validation, and reconsidering them.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::Index;

use super::activation::Change;
use super::engine::{Engine, Pending};
use super::*;
use crate::consensus::CheckedBlock;
use crate::primitives::OutPoint;
use crate::storage::Store;

/// B21: disconnecting blocks restores every database entry, and so does reconnecting them.
#[test]
fn b21_invalidating_and_reconsidering_restores_every_row() {
    for depth in [1, 6, 100] {
        let mut chain = TestChain::new();
        let base = chain.extend(2);
        let before = active_state(&chain);
        let payment = pay(1, &[coinbase_coin(&base[0])], &[(2, 50 * COIN)]);
        let first = chain.block_on(tip(&chain), vec![payment], 0);
        chain.submit(&first).unwrap();
        chain.extend(depth - 1);
        let after = active_state(&chain);
        chain
            .handle()
            .invalidate_block_blocking(first.hash())
            .unwrap();
        assert_eq!(active_state(&chain), before, "depth {depth}");
        assert_eq!(
            chain.submit(&first),
            Err(SubmitError::KnownInvalid(first.hash()))
        );
        chain.restart();
        assert_eq!(active_state(&chain), before);
        chain
            .handle()
            .reconsider_block_blocking(first.hash())
            .unwrap();
        assert_eq!(active_state(&chain), after);
        assert_sound(&chain);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Disconnecting inverts connecting for random transactions. Each is generated from a coin that
    /// selects the payer, a maximum input count and a payee.
    #[test]
    fn taking_blocks_back_undoes_them_on_every_column(
        blocks in prop::collection::vec(prop::collection::vec((any::<Index>(), 1_usize..4, 1_u8..4), 0..6), 1..8),
        first in any::<Index>(),
    ) {
        let chain = TestChain::new();
        let mut coins: Vec<(u8, OutPoint, u64)> = Vec::new();
        let (mut hashes, mut states) = (Vec::new(), vec![active_state(&chain)]);
        for payments in blocks {
            let mut txs = Vec::new();
            for (payer, most, payee) in payments {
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
fn reconsidering_a_truly_invalid_block_judges_it_again() {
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
        assert_sound(&chain);
    }
}

/// A block is invalidated while its parent's body is missing. After the body arrives and the block
/// is reconsidered, it must become a tip candidate.
/// ```text
/// 0 ── a1 ── a2
///  └── b1 (body arrives late) ── b2 (invalidated meanwhile) ── b3
/// ```
#[test]
fn a_mark_that_outlasts_a_missing_body_can_be_taken_back() {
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
    chain
        .handle()
        .invalidate_block_blocking(b[1].hash())
        .unwrap();
    chain.submit(&b[0]).unwrap();
    chain
        .handle()
        .reconsider_block_blocking(b[1].hash())
        .unwrap();
    assert_eq!(tip(&chain), b[2].hash());
    chain.restart();
    assert_eq!(tip(&chain), b[2].hash());
    assert_sound(&chain);
}

/// The node crashes after marking b2 invalid but before writing b1's body, which triggered the
/// validation. Reconsidering b2 must not select a chain with a missing body.
/// ```text
/// 0 ── b1 (body arrives last) ── b2 (coinbase overpays)
/// ```
#[test]
fn a_kill_between_a_mark_and_the_body_below_it_leaves_no_chain_with_a_hole() {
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
        Engine::open(store, Arc::clone(spec), EventLog::default(), false, now).unwrap()
    };
    let received = |block: &Block| PreparedBlock::received(Arc::new(block.clone()));
    let mut engine = open();
    let headers = [b1.header, b2.header];
    engine.accept_headers(&headers, now).unwrap();
    engine.accept_block(received(&b2), now).unwrap();
    let changed = engine.shared().tree_mut().body_stored(&b1.hash(), 1);
    let checked = CheckedBlock::trusted(Arc::new(b1.clone()), b1.hash());
    let pending = Pending {
        block: Some(checked),
        raw: b1.to_bytes(),
        changed,
        followed: false,
    };
    engine.step(&mut Change::new(Some(&pending)), now).unwrap();
    assert!(engine.shared().tree().is_bad(&b2.hash()));
    drop(engine);

    let mut engine = open();
    engine.reconsider(&b2.hash(), now).unwrap();
    assert_eq!(engine.stats.height, 0, "the body of b1 is not stored");
    let taken = engine.accept_block(received(&b1), now);
    assert_eq!(taken, Ok(BlockAccepted::NewTip { height: 1 }));
    assert!(engine.shared().tree().is_bad(&b2.hash()));
}
