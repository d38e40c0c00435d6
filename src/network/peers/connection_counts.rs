//! Counts connections and enforces the limits on their number.
//!
//! This replaces libp2p's `connection_limits`, which (as of 0.7.0) keeps an entry for every peer
//! that ever connected, so that an attacker with many peer IDs could exhaust memory.
//!
//! Use that crate again when it drops the empty sets of `established_per_peer` on
//! `ConnectionClosed`.

use std::collections::{HashMap, HashSet};

use libp2p::PeerId;
use libp2p::swarm::ConnectionId;

use crate::limits::{
    INBOUND_OVERFLOW, MAX_INBOUND, MAX_OUTBOUND, MAX_PENDING_INBOUND, MAX_PENDING_OUTBOUND,
    MAX_PER_PEER,
};

/// The reason for denying a connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Denied(pub(super) &'static str);

/// The direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Inbound,
    Outbound,
}

/// Pending and established connections, with their limits.
#[derive(Debug)]
pub(super) struct ConnectionCounts {
    /// Maximum inbound peers. `INBOUND_OVERFLOW` more connections are accepted, so that new peers
    /// can learn that the node is full.
    inbound_slots: usize,
    /// Pending inbound connections allowed above [`MAX_PENDING_INBOUND`].
    extra_pending: u32,
    /// Manual peers, which are exempt from the limits.
    manual: HashSet<PeerId>,
    /// Connections whose transport handshake is in progress.
    pending: HashMap<ConnectionId, Direction>,
    established: HashMap<ConnectionId, (PeerId, Direction)>,
}

impl Default for ConnectionCounts {
    fn default() -> Self {
        Self {
            inbound_slots: MAX_INBOUND,
            extra_pending: 0,
            manual: HashSet::new(),
            pending: HashMap::new(),
            established: HashMap::new(),
        }
    }
}

impl ConnectionCounts {
    pub(super) fn set_inbound_slots(&mut self, slots: usize) {
        self.inbound_slots = slots;
    }

    pub(super) fn is_established(&self, id: &ConnectionId) -> bool {
        self.established.contains_key(id)
    }

    /// Allows `count` more pending inbound connections than usual.
    pub(super) fn set_extra_pending(&mut self, count: usize) {
        self.extra_pending = u32::try_from(count).unwrap_or(u32::MAX);
    }

    /// Exempts `peer` from the limits.
    pub(super) fn add_manual(&mut self, peer: &PeerId) {
        self.manual.insert(*peer);
    }

    pub(super) fn remove_manual(&mut self, peer: &PeerId) {
        self.manual.remove(peer);
    }

    pub(super) fn is_manual(&self, peer: &PeerId) -> bool {
        self.manual.contains(peer)
    }

    /// Registers a pending connection, unless there are too many.
    pub(super) fn add_pending(
        &mut self,
        id: ConnectionId,
        direction: Direction,
    ) -> Result<(), Denied> {
        let limit = match direction {
            Direction::Inbound => MAX_PENDING_INBOUND.saturating_add(self.extra_pending),
            Direction::Outbound => MAX_PENDING_OUTBOUND,
        };
        let pending = self.pending.values().filter(|other| **other == direction);
        if count_u32(pending) >= limit {
            return Err(Denied("too many pending connections"));
        }
        self.pending.insert(id, direction);
        Ok(())
    }

    /// Removes and returns the oldest pending inbound connection.
    pub(super) fn drop_oldest_inbound(&mut self) -> Option<ConnectionId> {
        let inbound =
            self.pending.iter().filter(|(_, direction)| **direction == Direction::Inbound);
        // libp2p numbers the connections in order.
        let oldest = inbound.map(|(id, _)| *id).min()?;
        self.pending.remove(&oldest);
        Some(oldest)
    }

