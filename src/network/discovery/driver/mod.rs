//! Address discovery: address exchange, identify and Kademlia, and saving the peers file.

pub(crate) mod dialing;
pub(crate) mod peers_file;
mod port_mapping;
pub(crate) mod spec_fetch;

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use itertools::Itertools;
use libp2p::{Multiaddr, PeerId, identify};
pub(crate) use port_mapping::PortMapping;
use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::primitives::unix_now;
use quarry_core::util::{log, millis};

use crate::KnownPeer;
use crate::context::{Context, Outgoing};
use crate::discovery::{
    Confirmed, DiscoveredPeer, OwnAddresses, Scope, advertisable, ip_of, kademlia_protocol_id,
    reachable, strip_peer_id, with_listen_port,
};
use crate::limits::{ADDRESS_LOG, OUTBOUND_TARGET};
use crate::peers::{Dialer, Peer, PeerFinder, wants_addresses};
use crate::task_result::TaskResult;
use crate::wire::limits::MAX_ADDRESSES;
use crate::wire::{PeerAddress, Request};
use peers_file::PeerStore;

/// Pause after a rate-limited address request. The peer's quota is unknown, so the pause is long.
const RATE_LIMITED_PAUSE: Duration = Duration::from_secs(300);
/// Maximum addresses of our own in a response.
const MAX_OWN_ADDRESSES: usize = 4;
/// Interval between Kademlia random walks while we need more outbound peers.
const WALK_INTERVAL_SEEKING: Duration = Duration::from_secs(15);
/// Interval between Kademlia random walks while we have enough outbound peers.
const WALK_INTERVAL_IDLE: Duration = Duration::from_secs(600);

/// Owns the address book and our own addresses, and keeps both up to date.
pub(crate) struct Discovery {
    pub(crate) store: PeerStore,
    pub(crate) own_addresses: OwnAddresses,
    /// Random per process, so that an attacker cannot predict which addresses we dial or share.
    salt: u64,
    /// When the next Kademlia random walk is due.
    next_walk: Duration,
    /// Whether the peers file must be written at the next tick.
    pub(crate) is_save_due: bool,
    /// Whether the peers file is being written. Two concurrent writers would corrupt it.
    pub(crate) is_saving: bool,
}

impl Discovery {
    pub(crate) fn new(store: PeerStore, external: Vec<Multiaddr>, salt: u64) -> Self {
        Self {
            is_save_due: false,
            is_saving: false,
            store,
            own_addresses: OwnAddresses::new(external),
            salt,
            next_walk: Duration::ZERO,
        }
    }

