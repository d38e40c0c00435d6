//! The state of connected peers.
//!
//! A peer's *status* is its message with its chain ID and tip. The first exchange of statuses is
//! the handshake, after which the peer is *ready*. Times count from the network's start.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};
use quarry_core::primitives::BlockHash;
use quarry_core::util::TokenBucket;

use super::activity::LinkActivity;
use super::dialer::DisconnectReason;
use super::eviction::EvictionCandidate;
use crate::discovery::{NetGroup, ip_of, is_local, socket_text};
use crate::limits::{
    HANDSHAKE_TIMEOUT, addresses_quota, block_transactions_quota, chain_quota, ignored_quota,
    mempool_quota, status_quota,
};
use crate::sync::{PeerKey, PeerStatus};
use crate::wire::Status;

/// If a public outbound peer disconnects within this time, we assume that it had no free slot.
const SHORT_CONNECTION: Duration = Duration::from_secs(60);

/// Disconnected peers to remember, because their messages may still be under validation.
const MAX_RECENT_PEERS: usize = 1_000;

/// The data needed to ban a peer, retained after it disconnects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offender {
    id: PeerId,
    key: PeerKey,
    pub(crate) ip: Option<IpAddr>,
    /// Manual and local peers are never banned for misbehavior.
    pub(crate) is_ban_exempt: bool,
}

/// One connection to a peer.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    pub(crate) id: ConnectionId,
    /// The remote address.
    pub(crate) address: Multiaddr,
    pub(crate) inbound: bool,
    /// When the connection was established.
    pub(crate) since: Duration,
    /// An inbound connection from a peer that was already connected for a long time. If it stays
    /// open, the peer has restarted.
    pub(crate) is_reconnect: bool,
}

/// A connected peer.
#[derive(Debug)]
pub(crate) struct Peer {
    /// Identifies the peer to the state machines that do not use libp2p types.
    pub(crate) key: PeerKey,
    /// Never empty.
    pub(crate) connections: Vec<Connection>,
    /// The latest status; `None` until the handshake completes.
    pub(crate) status: Option<Status>,
    /// The height that the peer claimed in the handshake.
    pub(crate) starting_height: u32,
    /// The best block that we have gossiped with the peer since that status.
    pub(crate) relayed: Option<PeerStatus>,
    /// The listen addresses in the latest identify message, and the connection that carried it.
    pub(crate) last_identify: Option<(ConnectionId, Vec<Multiaddr>)>,
    /// An earlier connection that may belong to another node with the same identity key, because it
    /// has reported other listen addresses than a later connection.
    pub(crate) suspected_duplicate: Option<ConnectionId>,
    /// Whether the peer's connections come from different nodes with the same identity key.
    pub(crate) has_duplicate_id: bool,
    /// Whether the peer's identify message lists the protocols of another network.
    pub(crate) is_on_other_network: bool,
    /// Whether we have responded to an `info` request of the peer.
    pub(crate) has_our_spec: bool,
    /// Whether either side has requested addresses.
    pub(crate) exchanges_addresses: bool,
    /// Addresses received.
    pub(crate) addresses_received: u64,
    /// Deadline for the status handshake.
    pub(crate) handshake_until: Duration,
    /// When to request the peer's status next.
    pub(crate) next_poll: Duration,
    /// The time from which the next address request is timed; `None` if it is due at once.
    pub(crate) addresses_at: Option<Duration>,
    /// Our status request in flight.
    pub(crate) status_request: Option<StatusRequest>,
    /// When to send our status before the next poll, because gossip may have missed either side.
    pub(crate) status_due: Option<Duration>,
    /// When the latest status arrived.
    pub(crate) status_at: Duration,
    /// A better tip that our periodic poll has revealed and the peer has not announced, with the
    /// time by which the announcement is due.
    pub(crate) polled_tip: Option<(Duration, BlockHash)>,
    /// Keeps our status requests within the peer's quota.
    pub(crate) status_requests: TokenBucket,
    /// User agent from the latest status.
    pub(crate) agent: String,
    /// When the link last carried data.
    pub(crate) activity: LinkActivity,
    /// Latest ping time.
    pub(crate) latency: Option<Duration>,
    /// Minimum ping time.
    pub(crate) min_latency: Option<Duration>,
    /// Whether we have logged that this ban-exempt peer misbehaves.
    pub(crate) is_misbehavior_logged: bool,
    /// The advertised listen address that matches the connection's IP.
    pub(crate) listen_address: Option<Multiaddr>,
    /// Whether the peer supports our Kademlia protocol.
    pub(crate) supports_kademlia: bool,
    /// Whether the peer has sent no mempool digest. Such a basic peer serves only whole mempool
    /// pages, and version 1 of the blocks protocol.
    pub(crate) is_basic: bool,
    /// Our height when the peer began to lag too far for mempool sync; `None` if it does not lag.
    pub(crate) awaited_height: Option<u32>,
    /// Manual peers are exempt from connection limits and bans.
    pub(crate) is_manual: bool,
    /// Whether the peer is one of the configured bootnodes.
    pub(crate) is_bootnode: bool,
    /// Whether the peer has a loopback or private address.
    pub(crate) is_local: bool,
    /// Whether we are disconnecting the peer to free a slot.
    pub(crate) is_evicted: bool,
    /// Whether the peer has no slot. It waits to get one, or to learn that we are full.
    pub(crate) lacks_slot: bool,
    /// Whether the peer has reported that it has no slot for us.
    pub(crate) is_full: bool,
    /// Gossip messages, requests and responses received.
    pub(crate) messages_received: u64,
    /// Requests and responses sent.
    pub(crate) messages_sent: u64,
    /// Inbound requests being served.
    pub(crate) serving: usize,
    /// Consecutive requests rejected by rate limits.
    pub(crate) rate_limited: u32,
    pub(crate) quotas: Quotas,
    /// When the peer was last the first to relay a block.
    pub(crate) block_at: Option<Duration>,
    /// When the peer was last the first to relay transactions.
    pub(crate) transactions_at: Option<Duration>,
    /// When the peer last delivered block gossip, including duplicates.
    pub(crate) delivered_at: Duration,
    /// A tip that the peer reported by status but that gossip has not delivered, with the time.
    pub(crate) ungossiped_tip: Option<(Duration, BlockHash)>,
    /// Consecutive tips reported by status without any block gossip from the peer.
    pub(crate) missed_tips: u32,
}

