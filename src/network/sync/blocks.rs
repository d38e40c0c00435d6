//! Block download: assigns missing blocks to peers, reassigns those of stalled requests, and
//! handles responses and validation results.
//!
//! The missing blocks are those of the *sync target*, the best chain that a peer can supply. A
//! request *stalls* when it passes its deadline: it stays open, but its blocks are also requested
//! from other peers. A request is *excused* if its deadline is extended because our own link is
//! busy.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use quarry_core::primitives::{BlockHash, Work};
use quarry_core::util::log;

use super::downlink::{Arrivals, Downlink};
use super::downloads::{BlockSource, Downloads};
use super::shared::{Peer, Shared};
use super::timeouts::{Deadline, Progress, WITHHOLD_TIMEOUT, retry_delay};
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
/// Throughput on which the initial deadline of a request is based, in bytes per ms (4 Mbit/s). It
/// is required of a peer whose deadlines are not extended as its response arrives.
const MIN_THROUGHPUT: usize = 500;
/// Consecutive empty responses after which a peer is assumed to have only what its status reports.
/// The retries before that take 0.75 s, for peers that do not report each new tip.
const MAX_EMPTY_RESPONSES: u32 = 5;
/// Block download counts as inactive after this long without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);
/// A slow response gets no more time once this many bytes from other peers are waiting for it.
/// Otherwise one slow link would set the pace of IBD.
const MAX_WAITING_BYTES: usize = 4 << 20;
/// Longest time for which our own busy link excuses a response: two full blocks at 107 kbit/s.
const MAX_EXCUSED_TIME: Duration = Duration::from_secs(150);
/// Replaces `MAX_EXCUSED_TIME` during IBD. When large blocks follow small ones, two responses can
/// have 4 MiB each.
const MAX_EXCUSED_TIME_IN_IBD: Duration = Duration::from_secs(600);

/// A blocks request in flight.
#[derive(Debug)]
struct Request {
    peer: PeerKey,
    hashes: Vec<BlockHash>,
    sent_at: Duration,
    deadline: Deadline,
    /// Whether the request was granted more time because its response was arriving.
    was_extended: bool,
    /// How long our own busy link may excuse the request. This is zero for a lone request near the
    /// tip.
    max_excused_time: Duration,
}

impl Request {
    /// Moves the deadline, because other responses compete for our link.
    fn excuse(&mut self, now: Duration) {
        self.deadline.extend_to(now + STALL_TIMEOUT);
        // If the request delivers nothing after this much time, the peer is not excused again.
        self.was_extended |= now >= self.sent_at + PROGRESS_TIMEOUT;
    }
}

/// A peer from which blocks could be requested. The smallest is preferred: idle peers come first,
/// then peers with few stalls, then peers whose tip is the sync target.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    requests: usize,
    stalls: u32,
    has_other_tip: bool,
    /// Equal peers take turns, so that the fast ones are found.
    turn: usize,
    key: PeerKey,
}

