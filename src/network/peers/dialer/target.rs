//! One dial target, which is a peer, an address or a DNS name: how we learned of it, and when to
//! dial it again.
//!
//! A target is *urgent* if it is retried with the fast backoff: it is a manual peer, a peer on the
//! LAN, or a peer whose connection was recently lost. Times count from the network's start.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use crate::discovery::{NetGroup, Route};

/// The backoff of urgent targets.
pub(super) const FAST: Backoff =
    Backoff { initial: Duration::from_secs(1), max: Duration::from_secs(10) };
/// The backoff of other targets.
const SLOW: Backoff = Backoff { initial: Duration::from_secs(5), max: Duration::from_secs(20) };
/// Maximum retry delay for a peer that runs but rejects us, or that we have evicted.
const UNWANTED_DELAY: Duration = Duration::from_secs(300);
/// Doublings of a retry delay that suffice to reach every maximum, and cannot overflow.
const MAX_DOUBLINGS: u32 = 16;
/// Failures up to which an allowed peer is redialed on every tick (about five seconds).
pub(super) const ALLOWED_QUICK_RETRIES: u32 = 50;
/// Retry delay for an allowed peer after its quick retries.
const ALLOWED_DELAY: Duration = Duration::from_millis(300);
/// How long a lost peer stays urgent.
pub(super) const LOST_URGENCY: Duration = Duration::from_secs(600);
/// Failures after which an mDNS peer is no longer urgent (about ten minutes).
const MDNS_MAX_FAILURES: u32 = 64;
/// Failures after which a known peer is presumed offline (about two minutes).
const KNOWN_MAX_FAILURES: u32 = 6;

/// A retry delay that doubles with each failure.
pub(super) struct Backoff {
    initial: Duration,
    pub(super) max: Duration,
}

impl Backoff {
    fn delay(&self, failures: u32) -> Duration {
        self.initial.saturating_mul(1 << failures.min(MAX_DOUBLINGS)).min(self.max)
    }
}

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

impl Source {
    /// Whether the operator has asked for a connection to this very peer. Only such targets are
    /// dialed while there is a list of allowed peers.
    pub(super) const fn is_explicit(self) -> bool {
        matches!(self, Self::Allowed | Self::Manual | Self::OneShot)
    }

    /// Whether the target is a manual peer or a bootnode.
    pub(super) const fn is_configured(self) -> bool {
        matches!(self, Self::Manual | Self::Bootnode)
    }

    /// Whether the target is removed if its first dial fails.
    pub(super) const fn is_dialed_once(self) -> bool {
        matches!(self, Self::OneShot | Self::Advertised)
    }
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

/// A peer's rejection of our connection, which it has closed before the status handshake.
#[derive(Debug, Clone)]
pub(crate) struct Rejection {
    /// The peer's `IP:port`.
    pub(crate) location: String,
    /// Whether the peer has reported that it has no free slot.
    pub(crate) is_full: bool,
}

impl Rejection {
    /// Describes the rejection. `our_role` is what the text calls us, such as "new node".
    pub(crate) fn describe(&self, our_role: &str) -> String {
        let reason = if self.is_full {
            "it is full"
        } else {
            "it closes the connection without giving a reason"
        };
        format!("the peer at {} rejects this {our_role} ({reason})", self.location)
    }
}

/// A peer, an address or a DNS name that we dial.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) source: Source,
    pub(super) route: Route,
    /// The route as originally added, by which the operator refers to a manual peer.
    pub(super) original_route: Route,
    /// Peer IDs that were reached through this target.
    pub(super) peers: Vec<PeerId>,
    /// For a service name, the peer that was last reached at each of its addresses.
    pub(super) peers_by_address: Vec<(Multiaddr, PeerId)>,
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
    /// Consecutive failures.
    pub(super) failures: u32,
    /// The earliest time of the next dial.
    pub(super) next_dial: Duration,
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
            original_route: route.clone(),
            route,
            peers: Vec::new(),
            peers_by_address: Vec::new(),
            is_self: false,
            is_unresolved: false,
            is_tried: false,
            is_rejecting: false,
            rejection: None,
            failures: 0,
            next_dial: when,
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

