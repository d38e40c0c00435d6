//! Mempool sync (as in BIP35): decides which peers' mempools to download. It is a state machine
//! without I/O or a clock.
//!
//! A transaction is gossiped once, and only its originating node rebroadcasts it. After startup,
//! IBD or a healed partition we therefore download the mempools of a few peers, page by page. A
//! peer is queried only once it has our tip, so that both mempools build on the same blocks.
//!
//! Any other gap shows in the mempool digest of the peer's status, and starts a *repair*: another
//! download from that peer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quarry_core::primitives::BlockHash;
use quarry_core::util::TokenBucket;

use crate::network::limits::mempool_quota;
use crate::network::sync::PeerKey;
use crate::wire::MempoolCursor;

/// Peers whose mempools are downloaded per [`PERIOD`]. More would mostly return duplicates.
const PEERS_PER_PERIOD: u64 = 4;
const PERIOD: Duration = Duration::from_secs(600);
/// Maximum pages per download (64 MB), so that a peer cannot prolong it forever.
const MAX_PAGES: u32 = 64;
/// After we drop a peer's transactions, its mempool is requested once none has been dropped for
/// this long.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// Extra delay before retrying a request that timed out. An immediate retry would saturate a slow
/// link forever.
const TIMEOUT_BACKOFF: Duration = Duration::from_secs(150);

/// Time from the end of a download until the next repair from that peer. While transactions flow,
/// most statuses show a difference, so this bounds the cost of repairs that find nothing.
const REPAIR_INTERVAL: Duration = Duration::from_secs(15);
/// No repair starts beside this many downloads, because they would fetch the same transactions. A
/// download counts for [`REPAIR_INTERVAL`] at most, so that slow peers cannot block the others.
const MAX_DOWNLOADS: usize = 4;

/// Progress of the download of one peer's mempool.
#[derive(Debug)]
struct Download {
    pages: u32,
    /// The cursor of the next page to request, if any. `Some(None)` is the first page.
    next: Option<Option<MempoolCursor>>,
    /// Keeps our requests within the peer's quota.
    quota: TokenBucket,
    started_at: Duration,
    /// `None` until the last page has arrived, or a request has failed.
    ended_at: Option<Duration>,
    is_repair: bool,
    /// The peer's digest, ours and our tip at the start of a repair that has found nothing to fetch.
    compared: Option<(u64, u64, BlockHash)>,
}

impl Download {
    /// A download that starts at the first page.
    fn new(now: Duration) -> Self {
        Self {
            pages: 0,
            next: Some(None),
            quota: mempool_quota().with_margin(),
            started_at: now,
            ended_at: None,
            is_repair: false,
            compared: None,
        }
    }

    /// Restarts from the first page.
    fn restart(&mut self, now: Duration, is_repair: bool) {
        *self = Self {
            quota: self.quota.clone(),
            is_repair,
            ..Self::new(now)
        };
    }
}

/// Schedules mempool downloads from peers.
#[derive(Debug)]
pub(crate) struct MempoolSync {
    new_peers: TokenBucket,
    downloads: BTreeMap<PeerKey, Download>,
    /// Peers whose transactions we dropped, with the time of the latest drop.
    dropped: BTreeMap<PeerKey, Duration>,
    /// Peers whose mempool digest differs from ours: since when, and their latest digest.
    differences: BTreeMap<PeerKey, (Duration, u64)>,
    /// The latest request that [`Self::try_fetch_large`] has allowed.
    large_fetch: Option<(PeerKey, Duration)>,
}

impl Default for MempoolSync {
    fn default() -> Self {
        Self {
            new_peers: TokenBucket::new(PEERS_PER_PERIOD, PERIOD),
            downloads: BTreeMap::new(),
            dropped: BTreeMap::new(),
            differences: BTreeMap::new(),
            large_fetch: None,
        }
    }
}

