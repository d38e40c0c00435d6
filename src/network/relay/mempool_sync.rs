//! Mempool sync (as in BIP35) fetches the transactions that gossip has missed. This state machine,
//! which has no I/O and no clock, decides when to compare mempools with which peer.
//!
//! A *comparison* pages through a peer's mempool for transactions that we lack. A *digest* is a
//! checksum of all txids in a mempool, which peers report in their status; a *basic peer* reports
//! none. A peer is *trusted* if we or the operator chose it, or it is on the LAN.
//!
//! A comparison is due whenever there is a sign that a peer has what we lack. The periodic status
//! poll repeats that sign for as long as the mempools differ. Peers take turns, page by page, so no
//! transaction is downloaded twice and no peer can keep the others waiting for good.
//!
//! We gossip what we download, but *skip* a peer whose first comparison has not ended. A node that
//! joins would otherwise upload the mempool to all its peers, which have it. Equal digests would
//! not identify those peers, because each new transaction changes the digest. A skipped peer gets
//! our status after that comparison, and fetches what it lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use quarry_core::primitives::BlockHash;
use quarry_core::util::TokenBucket;

use crate::limits::{STALL_TIMEOUT, comparisons_quota, mempool_quota};
use crate::sync::PeerKey;
use crate::wire::{EMPTY_MEMPOOL_DIGEST, MempoolCursor};

/// Delay of a comparison that follows a failure. What was missing is often on its way.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The trusted peers that connect within this time of the first one count as our first peers. It
/// covers the dials after a start. With a longer one, a peer that reconnects could keep the wallets
/// waiting.
const FIRST_PEERS_TIME: Duration = Duration::from_secs(10);
/// How long we wait for the first comparison with such a peer: enough for 35 MB at 1 Mbit/s. Wallet
/// payments can wait for that comparison, so this also bounds how long a peer can delay them by
/// sending pages without end.
const FIRST_COMPARISON_TIMEOUT: Duration = Duration::from_secs(300);

/// A request for one page of a peer's mempool.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PageRequest {
    pub(crate) peer: PeerKey,
    /// `None` for the first page.
    pub(crate) after: Option<MempoolCursor>,
    /// Whether we have dropped gossip from this peer, so that even the newest transactions count.
    pub(crate) has_gap: bool,
}

/// The next page of a comparison in progress.
#[derive(Debug, Clone, Copy)]
struct NextPage {
    /// When the previous page ended.
    since: Duration,
    after: MempoolCursor,
}

/// The state of mempool sync with one peer.
#[derive(Debug)]
struct Peer {
    /// Trusted and untrusted peers take turns separately, so that a hostile peer delays only the
    /// peers of its own kind.
    is_trusted: bool,
    /// The digest in the peer's latest status. A basic peer has none.
    digest: Option<u64>,
    /// When the next comparison is due.
    due: Option<Duration>,
    /// Whether we have dropped or rejected transactions from this peer since the last comparison.
    has_gap: bool,
    /// Whether this is one of our first peers, and its mempool may still have what we lack.
    is_awaited: bool,
    /// When the first comparison ended, or the peer's digest made it unnecessary.
    compared_at: Option<Duration>,
    /// Whether we have left the peer out of our gossip of a download, and owe it a status.
    is_skipped: bool,
    /// When we first requested a page.
    first_request: Option<Duration>,
    /// When we last requested a page.
    last_request: Duration,
    /// Our tip when we last found transactions here that we could not accept.
    rejected_at_tip: Option<BlockHash>,
    next_page: Option<NextPage>,
    /// While a page is requested: the time at which the peer's turn ends even without a response.
    stall_at: Option<Duration>,
    /// Limits how often a new comparison starts.
    comparisons: TokenBucket,
    /// Keeps our requests within the peer's quota.
    pages: TokenBucket,
}

impl Peer {
    /// Makes a comparison due at `due`, unless one is due earlier.
    fn schedule(&mut self, due: Duration) {
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
    }

    /// Whether the first comparison has taken too long to be awaited.
    fn is_overdue(&self, now: Duration) -> bool {
        self.first_request.is_some_and(|first| now >= first + FIRST_COMPARISON_TIMEOUT)
    }

    /// Since when the peer has waited for its turn, if it could take one now.
    fn waiting_since(&mut self, now: Duration) -> Option<Duration> {
        let comparison_due =
            self.due.filter(|due| *due <= now && self.comparisons.available(now) > 0);
        let since = match self.next_page {
            Some(page) => page.since,
            None => comparison_due?,
        };
        let can_request = self.stall_at.is_none() && self.pages.available(now) > 0;
        can_request.then_some(since)
    }

