//! How far the node is behind the network. The miner, the wallet commands, `/ready`, RPC, the log and
//! the terminal all take that from here.

use std::fmt::{self, Display};

use quarry_core::primitives::{BlockHeader, Work};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::sync::{IBD_THRESHOLD, PeerChains};
use crate::chain::ChainReader;

/// Why the node is behind, if it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
#[allow(missing_docs, reason = "the manual describes the states")]
pub enum SyncStage {
    Synced,
    Claimed,
    Downloading,
    Stalled,
    BelowMinimumWork,
}

/// The node's position on the best chain that it knows of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SyncProgress {
    /// Decided by chain work.
    pub state: SyncStage,
    /// The height up to which the node has that chain's blocks.
    pub height: u32,
    /// The height of that chain.
    pub target: u32,
}

/// The end of a chain.
#[derive(Debug, Clone, Copy)]
struct ChainEnd {
    height: u32,
    work: Work,
    /// The work of its last block, or 0 if that is unknown.
    last: f64,
}

impl ChainEnd {
    fn new(height: u32, work: Work, header: Option<&BlockHeader>) -> Self {
        let target = header.and_then(|header| header.bits.to_target().ok());
        Self {
            height,
            work,
            last: target.map_or(0.0, |target| target.work().to_f64()),
        }
    }

    /// Whether this chain has more work than `tip`, by more than a few blocks in transit explain.
    /// The harder of the two last blocks is the unit, because one may have an emergency target.
    fn is_far_ahead_of(self, tip: Self) -> bool {
        let blocks = self.work.saturating_sub(tip.work).to_f64() / self.last.max(tip.last);
        self.work > tip.work
            && (blocks > IBD_THRESHOLD.into()
                || self.height.saturating_sub(tip.height) > IBD_THRESHOLD)
    }
}

impl SyncProgress {
    /// The progress of a chain without a network.
    pub(crate) fn offline(reader: &ChainReader) -> Self {
        Self::of(reader, PeerChains::default(), Work::ZERO)
    }

    pub(super) fn of(reader: &ChainReader, peers: PeerChains, minimum: Work) -> Self {
        // The tip is read last, so that a burst of new blocks does not look like a lag.
        let (best, tip) = (reader.best_header(), reader.tip());
        let tip = ChainEnd::new(tip.height, tip.chainwork, Some(&tip.header));
        let best = ChainEnd::new(best.height, best.chainwork, Some(&best.header));
        let download = peers.download.and_then(|(goal, height)| {
            let goal = reader.header_info(&goal)?;
            Some((
                ChainEnd::new(goal.height, goal.chainwork, Some(&goal.header)),
                height,
            ))
        });
        let claim = peers
            .claim
            .map(|claim| ChainEnd::new(claim.best_height, claim.work, None));
        Self::decide(tip, best, download, claim, minimum)
    }

    fn decide(
        tip: ChainEnd,
        best: ChainEnd,
        download: Option<(ChainEnd, u32)>,
        claim: Option<ChainEnd>,
        minimum: Work,
    ) -> Self {
        let claim = claim.filter(|claim| claim.is_far_ahead_of(tip));
        let (state, height, known) = match download {
            Some((goal, height)) if goal.is_far_ahead_of(tip) => {
                (SyncStage::Downloading, height, goal)
            }
            _ if tip.work < minimum => (SyncStage::BelowMinimumWork, tip.height, best),
            _ if best.is_far_ahead_of(tip) => (SyncStage::Stalled, tip.height, best),
            _ if claim.is_some() => (SyncStage::Claimed, tip.height, tip),
            _ => (SyncStage::Synced, tip.height, best),
        };
        let target = claim
            .filter(|claim| claim.work > known.work)
            .unwrap_or(known)
            .height;
        Self {
            state,
            height,
            target,
        }
    }

    /// Whether a better chain may exist, so that what the node reports is partial.
    pub fn is_behind(self) -> bool {
        self.state != SyncStage::Synced
    }

    /// Whether a block on our tip would be stale. Neither a claim nor withheld blocks stop the chain.
    pub const fn pauses_mining(self) -> bool {
        matches!(
            self.state,
            SyncStage::Downloading | SyncStage::BelowMinimumWork
        )
    }

    /// The share of the blocks that the node has, or 0 if that is unknown.
    pub fn fraction(self) -> f64 {
        if self.height < self.target {
            f64::from(self.height) / f64::from(self.target)
        } else {
            f64::from(!self.is_behind())
        }
    }
}

impl Display for SyncProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.state {
            SyncStage::Synced => return f.write_str("synced"),
            SyncStage::Claimed => "syncing headers",
            SyncStage::Downloading => "syncing blocks",
            SyncStage::Stalled => "waiting for a peer that has the blocks",
            SyncStage::BelowMinimumWork => "waiting for a chain with the --minimum-chain-work",
        })?;
        if self.height < self.target {
            let percent = u64::from(self.height) * 100 / u64::from(self.target);
            write!(f, ", {} of {} ({percent} %)", self.height, self.target)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A chain of `height` blocks that each have the work `each`.
    fn chain(height: u32, each: u32) -> ChainEnd {
        ChainEnd {
            height,
            work: format!("{:x}", height * each).parse().unwrap(),
            last: each.into(),
        }
    }

    #[test]
    fn work_decides_whether_a_download_pauses_mining() {
        let pauses = |goal| {
            SyncProgress::decide(chain(2_500, 2), goal, Some((goal, 9)), None, Work::ZERO)
                .pauses_mining()
        };
        assert!(pauses(chain(2_000, 30)) && pauses(chain(2_507, 2)));
        assert!(!pauses(chain(2_506, 2)) && !pauses(chain(4_000, 1)));
    }

    #[test]
    fn progress_counts_up_to_the_claim_and_not_the_headers_so_far() {
        let (goal, claim) = (chain(2_000, 2), Some(chain(30_000, 2)));
        let progress = SyncProgress::decide(
            chain(1_500, 2),
            goal,
            Some((goal, 1_500)),
            claim,
            Work::ZERO,
        );
        assert_eq!(progress.to_string(), "syncing blocks, 1500 of 30000 (5 %)");
        assert!(progress.pauses_mining());
    }

    #[test]
    fn minimum_work_pauses_mining_but_claims_and_withheld_blocks_do_not() {
        let (tip, far) = (chain(10, 2), chain(99, 2));
        for (best, claim, minimum, state, pauses) in [
            (tip, None, tip.work, SyncStage::Synced, false),
            (tip, Some(far), tip.work, SyncStage::Claimed, false),
            (far, None, tip.work, SyncStage::Stalled, false),
            (tip, None, far.work, SyncStage::BelowMinimumWork, true),
            (far, None, far.work, SyncStage::BelowMinimumWork, true),
        ] {
            let progress = SyncProgress::decide(tip, best, None, claim, minimum);
            assert_eq!((progress.state, progress.pauses_mining()), (state, pauses));
        }
    }
}
