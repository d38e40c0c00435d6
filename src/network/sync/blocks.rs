//! Block download: assigns missing blocks to peers, reassigns those of stalled requests, and
//! handles responses and validation results.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use quarry_core::primitives::{BlockHash, Work};
use quarry_core::util::log;

use super::downlink::{Arrivals, Downlink};
use super::downloads::{BlockSource, Downloads};
use super::shared::Shared;
use super::timeouts::{Deadline, Progress, WITHHOLD_TIMEOUT, retry_after};
use super::types::{
    BlockValidationResult, BlocksResponse, IBD_THRESHOLD, PeerKey, RequestFailure, RequestId,
    SyncAction, SyncMisbehavior,
};
use super::unavailable_blocks::UnavailableBlocks;
use crate::limits::{STALL_TIMEOUT, blocks_request_cost};
use crate::wire::limits::{BLOCKS_SOFT_LIMIT, MAX_BLOCKS};

/// Interval at which another of several equal peers is preferred. An idle TCP connection
/// underestimates the delay of a full link, so changing more often causes needless retransmissions.
const TURN: Duration = Duration::from_secs(30);
/// Throughput that is expected of a peer whose progress does not count, in bytes per ms (4 Mbit/s).
const MIN_THROUGHPUT: usize = 500;
/// Consecutive empty responses after which a peer is assumed to have only what its status reports.
/// The retries before that take 0.75 s, for peers that do not report each new tip.
const MAX_EMPTY: u32 = 5;
/// Block download counts as inactive after this long without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);
/// A slow response gets no more time once this many bytes from other peers are waiting for it, or
/// one slow link would set the pace of IBD.
const MAX_WAITING_BYTES: usize = 4 << 20;
/// Longest time for which our own busy link excuses a response: two full blocks at 107 kbit/s.
const MAX_SHARED_TIME: Duration = Duration::from_secs(150);
/// The same during IBD. After small blocks, two responses can have 4 MiB each.
const MAX_SHARED_TIME_IN_IBD: Duration = Duration::from_secs(600);

/// A blocks request in flight.
#[derive(Debug)]
struct Request {
    peer: PeerKey,
    hashes: Vec<BlockHash>,
    sent_at: Duration,
    deadline: Deadline,
    /// Whether the request was granted more time because its response was arriving.
    has_received: bool,
    /// How long our own busy link may excuse it. That is zero for a lone request near the tip.
    shared_time: Duration,
}

impl Request {
    /// Moves the deadline, because other responses compete for our link.
    fn excuse(&mut self, now: Duration) {
        self.deadline.extend_to(now + STALL_TIMEOUT);
        // If this much time comes to nothing, the peer is not excused again.
        self.has_received |= now >= self.sent_at + PROGRESS_TIMEOUT;
    }
}

#[derive(Debug, Default)]
pub(super) struct BlockSync {
    pub(super) downloads: Downloads,
    pub(super) unavailable: UnavailableBlocks,
    requests: BTreeMap<RequestId, Request>,
    downlink: Downlink,
    /// When the download last progressed: a block was accepted, or it started for a target with
    /// more work than any before.
    progress_at: Option<Duration>,
    /// The most work of any sync target for which the download has started.
    pub(super) begun: Work,
}

impl BlockSync {
    pub(super) fn remove_peer(&mut self, key: PeerKey) {
        self.requests.retain(|_, request| request.peer != key);
        self.downloads.forget_peer(key);
    }

    pub(super) fn has_request(&self, id: RequestId) -> bool {
        self.requests.contains_key(&id)
    }

    /// Whether a connected peer has the missing blocks, and there has been recent progress.
    pub(super) fn is_active(&self, shared: &Shared) -> bool {
        let is_recent = |at: Duration| shared.now < at.saturating_add(PROGRESS_TIMEOUT);
        let is_offered =
            |first| shared.peers.values().any(|it| it.claim.best().best_height >= first);
        self.progress_at.is_some_and(is_recent)
            && self.downloads.first_height().is_some_and(is_offered)
    }

