//! Header download: selects peers to request headers from, and handles their responses.

use std::cmp::Reverse;
use std::time::Duration;

use quarry_core::primitives::{BlockHeader, Decode};

use super::constants::stall_timeout;
use super::machine::Sync;
use super::peer::{HeaderState, NextHeaders, Obstacle, Peer, RequestedClaim};
use super::presync::HeadersPresync;
use super::types::{HeadersValidationResult, IBD_THRESHOLD, PeerKey, SyncAction, SyncMisbehavior};
use crate::network::limits::REQUEST_COST;
use crate::wire::limits::{MAX_HEADERS, MAX_LOCATOR};

/// Maximum concurrent header requests to peers that claim more work. Two, so that one lying or slow
/// peer cannot delay sync; more would mostly return duplicates.
const MAX_HEADER_DOWNLOADS: usize = 2;
/// The higher limit that applies when continuing a download or resolving an unknown parent.
const MAX_FORCED_HEADER_DOWNLOADS: usize = 8;
/// Consecutive unconnecting responses that count as misbehavior. One is normal, because our chain
/// may have changed since the locator was built.
const MAX_UNCONNECTED: u32 = 3;

/// Header download pauses while the sync target is this far ahead of the tip, so that a chain with
/// withheld blocks cannot grow in memory without bound. It is several download windows.
const MAX_AHEAD: u32 = 10_000;

const HEADER_BYTES: usize = <BlockHeader as Decode>::MIN_LEN;

impl Peer {
    /// Whether the peer occupies a header download slot. A presync does not, because its chain may
    /// be arbitrarily long and worthless.
    fn uses_header_slot(&self) -> bool {
        match self.header_state {
            HeaderState::Idle => false,
            HeaderState::Requested { stalled, .. } => !stalled && self.presync.is_none(),
            HeaderState::Validating { in_presync, .. } => !in_presync,
        }
    }
}

impl Sync {
    pub(super) fn drive_headers(&mut self, now: Duration, out: &mut Vec<SyncAction>) {
        let snapshot = &self.snapshot;
        if snapshot.goal_height.saturating_sub(snapshot.tip_height) >= MAX_AHEAD {
            return;
        }
        let mut candidates: Vec<_> = self
            .peers
            .iter()
            .filter(|(_, peer)| {
                peer.may_request_headers(now)
                    && (peer.next != NextHeaders::IfBetter || self.claims_more(peer))
            })
            .collect();
        // Prefer downloads in progress, then peers without setbacks, then the most claimed work.
        candidates.sort_by_key(|(_, peer)| {
            let is_forced = peer.next != NextHeaders::IfBetter;
            let is_doubtful = peer.is_contradicted || peer.invalid_chain.is_some();
            let work = Reverse(peer.claimed.work);
            (!is_forced, peer.stalls, is_doubtful, work)
        });
        let next = |(key, peer): (&PeerKey, &Peer)| (*key, peer.next);
        let candidates: Vec<_> = candidates.into_iter().map(next).collect();
        for (key, next) in candidates {
            self.request_headers(now, key, next, out);
        }
    }

