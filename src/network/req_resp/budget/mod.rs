//! The memory budget for responses to peers' requests.
//!
//! [`ResponseBudget`] is a state machine without I/O or a clock. A response is built once memory is
//! reserved for it, and holds the reservation until the peer has read it. We only learn afterwards
//! whether a peer reads, so these rules bound what non-reading peers can hold:
//! - Large responses share [`MAX_SERVING_BYTES`]. One peer, and one public [`NetGroup`], may use at
//!   most a quarter.
//! - A peer is *unproven* until it has read a large response, and again after it fails to read a
//!   response. Unproven peers share half of the budget, with [`UNPROVEN_PER_PEER`] each. With
//!   blocks of up to 1 MB, a new peer is therefore served alongside 19 non-reading peers, and
//!   proven peers keep the other half.
//! - A proven peer may use a quarter. If over half of the budget is in use, or the peer has left a
//!   response unread for [`UNREAD_TIMEOUT`], its limit drops to an equal share of one half among
//!   all connected peers.
//! - A per-peer limit always allows one response of the minimum size. Larger responses are
//!   truncated to the limit.
//! - Requests that do not fit are queued, ordered by their peer's usage and then by arrival.
//! - If a request is blocked only by other peers' usage, the peer with the oldest response unread
//!   for at least [`UNREAD_TIMEOUT`] is disconnected. It is chosen from the exhausted pool: the
//!   netgroup, else the unproven peers, else all peers.
//! - Small responses have a separate allowance of [`SMALL_RESPONSE_BYTES`] per peer and never cause
//!   a disconnect, so headers never wait for blocks.
//! - A response under construction counts until it is built, even if its peer has disconnected.
//!   Reconnecting therefore gains an attacker nothing.
//!
//! # Invariants
//! Large responses never hold more than [`MAX_SERVING_BYTES`] in total, and small ones never more
//! than [`SMALL_RESPONSE_BYTES`] per peer. Usage is recomputed on each call, so it cannot drift.
//!
//! # Caller obligations
//! - End each [`ResponseBudget::request`] with [`ResponseBudget::finish`] or
//!   [`ResponseBudget::remove_peer`].
//! - Always follow [`BudgetAction::Build`] with [`ResponseBudget::built`].
//! - Call [`ResponseBudget::next`] until it returns `None`, after each of those calls and a few
//!   times per second.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::discovery::NetGroup;
use crate::limits::{
    MAX_CONCURRENT_BUILDS, MAX_SERVING_BYTES, SMALL_RESPONSE_BYTES, UNREAD_TIMEOUT,
};
use crate::sync::PeerKey;
use crate::wire::limits::MAX_BLOCK_BYTES;

/// Combined limit for all unproven peers.
const HALF: usize = MAX_SERVING_BYTES / 2;
/// Limit for one peer, and for one public netgroup.
const QUARTER: usize = MAX_SERVING_BYTES / 4;
/// Limit for one unproven peer, regardless of arrival order.
const UNPROVEN_PER_PEER: usize = HALF / 20;

// The minimum size of any response must fit, or its request would be queued forever. A block's
// hints are smaller than the block.
const _: () = assert!(2 * MAX_BLOCK_BYTES <= QUARTER);

/// Identifies a reservation. Tickets increase and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Ticket(u64);

/// Size bounds of a response, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SizeRange {
    /// The smallest reservation with which the response can be built.
    pub(crate) min: usize,
    /// The largest possible size; at least `min`.
    pub(crate) max: usize,
}

impl SizeRange {
    /// Bounds for a response that cannot be truncated.
    pub(crate) const fn exact(bytes: usize) -> Self {
        Self { min: bytes, max: bytes }
    }
}

/// An action that the caller must perform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BudgetAction {
    /// Build the response for a reservation.
    Build {
        ticket: Ticket,
        /// Maximum size of the response.
        bytes: usize,
    },
    /// Disconnect a peer that does not read its responses. Its reservations are released.
    Disconnect { peer: PeerKey },
}

#[derive(Debug, Clone, Copy)]
enum State {
    Queued,
    /// Being built, with this many bytes reserved.
    Building {
        bytes: usize,
    },
    /// Cancelled while being built.
    Cancelled {
        bytes: usize,
    },
    /// Handed to libp2p at `since`, and not yet known to have been read.
    Unread {
        bytes: usize,
        since: Duration,
    },
}

#[derive(Debug)]
struct Reservation {
    peer: PeerKey,
    group: NetGroup,
    size: SizeRange,
    state: State,
}