impl MempoolSync {
    /// Starts over, because any peer may have transactions that we lack. Peers whose transactions we
    /// dropped, or whose digest differs, are still queried.
    pub(crate) fn reset(&mut self) {
        *self = Self {
            dropped: std::mem::take(&mut self.dropped),
            differences: std::mem::take(&mut self.differences),
            ..Self::default()
        };
    }

    /// Forgets a disconnected peer.
    pub(crate) fn remove_peer(&mut self, peer: PeerKey) {
        self.downloads.remove(&peer);
        self.dropped.remove(&peer);
        self.differences.remove(&peer);
    }

    /// Records the mempool digest of a peer's status.
    pub(crate) fn on_digest(&mut self, now: Duration, peer: PeerKey, theirs: u64, ours: u64) {
        // A peer with an empty mempool has nothing to offer.
        if theirs == ours || theirs == 0 {
            self.differences.remove(&peer);
        } else {
            self.differences.entry(peer).or_insert((now, theirs)).1 = theirs;
        }
    }

    /// Starts the repairs that are due, for the oldest differences first. `synced` are the peers
    /// that have our `tip`, and `ours` is our digest.
    pub(crate) fn start_repairs(
        &mut self,
        now: Duration,
        synced: &[PeerKey],
        ours: u64,
        tip: BlockHash,
    ) {
        // Gossip or a block has usually removed the difference within the quiet period. If nothing
        // has changed since the last repair, policy keeps the mempools apart.
        self.differences.retain(|peer, (_, theirs)| {
            let compared = self.downloads.get(peer).and_then(|it| it.compared);
            *theirs != ours && compared != Some((*theirs, ours, tip))
        });
        let is_rested = |it: &Download| it.ended_at.is_some_and(|at| now >= at + REPAIR_INTERVAL);
        let is_due = |peer: &PeerKey, since: Duration| {
            now >= since + QUIET_PERIOD
                && synced.contains(peer)
                && self.downloads.get(peer).is_none_or(is_rested)
        };
        let differences = self
            .differences
            .iter()
            .map(|(peer, (since, _))| (*since, *peer));
        let mut due: Vec<_> = differences
            .filter(|(since, peer)| is_due(peer, *since))
            .collect();
        due.sort_unstable();
        let counts =
            |it: &&Download| it.ended_at.is_none() && now < it.started_at + REPAIR_INTERVAL;
        let running = self.downloads.values().filter(counts).count();
        for (_, peer) in due.into_iter().take(MAX_DOWNLOADS.saturating_sub(running)) {
            let difference = self.differences.remove(&peer);
            let download = self.downloads.entry(peer);
            let download = download.or_insert_with(|| Download::new(now));
            download.restart(now, true);
            download.compared = difference.map(|(_, theirs)| (theirs, ours, tip));
        }
    }

    /// Lets the same difference start another repair, because the download from `peer` has failed,
    /// leaves recent transactions out, or has found some to fetch.
    pub(crate) fn forget_comparison(&mut self, peer: PeerKey) {
        if let Some(download) = self.downloads.get_mut(&peer) {
            download.compared = None;
        }
    }

    /// Whether to fetch a page from `peer` that is not its last. One peer at a time delivers a large
    /// mempool, and the repairs fetch what only the others have.
    pub(crate) fn try_fetch_large(&mut self, now: Duration, peer: PeerKey) -> bool {
        let is_other = |(other, at): (PeerKey, Duration)| other != peer && now < at + QUIET_PERIOD;
        let may_fetch = self.is_repair(peer) || !self.large_fetch.is_some_and(is_other);
        if may_fetch {
            self.large_fetch = Some((peer, now));
        }
        may_fetch
    }

    /// Whether only a difference of the digests has started the download from `peer`.
    pub(crate) fn is_repair(&self, peer: PeerKey) -> bool {
        self.downloads.get(&peer).is_some_and(|it| it.is_repair)
    }