    fn request_headers(
        &mut self,
        now: Duration,
        key: PeerKey,
        next: NextHeaders,
        out: &mut Vec<SyncAction>,
    ) {
        let Some(peer) = self.peers.get(&key) else {
            return;
        };
        let tip = peer.claimed.best_hash;
        let next = match &peer.presync {
            Some(presync) => NextHeaders::After(presync.next()),
            None => next,
        };
        let active = self.peers.values().filter(|peer| peer.uses_header_slot());
        let limit = match next {
            _ if peer.presync.is_some() => usize::MAX,
            NextHeaders::IfBetter => MAX_HEADER_DOWNLOADS,
            NextHeaders::After(_) | NextHeaders::Restart => MAX_FORCED_HEADER_DOWNLOADS,
        };
        let (mut count, mut same, mut is_covered) = (0, false, false);
        let height = peer.claimed.best_height;
        let is_near = |other: &Peer| other.claimed.best_height.abs_diff(height) <= IBD_THRESHOLD;
        for peer in active {
            count += 1;
            same |= peer.claimed.best_hash == tip;
            is_covered |= peer.sent.is_some() && is_near(peer);
        }
        // While we are far behind, each new block has an unknown parent and changes the tips. It must
        // not make every peer send the whole chain.
        let is_far = height.saturating_sub(self.snapshot.best_header_height) as usize > MAX_HEADERS;
        // Two presyncs of a chain suffice, in case one peer is slow. Only older peers count, so new
        // ones cannot keep it back.
        let older = self.peers.range(..key).filter(|(_, it)| {
            it.is_in_presync() && it.stalls == 0 && it.is_credible(now) && is_near(it)
        });
        let is_presynced = self.claims_more(peer) && older.count() >= 2;
        if is_presynced || is_far && (same || is_covered) && peer.presync.is_none() {
            self.peers
                .entry(key)
                .and_modify(|peer| (peer.next, peer.presync) = (NextHeaders::IfBetter, None));
            return;
        }
        // Two peers with the same tip would send the same headers.
        let redundant = same && next == NextHeaders::IfBetter;
        if count >= limit || redundant || !self.may_request() {
            return;
        }
        let after = match next {
            NextHeaders::After(hash) => Some(hash),
            NextHeaders::IfBetter | NextHeaders::Restart => peer.invalid_chain.map(|it| it.last),
        };
        let locator = after
            .into_iter()
            .chain(self.snapshot.locator.iter().copied());
        let locator = locator.take(MAX_LOCATOR).collect();
        let claim = RequestedClaim {
            status: peer.claimed,
            is_better: self.claims_more(peer),
        };
        let is_awaited = claim.is_better && self.believes(peer);
        let request = self.request_id();
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        if !peer.quota.try_acquire(now, REQUEST_COST) {
            return;
        }
        peer.next = NextHeaders::IfBetter;
        self.unproven_requests += usize::from(is_awaited);
        peer.requested_claim = Some(claim);
        peer.header_state = HeaderState::Requested {
            stall_at: now + stall_timeout(peer.stalls),
            stalled: false,
        };
        self.record_headers_request(request, key);
        out.push(SyncAction::RequestHeaders {
            peer: key,
            request,
            locator,
        });
    }

    pub(super) fn check_header_stalls(&mut self, now: Duration) {
        for peer in self.peers.values_mut() {
            if let HeaderState::Requested { stall_at, stalled } = &mut peer.header_state
                && !*stalled
                && now >= *stall_at
            {
                *stalled = true;
                peer.stalls = peer.stalls.saturating_add(1);
            }
        }
    }

    pub(super) fn on_headers(
        &mut self,
        now: Duration,
        key: PeerKey,
        headers: Vec<BlockHeader>,
        out: &mut Vec<SyncAction>,
    ) {
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        peer.header_state = HeaderState::Idle;
        peer.quota.charge((headers.len() * HEADER_BYTES) as u64);
        let last = headers.last().map(BlockHeader::hash);
        if let Some(chain) = peer.invalid_chain
            && headers.first().is_none_or(|it| it.prev_block == chain.last)
        {
            peer.found_on_invalid(now, last.unwrap_or(chain.last));
            return;
        }
        let Some(last) = last else {
            let presync = peer.presync.take();
            self.settle_claim(now, key, presync.as_deref(), presync.is_some(), out);
            return;
        };
        let continuous = headers
            .windows(2)
            .all(|pair| pair[1].prev_block == pair[0].hash());
        if !continuous {
            peer.refute(now);
            peer.back_off(now);
            out.push(SyncAction::Misbehaved {
                peer: key,
                misbehavior: SyncMisbehavior::DiscontinuousHeaders,
            });
            return;
        }
        peer.header_state = HeaderState::Validating {
            last,
            full: headers.len() >= MAX_HEADERS,
            in_presync: peer.presync.is_some(),
        };
        out.push(SyncAction::ValidateHeaders {
            peer: key,
            headers,
            min_work: self.snapshot.goal_work.max(peer.sent_work()),
            presync: peer.presync.take(),
        });
    }

