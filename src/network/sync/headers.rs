//! Header sync: selects peers to request headers from, and handles their responses.
//!
//! A peer's *claim* is the best chain that its status reports. We request its headers if it has
//! more work than the *sync target*, the chain whose blocks we download. If one response does not
//! prove enough work, a *presync* verifies the whole chain's work before any header is stored.
//! Far behind the target, one peer may respond with *ranges* of blocks instead (see `ranges`).

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::{BlockHash, BlockHeader, Decode, Work};
use quarry_core::util::log;

use super::presync::HeadersPresync;
use super::shared::{Next, Peer, Shared, Stage};
use super::timeouts::{Deadline, stall_timeout};
use super::types::{
    BetterChain, ChainSnapshot, HeadersValidationResult, IBD_THRESHOLD, PeerKey, PeerStatus,
    RangeResponse, SyncAction, SyncMisbehavior,
};
use crate::limits::REQUEST_COST;
use crate::wire::limits::{MAX_HEADERS, MAX_LOCATOR};

/// Maximum concurrent header requests to peers that claim more work. Two, so that one lying or slow
/// peer cannot delay sync; more would mostly return duplicates.
const MAX_HEADER_DOWNLOADS: usize = 2;
/// The higher limit that applies when continuing a download or resolving an unknown parent.
const MAX_FORCED_HEADER_DOWNLOADS: usize = 8;
/// Maximum presyncs of about the same chain. Two suffice even if one peer is slow.
const MAX_SIMILAR_PRESYNCS: usize = 2;
/// Consecutive unconnecting responses that count as misbehavior. One is normal, because our chain
/// may have changed since the locator was built.
const MAX_UNCONNECTED: u32 = 3;
/// Claims are no longer believed after this many headers requests that prove none, so that false
/// claims cannot pause mining for ever.
const MAX_UNPROVEN_REQUESTS: usize = 8;
/// For each block of our chain, further requests for this many headers are allowed. That suffices
/// for both presync passes over a fork twice as long as our chain.
const UNPROVEN_HEADERS_PER_BLOCK: usize = 4;
/// Header download pauses while the sync target is this far ahead of the tip, so that a chain with
/// withheld blocks cannot grow in memory without bound. It is several download windows.
const MAX_AHEAD: u32 = 10_000;

const HEADER_BYTES: usize = <BlockHeader as Decode>::MIN_LEN;

/// A peer from which headers could be requested. The smallest is preferred: downloads in progress
/// come first, then peers without setbacks, then the most claimed work.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_new_download: bool,
    stalls: u32,
    is_doubtful: bool,
    work: Reverse<Work>,
    key: PeerKey,
}

/// Whether the peer's claim is plausible: its requests have not stalled, and we know of nothing
/// wrong with its chain.
fn is_credible(peer: &Peer, now: Duration) -> bool {
    // A peer in a presync has already delivered headers, so one slow response is excused. If that
    // request then fails, the failure counts as a second stall.
    let excused_stalls = if peer.headers.presync_heights().is_some() { 1 } else { 0 };
    peer.stalls <= excused_stalls && peer.claim.obstacle(now).is_none()
}

/// Whether the peer keeps delivering the headers of a presync.
pub(super) fn is_presyncing(peer: &Peer, now: Duration) -> bool {
    peer.headers.presync_heights().is_some() && peer.stalls == 0 && is_credible(peer, now)
}

fn has_same_tip(peer: &Peer, other: &Peer) -> bool {
    peer.claim.status().best_hash == other.claim.status().best_hash
}

fn has_similar_height(peer: &Peer, other: &Peer) -> bool {
    peer.claim.status().best_height.abs_diff(other.claim.status().best_height) <= IBD_THRESHOLD
}

/// The peers that occupy a header download slot.
fn senders(shared: &Shared) -> impl Iterator<Item = &Peer> {
    shared.peers.values().filter(|peer| peer.headers.uses_slot())
}

