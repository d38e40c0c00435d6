//! Peers found by asking peers near ever other places.

use std::{collections::HashMap, net::IpAddr};

use libp2p::{Multiaddr, PeerId};

use super::Service;
use crate::{
    network::{
        discovery::{DiscoveredPeer, Scope, ip_of, strip_peer_id},
        limits::OUTBOUND_TARGET,
        peers::Peer,
    },
    primitives::unix_now,
};

/// Interval between Kademlia random walks while we need more outbound peers.
const SEEKING: Duration = Duration::from_secs(15);
/// Interval between Kademlia random walks otherwise.
const CONTENT: Duration = Duration::from_secs(600);

impl Service {
    /// Syncs the Kademlia routing table with the connected peers, and starts a random walk when
    /// due.
    pub(super) fn kademlia_tick(&mut self, now: Duration) {
        let members = self.kademlia_members();
        let is_seeking = self.peers.outbound() < OUTBOUND_TARGET;
        let Some(kademlia) = self.swarm.behaviour_mut().kademlia.as_mut() else {
            return;
        };
        let is_news = kademlia.set_members(members);
        let is_due = now >= self.clock.next_walk || is_seeking && is_news;
        if is_due && kademlia.has_members() {
            kademlia.walk();
            self.clock.next_walk = now + if is_seeking { SEEKING } else { CONTENT };
        }
    }

    /// The connected peers that support Kademlia, with their listen addresses. Only the widest
    /// scope is included, so that private addresses do not leak to a public network.
    fn kademlia_members(&self) -> HashMap<PeerId, Multiaddr> {
        let reach = self.widest().map(Scope::of);
        let members = self.peers.iter().filter_map(|(id, peer)| {
            let address = peer.listens.as_ref().filter(|_| peer.kademlia)?;
            (ip_of(address).map(Scope::of) == reach).then(|| (*id, address.clone()))
        });
        members.collect()
    }

    /// The peer IP with the widest scope. It stands in as the source of Kademlia results, whose
    /// real source is unknown.
    fn widest(&self) -> Option<IpAddr> {
        let ip = |peer: &Peer| ip_of(peer.address()?);
        let all = self.peers.iter().filter_map(|(_, peer)| ip(peer));
        all.max_by_key(|ip| (Scope::of(*ip), *ip))
    }

    /// Adds a peer discovered by Kademlia to the address book, from which the dialer may pick it.
    pub(super) fn on_told(&mut self, told: DiscoveredPeer) {
        let local = *self.swarm.local_peer_id();
        let Some(source) = self.widest() else { return };
        if told.peer == local || self.swarm.behaviour().gate.is_blocked(&told.peer) {
            return;
        }
        let unix = unix_now();
        for address in &told.addresses {
            let address = strip_peer_id(address);
            let table = self.book.address_book_mut();
            if table.add_advertised(told.peer, &address, unix, unix, source) {
                tracing::debug!(peer = %told.peer, %address, "found by Kademlia");
            }
        }
    }
}
