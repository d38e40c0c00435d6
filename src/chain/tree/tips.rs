//! The ends of all branches.

use std::cmp::Reverse;

use super::{BlockTree, Entry};
use crate::primitives::BlockHash;
use crate::storage::BodyState;

/// What the end of a branch is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TipStatus {
    /// The tip of the active chain.
    Active,
    /// All its blocks obey all rules, but another chain has more work or came first.
    ValidFork,
    /// All its bodies are stored, not all of them connected before.
    ValidHeaders,
    /// Bodies are missing.
    HeadersOnly,
    /// It has an invalid block.
    Invalid,
}

/// The end of a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainTip {
    /// Its last block.
    pub hash: BlockHash,
    /// The height of that.
    pub height: u32,
    /// How many blocks it has that the active chain has not.
    pub branch_len: u32,
    /// What it is.
    pub status: TipStatus,
}

impl BlockTree {
    /// The active tip and the ends of other branches from height `lowest` on, the highest first. Costs the length of these
    /// branches, but for the best headers', and not that of the chain.
    pub fn tips(&self, lowest: u32) -> Vec<ChainTip> {
        let (active_tip, _) = self.tip();
        let high = self
            .leaves
            .iter()
            .take_while(|(height, _)| height.0 >= lowest);
        let others = high
            .map(|(_, leaf)| leaf)
            .filter(|leaf| **leaf != active_tip);
        let mut tips: Vec<ChainTip> = std::iter::once(&active_tip)
            .chain(others)
            .filter_map(|hash| {
                let entry = self.entries.get(hash)?;
                let branch_len = (entry.record.height + 1).saturating_sub(self.shared_len(hash));
                let is_active_tip = *hash == active_tip;
                (is_active_tip || branch_len > 0).then(|| ChainTip {
                    hash: *hash,
                    height: entry.record.height,
                    branch_len,
                    status: self.tip_status(entry, hash, is_active_tip),
                })
            })
            .collect();
        tips.sort_by_key(|tip| (Reverse(tip.height), tip.hash));
        tips
    }

    /// How many blocks a chain shares with the active one.
    fn shared_len(&self, hash: &BlockHash) -> u32 {
        let mut at = *hash;
        while let Some(record) = self.get(&at) {
            if self.is_active(&at) {
                return record.height + 1;
            }
            let below = self.best_headers.get(..=record.height as usize);
            if let Some(below) = below.filter(|below| below.last() == Some(&at)) {
                // While the first blocks are fetched, the headers are far ahead. Two chains part once, so that is found by
                // bisection.
                let shared = below.partition_point(|hash| self.is_active(hash));
                return u32::try_from(shared).expect("heights are 32-bit");
            }
            at = record.header.prev_block;
        }
        0
    }

    fn tip_status(&self, entry: &Entry, hash: &BlockHash, is_active_tip: bool) -> TipStatus {
        let connected = |hash: &BlockHash| {
            self.get(hash)
                .is_some_and(|record| record.state == BodyState::Connected)
        };
        if is_active_tip {
            TipStatus::Active
        } else if entry.is_bad() {
            TipStatus::Invalid
        } else if entry.record.received.is_none() {
            TipStatus::HeadersOnly
        } else if self.path_to(&self.active, hash).1.iter().all(connected) {
            TipStatus::ValidFork
        } else {
            TipStatus::ValidHeaders
        }
    }
}
