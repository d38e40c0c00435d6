//! The sync state machine: peers, requests in flight and event dispatch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{Block, BlockHash, Work};

use super::downlink::{Arrivals, Downlink};
use super::downloads::{BlocksResponse, Download, Downloads, Reconstructing};
use super::peer::{HeaderState, NextHeaders, Obstacle, Peer};
use super::types::{
    BetterChain, CandidateTips, ChainSnapshot, IBD_THRESHOLD, PeerChains, PeerKey, PeerStatus,
    RequestFailure, RequestId, SyncAction, SyncEvent, SyncMisbehavior, SyncState,
};
use super::unavailable_blocks::UnavailableBlocks;
use crate::chain::PreparedBlock;
use crate::network::limits::STALL_TIMEOUT;
use crate::network::progress::Progress;
use crate::wire::limits::MAX_HEADERS;

/// Safety bound on requests in flight, far above what the download windows allow.
const MAX_REQUESTS: usize = 512;
/// Block download counts as inactive after this long without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);
/// A slow response gets no more time once this many bytes from other peers are waiting for it, or
/// one slow link would set the pace of IBD.
const MAX_WAITING_BYTES: usize = 4 << 20;
/// Longest time for which our own busy link excuses a response: two full blocks at 107 kbit/s.
const MAX_SHARED_TIME: Duration = Duration::from_secs(150);
/// The same during IBD. After small blocks, two responses can have 4 MiB each.
const MAX_SHARED_TIME_IN_IBD: Duration = Duration::from_secs(600);
/// Headers requests without a proof after which claims no longer count, so that false ones cannot
/// pause mining for ever. Those for the presync of a fork twice as long as our chain are added.
const MAX_UNPROVEN_REQUESTS: usize = 8;

/// A request in flight.
#[derive(Debug)]
enum Pending {
    Headers(PeerKey),
    Blocks {
        peer: PeerKey,
        hashes: Vec<BlockHash>,
        requested_at: Duration,
        stall_at: Duration,
        stalled: bool,
        /// Whether the request was granted more time because its response was arriving.
        has_received: bool,
        /// How long our own busy link may excuse it. That is zero for a lone request near the tip.
        shared_time: Duration,
    },
}

/// Sizes of the collections in a [`Sync`] that peers can cause to grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// Connected peers.
    pub peers: usize,
    /// Requests in flight.
    pub requests: usize,
    /// Missing blocks in the download window.
    pub wanted: usize,
    /// Bytes of downloaded blocks that have not been submitted yet.
    pub held_bytes: usize,
    /// Bytes of presync state, excluding state currently held by validation tasks.
    pub weighing_bytes: usize,
}

/// The headers-first sync state machine. See the [module documentation](super) for its contract.
#[derive(Debug)]
pub struct Sync {
    pub(super) snapshot: ChainSnapshot,
    pub(super) peers: BTreeMap<PeerKey, Peer>,
    pub(super) downloads: Downloads,
    pub(super) unavailable: UnavailableBlocks,
    pending: BTreeMap<RequestId, Pending>,
    downlink: Downlink,
    next_request: u64,
    /// The latest time passed in by the caller.
    now: Duration,
    /// When block download last progressed: a block was accepted, or it started for a target with
    /// more work than any before.
    pub(super) progress_at: Option<Duration>,
    /// The most work of any sync target for which block download has started.
    begun: Work,
    /// Headers requests for credible claims since a peer last proved a better chain. Each new tip
    /// takes one off, so that a bad link does not count for ever.
    pub(super) unproven_requests: usize,
}

impl Sync {
    /// Creates a state machine for the given chain state, with no peers.
    pub fn new(snapshot: ChainSnapshot) -> Self {
        let mut downloads = Downloads::default();
        downloads.set_missing(&snapshot.missing);
        Self {
            snapshot,
            peers: BTreeMap::new(),
            downloads,
            unavailable: UnavailableBlocks::default(),
            pending: BTreeMap::new(),
            downlink: Downlink::default(),
            next_request: 0,
            now: Duration::ZERO,
            progress_at: None,
            begun: Work::ZERO,
            unproven_requests: 0,
        }
    }