/// Whether enough other peers run a presync of about the same chain. Only peers that connected
/// earlier count, so that an attacker's new peers cannot hold the chain back.
fn is_presynced_by_others(shared: &Shared, key: PeerKey) -> bool {
    let peer = &shared.peers[&key];
    let similar_presyncs = shared
        .peers
        .range(..key)
        .filter(|(_, other)| is_presyncing(other, shared.now) && has_similar_height(other, peer))
        .count();
    similar_presyncs >= MAX_SIMILAR_PRESYNCS
}

/// Whether we lack many headers of this peer's chain, and another peer is sending them. Each new
/// block then has an unknown parent, and must not make every peer send the whole chain.
fn is_long_download_covered(shared: &Shared, peer: &Peer) -> bool {
    let height = peer.claim.status().best_height;
    let missing_headers = height.saturating_sub(shared.snapshot.best_header_height) as usize;
    let is_sending_similar_chain =
        |other: &Peer| other.claim.sent_work().is_some() && has_similar_height(other, peer);
    missing_headers > MAX_HEADERS
        && senders(shared).any(|other| has_same_tip(other, peer) || is_sending_similar_chain(other))
}

/// Whether the next request to a peer allows a range of blocks. The peer must continue its own
/// ranges, or else the headers by which it has put the sync target a full response ahead of our tip.
fn may_request_range(shared: &Shared, key: PeerKey) -> bool {
    let Shared { snapshot, ranges, .. } = shared;
    let headers = &shared.peers[&key].headers;
    let is_entitled = match ranges.source() {
        Some(source) => source == key && ranges.wants_more(snapshot),
        None => snapshot.target_height.saturating_sub(snapshot.tip_height) as usize >= MAX_HEADERS,
    };
    is_entitled && headers.presync.is_none() && headers.next == Next::After(ranges.end(snapshot))
}

/// Whether the source of ranges is sending a chain that is as good as this peer's. The peer's
/// headers would start a second download of the same blocks.
fn is_covered_by_ranges(shared: &Shared, peer: &Peer) -> bool {
    let Some(key) = shared.ranges.source() else {
        return false;
    };
    // The ranges of a source that has left are about to be accepted.
    shared.peers.get(&key).is_none_or(|source| {
        peer.claim.status().work <= source.claim.status().work || has_similar_height(peer, source)
    })
}

/// A presync continues only while the peer's claim is better, and only up to the claimed height.
fn should_continue_presync(
    presync: &HeadersPresync,
    peer: &Peer,
    snapshot: &ChainSnapshot,
    is_response_full: bool,
) -> bool {
    let has_more_headers = is_response_full || presync.is_redownload_starting();
    has_more_headers
        && peer.claim.is_better(snapshot)
        && presync.height() < peer.claim.status().best_height
}

/// The locator for the `next` request to a peer.
fn locator(shared: &Shared, peer: &Peer, next: Next) -> Vec<BlockHash> {
    let resume_after = match next {
        Next::After(hash) => Some(hash),
        Next::IfBetter | Next::Restart => peer.claim.invalid_tip(),
    };
    resume_after.iter().chain(&shared.snapshot.locator).copied().take(MAX_LOCATOR).collect()
}

/// Decides which peers to request headers from. The state of each peer is in `Shared`.
#[derive(Debug, Default)]
pub(super) struct HeaderSync {
    /// Headers requests for credible claims since a peer last proved a better chain. Each new tip
    /// subtracts one, so that failures on a bad link are forgotten in time.
    unproven_requests: usize,
}

impl HeaderSync {
    /// Whether we believe a peer's claim, and so wait for its headers. The peer must be credible,
    /// and not too many requests, to any peer, may have ended without proving a claim.
    pub(super) fn believes(&self, shared: &Shared, peer: &Peer) -> bool {
        let fork_headers = UNPROVEN_HEADERS_PER_BLOCK * shared.snapshot.tip_height as usize;
        let max_requests = MAX_UNPROVEN_REQUESTS + fork_headers / MAX_HEADERS;
        is_credible(peer, shared.now) && self.unproven_requests <= max_requests
    }

