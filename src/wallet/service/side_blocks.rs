//! Reads the stored blocks outside the active chain. They can prove that a payment is lost, by
//! showing that it descends from a coinbase or another transaction that a reorg has removed.

use itertools::Itertools;
use quarry_chain::ChainReader;
use quarry_chain::storage::{BodyState, StorageError};
use quarry_core::primitives::{Block, BlockHash, OutPoint, Txid};

/// How many transactions outside the active chain are searched for the ancestors of an incoming
/// payment. With more, the first query after a reorg or after loading a wallet takes longer. With
/// fewer, more lost payments go undetected.
const MAX_TRANSACTIONS: usize = 100_000;

/// A transaction in a block outside the active chain. The active chain may have it too.
pub(super) struct SideTx {
    pub(super) txid: Txid,
    /// Whether it is a coinbase transaction.
    pub(super) is_reward: bool,
    pub(super) inputs: Vec<OutPoint>,
}

/// Returns the highest transactions outside the active chain, children before their parents.
pub(super) fn transactions(reader: &ChainReader) -> Result<Vec<SideTx>, StorageError> {
    let mut transactions = Vec::new();
    // Each block has at least one transaction.
    let headers = reader.side_headers(0..u32::MAX)?.tail(MAX_TRANSACTIONS);
    for header in headers.rev() {
        if transactions.len() < MAX_TRANSACTIONS
            && let Some(block) = read(reader, header?)?
        {
            transactions.extend(block.transactions.iter().rev().map(|tx| SideTx {
                txid: tx.txid(),
                is_reward: tx.is_coinbase(),
                inputs: tx.inputs.iter().map(|input| input.previous_output).collect(),
            }));
        }
    }
    Ok(transactions)
}

/// Reads a block outside the active chain, unless it belongs to a download in progress.
pub(super) fn read(
    reader: &ChainReader,
    (height, hash): (u32, BlockHash),
) -> Result<Option<Block>, StorageError> {
    match reader.header_info(&hash).map(|info| info.state) {
        Some(BodyState::Stored)
            if reader.ancestor(&reader.best_header().hash, height) == Some(hash) =>
        {
            Ok(None)
        }
        _ => reader.block_at(&hash, height),
    }
}
