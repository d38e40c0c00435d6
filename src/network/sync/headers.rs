//! Header sync: selects peers to request headers from, and handles their responses.

use std::cmp::Reverse;
use std::time::Duration;

use quarry_core::primitives::{BlockHeader, Decode, Work};
use quarry_core::util::log;

use super::claim::Obstacle;
use super::presync::HeadersPresync;
use super::shared::{Next, Peer, Shared, Stage};
use super::timeouts::{Deadline, stall_timeout};
use super::types::{
    BetterChain, HeadersValidationResult, IBD_THRESHOLD, PeerKey, PeerStatus, SyncAction,
    SyncMisbehavior,
};
use crate::limits::REQUEST_COST;
use crate::wire::limits::{MAX_HEADERS, MAX_LOCATOR};

/// Maximum concurrent header requests to peers that claim more work. Two, so that one lying or slow
/// peer cannot delay sync; more would mostly return duplicates.
const MAX_HEADER_DOWNLOADS: usize = 2;
/// The higher limit that applies when continuing a download or resolving an unknown parent.
const MAX_FORCED_HEADER_DOWNLOADS: usize = 8;
/// Consecutive unconnecting responses that count as misbehavior. One is normal, because our chain
/// may have changed since the locator was built.
const MAX_UNCONNECTED: u32 = 3;
/// Headers requests without a proof after which claims no longer count, so that false ones cannot
/// pause mining for ever. Those for the presync of a fork twice as long as our chain are added.
const MAX_UNPROVEN_REQUESTS: usize = 8;
/// Header download pauses while the sync target is this far ahead of the tip, so that a chain with
/// withheld blocks cannot grow in memory without bound. It is several download windows.
const MAX_AHEAD: u32 = 10_000;

const HEADER_BYTES: usize = <BlockHeader as Decode>::MIN_LEN;

/// Whether nothing speaks against the peer's claim.
fn is_credible(peer: &Peer, now: Duration) -> bool {
    // In a presync, the peer has delivered headers, so a request must fail and not just be slow.
    let excused_stalls = peer.headers.presync_heights().map_or(0, |_| 1);
    peer.stalls <= excused_stalls && peer.claim.obstacle(now).is_none()
}

/// Whether the peer keeps delivering the headers of a presync.
pub(super) fn is_presyncing(peer: &Peer, now: Duration) -> bool {
    peer.headers.presync_heights().is_some() && peer.stalls == 0 && is_credible(peer, now)
}

fn has_same_tip(one: &Peer, other: &Peer) -> bool {
    one.claim.status().best_hash == other.claim.status().best_hash
}

fn is_near(one: &Peer, other: &Peer) -> bool {
    let (one, other) = (one.claim.status(), other.claim.status());
    one.best_height.abs_diff(other.best_height) <= IBD_THRESHOLD
}

/// The peers that occupy a header download slot.
fn senders(shared: &Shared) -> impl Iterator<Item = &Peer> {
    shared.peers.values().filter(|it| it.headers.uses_slot())
}

/// Whether two presyncs of about the same chain run, which suffice even if one peer is slow. Only
/// older peers count, so that new ones cannot keep the chain back.
fn is_presynced_by_others(shared: &Shared, key: PeerKey) -> bool {
    let presyncs = shared
        .peers
        .range(..key)
        .filter(|(_, peer)| is_presyncing(peer, shared.now) && is_near(peer, &shared.peers[&key]));
    presyncs.count() >= 2
}

/// Whether another peer is sending the many headers that we lack of this peer's chain. Each new
/// block then has an unknown parent, and must not make every peer send the whole chain.
fn is_long_download_covered(shared: &Shared, peer: &Peer) -> bool {
    let height = peer.claim.status().best_height;
    let delivers = |other: &Peer| other.claim.sent_work().is_some() && is_near(other, peer);
    height.saturating_sub(shared.snapshot.best_header_height) as usize > MAX_HEADERS
        && senders(shared).any(|it| has_same_tip(it, peer) || delivers(it))
}

#[derive(Debug, Default)]
pub(super) struct HeaderSync {
    /// Headers requests for credible claims since a peer last proved a better chain. Each new tip
    /// takes one off, so that a bad link does not count for ever.
    unproven_requests: usize,
}