    /// Records that we dropped transactions from `peer`. They will not be resent, so its mempool is
    /// downloaded regardless of [`PEERS_PER_PERIOD`].
    pub(crate) fn on_dropped(&mut self, now: Duration, peer: PeerKey) {
        self.dropped.insert(peer, now);
    }

    /// Downloads the mempool of `peer` as soon as it has our tip, regardless of
    /// [`PEERS_PER_PERIOD`].
    pub(crate) fn expedite(&mut self, peer: PeerKey) {
        self.on_dropped(Duration::ZERO, peer);
    }

    /// Records that a request to `peer` timed out.
    pub(crate) fn on_timeout(&mut self, now: Duration, peer: PeerKey) {
        self.dropped.entry(peer).or_insert(now + TIMEOUT_BACKOFF);
    }

    /// Whether a download has yet to begin or to continue.
    pub(crate) fn has_work(&self) -> bool {
        self.downloads.is_empty()
            || !self.dropped.is_empty()
            || !self.differences.is_empty()
            || self.downloads.values().any(|it| it.next.is_some())
    }

    /// Returns the peers to query now, each with its cursor. `synced` are the peers that have our
    /// tip. The newest peers go first, because they may come from the other side of a partition.
    pub(crate) fn due(
        &mut self,
        now: Duration,
        synced: impl Iterator<Item = PeerKey>,
    ) -> Vec<(PeerKey, Option<MempoolCursor>)> {
        let synced: BTreeSet<_> = synced.collect();
        let downloads = &mut self.downloads;
        self.dropped.retain(|peer, last| {
            let is_over = now >= last.saturating_add(QUIET_PERIOD) && synced.contains(peer);
            if is_over {
                downloads
                    .entry(*peer)
                    .or_insert_with(|| Download::new(now))
                    .restart(now, false);
            }
            !is_over
        });
        for peer in synced.into_iter().rev() {
            if !self.downloads.contains_key(&peer) && self.new_peers.try_acquire(now, 1) {
                self.downloads.insert(peer, Download::new(now));
            }
        }
        let mut due = Vec::new();
        for (peer, download) in self.downloads.iter_mut().rev() {
            if download.next.is_some() && download.quota.try_acquire(now, 1) {
                download.pages += 1;
                due.extend(download.next.take().map(|from| (*peer, from)));
            }
        }
        due
    }