/// Schedules the download of the missing blocks, and tracks the requests in flight.
#[derive(Debug, Default)]
pub(super) struct BlockSync {
    pub(super) downloads: Downloads,
    pub(super) unavailable: UnavailableBlocks,
    requests: BTreeMap<RequestId, Request>,
    downlink: Downlink,
    /// When the download last progressed: a block was accepted, a range arrived, or it started for
    /// a target with more work than any before.
    progress_at: Option<Duration>,
    /// The most work of any sync target for which the download has started.
    pub(super) max_started_work: Work,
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
            |height| shared.peers.values().any(|peer| peer.claim.best().best_height >= height);
        let has_source = shared.ranges.source().is_some()
            || self.downloads.first_height().is_some_and(is_offered);
        has_source && self.progress_at.is_some_and(is_recent)
    }

    /// Counts a range, or a part of one, as progress.
    pub(super) const fn on_range(&mut self, now: Duration) {
        self.progress_at = Some(now);
    }

    /// Whether enough blocks are missing for IBD.
    pub(super) fn is_far_behind(&self) -> bool {
        self.downloads.len() > IBD_THRESHOLD as usize
    }

    /// Updates the missing blocks from a new chain snapshot. A target with more work than any
    /// before reactivates an inactive download.
    pub(super) fn on_snapshot(&mut self, shared: &Shared) {
        // The blocks of ranges have arrived already, and later ones must not overtake them.
        let missing = &shared.snapshot.missing;
        let first_queued =
            missing.iter().position(|(height, hash)| shared.ranges.contains(*height, *hash));
        self.downloads.set_missing(&missing[..first_queued.unwrap_or(missing.len())]);
        if !self.downloads.is_empty() && shared.snapshot.target_work > self.max_started_work {
            self.max_started_work = shared.snapshot.target_work;
            if !self.is_active(shared) {
                self.progress_at = Some(shared.now);
            }
        }
    }

    /// Sends all requests, and submits all blocks, that are possible now.
    pub(super) fn drive(&mut self, shared: &mut Shared) {
        let blocks = if self.downloads.is_empty() {
            shared.ranges.take_waiting()
        } else {
            self.assign(shared);
            self.downloads.take_ready()
        };
        if !blocks.is_empty() {
            shared.actions.push(SyncAction::ValidateBlocks(blocks));
        }
        let awaited = self.downloads.awaited(&self.sources(shared));
        self.unavailable.update(shared.now, awaited);
    }

    /// Describes each connected peer as a source of blocks.
    fn sources(&self, shared: &Shared) -> Vec<BlockSource> {
        let now = shared.now;
        let block_size = self.downloads.average_block_size();
        let is_recent = |at: Duration| now < at.saturating_add(WITHHOLD_TIMEOUT);
        shared
            .peers
            .iter()
            .map(|(key, peer)| BlockSource {
                key: *key,
                height: peer.claim.best().best_height,
                is_free: peer.paused_until <= now && peer.blocks.is_free(now, block_size),
                is_responsive: peer.stalls == 0 || peer.blocks.delivered_at.is_some_and(is_recent),
            })
            .collect()
    }

    /// Divides the unassigned blocks among the peers that can take a request.
    fn assign(&mut self, shared: &mut Shared) {
        let sources = self.sources(shared);
        self.downloads.allow_retries(shared.now, &sources);

        let candidates = ranked_candidates(shared, &sources);
        let blocks_per_peer =
            self.downloads.open_count().div_ceil(candidates.len().max(1)).clamp(1, MAX_BLOCKS);
        for candidate in candidates {
            if shared.may_request() && self.active_requests() < self.downlink.max_requests() {
                self.request(shared, candidate.key, blocks_per_peer);
            }
        }
    }

    /// The number of requests in flight that have not stalled.
    fn active_requests(&self) -> usize {
        self.requests.values().filter(|request| request.deadline != Deadline::Stalled).count()
    }

    /// Requests up to `max_blocks` unassigned blocks from a peer, if its quota allows that.
    fn request(&mut self, shared: &mut Shared, key: PeerKey, max_blocks: usize) {
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        let now = shared.now;
        let block_size = self.downloads.average_block_size();
        let max_blocks = max_blocks.min(peer.blocks.request_bytes / block_size).max(1);
        let height = peer.claim.best().best_height;
        let hashes = self.downloads.choose(now, key, height, max_blocks);
        let cost = blocks_request_cost(hashes.len(), peer.blocks.is_unmetered);
        if hashes.is_empty() || !peer.quota.try_acquire(now, cost) {
            return;
        }

        for hash in &hashes {
            self.downloads.mark_requested(hash, key);
        }
        peer.blocks.requests += 1;

        let expected_bytes = (hashes.len() * block_size).min(BLOCKS_SOFT_LIMIT);
        let transfer_time = Duration::from_millis((expected_bytes / MIN_THROUGHPUT) as u64);
        let timeout = STALL_TIMEOUT + transfer_time;
        let in_flight = Request {
            peer: key,
            hashes: hashes.clone(),
            sent_at: now,
            deadline: Deadline::At(now + timeout),
            was_extended: false,
            max_excused_time: Duration::ZERO,
        };
        let request = shared.next_request_id();
        self.requests.insert(request, in_flight);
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
                request.was_extended = true;
                self.progress_at = Some(now);
            }
        }
    }

    /// Samples the traffic, and returns whether our own link limits the download. It does not if it
    /// has spare capacity while the blocks from other peers wait for one slow peer.
    pub(super) fn is_link_busy(
        &mut self,
        now: Duration,
        received: u64,
        arrivals: Arrivals,
    ) -> bool {
        self.downlink.sample(now, received, arrivals);
        let is_limited_by_peer =
            self.downloads.held_bytes() >= MAX_WAITING_BYTES && self.downlink.has_spare_capacity();
        self.downlink.is_busy(now) && !is_limited_by_peer
    }

    /// Keeps requests from stalling while our link `is_busy`. A silent peer stalls once the other
    /// responses have ended.
    pub(super) fn excuse_requests(&mut self, shared: &mut Shared, now: Duration, is_busy: bool) {
        let allowed_time = if self.is_far_behind() {
            MAX_EXCUSED_TIME_IN_IBD
        } else if shared.requests.len() > 1 {
            MAX_EXCUSED_TIME
        } else {
            Duration::ZERO
        };
        for request in self.requests.values_mut() {
            request.max_excused_time = allowed_time.max(request.max_excused_time);
            let has_time_left = now < request.sent_at + request.max_excused_time;
            if is_busy && has_time_left && !shared.peers[&request.peer].blocks.is_unreliable {
                request.excuse(now);
                // The blocks are on their way, so the download is active, and they are not
                // withheld.
                self.progress_at = Some(now);
                self.unavailable.reset_wait();
                shared.with_peer(request.peer, |peer| peer.claim.excuse_delay());
            }
        }
    }

    /// Makes the blocks of overdue requests available to other peers, and pauses the slow peer. A
    /// stall is not penalized; that happens only if the request later fails.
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
                peer.claim.on_block_missing(shared.now, shared.snapshot.target);
            }
        }
    }

    /// Ends a failed request, and makes its blocks available to other peers.
    pub(super) fn on_failed(
        &mut self,
        shared: &mut Shared,
        id: RequestId,
        failure: RequestFailure,
    ) {
        let Some(request) = self.requests.remove(&id) else {
            return;
        };
        let now = shared.now;
        let key = request.peer;
        // A rate-limited request does not mean that the peer lacks the blocks.
        let is_undelivered = failure != RequestFailure::RateLimited;
        for hash in &request.hashes {
            if is_undelivered {
                self.downloads.mark_failed(hash, key);
            }
            self.downloads.end_request(hash, key);
        }

        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        peer.blocks.requests -= 1;
        if failure == RequestFailure::Timeout {
            peer.blocks.adapt_request_size(now.saturating_sub(request.sent_at));
        }
        if is_undelivered {
            peer.blocks.is_unreliable |= request.was_extended;
            peer.claim.on_block_missing(now, shared.snapshot.target);
        }
    }

    /// Ends a request that has neither failed nor delivered a block. Returns its peer.
    pub(super) fn withdraw(&mut self, shared: &mut Shared, id: RequestId) -> Option<PeerKey> {
        let key = shared.requests.remove(&id)?;
        // Handle it like a rate-limited request, which releases the blocks without blaming the
        // peer.
        self.on_failed(shared, id, RequestFailure::RateLimited);
        Some(key)
    }

    /// Buffers the requested blocks of a response, releases those that it lacks, and penalizes the
    /// peer for any block that we did not request.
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
        let now = shared.now;
        let key = request.peer;

        let requested: HashSet<_> = request.hashes.iter().collect();
        let mut downloads = response.blocks;
        let received_count = downloads.len();
        downloads.retain(|download| requested.contains(&download.block.hash()));
        let has_unsolicited = downloads.len() < received_count;
        let bytes: usize = downloads.iter().map(|download| download.bytes).sum();
        let delivered: HashSet<_> =
            downloads.iter().map(|download| download.block.hash()).collect();

        for hash in &delivered {
            self.unavailable.forget(hash);
        }
        self.downloads.arrived(key, downloads);
        self.end_request(&request, &delivered);

        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        peer.blocks.requests -= 1;
        peer.blocks.is_unmetered = response.is_unmetered;
        if !response.is_unmetered {
            peer.quota.charge(bytes as u64);
        }
        if delivered.is_empty() {
            record_empty_response(peer, &request, now, shared.snapshot.target);
        } else {
            record_delivery(peer, &request, now);
        }
        if has_unsolicited {
            peer.back_off(now);
            shared.penalize(key, SyncMisbehavior::UnsolicitedBlock);
        }
    }

    /// Releases the blocks of a request whose response contained the `delivered` ones.
    fn end_request(&mut self, request: &Request, delivered: &HashSet<BlockHash>) {
        // Responses keep the request's order and may be truncated by size, so only skipped blocks
        // count as unavailable.
        let last_delivered = request.hashes.iter().rposition(|hash| delivered.contains(hash));
        for (index, hash) in request.hashes.iter().enumerate() {
            let is_skipped =
                last_delivered.is_none_or(|last| index < last) && !delivered.contains(hash);
            if is_skipped {
                self.downloads.mark_failed(hash, request.peer);
            }
            self.downloads.end_request(hash, request.peer);
        }
    }

    /// Applies validation results. Returns the peers that sent a block with an unknown parent.
    pub(super) fn on_validated(
        &mut self,
        shared: &mut Shared,
        results: &[(BlockHash, BlockValidationResult)],
    ) -> Vec<PeerKey> {
        use BlockValidationResult::{Accepted, Future, Invalid, Mutated, OurFault, UnknownParent};

        let now = shared.now;
        let mut orphan_senders = Vec::new();
        for (hash, result) in results {
            let (retry_at, misbehavior) = match result {
                Accepted => {
                    self.downloads.on_accepted(hash);
                    self.progress_at = Some(now);
                    continue;
                }
                Mutated => (now, Some(SyncMisbehavior::MutatedBlock)),
                OurFault => (now + STALL_TIMEOUT, None),
                Invalid => (now + 2 * STALL_TIMEOUT, Some(SyncMisbehavior::InvalidBlock)),
                UnknownParent | Future => (now + 2 * STALL_TIMEOUT, None),
            };
            let Some(sender) = self.downloads.on_rejected(hash, retry_at) else {
                continue;
            };
            if *result == UnknownParent {
                orphan_senders.push(sender);
            }
            if let Some(misbehavior) = misbehavior {
                self.downloads.mark_failed(hash, sender);
                self.downloads.end_request(hash, sender);
                shared.with_peer(sender, |peer| peer.blocks.is_unreliable = true);
                shared.penalize(sender, misbehavior);
            }
        }

        if results.iter().any(|(_, result)| *result != Accepted) {
            self.downloads.reset_validating(now);
        }
        orphan_senders
    }
}