    /// Handles one event, and returns the actions to perform.
    pub(crate) fn on_event(&mut self, now: Duration, event: SyncEvent) -> Vec<SyncAction> {
        let mut out = Vec::new();
        self.now = now;
        match event {
            SyncEvent::PeerStatus { peer, status } => self.on_status(peer, status),
            SyncEvent::PeerHas { peer, status } => self.on_has(peer, status),
            SyncEvent::PeerGone { peer } => self.on_gone(peer),
            SyncEvent::Snapshot(snapshot) => self.on_snapshot(snapshot),
            SyncEvent::UnknownParent { peer } => self.on_unknown_parent(peer),
            SyncEvent::HeadersReceived { request, headers } => {
                if let Some(Pending::Headers(peer)) = self.pending.remove(&request) {
                    self.on_headers(now, peer, headers, &mut out);
                }
            }
            SyncEvent::BlocksReceived { request, response } => {
                self.on_blocks_response(now, request, response, &mut out);
            }
            SyncEvent::RequestFailed { request, failure } => {
                self.on_failed(now, request, failure, &mut out);
            }
            SyncEvent::HeadersValidated {
                peer,
                result,
                presync,
                has,
                snapshot,
            } => {
                if let (Some(status), Some(peer)) = (has, self.peers.get_mut(&peer)) {
                    let claim = peer.requested_claim.filter(|claim| claim.is_better);
                    let is_proven = claim.is_some_and(|claim| status.work >= claim.status.work);
                    if is_proven || status.work > self.begun.max(self.snapshot.goal_work) {
                        self.unproven_requests = 0;
                    }
                    peer.has_sent(status);
                }
                self.on_snapshot(snapshot);
                self.on_headers_validated(now, peer, result, presync, &mut out);
            }
            SyncEvent::BlocksValidated { results, snapshot } => {
                // Apply the results first, so that the snapshot decides what is still missing.
                self.on_blocks_validated(now, &results, &mut out);
                self.on_snapshot(snapshot);
            }
        }
        self.drive(now, &mut out);
        out
    }

    /// Returns the prepared form of a block in the latest [`SyncAction::ValidateBlocks`].
    pub(crate) fn take_prepared(&mut self, block: Arc<Block>) -> PreparedBlock {
        let prepared = self.downloads.take_prepared(&block.hash());
        prepared.unwrap_or_else(|| PreparedBlock::received(block))
    }

    /// Extends the stall timeout of a request whose response is arriving.
    pub(crate) fn on_progress(&mut self, now: Duration, request: RequestId, progress: Progress) {
        match self.pending.get_mut(&request) {
            Some(Pending::Headers(peer)) => {
                let state = self.peers.get_mut(peer).map(|peer| &mut peer.header_state);
                if let Some(HeaderState::Requested { stall_at, .. }) = state {
                    *stall_at = progress.until.max(*stall_at);
                }
            }
            Some(Pending::Blocks {
                peer,
                stall_at,
                stalled: false,
                has_received,
                ..
            }) if self.peers.get(peer).is_some_and(|peer| !peer.is_unreliable)
                && self.downloads.held_bytes() < MAX_WAITING_BYTES =>
            {
                *stall_at = progress.until.max(*stall_at);
                if progress.is_receiving {
                    *has_received = true;
                    self.progress_at = Some(now);
                }
            }
            Some(Pending::Blocks { .. }) | None => {}
        }
    }

    /// Records the bytes that the node has `received` in total, and keeps requests from stalling
    /// while they compete for its link. A silent peer stalls once the other responses have ended.
    pub(crate) fn on_traffic(&mut self, now: Duration, received: u64, arrivals: Arrivals) {
        self.downlink.sample(now, received, arrivals);
        let allowed_time = match self.pending.len() {
            _ if self.downloads.len() > IBD_THRESHOLD as usize => MAX_SHARED_TIME_IN_IBD,
            0 | 1 => Duration::ZERO,
            _ => MAX_SHARED_TIME,
        };
        let is_busy = self.downlink.is_busy(now)
            && !(self.downlink.has_spare_capacity()
                && self.downloads.held_bytes() >= MAX_WAITING_BYTES);
        for pending in self.pending.values_mut() {
            let stall_at = match pending {
                Pending::Headers(peer) => {
                    match self.peers.get_mut(peer).map(|it| &mut it.header_state) {
                        // Only a download of blocks excuses them, or slow headers would excuse each other.
                        Some(HeaderState::Requested { stall_at, .. })
                            if !self.downloads.is_empty() =>
                        {
                            stall_at
                        }
                        _ => continue,
                    }
                }
                Pending::Blocks {
                    peer,
                    requested_at,
                    stall_at,
                    shared_time,
                    has_received,
                    ..
                } => {
                    *shared_time = allowed_time.max(*shared_time);
                    let is_excused = is_busy && now < *requested_at + *shared_time;
                    let Some(peer) = self
                        .peers
                        .get_mut(peer)
                        .filter(|it| is_excused && !it.is_unreliable)
                    else {
                        continue;
                    };
                    // If this much time comes to nothing, the peer is not excused again.
                    *has_received |= now >= *requested_at + PROGRESS_TIMEOUT;
                    // Blocks are on their way, so the miner must not take them for withheld.
                    self.progress_at = Some(now);
                    self.unavailable.update(now, None);
                    peer.undelivered_since = None;
                    stall_at
                }
            };
            if is_busy {
                *stall_at = (now + STALL_TIMEOUT).max(*stall_at);
            }
        }
    }

