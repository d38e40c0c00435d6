//! Address discovery: address exchange, identify and Kademlia, and saving the peers file.

pub(crate) mod dialing;
pub(crate) mod peers_file;
mod port_mapping;
pub(crate) mod spec_fetch;

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId, identify};
pub(crate) use port_mapping::PortMapping;
use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::primitives::unix_now;
use quarry_core::util::log;
use quarry_core::util::millis;

use crate::KnownPeer;
use crate::context::{Context, Outgoing};
use crate::discovery::{
    Confirmed, DiscoveredPeer, OwnAddresses, Scope, advertisable, ip_of, kademlia_protocol_id,
    reachable, strip_peer_id, with_listen_port,
};
use crate::limits::ADDRESS_LOG;
use crate::limits::OUTBOUND_TARGET;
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
/// Interval between Kademlia random walks otherwise.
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
    /// Whether it is being written. Two concurrent writers would corrupt it.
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

    pub(crate) fn finder<'a>(
        &'a mut self,
        dialer: &'a mut Dialer,
        now: Duration,
    ) -> PeerFinder<'a> {
        PeerFinder { book: self.store.address_book_mut(), dialer, now, unix: unix_now() }
    }

    /// Builds an addresses response from our own addresses and the address book, limited to the
    /// scope of the peer's IP.
    pub(crate) fn addresses_for(&self, ctx: &Context, id: PeerId, max: u32) -> Vec<PeerAddress> {
        let ip = ctx.peers.get(&id).and_then(|peer| ip_of(peer.address()?));
        let Some(ip) = ip else { return Vec::new() };
        let max = usize::try_from(max).map_or(MAX_ADDRESSES, |max| max.min(MAX_ADDRESSES));
        let local = *ctx.swarm.local_peer_id();
        let own = advertisable(ip, self.own_addresses.external()).into_iter();
        let own = own.take(MAX_OWN_ADDRESSES);
        let own = own.map(|address| (local, address.clone(), unix_now()));
        let known = self.store.address_book().sample_for(self.salt, max, ip, &id);
        own.chain(known)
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
        list: &[PeerAddress],
    ) {
        if let Some(peer) = ctx.peers.get_mut(&id) {
            peer.addresses_received += list.len() as u64;
        }
        let source = ctx.peers.get(&id).and_then(|peer| ip_of(peer.address()?));
        let Some(source) = source else { return };
        // Skip entries that do not parse; they may use a newer format.
        let parsed = list.iter().filter_map(|one| {
            let peer = PeerId::from_bytes(&one.peer).ok().filter(|peer| may_dial(ctx, peer))?;
            Some((peer, Multiaddr::try_from(one.address.clone()).ok()?, one.last_seen))
        });
        let finder = self.finder(dialer, ctx.now());
        let news = finder.advertised(source, parsed, |peer| ctx.peers.contains(peer));
        log::debug!(peer = %id, "told" = list.len(), news, "addresses");
    }

    /// Tops up the dialer with new addresses from the address book.
    pub(crate) fn find_candidates(&mut self, ctx: &Context, dialer: &mut Dialer, now: Duration) {
        let tip = ctx.chain.reader().tip().hash;
        let spacing = ctx.chain.reader().spec().target_spacing;
        dialer.update_extra_outbound(now, tip, spacing);
        let skip = |peer: &PeerId| ctx.peers.contains(peer) || !may_dial(ctx, peer);
        // Vary the sample over time, so that rejected candidates do not keep recurring.
        let salt = self.salt.wrapping_add(millis(now));
        self.finder(dialer, now).top_up(ctx.peers.outbound(), salt, skip);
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
        let Some(seen) = peer.address().cloned() else {
            return;
        };
        let listens = reachable(&seen, &info.listen_addrs);
        peer.listens = listens.first().cloned();
        peer.kademlia = info.protocols.contains(&kademlia_protocol_id(&ctx.network.chain_id));
        let is_inbound = peer.inbound();
        let unsolicited = !peer.is_outbound_or_local();
        for address in listens {
            self.finder(dialer, now).identified(id, address, unsolicited);
        }
        let observed = strip_peer_id(&info.observed_addr);
        let ours = if is_inbound {
            Some(observed)
        } else {
            with_listen_port(&observed, ctx.swarm.listeners())
        };
        if let Some((ours, witness)) = ours.zip(ip_of(&seen))
            && let Some(Confirmed { evicted }) = self.own_addresses.seen(&ours, witness)
        {
            if ctx.may_log_about("", ADDRESS_LOG) {
                log::info!(address = %ours, "external address confirmed by several peers");
            }
            if let Some(outdated) = evicted {
                ctx.swarm.remove_external_address(&outdated);
            }
            ctx.swarm.add_external_address(ours);
        }
    }

    /// Syncs the Kademlia routing table with the connected peers, and starts a random walk when
    /// due.
    pub(crate) fn kademlia_tick(&mut self, ctx: &mut Context, now: Duration) {
        let members = kademlia_members(ctx);
        let is_seeking = ctx.peers.outbound() < OUTBOUND_TARGET;
        let Some(kademlia) = ctx.swarm.behaviour_mut().kademlia.as_mut() else {
            return;
        };
        let changed = kademlia.set_members(members);
        let is_due = now >= self.next_walk || is_seeking && changed;
        if is_due && kademlia.has_members() {
            kademlia.walk();
            self.next_walk =
                now + if is_seeking { WALK_INTERVAL_SEEKING } else { WALK_INTERVAL_IDLE };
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
        let Some(source) = widest_peer_ip(ctx).filter(|_| may_dial(ctx, &peer)) else {
            return;
        };
        let list = discovered.addresses.iter().map(|at| (peer, strip_peer_id(at), unix_now()));
        let finder = self.finder(dialer, ctx.now());
        if finder.advertised(source, list, |peer| ctx.peers.contains(peer)) > 0 {
            log::debug!(%peer, "found by Kademlia");
        }
    }

    pub(crate) fn known_peers(&self, ctx: &Context) -> Vec<KnownPeer> {
        // Use a different order on each call.
        let salt = self.salt.wrapping_add(millis(ctx.now()));
        let all = self.store.address_book().all(salt).into_iter();
        all.map(|(peer, address, last_seen)| KnownPeer {
            peer_id: peer.to_string(),
            address: address.to_string(),
            last_seen,
        })
        .collect()
    }

    /// Starts a save that is due. One is due as soon as the node has its first peer, because after a
    /// crash too, `send` and `reset` must know that this network has other nodes.
    pub(crate) fn save_if_due(&mut self, ctx: &mut Context) {
        if !self.store.has_had_peers && ctx.peers.counts().0 > 0 {
            self.store.record_peer();
            self.is_save_due = true;
        }
        if self.is_save_due && !self.is_saving {
            self.save(ctx);
        }
    }

    pub(crate) fn save(&mut self, ctx: &mut Context) {
        self.is_save_due = false;
        self.store.renew(&ctx.peers, unix_now());
        if ctx.peers.counts().0 > 0 {
            self.store.address_book_mut().expire(unix_now());
        }
        // Manual peers are dialed anyway and need not be anchors.
        let chosen = |peer: &Peer| !peer.inbound() && !peer.manual && peer.status.is_some();
        let mut outbound: Vec<_> = ctx.peers.iter().filter(|(_, p)| chosen(p)).collect();
        outbound.sort_by_key(|(_, peer)| peer.key);
        self.store.set_anchors(outbound.into_iter().map(|(id, _)| *id));
        if let Some((path, content)) = self.store.take_changes() {
            self.is_saving = true;
            let write = move || write_atomic(&path, &content, Readers::AsUsual);
            ctx.tasks.spawn_blocking(move || TaskResult::PeersFileSaved(write()));
        }
    }
}

fn may_dial(ctx: &Context, peer: &PeerId) -> bool {
    peer != ctx.swarm.local_peer_id() && !ctx.swarm.behaviour().gate.is_blocked(peer)
}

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
    let outbound = ctx.peers.outbound();
    let mut due = Vec::new();
    for (id, peer) in ctx.peers.iter_mut() {
        let elapsed = peer.addresses_at.map_or(Duration::MAX, |at| now.saturating_sub(at));
        if peer.status.is_some() && wants_addresses(outbound, peer.inbound(), elapsed) {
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
    let members = ctx.peers.iter().filter_map(|(id, peer)| {
        let address = peer.listens.as_ref().filter(|_| peer.kademlia)?;
        (ip_of(address).map(Scope::of) == scope).then(|| (*id, address.clone()))
    });
    members.collect()
}

/// The peer IP with the widest scope. It stands in as the source of Kademlia results, whose
/// real source is unknown.
fn widest_peer_ip(ctx: &Context) -> Option<IpAddr> {
    let ip = |peer: &Peer| ip_of(peer.address()?);
    let all = ctx.peers.iter().filter_map(|(_, peer)| ip(peer));
    all.max_by_key(|ip| (Scope::of(*ip), *ip))
}