impl HeaderSync {
    /// Whether the node waits for the headers of a peer's claim.
    pub(super) fn believes(&self, shared: &Shared, peer: &Peer) -> bool {
        let for_fork = 4 * shared.snapshot.tip_height as usize / MAX_HEADERS;
        is_credible(peer, shared.now) && self.unproven_requests <= MAX_UNPROVEN_REQUESTS + for_fork
    }

    /// The best chain whose headers are arriving: from a peer that `is_trusted`, or during IBD from
    /// any peer that has sent some.
    pub(super) fn best_claim(
        &self,
        shared: &Shared,
        is_in_ibd: bool,
        is_trusted: impl Fn(PeerKey) -> bool,
    ) -> Option<BetterChain> {
        let claims = shared.peers.iter().filter(|(key, peer)| {
            peer.claim.is_better(&shared.snapshot)
                && (is_trusted(**key) && self.believes(shared, peer)
                    || is_in_ibd && peer.claim.sent_work().is_some())
        });
        let tip = shared.snapshot.tip_height;
        let presyncs = claims.clone().filter_map(|it| it.1.headers.presync_heights());
        let fork = presyncs.map(|heights| heights.start).fold(tip, u32::min);
        let ends = claims.map(|(_, peer)| peer.claim.status());
        Some(BetterChain::new(ends.max_by_key(|it| it.work)?, fork, tip))
    }

