//! Enumeration of chain tips, for `getchaintips`.
//!
//! The tips of recent branches are found in memory. Those of old branches are *archived*: they are
//! read from the database, each with a stored `BranchState`.

use std::cmp::Reverse;
use std::collections::HashMap;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry};
use crate::storage::{BodyState, BranchState, ListedSide};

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
    /// The active tip and all other tips at `min_height` or above, highest first. Visits each block
    /// of those branches once, and does not walk the active or best header chain.
    pub(crate) fn tips(&self, min_height: u32) -> Vec<ChainTip> {
        let (hash, record) = self.tip();
        let mut tips = vec![ChainTip {
            hash,
            height: record.height,
            branch_len: 0,
            status: TipStatus::Active,
        }];
        self.add_loaded_side_tips(min_height, &mut tips);
        self.add_archived_side_tips(min_height, &mut tips);
        tips.sort_by_key(|tip| (Reverse(tip.height), tip.hash));
        tips
    }

    /// Appends the side-branch tips that are in memory, from `min_height` up.
    fn add_loaded_side_tips(&self, min_height: u32, tips: &mut Vec<ChainTip>) {
        let active_tip = self.tip_hash();
        let mut shared_len_memo = HashMap::new();
        let mut was_connected_memo = HashMap::new();
        for &(Reverse(height), hash) in &self.leaves {
            if height < min_height {
                break;
            }
            if hash == active_tip {
                continue;
            }
            let entry = &self.entries[&hash];
            let branch = BranchState {
                shared_len: self.shared_len(&hash, &mut shared_len_memo),
                is_invalid: entry.is_invalid(),
                is_linked: entry.record.received.is_some(),
                was_connected: self.was_connected(&hash, &mut was_connected_memo),
            };
            tips.push(ChainTip::of_branch(hash, height, branch));
        }
    }

    /// Appends the archived side-branch tips from `min_height` up. A read error ends the list, and
    /// makes the database reject all later writes.
    fn add_archived_side_tips(&self, min_height: u32, tips: &mut Vec<ChainTip>) {
        let Some(archive) = &self.archive else {
            return;
        };
        if min_height >= self.sides.below {
            return;
        }
        for listed in archive.store().side_summaries(min_height..self.sides.below) {
            let Some(ListedSide { hash, height, summary }) = archive.ok_or_reject_writes(listed)
            else {
                break;
            };
            if summary.is_tip {
                tips.push(ChainTip::of_branch(hash, height, summary.branch));
            }
        }
    }

    /// Walks back from `hash` and returns the first `Some` result of `decide`. `memo` keeps the
    /// result for the visited blocks, so that a branch with many tips is walked once.
    fn find_ancestor<T: Copy>(
        &self,
        hash: &BlockHash,
        memo: &mut HashMap<BlockHash, T>,
        mut decide: impl FnMut(&BlockHash, &Entry) -> Option<T>,
    ) -> Option<T> {
        let mut path = Vec::new();
        let mut current = *hash;
        let result = loop {
            let entry = self.entry(&current)?;
            if let Some(result) = memo.get(&current).copied().or_else(|| decide(&current, &entry)) {
                break result;
            }
            path.push(current);
            current = entry.record.header.prev_block;
        };
        // Skip the tip itself: no other walk passes through it.
        memo.extend(path.into_iter().skip(1).map(|visited| (visited, result)));
        Some(result)
    }

    /// Number of blocks that the chain ending at `hash` shares with the active chain.
    fn shared_len(&self, hash: &BlockHash, memo: &mut HashMap<BlockHash, u32>) -> u32 {
        let shared_len = self.find_ancestor(hash, memo, |ancestor, entry| {
            if let Some(branch) = entry.branch {
                return Some(branch.shared_len);
            }
            let chain_len = entry.record.height + 1;
            if self.is_active(ancestor) {
                return Some(chain_len);
            }
            let best_headers = self.best_headers.get(..self.len_in_memory(chain_len))?;
            if best_headers.last() != Some(ancestor) {
                return None;
            }
            // During IBD the best header chain is far ahead of the tip, so find the fork point by
            // binary search.
            let active_count = best_headers.partition_point(|hash| self.is_active(hash));
            Some(self.base + u32::try_from(active_count).expect("heights are 32-bit"))
        });
        // The walk fails only if an ancestor cannot be read, which the archive has then reported.
        shared_len.unwrap_or(0)
    }

    /// Whether every block between the fork point and `hash` has been connected at some time.
    fn was_connected(&self, hash: &BlockHash, memo: &mut HashMap<BlockHash, bool>) -> bool {
        let was_connected = self.find_ancestor(hash, memo, |ancestor, entry| {
            if let Some(branch) = entry.branch {
                Some(branch.was_connected)
            } else if self.is_active(ancestor) {
                Some(true)
            } else if entry.record.state != BodyState::Connected {
                Some(false)
            } else {
                None
            }
        });
        was_connected.unwrap_or(false)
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