    /// Whether enough blocks are missing for IBD.
    pub(super) fn is_far_behind(&self) -> bool {
        self.downloads.len() > IBD_THRESHOLD as usize
    }

    pub(super) fn on_snapshot(&mut self, shared: &Shared) {
        self.downloads.set_missing(&shared.snapshot.missing);
        if !self.downloads.is_empty() && shared.snapshot.goal_work > self.begun {
            self.begun = shared.snapshot.goal_work;
            if !self.is_active(shared) {
                self.progress_at = Some(shared.now);
            }
        }
    }

    /// Sends all requests, and submits all blocks, that are possible now.
    pub(super) fn drive(&mut self, shared: &mut Shared) {
        if !self.downloads.is_empty() {
            self.assign(shared);
        }
        let blocks = self.downloads.take_ready();
        if !blocks.is_empty() {
            shared.actions.push(SyncAction::ValidateBlocks(blocks));
        }
        let awaited = self.downloads.awaited(&self.sources(shared));
        self.unavailable.update(shared.now, awaited);
    }

    fn sources(&self, shared: &Shared) -> Vec<BlockSource> {
        let (now, block) = (shared.now, self.downloads.average());
        let is_recent = |at: Duration| now < at.saturating_add(WITHHOLD_TIMEOUT);
        let sources = shared.peers.iter().map(|(key, peer)| BlockSource {
            key: *key,
            height: peer.claim.best().best_height,
            is_free: peer.paused_until <= now && peer.blocks.is_free(now, block),
            is_responsive: peer.stalls == 0 || peer.blocks.delivered_at.is_some_and(is_recent),
        });
        sources.collect()
    }

    fn assign(&mut self, shared: &mut Shared) {
        let sources = self.sources(shared);
        self.downloads.allow_retries(shared.now, &sources);
        let turns = (shared.now.as_secs() / TURN.as_secs()) as usize..;
        let mut usable = Vec::new();
        for (source, turn) in sources.iter().zip(turns).filter(|(it, _)| it.is_free) {
            let peer = &shared.peers[&source.key];
            let is_elsewhere = peer.claim.best().best_hash != shared.snapshot.goal;
            let turn = turn % sources.len();
            let requests = peer.blocks.requests;
            usable.push((requests, peer.stalls, is_elsewhere, turn, source.key));
        }
        // Prefer idle peers, then peers with few stalls, then peers whose tip is the sync target.
        // Equal peers take turns, so that the fast ones are found.
        usable.sort();
        let open = self.downloads.open_count();
        let share = open.div_ceil(usable.len().max(1)).clamp(1, MAX_BLOCKS);
        for (.., key) in usable {
            let active = self.requests.values().filter(|it| it.deadline != Deadline::Stalled);
            if shared.may_request() && active.count() < self.downlink.max_requests() {
                self.request(shared, key, share);
            }
        }
    }

    fn request(&mut self, shared: &mut Shared, key: PeerKey, share: usize) {
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        let (now, block) = (shared.now, self.downloads.average());
        let share = share.min(peer.blocks.request_bytes / block).max(1);
        let height = peer.claim.best().best_height;
        let hashes = self.downloads.choose(now, key, height, share);
        let cost = blocks_request_cost(hashes.len(), peer.blocks.is_unmetered);
        if hashes.is_empty() || !peer.quota.try_acquire(now, cost) {
            return;
        }
        for hash in &hashes {
            self.downloads.mark_requested(hash, key);
        }
        peer.blocks.requests += 1;
        let bytes = (hashes.len() * block).min(BLOCKS_SOFT_LIMIT);
        let timeout = STALL_TIMEOUT + Duration::from_millis((bytes / MIN_THROUGHPUT) as u64);
        let open = Request {
            peer: key,
            hashes: hashes.clone(),
            sent_at: now,
            deadline: Deadline::At(now + timeout),
            has_received: false,
            shared_time: Duration::ZERO,
        };
        let request = shared.request_id();
        self.requests.insert(request, open);
        shared.requests.insert(request, key);
        log::debug!(peer = key.0, request = request.0, first = %hashes[0], count = hashes.len(), "requesting blocks");
        shared.actions.push(SyncAction::RequestBlocks { peer: key, request, hashes });
    }

