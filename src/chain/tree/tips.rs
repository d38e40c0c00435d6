//! The ends of all branches.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::{BlockTree, Entry};
use crate::primitives::BlockHash;
use crate::storage::{BodyState, HeaderRecord};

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
    /// The active tip and the ends of other branches from height `lowest` on, the highest first. Costs the blocks of these
    /// branches, each once, but for the best headers', and not those of the chain.
    pub fn tips(&self, lowest: u32) -> Vec<ChainTip> {
        let (active_tip, _) = self.tip();
        let high = self
            .leaves
            .iter()
            .take_while(|(height, _)| height.0 >= lowest);
        let others = high
            .map(|(_, leaf)| leaf)
            .filter(|leaf| **leaf != active_tip);
        let (mut shared, mut connected) = (HashMap::new(), HashMap::new());
        let mut tips: Vec<ChainTip> = std::iter::once(&active_tip)
            .chain(others)
            .filter_map(|hash| {
                let entry = self.entries.get(hash)?;
                let shared_len = self.shared_len(hash, &mut shared);
                let branch_len = (entry.record.height + 1).saturating_sub(shared_len);
                let is_active_tip = *hash == active_tip;
                (is_active_tip || branch_len > 0).then(|| ChainTip {
                    hash: *hash,
                    height: entry.record.height,
                    branch_len,
                    status: self.tip_status(entry, hash, is_active_tip, &mut connected),
                })
            })
            .collect();
        tips.sort_by_key(|tip| (Reverse(tip.height), tip.hash));
        tips
    }

    /// What `decide` says of the first block from `hash` down of which it says anything. `known` keeps that for the blocks on the
    /// way, so that a branch is walked once however many ends it has.
    fn first_below<T: Copy>(
        &self,
        hash: &BlockHash,
        known: &mut HashMap<BlockHash, T>,
        mut decide: impl FnMut(&BlockHash, &HeaderRecord) -> Option<T>,
    ) -> Option<T> {
        let mut way = Vec::new();
        let mut at = *hash;
        let found = loop {
            let record = self.get(&at)?;
            if let Some(found) = known.get(&at).copied().or_else(|| decide(&at, record)) {
                break found;
            }
            way.push(at);
            at = record.header.prev_block;
        };
        // Nothing builds on an end.
        known.extend(way.into_iter().skip(1).map(|passed| (passed, found)));
        Some(found)
    }

    /// How many blocks a chain shares with the active one.
    fn shared_len(&self, hash: &BlockHash, known: &mut HashMap<BlockHash, u32>) -> u32 {
        let shared = self.first_below(hash, known, |at, record| {
            if self.is_active(at) {
                return Some(record.height + 1);
            }
            let below = self.best_headers.get(..=record.height as usize);
            let below = below.filter(|below| below.last() == Some(at))?;
            // While the first blocks are fetched, the headers are far ahead. Two chains part once, so that is found by bisection.
            let shared = below.partition_point(|hash| self.is_active(hash));
            Some(u32::try_from(shared).expect("heights are 32-bit"))
        });
        shared.unwrap_or(0)
    }

    /// Whether all blocks of a chain that are not in the active one have been connected.
    fn was_connected(&self, hash: &BlockHash, known: &mut HashMap<BlockHash, bool>) -> bool {
        let found = self.first_below(hash, known, |at, record| match self.is_active(at) {
            true => Some(true),
            false => (record.state != BodyState::Connected).then_some(false),
        });
        found.unwrap_or(false)
    }

    fn tip_status(
        &self,
        entry: &Entry,
        hash: &BlockHash,
        is_active_tip: bool,
        connected: &mut HashMap<BlockHash, bool>,
    ) -> TipStatus {
        if is_active_tip {
            TipStatus::Active
        } else if entry.is_bad() {
            TipStatus::Invalid
        } else if entry.record.received.is_none() {
            TipStatus::HeadersOnly
        } else if self.was_connected(hash, connected) {
            TipStatus::ValidFork
        } else {
            TipStatus::ValidHeaders
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::testing::TestChain;

    /// Each end of a branch was walked down to the active chain by itself, under the lock that the writer waits for: after a long
    /// branch with many forks was left, that took the square of its length.
    /// ```text
    /// 0 ── b1 ── b2 ── … ── b50          active
    ///  └── a1 ── a2 ── … ── a40          left
    ///       └── s2  └── s3 … s40         one beside each
    /// ```
    #[test]
    fn a_branch_with_many_ends_is_walked_once() {
        let chain = TestChain::new();
        let genesis = chain.reader().tip().hash;
        let left = chain.extend(40);
        for block in &left[..39] {
            let beside = chain.block_on(block.hash(), Vec::new(), 1);
            chain.submit(&beside).unwrap();
        }
        let mut parent = genesis;
        for _ in 0..50 {
            let block = chain.block_on(parent, Vec::new(), 2);
            chain.submit(&block).unwrap();
            parent = block.hash();
        }
        let tree = chain.reader().shared().tree();
        let tips = tree.tips(0);
        assert_eq!(tips.len(), 41);
        let (mut known, mut steps) = (HashMap::new(), 0);
        for tip in &tips[1..] {
            let status = match tip.hash == left[39].hash() {
                true => TipStatus::ValidFork,
                false => TipStatus::ValidHeaders,
            };
            assert_eq!((tip.branch_len, tip.status), (tip.height, status));
            let fork = tree.first_below(&tip.hash, &mut known, |at, _| {
                steps += 1;
                tree.is_active(at).then_some(*at)
            });
            assert_eq!(fork, Some(genesis));
        }
        // The blocks that were left or lay beside them, and the first one.
        assert_eq!(steps, 40 + 39 + 1);
    }
}
