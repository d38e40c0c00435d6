//! Counts the work of the store, which must grow no faster than its job.

use std::cell::Cell;

use quarry_core::consensus::{ChainSpec, height_push};
use quarry_core::primitives::{
    Amount, BlockHash, OutPoint, PubkeyHash, Script, Transaction, TxIn, TxOut, Txid,
};

use super::transaction::reward_height;
use super::{TxRecord, TxStatus, TxStore};
use crate::testing::transaction;

thread_local! {
    /// Counts the passes over the inputs of a transaction.
    pub(super) static PASSES: Cell<usize> = const { Cell::new(0) };
    /// Counts the lookups of confirmed transactions by txid, which read an index at random.
    pub(super) static TXID_LOOKUPS: Cell<usize> = const { Cell::new(0) };
}

/// Takes a transaction through the mempool, a double spend and a reorg.
fn passes(inputs: u32) -> usize {
    let input = |vout| TxIn {
        previous_output: OutPoint { txid: Txid::from_bytes([1; 32]), vout },
        script_sig: Script::default(),
        sequence: 0,
    };
    let [tx, rival] = [0, 1].map(|lock_time| Transaction {
        version: 2,
        inputs: (0..inputs).map(input).collect(),
        outputs: vec![TxOut {
            value: Amount::ZERO.into(),
            script_pubkey: Script::p2pkh(&PubkeyHash::ZERO),
        }],
        lock_time,
    });
    let mut block = ChainSpec::regtest().genesis_block();
    block.transactions.push(rival);
    let mut store = TxStore::new(BlockHash::ZERO, 0, 1);
    store.add_sent_tx(&tx, tx.txid(), 0, false, &|_| true);
    store.add_mempool_tx(&tx, tx.txid(), 0, &|_| true);
    store.remove_mempool_tx(&tx.txid());
    store.connect(block.hash(), 1, &block, &|_| true);
    assert_eq!(store.confirmations(store.status(&tx.txid()).unwrap()), -1);
    store.disconnect(&block.hash(), 1, &block);
    PASSES.take()
}

#[test]
fn passes_over_the_inputs_do_not_grow_with_their_number() {
    assert_eq!(passes(600), passes(2));
}

/// Loses and regains the rewards that a transaction merges.
fn passes_over_merge(rewards: u32) -> usize {
    let block = |height| {
        let mut block = ChainSpec::regtest().genesis_block();
        block.header.time = height;
        block.transactions = vec![transaction(&[OutPoint::NULL], [(PubkeyHash::ZERO, 1)], height)];
        (height, block)
    };
    let blocks: Vec<_> = (1..=rewards).map(block).collect();
    let txids = blocks.iter().map(|(_, block)| block.transactions[0].txid());
    let points: Vec<_> = txids.map(|txid| OutPoint { txid, vout: 0 }).collect();
    let merge = transaction(&points, [(PubkeyHash::ZERO, 1)], 0);
    let connect = |store: &mut TxStore| {
        for (height, block) in &blocks {
            store.connect(block.hash(), *height, block, &|_| true);
        }
    };
    let passes = |is_merged: bool| {
        let mut store = TxStore::new(BlockHash::ZERO, 0, 1);
        connect(&mut store);
        if is_merged {
            store.add_sent_tx(&merge, merge.txid(), 0, false, &|_| true);
        }
        for (height, block) in blocks.iter().rev() {
            store.disconnect(&block.hash(), *height, block);
        }
        connect(&mut store);
        assert_eq!(store.status(&merge.txid()), is_merged.then_some(TxStatus::Abandoned));
        PASSES.take()
    };
    passes(true) - passes(false)
}

#[test]
fn passes_over_a_merge_do_not_grow_with_its_missing_rewards() {
    assert_eq!(passes_over_merge(50), passes_over_merge(2));
}

/// A reward for `height`. Each `branch` has a different one.
fn reward(height: u32, branch: u32) -> Transaction {
    let mut tx = transaction(&[OutPoint::NULL], [(PubkeyHash::ZERO, 1)], branch);
    tx.inputs[0].script_sig = Script::from([height_push(height), vec![0xff]].concat());
    tx
}

#[test]
fn height_of_a_reward_is_read_from_its_script() {
    for height in [17, 127, 128, 255, 256, 32_768, 3_150_000, 1 << 23, u32::MAX >> 1] {
        assert_eq!(reward_height(&reward(height, 0)), Some(height));
    }
    let mut tx = reward(17, 0);
    for script in [vec![], vec![3, 1, 1], vec![5; 6], height_push(16)] {
        tx.inputs[0].script_sig = Script::from(script);
        assert_eq!(reward_height(&tx), None);
    }
}

/// Rescans `length` rewards, and restores a history that also has the ten which a reorg replaced.
fn txid_lookups_of_restore(length: u32) -> usize {
    let mut store = TxStore::new(BlockHash::ZERO, 0, 1);
    let mut block = ChainSpec::regtest().genesis_block();
    for height in 1..=length {
        block.transactions = vec![reward(height, 0)];
        store.connect(block.hash(), height, &block, &|_| true);
    }

    let active = (1..=length).map(|height| (reward(height, 0), u64::from(height), true));
    let replaced = (length - 9..=length).map(|height| (reward(height, 1), 7, false));
    let history: Vec<_> = active.chain(replaced).collect();
    TXID_LOOKUPS.take();
    for (tx, seen, _) in history.clone() {
        let record = TxRecord { tx: tx.into(), seen, abandoned: false, conflicts: Vec::new() };
        store.restore(record, &|_| true);
    }
    let lookups = TXID_LOOKUPS.take();

    assert!(!store.has_unsaved());
    for (tx, seen, is_confirmed) in history {
        let restored = store.transaction(&tx.txid()).unwrap();
        assert_eq!((restored.seen, restored.status.is_confirmed()), (seen, is_confirmed));
    }
    lookups
}

#[test]
fn random_lookups_of_a_rescan_do_not_grow_with_the_chain() {
    assert_eq!(txid_lookups_of_restore(400), txid_lookups_of_restore(40));
}
