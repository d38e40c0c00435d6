//! Outbound connections: dials due targets, resolves DNS names, and handles mDNS and dial errors.
//!
//! A target is a peer, an address or a DNS name that we want to connect to. The `Dialer` decides
//! when each target is due. This file carries out the dials, and reports their results back to it.

use std::collections::HashMap;
use std::hash::RandomState;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use libp2p::core::ConnectedPoint;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, DialError};
use libp2p::{Multiaddr, PeerId, mdns};
use quarry_core::os::pod::is_pod;
use quarry_core::util::log;

use super::Discovery;
use crate::AddedPeer;
use crate::context::Context;
use crate::discovery::{
    MdnsIpv4, NetGroup, Route, has_same_ip_version, ip_of, is_container, is_from_lan, is_quic,
    socket_address, socket_text, strip_peer_id,
};
use crate::handle::RemoveTarget;
use crate::limits::MAX_MDNS_PEERS;
use crate::peers::{Dialer, Peer, Source, TargetId, select_surplus};
use crate::task_result::TaskResult;
use crate::transport::{is_handshake_aborted, why_unreachable};

/// Minimum age of a surplus outbound connection before it is closed, so that a peer from across a
/// partition has time to share its chain.
const MIN_SURPLUS_AGE: Duration = Duration::from_secs(60);

/// A dial in flight.
#[derive(Debug)]
struct Dial {
    target: TargetId,
    /// The TCP fallback to dial if this attempt fails at the transport level.
    fallback: Option<DialOpts>,
}

/// Owns the dial schedule and the dials in flight.
pub(crate) struct DialManager {
    pub(crate) dialer: Dialer,
    dials: HashMap<ConnectionId, Dial>,
    /// The unreachable target that [`Context::last_failure`] describes.
    reported_target: Option<TargetId>,
    /// Random per process, so that an attacker cannot predict which surplus peer we disconnect.
    salt: RandomState,
}