impl Reservation {
    fn is_small(&self) -> bool {
        self.size.max <= SMALL_RESPONSE_BYTES
    }

    fn is_building(&self) -> bool {
        matches!(self.state, State::Building { .. } | State::Cancelled { .. })
    }

    /// Cancels the response. Returns true if it is still being built, in which case its memory must
    /// stay reserved until the build finishes.
    fn cancel(&mut self) -> bool {
        match self.state {
            State::Building { bytes } | State::Cancelled { bytes } => {
                self.state = State::Cancelled { bytes };
                true
            }
            State::Queued | State::Unread { .. } => false,
        }
    }
}

/// Memory reserved for one peer.
#[derive(Debug, Clone, Copy)]
struct PeerUsage {
    group: NetGroup,
    /// Bytes of large responses.
    bytes: usize,
    /// When the oldest unread large response was sent.
    unread_since: Option<Duration>,
    /// Bytes of small responses.
    small: usize,
}

impl PeerUsage {
    fn is_stalled(&self, now: Duration) -> bool {
        self.unread_since.is_some_and(|since| now.saturating_sub(since) >= UNREAD_TIMEOUT)
    }
}

type UsageByPeer = BTreeMap<PeerKey, PeerUsage>;

/// Decides which responses may be built, how large, and which non-reading peers to disconnect.
#[derive(Debug, Default)]
pub(crate) struct ResponseBudget {
    reservations: BTreeMap<Ticket, Reservation>,
    tickets: u64,
    /// Peers that have read a large response and have not failed to read any response since.
    proven: BTreeSet<PeerKey>,
}