/// A status request that we have sent.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StatusRequest {
    /// Whether it is the periodic poll, rather than the handshake or a scheduled status.
    pub(crate) is_poll: bool,
    /// Whether a request from the peer has arrived meanwhile, which the response may predate.
    pub(crate) is_crossed: bool,
}

/// The rate limits that we enforce on one peer.
#[derive(Debug)]
pub(crate) struct Quotas {
    pub(crate) status: TokenBucket,
    pub(crate) info: TokenBucket,
    /// Bytes of headers and blocks served.
    pub(crate) chain: TokenBucket,
    pub(crate) block_transactions: TokenBucket,
    pub(crate) mempool: TokenBucket,
    pub(crate) mempool_ids: TokenBucket,
    pub(crate) addresses: TokenBucket,
    /// Gossip messages from the peer that we ignore.
    pub(crate) ignored: TokenBucket,
}

impl Quotas {
    fn new() -> Self {
        Self {
            status: status_quota(),
            info: status_quota(),
            chain: chain_quota(),
            block_transactions: block_transactions_quota(),
            mempool: mempool_quota(),
            mempool_ids: mempool_quota(),
            addresses: addresses_quota(),
            ignored: ignored_quota(),
        }
    }
}

impl Peer {
    fn new(key: PeerKey, connection: Connection, is_manual: bool) -> Self {
        let now = connection.since;
        let ip = ip_of(&connection.address);
        Self {
            key,
            addresses_at: connection.inbound.then_some(now),
            connections: vec![connection],
            status: None,
            starting_height: 0,
            relayed: None,
            last_identify: None,
            suspected_duplicate: None,
            has_duplicate_id: false,
            is_on_other_network: false,
            has_our_spec: false,
            exchanges_addresses: false,
            addresses_received: 0,
            handshake_until: now + HANDSHAKE_TIMEOUT,
            next_poll: now,
            status_request: None,
            status_due: None,
            status_at: now,
            polled_tip: None,
            status_requests: status_quota().with_margin(),
            agent: String::new(),
            activity: LinkActivity::default(),
            latency: None,
            min_latency: None,
            is_misbehavior_logged: false,
            listen_address: None,
            supports_kademlia: false,
            is_basic: true,
            awaited_height: None,
            is_manual,
            is_bootnode: false,
            is_local: ip.is_some_and(is_local),
            is_evicted: false,
            lacks_slot: false,
            is_full: false,
            messages_received: 0,
            messages_sent: 0,
            serving: 0,
            rate_limited: 0,
            quotas: Quotas::new(),
            block_at: None,
            transactions_at: None,
            delivered_at: now,
            ungossiped_tip: None,
            missed_tips: 0,
        }
    }