    /// Replaces the list of blocks that are being reconstructed from compact blocks.
    pub(crate) fn set_reconstructions(
        &mut self,
        now: Duration,
        list: Vec<Reconstructing>,
    ) -> Vec<SyncAction> {
        let mut out = Vec::new();
        if self.downloads.set_reconstructions(list) {
            self.now = now;
            self.drive(now, &mut out);
        }
        out
    }

    /// Whether a block has arrived, or is requested from a peer that has not stalled.
    pub(crate) fn is_downloading_block(&self, hash: &BlockHash) -> bool {
        self.downloads.is_assigned(hash)
    }

    /// Handles `invalidateblock` or `reconsiderblock`. Peers are not to blame for the blocks that
    /// have become invalid, and their chains may have become valid.
    pub(crate) fn on_validity_changed(&mut self, is_invalid: impl Fn(&BlockHash) -> bool) {
        self.downloads.remove(&is_invalid);
        for peer in self.peers.values_mut() {
            peer.on_validity_changed(&is_invalid);
        }
    }

    /// Handles stalls and expired backoffs, and returns the actions to perform.
    pub(crate) fn on_tick(&mut self, now: Duration) -> Vec<SyncAction> {
        let mut out = Vec::new();
        self.now = now;
        self.check_header_stalls(now);
        self.check_block_stalls(now);
        self.drive(now, &mut out);
        out
    }

    /// Whether no block is missing and no peer claims a better chain.
    pub(crate) fn is_idle(&self) -> bool {
        self.downloads.is_empty() && !self.peers.values().any(|peer| self.claims_more(peer))
    }

    /// Returns the progress of sync.
    pub fn state(&self) -> SyncState {
        let height = self.snapshot.tip_height;
        match self.claim(|_| true) {
            _ if self.peers.is_empty() => SyncState::Alone,
            Some(claim) => SyncState::Headers {
                height: self.snapshot.goal_height,
                target: claim.end.best_height,
            },
            None if self.is_downloading() => SyncState::Blocks {
                height,
                target: self.snapshot.goal_height,
            },
            None => SyncState::Synced { height },
        }
    }

    /// Whether a peer is delivering a better chain, even if that has only one more block.
    pub(crate) fn is_syncing(&self) -> bool {
        self.is_downloading() || self.claim(|_| true).is_some()
    }

    pub(super) fn believes(&self, peer: &Peer) -> bool {
        let for_fork = 4 * self.snapshot.tip_height as usize / MAX_HEADERS;
        peer.is_credible(self.now) && self.unproven_requests <= MAX_UNPROVEN_REQUESTS + for_fork
    }

    /// The best chain whose headers a peer that `is_trusted` is delivering.
    fn claim(&self, is_trusted: impl Fn(PeerKey) -> bool) -> Option<BetterChain> {
        let tip = self.snapshot.tip_height;
        let is_credible = |key, peer: &Peer| {
            is_trusted(key) && self.believes(peer)
                || peer.sent.is_some()
                    && self.downloads.len() > IBD_THRESHOLD as usize
                    && self.is_downloading()
        };
        let peers = self.peers.iter();
        let claims = peers.filter(|(key, it)| self.claims_more(it) && is_credible(**key, it));
        let presyncs = claims.clone().filter(|(_, peer)| peer.is_in_presync());
        let fork = presyncs.map(|(_, peer)| peer.presync_heights.start).min();
        let end = claims
            .map(|(_, peer)| peer.claimed)
            .max_by_key(|it| it.work)?;
        Some(BetterChain::new(end, fork.unwrap_or(tip).min(tip), tip))
    }

    pub(crate) fn peer_chains(&self, is_trusted: impl Fn(PeerKey) -> bool) -> PeerChains {
        let snapshot = &self.snapshot;
        let goal = PeerStatus {
            best_hash: snapshot.goal,
            best_height: snapshot.goal_height,
            work: snapshot.goal_work,
        };
        let first = snapshot.missing.first().filter(|_| self.is_downloading());
        let lacks_best = |peer: &Peer| peer.claimed.work < snapshot.best_header_work;
        PeerChains {
            download: first.map(|it| BetterChain::new(goal, it.0 - 1, snapshot.tip_height)),
            claim: self.claim(is_trusted),
            has_other_chain: self.peers.values().any(lacks_best),
            is_connecting: false,
        }
    }

