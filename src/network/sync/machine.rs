//! The sync state machine: dispatches events to header sync and block download.
//!
//! A peer's *claim* is the best chain that its status reports. The *sync target* is the chain with
//! the most work that we have or that a peer can supply. All times are durations on the caller's
//! monotonic clock.

use std::collections::BTreeMap;
use std::time::Duration;

use quarry_core::primitives::BlockHash;
use quarry_core::util::log;

use super::blocks::BlockSync;
use super::claim::Obstacle;
use super::downlink::Arrivals;
use super::downloads::Reconstructing;
use super::headers::{HeaderSync, is_presyncing};
use super::ranges::Ranges;
use super::shared::{Peer, Shared};
use super::timeouts::Progress;
use super::types::{
    BetterChain, CandidateTips, ChainSnapshot, PeerChains, PeerKey, PeerStatus, RequestFailure,
    RequestId, SyncAction, SyncEvent, SyncMisbehavior,
};
use crate::limits::STALL_TIMEOUT;

/// Sizes of the collections in a [`Sync`] that peers can cause to grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg(test)]
pub(crate) struct Sizes {
    /// Connected peers.
    pub peers: usize,
    /// Requests in flight.
    pub requests: usize,
    /// Missing blocks in the download window.
    pub wanted: usize,
    /// Bytes of downloaded blocks that have not been submitted yet.
    pub(crate) held_bytes: usize,
    /// Bytes of the blocks of ranges that the chain has not accepted yet.
    pub(crate) range_bytes: usize,
    /// Bytes of presync state, excluding state currently held by validation tasks.
    pub(crate) presync_bytes: usize,
}

/// The headers-first sync state machine. See the [module documentation](super) for its contract.
#[derive(Debug)]
pub struct Sync {
    shared: Shared,
    headers: HeaderSync,
    blocks: BlockSync,
}

impl Sync {
    /// Creates a state machine for the given chain state, with no peers.
    pub fn new(snapshot: ChainSnapshot) -> Self {
        let mut blocks = BlockSync::default();
        blocks.downloads.set_missing(&snapshot.missing);
        Self {
            shared: Shared {
                snapshot,
                peers: BTreeMap::new(),
                ranges: Ranges::default(),
                requests: BTreeMap::new(),
                last_request: 0,
                now: Duration::ZERO,
                actions: Vec::new(),
            },
            headers: HeaderSync::default(),
            blocks,
        }
    }

    /// Handles one event, and returns the actions to perform.
    pub(crate) fn on_event(&mut self, now: Duration, event: SyncEvent) -> Vec<SyncAction> {
        let shared = &mut self.shared;
        shared.now = now;
        match event {
            SyncEvent::PeerStatus { peer: key, status } => {
                let peer = shared.peers.entry(key).or_insert_with(|| Peer::new(status));
                if peer.claim.update(status) {
                    peer.blocks.on_new_tip();
                }
            }
            SyncEvent::PeerHas { peer, status } => {
                shared.with_peer(peer, |peer| peer.claim.prove(status))
            }
            SyncEvent::PeerGone { peer } => {
                shared.peers.remove(&peer);
                shared.requests.retain(|_, key| *key != peer);
                self.blocks.remove_peer(peer);
            }
            SyncEvent::Snapshot(snapshot) => self.on_snapshot(snapshot),
            SyncEvent::UnknownParent { peer } => {
                shared.with_peer(peer, |peer| peer.headers.on_unknown_parent())
            }
            SyncEvent::HeadersReceived { request, headers } => {
                if !self.blocks.has_request(request)
                    && let Some(peer) = shared.requests.remove(&request)
                {
                    HeaderSync::on_response(shared, peer, headers);
                }
            }
            SyncEvent::RangeReceived { request, response } => {
                if let Some(peer) = shared.requests.remove(&request)
                    && HeaderSync::on_range(shared, peer, response)
                {
                    self.blocks.on_range(now);
                }
            }
            SyncEvent::BlocksReceived { request, response } => {
                self.blocks.on_response(shared, request, response)
            }
            SyncEvent::RequestFailed { request, failure } => self.on_failed(request, failure),
            SyncEvent::HeadersValidated { peer, result, presync, proven_chain, snapshot } => {
                if let Some(chain) = proven_chain
                    && let Some(peer) = shared.peers.get_mut(&peer)
                {
                    let max_target_work =
                        self.blocks.max_started_work.max(shared.snapshot.target_work);
                    self.headers.on_stored(peer, chain, max_target_work);
                }
                self.on_snapshot(snapshot);
                HeaderSync::on_validated(&mut self.shared, peer, result, presync);
            }
            SyncEvent::BlocksValidated { results, snapshot } => {
                // Apply the results first, so that the snapshot decides what is still missing.
                for peer in self.blocks.on_validated(shared, &results) {
                    shared.with_peer(peer, |peer| peer.headers.restart());
                }
                if let Some((source, misbehavior)) = shared.ranges.on_validated(&results) {
                    shared.penalize(source, misbehavior);
                }
                self.on_snapshot(snapshot);
            }
        }
        self.drive()
    }

