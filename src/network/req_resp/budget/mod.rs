//! The memory budget for responses to peers' requests.
//!
//! [`ResponseBudget`] is a state machine without I/O or a clock. A response is built once memory is
//! reserved for it, and holds the reservation until the peer has read it. We only learn afterwards
//! whether a peer reads, so these rules bound what non-reading peers can hold:
//! - Large responses share [`MAX_SERVING_BYTES`]. One peer, and one public [`NetGroup`], may use at
//!   most a quarter.
//! - A peer is *unproven* until it has read a response beyond [`STREAM_WINDOW`], and again after it
//!   fails to read one. Unproven peers share half of the budget, with [`UNPROVEN_PER_PEER`] each.
//!   With blocks of up to 1 MB, a new peer is therefore served alongside 19 non-reading peers, and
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
/// The initial window of a Yamux stream. A response that fits is written at once, and so proves
/// nothing. A longer one takes a round trip, during which an unproven peer gets no other blocks.
const STREAM_WINDOW: usize = 256 << 10;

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

/// How a request has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// The peer has read the response.
    Read,
    /// The request failed or was cancelled before the peer read a response.
    Failed,
}

/// The progress of a reservation, from the request until the peer has read the response.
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

/// The memory that one response needs or holds.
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
    large_bytes: usize,
    /// When the oldest unread large response was sent.
    unread_since: Option<Duration>,
    /// Bytes of small responses.
    small_bytes: usize,
}

impl PeerUsage {
    fn is_stalled(&self, now: Duration) -> bool {
        self.unread_since.is_some_and(|since| now.saturating_sub(since) >= UNREAD_TIMEOUT)
    }
}

type UsageByPeer = BTreeMap<PeerKey, PeerUsage>;

/// A queued reservation, with the memory that its peer already holds.
struct Queued<'a> {
    ticket: Ticket,
    reservation: &'a Reservation,
    peer_usage: PeerUsage,
}

/// The bytes that are left in each shared pool from which a large response draws. A pool that does
/// not apply to the response has `usize::MAX`.
struct Pools {
    netgroup: usize,
    unproven: usize,
    total: usize,
}

/// Decides which responses may be built, how large, and which non-reading peers to disconnect.
#[derive(Debug, Default)]
pub(crate) struct ResponseBudget {
    reservations: BTreeMap<Ticket, Reservation>,
    last_ticket: u64,
    /// Peers that have read a long enough response and have not failed to read any since.
    proven: BTreeSet<PeerKey>,
}

