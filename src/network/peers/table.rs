//! The state of connected peers.

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
};

use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};

use super::{addresses::Group, dialer::End, eviction::Caller};

use crate::{
    network::{
        limits::{
            HANDSHAKE_TIMEOUT, addresses_quota, block_transactions_quota, chain_quota,
            ignored_quota, mempool_quota, status_quota,
        },
        quota::Quota,
        sync::PeerKey,
    },
    primitives::BlockHash,
    wire::Status,
};

/// If a public outbound peer disconnects within this time, we assume that it had no free slot.
const SHORT: u64 = 60_000;

/// Disconnected peers to remember, because their messages may still be under validation.
const MOST_LEFT: usize = 1_000;

/// The data needed to ban a peer, retained after it disconnects.
#[derive(Debug, Clone, Copy)]
pub(in crate::network) struct Culprit {
    id: PeerId,
    key: PeerKey,
    pub(in crate::network) ip: Option<IpAddr>,
    /// Manual and local peers are never banned for misbehavior.
    pub(in crate::network) is_spared: bool,
}

/// One connection to a peer.
#[derive(Debug, Clone)]
pub(in crate::network) struct Connection {
    pub(in crate::network) id: ConnectionId,
    /// The remote address.
    pub(in crate::network) address: Multiaddr,
    pub(in crate::network) inbound: bool,
    /// When the connection was established.
    pub(in crate::network) since: u64,
    /// An inbound connection from a peer that was already connected for a long time. If it stays
    /// open, the peer has restarted.
    pub(in crate::network) again: bool,
}

/// A connected peer.
#[derive(Debug)]
pub(in crate::network) struct Peer {
    /// Identifies the peer to the state machines that do not use libp2p types.
    pub(in crate::network) key: PeerKey,
    /// Never empty.
    pub(in crate::network) connections: Vec<Connection>,
    /// The latest status; `None` until the handshake completes.
    pub(in crate::network) status: Option<Status>,
    /// Deadline for the status handshake.
    pub(in crate::network) handshake_until: u64,
    /// When to request the peer's status next.
    pub(in crate::network) next_poll: u64,
    /// When to request addresses next.
    pub(in crate::network) next_addresses: u64,
    /// Whether a status request is in flight.
    pub(in crate::network) polling: bool,
    /// User agent from the latest status.
    pub(in crate::network) agent: String,
    /// Latest ping time.
    pub(in crate::network) latency: Option<u64>,
    /// Minimum ping time.
    pub(in crate::network) least_latency: Option<u64>,
    /// Whether we have logged that this ban-exempt peer misbehaves.
    pub(in crate::network) warned: bool,
    /// The advertised listen address that matches the connection's IP.
    pub(in crate::network) listens: Option<Multiaddr>,
    /// Whether the peer supports our Kademlia protocol.
    pub(in crate::network) kademlia: bool,
    /// Manual peers are exempt from connection limits and bans.
    pub(in crate::network) reserved: bool,
    /// Whether the peer has a loopback or private address.
    pub(in crate::network) local: bool,
    /// Whether we are disconnecting the peer to free a slot.
    pub(in crate::network) spared: bool,
    /// Gossip messages, requests and responses received.
    pub(in crate::network) received: u64,
    /// Requests and responses sent.
    pub(in crate::network) sent: u64,
    /// Inbound requests being served.
    pub(in crate::network) serving: usize,
    /// Consecutive requests rejected by rate limits.
    pub(in crate::network) refused: u32,
    pub(in crate::network) quotas: Quotas,
    /// When the peer was last the first to relay a block.
    pub(in crate::network) block_at: Option<u64>,
    /// When the peer was last the first to relay transactions.
    pub(in crate::network) payments_at: Option<u64>,
    /// When the peer last delivered block gossip, including duplicates.
    pub(in crate::network) delivered_at: u64,
    /// A tip that the peer reported by status but that gossip has not delivered, with the time.
    pub(in crate::network) untold: Option<(u64, BlockHash)>,
    /// Consecutive tips reported by status without any block gossip from the peer.
    pub(in crate::network) missed: u32,
}