    /// Handles stalls and expired backoffs, and returns the actions to perform.
    pub(crate) fn on_tick(&mut self, now: Duration) -> Vec<SyncAction> {
        self.shared.now = now;
        HeaderSync::check_stalls(&mut self.shared);
        self.blocks.check_stalls(&mut self.shared);
        self.drive()
    }

    /// Issues all requests and validations that are possible now.
    fn drive(&mut self) -> Vec<SyncAction> {
        self.headers.drive(&mut self.shared);
        self.blocks.drive(&mut self.shared);
        std::mem::take(&mut self.shared.actions)
    }

    /// Adopts a snapshot of the local chain, unless a newer one has already arrived.
    fn on_snapshot(&mut self, snapshot: ChainSnapshot) {
        let shared = &mut self.shared;
        if snapshot.stamp < shared.snapshot.stamp {
            return;
        }
        if snapshot.best_header_work < shared.snapshot.best_header_work {
            // A block was invalidated. Headers that peers sent on top of it must not set the work
            // threshold for their next chain.
            for peer in shared.peers.values_mut() {
                peer.claim.forget_sent();
            }
        }
        if snapshot.tip_height > shared.snapshot.tip_height {
            self.headers.on_new_tip();
        }
        shared.ranges.on_snapshot(&snapshot);
        shared.snapshot = snapshot;
        self.blocks.on_snapshot(shared);
    }

    /// Ends a failed request and pauses its peer. A timeout or a malformed response is also
    /// penalized.
    fn on_failed(&mut self, request: RequestId, failure: RequestFailure) {
        let shared = &mut self.shared;
        let now = shared.now;
        let Some(key) = shared.requests.remove(&request) else {
            return;
        };
        log::debug!(peer = key.0, request = request.0, ?failure, "request failed");
        if self.blocks.has_request(request) {
            self.blocks.on_failed(shared, request, failure);
        } else {
            shared.with_peer(key, |peer| peer.headers.on_failed());
        }
        shared.with_peer(key, |peer| peer.back_off(now));
        match failure {
            RequestFailure::Timeout => shared.penalize(key, SyncMisbehavior::Silent),
            RequestFailure::Malformed => shared.penalize(key, SyncMisbehavior::Malformed),
            RequestFailure::RateLimited | RequestFailure::Broken => {}
        }
    }

    /// Extends the deadline of a request whose response is arriving.
    pub(crate) fn on_progress(&mut self, now: Duration, request: RequestId, progress: Progress) {
        let shared = &mut self.shared;
        if self.blocks.has_request(request) {
            self.blocks.on_progress(shared, now, request, progress);
        } else if let Some(&key) = shared.requests.get(&request) {
            shared.with_peer(key, |peer| peer.headers.extend_deadline(progress.until));
            if progress.is_receiving && shared.ranges.source() == Some(key) {
                self.blocks.on_range(now);
            }
        }
    }