impl ResponseBudget {
    /// Queues a reservation for a response to `peer`.
    pub(crate) fn request(&mut self, peer: PeerKey, group: NetGroup, size: SizeRange) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let reservation = Reservation { peer, group, size, state: State::Queued };
        self.reservations.insert(ticket, reservation);
        ticket
    }

    /// Whether `peer` has read a long enough response, and has not failed to read one since.
    pub(crate) fn is_proven(&self, peer: PeerKey) -> bool {
        self.proven.contains(&peer)
    }

    /// Returns the next action, if any. `peer_count` is the number of connected peers.
    pub(crate) fn next(&mut self, now: Duration, peer_count: usize) -> Option<BudgetAction> {
        let action = self.choose(now, peer_count)?;
        match action {
            BudgetAction::Build { ticket, bytes } => {
                if let Some(reservation) = self.reservations.get_mut(&ticket) {
                    reservation.state = State::Building { bytes };
                }
            }
            BudgetAction::Disconnect { peer } => self.remove_peer(peer),
        }
        Some(action)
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

    /// Releases a reservation. Unknown tickets are ignored.
    pub(crate) fn finish(&mut self, ticket: Ticket, delivery: Delivery) {
        let is_still_building = self.reservations.get_mut(&ticket).is_some_and(Reservation::cancel);
        if is_still_building {
            return;
        }
        let Some(reservation) = self.reservations.remove(&ticket) else {
            return;
        };
        if let State::Unread { bytes, .. } = reservation.state {
            if delivery == Delivery::Failed {
                self.proven.remove(&reservation.peer);
            } else if bytes > STREAM_WINDOW {
                self.proven.insert(reservation.peer);
            }
        }
    }

    /// Cancels all reservations of a disconnected peer.
    pub(crate) fn remove_peer(&mut self, peer: PeerKey) {
        self.reservations.retain(|_, reservation| reservation.peer != peer || reservation.cancel());
        self.proven.remove(&peer);
    }

    /// Finds the first queued response that fits its limits, or a stalled peer that blocks one. The
    /// module documentation has the rules. Changes nothing.
    fn choose(&self, now: Duration, peer_count: usize) -> Option<BudgetAction> {
        let building = self.reservations.values().filter(|reservation| reservation.is_building());
        if building.count() >= MAX_CONCURRENT_BUILDS {
            return None;
        }

        let usage = self.usage();
        let used = large_bytes(&usage, |_, _| true);
        let used_by_unproven = large_bytes(&usage, |peer, _| !self.is_proven(peer));
        for Queued { ticket, reservation, peer_usage } in self.queued(&usage) {
            let SizeRange { min, max } = reservation.size;
            if reservation.is_small() {
                if peer_usage.small_bytes + max <= SMALL_RESPONSE_BYTES {
                    return Some(BudgetAction::Build { ticket, bytes: max });
                }
                // The request stays queued until the peer has read earlier responses.
                continue;
            }

            let is_proven = self.is_proven(reservation.peer);
            let peer_limit = if !is_proven {
                UNPROVEN_PER_PEER
            } else if used > HALF || peer_usage.is_stalled(now) {
                HALF / peer_count.max(2)
            } else {
                QUARTER
            };
            let left_for_peer = peer_limit.max(min).saturating_sub(peer_usage.large_bytes);
            if left_for_peer < min {
                // The peer is at its own limit and must read earlier responses first.
                continue;
            }

            let pools = Pools {
                netgroup: left_in_netgroup(&usage, reservation.group),
                unproven: if is_proven {
                    usize::MAX
                } else {
                    HALF.saturating_sub(used_by_unproven)
                },
                total: MAX_SERVING_BYTES.saturating_sub(used),
            };
            let left_in_pools = pools.netgroup.min(pools.unproven).min(pools.total);
            if left_in_pools >= min {
                let bytes = left_for_peer.min(left_in_pools).min(max);
                return Some(BudgetAction::Build { ticket, bytes });
            }
            if let Some(peer) = self.blocking_peer(now, &usage, reservation, &pools) {
                return Some(BudgetAction::Disconnect { peer });
            }
        }
        None
    }

    /// The peer to disconnect for a `blocked` reservation: among the other stalled peers of the
    /// exhausted pool, the one with the oldest unread response.
    fn blocking_peer(
        &self,
        now: Duration,
        usage: &UsageByPeer,
        blocked: &Reservation,
        pools: &Pools,
    ) -> Option<PeerKey> {
        let is_in_exhausted_pool = |peer: PeerKey, peer_usage: &PeerUsage| {
            if pools.netgroup < blocked.size.min {
                peer_usage.group == blocked.group
            } else if pools.unproven < blocked.size.min {
                !self.is_proven(peer)
            } else {
                true
            }
        };
        usage
            .iter()
            // Disconnecting a peer whose responses are empty would free nothing.
            .filter(|&(_, peer_usage)| peer_usage.large_bytes > 0 && peer_usage.is_stalled(now))
            .filter(|&(&peer, peer_usage)| {
                peer != blocked.peer && is_in_exhausted_pool(peer, peer_usage)
            })
            .min_by_key(|&(peer, peer_usage)| (peer_usage.unread_since, *peer))
            .map(|(peer, _)| *peer)
    }

    /// Current usage of each peer that has a reservation.
    fn usage(&self) -> UsageByPeer {
        let mut usage = UsageByPeer::new();
        for reservation in self.reservations.values() {
            let peer_usage = usage.entry(reservation.peer).or_insert(PeerUsage {
                group: reservation.group,
                large_bytes: 0,
                unread_since: None,
                small_bytes: 0,
            });
            let bytes = match reservation.state {
                State::Queued => 0,
                State::Building { bytes }
                | State::Cancelled { bytes }
                | State::Unread { bytes, .. } => bytes,
            };
            if reservation.is_small() {
                peer_usage.small_bytes += bytes;
                continue;
            }
            peer_usage.large_bytes += bytes;
            if let State::Unread { since, .. } = reservation.state
                && peer_usage.unread_since.is_none_or(|oldest| since < oldest)
            {
                peer_usage.unread_since = Some(since);
            }
        }
        usage
    }

    /// The queued reservations, in the order in which they are served.
    fn queued(&self, usage: &UsageByPeer) -> Vec<Queued<'_>> {
        let mut queue: Vec<_> = self
            .reservations
            .iter()
            .filter(|(_, reservation)| matches!(reservation.state, State::Queued))
            .filter_map(|(ticket, reservation)| {
                let peer_usage = *usage.get(&reservation.peer)?;
                Some(Queued { ticket: *ticket, reservation, peer_usage })
            })
            .collect();
        queue.sort_by_key(|queued| (queued.peer_usage.large_bytes, queued.ticket));
        queue
    }
}

/// Total bytes of large responses over the peers that match `predicate`.
fn large_bytes(usage: &UsageByPeer, predicate: impl Fn(PeerKey, &PeerUsage) -> bool) -> usize {
    usage
        .iter()
        .filter(|&(&peer, peer_usage)| predicate(peer, peer_usage))
        .map(|(_, peer_usage)| peer_usage.large_bytes)
        .sum()
}

/// The bytes that the peers of a netgroup may still reserve for large responses.
fn left_in_netgroup(usage: &UsageByPeer, group: NetGroup) -> usize {
    match group {
        // Local addresses have no netgroup limit.
        NetGroup::Local => usize::MAX,
        NetGroup::V4(_) | NetGroup::V6(_) => {
            QUARTER.saturating_sub(large_bytes(usage, |_, peer_usage| peer_usage.group == group))
        }
    }
}

#[cfg(test)]
mod tests;