    pub(super) fn on_headers_validated(
        &mut self,
        now: Duration,
        key: PeerKey,
        result: HeadersValidationResult,
        presync: Option<Box<HeadersPresync>>,
        out: &mut Vec<SyncAction>,
    ) {
        let goes_on = presync.as_ref().is_none_or(|presync| {
            self.peers
                .get(&key)
                .is_some_and(|peer| self.should_continue_presync(peer, presync))
        });
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        let HeaderState::Validating {
            last,
            full,
            in_presync,
        } = std::mem::replace(&mut peer.header_state, HeaderState::Idle)
        else {
            return;
        };
        let misbehavior = match result {
            HeadersValidationResult::Accepted => {
                peer.stalls = 0;
                peer.invalid_chain = None;
                if presync.is_none() {
                    peer.unconnected = 0;
                    peer.obstacle = None;
                }
                let is_redownload_starting = presync
                    .as_ref()
                    .is_some_and(|presync| presync.is_redownload_starting());
                if (full || is_redownload_starting) && goes_on {
                    let next = presync.as_ref().map_or(last, |presync| presync.next());
                    peer.next = NextHeaders::After(next);
                    peer.presync_heights = presync.as_ref().map_or(0..0, |it| it.heights());
                    peer.presync = presync;
                } else {
                    self.settle_claim(now, key, presync.as_deref(), in_presync, out);
                }
                return;
            }
            HeadersValidationResult::Unconnected => {
                peer.unconnected += 1;
                if peer.unconnected < MAX_UNCONNECTED {
                    peer.next = NextHeaders::Restart;
                    return;
                }
                peer.unconnected = 0;
                SyncMisbehavior::UnconnectedHeaders
            }
            HeadersValidationResult::Invalid => {
                peer.obstacle = Some(Obstacle::InvalidBlock);
                SyncMisbehavior::InvalidHeaders
            }
            HeadersValidationResult::OtherChain => SyncMisbehavior::FalseClaim,
            HeadersValidationResult::OnInvalid => {
                peer.found_on_invalid(now, last);
                return;
            }
            HeadersValidationResult::Future => {
                peer.found_in_future(now);
                return;
            }
            HeadersValidationResult::OurFault => {
                peer.back_off(now);
                return;
            }
        };
        peer.refute(now);
        peer.back_off(now);
        out.push(SyncAction::Misbehaved {
            peer: key,
            misbehavior,
        });
    }

    /// A presync continues only while the peer claims more work than the sync target, and only up
    /// to its claimed height.
    fn should_continue_presync(&self, peer: &Peer, presync: &HeadersPresync) -> bool {
        self.claims_more(peer) && presync.height() < peer.claimed.best_height
    }

    /// Checks the claim that a peer had made at the time of the request, now that it has sent all its
    /// headers. `was_long` is whether that took a presync of several responses.
    fn settle_claim(
        &mut self,
        now: Duration,
        key: PeerKey,
        presync: Option<&HeadersPresync>,
        was_long: bool,
        out: &mut Vec<SyncAction>,
    ) {
        let is_open = self.peers.get(&key).is_some_and(|it| self.claims_more(it));
        let Some(peer) = self.peers.get_mut(&key).filter(|_| is_open) else {
            return;
        };
        let Some(claim) = peer.requested_claim.filter(|claim| claim.is_better) else {
            return;
        };
        let claim = claim.status;
        // A chain may match the claim and still have too little work, as for a peer in IBD.
        if let Some(presync) = presync.filter(|presync| presync.work() >= claim.work) {
            peer.wait_for_more(now, presync.min_work());
        } else if claim.work <= self.snapshot.best_header_work {
            // An empty response is honest if we already have all the peer's headers.
            peer.refute_requested(now, false);
        } else if !std::mem::replace(&mut peer.is_contradicted, true) && !was_long {
            // The peer may have invalidated a block just before it responded.
            peer.refute_requested(now, true);
        } else {
            peer.refute_requested(now, false);
            peer.obstacle = Some(Obstacle::Undelivered);
            out.push(SyncAction::Misbehaved {
                peer: key,
                misbehavior: SyncMisbehavior::FalseClaim,
            });
        }
    }
}
