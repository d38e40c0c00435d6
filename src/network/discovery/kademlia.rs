//! Kademlia, restricted to address discovery.
//!
//! Queries go only to connected peers. Dials that Kademlia requests are cancelled and reported as
//! [`DiscoveredPeer`] events, and our own dialer decides whom to connect to. An attacker therefore
//! cannot choose our connections through query responses.
//!
//! No records are stored, and the routing table holds only connected peers.

use std::collections::HashMap;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::kad::store::MemoryStore;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, DialError, DialFailure, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId, StreamProtocol, kad};
use quarry_core::primitives::ChainId;

/// Maximum duration of a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum response size: enough for 20 peers with a few addresses each.
const MAX_RESPONSE_BYTES: usize = 16 * 1_024;

type Inner = kad::Behaviour<MemoryStore>;

/// A peer named in a Kademlia response.
#[derive(Debug)]
pub(crate) struct DiscoveredPeer {
    pub(crate) peer: PeerId,
    /// Unverified addresses of the peer.
    pub(crate) addresses: Vec<Multiaddr>,
}

/// A Kademlia behaviour that never dials.
pub(crate) struct Kademlia {
    inner: Inner,
    /// The peers in the routing table, with their addresses.
    members: HashMap<PeerId, Multiaddr>,
}

/// The chain-specific Kademlia protocol ID.
pub(crate) fn protocol_id(chain: &ChainId) -> StreamProtocol {
    StreamProtocol::try_from_owned(format!("/quarry/{}/kademlia/1", chain.short()))
        .expect("the protocol ID starts with a slash")
}

impl Kademlia {
    pub(crate) fn new(chain: &ChainId, local: PeerId) -> Self {
        let mut config = kad::Config::new(protocol_id(chain));
        config
            .set_query_timeout(QUERY_TIMEOUT)
            .set_max_packet_size(MAX_RESPONSE_BYTES)
            .set_kbucket_inserts(kad::BucketInserts::Manual)
            // Records and providers are stored only on approval, which we never give.
            .set_record_filtering(kad::StoreInserts::FilterBoth)
            .set_replication_interval(None)
            .set_publication_interval(None)
            .set_provider_publication_interval(None)
            .set_periodic_bootstrap_interval(None);
        let mut inner = Inner::with_config(local, MemoryStore::new(local), config);
        inner.set_mode(Some(kad::Mode::Server));
        Self { inner, members: HashMap::new() }
    }

    /// Replaces the routing table with `members`: the connected peers that support Kademlia, with
    /// their listen addresses. Returns whether a peer was added or changed its address.
    pub(crate) fn set_members(&mut self, members: HashMap<PeerId, Multiaddr>) -> bool {
        // Remove peers whose address changed, or Kademlia would advertise their old addresses too.
        for (peer, address) in &self.members {
            if members.get(peer) != Some(address) {
                self.inner.remove_peer(peer);
            }
        }
        let mut has_new_member = false;
        for (peer, address) in &members {
            if self.members.get(peer) != Some(address) {
                has_new_member = true;
                self.inner.add_address(peer, address.clone());
            }
        }
        self.members = members;
        has_new_member
    }

    /// Whether there is a peer to query.
    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Starts a random walk: a lookup of a random key.
    pub(crate) fn walk(&mut self) {
        self.inner.get_closest_peers(PeerId::random());
    }

    /// Fails a dial that Kademlia requested, and returns the addresses that it would have used.
    fn decline(&mut self, peer: PeerId, connection: ConnectionId) -> DiscoveredPeer {
        let addresses = self.inner.handle_pending_outbound_connection(
            connection,
            Some(peer),
            &[],
            Endpoint::Dialer,
        );
        let error = DialError::Aborted;
        self.inner.on_swarm_event(FromSwarm::DialFailure(DialFailure {
            peer_id: Some(peer),
            error: &error,
            connection_id: connection,
        }));
        DiscoveredPeer { peer, addresses: addresses.unwrap_or_default() }
    }
}

impl NetworkBehaviour for Kademlia {
    type ConnectionHandler = <Inner as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = DiscoveredPeer;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_outbound_connection(id, peer, address, role, port_use)
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        self.inner.on_swarm_event(event);
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        loop {
            match self.inner.poll(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(ToSwarm::Dial { opts }) => {
                    if let Some(peer) = opts.get_peer_id() {
                        let discovered = self.decline(peer, opts.connection_id());
                        return Poll::Ready(ToSwarm::GenerateEvent(discovered));
                    }
                }
                // Query progress is irrelevant: discovered peers arrive as the dials above.
                Poll::Ready(ToSwarm::GenerateEvent(_)) => {}
                Poll::Ready(other) => {
                    let other = other.map_out(|_| unreachable!("events are matched above"));
                    return Poll::Ready(other);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routing_table_tracks_current_members() {
        let chain = ChainId::from_bytes([7; 32]);
        let mut kademlia = Kademlia::new(&chain, PeerId::random());
        let (stays, moves, leaves) = (PeerId::random(), PeerId::random(), PeerId::random());
        let at = |last: u8| -> Multiaddr {
            let text = format!("/ip4/40.1.1.{last}/tcp/7667");
            text.parse().expect("a valid address")
        };
        let discovered = |kademlia: &mut Kademlia, peer: PeerId| {
            let id = ConnectionId::new_unchecked(1);
            kademlia.decline(peer, id).addresses
        };
        let with_id =
            |last, peer| vec![at(last).with_p2p(peer).expect("the address has no peer ID yet")];
        let first = HashMap::from([(stays, at(1)), (moves, at(2)), (leaves, at(3))]);
        assert!(!kademlia.has_members());
        assert!(kademlia.set_members(first.clone()) && kademlia.has_members());
        assert!(!kademlia.set_members(first), "the members are unchanged");
        assert_eq!(discovered(&mut kademlia, leaves), with_id(3, leaves));
        let second = HashMap::from([(stays, at(1)), (moves, at(4))]);
        assert!(kademlia.set_members(second));
        assert_eq!(discovered(&mut kademlia, stays), with_id(1, stays));
        assert_eq!(discovered(&mut kademlia, moves), with_id(4, moves));
        assert!(discovered(&mut kademlia, leaves).is_empty());
        assert!(!kademlia.set_members(HashMap::new()) && !kademlia.has_members());
    }
}