    /// Borrows the address book together with `dialer`, to record one event in both.
    pub(crate) fn finder<'a>(
        &'a mut self,
        dialer: &'a mut Dialer,
        now: Duration,
    ) -> PeerFinder<'a> {
        PeerFinder { book: self.store.address_book_mut(), dialer, now, unix_time: unix_now() }
    }

    /// Builds an addresses response from our own addresses and the address book, limited to the
    /// scope of the peer's IP.
    pub(crate) fn addresses_for(&self, ctx: &Context, id: PeerId, max: u32) -> Vec<PeerAddress> {
        let Some(ip) = ctx.peers.get(&id).and_then(Peer::ip) else {
            return Vec::new();
        };
        let max = usize::try_from(max).map_or(MAX_ADDRESSES, |max| max.min(MAX_ADDRESSES));
        let local_id = *ctx.swarm.local_peer_id();
        let our_addresses = advertisable(ip, self.own_addresses.external())
            .into_iter()
            .take(MAX_OWN_ADDRESSES)
            .map(|address| (local_id, address.clone(), unix_now()));
        let sample = self.store.address_book().sample_for(self.salt, max, ip, &id);
        our_addresses
            .chain(sample)
            .take(max)
            .map(|(peer, address, last_seen)| PeerAddress {
                peer: peer.to_bytes(),
                address: address.to_vec(),
                last_seen,
            })
            .collect()
    }

    /// Adds the addresses from a peer's response to the address book.
    pub(crate) fn on_addresses(
        &mut self,
        ctx: &mut Context,
        dialer: &mut Dialer,
        id: PeerId,
        entries: &[PeerAddress],
    ) {
        let Some(peer) = ctx.peers.get_mut(&id) else {
            return;
        };
        peer.addresses_received += entries.len() as u64;
        let Some(source) = peer.ip() else {
            return;
        };

        // Skip entries that do not parse; they may use a newer format.
        let addresses = entries.iter().filter_map(|entry| {
            let peer = PeerId::from_bytes(&entry.peer).ok().filter(|peer| may_dial(ctx, peer))?;
            let address = Multiaddr::try_from(entry.address.clone()).ok()?;
            Some((peer, address, entry.last_seen))
        });
        let finder = self.finder(dialer, ctx.now());
        let added = finder.on_advertised(source, addresses, |peer| ctx.peers.contains(peer));
        log::debug!(peer = %id, "told" = entries.len(), news = added, "addresses");
    }

    /// Tops up the dialer with new addresses from the address book.
    pub(crate) fn find_candidates(&mut self, ctx: &Context, dialer: &mut Dialer, now: Duration) {
        let tip = ctx.chain.reader().tip().hash;
        let spacing = ctx.chain.reader().spec().target_spacing;
        dialer.update_extra_outbound(now, tip, spacing);
        let skip = |peer: &PeerId| ctx.peers.contains(peer) || !may_dial(ctx, peer);
        // Vary the sample over time, so that rejected candidates do not keep recurring.
        let salt = self.salt.wrapping_add(millis(now));
        self.finder(dialer, now).top_up(ctx.peers.outbound_count(), salt, skip);
    }

    /// Records a peer's listen addresses, and the address at which it observes us.
    pub(crate) fn on_identify(
        &mut self,
        ctx: &mut Context,
        dialer: &mut Dialer,
        id: PeerId,
        info: &identify::Info,
    ) {
        let now = ctx.now();
        let Some(peer) = ctx.peers.get_mut(&id) else {
            return;
        };
        let Some(remote) = peer.address().cloned() else {
            return;
        };
        let listen_addresses = reachable(&remote, &info.listen_addrs);
        peer.listen_address = listen_addresses.first().cloned();
        peer.supports_kademlia =
            info.protocols.contains(&kademlia_protocol_id(&ctx.network.chain_id));
        let is_inbound = peer.is_inbound();
        let is_unsolicited = !peer.is_outbound_or_local();
        for address in listen_addresses {
            self.finder(dialer, now).on_identified(id, address, is_unsolicited);
        }

        let observed = strip_peer_id(&info.observed_addr);
        // An inbound peer has dialed our listen port. An outbound peer sees only the temporary port
        // from which we dialed.
        let our_address = if is_inbound {
            Some(observed)
        } else {
            with_listen_port(&observed, ctx.swarm.listeners())
        };
        if let Some(address) = our_address
            && let Some(witness) = ip_of(&remote)
        {
            self.on_observed_address(ctx, address, witness);
        }
    }

    /// Records that the peer at `witness` sees us at `address`, and advertises the address once
    /// enough peers agree.
    fn on_observed_address(&mut self, ctx: &mut Context, address: Multiaddr, witness: IpAddr) {
        let Some(Confirmed { evicted }) = self.own_addresses.record_observed(&address, witness)
        else {
            return;
        };
        if ctx.may_log(ADDRESS_LOG) {
            log::info!(%address, "external address confirmed by several peers");
        }
        if let Some(outdated) = evicted {
            ctx.swarm.remove_external_address(&outdated);
        }
        ctx.swarm.add_external_address(address);
    }

    /// Syncs the Kademlia routing table with the connected peers, and starts a random walk when
    /// due.
    pub(crate) fn kademlia_tick(&mut self, ctx: &mut Context, now: Duration) {
        let members = kademlia_members(ctx);
        let is_seeking = ctx.peers.outbound_count() < OUTBOUND_TARGET;
        let Some(kademlia) = ctx.swarm.behaviour_mut().kademlia.as_mut() else {
            return;
        };
        let has_new_member = kademlia.set_members(members);
        let is_due = now >= self.next_walk || (is_seeking && has_new_member);
        if is_due && kademlia.has_members() {
            kademlia.walk();
            let interval = if is_seeking { WALK_INTERVAL_SEEKING } else { WALK_INTERVAL_IDLE };
            self.next_walk = now + interval;
        }
    }

    /// Adds a peer discovered by Kademlia to the address book, from which the dialer may pick it.
    pub(crate) fn on_kademlia_peer(
        &mut self,
        ctx: &Context,
        dialer: &mut Dialer,
        discovered: DiscoveredPeer,
    ) {
        let peer = discovered.peer;
        if !may_dial(ctx, &peer) {
            return;
        }
        let Some(source) = widest_peer_ip(ctx) else {
            return;
        };
        let addresses =
            discovered.addresses.iter().map(|address| (peer, strip_peer_id(address), unix_now()));
        let finder = self.finder(dialer, ctx.now());
        let added = finder.on_advertised(source, addresses, |peer| ctx.peers.contains(peer));
        if added > 0 {
            log::debug!(%peer, "found by Kademlia");
        }
    }

    /// Lists the address book in random order.
    pub(crate) fn known_peers(&self, ctx: &Context) -> Vec<KnownPeer> {
        // Use a different order on each call.
        let salt = self.salt.wrapping_add(millis(ctx.now()));
        self.store
            .address_book()
            .all(salt)
            .into_iter()
            .map(|(peer, address, last_seen)| KnownPeer {
                peer_id: peer.to_string(),
                address: address.to_string(),
                last_seen,
            })
            .collect()
    }

    /// Starts writing the peers file, if that is due and no write is in progress.
    ///
    /// A write also becomes due when the node gets its first peer. The commands `send` and `reset`
    /// read from the file whether this network has other nodes, and must know that even after a
    /// crash.
    pub(crate) fn save_if_due(&mut self, ctx: &mut Context) {
        if !self.store.has_had_peers && ctx.peers.has_ready_peers() {
            self.store.record_peer();
            self.is_save_due = true;
        }
        if self.is_save_due && !self.is_saving {
            self.save(ctx);
        }
    }

    /// Updates the address book and the anchors from the connected peers, and writes the peers file
    /// in the background if it has changed. No earlier write may still be running.
    pub(crate) fn save(&mut self, ctx: &mut Context) {
        self.is_save_due = false;
        self.store.renew(&ctx.peers, unix_now());
        // A node without peers may be offline itself, so it keeps its old addresses.
        if ctx.peers.has_ready_peers() {
            self.store.address_book_mut().expire(unix_now());
        }
        self.store.set_anchors(anchor_candidates(ctx));

        if let Some((path, content)) = self.store.take_changes() {
            self.is_saving = true;
            ctx.tasks.spawn_blocking(move || {
                TaskResult::PeersFileSaved(write_atomic(&path, &content, Readers::Umask))
            });
        }
    }
}