    /// Makes a status exchange due at `due`, unless it is due earlier.
    pub(crate) fn schedule_status(&mut self, due: Duration) {
        self.status_due = Some(self.status_due.map_or(due, |earlier| earlier.min(due)));
    }

    /// The best block that the peer has claimed or that gossip has carried; `None` before the
    /// handshake.
    pub(crate) fn best(&self) -> Option<PeerStatus> {
        let status = self.status.as_ref()?;
        let relayed = self.relayed.filter(|relayed| relayed.work > status.total_work);
        Some(relayed.unwrap_or(PeerStatus {
            best_hash: status.best_hash,
            best_height: status.best_height,
            work: status.total_work,
        }))
    }

    /// The remote address of the first connection.
    pub(crate) fn address(&self) -> Option<&Multiaddr> {
        self.connections.first().map(|connection| &connection.address)
    }

    /// The remote IP of the first connection.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        ip_of(self.address()?)
    }

    /// The peer's `IP:port`, for messages.
    pub(crate) fn location(&self) -> String {
        let address = self.listen_address.as_ref().or(self.address());
        address.and_then(socket_text).unwrap_or_default()
    }

    /// Whether the first connection is inbound.
    pub(crate) fn is_inbound(&self) -> bool {
        self.connections.first().is_some_and(|connection| connection.inbound)
    }

    fn offender(&self, id: PeerId) -> Offender {
        Offender {
            id,
            key: self.key,
            ip: self.ip(),
            is_ban_exempt: self.is_manual || self.is_local,
        }
    }

    /// Whether the peer is outbound or on the LAN, as opposed to a public peer that chose us.
    pub(crate) fn is_outbound_or_local(&self) -> bool {
        self.is_local || !self.is_inbound()
    }

    /// When the peer's oldest connection was established.
    pub(crate) fn since(&self) -> Option<Duration> {
        self.connections.first().map(|first| first.since)
    }

    /// Classifies a disconnect at `now` for the dialer.
    pub(crate) fn disconnect_reason(&self, now: Duration) -> DisconnectReason {
        let frees_our_slot = self.is_evicted && !self.lacks_slot;
        let frees_its_slot = self.is_full && self.status.is_some();
        let is_short = now < self.since().unwrap_or(now) + SHORT_CONNECTION;
        if frees_our_slot || frees_its_slot {
            DisconnectReason::Evicted
        } else if self.is_inbound() {
            DisconnectReason::InboundClosed
        } else if self.status.is_none() || (is_short && !self.is_local) {
            DisconnectReason::Rejected
        } else {
            DisconnectReason::Lost
        }
    }
}

/// The number of peers that have completed the status handshake.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReadyCounts {
    pub(crate) total: usize,
    pub(crate) inbound: usize,
}

/// All connected peers.
#[derive(Debug, Default)]
pub(crate) struct PeerTable {
    peers: HashMap<PeerId, Peer>,
    by_key: HashMap<PeerKey, PeerId>,
    next_key: u64,
    /// Recently disconnected peers, newest first.
    recent: VecDeque<Offender>,
}

