//! Addresses of peers: asked for, given, taken in and tried; and our own.

use libp2p::{Multiaddr, PeerId, identify};

use super::{Outgoing, Service};
use crate::{
    network::{
        discovery::{
            Confirmed, advertisable, ip_of, kademlia_protocol_id, reachable, strip_peer_id,
        },
        limits::{ADDRESSES_PERIOD, OUTBOUND_TARGET},
        peers::{Slots, Source},
    },
    primitives::unix_now,
    wire::{PeerAddress, Request, limits::MAX_ADDRESSES},
};

/// Interval between address requests to a peer when we have enough outbound connections.
const CONTENT: Duration = Duration::from_secs(1_800);
/// Added to the quota period, because the peer's period starts slightly later than ours.
const MARGIN: Duration = Duration::from_secs(30);
/// Maximum addresses of our own in a response.
const MAX_OWN: usize = 4;

impl Service {
    /// Requests addresses from outbound peers, after the handshake and then periodically.
    pub(super) fn ask_for_addresses(&mut self, now: Duration) {
        if !self.config.ask_addresses {
            return;
        }
        let pause = if self.peers.outbound() < OUTBOUND_TARGET {
            ADDRESSES_PERIOD + MARGIN
        } else {
            CONTENT
        };
        let mut due = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            if peer.status.is_some() && !peer.inbound() && now >= peer.next_addresses {
                peer.next_addresses = now + pause;
                due.push(*id);
            }
        }
        let most = u32::try_from(MAX_ADDRESSES).unwrap_or(u32::MAX);
        for id in due {
            self.send_request(id, Request::Addresses(most), Outgoing::Addresses);
        }
    }

    /// Builds an addresses response from our own addresses and the address book, limited to the
    /// scope of the peer's IP.
    pub(super) fn addresses_for(&self, id: PeerId, most: u32) -> Vec<PeerAddress> {
        let ip = self.peers.get(&id).and_then(|peer| ip_of(peer.address()?));
        let Some(ip) = ip else { return Vec::new() };
        let most = usize::try_from(most).map_or(MAX_ADDRESSES, |most| most.min(MAX_ADDRESSES));
        let local = *self.swarm.local_peer_id();
        let own = advertisable(ip, self.own_addresses.external()).into_iter();
        let own = own.take(MAX_OWN);
        let own = own.map(|address| (local, address.clone(), unix_now()));
        let known = self
            .book
            .address_book()
            .sample_for(self.chance.addresses, most, ip, &id);
        own.chain(known)
            .take(most)
            .map(|(peer, address, last_seen)| PeerAddress {
                peer: peer.to_bytes(),
                address: address.to_vec(),
                last_seen,
            })
            .collect()
    }

    /// Adds the addresses from a peer's response to the address book.
    pub(super) fn on_addresses(&mut self, id: PeerId, list: &[PeerAddress]) {
        let source = self.peers.get(&id).and_then(|peer| ip_of(peer.address()?));
        let Some(source) = source else { return };
        let (unix, local) = (unix_now(), *self.swarm.local_peer_id());
        let mut news = 0;
        for one in list {
            let peer = PeerId::from_bytes(&one.peer).ok();
            let address = Multiaddr::try_from(one.address.clone()).ok();
            // Skip entries that do not parse; they may use a newer format.
            let (Some(peer), Some(address)) = (peer, address) else {
                continue;
            };
            if peer == local || self.swarm.behaviour().gate.is_blocked(&peer) {
                continue;
            }
            let table = self.book.address_book_mut();
            news += usize::from(table.add_advertised(peer, &address, one.last_seen, unix, source));
        }
        tracing::debug!(peer = %id, told = list.len(), news, "addresses");
    }

    /// Tops up the dialer with new addresses from the address book.
    pub(super) fn find_candidates(&mut self, now: Duration, places: Slots) {
        let tip = self.chain.reader().tip().hash;
        let spacing = self.chain.reader().spec().target_spacing;
        self.dialer.update_extra_outbound(now, tip, spacing, places);
        let wants = self.dialer.wants(now, self.peers.outbound());
        if wants == 0 {
            return;
        }
        let gate = &self.swarm.behaviour().gate;
        let skip = |peer: &PeerId| {
            self.peers.contains(peer) || self.dialer.knows(peer) || gate.is_blocked(peer)
        };
        // Vary the sample over time, so that rejected candidates do not keep recurring.
        let salt = self.chance.addresses.wrapping_add(now);
        let table = self.book.address_book();
        let candidates = table.candidates(unix_now(), salt, wants, skip);
        for (peer, addresses) in candidates {
            for address in addresses {
                self.dialer.learn(Source::Advertised, peer, address, now);
            }
        }
    }

    /// Records a peer's listen addresses, and the address at which it observes us.
    pub(super) fn learn_from_identify(&mut self, id: PeerId, info: &identify::Info) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else {
            return;
        };
        let Some(seen) = peer.address().cloned() else {
            return;
        };
        let listens = reachable(&seen, &info.listen_addrs);
        peer.listens = listens.first().cloned();
        peer.kademlia = info
            .protocols
            .contains(&kademlia_protocol_id(&self.network.chain_id));
        let called = !peer.is_outbound_or_local();
        for address in listens {
            self.book
                .address_book_mut()
                .identified(id, &address, unix_now());
            self.dialer.identified(id, address, now, called);
        }
        let ours = strip_peer_id(&info.observed_addr);
        if let Some(witness) = ip_of(&seen)
            && let Some(Confirmed { evicted }) = self.own_addresses.seen(&ours, witness)
        {
            if self.log_limiter.allows(now) {
                tracing::info!(address = %ours, "external address confirmed by several peers");
            }
            if let Some(outdated) = evicted {
                self.swarm.remove_external_address(&outdated);
            }
            self.swarm.add_external_address(ours);
        }
    }
}