    /// Extends the deadline of a request whose response is arriving.
    pub(super) fn on_progress(
        &mut self,
        shared: &Shared,
        now: Duration,
        id: RequestId,
        progress: Progress,
    ) {
        if let Some(request) = self.requests.get_mut(&id)
            && request.deadline != Deadline::Stalled
            && !shared.peers[&request.peer].blocks.is_unreliable
            && self.downloads.held_bytes() < MAX_WAITING_BYTES
        {
            request.deadline.extend_to(progress.until);
            if progress.is_receiving {
                request.has_received = true;
                self.progress_at = Some(now);
            }
        }
    }

    /// Samples the traffic. Returns whether our own link limits the download, and not one slow peer
    /// for which the blocks of others wait.
    pub(super) fn is_link_busy(
        &mut self,
        now: Duration,
        received: u64,
        arrivals: Arrivals,
    ) -> bool {
        self.downlink.sample(now, received, arrivals);
        let waits_for_one = self.downloads.held_bytes() >= MAX_WAITING_BYTES;
        self.downlink.is_busy(now) && !(waits_for_one && self.downlink.has_spare_capacity())
    }

    /// Keeps requests from stalling while our link `is_busy`. A silent peer stalls once the other
    /// responses have ended.
    pub(super) fn excuse_requests(&mut self, shared: &mut Shared, now: Duration, is_busy: bool) {
        let allowed_time = match shared.requests.len() {
            _ if self.is_far_behind() => MAX_SHARED_TIME_IN_IBD,
            0 | 1 => Duration::ZERO,
            _ => MAX_SHARED_TIME,
        };
        for request in self.requests.values_mut() {
            request.shared_time = allowed_time.max(request.shared_time);
            let has_time_left = now < request.sent_at + request.shared_time;
            if is_busy && has_time_left && !shared.peers[&request.peer].blocks.is_unreliable {
                request.excuse(now);
                // Its blocks are on their way, so the download is active, and they are not withheld.
                self.progress_at = Some(now);
                self.unavailable.update(now, None);
                shared.with_peer(request.peer, |it| it.claim.excuse_delay());
            }
        }
    }

    /// Reassigns the blocks of stalled requests. Only a failure is penalized.
    pub(super) fn check_stalls(&mut self, shared: &mut Shared) {
        for request in self.requests.values_mut() {
            if !request.deadline.expire(shared.now) {
                continue;
            }
            log::debug!(peer = request.peer.0, "blocks request stalled");
            let mut was_awaited = false;
            for hash in &request.hashes {
                was_awaited |= self.downloads.reopen(hash, request.peer);
            }
            if was_awaited && let Some(peer) = shared.peers.get_mut(&request.peer) {
                peer.back_off(shared.now);
                peer.claim.on_block_missing(shared.now, shared.snapshot.goal);
            }
        }
    }

    pub(super) fn on_failed(
        &mut self,
        shared: &mut Shared,
        id: RequestId,
        failure: RequestFailure,
    ) {
        let Some(request) = self.requests.remove(&id) else {
            return;
        };
        let (now, key) = (shared.now, request.peer);
        // A rate-limited request does not mean that the peer lacks the blocks.
        let failed = failure != RequestFailure::RateLimited;
        for hash in &request.hashes {
            self.downloads.end(hash, key, failed);
        }
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        peer.blocks.requests -= 1;
        if failure == RequestFailure::Timeout {
            peer.blocks.adapt_request_size(now.saturating_sub(request.sent_at));
        }
        if failed {
            peer.blocks.is_unreliable |= request.has_received;
            peer.claim.on_block_missing(now, shared.snapshot.goal);
        }
    }

    /// Ends a request that has neither failed nor delivered a block. Returns its peer.
    pub(super) fn withdraw(&mut self, shared: &mut Shared, id: RequestId) -> Option<PeerKey> {
        let key = shared.requests.remove(&id)?;
        self.on_failed(shared, id, RequestFailure::RateLimited);
        Some(key)
    }