    /// The best chain whose headers are arriving: from a peer that `is_trusted`, or during IBD from
    /// any peer that has sent some.
    pub(super) fn best_claim(
        &self,
        shared: &Shared,
        is_in_ibd: bool,
        is_trusted: impl Fn(PeerKey) -> bool,
    ) -> Option<BetterChain> {
        let tip_height = shared.snapshot.tip_height;
        let mut fork_height = tip_height;
        let mut best: Option<PeerStatus> = None;
        for (key, peer) in &shared.peers {
            if !peer.claim.is_better(&shared.snapshot) {
                continue;
            }
            let is_believed = is_trusted(*key) && self.believes(shared, peer);
            let is_ibd_source = is_in_ibd && peer.claim.sent_work().is_some();
            if !is_believed && !is_ibd_source {
                continue;
            }

            if let Some(heights) = peer.headers.presync_heights() {
                fork_height = fork_height.min(heights.start);
            }
            let status = peer.claim.status();
            if best.is_none_or(|best| status.work >= best.work) {
                best = Some(status);
            }
        }
        best.map(|best| BetterChain::new(best, fork_height, tip_height))
    }

    /// Forgives one unproven request, because our chain has grown.
    pub(super) const fn on_new_tip(&mut self) {
        self.unproven_requests = self.unproven_requests.saturating_sub(1);
    }

    /// Marks overdue headers requests as stalled, which frees their download slots.
    pub(super) fn check_stalls(shared: &mut Shared) {
        for (key, peer) in &mut shared.peers {
            if let Stage::Requested(deadline) = &mut peer.headers.stage
                && deadline.expire(shared.now)
            {
                peer.stalls = peer.stalls.saturating_add(1);
                log::debug!(peer = key.0, peer.stalls, "headers request stalled");
            }
        }
    }

    /// Sends all requests that are possible now.
    pub(super) fn drive(&mut self, shared: &mut Shared) {
        Self::release_range_source(shared);

        let now = shared.now;
        let snapshot = &shared.snapshot;
        let mut candidates = Vec::new();
        for (key, peer) in &mut shared.peers {
            let awaits_headers = !matches!(peer.headers.stage, Stage::Idle);
            peer.claim.expire_doubts(now, awaits_headers);
            if awaits_headers || now < peer.paused_until || peer.claim.is_too_low(now) {
                continue;
            }
            let is_forced = peer.headers.next != Next::IfBetter;
            if is_forced || peer.claim.is_better(snapshot) {
                candidates.push(Candidate {
                    is_new_download: !is_forced,
                    stalls: peer.stalls,
                    is_doubtful: peer.claim.is_doubtful(),
                    work: Reverse(peer.claim.status().work),
                    key: *key,
                });
            }
        }

        if snapshot.target_height.saturating_sub(snapshot.tip_height) >= MAX_AHEAD {
            return;
        }
        candidates.sort();
        for candidate in candidates {
            self.request(shared, candidate.key);
        }
    }

    /// Ends a peer's turn as the source of ranges, once none of them is queued or on its way.
    fn release_range_source(shared: &mut Shared) {
        let Some(key) = shared.ranges.source().filter(|_| shared.ranges.is_empty()) else {
            return;
        };
        let waiting_headers = match shared.peers.get_mut(&key).map(|peer| &mut peer.headers.stage) {
            Some(Stage::Requested(Deadline::At(_))) => return,
            Some(Stage::Waiting(headers)) => Some(std::mem::take(headers)),
            _ => None,
        };
        shared.ranges.set_source(None);
        if let Some(headers) = waiting_headers {
            Self::on_response(shared, key, headers);
        }
    }