impl DialManager {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer, dials: HashMap::new(), reported_target: None, salt: RandomState::new() }
    }

    /// Dials all due targets. Does nothing while networking is disabled, so that no peer
    /// accumulates failures.
    pub(crate) fn dial_due(&mut self, ctx: &mut Context, discovery: &mut Discovery) {
        if ctx.swarm.behaviour().gate.is_closed() {
            return;
        }
        let now = ctx.now();
        if !ctx.is_restricted() {
            discovery.find_candidates(ctx, &mut self.dialer, now);
            self.evict_surplus(ctx, now);
        }
        let outbound = ctx.peers.outbound_count();
        let groups = ctx.peers.outbound_groups();
        let due = self.dialer.take_due(now, outbound, &groups, |peer| ctx.peers.contains(peer));
        for (target, route) in due {
            match route {
                Route::Addresses { addresses, peer } => {
                    self.dial(ctx, discovery, target, addresses, peer)
                }
                Route::Name { host, port, .. } => {
                    ctx.tasks.spawn(async move {
                        let addresses = tokio::net::lookup_host((host.as_str(), port)).await;
                        TaskResult::Resolved { target, addresses: addresses.map(Iterator::collect) }
                    });
                }
            }
        }
    }

    /// Closes one surplus outbound connection, sparing manual peers and young connections.
    fn evict_surplus(&mut self, ctx: &mut Context, now: Duration) {
        let Some(limit) = self.dialer.outbound_limit(now) else {
            return;
        };
        let may_evict = |peer: &Peer| {
            let since = peer.since().unwrap_or(now);
            !peer.is_inbound() && !peer.is_manual && now >= since + MIN_SURPLUS_AGE
        };
        let outbound: Vec<_> = ctx
            .peers
            .iter()
            .filter(|(_, peer)| may_evict(peer))
            .filter_map(|(id, peer)| Some((*id, NetGroup::of_address(peer.address()?)?)))
            .collect();
        if let Some(id) = select_surplus(limit, &self.salt, &outbound) {
            ctx.evict(id);
        }
    }

    /// Dials a target. With a known peer ID, tries its QUIC addresses and then its TCP addresses;
    /// otherwise dials each address separately.
    fn dial(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: TargetId,
        mut addresses: Vec<Multiaddr>,
        peer: Option<PeerId>,
    ) {
        // Take out our own listen addresses. libp2p would skip them silently, and then report only
        // that the peer has no addresses.
        let own_listeners: Vec<_> =
            addresses.extract_if(.., |address| is_own_listener(ctx, address)).collect();
        // If nothing is left, end the attempt before dropping our own addresses. The warning about
        // them is logged only for a target without an attempt in flight.
        if addresses.is_empty() {
            self.dial_failed(ctx, discovery, target, peer);
        }
        for address in &own_listeners {
            self.drop_own_address(target, address);
        }
        if addresses.is_empty() {
            return;
        }

        self.retain_permitted(ctx, target, &mut addresses);
        if addresses.is_empty() {
            self.dial_failed(ctx, discovery, target, peer);
            self.log_failure(ctx, target, "its address is banned, or needs --quic");
            return;
        }
        match peer {
            Some(peer) => self.dial_peer(ctx, discovery, target, peer, addresses),
            None => self.dial_each_address(ctx, discovery, target, addresses),
        }
    }

    /// Removes the addresses at which `target` must not be dialed.
    fn retain_permitted(&self, ctx: &Context, target: TargetId, addresses: &mut Vec<Multiaddr>) {
        let source = self.dialer.source(target);
        if !matches!(source, Some(Source::Allowed | Source::Manual)) {
            let gate = &ctx.swarm.behaviour().gate;
            addresses.retain(|address| !ip_of(address).is_some_and(|ip| gate.is_ip_blocked(ip)));
        }
        // Skip discovered addresses in container networks. Docker reuses the addresses of a deleted
        // network, so they may now belong to unrelated nodes.
        if matches!(source, Some(Source::Known | Source::Advertised | Source::Mdns)) {
            addresses.retain(|address| !is_container(address));
        }
        if !ctx.config.quic {
            addresses.retain(|address| !is_quic(address));
        }
    }

    /// Dials `peer` at its QUIC addresses, with its TCP addresses as the fallback.
    fn dial_peer(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: TargetId,
        peer: PeerId,
        addresses: Vec<Multiaddr>,
    ) {
        // A pending dial to an outdated address must not delay an allowed peer.
        let condition = if self.dialer.source(target) == Some(Source::Allowed) {
            PeerCondition::Disconnected
        } else {
            PeerCondition::DisconnectedAndNotDialing
        };
        self.dialer.set_attempts(target, 1);

        let (quic_addresses, tcp_addresses): (Vec<_>, Vec<_>) =
            addresses.into_iter().partition(is_quic);
        let mut options = [quic_addresses, tcp_addresses]
            .into_iter()
            .filter(|addresses| !addresses.is_empty())
            .map(|addresses| dial_options(peer, addresses, condition));
        if let Some(preferred) = options.next() {
            let dial = Dial { target, fallback: options.next() };
            self.start_dial(ctx, discovery, preferred, dial);
        }
    }

    /// Dials all `addresses` at once, without expecting a peer ID. As in `dial_options`, only QUIC
    /// dials from the listen port.
    fn dial_each_address(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: TargetId,
        addresses: Vec<Multiaddr>,
    ) {
        self.dialer.set_attempts(target, addresses.len());
        for address in addresses {
            let reuses_port = is_quic(&address);
            let options = DialOpts::unknown_peer_id().address(address);
            let options = if reuses_port { options } else { options.allocate_new_port() };
            self.start_dial(ctx, discovery, options.build(), Dial { target, fallback: None });
        }
    }

    fn start_dial(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        options: DialOpts,
        dial: Dial,
    ) {
        let id = options.connection_id();
        let peer = options.get_peer_id();
        let target = dial.target;
        self.dials.insert(id, dial);
        if let Err(error) = ctx.swarm.dial(options) {
            log::debug!(%error, "cannot dial");
            self.dials.remove(&id);
            let blamed = peer.filter(|_| is_remote_failure(&error));
            self.dial_failed(ctx, discovery, target, blamed);
        }
    }

    /// Records a failed dial. If `peer` is given, the address book records it too, so that the same
    /// peer is not proposed again immediately.
    fn dial_failed(
        &mut self,
        ctx: &Context,
        discovery: &mut Discovery,
        target: TargetId,
        peer: Option<PeerId>,
    ) {
        let now = ctx.now();
        self.dialer.on_dial_failed(now, target);
        if let Some(peer) = peer {
            let connected: Vec<_> = ctx.swarm.connected_peers().copied().collect();
            discovery.finder(&mut self.dialer, now).on_dial_failed(&peer, &connected);
        }
    }

    /// Stops dialing one of our own listen addresses.
    fn drop_own_address(&mut self, target: TargetId, address: &Multiaddr) {
        let name = self.dialer.failure_to_report(target);
        self.dialer.remove_own_address(target, address);
        let is_target_removed = self.dialer.route(target).is_none();
        if is_target_removed && let Some(name) = name {
            self.dialer.has_dropped_self = true;
            log::warn!("peer {name} is this node's own address; ignoring it");
        }
    }

    /// Records why a configured peer is unreachable, and logs it unless that was done recently.
    fn log_failure(&mut self, ctx: &mut Context, target: TargetId, reason: &str) {
        let now = ctx.now();
        if let Some(name) = self.dialer.failure_to_report(target) {
            ctx.last_failure = Some(format!("peer {name} cannot be reached ({reason})"));
            self.reported_target = Some(target);
        }
        if let Some(name) = self.dialer.failure_to_log(now, target) {
            log::warn!("peer {name} cannot be reached ({reason}); will retry");
        }
    }

    /// Records an established connection. Returns whether the peer is a manual peer.
    pub(crate) fn on_connected(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        id: PeerId,
        connection: ConnectionId,
        endpoint: &ConnectedPoint,
    ) -> bool {
        let now = ctx.now();
        let address = strip_peer_id(endpoint.get_remote_address());
        let mut is_manual = self.dialer.leads_to(Source::Manual, &id);
        if let Some(Dial { target, .. }) = self.dials.remove(&connection) {
            if self.reported_target == Some(target) {
                self.reported_target = None;
                ctx.last_failure = None;
            }
            self.dialer.record_service_peer(target, &address, id);
            self.dialer.on_connected(now, target, id);
            is_manual |= self.dialer.source(target) == Some(Source::Manual);
        }
        if !endpoint.is_listener() {
            discovery.finder(&mut self.dialer, now).on_dial_succeeded(id, address);
        }
        is_manual
    }

    /// Dials the addresses to which the DNS name of `target` has resolved.
    pub(crate) fn on_resolved(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: TargetId,
        result: io::Result<Vec<SocketAddr>>,
    ) {
        // Skip a target removed during the lookup. An expected peer ID applies to all its
        // addresses.
        let Some(peer) = self.dialer.route(target).map(Route::peer) else {
            return;
        };
        let mut addresses: Vec<Multiaddr> = match result {
            Ok(addresses) => addresses.into_iter().map(socket_address).collect(),
            Err(error) => {
                log::debug!(%error, "DNS lookup failed");
                // In Kubernetes, a Service has no DNS record until one of its pods is ready, so
                // there may be no peer to wait for. Elsewhere, the name is mistyped or DNS is down,
                // and the peer is still expected.
                if is_pod() {
                    self.dialer.on_lookup_failed(target);
                }
                self.dial_failed(ctx, discovery, target, peer);
                self.log_failure(ctx, target, &error.to_string());
                return;
            }
        };

        addresses.sort();
        addresses.dedup();
        addresses.retain(|address| !is_own_listener(ctx, address));
        // Skip addresses that have led back to us, unless there are no others: a load balancer may
        // route elsewhere next time.
        let leads_to_us = |address: &Multiaddr| discovery.own_addresses.is_self(address);
        if !addresses.iter().all(leads_to_us) {
            addresses.retain(|address| !leads_to_us(address));
        }
        if addresses.is_empty()
            && let Some(route) = self.dialer.route(target)
            && !self.dialer.is_self(target)
        {
            log::info!("peer {route} resolves only to this node; waiting for other addresses");
            ctx.last_failure = None;
        }

        let is_connected = |peer: &PeerId| ctx.peers.contains(peer);
        let addresses = self.dialer.on_resolved(ctx.now(), target, addresses, is_connected);
        if !addresses.is_empty() {
            self.dial(ctx, discovery, target, addresses, peer);
        }
    }

    /// Handles a failed dial: tries its TCP fallback if it has one, and otherwise records the
    /// failure. If another peer ID was found at the address, this also corrects our records.
    pub(crate) fn on_dial_error(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        connection: ConnectionId,
        peer: Option<PeerId>,
        error: DialError,
    ) {
        let now = ctx.now();
        log::debug!(?peer, %error, "dial failed");
        let target = match self.dials.remove(&connection) {
            Some(Dial { target, fallback: Some(fallback) })
                if matches!(error, DialError::Transport(_)) =>
            {
                self.start_dial(ctx, discovery, fallback, Dial { target, fallback: None });
                return;
            }
            dial => dial.map(|dial| dial.target),
        };
        if let Some(target) = target {
            self.on_target_error(ctx, discovery, target, peer, &error);
        }

        match error {
            DialError::WrongPeerId { obtained, address } => {
                let address = strip_peer_id(&address);
                if let Some(expected) = peer {
                    self.dialer.forget_address(&expected, &address);
                    discovery.store.address_book_mut().forget(&expected, &address);
                }
                self.dialer.add_address(Source::Known, obtained, address, now);
            }
            DialError::LocalPeerId { address } => {
                self.on_own_id_reached(ctx, discovery, target, peer, &strip_peer_id(&address));
            }
            DialError::NoAddresses
            | DialError::DialPeerConditionFalse(_)
            | DialError::Aborted
            | DialError::Denied { .. }
            | DialError::Transport(_) => {}
        }
    }

    /// Records and reports that an attempt to dial `target` has failed.
    fn on_target_error(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: TargetId,
        peer: Option<PeerId>,
        error: &DialError,
    ) {
        let blamed = peer.filter(|_| is_remote_failure(error));
        self.dial_failed(ctx, discovery, target, blamed);

        let may_be_busy = is_handshake_aborted(error) && !self.dialer.keeps_failing(target);
        if !may_be_busy && let Some(reason) = why_unreachable(error) {
            self.log_failure(ctx, target, &reason);
            if let Some(peer) = peer {
                record_lan_failure(ctx, peer, error, &reason);
            }
        }

        // A manual target's peer ID may only be known now. Exempt it from bans for the next dial.
        if matches!(error, DialError::Denied { .. })
            && self.dialer.source(target) == Some(Source::Manual)
            && let Some(peer) = peer
        {
            ctx.swarm.behaviour_mut().gate.add_manual(&peer);
        }
    }

    /// Handles a dial that has found our own peer ID at `address`. Either the address is ours, or
    /// another node uses our identity key.
    fn on_own_id_reached(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: Option<TargetId>,
        expected: Option<PeerId>,
        address: &Multiaddr,
    ) {
        let is_external = discovery.own_addresses.external().any(|external| external == address);
        let is_ours = is_external || is_own_listener(ctx, address);
        match target {
            Some(target) if is_ours => self.drop_own_address(target, address),
            Some(target) => self.dialer.remove_own_address(target, address),
            None => {}
        }
        if let Some(expected) = expected {
            self.dialer.forget_address(&expected, address);
        }

        // Warn only once per address, since DNS names that resolve to it are redialed.
        let is_first_time = discovery.own_addresses.record_self_dial(address);
        if is_first_time && !is_ours {
            let key = ctx.config.identity_file.display();
            log::warn!(
                "the node at {address} has our own peer ID; unless it is this node, stop one of \
                 them, delete its node.key (here {key}) and restart it"
            );
            ctx.last_failure = Some(format!("the node at {address} has our node.key"));
        }
    }

    /// Dials the foreign addresses at which mDNS saw our peer ID. If a node with our identity is
    /// there, [`Self::on_dial_error`] logs a warning.
    pub(crate) fn on_own_id_announced(
        &mut self,
        ctx: &Context,
        discovery: &Discovery,
        addresses: &[Multiaddr],
    ) {
        let now = ctx.now();
        for address in addresses.iter().map(strip_peer_id).filter(is_from_lan) {
            // Every node listens on TCP, and one warning per address is enough.
            let is_ours = ctx.swarm.listeners().any(|listener| *listener == address);
            if is_ours || is_quic(&address) || discovery.own_addresses.is_self(&address) {
                continue;
            }
            self.dialer.add(Source::OneShot, Route::for_address(address), now);
        }
    }

    /// Makes the peers that mDNS has discovered into dial targets.
    pub(crate) fn on_mdns(&mut self, ctx: &Context, discovery: &Discovery, event: mdns::Event) {
        // Expiry affects neither connections nor targets; failing targets back off on their own.
        let mdns::Event::Discovered(discovered) = event else {
            return;
        };
        let now = ctx.now();
        let local_id = *ctx.swarm.local_peer_id();
        for (peer, address) in discovered {
            if peer == local_id {
                self.on_own_id_announced(ctx, discovery, &[address]);
                continue;
            }
            let address = strip_peer_id(&address);
            if ctx.swarm.behaviour().gate.is_blocked(&peer) || !is_from_lan(&address) {
                continue;
            }
            log::debug!(%peer, %address, "found by mDNS");
            let when = Dialer::mdns_dial_time(now, &local_id, &peer);
            self.dialer.add_address(Source::Mdns, peer, address, when);
        }
    }

    /// Adds a manual or one-shot target, overriding any ban on its peer ID.
    pub(crate) fn add_target(&mut self, ctx: &mut Context, source: Source, route: Route) {
        let now = ctx.now();
        if let Some(peer) = route.peer() {
            let behaviour = ctx.swarm.behaviour_mut();
            if source == Source::Manual {
                behaviour.gate.add_manual(&peer);
                // The peer may already be connected.
                if let Some(peer) = ctx.peers.get_mut(&peer) {
                    peer.is_manual = true;
                }
            } else {
                behaviour.gate.unblock_peer(&peer);
            }
        }
        if self.dialer.add(source, route, now).is_none() {
            log::warn!("cannot add the peer: too many dial targets");
        }
    }

    /// Removes a manual peer and disconnects it. Returns whether it was found.
    pub(crate) fn remove(&mut self, ctx: &mut Context, target: RemoveTarget) -> bool {
        let peers = match target {
            RemoveTarget::Route(route) => self.dialer.remove_manual(&route),
            RemoveTarget::Peer(id) => {
                id.parse().ok().filter(|id| ctx.peers.contains(id)).map(|id| vec![id])
            }
        };
        let Some(peers) = peers else {
            return false;
        };
        for peer in peers {
            ctx.swarm.behaviour_mut().gate.remove_manual(&peer);
            ctx.disconnect(peer);
        }
        true
    }

    /// Lists the manual peers, each with its current connections.
    pub(crate) fn manual_peers(&self, ctx: &Context) -> Vec<AddedPeer> {
        let mut added_peers = Vec::new();
        for (route, peers) in self.dialer.manual_targets() {
            let connections = peers
                .iter()
                .filter_map(|id| ctx.peers.get(id))
                .flat_map(|peer| &peer.connections)
                .map(|connection| (connection.address.to_string(), connection.inbound))
                .collect();
            added_peers.push(AddedPeer { address: route.to_string(), connections });
        }
        added_peers
    }
}

