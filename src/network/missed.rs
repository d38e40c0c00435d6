//! Mempool sync (as in BIP35): decides which peers' mempools to download. It is a state machine
//! without I/O or a clock.
//!
//! A transaction is gossiped once, and only its originating node rebroadcasts it. After startup,
//! IBD or a healed partition we therefore download the mempools of a few peers, page by page. A
//! peer is queried only once it has our tip, so that both mempools build on the same blocks.

use std::collections::{BTreeMap, BTreeSet};

use super::{limits::mempool_quota, quota::Quota, sync::PeerKey};
use crate::wire::Bookmark;

/// Peers whose mempools are downloaded per [`PERIOD`]. More would mostly return duplicates.
const FEW: u64 = 4;
const PERIOD: u64 = 600_000;
/// Maximum pages per download (64 MB), so that a peer cannot prolong it forever.
const MAX_PORTIONS: u32 = 64;
/// After we drop a peer's transactions, its mempool is requested once none has been dropped for
/// this long.
const CALM: u64 = 2_000;
/// Extra delay before retrying a request that timed out. An immediate retry would saturate a slow
/// link forever.
const SLOW: u64 = 150_000;

/// Progress of the download of one peer's mempool.
#[derive(Debug)]
struct Asked {
    portions: u32,
    /// The cursor of the next page to request, if any. `Some(None)` is the first page.
    next: Option<Option<Bookmark>>,
    /// Keeps our requests within the peer's quota.
    quota: Quota,
}

impl Asked {
    /// A download that starts at the first page.
    fn new() -> Self {
        Self {
            portions: 0,
            next: Some(None),
            quota: mempool_quota().own_share(),
        }
    }

    /// Restarts from the first page.
    fn begin_anew(&mut self) {
        self.portions = 0;
        self.next = Some(None);
    }
}

/// Schedules mempool downloads from peers.
#[derive(Debug)]
pub(super) struct Missed {
    few: Quota,
    asked: BTreeMap<PeerKey, Asked>,
    /// Peers whose transactions we dropped, with the time of the latest drop.
    lost: BTreeMap<PeerKey, u64>,
}

impl Default for Missed {
    fn default() -> Self {
        Self {
            few: Quota::new(FEW, PERIOD),
            asked: BTreeMap::new(),
            lost: BTreeMap::new(),
        }
    }
}

impl Missed {
    /// Starts over after IBD, when any peer may have transactions that we lack.
    pub(super) fn begin(&mut self) {
        *self = Self::default();
    }

    /// Forgets a disconnected peer.
    pub(super) fn gone(&mut self, peer: PeerKey) {
        self.asked.remove(&peer);
        self.lost.remove(&peer);
    }

    /// Records that we dropped transactions from `peer`. They will not be resent, so its mempool is
    /// downloaded regardless of [`PEERS_PER_PERIOD`].
    pub(super) fn lost(&mut self, now: u64, peer: PeerKey) {
        self.lost.insert(peer, now);
    }

    /// Records that a request to `peer` timed out.
    pub(super) fn unanswered(&mut self, now: u64, peer: PeerKey) {
        self.lost.entry(peer).or_insert(now + SLOW);
    }

    /// Returns the peers to query now, each with its cursor. `synced` are the peers that have our
    /// tip. The newest peers go first, because they may come from the other side of a partition.
    pub(super) fn due(
        &mut self,
        now: u64,
        level: impl Iterator<Item = PeerKey>,
    ) -> Vec<(PeerKey, Option<Bookmark>)> {
        let level: BTreeSet<_> = level.collect();
        let asked = &mut self.asked;
        self.lost.retain(|peer, last| {
            let is_over = now >= last.saturating_add(CALM) && level.contains(peer);
            if is_over {
                asked.entry(*peer).or_insert_with(Asked::new).begin_anew();
            }
            !is_over
        });
        for peer in level.into_iter().rev() {
            if !self.asked.contains_key(&peer) && self.few.take(now, 1) {
                self.asked.insert(peer, Asked::new());
            }
        }
        let mut due = Vec::new();
        for (peer, asked) in self.asked.iter_mut().rev() {
            if asked.next.is_some() && asked.quota.take(now, 1) {
                asked.portions += 1;
                due.extend(asked.next.take().map(|from| (*peer, from)));
            }
        }
        due
    }

