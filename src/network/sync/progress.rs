//! Decides whether the node is behind, as it is while a peer delivers a chain that is far ahead.
//! The miner, the wallet, the chain's batching, `/ready`, RPC, the log and the commands all rely on
//! this.

use std::fmt::{self, Display};

use quarry_chain::ChainReader;
use quarry_core::primitives::{BlockHeader, Work};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::types::{BetterChain, IBD_THRESHOLD, PeerChains, PeerStatus};

/// Why the node is behind, if it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
#[allow(missing_docs, reason = "the manual describes the states")]
pub enum SyncStage {
    Synced,
    Claimed,
    Downloading,
    // No peer delivers the blocks of the known headers. This is not a stalled request.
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
    /// Whether the node still waits for its peers after its start.
    pub connecting: bool,
    /// Whether the node goes on without a chain that is far ahead, because no peer delivers it.
    pub undelivered: bool,
}

/// Decides whether another chain is far enough ahead of our tip for the node to be behind.
struct LagThreshold {
    tip_work: Work,
    /// The work of [`IBD_THRESHOLD`] blocks.
    margin: f64,
}

impl LagThreshold {
    /// Whether `chain` is far ahead, given that we have its blocks up to `our_height`.
    fn is_exceeded_by(&self, chain: PeerStatus, our_height: u32) -> bool {
        let work_lead = chain.work.saturating_sub(self.tip_work).to_f64();
        let missing_blocks = chain.best_height.saturating_sub(our_height);
        work_lead > self.margin || (work_lead > 0.0 && missing_blocks > IBD_THRESHOLD)
    }
}

/// The work of one block. Stored headers have valid targets, so the fallback of 0 is not used.
fn block_work(header: &BlockHeader) -> f64 {
    header.bits.to_target().map_or(0.0, |target| target.work().to_f64())
}

impl SyncProgress {
    /// Computes the progress from our chain and from what sync knows of the `peers`' chains. A tip
    /// with less than `minimum_work` never counts as synced.
    pub(crate) fn of(reader: &ChainReader, peers: PeerChains, minimum_work: Work) -> Self {
        // The tip is read last, so that a burst of new blocks does not look like a lag.
        let best = reader.best_header();
        let tip = reader.tip();
        // Measure the lag in units of one block's work. Use the harder of these two blocks, because
        // the emergency difficulty adjustment may have made one of them unusually easy.
        let unit_work = block_work(&best.header).max(block_work(&tip.header));
        let threshold =
            LagThreshold { tip_work: tip.chainwork, margin: f64::from(IBD_THRESHOLD) * unit_work };

        let is_far_ahead = |chain: &BetterChain| threshold.is_exceeded_by(chain.end, chain.height);
        let download = peers.download.filter(is_far_ahead);
        let claim = peers.claim.filter(is_far_ahead);
        let header_chain =
            PeerStatus { best_hash: best.hash, best_height: best.height, work: best.chainwork };
        let are_headers_ahead = threshold.is_exceeded_by(header_chain, tip.height);
        let headers_extend_tip = || reader.ancestor(&best.hash, tip.height) == Some(tip.hash);

        let (state, height) = if let Some(chain) = download {
            (SyncStage::Downloading, chain.height)
        } else if let Some(chain) = claim {
            (SyncStage::Claimed, chain.height)
        } else if tip.chainwork < minimum_work {
            (SyncStage::BelowMinimumWork, tip.height)
        } else if are_headers_ahead && !peers.has_other_chain && headers_extend_tip() {
            (SyncStage::Stalled, tip.height)
        } else {
            (SyncStage::Synced, tip.height)
        };

        let is_synced = state == SyncStage::Synced;
        let target = match claim.or(peers.download) {
            Some(chain) => chain.end.best_height,
            None if is_synced => tip.height,
            None => best.height,
        };
        let has_undelivered_claim =
            peers.undelivered.is_some_and(|chain| threshold.is_exceeded_by(chain, tip.height));
        let undelivered = is_synced && (are_headers_ahead || has_undelivered_claim);
        Self { state, height, target, connecting: peers.is_connecting, undelivered }
    }

    /// Whether the node is far behind, so that what it reports of the chain is incomplete.
    pub fn is_behind(self) -> bool {
        self.state != SyncStage::Synced
    }

    /// Whether the node is behind by any number of blocks, or has yet to hear from its peers.
    pub fn is_partial(self) -> bool {
        self.is_behind() || self.connecting || self.height < self.target
    }

