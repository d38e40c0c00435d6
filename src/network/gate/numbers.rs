//! Counts connections and enforces the limits on their number.
//!
//! This replaces libp2p's `connection_limits`, which (as of 0.7.0) keeps an entry for every peer
//! that ever connected, so that an attacker with many peer IDs could exhaust memory.

use std::collections::{HashMap, HashSet};

use libp2p::{PeerId, swarm::ConnectionId};

use super::Refused;
use crate::network::{
    limits::{MAX_OUTBOUND, MAX_PENDING_INBOUND, MAX_PENDING_OUTBOUND, MAX_PER_PEER, NEWCOMERS},
    peers::Places,
};

/// The direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Inbound,
    Outbound,
}

/// Pending and established connections, with their limits.
#[derive(Debug)]
pub(super) struct Numbers {
    max_inbound: u32,
    /// Manual peers, which are exempt from the limits.
    kept: HashSet<PeerId>,
    /// Connections whose transport handshake is in progress.
    pending: HashMap<ConnectionId, Direction>,
    established: HashMap<ConnectionId, (PeerId, Direction)>,
}

impl Default for Numbers {
    fn default() -> Self {
        let mut numbers = Self {
            max_inbound: 0,
            kept: HashSet::new(),
            pending: HashMap::new(),
            established: HashMap::new(),
        };
        numbers.set_places(Places::new(0, 0));
        numbers
    }
}

impl Numbers {
    /// Updates the inbound limit. Existing connections are not affected.
    pub(super) fn set_places(&mut self, places: Places) {
        self.max_inbound = places.inbound + NEWCOMERS;
    }

    /// Sets whether `peer` is exempt from the limits.
    pub(super) fn set_kept(&mut self, peer: &PeerId, is_kept: bool) {
        if is_kept {
            self.kept.insert(*peer);
        } else {
            self.kept.remove(peer);
        }
    }

    pub(super) fn is_kept(&self, peer: &PeerId) -> bool {
        self.kept.contains(peer)
    }

    /// Registers a pending connection, unless there are too many.
    pub(super) fn begin(&mut self, id: ConnectionId, way: Direction) -> Result<(), Refused> {
        let limit = match way {
            Direction::Inbound => MAX_PENDING_INBOUND,
            Direction::Outbound => MAX_PENDING_OUTBOUND,
        };
        if number(self.pending.values().filter(|other| **other == way)) >= limit {
            return Err(Refused("too many pending connections"));
        }
        self.pending.insert(id, way);
        Ok(())
    }

    /// Checks the limits for a connection whose peer ID is now known.
    pub(super) fn check(
        &mut self,
        id: ConnectionId,
        peer: &PeerId,
        way: Direction,
    ) -> Result<(), Refused> {
        self.pending.remove(&id);
        if self.is_kept(peer) {
            return Ok(());
        }
        let limit = match way {
            Direction::Inbound => self.max_inbound,
            Direction::Outbound => MAX_OUTBOUND,
        };
        let all = self.established.values();
        if number(all.clone().filter(|(_, other)| *other == way)) >= limit {
            return Err(Refused("no free connection slot"));
        }
        if number(all.filter(|(other, _)| other == peer)) >= MAX_PER_PEER {
            return Err(Refused("too many connections with this peer"));
        }
        Ok(())
    }

    /// Registers an established connection.
    pub(super) fn established(&mut self, id: ConnectionId, peer: PeerId, way: Direction) {
        self.established.insert(id, (peer, way));
    }

    /// Removes a closed or failed connection.
    pub(super) fn ended(&mut self, id: &ConnectionId) {
        self.pending.remove(id);
        self.established.remove(id);
    }
}

fn number(of: impl Iterator) -> u32 {
    u32::try_from(of.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    /// P8: inbound connections are limited to the slots, except for manual peers.
    #[test]
    fn p08_slots_are_acquired_and_released() {
        let mut numbers = Numbers::default();
        let mut connect = |at: usize, peer: PeerId, way| {
            let taken = numbers.begin(id(at), way);
            let taken = taken.and_then(|()| numbers.check(id(at), &peer, way));
            if taken.is_ok() {
                numbers.established(id(at), peer, way);
            }
            taken.is_ok()
        };
        let called = (0..100).filter(|at| connect(*at, PeerId::random(), Direction::Inbound));
        let places = usize::try_from(Places::new(0, 0).inbound + NEWCOMERS).unwrap();
        assert_eq!(called.count(), places);
        let twice = PeerId::random();
        let both = (100..110).filter(|at| connect(*at, twice, Direction::Outbound));
        assert_eq!(both.count(), 2);
        numbers.ended(&id(0));
        assert!(
            numbers
                .check(id(200), &PeerId::random(), Direction::Inbound)
                .is_ok()
        );
        numbers.set_kept(&twice, true);
        assert!(numbers.check(id(201), &twice, Direction::Outbound).is_ok());
        numbers.set_kept(&twice, false);
        assert!(numbers.check(id(202), &twice, Direction::Outbound).is_err());
    }

    /// P19: an attacker connects with one new peer ID after another.
    #[test]
    fn p19_disconnected_peers_leave_no_state() {
        let mut numbers = Numbers::default();
        for at in 0..1_000 {
            let peer = PeerId::random();
            numbers.begin(id(at), Direction::Inbound).unwrap();
            numbers.check(id(at), &peer, Direction::Inbound).unwrap();
            numbers.established(id(at), peer, Direction::Inbound);
            numbers.ended(&id(at));
        }
        assert!(numbers.pending.is_empty() && numbers.established.is_empty());
    }

    #[test]
    fn pending_connections_are_limited_per_direction() {
        let mut numbers = Numbers::default();
        for (way, limit) in [
            (Direction::Inbound, MAX_PENDING_INBOUND),
            (Direction::Outbound, MAX_PENDING_OUTBOUND),
        ] {
            let from = numbers.pending.len() * 1_000;
            let begun = (from..from + 100).filter(|at| numbers.begin(id(*at), way).is_ok());
            assert_eq!(number(begun), limit);
        }
    }
}