    /// Whether this is a manual target that was added with `route`.
    pub(super) fn is_manual_with(&self, route: &Route) -> bool {
        self.source == Source::Manual && self.original_route == *route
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

    /// Whether a dial of this target is in flight that may turn out to reach the peer of `other`.
    /// This can happen only if this target has no peer ID. A DNS name that has never been tried may
    /// lead to any peer.
    pub(super) fn may_be_reaching(&self, other: &Self) -> bool {
        let Some(peer) = other.route.peer() else {
            return false;
        };
        if self.in_flight == 0 || self.route.peer().is_some() {
            return false;
        }
        if self.peers.contains(&peer) {
            return true;
        }
        match (&self.route, &other.route) {
            (Route::Name { .. }, _) => self.failures == 0 && self.peers.is_empty(),
            (Route::Addresses { addresses, .. }, Route::Addresses { addresses: others, .. }) => {
                addresses.iter().any(|address| others.contains(address))
            }
            (Route::Addresses { .. }, Route::Name { .. }) => false,
        }
    }

    /// Whether the target may be dialed now.
    pub(super) fn is_ready(&self, now: Duration, connected: impl Fn(&PeerId) -> bool) -> bool {
        self.in_flight == 0
            && self.next_dial <= now
            && self.suspended_until <= now
            && !self.route.peer().is_some_and(|peer| connected(&peer))
            && (self.is_service() || !self.peers.iter().any(connected))
    }

    /// Forgets the failures, and makes the target due at `when`.
    pub(super) fn reset_backoff(&mut self, when: Duration) {
        self.failures = 0;
        self.next_dial = when;
    }

    /// The delay before the next dial, without jitter.
    pub(super) fn retry_delay(&self, now: Duration) -> Duration {
        if self.source == Source::Allowed {
            let is_quick = self.failures < ALLOWED_QUICK_RETRIES;
            return if is_quick { Duration::ZERO } else { ALLOWED_DELAY };
        }
        let backoff = if self.is_urgent(now) {
            FAST
        } else if self.is_rejecting {
            Backoff { max: UNWANTED_DELAY, ..SLOW }
        } else {
            SLOW
        };
        backoff.delay(self.failures)
    }

    fn is_urgent(&self, now: Duration) -> bool {
        let is_live_lan_peer =
            self.source == Source::Mdns && (self.is_rejecting || self.failures < MDNS_MAX_FAILURES);
        self.source == Source::Manual || self.is_recently_lost(now) || is_live_lan_peer
    }

    pub(super) fn is_recently_lost(&self, now: Duration) -> bool {
        self.lost_until > now
    }

    /// Whether this discovered target has been unreachable for a long time. It is still dialed,
    /// because our own link may be down, but such targets accumulate and must not starve others.
    fn is_offline(&self, now: Duration) -> bool {
        let max_failures = match self.source {
            Source::Mdns => MDNS_MAX_FAILURES,
            Source::Known => KNOWN_MAX_FAILURES,
            _ => return false,
        };
        self.failures >= max_failures && !self.is_recently_lost(now)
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

    /// Whether we learned of this target from the network, by a connection or an advertisement.
    /// Only such targets are limited to their netgroup's share of the outbound slots.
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

    /// Whether `peer` is expected at this target, or has been reached through it.
    pub(super) fn leads_to(&self, peer: &PeerId) -> bool {
        self.route.peer().as_ref() == Some(peer) || self.peers.contains(peer)
    }

    /// Schedules the next dial after the last connection to this target's peer has closed.
    pub(super) fn on_disconnected(&mut self, now: Duration, reason: DisconnectReason) {
        self.is_tried = true;
        // A connection resets the count of failures, unless it continues a series of rejections.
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
                FAST.initial
            }
            DisconnectReason::InboundClosed => FAST.initial,
            DisconnectReason::Rejected => {
                let delay = self.retry_delay(now);
                self.failures = self.failures.saturating_add(1);
                delay
            }
            DisconnectReason::Evicted => {
                self.lost_until = Duration::ZERO;
                UNWANTED_DELAY
            }
        };
        // A service name need not wait for its next periodic lookup.
        self.next_dial =
            if self.is_service() { now + pause } else { self.next_dial.max(now + pause) };
    }
}
