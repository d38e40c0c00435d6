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

use super::{
    limits::{MAX_ANSWERS_MADE, MAX_SERVING_BYTES, SMALL_ANSWERS, UNREAD_TIME},
    peers::Group,
    sync::PeerKey,
};
use crate::wire::limits::MAX_BLOCK_BYTES;

/// Combined limit for all unproven peers.
const HALF: usize = MAX_SERVING_BYTES / 2;
/// Limit for one peer, and for one public netgroup.
const QUARTER: usize = MAX_SERVING_BYTES / 4;
/// Limit for one unproven peer, regardless of arrival order.
const UNPROVEN: usize = HALF / 20;

// The minimum size of any response must fit, or its request would be queued forever.
const _: () = assert!(MAX_BLOCK_BYTES <= QUARTER);

/// Identifies a reservation. Tickets increase and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Ticket(u64);

/// Size bounds of a response, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Size {
    /// The smallest reservation with which the response can be built.
    pub(super) least: usize,
    /// The largest possible size; at least `min`.
    pub(super) most: usize,
}

impl Size {
    /// Bounds for a response that cannot be truncated.
    pub(super) const fn whole(bytes: usize) -> Self {
        Self {
            least: bytes,
            most: bytes,
        }
    }
}

/// An action that the caller must perform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Build the response for a reservation.
    Make {
        ticket: Ticket,
        /// Maximum size of the response.
        bytes: usize,
    },
    /// Disconnect a peer that does not read its responses. Its reservations are released.
    Cut {
        peer: PeerKey,
    },
}

#[derive(Debug, Clone, Copy)]
enum State {
    Waiting,
    /// Being built, with this many bytes reserved.
    Making {
        bytes: usize,
    },
    /// Cancelled while being built.
    Abandoned {
        bytes: usize,
    },
    /// Handed to libp2p at `since`, and not yet known to have been read.
    Unread {
        bytes: usize,
        since: u64,
    },
}

#[derive(Debug)]
struct Answer {
    peer: PeerKey,
    group: Group,
    size: Size,
    state: State,
}

impl Answer {
    fn is_small(&self) -> bool {
        self.size.most <= SMALL_ANSWERS
    }

    fn is_being_made(&self) -> bool {
        matches!(self.state, State::Making { .. } | State::Abandoned { .. })
    }

    /// Cancels the response. Returns true if it is being built and must stay reserved until then.
    fn abandon(&mut self) -> bool {
        match self.state {
            State::Making { bytes } | State::Abandoned { bytes } => {
                self.state = State::Abandoned { bytes };
                true
            }
            State::Waiting | State::Unread { .. } => false,
        }
    }
}

/// Memory reserved for one peer.
#[derive(Debug, Clone, Copy)]
struct Holding {
    group: Group,
    /// Bytes of large responses.
    bytes: usize,
    /// When the oldest unread large response was sent.
    unread_since: Option<u64>,
    /// Bytes of small responses.
    small: usize,
}

impl Holding {
    fn is_stalled(&self, now: u64) -> bool {
        self.unread_since
            .is_some_and(|since| now.saturating_sub(since) >= UNREAD_TIME)
    }
}

type Holdings = BTreeMap<PeerKey, Holding>;

/// Decides which responses may be built, how large, and which non-reading peers to disconnect.
#[derive(Debug, Default)]
pub(super) struct AnswerRoom {
    answers: BTreeMap<Ticket, Answer>,
    tickets: u64,
    /// Peers that have read a large response and have not failed to read any response since.
    readers: BTreeSet<PeerKey>,
}