    /// Schedules a comparison if a new tip may have made rejected transactions acceptable, and
    /// cancels one that could find nothing.
    fn update_schedule(&mut self, now: Duration, our_digest: u64, tip: BlockHash) {
        if self.rejected_at_tip.is_some_and(|old_tip| old_tip != tip) {
            self.rejected_at_tip = None;
            self.has_gap = true;
            self.schedule(now);
        }
        let has_nothing_new = self
            .digest
            .is_some_and(|digest| digest == our_digest || digest == EMPTY_MEMPOOL_DIGEST);
        if has_nothing_new && !self.has_gap {
            self.due = None;
            self.next_page = None;
            self.is_awaited = false;
            self.compared_at.get_or_insert(now);
        }
    }

    /// Starts the peer's turn, with the next page of its comparison or the first page of a new one.
    fn start_turn(&mut self, now: Duration, key: PeerKey) -> PageRequest {
        let after = self.next_page.take().map(|page| page.after);
        let request = PageRequest { peer: key, after, has_gap: self.has_gap };
        if after.is_none() {
            self.due = None;
            self.has_gap = false;
            self.comparisons.charge(1);
        }
        self.pages.charge(1);
        self.first_request.get_or_insert(now);
        self.last_request = now;
        self.stall_at = Some(now + STALL_TIMEOUT);
        request
    }
}

/// Schedules the comparisons of our mempool with those of our peers.
#[derive(Debug, Default)]
pub(crate) struct MempoolSync {
    peers: BTreeMap<PeerKey, Peer>,
    /// When we last went from no trusted peer to one.
    first_peer_at: Duration,
}

impl MempoolSync {
    pub(crate) fn remove_peer(&mut self, key: PeerKey) {
        self.peers.remove(&key);
    }

    /// Records the digest in a peer's status. A basic peer, which has none, is queried once.
    pub(crate) fn on_status(
        &mut self,
        now: Duration,
        key: PeerKey,
        is_trusted: bool,
        digest: Option<u64>,
    ) {
        if is_trusted && !self.peers.values().any(|peer| peer.is_trusted) {
            self.first_peer_at = now;
        }
        let is_awaited = is_trusted && now < self.first_peer_at + FIRST_PEERS_TIME;
        let peer = self.peers.entry(key).or_insert_with(|| Peer {
            is_trusted,
            digest,
            due: Some(now),
            has_gap: false,
            is_awaited,
            compared_at: None,
            is_skipped: false,
            first_request: None,
            last_request: Duration::ZERO,
            rejected_at_tip: None,
            next_page: None,
            stall_at: None,
            comparisons: comparisons_quota(),
            pages: mempool_quota().with_margin(),
        });
        peer.digest = digest;
        if digest.is_some() {
            peer.schedule(now);
        }
    }