/// The rate limits that we enforce on one peer.
#[derive(Debug)]
pub(in crate::network) struct Quotas {
    pub(in crate::network) status: Quota,
    /// Bytes of headers and blocks served.
    pub(in crate::network) chain: Quota,
    pub(in crate::network) block_transactions: Quota,
    pub(in crate::network) mempool: Quota,
    pub(in crate::network) addresses: Quota,
    /// Gossip messages from the peer that we ignore.
    pub(in crate::network) ignored: Quota,
}

impl Peer {
    fn new(key: PeerKey, connection: Connection, ip: Option<IpAddr>, reserved: bool) -> Self {
        let now = connection.since;
        Self {
            key,
            connections: vec![connection],
            status: None,
            handshake_until: now + HANDSHAKE_TIMEOUT,
            next_poll: now,
            next_addresses: now,
            polling: false,
            agent: String::new(),
            latency: None,
            least_latency: None,
            warned: false,
            listens: None,
            kademlia: false,
            reserved,
            local: ip.is_some_and(super::is_local),
            spared: false,
            received: 0,
            sent: 0,
            serving: 0,
            refused: 0,
            quotas: Quotas {
                status: status_quota(),
                chain: chain_quota(),
                block_transactions: block_transactions_quota(),
                mempool: mempool_quota(),
                addresses: addresses_quota(),
                ignored: ignored_quota(),
            },
            block_at: None,
            payments_at: None,
            delivered_at: now,
            untold: None,
            missed: 0,
        }
    }

    /// The remote address of the first connection.
    pub(in crate::network) fn address(&self) -> Option<&Multiaddr> {
        self.connections
            .first()
            .map(|connection| &connection.address)
    }

    /// Whether the first connection is inbound.
    pub(in crate::network) fn inbound(&self) -> bool {
        self.connections
            .first()
            .is_some_and(|connection| connection.inbound)
    }

    fn culprit(&self, id: PeerId) -> Culprit {
        Culprit {
            id,
            key: self.key,
            ip: self.address().and_then(super::ip_of),
            is_spared: self.reserved || self.local,
        }
    }

    /// Whether the peer is outbound or on the LAN, as opposed to a public peer that chose us.
    pub(in crate::network) fn is_chosen(&self) -> bool {
        self.local || !self.inbound()
    }

    /// Classifies a disconnect at `now` for the dialer.
    pub(in crate::network) fn end(&self, now: u64) -> End {
        let since = self.connections.first().map_or(now, |first| first.since);
        let is_short = self.status.is_none() || !self.local && now < since + SHORT;
        if self.spared {
            End::Spared
        } else if self.inbound() {
            End::Left
        } else if is_short {
            End::Refused
        } else {
            End::Lost
        }
    }
}

/// All connected peers.
#[derive(Debug, Default)]
pub(in crate::network) struct PeerTable {
    peers: HashMap<PeerId, Peer>,
    by_key: HashMap<PeerKey, PeerId>,
    next_key: u64,
    /// Recently disconnected peers, newest first.
    left: VecDeque<Culprit>,
}