/// The outbound peers that have completed the handshake, longest connected first. Manual peers are
/// left out, because they are dialed anyway.
fn anchor_candidates(ctx: &Context) -> impl Iterator<Item = PeerId> {
    ctx.peers
        .iter()
        .filter(|(_, peer)| !peer.is_inbound() && !peer.is_manual && peer.status.is_some())
        .sorted_by_key(|(_, peer)| peer.key)
        .map(|(id, _)| *id)
}

/// Whether `peer` is neither this node nor blocked.
fn may_dial(ctx: &Context, peer: &PeerId) -> bool {
    peer != ctx.swarm.local_peer_id() && !ctx.swarm.behaviour().gate.is_blocked(peer)
}

/// Postpones the next address request to a peer that has rate-limited ours.
pub(crate) fn on_rate_limited(ctx: &mut Context, id: &PeerId) {
    let now = ctx.now();
    if let Some(peer) = ctx.peers.get_mut(id) {
        peer.addresses_at = Some(now + RATE_LIMITED_PAUSE);
    }
}

/// Sends the address requests that are due.
pub(crate) fn request_addresses(ctx: &mut Context, now: Duration) {
    if !ctx.config.ask_addresses {
        return;
    }
    let outbound = ctx.peers.outbound_count();
    let mut due = Vec::new();
    for (id, peer) in ctx.peers.iter_mut() {
        let elapsed = peer
            .addresses_at
            .map_or(Duration::MAX, |requested_at| now.saturating_sub(requested_at));
        if peer.status.is_some() && wants_addresses(outbound, peer.is_inbound(), elapsed) {
            peer.addresses_at = Some(now);
            peer.exchanges_addresses = true;
            due.push(*id);
        }
    }
    let max = u32::try_from(MAX_ADDRESSES).unwrap_or(u32::MAX);
    for id in due {
        ctx.send_request(id, Request::Addresses(max), Outgoing::Addresses);
    }
}

/// The connected peers that support Kademlia, with their listen addresses. Only the widest
/// scope is included, so that private addresses do not leak to a public network.
fn kademlia_members(ctx: &Context) -> HashMap<PeerId, Multiaddr> {
    let scope = widest_peer_ip(ctx).map(Scope::of);
    ctx.peers
        .iter()
        .filter(|(_, peer)| peer.supports_kademlia)
        .filter_map(|(id, peer)| Some((*id, peer.listen_address.as_ref()?)))
        .filter(|(_, address)| ip_of(address).map(Scope::of) == scope)
        .map(|(id, address)| (id, address.clone()))
        .collect()
}

/// The peer IP with the widest scope. It stands in as the source of Kademlia results, whose
/// real source is unknown.
fn widest_peer_ip(ctx: &Context) -> Option<IpAddr> {
    ctx.peers.iter().filter_map(|(_, peer)| peer.ip()).max_by_key(|ip| (Scope::of(*ip), *ip))
}