    /// Records that we have not accepted all of a peer's gossip, which it will not repeat.
    pub(crate) fn on_gap(&mut self, now: Duration, key: PeerKey) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.has_gap = true;
            peer.schedule(now + RETRY_DELAY);
        }
    }

    /// Repeats a comparison that has failed, or has left transactions out.
    pub(crate) fn retry(&mut self, now: Duration, key: PeerKey) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.schedule(now + RETRY_DELAY);
        }
    }

    /// Repeats a comparison once we have left `tip`, at which we reject some of the transactions.
    pub(crate) fn on_rejected(&mut self, key: PeerKey, tip: BlockHash) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.rejected_at_tip.get_or_insert(tip);
        }
    }

    /// Extends the turn of a peer whose response is arriving.
    pub(crate) fn on_progress(&mut self, key: PeerKey, until: Duration) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.stall_at = peer.stall_at.map(|at| at.max(until));
        }
    }

    /// Ends a peer's turn. `next` is the cursor of its following page, if there is one.
    pub(crate) fn on_page(&mut self, now: Duration, key: PeerKey, next: Option<MempoolCursor>) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.stall_at = None;
            peer.next_page = next.map(|after| NextPage { since: now, after });
            peer.is_awaited &= next.is_some() && !peer.is_overdue(now);
            if next.is_none() {
                peer.compared_at.get_or_insert(now);
            }
        }
    }

    /// Ends a comparison after a failure that may not recur, and schedules another.
    pub(crate) fn on_transient_failure(&mut self, now: Duration, key: PeerKey) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.stall_at = None;
            peer.next_page = None;
            peer.is_awaited &= !peer.is_overdue(now);
            peer.schedule(now + RETRY_DELAY);
        }
    }

    /// Ends a comparison after a failure that a retry would only repeat.
    pub(crate) fn on_failure(&mut self, key: PeerKey) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.stall_at = None;
            peer.next_page = None;
            peer.is_awaited = false;
            peer.compared_at.get_or_insert(peer.last_request);
        }
    }

    /// Records that we gossip a download from `source`, and returns the peers to leave out. A basic
    /// peer is never skipped, because a status would not make it fetch anything.
    pub(crate) fn exclude_from_gossip(&mut self, source: PeerKey) -> Vec<PeerKey> {
        // The download itself can end a comparison, by making our digest equal to the peer's. If the
        // source has disconnected, we skip all peers that compare mempools.
        let requested_at = self.peers.get(&source).map_or(Duration::ZERO, |peer| peer.last_request);
        let mut excluded = vec![source];
        for (key, peer) in &mut self.peers {
            let was_compared = peer.compared_at.is_some_and(|time| time <= requested_at);
            if *key != source && peer.digest.is_some() && !was_compared {
                peer.is_skipped = true;
                excluded.push(*key);
            }
        }
        excluded
    }

    /// Returns the skipped peers that need our status now. Before the end of our download, a status
    /// would make each of them request the IDs of our incomplete mempool.
    pub(crate) fn take_status_recipients(&mut self) -> Vec<PeerKey> {
        let mut recipients = Vec::new();
        for (key, peer) in &mut self.peers {
            if peer.is_skipped && peer.compared_at.is_some() {
                peer.is_skipped = false;
                recipients.push(*key);
            }
        }
        recipients
    }

    /// Whether a comparison has yet to begin or to continue, or a skipped peer awaits our status.
    pub(crate) fn has_work(&self, tip: BlockHash) -> bool {
        self.peers.values().any(|peer| {
            peer.due.is_some()
                || peer.next_page.is_some()
                || peer.is_skipped
                || peer.rejected_at_tip.is_some_and(|old_tip| old_tip != tip)
        })
    }

    /// Whether one of our first peers may have transactions that we have yet to fetch. One peer is
    /// not enough, because it may have just started too.
    pub(crate) fn lacks_mempool(&self) -> bool {
        self.peers.values().any(|peer| peer.is_awaited)
    }

    /// Whether the first comparisons may be postponed until the last few blocks have arrived, whose
    /// coins the peers' transactions may spend. They are postponed for at most `STALL_TIMEOUT`.
    pub(crate) fn can_await_blocks(&self, now: Duration) -> bool {
        let is_recently_due = |peer: &Peer| peer.due.is_some_and(|due| now < due + STALL_TIMEOUT);
        self.lacks_mempool()
            && self.peers.values().filter(|peer| peer.is_awaited).all(is_recently_due)
    }

    /// Starts the turn of the peer that has waited longest.
    pub(crate) fn next_request(
        &mut self,
        now: Duration,
        our_digest: u64,
        tip: BlockHash,
    ) -> Option<PageRequest> {
        let mut trusted_has_turn = false;
        let mut untrusted_has_turn = false;
        for peer in self.peers.values_mut() {
            peer.update_schedule(now, our_digest, tip);
            let has_turn = peer.stall_at.is_some_and(|stall_at| now < stall_at);
            if peer.is_trusted {
                trusted_has_turn |= has_turn;
            } else {
                untrusted_has_turn |= has_turn;
            }
        }

        let must_wait =
            |peer: &Peer| if peer.is_trusted { trusted_has_turn } else { untrusted_has_turn };
        let (_, key) = self
            .peers
            .iter_mut()
            .filter(|(_, peer)| !must_wait(peer))
            .filter_map(|(key, peer)| Some((peer.waiting_since(now)?, *key)))
            .min_by_key(|(since, _)| *since)?;
        Some(self.peers.get_mut(&key)?.start_turn(now, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ms;

    const OURS: u64 = 1;
    const TIP: BlockHash = BlockHash::from_bytes([1; 32]);
    const CURSOR: MempoolCursor = [1; 32];

    /// A schedule with a trusted peer for each digest, numbered from 0.
    fn with_peers(digests: &[Option<u64>]) -> MempoolSync {
        let mut sync = MempoolSync::default();
        for (key, digest) in (0..).zip(digests) {
            sync.on_status(ms(0), PeerKey(key), true, *digest);
        }
        sync
    }

    /// The peer whose turn starts at `now`.
    fn turn(sync: &mut MempoolSync, now: u64) -> Option<u64> {
        let request = sync.next_request(ms(now), OURS, TIP);
        request.map(|request| request.peer.0)
    }

    /// The peers whose whole comparisons take place at `now`.
    fn compare_all(sync: &mut MempoolSync, now: u64) -> Vec<u64> {
        let compare = || {
            let key = turn(sync, now)?;
            sync.on_page(ms(now), PeerKey(key), None);
            Some(key)
        };
        std::iter::from_fn(compare).collect()
    }

    #[test]
    fn each_status_with_a_difference_starts_a_comparison() {
        let digests = [Some(OURS), Some(0), Some(2), None];
        let mut sync = with_peers(&digests);
        assert_eq!(compare_all(&mut sync, 0), [2, 3]);
        assert!(!sync.has_work(TIP));
        for (key, digest) in (0..).zip(digests) {
            sync.on_status(ms(9_000), PeerKey(key), true, digest);
        }
        assert_eq!(compare_all(&mut sync, 9_000), [2], "not the basic peer");
    }

    #[test]
    fn mempool_is_lacking_until_each_first_peer_is_compared() {
        let mut sync = with_peers(&[Some(2), Some(0), Some(OURS)]);
        assert_eq!(turn(&mut sync, 0), Some(0));
        sync.on_page(ms(1), PeerKey(0), Some(CURSOR));
        assert!(sync.lacks_mempool(), "the other peers have nothing for us");
        sync.on_transient_failure(ms(2), PeerKey(0));
        assert!(sync.lacks_mempool());
        assert_eq!(compare_all(&mut sync, 2_000), [0]);
        assert!(!sync.lacks_mempool());
    }

    #[test]
    fn neither_an_untrusted_nor_a_later_peer_is_awaited() {
        let mut sync = with_peers(&[Some(OURS)]);
        assert_eq!(turn(&mut sync, 0), None);
        sync.on_status(ms(1), PeerKey(1), false, Some(2));
        sync.on_status(FIRST_PEERS_TIME, PeerKey(2), true, Some(2));
        assert!(!sync.lacks_mempool());
        for key in [0, 2] {
            sync.remove_peer(PeerKey(key));
        }
        sync.on_status(2 * FIRST_PEERS_TIME, PeerKey(3), true, Some(2));
        assert!(sync.lacks_mempool(), "the node had no trusted peer");
    }

    #[test]
    fn endless_pages_and_failures_are_not_awaited_for_ever() {
        let mut sync = with_peers(&[Some(2), Some(3)]);
        assert_eq!(turn(&mut sync, 0), Some(0));
        sync.on_page(ms(0), PeerKey(0), Some(CURSOR));
        sync.on_failure(PeerKey(1));
        assert!(sync.lacks_mempool());
        sync.on_page(FIRST_COMPARISON_TIMEOUT, PeerKey(0), Some(CURSOR));
        assert!(!sync.lacks_mempool());
    }

    #[test]
    fn only_the_first_comparison_awaits_blocks_and_not_for_long() {
        let mut sync = with_peers(&[Some(2)]);
        assert!(sync.can_await_blocks(ms(1)) && !sync.can_await_blocks(STALL_TIMEOUT));
        assert_eq!(compare_all(&mut sync, 1), [0]);
        sync.on_status(ms(2), PeerKey(0), true, Some(3));
        assert!(!sync.can_await_blocks(ms(2)));
    }

    #[test]
    fn mempool_that_all_peers_share_comes_from_one() {
        let mut sync = with_peers(&[Some(2); 8]);
        assert_eq!([0, 1].map(|now| turn(&mut sync, now)), [Some(0), None]);
        sync.on_page(ms(2), PeerKey(0), None);
        assert_eq!(sync.next_request(ms(2), 2, TIP), None);
        assert!(!sync.has_work(TIP));
    }

    #[test]
    fn download_is_gossiped_only_to_empty_basic_and_compared_peers() {
        let mut sync = with_peers(&[Some(2), Some(2), Some(3), Some(EMPTY_MEMPOOL_DIGEST), None]);
        assert_eq!(turn(&mut sync, 0), Some(0));
        assert_eq!(sync.exclude_from_gossip(PeerKey(0)), [0, 1, 2].map(PeerKey));
        sync.on_page(ms(0), PeerKey(0), None);
        assert_eq!(compare_all(&mut sync, 0), [1, 2, 4]);

        for key in 0..3 {
            sync.on_status(ms(9_000), PeerKey(key), true, Some(4));
        }
        assert_eq!(turn(&mut sync, 9_000), Some(0));
        assert_eq!(sync.exclude_from_gossip(PeerKey(0)), [PeerKey(0)], "a later repair");
    }

    /// The mempool has its new digest before the network task has the result of the validation.
    #[test]
    fn download_that_makes_the_digests_equal_is_not_gossiped() {
        let mut sync = with_peers(&[Some(2); 3]);
        assert_eq!(turn(&mut sync, 0), Some(0));
        assert_eq!(sync.next_request(ms(1), 2, TIP), None);
        assert_eq!(sync.exclude_from_gossip(PeerKey(0)), [0, 1, 2].map(PeerKey));
        assert_eq!(sync.take_status_recipients(), [1, 2].map(PeerKey));
    }

    #[test]
    fn skipped_peer_gets_one_status_however_its_first_comparison_ends() {
        let mut sync = with_peers(&[Some(2), Some(3), Some(4), Some(5)]);
        assert_eq!(turn(&mut sync, 0), Some(0));
        assert_eq!(sync.exclude_from_gossip(PeerKey(0)).len(), 4);
        sync.on_page(ms(0), PeerKey(0), None);
        assert_eq!(turn(&mut sync, 0), Some(1));
        sync.on_page(ms(1), PeerKey(1), Some(CURSOR));
        assert_eq!(turn(&mut sync, 1), Some(2));
        assert_eq!(sync.take_status_recipients(), []);

        sync.on_failure(PeerKey(2));
        // This digest may be stale, so it does not show that the peer needs no status.
        sync.on_status(ms(1), PeerKey(3), true, Some(OURS));
        assert_eq!(compare_all(&mut sync, 1), [1]);
        assert!(sync.has_work(TIP));
        assert_eq!(sync.take_status_recipients(), [1, 2, 3].map(PeerKey));
        assert!(!sync.has_work(TIP));
    }

    #[test]
    fn constant_gaps_neither_postpone_a_comparison_nor_exceed_the_quota() {
        let mut sync = with_peers(&[Some(OURS)]);
        assert_eq!(turn(&mut sync, 0), None);
        let times = (0..=20_000).step_by(100).filter(|now| {
            sync.on_gap(ms(*now), PeerKey(0));
            !compare_all(&mut sync, *now).is_empty()
        });
        let times: Vec<_> = times.collect();
        assert_eq!(times, [1_000, 2_100, 3_200, 4_300, 6_000, 11_000, 16_000]);
    }

    #[test]
    fn rejected_transactions_are_tried_again_at_the_next_tip() {
        let mut sync = with_peers(&[Some(2)]);
        assert_eq!(compare_all(&mut sync, 0), [0]);
        sync.on_rejected(PeerKey(0), TIP);
        assert_eq!(turn(&mut sync, 9_000), None);
        let request = sync.next_request(ms(9_000), OURS, BlockHash::ZERO);
        assert!(request.is_some());
    }

    #[test]
    fn turn_ends_when_the_response_stalls() {
        let mut sync = with_peers(&[Some(2), Some(3)]);
        assert_eq!(turn(&mut sync, 0), Some(0));
        assert_eq!(turn(&mut sync, 1_999), None);
        sync.on_progress(PeerKey(0), ms(5_000));
        assert_eq!(turn(&mut sync, 4_999), None);
        assert_eq!(turn(&mut sync, 5_000), Some(1));
    }

    #[test]
    fn untrusted_peers_do_not_delay_a_trusted_one() {
        let mut sync = MempoolSync::default();
        for key in 0..=100 {
            sync.on_status(ms(key), PeerKey(key), key == 100, Some(2));
        }
        assert_eq!([(); 3].map(|()| turn(&mut sync, 100)), [Some(0), Some(100), None]);
    }

    #[test]
    fn endless_mempool_keeps_to_the_quota_and_lets_others_have_their_turn() {
        let mut sync = with_peers(&[Some(2), Some(3)]);
        let (mut served, mut turns) = (mempool_quota(), Vec::new());
        for now in (10..60_000).step_by(10) {
            if let Some(key) = turn(&mut sync, now) {
                assert!(key == 1 || served.try_acquire(ms(now), 1));
                sync.on_page(ms(now), PeerKey(key), (key == 0).then_some(CURSOR));
                turns.push(key);
            }
        }
        assert_eq!(turns[..3], [0, 1, 0]);
        assert!(turns.len() > 50, "{}", turns.len());
    }
}