/// The options for dialing `peer` at `addresses`, which all use the same transport.
///
/// TCP dials use a new port. From the listen port, two nodes that dial each other at once would get
/// a single connection with two Noise initiators, and a quick redial would find its port pair in
/// use.
fn dial_options(peer: PeerId, addresses: Vec<Multiaddr>, condition: PeerCondition) -> DialOpts {
    let reuses_port = addresses.iter().any(is_quic);
    let options = DialOpts::peer_id(peer).condition(condition).addresses(addresses);
    if reuses_port { options.build() } else { options.allocate_new_port().build() }
}

/// Records why `peer` cannot be reached, if mDNS lists it.
fn record_lan_failure(ctx: &mut Context, peer: PeerId, error: &DialError, reason: &str) {
    if let DialError::Transport(attempts) = error
        && let Some((address, _)) = attempts.first()
        && let Some(location) = socket_text(address)
        && ctx.swarm.behaviour().is_on_lan(&peer)
    {
        let failure =
            format!("mDNS has found a node at {location}, but it cannot be reached ({reason})");
        ctx.lan_failure = Some((peer, failure));
    }
}

/// Disables mDNS if it is flooded, because libp2p stores every record and scans them linearly.
pub(crate) fn check_mdns_flood(ctx: &mut Context) {
    let mdns = &mut ctx.swarm.behaviour_mut().mdns;
    let record_count = mdns.as_ref().map_or(0, MdnsIpv4::record_count);
    if record_count > MAX_MDNS_PEERS {
        *mdns = Toggle::from(None);
        log::warn!(
            known = record_count,
            "mDNS reported too many nodes; LAN discovery is disabled until this node restarts"
        );
    }
}

