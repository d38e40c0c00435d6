//! Finds the *erased rewards*: coinbase transactions in blocks that this node has disconnected. A
//! payment that descends from one is lost. It is not enough that the active chain lacks a reward,
//! because the node may not have downloaded its block yet.

use std::collections::HashMap;

use quarry_chain::ChainReader;
use quarry_chain::storage::StorageError;
use quarry_core::primitives::{Transaction, Txid};

use crate::service::side_blocks;

/// The opcodes that push the numbers 1 and 16.
const OP_1: u8 = 0x51;
const OP_16: u8 = 0x60;

/// Whether the node has disconnected the block of a reward that the active chain lacks. A block
/// that cannot be read proves nothing, so read errors give `false`.
pub(super) fn is_erased_reward(reader: &ChainReader, reward: &Transaction) -> bool {
    let Some(height) = height_of(reward) else {
        return false;
    };
    let Ok(headers) = reader.side_headers(height..height.saturating_add(1)) else {
        return false;
    };
    headers
        .flatten()
        .filter_map(|header| side_blocks::read(reader, header).ok().flatten())
        .any(|block| block.transactions.first() == Some(reward))
}

/// Decodes the height with which a coinbase begins (BIP34).
fn height_of(reward: &Transaction) -> Option<u32> {
    match reward.inputs.first()?.script_sig.as_bytes() {
        [opcode @ OP_1..=OP_16, ..] => Some(u32::from(opcode - OP_1) + 1),
        // Any other height is a push of up to four bytes, in little-endian order.
        [length @ 1..=4, rest @ ..] => {
            let bytes = rest.get(..usize::from(*length))?.iter().rev();
            Some(bytes.fold(0, |height, byte| (height << 8) | u32::from(*byte)))
        }
        _ => None,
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
        if !self.is_proven(reader, txid) && self.searched_at != Some(rollbacks) {
            self.searched_at = Some(rollbacks);
            // Blocks that cannot be read are no evidence.
            self.rewards = search(reader).unwrap_or_default();
        }
        self.is_proven(reader, txid)
    }

    /// Whether the last search traced `txid` to a reward that the active chain still lacks.
    fn is_proven(&self, reader: &ChainReader, txid: &Txid) -> bool {
        let reward = self.rewards.get(txid);
        reward.is_some_and(|reward| matches!(reader.transaction(reward), Ok(None)))
    }
}

/// Maps each reward outside the active chain, and its descendants there, to that reward. Parents
/// are visited before their children.
fn search(reader: &ChainReader) -> Result<HashMap<Txid, Txid>, StorageError> {
    let mut rewards = HashMap::new();
    for tx in side_blocks::transactions(reader)?.into_iter().rev() {
        let mut parents = tx.inputs.iter().map(|point| point.txid);
        let inherited = parents.find_map(|parent| rewards.get(&parent).copied());
        let reward = if tx.is_reward { Some(tx.txid) } else { inherited };
        if let Some(reward) = reward {
            rewards.insert(tx.txid, reward);
        }
    }
    Ok(rewards)
}
