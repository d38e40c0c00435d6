//! One dial target: its source and its retry state.

use libp2p::PeerId;

use super::{Group, Route};

/// Initial and maximum retry delay for urgent targets.
pub(super) const FAST: (u64, u64) = (1_000, 10_000);
/// Initial and maximum retry delay for other targets.
const SLOW: (u64, u64) = (5_000, 300_000);
/// How long a lost peer stays urgent.
pub(super) const LOST: u64 = 600_000;
/// Failures after which an mDNS peer is no longer urgent (about ten minutes).
const LOCAL_PATIENCE: u32 = 64;
/// Failures after which a known peer is presumed offline (about five minutes).
const KNOWN_PATIENCE: u32 = 6;

/// How we learned of a target, in descending order of priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::network) enum Source {
    /// A manual peer (`--peer`), always kept connected.
    Reserved,
    /// Dialed once on request, even if no slot is free.
    Once,
    /// A `--bootnode`.
    Bootnode,
    /// Discovered on the LAN.
    Local,
    /// Dialed successfully before, or learned from the peer's own identify message.
    Known,
    /// Advertised by another peer. Dialed once, then promoted to `Known` or removed.
    Heard,
}

/// Why the last connection to a peer closed, which determines when it is redialed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::network) enum End {
    /// An outbound connection broke or the peer shut down. Redial quickly.
    Lost,
    /// An inbound peer disconnected. This must not raise its dial priority.
    Left,
    /// The peer closed our outbound connection before or soon after the handshake, as a full node
    /// without free slots does.
    Refused,
    /// We closed the connection to free a slot.
    Spared,
}

#[derive(Debug)]
pub(super) struct Target {
    pub(super) source: Source,
    pub(super) route: Route,
    /// The route as originally added, by which the operator refers to a manual peer.
    pub(super) given: Route,
    /// Peer IDs that were reached through this target.
    pub(super) peers: Vec<PeerId>,
    pub(super) failures: u32,
    pub(super) next: u64,
    /// Attempts in flight.
    pub(super) busy: usize,
    /// Until this time, the target is urgent because its connection was lost.
    pub(super) lost_until: u64,
    /// Until this time, the target is not dialed because it is banned or incompatible.
    pub(super) barred_until: u64,
    /// Until this time, dial failures are not logged.
    pub(super) quiet_until: u64,
}

impl Target {
    pub(super) fn delay(&self, now: u64) -> u64 {
        let urgent = self.source == Source::Reserved
            || self.lost_until > now
            || self.source == Source::Local && self.failures < LOCAL_PATIENCE;
        let (first, limit) = if urgent { FAST } else { SLOW };
        let doubled = first.saturating_mul(1_u64 << self.failures.min(16));
        doubled.min(limit)
    }

    /// Whether this discovered target has been unreachable for a long time. It is still dialed,
    /// because our own link may be down, but such targets accumulate and must not starve others.
    fn is_gone(&self, now: u64) -> bool {
        let patience = match self.source {
            Source::Local => LOCAL_PATIENCE,
            Source::Known => KNOWN_PATIENCE,
            Source::Reserved | Source::Once | Source::Bootnode | Source::Heard => return false,
        };
        self.failures >= patience && self.lost_until <= now
    }

    /// Dial priority. An mDNS peer that has failed is demoted, because a LAN attacker can invent
    /// any number of them. Offline targets rank with advertised ones.
    pub(super) fn rank(&self, now: u64) -> Source {
        match self.source {
            _ if self.is_gone(now) => Source::Heard,
            Source::Local if self.failures > 0 => Source::Known,
            source => source,
        }
    }

    /// Whether the per-netgroup share of outbound slots applies to this target.
    pub(super) fn is_found(&self) -> bool {
        matches!(self.source, Source::Known | Source::Heard)
    }

    /// The public netgroup of the first address; `None` for local addresses and DNS names.
    pub(super) fn group(&self) -> Option<Group> {
        let Route::Addresses { addresses, .. } = &self.route else {
            return None;
        };
        let group = addresses.first().and_then(Group::of_address);
        group.filter(|group| *group != Group::Local)
    }

    pub(super) fn leads_to(&self, peer: &PeerId) -> bool {
        self.route.peer().as_ref() == Some(peer) || self.peers.contains(peer)
    }

    /// Schedules the next dial after the last connection to this target's peer has closed.
    pub(super) fn ended(&mut self, now: u64, end: End) {
        let pause = match end {
            End::Lost => {
                self.lost_until = now + LOST;
                self.failures = 0;
                FAST.0
            }
            End::Left => FAST.0,
            End::Refused => {
                let delay = self.delay(now);
                self.failures = self.failures.saturating_add(1);
                delay
            }
            End::Spared => {
                self.lost_until = 0;
                self.failures = 0;
                SLOW.1
            }
        };
        self.next = self.next.max(now + pause);
    }
}
