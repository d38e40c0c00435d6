//! Tests of building the index in batches, without the task and the server.

use std::sync::Arc;

use itertools::Itertools;
use quarry_chain::ChainReader;
use quarry_chain::storage::{AddressTotals, IndexStore};
use quarry_chain::testing::{TestChain, coinbase_coin, key_hash, pay};
use quarry_core::primitives::{BlockHash, COIN};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::builder::index_branch;
use super::{Branch, Index};

/// Returns an empty index in memory.
fn new_store(chain: &TestChain) -> Arc<IndexStore> {
    Arc::new(IndexStore::open(None, &chain.reader().spec().chain_id()).unwrap())
}

/// Indexes the chain of `view`, and returns the branch with the heights that it had to read.
fn build(store: &Arc<IndexStore>, view: ChainReader) -> (Branch, Vec<u32>) {
    let branch = Branch::new(Arc::clone(store), view);
    let mut heights = Vec::new();
    let record = |height| {
        heights.push(height);
        true
    };
    assert!(index_branch(&branch, record).unwrap());
    (branch, heights)
}

/// Returns the heights at which a batch ended, in ascending order.
fn batch_ends(store: &IndexStore) -> Vec<u32> {
    store.batch_ends(u32::MAX).map(|end| end.unwrap().height).sorted().collect()
}

/// The totals of key 1 in a chain of `height` empty blocks.
fn mined(height: u32) -> AddressTotals {
    AddressTotals {
        funded_txo_count: height.into(),
        funded_txo_sum: u128::from(height) * u128::from(50 * COIN),
        tx_count: height.into(),
        ..AddressTotals::default()
    }
}

/// Mines `count` empty blocks on `parent` that differ from those of `TestChain::extend`.
fn fork(chain: &TestChain, mut parent: BlockHash, count: u32) {
    for _ in 0..count {
        let block = chain.block_on(parent, Vec::new(), 9);
        chain.submit(&block).unwrap();
        parent = block.hash();
    }
}

#[test]
fn totals_are_exact_at_every_tip_within_a_batch() {
    let chain = TestChain::new();
    let mut tips = Vec::new();
    let mut previous = chain.extend(1).remove(0);
    for _ in 0..40 {
        let tx = pay(1, &[coinbase_coin(&previous)], &[(1, 20 * COIN), (1, 30 * COIN)]);
        previous = chain.block_on(previous.hash(), vec![tx], 0);
        chain.submit(&previous).unwrap();
        tips.push(chain.reader().view());
    }
    let store = new_store(&chain);
    let (branch, _) = build(&store, chain.reader().view());
    assert!(batch_ends(&store).len() < 20, "{:?}", batch_ends(&store));

    for (payments, view) in (1_u64..).zip(tips) {
        let expected = AddressTotals {
            funded_txo_count: 1 + 3 * payments,
            funded_txo_sum: u128::from((1 + 2 * payments) * 50 * COIN),
            spent_txo_count: payments,
            spent_txo_sum: u128::from(payments * 50 * COIN),
            tx_count: 1 + 2 * payments,
        };
        let earlier = branch.at(view).unwrap().expect("an ancestor is indexed");
        assert_eq!(earlier.totals(&key_hash(1)).unwrap(), expected);
    }
}

#[test]
fn reorg_repeats_no_more_blocks_than_it_disconnects() {
    for depth in [1, 2, 5, 17] {
        let chain = TestChain::new();
        let blocks = chain.extend(40);
        let store = new_store(&chain);
        let (before, _) = build(&store, chain.reader().view());
        fork(&chain, blocks[39 - depth as usize].hash(), depth + 1);
        assert!(before.at(chain.reader().view()).unwrap().is_none());

        let (after, heights) = build(&store, chain.reader().view());
        let repeated = heights.iter().filter(|height| **height <= 40 - depth).count();
        assert!(repeated <= depth as usize, "{depth}: {heights:?}");
        assert_eq!(after.totals(&key_hash(1)).unwrap(), mined(41));
        // A request that started before the reorg still reads its own chain.
        let old = after.at(before.reader).unwrap().expect("the old tip is indexed");
        assert_eq!(old.totals(&key_hash(1)).unwrap(), mined(40));
        let txid = blocks[39].transactions[0].txid();
        assert_eq!(old.position(&txid).unwrap().map(|position| position.height), Some(40));
        assert_eq!(after.position(&txid).unwrap(), None);
    }
}

#[test]
fn overlapping_batches_count_no_transaction_twice() {
    let chain = TestChain::new();
    let mut tips = Vec::new();
    for _ in 0..30 {
        chain.extend(1);
        tips.push(chain.reader().view());
    }
    let store = new_store(&chain);
    for height in [5, 3, 20, 7, 30, 11, 4, 12, 29] {
        let (branch, _) = build(&store, tips[height as usize - 1].clone());
        assert_eq!(branch.totals(&key_hash(1)).unwrap(), mined(height));
    }
}

#[test]
fn interrupted_build_resumes_at_the_next_block() {
    let chain = TestChain::new();
    chain.extend(30);
    let store = new_store(&chain);
    let branch = Branch::new(Arc::clone(&store), chain.reader().view());
    assert!(!index_branch(&branch, |height| height < 7).unwrap());
    let (branch, heights) = build(&store, chain.reader().view());
    assert_eq!(heights, (7..=30).collect_vec());
    assert_eq!(branch.totals(&key_hash(1)).unwrap(), mined(30));
}

#[test]
fn large_block_is_copied_and_ends_its_batch_as_many_addresses_do() {
    let chain = TestChain::new();
    let mut previous = chain.extend(1).remove(0);
    let mut hashes = Vec::new();
    for outputs in [vec![(1, 1_000); 130], (2..12).map(|payee| (payee, 1_000)).collect()] {
        let tx = pay(1, &[coinbase_coin(&previous)], &outputs);
        previous = chain.block_on(previous.hash(), vec![tx], 0);
        chain.submit(&previous).unwrap();
        hashes.push(previous.hash());
    }
    chain.extend(20);
    let store = new_store(&chain);
    build(&store, chain.reader().view());
    assert_eq!(batch_ends(&store)[..3], [2, 3, 13]);
    assert!(store.has_copy(&hashes[0]).unwrap());
    assert!(!store.has_copy(&hashes[1]).unwrap());
}

#[test]
fn progress_of_a_resumed_build_starts_where_the_index_ends() {
    let dir = TempDir::new().unwrap();
    let chain = TestChain::new();
    let new_index = |cancel| Index::new(chain.reader().clone(), Some(dir.path().into()), cancel);
    chain.extend(9);
    new_index(CancellationToken::new()).pass(&mut None);
    chain.extend(11);

    // The cancelled pass stops before its first block.
    let cancel = CancellationToken::new();
    cancel.cancel();
    let index = new_index(cancel);
    let message = || index.not_ready().message;
    assert!(message().contains("(opening its database)"), "{}", message());
    index.pass(&mut None);
    assert!(message().contains("(block 10 of 20)"), "{}", message());
}