    /// Whether a peer is delivering a chain that is far ahead.
    pub const fn is_syncing(self) -> bool {
        matches!(self.state, SyncStage::Claimed | SyncStage::Downloading)
    }

    /// Whether mining is paused. It continues in a stall, because our next block ends the stall.
    pub fn pauses_mining(self) -> bool {
        self.is_behind() && self.state != SyncStage::Stalled
    }

    /// The share of the blocks that the node has, or 0 if that is unknown.
    pub fn fraction(self) -> f64 {
        if self.height < self.target {
            f64::from(self.height) / f64::from(self.target)
        } else if self.is_behind() {
            0.0
        } else {
            1.0
        }
    }
}

impl Display for SyncProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let activity = match self.state {
            SyncStage::Synced if self.undelivered => {
                return f.write_str(
                    "synced, but a chain with more work exists, which no peer delivers",
                );
            }
            SyncStage::Synced => return f.write_str("synced"),
            SyncStage::Claimed => "syncing headers",
            SyncStage::Downloading => "syncing blocks",
            SyncStage::Stalled => "waiting for a peer that has the blocks",
            SyncStage::BelowMinimumWork => "waiting for a chain with the --minimum-chain-work",
        };
        f.write_str(activity)?;
        if self.height < self.target {
            let percent = u64::from(self.height) * 100 / u64::from(self.target);
            write!(f, ", {} of {} ({percent} %)", self.height, self.target)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::TestChain;

    use super::*;

    /// A chain of 20 blocks. Each of them, and the genesis block, has the work 2.
    fn chain() -> TestChain {
        let chain = TestChain::new();
        chain.extend(20);
        chain
    }

    fn better(height: u32, best_height: u32, work: u32) -> Option<BetterChain> {
        let end = PeerStatus {
            best_hash: Default::default(),
            best_height,
            work: format!("{work:x}").parse().unwrap(),
        };
        Some(BetterChain { end, height, replaced: 0 })
    }

    #[test]
    fn node_is_behind_while_many_blocks_or_much_work_are_being_delivered() {
        let chain = chain();
        for (better, is_behind) in [
            (better(20, 26, 54), false),
            (better(20, 27, 56), true),
            (better(10, 12, 900), true),
            (better(0, 21, 44), true),
            (better(0, 900, 42), false),
        ] {
            for (download, claim) in [(better, None), (None, better)] {
                let peers = PeerChains { download, claim, ..PeerChains::default() };
                let progress = SyncProgress::of(chain.reader(), peers, Work::ZERO);
                assert_eq!(
                    [progress.is_behind(), progress.pauses_mining()],
                    [is_behind; 2],
                    "{peers:?}"
                );
            }
        }
    }

    #[test]
    fn progress_counts_up_to_the_claim_and_not_the_headers_so_far() {
        let peers = PeerChains {
            download: better(20, 100, 202),
            claim: better(20, 400, 802),
            ..PeerChains::default()
        };
        let progress = SyncProgress::of(chain().reader(), peers, Work::ZERO);
        assert_eq!(progress.to_string(), "syncing blocks, 20 of 400 (5 %)");
    }

    #[test]
    fn minimum_work_pauses_mining() {
        let chain = chain();
        let with = |work: &str| {
            SyncProgress::of(chain.reader(), PeerChains::default(), work.parse().unwrap())
        };
        assert!(with("2b").pauses_mining() && !with("2a").is_behind());
    }

    #[test]
    fn stall_ends_with_a_peer_or_a_block_on_another_chain() {
        let chain = TestChain::new();
        let headers = TestChain::new().extend(20).iter().map(|it| it.header).collect();
        chain.handle().submit_headers_blocking(headers).unwrap();
        let stalled = SyncProgress::with(None, chain.reader());
        assert!(stalled.state == SyncStage::Stalled && !stalled.pauses_mining());
        let peers = PeerChains { has_other_chain: true, ..PeerChains::default() };
        let with_peer = SyncProgress::of(chain.reader(), peers, Work::ZERO);
        chain.submit(&chain.block_on(chain.reader().tip().hash, Vec::new(), 77)).unwrap();
        for progress in [with_peer, SyncProgress::with(None, chain.reader())] {
            assert!(!progress.is_behind() && progress.undelivered);
            assert_eq!(progress.height, progress.target);
        }
    }
}