    /// Checks the limits for a connection whose handshake has finished, so that its peer ID is
    /// known. The connection no longer counts as pending, whatever the result.
    pub(super) fn check(
        &mut self,
        id: ConnectionId,
        peer: &PeerId,
        direction: Direction,
    ) -> Result<(), Denied> {
        self.pending.remove(&id);
        if self.is_manual(peer) {
            return Ok(());
        }
        if !self.has_free_slot(direction) {
            return Err(Denied("no free connection slot"));
        }
        let with_peer = self.established.values().filter(|(other, _)| other == peer);
        if count_u32(with_peer) >= MAX_PER_PEER {
            return Err(Denied("too many connections with this peer"));
        }
        Ok(())
    }

    fn has_free_slot(&self, direction: Direction) -> bool {
        let connections = self.established.values().filter(|(_, other)| *other == direction);
        match direction {
            Direction::Inbound => {
                let used = connections.filter(|(peer, _)| !self.is_manual(peer)).count();
                used < self.inbound_slots + INBOUND_OVERFLOW
            }
            Direction::Outbound => count_u32(connections) < MAX_OUTBOUND,
        }
    }

    /// Registers an established connection.
    pub(super) fn add_established(&mut self, id: ConnectionId, peer: PeerId, direction: Direction) {
        self.pending.remove(&id);
        self.established.insert(id, (peer, direction));
    }

    /// Removes a closed or failed connection.
    pub(super) fn remove(&mut self, id: &ConnectionId) {
        self.pending.remove(id);
        self.established.remove(id);
    }
}

fn count_u32(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    /// P8: inbound connections are limited to the slots, except for manual peers.
    ///
    /// Covers scenario P8.
    #[test]
    fn slots_are_acquired_and_released() {
        let mut counts = ConnectionCounts::default();
        counts.set_inbound_slots(24);
        let mut connect = |at: usize, peer: PeerId, direction| {
            let taken = counts.add_pending(id(at), direction);
            let taken = taken.and_then(|()| counts.check(id(at), &peer, direction));
            if taken.is_ok() {
                counts.add_established(id(at), peer, direction);
            }
            taken.is_ok()
        };
        let called = (0..100).filter(|at| connect(*at, PeerId::random(), Direction::Inbound));
        assert_eq!(called.count(), 24 + INBOUND_OVERFLOW);
        let twice = PeerId::random();
        let both = (100..110).filter(|at| connect(*at, twice, Direction::Outbound));
        assert_eq!(both.count(), 2);
        counts.remove(&id(0));
        assert!(counts.check(id(200), &PeerId::random(), Direction::Inbound).is_ok());
        counts.add_manual(&twice);
        assert!(counts.check(id(201), &twice, Direction::Outbound).is_ok());
        counts.remove_manual(&twice);
        assert!(counts.check(id(202), &twice, Direction::Outbound).is_err());
    }

    /// P19: an attacker connects with one new peer ID after another.
    ///
    /// Covers scenario P19.
    #[test]
    fn disconnected_peers_leave_no_state() {
        let mut counts = ConnectionCounts::default();
        for at in 0..1_000 {
            let peer = PeerId::random();
            counts.add_pending(id(at), Direction::Inbound).unwrap();
            counts.check(id(at), &peer, Direction::Inbound).unwrap();
            counts.add_established(id(at), peer, Direction::Inbound);
            counts.remove(&id(at));
        }
        assert!(counts.pending.is_empty() && counts.established.is_empty());
    }

    #[test]
    fn pending_connections_are_limited_per_direction() {
        let mut counts = ConnectionCounts::default();
        for (direction, limit) in
            [(Direction::Inbound, MAX_PENDING_INBOUND), (Direction::Outbound, MAX_PENDING_OUTBOUND)]
        {
            let from = counts.pending.len() * 1_000;
            let begun =
                (from..from + 100).filter(|at| counts.add_pending(id(*at), direction).is_ok());
            assert_eq!(count_u32(begun), limit);
        }
    }
}