    /// Records a received page, with the cursor of the following page if there is one.
    pub(crate) fn on_page(&mut self, now: Duration, peer: PeerKey, next: Option<MempoolCursor>) {
        // A pending restart takes precedence over the cursor.
        if let Some(download) = self.downloads.get_mut(&peer)
            && download.next.is_none()
        {
            download.next = next.filter(|_| download.pages < MAX_PAGES).map(Some);
            download.ended_at = download.next.is_none().then_some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::util::millis;

    use super::*;
    use crate::network::testing::ms;

    #[test]
    fn few_peers_are_queried_and_each_page_once() {
        let mut sync = MempoolSync::default();
        let synced = || (1..=8).map(PeerKey);
        let first = sync.due(ms(0), synced());
        assert_eq!(first, [8, 7, 6, 5].map(|peer| (PeerKey(peer), None)));
        assert_eq!(sync.due(ms(1_000), synced()), []);
        sync.on_page(ms(1_000), PeerKey(7), Some([1; 32]));
        sync.on_page(ms(1_000), PeerKey(8), None);
        assert_eq!(sync.due(ms(2_000), synced()), [(PeerKey(7), Some([1; 32]))]);
        assert_eq!(sync.due(ms(3_000), synced()), []);
        // The remaining peers are queried in the next period. A reset starts over.
        assert_eq!(sync.due(PERIOD, synced()).len(), 4);
        sync.reset();
        assert_eq!(sync.due(PERIOD, synced()), first);
        // A reconnected peer has a new key.
        sync.remove_peer(PeerKey(8));
        assert_eq!(
            sync.due(ms(2 * millis(PERIOD)), [PeerKey(9)].into_iter())
                .len(),
            1
        );
    }

    /// Transactions that a busy node ignores are not gossiped again.
    #[test]
    fn peer_is_queried_again_after_its_gossip_was_dropped() {
        let mut sync = MempoolSync::default();
        let synced = || [1, 2].map(PeerKey).into_iter();
        assert_eq!(sync.due(ms(0), synced()).len(), 2);
        sync.on_dropped(ms(5_000), PeerKey(1));
        sync.on_dropped(ms(6_000), PeerKey(1));
        assert_eq!(
            sync.due(ms(7_999), synced()),
            [],
            "more transactions may still be dropped"
        );
        assert_eq!(sync.due(ms(8_000), synced()), [(PeerKey(1), None)]);
        assert_eq!(sync.due(ms(9_000), synced()), []);
        sync.on_dropped(ms(9_000), PeerKey(2));
        sync.remove_peer(PeerKey(2));
        assert!(sync.dropped.is_empty());
    }

    /// The downloads at startup use up the per-period limit, which must not delay recovery.
    #[test]
    fn recovery_bypasses_the_peer_limit() {
        let mut sync = MempoolSync::default();
        let synced = || (1..=6).map(PeerKey);
        assert_eq!(sync.due(ms(0), synced()).len(), 4);
        sync.on_dropped(ms(1_000), PeerKey(1));
        sync.on_dropped(ms(1_000), PeerKey(3));
        let due = sync.due(ms(3_000), synced());
        assert_eq!(due, [3, 1].map(|peer| (PeerKey(peer), None)));
    }

    #[test]
    fn reset_keeps_the_peers_whose_gossip_was_dropped() {
        let mut sync = MempoolSync::default();
        sync.on_dropped(ms(0), PeerKey(1));
        sync.reset();
        let due = sync.due(ms(2_000), (1..=6).map(PeerKey));
        assert_eq!(due, [6, 5, 4, 3, 1].map(|peer| (PeerKey(peer), None)));
    }

    #[test]
    fn timed_out_request_is_retried_after_a_delay() {
        let mut sync = MempoolSync::default();
        let synced = || [1].map(PeerKey).into_iter();
        assert_eq!(sync.due(ms(0), synced()).len(), 1);
        sync.on_timeout(ms(10_000), PeerKey(1));
        assert_eq!(sync.due(ms(10_000 + millis(TIMEOUT_BACKOFF)), synced()), []);
        assert_eq!(
            sync.due(
                ms(10_000 + millis(TIMEOUT_BACKOFF) + millis(QUIET_PERIOD)),
                synced()
            )
            .len(),
            1
        );
    }

    /// A schedule whose first downloads from `count` peers have ended at time 0.
    fn settled(count: u64) -> (MempoolSync, Vec<PeerKey>) {
        let (mut sync, peers) = (MempoolSync::default(), (1..=count).map(PeerKey));
        for peer in peers.clone() {
            sync.downloads.insert(peer, Download::new(ms(0)));
        }
        for (peer, _) in sync.due(ms(0), peers.clone()) {
            sync.on_page(ms(0), peer, None);
        }
        (sync, peers.collect())
    }

    /// The peers whose repair starts at `now`, if our digest is 1.
    fn repairs(sync: &mut MempoolSync, now: u64, synced: &[PeerKey]) -> Vec<u64> {
        sync.start_repairs(ms(now), synced, 1, BlockHash::default());
        let due = sync.due(ms(now), synced.iter().copied());
        due.into_iter().map(|(peer, _)| peer.0).collect()
    }

    #[test]
    fn only_a_lasting_difference_on_our_tip_is_repaired() {
        let (mut sync, peers) = settled(5);
        // Equal; empty; equal by now; different; different on another tip.
        for (peer, theirs, ours) in [(1, 1, 1), (2, 0, 1), (3, 1, 7), (4, 2, 1), (5, 2, 1)] {
            sync.on_digest(ms(20_000), PeerKey(peer), theirs, ours);
        }
        assert!(repairs(&mut sync, 21_999, &peers).is_empty());
        assert_eq!(repairs(&mut sync, 22_000, &peers[..4]), [4]);
        assert_eq!(repairs(&mut sync, 23_000, &peers), [5]);
        assert!(!sync.has_work());
    }

    #[test]
    fn difference_during_a_download_is_repaired_after_it() {
        let (mut sync, peers) = settled(1);
        sync.on_digest(ms(20_000), peers[0], 2, 1);
        assert_eq!(repairs(&mut sync, 22_000, &peers), [1]);
        sync.on_digest(ms(23_000), peers[0], 3, 1);
        assert!(repairs(&mut sync, 60_000, &peers).is_empty());
        sync.on_page(ms(60_000), peers[0], None);
        assert!(repairs(&mut sync, 74_999, &peers).is_empty());
        assert_eq!(repairs(&mut sync, 75_000, &peers), [1]);
    }

    #[test]
    fn unchanged_difference_is_repaired_again_unless_the_repair_found_nothing() {
        let (mut sync, peers) = settled(1);
        let mut repair = |now, theirs, has_found_nothing: bool| {
            sync.on_digest(ms(now - 2_000), peers[0], theirs, 1);
            let count = repairs(&mut sync, now, &peers).len();
            sync.on_page(ms(now), peers[0], None);
            if !has_found_nothing {
                sync.forget_comparison(peers[0]);
            }
            count
        };
        assert_eq!(repair(30_000, 2, false), 1);
        assert_eq!(repair(60_000, 2, true), 1);
        assert_eq!(repair(90_000, 2, true), 0);
        assert_eq!(repair(120_000, 3, true), 1);
    }

    #[test]
    fn large_mempool_comes_from_one_peer_but_no_peer_blocks_a_repair() {
        let (mut sync, peers) = settled(2);
        assert!(sync.try_fetch_large(ms(21_000), peers[0]));
        assert!(!sync.try_fetch_large(ms(21_500), peers[1]));
        assert!(sync.try_fetch_large(ms(22_000), peers[0]));
        sync.on_digest(ms(20_000), peers[1], 2, 1);
        assert_eq!(repairs(&mut sync, 22_000, &peers), [2]);
        assert!(sync.try_fetch_large(ms(22_000), peers[1]));
    }

    #[test]
    fn silent_peers_delay_other_repairs_for_a_limited_time() {
        let (mut sync, peers) = settled(6);
        for peer in &peers {
            sync.on_digest(ms(20_000), *peer, 2, 1);
        }
        assert_eq!(repairs(&mut sync, 22_000, &peers), [4, 3, 2, 1]);
        sync.on_page(ms(22_100), peers[0], None);
        assert_eq!(repairs(&mut sync, 22_500, &peers), [5]);
        assert!(repairs(&mut sync, 36_999, &peers).is_empty());
        assert_eq!(repairs(&mut sync, 37_000, &peers), [6]);
    }

    /// A peer that always returns another cursor is cut off, and our requests stay within its
    /// quota.
    #[test]
    fn endless_mempool_download_is_bounded() {
        let mut sync = MempoolSync::default();
        let peer = PeerKey(1);
        let mut times = Vec::new();
        for now in (0..600_000).step_by(500) {
            for _ in sync.due(ms(now), [peer].into_iter()) {
                times.push(now);
                sync.on_page(ms(now), peer, Some([1; 32]));
            }
        }
        assert_eq!(times.len(), MAX_PAGES as usize);
        let mut served = mempool_quota();
        assert!(
            times.iter().all(|now| served.try_acquire(ms(*now), 1)),
            "{times:?}"
        );
    }
}