    /// Records a received page, with the cursor of the following page if there is one.
    pub(super) fn told(&mut self, peer: PeerKey, next: Option<Bookmark>) {
        // A pending restart takes precedence over the cursor.
        if let Some(asked) = self.asked.get_mut(&peer)
            && asked.portions < MAX_PORTIONS
            && asked.next.is_none()
        {
            asked.next = next.map(Some);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_peers_are_queried_and_each_page_once() {
        let mut missed = Missed::default();
        let level = || (1..=8).map(PeerKey);
        let first = missed.due(0, level());
        assert_eq!(first, [8, 7, 6, 5].map(|peer| (PeerKey(peer), None)));
        assert_eq!(missed.due(1_000, level()), []);
        missed.told(PeerKey(7), Some([1; 32]));
        missed.told(PeerKey(8), None);
        assert_eq!(missed.due(2_000, level()), [(PeerKey(7), Some([1; 32]))]);
        assert_eq!(missed.due(3_000, level()), []);
        // The remaining peers are queried in the next period. A reset starts over.
        assert_eq!(missed.due(PERIOD, level()).len(), 4);
        missed.begin();
        assert_eq!(missed.due(PERIOD, level()), first);
        // A reconnected peer has a new key.
        missed.gone(PeerKey(8));
        assert_eq!(missed.due(2 * PERIOD, [PeerKey(9)].into_iter()).len(), 1);
    }

    /// Transactions that a busy node ignores are not gossiped again.
    #[test]
    fn peer_is_queried_again_after_its_gossip_was_dropped() {
        let mut missed = Missed::default();
        let level = || [1, 2].map(PeerKey).into_iter();
        assert_eq!(missed.due(0, level()).len(), 2);
        missed.lost(5_000, PeerKey(1));
        missed.lost(6_000, PeerKey(1));
        assert_eq!(missed.due(7_999, level()), [], "more transactions may still be dropped");
        assert_eq!(missed.due(8_000, level()), [(PeerKey(1), None)]);
        assert_eq!(missed.due(9_000, level()), []);
        missed.lost(9_000, PeerKey(2));
        missed.gone(PeerKey(2));
        assert!(missed.lost.is_empty());
    }

    /// The downloads at startup use up the per-period limit, which must not delay recovery.
    #[test]
    fn recovery_bypasses_the_peer_limit() {
        let mut missed = Missed::default();
        let level = || (1..=6).map(PeerKey);
        assert_eq!(missed.due(0, level()).len(), 4);
        missed.lost(1_000, PeerKey(1));
        missed.lost(1_000, PeerKey(3));
        let due = missed.due(3_000, level());
        assert_eq!(due, [3, 1].map(|peer| (PeerKey(peer), None)));
    }

    #[test]
    fn timed_out_request_is_retried_after_a_delay() {
        let mut missed = Missed::default();
        let level = || [1].map(PeerKey).into_iter();
        assert_eq!(missed.due(0, level()).len(), 1);
        missed.unanswered(10_000, PeerKey(1));
        assert_eq!(missed.due(10_000 + SLOW, level()), []);
        assert_eq!(missed.due(10_000 + SLOW + CALM, level()).len(), 1);
    }

    /// A peer that always returns another cursor is cut off, and our requests stay within its
    /// quota.
    #[test]
    fn endless_mempool_download_is_bounded() {
        let mut missed = Missed::default();
        let peer = PeerKey(1);
        let mut times = Vec::new();
        for now in (0..600_000).step_by(500) {
            for _ in missed.due(now, [peer].into_iter()) {
                times.push(now);
                missed.told(peer, Some([1; 32]));
            }
        }
        assert_eq!(times.len(), MAX_PORTIONS as usize);
        let mut served = mempool_quota();
        assert!(times.iter().all(|now| served.take(*now, 1)), "{times:?}");
    }
}
