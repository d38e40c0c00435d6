//! Header download: selects peers to request headers from, and handles their responses.

use super::{
    machine::Sync,
    patience::patience,
    peer::{HeaderTalk, NextHeaders, Peer},
    types::{Action, HeadersVerdict, PeerKey, SyncFault},
    weighing::Weighing,
};
use crate::{
    network::limits::REQUEST_COST,
    primitives::{BlockHeader, Decode},
    wire::limits::MAX_HEADERS,
};

/// Maximum concurrent header requests to peers that claim more work. Two, so that one lying or slow
/// peer cannot delay sync; more would mostly return duplicates.
const MAX_TALKS: usize = 2;
/// The higher limit that applies when continuing a download or resolving an unknown parent.
const MAX_FORCED_TALKS: usize = 8;
/// Consecutive unconnecting responses that count as misbehavior. One is normal, because our chain
/// may have changed since the locator was built.
const MAX_UNCONNECTED: u32 = 3;

/// Header download pauses while the sync target is this far ahead of the tip, so that a chain with
/// withheld blocks cannot grow in memory without bound.
const MAX_AHEAD: u32 = 100_000;

const HEADER_BYTES: usize = <BlockHeader as Decode>::MIN_LEN;

impl Peer {
    /// Whether the peer occupies a header download slot. A presync does not, because its chain may
    /// be arbitrarily long and worthless.
    fn is_talking(&self) -> bool {
        match self.talk {
            HeaderTalk::Idle => false,
            HeaderTalk::Asking { stalled, .. } => !stalled && self.weighing.is_none(),
            HeaderTalk::Judging { weighed, .. } => !weighed,
        }
    }
}

impl Sync {
    pub(super) fn drive_headers(&mut self, now: u64, out: &mut Vec<Action>) {
        let facts = &self.facts;
        if facts.goal_height.saturating_sub(facts.tip_height) >= MAX_AHEAD {
            return;
        }
        let mut candidates: Vec<_> = self
            .peers
            .iter()
            .filter(|(_, peer)| {
                matches!(peer.talk, HeaderTalk::Idle)
                    && peer.paused_until <= now
                    && (peer.next != NextHeaders::IfBetter || self.claims_more(peer))
            })
            .map(|(key, peer)| (*key, peer.next, peer.stalls, peer.claimed.work))
            .collect();
        // Prefer downloads in progress, then peers with few stalls, then the most claimed work.
        candidates.sort_by(|a, b| {
            let forced = |next| next == NextHeaders::IfBetter;
            (forced(a.1), a.2, b.3).cmp(&(forced(b.1), b.2, a.3))
        });
        for (key, next, ..) in candidates {
            self.start_talk(now, key, next, out);
        }
    }

    fn start_talk(&mut self, now: u64, key: PeerKey, next: NextHeaders, out: &mut Vec<Action>) {
        let Some(peer) = self.peers.get(&key) else {
            return;
        };
        let tip = peer.claimed.best_hash;
        let next = match &peer.weighing {
            Some(weighing) => NextHeaders::After(weighing.next()),
            None => next,
        };
        let talking = self.peers.values().filter(|peer| peer.is_talking());
        let limit = match next {
            _ if peer.weighing.is_some() => usize::MAX,
            NextHeaders::IfBetter => MAX_TALKS,
            NextHeaders::After(_) | NextHeaders::Restart => MAX_FORCED_TALKS,
        };
        let (mut count, mut same) = (0, false);
        for peer in talking {
            count += 1;
            same |= peer.claimed.best_hash == tip;
        }
        // Two peers with the same tip would send the same headers.
        let redundant = same && next == NextHeaders::IfBetter;
        if count >= limit || redundant || !self.may_request() {
            return;
        }
        let locator = match next {
            NextHeaders::After(hash) => {
                let mut locator = vec![hash];
                locator.extend(self.facts.locator.iter().copied());
                locator.truncate(crate::wire::limits::MAX_LOCATOR);
                locator
            }
            NextHeaders::IfBetter | NextHeaders::Restart => self.facts.locator.clone(),
        };
        let request = self.request_id();
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        if !peer.quota.take(now, REQUEST_COST) {
            return;
        }
        peer.next = NextHeaders::IfBetter;
        peer.talk = HeaderTalk::Asking {
            stall_at: now + patience(peer.stalls),
            stalled: false,
        };
        self.record_headers_request(request, key);
        out.push(Action::RequestHeaders {
            peer: key,
            request,
            locator,
        });
    }