    /// Samples the load on our own link, and extends the deadlines of requests while that link is
    /// busy. `received` is the total number of bytes that the node has received.
    pub(crate) fn on_traffic(&mut self, now: Duration, received: u64, arrivals: Arrivals) {
        let is_busy = self.blocks.is_link_busy(now, received, arrivals);
        self.blocks.excuse_requests(&mut self.shared, now, is_busy);
        // Extend the deadlines of headers requests only during a block download. Otherwise slow
        // headers responses would keep the link busy, and so extend each other's deadlines.
        if is_busy && (!self.blocks.downloads.is_empty() || self.shared.ranges.source().is_some()) {
            for peer in self.shared.peers.values_mut() {
                peer.headers.extend_deadline(now + STALL_TIMEOUT);
            }
        }
    }

    /// Ends a blocks request whose response was a compact block, and returns its peer. No new
    /// request starts, so that the caller can first report the reconstruction.
    pub(crate) fn on_compact_block(&mut self, request: RequestId) -> Option<PeerKey> {
        self.blocks.withdraw(&mut self.shared, request)
    }

    /// Replaces the list of blocks that are being reconstructed from compact blocks.
    pub(crate) fn set_reconstructions(
        &mut self,
        now: Duration,
        reconstructions: Vec<Reconstructing>,
    ) -> Vec<SyncAction> {
        if !self.blocks.downloads.set_reconstructions(reconstructions) {
            return Vec::new();
        }
        self.shared.now = now;
        self.drive()
    }

    /// Handles `invalidateblock` or `reconsiderblock`. Peers are not to blame for the blocks that
    /// have become invalid, and their chains may have become valid.
    pub(crate) fn on_validity_changed(&mut self, is_invalid: impl Fn(&BlockHash) -> bool) {
        self.blocks.downloads.remove(&is_invalid);
        self.shared.ranges.clear();
        for peer in self.shared.peers.values_mut() {
            peer.claim.on_validity_changed(&is_invalid);
        }
    }

    /// Whether a block has arrived, or is requested from a peer that has not stalled.
    pub(crate) fn is_downloading_block(&self, hash: &BlockHash) -> bool {
        self.blocks.downloads.is_assigned(hash)
    }

    /// Whether no block is missing and no peer claims a better chain.
    pub(crate) fn is_idle(&self) -> bool {
        let is_ahead = |peer: &Peer| peer.claim.is_better(&self.shared.snapshot);
        self.blocks.downloads.is_empty() && !self.shared.peers.values().any(is_ahead)
    }

    /// Whether block download is active: a connected peer has the missing blocks, and there has
    /// been recent progress.
    pub(crate) fn is_downloading(&self) -> bool {
        self.blocks.is_active(&self.shared)
    }

    /// Whether a peer is delivering a better chain, even if that has only one more block.
    pub(crate) fn is_syncing(&self) -> bool {
        self.is_downloading() || self.best_claim(|_| true).is_some()
    }

    /// The best claimed chain whose headers we are waiting for, if any.
    fn best_claim(&self, is_trusted: impl Fn(PeerKey) -> bool) -> Option<BetterChain> {
        let is_far_behind = self.blocks.is_far_behind() || self.shared.ranges.source().is_some();
        let is_in_ibd = is_far_behind && self.is_downloading();
        self.headers.best_claim(&self.shared, is_in_ibd, is_trusted)
    }

    /// Number of blocks between our tip and the best chain that is being downloaded or credibly
    /// claimed.
    #[cfg(test)]
    pub(super) fn blocks_behind(&self) -> u32 {
        let chains = self.peer_chains(|_| true);
        [chains.download, chains.claim]
            .into_iter()
            .flatten()
            .map(|chain| chain.end.best_height.saturating_sub(chain.height))
            .max()
            .unwrap_or(0)
    }

    /// Summarizes what sync knows about the chains of our peers.
    pub(crate) fn peer_chains(&self, is_trusted: impl Fn(PeerKey) -> bool) -> PeerChains {
        let best_header_work = self.shared.snapshot.best_header_work;
        let lacks_best_header = |peer: &Peer| peer.claim.status().work < best_header_work;
        PeerChains {
            undelivered: self.best_undelivered_claim(&is_trusted),
            download: self.downloading_chain(),
            claim: self.best_claim(is_trusted),
            has_other_chain: self.shared.peers.values().any(lacks_best_header),
            // Sync does not know these two values. Its callers fill them in.
            is_connecting: false,
            lacks_mempool: false,
        }
    }

