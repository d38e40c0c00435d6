//! The work of the store is linear in the inputs of a transaction.

use std::cell::Cell;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Amount, BlockHash, OutPoint, PubkeyHash, Script, Transaction, TxIn, TxOut, Txid,
};

use super::{TxStatus, TxStore};
use crate::testing::transaction;

thread_local! {
    /// Counts the passes over the inputs of a transaction.
    pub(super) static PASSES: Cell<usize> = const { Cell::new(0) };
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
