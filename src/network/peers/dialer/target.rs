//! One dial target: its source and its retry state.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use crate::discovery::{NetGroup, Route};

/// Initial and maximum retry delay for urgent targets.
pub(super) const FAST: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// Initial and maximum retry delay for other targets.
const SLOW: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(20));
/// Maximum retry delay for a peer that runs but rejects us, or that we have evicted.
const UNWANTED_DELAY: Duration = Duration::from_secs(300);
/// Failures up to which an allowed peer is redialed on every tick (about five seconds).
pub(super) const ALLOWED_QUICK_RETRIES: u32 = 50;
/// Retry delay for an allowed peer after that.
const ALLOWED_DELAY: Duration = Duration::from_millis(300);
/// How long a lost peer stays urgent.
pub(super) const LOST_URGENCY: Duration = Duration::from_secs(600);
/// Failures after which an mDNS peer is no longer urgent (about ten minutes).
const MDNS_MAX_FAILURES: u32 = 64;
/// Failures after which a known peer is presumed offline (about two minutes).
const KNOWN_MAX_FAILURES: u32 = 6;

/// How we learned of a target, in descending order of priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// An address on the list of allowed peers. Such a target is never merged with another, so
    /// that it disappears with its entry.
    Allowed,
    /// A manual peer (`--peer`), always kept connected.
    Manual,
    /// Dialed once on request, even if no slot is free.
    OneShot,
    /// A `--bootnode`.
    Bootnode,
    /// Discovered on the LAN.
    Mdns,
    /// Dialed successfully before, or learned from the peer's own identify message.
    Known,
    /// Advertised by another peer. Dialed once, then promoted to `Known` or removed.
    Advertised,
}

/// Why the last connection to a peer closed, which determines when it is redialed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DisconnectReason {
    /// An outbound connection broke or the peer shut down. Redial quickly.
    Lost,
    /// An inbound peer disconnected. This must not raise its dial priority.
    InboundClosed,
    /// The peer closed our outbound connection before or soon after the handshake, as a full node
    /// without free slots does.
    Rejected,
    /// We closed the connection to free a slot, ours or that of the peer.
    Evicted,
}

/// A peer's close of our connection before the status handshake.
#[derive(Debug, Clone)]
pub(crate) struct Rejection {
    /// The peer's `IP:port`.
    pub(crate) at: String,
    /// Whether the peer has reported that it has no free slot.
    pub(crate) is_full: bool,
}

impl Rejection {
    pub(crate) fn describe(&self, node: &str) -> String {
        let silent = "it closes the connection without giving a reason";
        let reason = if self.is_full { "it is full" } else { silent };
        format!("the peer at {} rejects this {node} ({reason})", self.at)
    }
}

#[derive(Debug)]
pub(super) struct Target {
    pub(super) source: Source,
    pub(super) route: Route,
    /// The route as originally added, by which the operator refers to a manual peer.
    pub(super) given: Route,
    /// Peer IDs that were reached through this target.
    pub(super) peers: Vec<PeerId>,
    /// For a service name, the peer that was last reached at each of its addresses.
    pub(super) reached: Vec<(Multiaddr, PeerId)>,
    /// Whether this name last resolved only to our own addresses.
    pub(super) is_self: bool,
    /// Whether the last lookup of this service name failed.
    pub(super) is_unresolved: bool,
    /// Whether an attempt or a connection has ever ended, in success or in failure.
    pub(super) is_tried: bool,
    /// Whether `failures` counts rejections, rather than dials that did not connect.
    pub(super) is_rejecting: bool,
    /// How the last attempt ended, if it was rejected.
    pub(super) rejection: Option<Rejection>,
    pub(super) failures: u32,
    pub(super) next: Duration,
    /// Attempts in flight.
    pub(super) in_flight: usize,
    /// Until this time, the target is urgent because its connection was lost.
    pub(super) lost_until: Duration,
    /// Until this time, the target is not dialed because it is banned or incompatible.
    pub(super) suspended_until: Duration,
    /// Until this time, dial failures are not logged.
    pub(super) quiet_until: Duration,
}

impl Target {
    /// A target that is first dialed at `when`.
    pub(super) fn new(source: Source, route: Route, when: Duration) -> Self {
        Self {
            source,
            given: route.clone(),
            route,
            peers: Vec::new(),
            reached: Vec::new(),
            is_self: false,
            is_unresolved: false,
            is_tried: false,
            is_rejecting: false,
            rejection: None,
            failures: 0,
            next: when,
            in_flight: 0,
            lost_until: Duration::ZERO,
            suspended_until: Duration::ZERO,
            quiet_until: Duration::ZERO,
        }
    }

    /// Whether the operator wants this target to stay connected.
    pub(super) fn is_persistent(&self) -> bool {
        matches!(self.source, Source::Allowed | Source::Manual)
    }

    /// Whether this is an address to which a known peer is said to have moved.
    pub(super) fn is_probe(&self) -> bool {
        self.source == Source::Advertised && self.route.peer().is_none()
    }

