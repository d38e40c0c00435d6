//! Finds the rewards that reorgs have erased, in the blocks that this node has disconnected. A reward
//! that is merely missing proves nothing, because the node may never have met the chain that has it.

use std::collections::HashMap;

use itertools::Itertools;
use quarry_core::primitives::{Block, BlockHash, Transaction, Txid};

use crate::chain::ChainReader;
use crate::storage::{BodyState, StorageError};

/// How many transactions outside the active chain are searched for the ancestors of a receipt. With
/// more, the first query after a reorg takes longer. With fewer, more losses stay unproven.
const MAX_TRANSACTIONS: usize = 100_000;

/// Whether the node has disconnected the block of a reward that the active chain lacks.
pub(super) fn is_erased_reward(reader: &ChainReader, reward: &Transaction) -> bool {
    let has_reward = |at| {
        let block = disconnected(reader, at).ok().flatten();
        block.is_some_and(|it| it.transactions.first() == Some(reward))
    };
    let sides = height_of(reward).and_then(|at| reader.side_headers(at..at.saturating_add(1)).ok());
    sides.is_some_and(|it| it.flatten().any(has_reward))
}

/// Decodes the height with which a coinbase begins (BIP34).
fn height_of(reward: &Transaction) -> Option<u32> {
    match reward.inputs.first()?.script_sig.as_bytes() {
        [small @ 0x51..=0x60, ..] => Some(u32::from(small - 0x50)),
        [length @ 1..=4, rest @ ..] => {
            let bytes = rest.get(..usize::from(*length))?.iter().rev();
            Some(bytes.fold(0, |height, byte| (height << 8) | u32::from(*byte)))
        }
        _ => None,
    }
}

/// Reads a block outside the active chain, unless it belongs to a download in progress.
fn disconnected(
    reader: &ChainReader,
    (height, hash): (u32, BlockHash),
) -> Result<Option<Block>, StorageError> {
    match reader.header_info(&hash).map(|it| it.state) {
        Some(BodyState::Stored)
            if reader.ancestor(&reader.best_header().hash, height) == Some(hash) =>
        {
            Ok(None)
        }
        _ => reader.block_at(&hash, height),
    }
}

/// The erased rewards of others, whose heights the wallet does not know. It is filled on demand.
#[derive(Debug, Default)]
pub(crate) struct ErasedRewards {
    /// The chain's rollback count at the last search.
    searched_at: Option<u64>,
    /// Maps each reward of a disconnected block, and its descendants there, to that reward.
    rewards: HashMap<Txid, Txid>,
}

impl ErasedRewards {
    /// Whether `txid` is an erased reward, or descends from one.
    pub(super) fn contains(&mut self, reader: &ChainReader, txid: &Txid) -> bool {
        let rollbacks = reader.rollback_count();
        // Evidence from an earlier search holds for as long as its reward stays out of the chain.
        if !self.is_proven(reader, txid) && self.searched_at.replace(rollbacks) != Some(rollbacks) {
            // Blocks that cannot be read are no evidence.
            self.rewards = search(reader).unwrap_or_default();
        }
        self.is_proven(reader, txid)
    }

    fn is_proven(&self, reader: &ChainReader, txid: &Txid) -> bool {
        let reward = self.rewards.get(txid);
        reward.is_some_and(|reward| matches!(reader.transaction(reward), Ok(None)))
    }
}

fn search(reader: &ChainReader) -> Result<HashMap<Txid, Txid>, StorageError> {
    let mut newest_first = Vec::new();
    // Each block has at least one transaction.
    for entry in reader
        .side_headers(0..u32::MAX)?
        .tail(MAX_TRANSACTIONS)
        .rev()
    {
        if newest_first.len() < MAX_TRANSACTIONS
            && let Some(block) = disconnected(reader, entry?)?
        {
            newest_first.extend(block.transactions.iter().rev().map(|tx| {
                let parents = tx.inputs.iter().map(|it| it.previous_output.txid);
                (tx.txid(), tx.is_coinbase(), parents.collect_vec())
            }));
        }
    }
    let mut rewards = HashMap::new();
    for (txid, is_reward, parents) in newest_first.into_iter().rev() {
        let inherited = parents.iter().find_map(|it| rewards.get(it).copied());
        let reward = if is_reward { Some(txid) } else { inherited };
        rewards.extend(reward.map(|reward| (txid, reward)));
    }
    Ok(rewards)
}