    /// Requests headers from a peer, unless enough others are sending them.
    fn request(&mut self, shared: &mut Shared, key: PeerKey) {
        let now = shared.now;
        let peer = &shared.peers[&key];
        let is_better = peer.claim.is_better(&shared.snapshot);
        let with_blocks = may_request_range(shared, key);
        if !with_blocks && is_covered_by_ranges(shared, peer) {
            return;
        }
        let is_redundant = (is_better && is_presynced_by_others(shared, key))
            || (peer.headers.presync.is_none() && is_long_download_covered(shared, peer));
        if is_redundant && !with_blocks {
            shared.with_peer(key, |peer| peer.headers.abandon_download());
            return;
        }

        // A presync does not occupy a download slot, so no limit applies to it.
        let (next, max_senders) = match (&peer.headers.presync, peer.headers.next) {
            (Some(presync), _) => (Next::After(presync.next()), usize::MAX),
            (None, Next::IfBetter) => (Next::IfBetter, MAX_HEADER_DOWNLOADS),
            (None, next) => (next, MAX_FORCED_HEADER_DOWNLOADS),
        };
        let is_duplicate =
            next == Next::IfBetter && senders(shared).any(|other| has_same_tip(other, peer));
        if is_duplicate || senders(shared).count() >= max_senders || !shared.may_request() {
            return;
        }

        let locator = locator(shared, peer, next);
        let is_awaited = is_better && self.believes(shared, peer);
        let request = shared.next_request_id();
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        if !peer.quota.try_acquire(now, REQUEST_COST) {
            return;
        }

        if is_awaited {
            self.unproven_requests += 1;
        }
        peer.claim.on_headers_requested(is_better);
        peer.headers.next = Next::IfBetter;
        peer.headers.may_send_range = with_blocks;
        peer.headers.stage = Stage::Requested(Deadline::At(now + stall_timeout(peer.stalls)));
        shared.requests.insert(request, key);
        if with_blocks {
            shared.ranges.set_source(Some(key));
        }
        log::debug!(peer = key.0, request = request.0, ?next, with_blocks, "requesting headers");
        shared.actions.push(SyncAction::RequestHeaders {
            peer: key,
            request,
            locator,
            with_blocks,
        });
    }

    /// Handles a range, and returns whether its blocks were queued. Of a range that was not
    /// requested or does not extend the sync target, only the first headers are used.
    pub(super) fn on_range(shared: &mut Shared, key: PeerKey, range: RangeResponse) -> bool {
        let Some(peer) = shared.peers.get_mut(&key) else {
            return false;
        };
        peer.quota.charge(range.cost as u64);
        let appended = if peer.headers.may_send_range {
            shared.ranges.append(key, range.blocks, &shared.snapshot)
        } else {
            Err(range.blocks)
        };
        if let Err(blocks) = appended {
            let headers = blocks.iter().map(|download| download.block.block().header);
            Self::on_response(shared, key, headers.take(MAX_HEADERS).collect());
            return false;
        }

        peer.stalls = 0;
        peer.headers.stage = Stage::Idle;
        if range.has_more {
            peer.headers.next = Next::After(shared.ranges.end(&shared.snapshot));
        }
        true
    }