impl ResponseBudget {
    /// Queues a reservation for a response to `peer`.
    pub(crate) fn request(&mut self, peer: PeerKey, group: NetGroup, size: SizeRange) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let reservation = Reservation { peer, group, size, state: State::Queued };
        self.reservations.insert(ticket, reservation);
        ticket
    }

    /// Whether `peer` has read a large response, and has not failed to read one since.
    pub(crate) fn is_proven(&self, peer: PeerKey) -> bool {
        self.proven.contains(&peer)
    }

    /// Returns the next action, if any. `peers` is the number of connected peers.
    pub(crate) fn next(&mut self, now: Duration, peers: usize) -> Option<BudgetAction> {
        let step = self.choose(now, peers)?;
        match step {
            BudgetAction::Build { ticket, bytes } => {
                if let Some(reservation) = self.reservations.get_mut(&ticket) {
                    reservation.state = State::Building { bytes };
                }
            }
            BudgetAction::Disconnect { peer } => self.remove_peer(peer),
        }
        Some(step)
    }

    /// Records that a response of `bytes` was built. Returns false if it was cancelled meanwhile.
    pub(crate) fn built(&mut self, now: Duration, ticket: Ticket, bytes: usize) -> bool {
        let Some(reservation) = self.reservations.get_mut(&ticket) else {
            return false;
        };
        if matches!(reservation.state, State::Cancelled { .. }) {
            self.reservations.remove(&ticket);
            return false;
        }
        reservation.state = State::Unread { bytes, since: now };
        true
    }

    /// Releases a reservation; `read` is whether the peer read the response. Unknown tickets are
    /// ignored.
    pub(crate) fn finish(&mut self, ticket: Ticket, read: bool) {
        if self.reservations.get_mut(&ticket).is_some_and(Reservation::cancel) {
            return;
        }
        let Some(reservation) = self.reservations.remove(&ticket) else {
            return;
        };
        if let State::Unread { bytes, .. } = reservation.state {
            if !read {
                self.proven.remove(&reservation.peer);
            } else if bytes > SMALL_RESPONSE_BYTES {
                // A smaller response fits in transport buffers, so it does not prove reading.
                self.proven.insert(reservation.peer);
            }
        }
    }

    /// Cancels all reservations of a disconnected peer.
    pub(crate) fn remove_peer(&mut self, peer: PeerKey) {
        self.reservations.retain(|_, reservation| reservation.peer != peer || reservation.cancel());
        self.proven.remove(&peer);
    }

    fn choose(&self, now: Duration, peers: usize) -> Option<BudgetAction> {
        let building = self.reservations.values().filter(|reservation| reservation.is_building());
        if building.count() >= MAX_CONCURRENT_BUILDS {
            return None;
        }
        let usage = self.usage();
        let is_unproven = |peer: &PeerKey| !self.proven.contains(peer);
        let used = bytes_of(&usage, |_, _| true);
        let used_by_unproven = bytes_of(&usage, |peer, _| is_unproven(peer));
        for (ticket, reservation, held) in self.queued(&usage) {
            let SizeRange { min, max } = reservation.size;
            if reservation.is_small() {
                if held.small + max <= SMALL_RESPONSE_BYTES {
                    return Some(BudgetAction::Build { ticket, bytes: max });
                }
                // Stays queued until the peer has read earlier responses.
                continue;
            }
            let peer_is_unproven = is_unproven(&reservation.peer);
            let limit = if peer_is_unproven {
                UNPROVEN_PER_PEER
            } else if used > HALF || held.is_stalled(now) {
                HALF / peers.max(2)
            } else {
                QUARTER
            };
            let own = limit.max(min).saturating_sub(held.bytes);
            if own < min {
                // The peer is at its own limit and must read earlier responses first.
                continue;
            }
            let netgroup_left = match reservation.group {
                // Local addresses have no netgroup limit.
                NetGroup::Local => usize::MAX,
                group @ (NetGroup::V4(_) | NetGroup::V6(_)) => {
                    QUARTER.saturating_sub(bytes_of(&usage, |_, other| other.group == group))
                }
            };
            let unproven_left =
                if peer_is_unproven { HALF.saturating_sub(used_by_unproven) } else { usize::MAX };
            let total_left = MAX_SERVING_BYTES.saturating_sub(used);
            let left = netgroup_left.min(unproven_left).min(total_left);
            if left >= min {
                let bytes = own.min(left).min(max);
                return Some(BudgetAction::Build { ticket, bytes });
            }
            let is_blocking = |peer: &PeerKey, other: &PeerUsage| {
                let shares = if netgroup_left < min {
                    other.group == reservation.group
                } else {
                    unproven_left >= min || is_unproven(peer)
                };
                shares && *peer != reservation.peer
            };
            if let Some(peer) = longest_unread(now, &usage, is_blocking) {
                return Some(BudgetAction::Disconnect { peer });
            }
        }
        None
    }

    /// Current usage of each peer that has a reservation.
    fn usage(&self) -> UsageByPeer {
        let mut usage = UsageByPeer::new();
        for reservation in self.reservations.values() {
            let peer_usage = usage.entry(reservation.peer).or_insert(PeerUsage {
                group: reservation.group,
                bytes: 0,
                unread_since: None,
                small: 0,
            });
            let (bytes, since) = match reservation.state {
                State::Queued => (0, None),
                State::Building { bytes } | State::Cancelled { bytes } => (bytes, None),
                State::Unread { bytes, since } => (bytes, Some(since)),
            };
            if reservation.is_small() {
                peer_usage.small += bytes;
            } else {
                peer_usage.bytes += bytes;
                let both = [peer_usage.unread_since, since];
                peer_usage.unread_since = both.into_iter().flatten().min();
            }
        }
        usage
    }

    /// Queued reservations in service order, each with its peer's usage.
    fn queued(&self, usage: &UsageByPeer) -> Vec<(Ticket, &Reservation, PeerUsage)> {
        let mut queued: Vec<_> = self
            .reservations
            .iter()
            .filter(|(_, reservation)| matches!(reservation.state, State::Queued))
            .filter_map(|(ticket, reservation)| {
                let held = usage.get(&reservation.peer)?;
                Some((*ticket, reservation, *held))
            })
            .collect();
        queued.sort_by_key(|(ticket, _, held)| (held.bytes, *ticket));
        queued
    }
}

/// Total bytes of large responses over the peers that match `counts`.
fn bytes_of(usage: &UsageByPeer, counts: impl Fn(&PeerKey, &PeerUsage) -> bool) -> usize {
    let counted = usage.iter().filter(|&(peer, peer_usage)| counts(peer, peer_usage));
    counted.map(|(_, peer_usage)| peer_usage.bytes).sum()
}

/// Among the stalled peers that match `counts`, the peer with the oldest unread response.
fn longest_unread(
    now: Duration,
    usage: &UsageByPeer,
    counts: impl Fn(&PeerKey, &PeerUsage) -> bool,
) -> Option<PeerKey> {
    usage
        .iter()
        // Disconnecting a peer whose responses are empty would free nothing.
        .filter(|&(_, peer_usage)| peer_usage.bytes > 0 && peer_usage.is_stalled(now))
        .filter(|&(peer, peer_usage)| counts(peer, peer_usage))
        .min_by_key(|&(peer, peer_usage)| (peer_usage.unread_since, *peer))
        .map(|(peer, _)| *peer)
}

#[cfg(test)]
mod tests;