    /// The best claim of a trusted peer for which we have stopped waiting.
    fn best_undelivered_claim(&self, is_trusted: impl Fn(PeerKey) -> bool) -> Option<PeerStatus> {
        self.shared
            .peers
            .iter()
            .filter(|&(&key, _)| {
                is_trusted(key) && self.obstacle(key) == Some(Obstacle::Undelivered)
            })
            .map(|(_, peer)| peer.claim.status())
            .max_by_key(|status| status.work)
    }

    /// The sync target while its blocks are being downloaded, or else the chain whose ranges are.
    fn downloading_chain(&self) -> Option<BetterChain> {
        let snapshot = &self.shared.snapshot;
        if !self.is_downloading() {
            return None;
        }
        let Some((first_missing_height, _)) = snapshot.missing.first() else {
            let source = self.shared.peers.get(&self.shared.ranges.source()?)?;
            let height = snapshot.tip_height;
            return Some(BetterChain::new(source.claim.best(), height, height));
        };
        let target = PeerStatus {
            best_hash: snapshot.target,
            best_height: snapshot.target_height,
            work: snapshot.target_work,
        };
        // We have the target's blocks up to the parent of the first missing one.
        Some(BetterChain::new(target, first_missing_height - 1, snapshot.tip_height))
    }

    /// Returns the sizes of the internal collections.
    #[cfg(test)]
    pub(crate) fn sizes(&self) -> Sizes {
        Sizes {
            peers: self.shared.peers.len(),
            requests: self.shared.requests.len(),
            wanted: self.blocks.downloads.len(),
            held_bytes: self.blocks.downloads.held_bytes(),
            range_bytes: self.shared.ranges.bytes(),
            presync_bytes: self
                .shared
                .peers
                .values()
                .map(|peer| peer.headers.presync_bytes())
                .sum(),
        }
    }

    /// Returns the chains that could be downloaded. When they change, the caller must supply a new
    /// [`ChainSnapshot`].
    pub(crate) fn candidate_tips(&self) -> CandidateTips {
        let now = self.shared.now;
        let mut peer_tips: Vec<_> = self
            .shared
            .peers
            .values()
            .filter(|peer| !peer.claim.is_withholding(now))
            .flat_map(|peer| peer.claim.tips())
            .collect();
        peer_tips.sort_unstable();
        peer_tips.dedup();
        CandidateTips { peer_tips, unavailable_blocks: self.blocks.unavailable.blocks(now) }
    }

    /// What keeps us from following a peer's chain, assuming that it has more work than ours.
    pub(crate) fn obstacle(&self, key: PeerKey) -> Option<Obstacle> {
        let peer = self.shared.peers.get(&key)?;
        let undelivered = self.has_given_up_on(peer).then_some(Obstacle::Undelivered);
        peer.claim.obstacle(self.shared.now).or(undelivered)
    }

    /// Whether we have stopped waiting for the headers or the blocks of a peer's chain.
    fn has_given_up_on(&self, peer: &Peer) -> bool {
        let shared = &self.shared;
        let downloads = &self.blocks.downloads;
        if downloads.is_reconstructing() {
            // On a slow link, all other responses wait behind that block's transactions.
            return false;
        }
        if peer.claim.is_unproven(&shared.snapshot) {
            return !self.headers.believes(shared, peer) && !is_presyncing(peer, shared.now);
        }

        let work = peer.claim.status().work;
        let has_started = work <= self.blocks.max_started_work;
        let has_finished = downloads.is_empty() && work <= shared.snapshot.target_work;
        has_started && !has_finished && !self.is_downloading()
    }

    /// The height that the presync of a peer's headers has reached, while it runs.
    pub(crate) fn presync_height(&self, key: PeerKey) -> Option<u32> {
        let peer = self.shared.peers.get(&key)?;
        peer.headers.presync_heights().map(|heights| heights.end)
    }
}