/// The `sources` that can take a request now, in order of preference.
fn ranked_candidates(shared: &Shared, sources: &[BlockSource]) -> Vec<Candidate> {
    let elapsed_turns = (shared.now.as_secs() / TURN.as_secs()) as usize;
    let mut candidates = Vec::new();
    for (index, source) in sources.iter().enumerate() {
        if !source.is_free {
            continue;
        }
        let peer = &shared.peers[&source.key];
        candidates.push(Candidate {
            requests: peer.blocks.requests,
            stalls: peer.stalls,
            has_other_tip: peer.claim.best().best_hash != shared.snapshot.target,
            turn: (elapsed_turns + index) % sources.len(),
            key: source.key,
        });
    }
    candidates.sort();
    candidates
}

/// Records a response with none of the requested blocks of the chain ending at `target`.
///
/// This is not misbehavior: a peer relays an announcement before it has the block, and may leave a
/// chain after sending its headers.
fn record_empty_response(peer: &mut Peer, request: &Request, now: Duration, target: BlockHash) {
    peer.blocks.is_unreliable |= request.was_extended;
    peer.blocks.retry_at = now + retry_delay(peer.blocks.empty_responses);
    peer.blocks.empty_responses = peer.blocks.empty_responses.saturating_add(1);
    if peer.blocks.empty_responses >= MAX_EMPTY_RESPONSES {
        peer.claim.forget_unclaimed();
    }
    peer.claim.on_block_missing(now, target);
}

/// Records a response with at least one of the requested blocks.
fn record_delivery(peer: &mut Peer, request: &Request, now: Duration) {
    if request.deadline == Deadline::Stalled {
        // The peer was only slow, so lift its backoff.
        peer.paused_until = now;
    }
    peer.stalls = 0;
    peer.blocks.empty_responses = 0;
    peer.blocks.delivered_at = Some(now);
    peer.claim.on_block_delivered();
    peer.blocks.adapt_request_size(now.saturating_sub(request.sent_at));
}