impl PeerTable {
    /// Adds a connection. Returns whether it is the first to this peer.
    pub(in crate::network) fn connect(
        &mut self,
        id: PeerId,
        connection: Connection,
        reserved: bool,
    ) -> bool {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.connections.push(connection);
            peer.reserved |= reserved;
            return false;
        }
        self.next_key += 1;
        let key = PeerKey(self.next_key);
        let ip = super::ip_of(&connection.address);
        self.peers
            .insert(id, Peer::new(key, connection, ip, reserved));
        self.by_key.insert(key, id);
        true
    }

    /// Removes a connection. If it was the last, returns the peer, which still lists it.
    pub(in crate::network) fn disconnect(
        &mut self,
        id: &PeerId,
        connection: ConnectionId,
    ) -> Option<Peer> {
        let peer = self.peers.get_mut(id)?;
        if peer.connections.iter().any(|other| other.id != connection) {
            peer.connections.retain(|other| other.id != connection);
            return None;
        }
        let peer = self.peers.remove(id)?;
        self.by_key.remove(&peer.key);
        self.left.push_front(peer.culprit(*id));
        self.left.truncate(MOST_LEFT);
        Some(peer)
    }

    /// The data needed to ban a connected or recently disconnected peer.
    pub(in crate::network) fn culprit(&self, id: &PeerId) -> Option<Culprit> {
        let there = self.peers.get(id).map(|peer| peer.culprit(*id));
        there.or_else(|| self.left.iter().find(|left| left.id == *id).copied())
    }

    /// The ID of the connected or recently disconnected peer with this key.
    pub(in crate::network) fn blamed(&self, key: PeerKey) -> Option<PeerId> {
        let left = || self.left.iter().find(|left| left.key == key);
        self.by_key(key).or_else(|| left().map(|left| left.id))
    }

    pub(in crate::network) fn get(&self, id: &PeerId) -> Option<&Peer> {
        self.peers.get(id)
    }

    pub(in crate::network) fn get_mut(&mut self, id: &PeerId) -> Option<&mut Peer> {
        self.peers.get_mut(id)
    }

    pub(in crate::network) fn contains(&self, id: &PeerId) -> bool {
        self.peers.contains_key(id)
    }

    /// The ID of the connected peer with this key.
    pub(in crate::network) fn by_key(&self, key: PeerKey) -> Option<PeerId> {
        self.by_key.get(&key).copied()
    }

    pub(in crate::network) fn iter(&self) -> impl Iterator<Item = (&PeerId, &Peer)> {
        self.peers.iter()
    }

    pub(in crate::network) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut Peer)> {
        self.peers.iter_mut()
    }

    /// The public netgroups of outbound peers.
    pub(in crate::network) fn outbound_groups(&self) -> Vec<Group> {
        let outbound = self.peers.values().filter(|peer| !peer.inbound());
        let groups = outbound.filter_map(|peer| Group::of_address(peer.address()?));
        groups.filter(|group| *group != Group::Local).collect()
    }

    /// Number of inbound peers, excluding those being evicted.
    pub(in crate::network) fn inbound(&self) -> usize {
        let inbound = |peer: &&Peer| peer.inbound() && !peer.spared;
        self.peers.values().filter(inbound).count()
    }

    /// The inbound peers that may be evicted: those that are neither manual nor local.
    pub(in crate::network) fn callers(&self) -> Vec<Caller<PeerId>> {
        let strangers = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.inbound() && !peer.local && !peer.reserved && !peer.spared);
        strangers
            .filter_map(|(id, peer)| {
                let connection = peer.connections.first()?;
                Some(Caller {
                    peer: *id,
                    group: Group::of_address(&connection.address)?,
                    since: connection.since,
                    latency: peer.least_latency,
                    block: peer.block_at,
                    payments: peer.payments_at,
                })
            })
            .collect()
    }

    /// Number of outbound peers.
    pub(in crate::network) fn outbound(&self) -> usize {
        self.peers.values().filter(|peer| !peer.inbound()).count()
    }

    /// Number of peers that have completed the handshake, and how many of those are inbound.
    pub(in crate::network) fn counts(&self) -> (usize, usize) {
        let ready = self.peers.values().filter(|peer| peer.status.is_some());
        let (mut all, mut inbound) = (0, 0);
        for peer in ready {
            all += 1;
            inbound += usize::from(peer.inbound());
        }
        (all, inbound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A peer must not escape a ban by disconnecting right after sending an invalid block.
    #[test]
    fn disconnected_peer_can_still_be_banned() {
        let mut table = PeerTable::default();
        let (id, link) = (PeerId::random(), ConnectionId::new_unchecked(1));
        let connection = Connection {
            id: link,
            address: "/ip4/203.0.113.5/tcp/7667".parse().unwrap(),
            inbound: true,
            since: 0,
            again: false,
        };
        table.connect(id, connection, false);
        let key = table.get(&id).unwrap().key;
        assert!(table.disconnect(&id, link).is_some());
        assert_eq!((table.by_key(key), table.blamed(key)), (None, Some(id)));
        let culprit = table.culprit(&id).unwrap();
        assert_eq!(culprit.ip, Some([203, 0, 113, 5].into()));
        assert!(!culprit.is_spared);
        assert!(table.culprit(&PeerId::random()).is_none());
    }
}