    pub(super) const fn on_new_tip(&mut self) {
        self.unproven_requests = self.unproven_requests.saturating_sub(1);
    }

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
        let (now, snapshot) = (shared.now, &shared.snapshot);
        let mut candidates = Vec::new();
        for (key, peer) in &mut shared.peers {
            let state = &peer.headers;
            let is_idle = matches!(state.stage, Stage::Idle);
            peer.claim.expire_doubts(now, !is_idle);
            let (claim, is_forced) = (&peer.claim, state.next != Next::IfBetter);
            if is_idle
                && peer.paused_until <= now
                && !claim.is_too_low(now)
                && (is_forced || claim.is_better(snapshot))
            {
                let work = Reverse(claim.status().work);
                candidates.push((!is_forced, peer.stalls, claim.is_doubtful(), work, *key));
            }
        }
        if snapshot.goal_height.saturating_sub(snapshot.tip_height) >= MAX_AHEAD {
            return;
        }
        // Prefer downloads in progress, then peers without setbacks, then the most claimed work.
        candidates.sort();
        for (.., key) in candidates {
            self.request(shared, key);
        }
    }

    /// Requests headers from a peer, unless enough others are sending them.
    fn request(&mut self, shared: &mut Shared, key: PeerKey) {
        let (now, snapshot, peer) = (shared.now, &shared.snapshot, &shared.peers[&key]);
        let is_better = peer.claim.is_better(snapshot);
        if is_better && is_presynced_by_others(shared, key)
            || peer.headers.presync.is_none() && is_long_download_covered(shared, peer)
        {
            return shared.with_peer(key, |it| {
                (it.headers.next, it.headers.presync) = (Next::IfBetter, None)
            });
        }
        let (next, limit) = match (&peer.headers.presync, peer.headers.next) {
            (Some(presync), _) => (Next::After(presync.next()), usize::MAX),
            (None, Next::IfBetter) => (Next::IfBetter, MAX_HEADER_DOWNLOADS),
            (None, next) => (next, MAX_FORCED_HEADER_DOWNLOADS),
        };
        let is_duplicate =
            next == Next::IfBetter && senders(shared).any(|it| has_same_tip(it, peer));
        if is_duplicate || senders(shared).count() >= limit || !shared.may_request() {
            return;
        }
        let after = match next {
            Next::After(hash) => Some(hash),
            Next::IfBetter | Next::Restart => peer.claim.invalid_tip(),
        };
        let locator = after.iter().chain(&snapshot.locator).copied();
        let locator = locator.take(MAX_LOCATOR).collect();
        let is_awaited = is_better && self.believes(shared, peer);
        let request = shared.request_id();
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        if !peer.quota.try_acquire(now, REQUEST_COST) {
            return;
        }
        self.unproven_requests += usize::from(is_awaited);
        peer.claim.on_headers_requested(is_better);
        peer.headers.next = Next::IfBetter;
        peer.headers.stage = Stage::Requested(Deadline::At(now + stall_timeout(peer.stalls)));
        shared.requests.insert(request, key);
        log::debug!(peer = key.0, request = request.0, ?next, "requesting headers");
        shared.actions.push(SyncAction::RequestHeaders { peer: key, request, locator });
    }

    pub(super) fn on_response(shared: &mut Shared, key: PeerKey, headers: Vec<BlockHeader>) {
        let Some(peer) = shared.peers.get_mut(&key) else {
            return;
        };
        peer.headers.stage = Stage::Idle;
        let (now, presync) = (shared.now, peer.headers.presync.take());
        peer.quota.charge((headers.len() * HEADER_BYTES) as u64);
        let last = headers.last().map(BlockHeader::hash);
        if let Some(tip) = peer.claim.invalid_tip()
            && headers.first().is_none_or(|it| it.prev_block == tip)
        {
            return peer.claim.found_on_invalid(now, last.unwrap_or(tip));
        }
        let Some(last) = last else {
            if peer.claim.settle(now, &shared.snapshot, presync.as_deref(), presync.is_some()) {
                shared.penalize(key, SyncMisbehavior::FalseClaim);
            }
            return;
        };
        if headers.windows(2).any(|it| it[1].prev_block != it[0].hash()) {
            peer.claim.refute(now, None);
            peer.back_off(now);
            return shared.penalize(key, SyncMisbehavior::DiscontinuousHeaders);
        }
        peer.headers.stage = Stage::Validating {
            last,
            is_full: headers.len() >= MAX_HEADERS,
            presync_heights: presync.as_ref().map(|it| it.heights()),
        };
        let sent_work = peer.claim.sent_work().unwrap_or(Work::ZERO);
        shared.actions.push(SyncAction::ValidateHeaders {
            peer: key,
            headers,
            min_work: shared.snapshot.goal_work.max(sent_work),
            presync,
        });
    }

    /// Records that a peer's headers up to `chain` were stored. `known` is the most work that a
    /// sync target has had.
    pub(super) fn on_stored(&mut self, peer: &mut Peer, chain: PeerStatus, known: Work) {
        let is_proven = peer.claim.requested().is_some_and(|it| chain.work >= it.work);
        if is_proven || chain.work > known {
            self.unproven_requests = 0;
        }
        peer.claim.prove_by_headers(chain);
    }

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
        let (now, snapshot) = (shared.now, &shared.snapshot);
        let (misbehavior, obstacle) = match result {
            HeadersValidationResult::Accepted => {
                peer.stalls = 0;
                peer.claim.on_valid_headers(presync.is_none());
                if presync.is_none() {
                    peer.headers.unconnected = 0;
                }
                // A presync continues only while the claim is better, and only up to its height.
                let goes_on = presync.as_ref().map_or(is_full, |presync| {
                    (is_full || presync.is_redownload_starting())
                        && peer.claim.is_better(snapshot)
                        && presync.height() < peer.claim.status().best_height
                });
                let was_long = presync_heights.is_some();
                if goes_on {
                    peer.headers.next = Next::After(presync.as_ref().map_or(last, |it| it.next()));
                    peer.headers.presync = presync;
                } else if peer.claim.settle(now, snapshot, presync.as_deref(), was_long) {
                    shared.penalize(key, SyncMisbehavior::FalseClaim);
                }
                return;
            }
            HeadersValidationResult::Unconnected => {
                peer.headers.unconnected += 1;
                if peer.headers.unconnected < MAX_UNCONNECTED {
                    peer.headers.next = Next::Restart;
                    return;
                }
                peer.headers.unconnected = 0;
                (SyncMisbehavior::UnconnectedHeaders, None)
            }
            HeadersValidationResult::Invalid => {
                (SyncMisbehavior::InvalidHeaders, Some(Obstacle::InvalidBlock))
            }
            HeadersValidationResult::OtherChain => (SyncMisbehavior::FalseClaim, None),
            HeadersValidationResult::OnInvalid => return peer.claim.found_on_invalid(now, last),
            HeadersValidationResult::Future => return peer.claim.found_in_future(now),
            HeadersValidationResult::OurFault => return peer.back_off(now),
        };
        peer.claim.refute(now, obstacle);
        peer.back_off(now);
        shared.penalize(key, misbehavior);
    }
}