    pub(super) fn on_response(
        &mut self,
        shared: &mut Shared,
        id: RequestId,
        response: BlocksResponse,
    ) {
        let Some(request) = self.requests.remove(&id) else {
            return;
        };
        shared.requests.remove(&id);
        let (now, key, mut blocks) = (shared.now, request.peer, response.blocks);
        let expected: HashSet<_> = request.hashes.iter().collect();
        let received = blocks.len();
        blocks.retain(|it| expected.contains(&it.block.hash()));
        let has_unsolicited = blocks.len() < received;
        let cost: usize = blocks.iter().map(|block| block.bytes).sum();
        let sent: HashSet<_> = blocks.iter().map(|it| it.block.hash()).collect();
        sent.iter().for_each(|hash| self.unavailable.forget(hash));
        self.downloads.arrived(key, blocks);
        // Responses keep the request's order and may be truncated by size, so only skipped blocks
        // count as unavailable.
        let last = request.hashes.iter().rposition(|hash| sent.contains(hash));
        for (index, hash) in request.hashes.iter().enumerate() {
            let is_passed = last.is_none_or(|last| index < last) && !sent.contains(hash);
            self.downloads.end(hash, key, is_passed);
        }
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        peer.blocks.requests -= 1;
        peer.blocks.is_unmetered = response.is_unmetered;
        if !response.is_unmetered {
            peer.quota.charge(cost as u64);
        }
        if sent.is_empty() {
            // This is not misbehavior: a peer relays an announcement before it has the block, and
            // may leave a chain after sending its headers.
            peer.blocks.is_unreliable |= request.has_received;
            peer.blocks.retry_at = now + retry_after(peer.blocks.empty);
            peer.blocks.empty = peer.blocks.empty.saturating_add(1);
            if peer.blocks.empty >= MAX_EMPTY {
                peer.claim.forget_unclaimed();
            }
            peer.claim.on_block_missing(now, shared.snapshot.goal);
        } else {
            if request.deadline == Deadline::Stalled {
                // The peer was only slow, so lift its backoff.
                peer.paused_until = now;
            }
            (peer.stalls, peer.blocks.empty, peer.blocks.delivered_at) = (0, 0, Some(now));
            peer.claim.on_block_delivered();
            peer.blocks.adapt_request_size(now.saturating_sub(request.sent_at));
        }
        if has_unsolicited {
            peer.back_off(now);
            shared.penalize(key, SyncMisbehavior::UnsolicitedBlock);
        }
    }

    /// Returns the peers that sent a block with an unknown parent.
    pub(super) fn on_validated(
        &mut self,
        shared: &mut Shared,
        results: &[(BlockHash, BlockValidationResult)],
    ) -> Vec<PeerKey> {
        use BlockValidationResult::{Accepted, Future, Invalid, Mutated, OurFault, UnknownParent};
        let (now, mut unconnected) = (shared.now, Vec::new());
        for (hash, result) in results {
            let (retry_at, misbehavior) = match result {
                Accepted => (None, None),
                Mutated => (Some(now), Some(SyncMisbehavior::MutatedBlock)),
                OurFault => (Some(now + STALL_TIMEOUT), None),
                Invalid => (Some(now + 2 * STALL_TIMEOUT), Some(SyncMisbehavior::InvalidBlock)),
                UnknownParent | Future => (Some(now + 2 * STALL_TIMEOUT), None),
            };
            let sender = self.downloads.validated(hash, retry_at);
            if *result == Accepted {
                self.progress_at = Some(now);
            }
            unconnected.extend(sender.filter(|_| *result == UnknownParent));
            if let Some((key, misbehavior)) = sender.zip(misbehavior) {
                self.downloads.end(hash, key, true);
                shared.with_peer(key, |it| it.blocks.is_unreliable = true);
                shared.penalize(key, misbehavior);
            }
        }
        if results.iter().any(|(_, result)| *result != Accepted) {
            self.downloads.reset_validating(now);
        }
        unconnected
    }
}