impl PeerTable {
    /// Adds a connection. Returns whether it is the first to this peer.
    pub(crate) fn connect(&mut self, id: PeerId, connection: Connection, is_manual: bool) -> bool {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.connections.push(connection);
            peer.is_manual |= is_manual;
            return false;
        }
        self.next_key += 1;
        let key = PeerKey(self.next_key);
        self.peers.insert(id, Peer::new(key, connection, is_manual));
        self.by_key.insert(key, id);
        true
    }

    /// Removes a connection. If it was the last, returns the peer, which still lists it.
    pub(crate) fn disconnect(&mut self, id: &PeerId, connection: ConnectionId) -> Option<Peer> {
        let peer = self.peers.get_mut(id)?;
        if peer.connections.iter().any(|other| other.id != connection) {
            peer.connections.retain(|other| other.id != connection);
            if peer.connections.len() == 1 {
                peer.suspected_duplicate = None;
            }
            peer.has_duplicate_id &= peer.suspected_duplicate.is_some();
            return None;
        }
        let peer = self.peers.remove(id)?;
        self.by_key.remove(&peer.key);
        self.recent.push_front(peer.offender(*id));
        self.recent.truncate(MAX_RECENT_PEERS);
        Some(peer)
    }

    /// The data needed to ban a connected or recently disconnected peer.
    pub(crate) fn offender(&self, id: &PeerId) -> Option<Offender> {
        match self.peers.get(id) {
            Some(peer) => Some(peer.offender(*id)),
            None => self.recent.iter().find(|offender| offender.id == *id).copied(),
        }
    }

    /// The ID of the connected or recently disconnected peer with this key.
    pub(crate) fn by_key_or_recent(&self, key: PeerKey) -> Option<PeerId> {
        self.by_key(key).or_else(|| {
            self.recent.iter().find(|offender| offender.key == key).map(|offender| offender.id)
        })
    }

    pub(crate) fn get(&self, id: &PeerId) -> Option<&Peer> {
        self.peers.get(id)
    }

    pub(crate) fn get_mut(&mut self, id: &PeerId) -> Option<&mut Peer> {
        self.peers.get_mut(id)
    }

    pub(crate) fn contains(&self, id: &PeerId) -> bool {
        self.peers.contains_key(id)
    }

    /// The ID of the connected peer with this key.
    pub(crate) fn by_key(&self, key: PeerKey) -> Option<PeerId> {
        self.by_key.get(&key).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PeerId, &Peer)> {
        self.peers.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut Peer)> {
        self.peers.iter_mut()
    }

    /// The public netgroups of outbound peers.
    pub(crate) fn outbound_groups(&self) -> Vec<NetGroup> {
        self.peers
            .values()
            .filter(|peer| !peer.is_inbound())
            .filter_map(|peer| NetGroup::of_address(peer.address()?))
            .filter(|group| *group != NetGroup::Local)
            .collect()
    }

    /// The peers that occupy an inbound slot.
    fn slot_holders(&self) -> impl Iterator<Item = (&PeerId, &Peer)> {
        let is_exempt = |peer: &Peer| peer.is_manual || peer.is_evicted || peer.lacks_slot;
        self.peers.iter().filter(move |(_, peer)| peer.is_inbound() && !is_exempt(peer))
    }

    pub(crate) fn used_inbound_slots(&self) -> usize {
        self.slot_holders().count()
    }

    /// The public inbound peers, whose slots a new peer may take.
    pub(crate) fn eviction_candidates(&self) -> Vec<EvictionCandidate<PeerId>> {
        self.slot_holders()
            .filter(|(_, peer)| !peer.is_local)
            .filter_map(|(id, peer)| {
                let connection = peer.connections.first()?;
                Some(EvictionCandidate {
                    peer: *id,
                    ip: ip_of(&connection.address)?,
                    since: connection.since,
                    block_at: peer.block_at,
                    transactions_at: peer.transactions_at,
                })
            })
            .collect()
    }

    /// Whether we can do without our connection to this peer. That is so if we dialed it only
    /// because we discovered it, and a manual peer already links us to the network.
    pub(crate) fn is_optional(&self, id: &PeerId) -> bool {
        let is_discovered =
            |peer: &Peer| !(peer.is_inbound() || peer.is_manual || peer.is_bootnode);
        self.peers.get(id).is_some_and(is_discovered)
            && self.peers.values().any(|peer| peer.is_manual && peer.status.is_some())
    }

    pub(crate) fn outbound_count(&self) -> usize {
        self.peers.values().filter(|peer| !peer.is_inbound()).count()
    }

    /// Whether any peer has completed the status handshake.
    pub(crate) fn has_ready_peers(&self) -> bool {
        self.peers.values().any(|peer| peer.status.is_some())
    }

    pub(crate) fn ready_counts(&self) -> ReadyCounts {
        let mut counts = ReadyCounts::default();
        for peer in self.peers.values().filter(|peer| peer.status.is_some()) {
            counts.total += 1;
            counts.inbound += usize::from(peer.is_inbound());
        }
        counts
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
            since: Duration::ZERO,
            is_reconnect: false,
        };
        table.connect(id, connection, false);
        let key = table.get(&id).unwrap().key;
        assert!(table.disconnect(&id, link).is_some());
        assert_eq!((table.by_key(key), table.by_key_or_recent(key)), (None, Some(id)));
        let offender = table.offender(&id).unwrap();
        assert_eq!(offender.ip, Some([203, 0, 113, 5].into()));
        assert!(!offender.is_ban_exempt);
        assert!(table.offender(&PeerId::random()).is_none());
    }
}