    /// Returns the sizes of the internal collections.
    pub fn sizes(&self) -> Sizes {
        let presyncs = self.peers.values().filter_map(|peer| peer.presync.as_ref());
        Sizes {
            peers: self.peers.len(),
            requests: self.pending.len(),
            wanted: self.downloads.len(),
            held_bytes: self.downloads.held_bytes(),
            weighing_bytes: presyncs.map(|presync| presync.bytes()).sum(),
        }
    }

    /// Whether block download is active: a connected peer has the missing blocks, and there has
    /// been recent progress.
    pub fn is_downloading(&self) -> bool {
        let Some(first) = self.downloads.first_height() else {
            return false;
        };
        let comes = self
            .progress_at
            .is_some_and(|at| self.now < at.saturating_add(PROGRESS_TIMEOUT));
        comes
            && self
                .peers
                .values()
                .any(|peer| peer.best().best_height >= first)
    }

    /// Returns the chains that could be downloaded. When they change, the caller must supply a new
    /// [`ChainSnapshot`].
    pub fn candidate_tips(&self) -> CandidateTips {
        let peers = self.peers.values();
        let mut ends: Vec<_> = peers
            .filter(|peer| !peer.is_withholding(self.now))
            .flat_map(|peer| {
                let proven = peer.proven.map(|proven| proven.best_hash);
                [Some(peer.claimed.best_hash), proven, peer.latest]
            })
            .flatten()
            .collect();
        ends.sort_unstable();
        ends.dedup();
        CandidateTips {
            had: ends,
            stuck: self.unavailable.blocks(self.now),
        }
    }

    /// What keeps us from following a peer's chain, assuming that it has more work than ours.
    pub(crate) fn obstacle(&self, key: PeerKey) -> Option<Obstacle> {
        self.peers.get(&key)?.current_obstacle(self.now)
    }

    /// The height that the presync of a peer's headers has reached, while it runs.
    pub(crate) fn presync_height(&self, key: PeerKey) -> Option<u32> {
        let peer = self.peers.get(&key)?;
        peer.is_in_presync().then_some(peer.presync_heights.end)
    }

    /// Whether the peer claims more work than the sync target.
    pub(super) fn claims_more(&self, peer: &Peer) -> bool {
        peer.claims_above(self.snapshot.goal_work)
            // A known tip needs no headers.
            && ![self.snapshot.best_header, self.snapshot.goal].contains(&peer.claimed.best_hash)
    }

    pub(super) fn request_id(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }

    /// Whether another request fits within [`MAX_REQUESTS`].
    pub(super) fn may_request(&self) -> bool {
        self.pending.len() < MAX_REQUESTS
    }

    /// Whether our own link can feed another block request.
    pub(super) fn may_request_blocks(&self) -> bool {
        let is_active = |it: &&Pending| matches!(it, Pending::Blocks { stalled: false, .. });
        self.may_request()
            && self.pending.values().filter(is_active).count() < self.downlink.max_requests()
    }

    pub(super) fn record_headers_request(&mut self, request: RequestId, peer: PeerKey) {
        self.pending.insert(request, Pending::Headers(peer));
    }

    pub(super) fn record_blocks_request(
        &mut self,
        now: Duration,
        request: RequestId,
        peer: PeerKey,
        hashes: Vec<BlockHash>,
        timeout: Duration,
    ) {
        if let Some(state) = self.peers.get_mut(&peer) {
            state.block_requests += 1;
        }
        self.pending.insert(
            request,
            Pending::Blocks {
                peer,
                hashes,
                requested_at: now,
                stall_at: now + timeout,
                stalled: false,
                has_received: false,
                shared_time: Duration::ZERO,
            },
        );
    }

    fn on_status(&mut self, key: PeerKey, status: PeerStatus) {
        let peer = self.peers.entry(key).or_insert_with(|| Peer::new(status));
        peer.claim(status);
    }