    /// Whether this is a manual DNS name without a peer ID. It may stand for many nodes, so it is
    /// resolved again while some of them are connected.
    pub(super) fn is_service(&self) -> bool {
        self.source == Source::Manual && matches!(self.route, Route::Name { peer: None, .. })
    }

    /// Whether a dial of this target, which has no peer ID, is in flight and may reach the peer of
    /// `other`. A name can lead anywhere until it has been tried.
    pub(super) fn may_be_reaching(&self, other: &Self) -> bool {
        let Some(peer) = other.route.peer() else {
            return false;
        };
        if self.in_flight == 0 || self.route.peer().is_some() {
            return false;
        }
        self.peers.contains(&peer)
            || match (&self.route, &other.route) {
                (Route::Name { .. }, _) => self.failures == 0 && self.peers.is_empty(),
                (
                    Route::Addresses { addresses, .. },
                    Route::Addresses { addresses: theirs, .. },
                ) => addresses.iter().any(|address| theirs.contains(address)),
                (Route::Addresses { .. }, Route::Name { .. }) => false,
            }
    }

    /// Whether the target may be dialed now.
    pub(super) fn is_ready(&self, now: Duration, connected: impl Fn(&PeerId) -> bool) -> bool {
        self.in_flight == 0
            && self.next <= now
            && self.suspended_until <= now
            && !self.route.peer().is_some_and(|peer| connected(&peer))
            && (self.is_service() || !self.peers.iter().any(connected))
    }

    pub(super) fn delay(&self, now: Duration) -> Duration {
        if self.source == Source::Allowed {
            let is_quick = self.failures < ALLOWED_QUICK_RETRIES;
            return if is_quick { Duration::ZERO } else { ALLOWED_DELAY };
        }
        let urgent = self.source == Source::Manual
            || self.lost_until > now
            || self.source == Source::Mdns
                && (self.is_rejecting || self.failures < MDNS_MAX_FAILURES);
        let (first, limit) = match (urgent, self.is_rejecting) {
            (true, _) => FAST,
            (false, true) => (SLOW.0, UNWANTED_DELAY),
            (false, false) => SLOW,
        };
        let doubled = first.saturating_mul(1 << self.failures.min(16));
        doubled.min(limit)
    }

    /// Whether this discovered target has been unreachable for a long time. It is still dialed,
    /// because our own link may be down, but such targets accumulate and must not starve others.
    fn is_offline(&self, now: Duration) -> bool {
        let has_failed = self.source == Source::Mdns && self.failures >= MDNS_MAX_FAILURES
            || self.source == Source::Known && self.failures >= KNOWN_MAX_FAILURES;
        has_failed && self.lost_until <= now
    }

    /// Dial priority. An mDNS peer that has failed is demoted, because a LAN attacker can invent
    /// any number of them. Offline targets rank with advertised ones.
    pub(super) fn rank(&self, now: Duration) -> Source {
        match self.source {
            _ if self.is_offline(now) => Source::Advertised,
            Source::Mdns if self.failures > 0 => Source::Known,
            source => source,
        }
    }

    /// Whether the per-netgroup share of outbound slots applies to this target.
    pub(super) fn is_discovered(&self) -> bool {
        matches!(self.source, Source::Known | Source::Advertised)
    }

    /// The public netgroup of the first address; `None` for local addresses and DNS names.
    pub(super) fn group(&self) -> Option<NetGroup> {
        let Route::Addresses { addresses, .. } = &self.route else {
            return None;
        };
        let group = addresses.first().and_then(NetGroup::of_address);
        group.filter(|group| *group != NetGroup::Local)
    }

    pub(super) fn leads_to(&self, peer: &PeerId) -> bool {
        self.route.peer().as_ref() == Some(peer) || self.peers.contains(peer)
    }

    /// Schedules the next dial after the last connection to this target's peer has closed.
    pub(super) fn ended(&mut self, now: Duration, reason: DisconnectReason) {
        self.is_tried = true;
        // A connection outdates the failures before it.
        let is_rejection = reason == DisconnectReason::Rejected;
        if !(self.is_rejecting && is_rejection) {
            self.failures = 0;
        }
        self.is_rejecting = is_rejection;
        let pause = match reason {
            DisconnectReason::Lost | DisconnectReason::InboundClosed
                if self.source == Source::Allowed =>
            {
                Duration::ZERO
            }
            DisconnectReason::Lost => {
                self.lost_until = now + LOST_URGENCY;
                FAST.0
            }
            DisconnectReason::InboundClosed => FAST.0,
            DisconnectReason::Rejected => {
                let delay = self.delay(now);
                self.failures = self.failures.saturating_add(1);
                delay
            }
            DisconnectReason::Evicted => {
                self.lost_until = Duration::ZERO;
                UNWANTED_DELAY
            }
        };
        self.next = if self.is_service() { now + pause } else { self.next.max(now + pause) };
    }
}