    pub(super) fn check_header_stalls(&mut self, now: u64) {
        for peer in self.peers.values_mut() {
            if let HeaderTalk::Asking { stall_at, stalled } = &mut peer.talk
                && !*stalled
                && now >= *stall_at
            {
                *stalled = true;
                peer.stalls = peer.stalls.saturating_add(1);
                peer.end_credit(now);
            }
        }
    }

    pub(super) fn on_headers(
        &mut self,
        now: u64,
        key: PeerKey,
        headers: Vec<BlockHeader>,
        out: &mut Vec<Action>,
    ) {
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        peer.talk = HeaderTalk::Idle;
        peer.quota.charge((headers.len() * HEADER_BYTES) as u64);
        let Some(last) = headers.last().map(BlockHeader::hash) else {
            let weighing = peer.weighing.take();
            self.settle_claim(now, key, weighing.as_deref(), out);
            return;
        };
        let continuous = headers
            .windows(2)
            .all(|pair| pair[1].prev_block == pair[0].hash());
        if !continuous {
            peer.weighing = None;
            peer.refute(now, false);
            peer.back_off(now);
            out.push(Action::Misbehaved {
                peer: key,
                fault: SyncFault::DiscontinuousHeaders,
            });
            return;
        }
        peer.talk = HeaderTalk::Judging {
            last,
            full: headers.len() >= MAX_HEADERS,
            weighed: peer.weighing.is_some(),
        };
        out.push(Action::JudgeHeaders {
            peer: key,
            headers,
            least: self.facts.goal_work.max(peer.sent_work()),
            weighing: peer.weighing.take(),
        });
    }

    pub(super) fn on_headers_judged(
        &mut self,
        now: u64,
        key: PeerKey,
        verdict: HeadersVerdict,
        weighing: Option<Box<Weighing>>,
        out: &mut Vec<Action>,
    ) {
        let goes_on = weighing.as_ref().is_none_or(|weighing| {
            self.peers
                .get(&key)
                .is_some_and(|peer| self.is_worth_weighing(peer, weighing))
        });
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        let HeaderTalk::Judging { last, full, .. } =
            std::mem::replace(&mut peer.talk, HeaderTalk::Idle)
        else {
            return;
        };
        let fault = match verdict {
            HeadersVerdict::Accepted => {
                peer.stalls = 0;
                if weighing.is_none() {
                    peer.unconnected = 0;
                }
                let is_turning = weighing
                    .as_ref()
                    .is_some_and(|weighing| weighing.is_turning());
                if (full || is_turning) && goes_on {
                    let next = weighing.as_ref().map_or(last, |weighing| weighing.next());
                    peer.next = NextHeaders::After(next);
                    peer.weighing = weighing;
                } else {
                    self.settle_claim(now, key, weighing.as_deref(), out);
                }
                return;
            }
            HeadersVerdict::Unconnected => {
                peer.unconnected += 1;
                if peer.unconnected < MAX_UNCONNECTED {
                    peer.next = NextHeaders::Restart;
                    return;
                }
                peer.unconnected = 0;
                SyncFault::UnconnectedHeaders
            }
            HeadersVerdict::Invalid => SyncFault::InvalidHeaders,
            HeadersVerdict::OtherChain => SyncFault::FalseClaim,
            HeadersVerdict::OnInvalid => {
                peer.found_on_invalid(now);
                return;
            }
            HeadersVerdict::Future | HeadersVerdict::OurFault => {
                peer.back_off(now);
                return;
            }
        };
        peer.refute(now, false);
        peer.back_off(now);
        out.push(Action::Misbehaved { peer: key, fault });
    }

    /// A presync continues only while the peer claims more work than the sync target, and only up
    /// to its claimed height.
    fn is_worth_weighing(&self, peer: &Peer, weighing: &Weighing) -> bool {
        self.claims_more(peer) && weighing.height() < peer.claimed.best_height
    }

    /// Checks the peer's claim after it has sent all its headers. A presynced chain may match the
    /// claim and still have too little work for us, which is normal for a peer in IBD.
    fn settle_claim(
        &mut self,
        now: u64,
        key: PeerKey,
        weighed: Option<&Weighing>,
        out: &mut Vec<Action>,
    ) {
        let Some(peer) = self.peers.get(&key) else {
            return;
        };
        if !self.claims_more(peer) {
            return;
        }
        let is_light = weighed.is_some_and(|weighed| !peer.claims_above(weighed.work()));
        // An empty response is honest if we already have all the peer's headers.
        let is_false = !is_light && peer.claims_above(self.facts.best_header_work);
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.refute(now, false);
            if is_light {
                peer.wait_for_more(now);
            }
        }
        if is_false {
            out.push(Action::Misbehaved {
                peer: key,
                fault: SyncFault::FalseClaim,
            });
        }
    }
}
