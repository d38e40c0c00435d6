//! Enumeration of chain tips, for `getchaintips`.

use std::cmp::Reverse;
use std::collections::HashMap;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry};
use crate::storage::{BodyState, BranchState};

/// The status of a chain tip, as in Bitcoin Core's `getchaintips`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TipStatus {
    /// The tip of the active chain.
    Active,
    /// The branch is fully validated, but another chain has more work or was received first.
    ValidFork,
    /// All bodies of the branch are stored, but not all have been connected.
    ValidHeaders,
    /// Some bodies of the branch are missing.
    HeadersOnly,
    /// The branch contains an invalid block.
    Invalid,
}

/// The tip of a branch in the block index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainTip {
    /// Hash of the branch's last block.
    pub hash: BlockHash,
    /// Height of the branch's last block.
    pub height: u32,
    /// Number of blocks since the fork from the active chain.
    pub branch_len: u32,
    /// Validation status of the branch.
    pub status: TipStatus,
}

impl ChainTip {
    const fn of_branch(hash: BlockHash, height: u32, branch: BranchState) -> Self {
        let status = if branch.is_invalid {
            TipStatus::Invalid
        } else if !branch.is_linked {
            TipStatus::HeadersOnly
        } else if branch.was_connected {
            TipStatus::ValidFork
        } else {
            TipStatus::ValidHeaders
        };
        Self { hash, height, branch_len: (height + 1).saturating_sub(branch.shared_len), status }
    }
}

impl BlockIndex {
    /// The active tip and all other tips at height `lowest` or above, highest first. Visits each
    /// block of those branches once, and does not walk the active or best header chain.
    pub(crate) fn tips(&self, lowest: u32) -> Vec<ChainTip> {
        let (active_tip, record) = self.tip();
        let mut tips = vec![ChainTip {
            hash: active_tip,
            height: record.height,
            branch_len: 0,
            status: TipStatus::Active,
        }];
        let (mut shared, mut connected) = (HashMap::new(), HashMap::new());
        let high = self.leaves.iter().take_while(|(height, _)| height.0 >= lowest);
        for (height, hash) in high.filter(|(_, leaf)| *leaf != active_tip) {
            let entry = &self.entries[hash];
            let branch = BranchState {
                shared_len: self.shared_len(hash, &mut shared),
                is_invalid: entry.is_invalid(),
                is_linked: entry.record.received.is_some(),
                was_connected: self.was_connected(hash, &mut connected),
            };
            tips.push(ChainTip::of_branch(*hash, height.0, branch));
        }
        if let Some(archive) = self.archive.as_ref().filter(|_| lowest < self.sides.below) {
            let summaries = archive.0.side_summaries(lowest..self.sides.below);
            for (height, hash, side) in summaries.map_while(|it| archive.checked(it)) {
                if side.is_tip {
                    tips.push(ChainTip::of_branch(hash, height, side.branch));
                }
            }
        }
        tips.sort_by_key(|tip| (Reverse(tip.height), tip.hash));
        tips
    }

    /// Walks back from `hash` and returns the first `Some` result of `decide`. `known` memoizes the
    /// result for the visited blocks, so that a branch with many tips is walked once.
    fn find_ancestor<T: Copy>(
        &self,
        hash: &BlockHash,
        known: &mut HashMap<BlockHash, T>,
        mut decide: impl FnMut(&BlockHash, &Entry) -> Option<T>,
    ) -> Option<T> {
        let mut path = Vec::new();
        let mut at = *hash;
        let found = loop {
            let entry = self.entry(&at)?;
            if let Some(found) = known.get(&at).copied().or_else(|| decide(&at, &entry)) {
                break found;
            }
            path.push(at);
            at = entry.record.header.prev_block;
        };
        // Skip the tip itself: no other walk passes through it.
        known.extend(path.into_iter().skip(1).map(|passed| (passed, found)));
        Some(found)
    }

    /// Number of blocks that the chain ending at `hash` shares with the active chain.
    fn shared_len(&self, hash: &BlockHash, known: &mut HashMap<BlockHash, u32>) -> u32 {
        let shared = self.find_ancestor(hash, known, |at, Entry { record, branch, .. }| {
            if let Some(branch) = branch {
                return Some(branch.shared_len);
            }
            if self.is_active(at) {
                return Some(record.height + 1);
            }
            let below = self.best_headers.get(..self.in_memory(record.height + 1));
            let below = below.filter(|below| below.last() == Some(at))?;
            // During IBD the best header chain is far ahead of the tip, so find the fork point by
            // binary search.
            let shared = below.partition_point(|hash| self.is_active(hash));
            Some(self.base + u32::try_from(shared).expect("heights are 32-bit"))
        });
        shared.unwrap_or(0)
    }

    /// Whether every block between the fork point and `hash` has been connected at some time.
    fn was_connected(&self, hash: &BlockHash, known: &mut HashMap<BlockHash, bool>) -> bool {
        let found = self.find_ancestor(hash, known, |at, Entry { record, branch, .. }| {
            if let Some(branch) = branch {
                Some(branch.was_connected)
            } else if self.is_active(at) {
                Some(true)
            } else {
                (record.state != BodyState::Connected).then_some(false)
            }
        });
        found.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestChain;

    /// Walking each tip back to the active chain separately would be quadratic for a long stale
    /// branch with many forks, under a lock that blocks the chain thread.
    /// ```text
    /// 0 ── b1 ── b2 ── … ── b50          active
    ///  └── a1 ── a2 ── … ── a40          stale
    ///       └── s2  └── s3 … s40         a sibling of each
    /// ```
    #[test]
    fn branch_with_many_tips_is_walked_once() {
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
        let block_index = chain.reader().shared().block_index();
        let tips = block_index.tips(0);
        assert_eq!(tips.len(), 41);
        let (mut known, mut steps) = (HashMap::new(), 0);
        for tip in &tips[1..] {
            let status = if tip.hash == left[39].hash() {
                TipStatus::ValidFork
            } else {
                TipStatus::ValidHeaders
            };
            assert_eq!((tip.branch_len, tip.status), (tip.height, status));
            let fork = block_index.find_ancestor(&tip.hash, &mut known, |at, _| {
                steps += 1;
                block_index.is_active(at).then_some(*at)
            });
            assert_eq!(fork, Some(genesis));
        }
        // The stale blocks, their siblings and the genesis block.
        assert_eq!(steps, 40 + 39 + 1);
    }
}