impl AnswerRoom {
    /// Queues a reservation for a response to `peer`.
    pub(super) fn ask(&mut self, peer: PeerKey, group: Group, size: Size) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let answer = Answer {
            peer,
            group,
            size,
            state: State::Waiting,
        };
        self.answers.insert(ticket, answer);
        ticket
    }

    /// Returns the next action, if any. `peers` is the number of connected peers.
    pub(super) fn next(&mut self, now: u64, peers: usize) -> Option<Step> {
        let step = self.choose(now, peers)?;
        match step {
            Step::Make { ticket, bytes } => {
                if let Some(answer) = self.answers.get_mut(&ticket) {
                    answer.state = State::Making { bytes };
                }
            }
            Step::Cut { peer } => self.gone(peer),
        }
        Some(step)
    }

    /// Records that a response of `bytes` was built. Returns false if it was cancelled meanwhile.
    pub(super) fn made(&mut self, now: u64, ticket: Ticket, bytes: usize) -> bool {
        let Some(answer) = self.answers.get_mut(&ticket) else {
            return false;
        };
        if matches!(answer.state, State::Abandoned { .. }) {
            self.answers.remove(&ticket);
            return false;
        }
        answer.state = State::Unread { bytes, since: now };
        true
    }

    /// Releases a reservation; `read` is whether the peer read the response. Unknown tickets are
    /// ignored.
    pub(super) fn end(&mut self, ticket: Ticket, read: bool) {
        if self.answers.get_mut(&ticket).is_some_and(Answer::abandon) {
            return;
        }
        let Some(answer) = self.answers.remove(&ticket) else {
            return;
        };
        if let State::Unread { bytes, .. } = answer.state {
            if !read {
                self.readers.remove(&answer.peer);
            } else if bytes > SMALL_ANSWERS {
                // A smaller response fits in transport buffers, so it does not prove reading.
                self.readers.insert(answer.peer);
            }
        }
    }

    /// Cancels all reservations of a disconnected peer.
    pub(super) fn gone(&mut self, peer: PeerKey) {
        self.answers
            .retain(|_, answer| answer.peer != peer || answer.abandon());
        self.readers.remove(&peer);
    }

    fn choose(&self, now: u64, peers: usize) -> Option<Step> {
        let being_made = self
            .answers
            .values()
            .filter(|answer| answer.is_being_made());
        if being_made.count() >= MAX_ANSWERS_MADE {
            return None;
        }
        let holdings = self.holdings();
        let is_new = |peer: &PeerKey| !self.readers.contains(peer);
        let used = bytes_of(&holdings, |_, _| true);
        let used_by_newcomers = bytes_of(&holdings, |peer, _| is_new(peer));
        for (ticket, answer, held) in self.waiting(&holdings) {
            let Size { least, most } = answer.size;
            if answer.is_small() {
                if held.small + most <= SMALL_ANSWERS {
                    return Some(Step::Make {
                        ticket,
                        bytes: most,
                    });
                }
                // Stays queued until the peer has read earlier responses.
                continue;
            }
            let is_newcomer = is_new(&answer.peer);
            let limit = if is_newcomer {
                UNPROVEN
            } else if used > HALF || held.is_stalled(now) {
                HALF / peers.max(2)
            } else {
                QUARTER
            };
            let own = limit.max(least).saturating_sub(held.bytes);
            if own < least {
                // The peer is at its own limit and must read earlier responses first.
                continue;
            }
            let of_network = match answer.group {
                // Local addresses have no netgroup limit.
                Group::Local => usize::MAX,
                group @ (Group::V4(_) | Group::V6(_)) => {
                    QUARTER.saturating_sub(bytes_of(&holdings, |_, other| other.group == group))
                }
            };
            let of_newcomers = if is_newcomer {
                HALF.saturating_sub(used_by_newcomers)
            } else {
                usize::MAX
            };
            let of_all = MAX_SERVING_BYTES.saturating_sub(used);
            let left = of_network.min(of_newcomers).min(of_all);
            if left >= least {
                let bytes = own.min(left).min(most);
                return Some(Step::Make { ticket, bytes });
            }
            let is_in_the_way = |peer: &PeerKey, other: &Holding| {
                let shares = if of_network < least {
                    other.group == answer.group
                } else {
                    of_newcomers >= least || is_new(peer)
                };
                shares && *peer != answer.peer
            };
            if let Some(peer) = longest_unread(now, &holdings, is_in_the_way) {
                return Some(Step::Cut { peer });
            }
        }
        None
    }

    /// Current usage of each peer that has a reservation.
    fn holdings(&self) -> Holdings {
        let mut holdings = Holdings::new();
        for answer in self.answers.values() {
            let holding = holdings.entry(answer.peer).or_insert(Holding {
                group: answer.group,
                bytes: 0,
                unread_since: None,
                small: 0,
            });
            let (bytes, since) = match answer.state {
                State::Waiting => (0, None),
                State::Making { bytes } | State::Abandoned { bytes } => (bytes, None),
                State::Unread { bytes, since } => (bytes, Some(since)),
            };
            if answer.is_small() {
                holding.small += bytes;
            } else {
                holding.bytes += bytes;
                let both = [holding.unread_since, since];
                holding.unread_since = both.into_iter().flatten().min();
            }
        }
        holdings
    }

    /// Queued reservations in service order, each with its peer's usage.
    fn waiting(&self, holdings: &Holdings) -> Vec<(Ticket, &Answer, Holding)> {
        let mut waiting: Vec<_> = self
            .answers
            .iter()
            .filter(|(_, answer)| matches!(answer.state, State::Waiting))
            .filter_map(|(ticket, answer)| {
                let held = holdings.get(&answer.peer)?;
                Some((*ticket, answer, *held))
            })
            .collect();
        waiting.sort_by_key(|(ticket, _, held)| (held.bytes, *ticket));
        waiting
    }
}

/// Total bytes of large responses over the peers that match `counts`.
fn bytes_of(holdings: &Holdings, counts: impl Fn(&PeerKey, &Holding) -> bool) -> usize {
    let counted = holdings
        .iter()
        .filter(|&(peer, holding)| counts(peer, holding));
    counted.map(|(_, holding)| holding.bytes).sum()
}

/// Among the stalled peers that match `counts`, the peer with the oldest unread response.
fn longest_unread(
    now: u64,
    holdings: &Holdings,
    counts: impl Fn(&PeerKey, &Holding) -> bool,
) -> Option<PeerKey> {
    holdings
        .iter()
        // Disconnecting a peer whose responses are empty would free nothing.
        .filter(|&(_, holding)| holding.bytes > 0 && holding.is_stalled(now))
        .filter(|&(peer, holding)| counts(peer, holding))
        .min_by_key(|&(peer, holding)| (holding.unread_since, *peer))
        .map(|(peer, _)| *peer)
}

#[cfg(test)]
mod tests;