    fn on_has(&mut self, key: PeerKey, status: PeerStatus) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.prove(status);
        }
    }

    fn on_gone(&mut self, key: PeerKey) {
        self.peers.remove(&key);
        self.pending.retain(|_, pending| match pending {
            Pending::Headers(peer) | Pending::Blocks { peer, .. } => *peer != key,
        });
        self.downloads.forget_peer(key);
    }

    fn on_snapshot(&mut self, snapshot: ChainSnapshot) {
        if snapshot.stamp < self.snapshot.stamp {
            return;
        }
        self.downloads.set_missing(&snapshot.missing);
        if snapshot.best_header_work < self.snapshot.best_header_work {
            // A block was invalidated. Headers that peers sent on top of it must not set the work
            // threshold for their next chain.
            for peer in self.peers.values_mut() {
                peer.sent = None;
            }
        }
        let has_grown = snapshot.tip_height > self.snapshot.tip_height;
        self.unproven_requests = self.unproven_requests.saturating_sub(has_grown.into());
        self.snapshot = snapshot;
        if !self.downloads.is_empty() && self.snapshot.goal_work > self.begun {
            self.begun = self.snapshot.goal_work;
            if !self.is_downloading() {
                self.progress_at = Some(self.now);
            }
        }
    }

    fn on_unknown_parent(&mut self, key: PeerKey) {
        // Do not restart a presync, or every newly mined block would reset it.
        if let Some(peer) = self.peers.get_mut(&key)
            && matches!(peer.next, NextHeaders::IfBetter)
            && peer.presync.is_none()
        {
            peer.next = NextHeaders::Restart;
        }
    }

    fn on_blocks_response(
        &mut self,
        now: Duration,
        request: RequestId,
        response: BlocksResponse,
        out: &mut Vec<SyncAction>,
    ) {
        let Some(Pending::Blocks {
            peer,
            hashes,
            requested_at,
            stalled,
            has_received,
            ..
        }) = self.pending.remove(&request)
        else {
            return;
        };
        self.end_block_request(peer);
        if let Some(peer) = self.peers.get_mut(&peer) {
            let is_requested = |block: &Download| hashes.contains(&block.hash);
            if !response.blocks.iter().any(is_requested) {
                peer.is_unreliable |= has_received;
            } else if stalled {
                // The peer was only slow, so lift its backoff.
                peer.paused_until = now;
            }
        }
        let elapsed = now.saturating_sub(requested_at);
        self.on_blocks(now, peer, &hashes, elapsed, response, out);
    }

    fn on_failed(
        &mut self,
        now: Duration,
        request: RequestId,
        failure: RequestFailure,
        out: &mut Vec<SyncAction>,
    ) {
        let Some(pending) = self.pending.remove(&request) else {
            return;
        };
        let key = match pending {
            Pending::Headers(peer) => {
                if let Some(state) = self.peers.get_mut(&peer) {
                    state.header_state = HeaderState::Idle;
                }
                peer
            }
            Pending::Blocks {
                peer,
                hashes,
                requested_at,
                has_received,
                ..
            } => {
                self.end_block_request(peer);
                // A rate-limited request does not mean that the peer lacks the blocks.
                let failed = failure != RequestFailure::RateLimited;
                for hash in &hashes {
                    self.downloads.end(hash, peer, failed);
                }
                if let Some(peer) = self.peers.get_mut(&peer)
                    && failed
                {
                    peer.is_unreliable |= has_received;
                    if failure == RequestFailure::Timeout {
                        peer.adapt_request_size(now.saturating_sub(requested_at));
                    }
                    peer.failed_to_send(now, &self.snapshot.goal);
                }
                peer
            }
        };
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.back_off(now);
        }
        let misbehavior = match failure {
            RequestFailure::Timeout => SyncMisbehavior::Silent,
            RequestFailure::Malformed => SyncMisbehavior::Malformed,
            RequestFailure::RateLimited | RequestFailure::Broken => return,
        };
        out.push(SyncAction::Misbehaved {
            peer: key,
            misbehavior,
        });
    }

    fn end_block_request(&mut self, key: PeerKey) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.block_requests = peer.block_requests.saturating_sub(1);
        }
    }

    /// Reassigns the blocks of stalled requests. The requests stay open: a late response is
    /// accepted, and only a failure is penalized.
    fn check_block_stalls(&mut self, now: Duration) {
        for pending in self.pending.values_mut() {
            let Pending::Blocks {
                peer,
                hashes,
                stall_at,
                stalled,
                ..
            } = pending
            else {
                continue;
            };
            if *stalled || now < *stall_at {
                continue;
            }
            *stalled = true;
            let mut open = false;
            for hash in hashes.iter() {
                open |= self.downloads.reopen(hash, *peer);
            }
            if open && let Some(peer) = self.peers.get_mut(peer) {
                peer.back_off(now);
                peer.failed_to_send(now, &self.snapshot.goal);
            }
        }
    }

    /// Issues all requests and validations that are possible now.
    fn drive(&mut self, now: Duration, out: &mut Vec<SyncAction>) {
        for peer in self.peers.values_mut() {
            peer.give_another_chance(now);
            peer.expire_refutation(now);
        }
        self.drive_headers(now, out);
        self.drive_blocks(now, out);
    }
}
