//! Misbehavior scores. The caller supplies the time, so that tests can simulate whole networks.

use std::collections::HashMap;
use std::time::Duration;

use libp2p::PeerId;

use crate::sync::SyncMisbehavior;

/// The score at which a peer is banned.
const BAN_THRESHOLD: f64 = 100.0;
/// Scores decay exponentially with this half-life.
const HALF_LIFE: Duration = Duration::from_secs(600);
/// Maximum scores stored; the lowest is evicted. Scores outlive connections, so that a peer cannot
/// clear its score by reconnecting.
const MAX_SCORES: usize = 1_000;

/// A protocol violation by a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Misbehavior {
    /// A violation detected by chain sync.
    Sync(SyncMisbehavior),
    /// A gossip message that is malformed, or a block that does not match its header.
    BadGossip,
    /// A gossiped header that violates a consensus rule.
    InvalidHeader,
    /// A transaction that is invalid regardless of the chain state.
    InvalidTransaction,
    /// A malformed request or response.
    BadRequest,
    /// Repeated requests over the rate limit.
    Flood,
}

impl Misbehavior {
    /// The score penalty: 1 for what happens to honest peers, 10 for what honest software should
    /// not do, 35 for what needs a bug, and 100 for what only an attacker does.
    fn weight(self) -> f64 {
        match self {
            Self::Sync(SyncMisbehavior::Silent) => 1.0,
            Self::Flood
            | Self::Sync(
                SyncMisbehavior::FalseClaim
                | SyncMisbehavior::UnconnectedHeaders
                | SyncMisbehavior::UnsolicitedBlock,
            ) => 10.0,
            // Honest nodes relay headers and serve blocks before fully validating them.
            Self::Sync(SyncMisbehavior::InvalidBlock) => 10.0,
            Self::BadRequest
            | Self::InvalidTransaction
            | Self::Sync(SyncMisbehavior::Malformed | SyncMisbehavior::MutatedBlock) => 35.0,
            Self::BadGossip
            | Self::InvalidHeader
            | Self::Sync(SyncMisbehavior::DiscontinuousHeaders | SyncMisbehavior::InvalidHeaders) => {
                100.0
            }
        }
    }
}

/// The action to take after recording misbehavior.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BanAction {
    /// The score is below the ban threshold.
    Tolerate,
    /// Ban the peer, or only log a warning if it is a manual, local or allowed peer.
    Ban,
}

/// A peer's score as it was at the time `updated`.
#[derive(Debug, Clone, Copy)]
struct Score {
    value: f64,
    updated: Duration,
}

impl Score {
    /// The score after its decay until `now`.
    fn at(self, now: Duration) -> f64 {
        let elapsed = now.saturating_sub(self.updated);
        self.value * 0.5_f64.powf(elapsed.div_duration_f64(HALF_LIFE))
    }
}

/// Misbehavior scores of connected and recently connected peers.
#[derive(Debug, Default)]
pub(crate) struct Scores {
    scores: HashMap<PeerId, Score>,
}

impl Scores {
    /// Adds the penalty for `misbehavior` to the score of `peer`. A ban resets the score to zero.
    /// `now` is in milliseconds since any fixed instant.
    pub(crate) fn punish(&mut self, now: u64, peer: PeerId, misbehavior: Misbehavior) -> BanAction {
        let previous = self.get(now, &peer);
        let now = Duration::from_millis(now);
        if self.scores.len() >= MAX_SCORES && !self.scores.contains_key(&peer) {
            self.evict_lowest(now);
        }
        let value = previous + misbehavior.weight();
        if value >= BAN_THRESHOLD {
            self.scores.remove(&peer);
            return BanAction::Ban;
        }
        self.scores.insert(peer, Score { value, updated: now });
        BanAction::Tolerate
    }

    fn evict_lowest(&mut self, now: Duration) {
        let lowest = self.scores.iter().min_by(|(_, a), (_, b)| a.at(now).total_cmp(&b.at(now)));
        if let Some((&peer, _)) = lowest {
            self.scores.remove(&peer);
        }
    }

    /// The score of `peer` at `now` (milliseconds), from 0 up to the ban threshold of 100.
    pub(crate) fn get(&self, now: u64, peer: &PeerId) -> f64 {
        let now = Duration::from_millis(now);
        self.scores.get(peer).map_or(0.0, |score| score.at(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn penalties_accumulate_and_decay() {
        let mut scores = Scores::default();
        let peer = PeerId::random();
        let misbehavior = Misbehavior::BadRequest;
        assert_eq!(scores.punish(0, peer, misbehavior), BanAction::Tolerate);
        assert_eq!(scores.punish(0, peer, misbehavior), BanAction::Tolerate);
        assert!((scores.get(600_000, &peer) - 35.0).abs() < 1e-9);
        assert_eq!(scores.punish(600_000, peer, misbehavior), BanAction::Tolerate);
        assert_eq!(scores.punish(600_000, peer, misbehavior), BanAction::Ban);
        assert!(scores.get(600_000, &peer).abs() < f64::EPSILON);
    }

    #[test]
    fn occasional_timeouts_never_ban() {
        let mut scores = Scores::default();
        let peer = PeerId::random();
        for minute in 0..600 {
            let result =
                scores.punish(minute * 60_000, peer, Misbehavior::Sync(SyncMisbehavior::Silent));
            assert_eq!(result, BanAction::Tolerate);
        }
    }

    #[test]
    fn scores_are_bounded_and_the_highest_are_kept() {
        let mut scores = Scores::default();
        let bad = PeerId::random();
        scores.punish(0, bad, Misbehavior::BadRequest);
        for _ in 0..2 * MAX_SCORES {
            scores.punish(0, PeerId::random(), Misbehavior::Sync(SyncMisbehavior::Silent));
        }
        assert_eq!(scores.scores.len(), MAX_SCORES);
        assert!(scores.get(0, &bad) > 30.0);
    }
}