    /// Handles a headers response. Contiguous headers go to validation, and `on_validated`
    /// continues with the result. An empty response ends the download.
    pub(super) fn on_response(shared: &mut Shared, key: PeerKey, headers: Vec<BlockHeader>) {
        let now = shared.now;
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        if shared.ranges.source() == Some(key) && !shared.ranges.is_empty() {
            peer.headers.stage = Stage::Waiting(headers);
            return;
        }
        peer.headers.stage = Stage::Idle;
        let presync = peer.headers.presync.take();
        peer.quota.charge((headers.len() * HEADER_BYTES) as u64);

        let last = headers.last().map(BlockHeader::hash);
        // The response is empty or extends a chain that we know to be invalid, so it needs no
        // validation.
        if let Some(invalid_tip) = peer.claim.invalid_tip()
            && headers.first().is_none_or(|first| first.prev_block == invalid_tip)
        {
            peer.claim.on_invalid_chain(now, last.unwrap_or(invalid_tip));
            return;
        }
        let Some(last) = last else {
            // The response is empty, so the peer has sent all its headers.
            let continued_presync = presync.is_some();
            if peer.claim.settle(now, &shared.snapshot, presync.as_deref(), continued_presync) {
                shared.penalize(key, SyncMisbehavior::FalseClaim);
            }
            return;
        };
        if headers.iter().tuple_windows().any(|(parent, child)| child.prev_block != parent.hash()) {
            peer.claim.refute(now);
            peer.back_off(now);
            shared.penalize(key, SyncMisbehavior::DiscontinuousHeaders);
            return;
        }

        peer.headers.stage = Stage::Validating {
            last,
            is_full: headers.len() >= MAX_HEADERS,
            presync_heights: presync.as_deref().map(HeadersPresync::heights),
        };
        let sent_work = peer.claim.sent_work().unwrap_or(Work::ZERO);
        shared.actions.push(SyncAction::ValidateHeaders {
            peer: key,
            headers,
            min_work: shared.snapshot.target_work.max(sent_work),
            presync,
        });
    }

    /// Records that a peer's headers up to `chain` were stored. `max_target_work` is the most work
    /// that a sync target has had.
    pub(super) fn on_stored(&mut self, peer: &mut Peer, chain: PeerStatus, max_target_work: Work) {
        let is_proven = peer.claim.requested().is_some_and(|claim| chain.work >= claim.work);
        if is_proven || chain.work > max_target_work {
            self.unproven_requests = 0;
        }
        peer.claim.prove_by_headers(chain);
    }

    /// Handles the validation result of a peer's headers: continues the download, checks the peer's
    /// claim if the download has ended, or penalizes the peer.
    pub(super) fn on_validated(
        shared: &mut Shared,
        key: PeerKey,
        result: HeadersValidationResult,
        presync: Option<Box<HeadersPresync>>,
    ) {
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        let Stage::Validating { last, is_full, presync_heights } =
            std::mem::take(&mut peer.headers.stage)
        else {
            return;
        };

        let now = shared.now;
        let snapshot = &shared.snapshot;
        let misbehavior = match result {
            HeadersValidationResult::Accepted => {
                let are_stored = presync.is_none();
                peer.stalls = 0;
                peer.claim.on_valid_headers(are_stored);
                if are_stored {
                    peer.headers.unconnected_responses = 0;
                }

                let resume_after = match &presync {
                    Some(presync) => should_continue_presync(presync, peer, snapshot, is_full)
                        .then_some(presync.next()),
                    None => is_full.then_some(last),
                };
                let continued_presync = presync_heights.is_some();
                if let Some(hash) = resume_after {
                    peer.headers.next = Next::After(hash);
                    peer.headers.presync = presync;
                } else if peer.claim.settle(now, snapshot, presync.as_deref(), continued_presync) {
                    shared.penalize(key, SyncMisbehavior::FalseClaim);
                }
                return;
            }
            HeadersValidationResult::Unconnected => {
                peer.headers.unconnected_responses += 1;
                if peer.headers.unconnected_responses < MAX_UNCONNECTED {
                    peer.headers.next = Next::Restart;
                    return;
                }
                peer.headers.unconnected_responses = 0;
                SyncMisbehavior::UnconnectedHeaders
            }
            HeadersValidationResult::Invalid => {
                peer.claim.on_invalid_headers();
                SyncMisbehavior::InvalidHeaders
            }
            HeadersValidationResult::OtherChain => SyncMisbehavior::FalseClaim,
            HeadersValidationResult::OnInvalid => return peer.claim.on_invalid_chain(now, last),
            HeadersValidationResult::Future => return peer.claim.on_future_header(now),
            HeadersValidationResult::OurFault => return peer.back_off(now),
        };
        peer.claim.refute(now);
        peer.back_off(now);
        shared.penalize(key, misbehavior);
    }
}