/// Whether a dial error is attributable to the remote peer.
fn is_remote_failure(error: &DialError) -> bool {
    match error {
        DialError::Transport(_)
        | DialError::NoAddresses
        | DialError::WrongPeerId { .. }
        | DialError::LocalPeerId { .. } => true,
        // Local causes: already connected or dialing, denied by the gate, or aborted.
        DialError::DialPeerConditionFalse(_) | DialError::Denied { .. } | DialError::Aborted => {
            false
        }
    }
}

/// Whether `address` certainly leads to this node.
fn is_own_listener(ctx: &Context, address: &Multiaddr) -> bool {
    // A wildcard listener also accepts connections to all of 127.0.0.0/8, and to 0.0.0.0.
    let has_wildcard = ctx.config.listen.iter().any(|listen| listen.ip().is_unspecified());
    let is_this_host = ip_of(address).is_some_and(|ip| ip.is_loopback() || ip.is_unspecified());
    let may_be_alias = has_wildcard && is_this_host;
    let differs_only_in_ip = |listener: &Multiaddr| {
        has_same_ip_version(listener, address) && listener.iter().skip(1).eq(address.iter().skip(1))
    };
    ctx.swarm
        .listeners()
        .any(|listener| listener == address || (may_be_alias && differs_only_in_ip(listener)))
}

#[cfg(test)]
mod tests {
    use libp2p::swarm::ConnectionDenied;

    use super::*;

    #[test]
    fn local_dial_errors_are_not_attributed_to_the_peer() {
        let cause = ConnectionDenied::new(io::Error::other("no free slot"));
        let condition = PeerCondition::DisconnectedAndNotDialing;
        assert!(!is_remote_failure(&DialError::Denied { cause }));
        assert!(!is_remote_failure(&DialError::DialPeerConditionFalse(condition)));
        assert!(!is_remote_failure(&DialError::Aborted));
        assert!(is_remote_failure(&DialError::NoAddresses));
        assert!(is_remote_failure(&DialError::Transport(Vec::new())));
    }
}
