//! Outbound connections: dials due targets, resolves DNS names, and handles mDNS and dial errors.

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
    NetGroup, Route, ip_of, is_container, is_from_lan, is_quic, socket_address, socket_text,
    strip_peer_id,
};
use crate::handle::RemoveTarget;
use crate::limits::MAX_MDNS_PEERS;
use crate::peers::{Dialer, Peer, Source, TargetId, select_surplus};
use crate::task_result::TaskResult;
use crate::transport::{is_handshake_cut, why_unreachable};

/// Minimum age of a surplus outbound connection before it is closed, so that a peer from across a
/// partition has time to share its chain.
const MIN_SURPLUS_AGE: Duration = Duration::from_secs(60);

/// A dial in flight.
#[derive(Debug)]
struct Dial {
    target: TargetId,
    /// The TCP fallback to dial if this attempt fails at the transport level.
    then: Option<DialOpts>,
}

/// Owns the dial schedule and the dials in flight.
pub(crate) struct DialManager {
    pub(crate) dialer: Dialer,
    dials: HashMap<ConnectionId, Dial>,
    /// The target that [`Context::last_failure`] calls unreachable.
    unreachable: Option<TargetId>,
    /// Random per process, so that an attacker cannot predict which surplus peer we disconnect.
    salt: RandomState,
}

impl DialManager {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer, dials: HashMap::new(), unreachable: None, salt: RandomState::new() }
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
        let outbound = ctx.peers.outbound();
        let groups = ctx.peers.outbound_groups();
        let peers = &ctx.peers;
        let connected = |peer: &PeerId| peers.contains(peer);
        let due = self.dialer.due(now, outbound, &groups, connected);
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
        let Some(enough) = self.dialer.enough(now) else {
            return;
        };
        let may_evict = |peer: &Peer| {
            let since = peer.connections.first().map_or(now, |first| first.since);
            !peer.inbound() && !peer.manual && now >= since + MIN_SURPLUS_AGE
        };
        let outbound: Vec<_> = ctx
            .peers
            .iter()
            .filter(|(_, peer)| may_evict(peer))
            .filter_map(|(id, peer)| Some((*id, NetGroup::of_address(peer.address()?)?)))
            .collect();
        if let Some(id) = select_surplus(enough, &self.salt, &outbound) {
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
        // libp2p would skip these addresses, and report only that there are none.
        let own: Vec<_> = addresses.extract_if(.., |at| is_own_listener(ctx, at)).collect();
        if addresses.is_empty() {
            self.dial_failed(ctx, discovery, target, peer);
        }
        for address in &own {
            self.drop_own_address(target, address);
        }
        if addresses.is_empty() {
            return;
        }
        let is_allowed = self.dialer.is_from(target, Source::Allowed);
        if !is_allowed && !self.dialer.is_from(target, Source::Manual) {
            let gate = &ctx.swarm.behaviour().gate;
            addresses.retain(|address| !ip_of(address).is_some_and(|ip| gate.is_ip_blocked(ip)));
        }
        // Docker gives the addresses of a deleted network to the next one.
        if [Source::Known, Source::Advertised, Source::Mdns]
            .into_iter()
            .any(|it| self.dialer.is_from(target, it))
        {
            addresses.retain(|address| !is_container(address));
        }
        addresses.retain(|address| ctx.config.quic || !is_quic(address));
        if addresses.is_empty() {
            self.dial_failed(ctx, discovery, target, peer);
            self.log_failure(ctx, target, "its address is banned, or needs --quic");
            return;
        }
        match peer {
            Some(peer) => {
                self.dialer.set_attempts(target, 1);
                let (by_quic, by_tcp): (Vec<_>, Vec<_>) = addresses.into_iter().partition(is_quic);
                let ways = [by_quic, by_tcp].into_iter().filter(|way| !way.is_empty());
                let mut ways = ways.map(|way| dial_options(peer, way, is_allowed));
                if let Some(first) = ways.next() {
                    self.start_dial(ctx, discovery, target, first, ways.next());
                }
            }
            None => {
                self.dialer.set_attempts(target, addresses.len());
                for address in addresses {
                    let reuses_port = is_quic(&address);
                    let options = DialOpts::unknown_peer_id().address(address);
                    let options = if reuses_port { options } else { options.allocate_new_port() };
                    self.start_dial(ctx, discovery, target, options.build(), None);
                }
            }
        }
    }

    fn start_dial(
        &mut self,
        ctx: &mut Context,
        discovery: &mut Discovery,
        target: TargetId,
        options: DialOpts,
        then: Option<DialOpts>,
    ) {
        let (id, peer) = (options.connection_id(), options.get_peer_id());
        self.dials.insert(id, Dial { target, then });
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
        self.dialer.failed(now, target);
        if let Some(peer) = peer {
            let connected: Vec<_> = ctx.swarm.connected_peers().copied().collect();
            discovery.finder(&mut self.dialer, now).failed(&peer, &connected);
        }
    }

    /// Stops dialing one of our own listen addresses.
    fn drop_own_address(&mut self, target: TargetId, address: &Multiaddr) {
        let name = self.dialer.failure_to_report(target);
        self.dialer.remove_own_address(target, address);
        if let Some(name) = name.filter(|_| self.dialer.route(target).is_none()) {
            self.dialer.has_dropped_self = true;
            log::warn!("peer {name} is this node's own address; ignoring it");
        }
    }

    /// Records why a configured peer is unreachable, and logs it unless that was done recently.
    fn log_failure(&mut self, ctx: &mut Context, target: TargetId, reason: &str) {
        let now = ctx.now();
        if let Some(name) = self.dialer.failure_to_report(target) {
            ctx.last_failure = Some(format!("peer {name} cannot be reached ({reason})"));
            self.unreachable = Some(target);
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
        let (now, mut manual) = (ctx.now(), self.dialer.leads_to(Source::Manual, &id));
        let address = strip_peer_id(endpoint.get_remote_address());
        if let Some(dial) = self.dials.remove(&connection) {
            let has_failed = self.unreachable.take_if(|it| *it == dial.target).is_some();
            ctx.last_failure.take_if(|_| has_failed);
            self.dialer.reached(dial.target, &address, id);
            self.dialer.connected(now, dial.target, id);
            manual |= self.dialer.is_from(dial.target, Source::Manual);
        }
        if !endpoint.is_listener() {
            discovery.finder(&mut self.dialer, now).reached(id, address);
        }
        manual
    }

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
                // Elsewhere, the name is mistyped or DNS is down, and the peer is still expected.
                if is_pod() {
                    self.dialer.unresolved(target);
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
        let is_own = |address: &Multiaddr| discovery.own_addresses.is_self(address);
        if !addresses.iter().all(is_own) {
            addresses.retain(|address| !is_own(address));
        }
        if addresses.is_empty()
            && let Some(route) = self.dialer.route(target)
            && !self.dialer.is_self(target)
        {
            log::info!("peer {route} resolves only to this node; waiting for other addresses");
            ctx.last_failure = None;
        }
        let connected = |peer: &PeerId| ctx.peers.contains(peer);
        let addresses = self.dialer.resolved(ctx.now(), target, addresses, connected);
        if !addresses.is_empty() {
            self.dial(ctx, discovery, target, addresses, peer);
        }
    }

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
        let is_unreachable = matches!(error, DialError::Transport(_));
        let target = match self.dials.remove(&connection) {
            Some(Dial { target, then: Some(then) }) if is_unreachable => {
                self.start_dial(ctx, discovery, target, then, None);
                return;
            }
            dial => dial.map(|dial| dial.target),
        };
        if let Some(target) = target {
            let blamed = peer.filter(|_| is_remote_failure(&error));
            self.dial_failed(ctx, discovery, target, blamed);
            let may_be_busy = is_handshake_cut(&error) && !self.dialer.keeps_failing(target);
            if let Some(reason) = why_unreachable(&error).filter(|_| !may_be_busy) {
                self.log_failure(ctx, target, &reason);
                if let (Some(peer), DialError::Transport(ways)) = (peer, &error)
                    && let Some(at) = ways.first().and_then(|way| socket_text(&way.0))
                    && ctx.swarm.behaviour().is_on_lan(&peer)
                {
                    let text = format!(
                        "mDNS has found a node at {at}, but it cannot be reached ({reason})"
                    );
                    ctx.lan_failure = Some((peer, text));
                }
            }
            // A manual target's peer ID may only be known now. Exempt it from bans for the next
            // dial.
            let is_kept = self.dialer.is_from(target, Source::Manual);
            if let (DialError::Denied { .. }, Some(peer), true) = (&error, peer, is_kept) {
                ctx.swarm.behaviour_mut().gate.add_manual(&peer);
            }
        }
        match error {
            DialError::WrongPeerId { obtained, address } => {
                let address = strip_peer_id(&address);
                if let Some(expected) = peer {
                    self.dialer.forget(&expected, &address);
                    discovery.store.address_book_mut().forget(&expected, &address);
                }
                self.dialer.learn(Source::Known, obtained, address, now);
            }
            DialError::LocalPeerId { address } => {
                let address = strip_peer_id(&address);
                let is_external = discovery.own_addresses.external().any(|own| *own == address);
                let is_listener = is_external || is_own_listener(ctx, &address);
                match target {
                    Some(target) if is_listener => self.drop_own_address(target, &address),
                    Some(target) => self.dialer.remove_own_address(target, &address),
                    None => {}
                }
                if let Some(expected) = peer {
                    self.dialer.forget(&expected, &address);
                }
                // Warn only once per address, since DNS names that resolve to it are redialed.
                if discovery.own_addresses.record_self_dial(&address) && !is_listener {
                    let key = ctx.config.identity_file.display();
                    log::warn!(
                        "the node at {address} has our own peer ID; unless it is this node, stop one of them, delete its node.key (here {key}) and restart it"
                    );
                    ctx.last_failure = Some(format!("the node at {address} has our node.key"));
                }
            }
            DialError::NoAddresses
            | DialError::DialPeerConditionFalse(_)
            | DialError::Aborted
            | DialError::Denied { .. }
            | DialError::Transport(_) => {}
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
            let is_ours = ctx.swarm.listeners().any(|own| *own == address);
            if is_ours || is_quic(&address) || discovery.own_addresses.is_self(&address) {
                continue;
            }
            let route = Route::via(address, None);
            self.dialer.add(Source::OneShot, route, now);
        }
    }

    pub(crate) fn on_mdns(&mut self, ctx: &Context, discovery: &Discovery, event: mdns::Event) {
        let now = ctx.now();
        let local = *ctx.swarm.local_peer_id();
        match event {
            mdns::Event::Discovered(list) => {
                for (peer, address) in list {
                    if peer == local {
                        self.on_own_id_announced(ctx, discovery, &[address]);
                        continue;
                    }
                    if ctx.swarm.behaviour().gate.is_blocked(&peer) {
                        continue;
                    }
                    let address = strip_peer_id(&address);
                    if !is_from_lan(&address) {
                        continue;
                    }
                    log::debug!(%peer, %address, "found by mDNS");
                    let when = Dialer::mdns_dial_time(now, &local, &peer);
                    self.dialer.learn(Source::Mdns, peer, address, when);
                }
            }
            // Expiry affects neither connections nor targets; failing targets back off on their
            // own.
            mdns::Event::Expired(_) => {}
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
                    peer.manual = true;
                }
            } else {
                behaviour.gate.unblock_peer(&peer);
            }
        }
        if self.dialer.add(source, route, now).is_none() {
            log::warn!("cannot add the peer: too many dial targets");
        }
    }

    pub(crate) fn remove(&mut self, ctx: &mut Context, target: RemoveTarget) -> bool {
        let peers = match target {
            RemoveTarget::Route(route) => self.dialer.remove(&route),
            RemoveTarget::Peer(id) => {
                id.parse().ok().filter(|id| ctx.peers.contains(id)).map(|id| vec![id])
            }
        };
        let found = peers.is_some();
        for peer in peers.unwrap_or_default() {
            ctx.swarm.behaviour_mut().gate.remove_manual(&peer);
            ctx.disconnect(peer);
        }
        found
    }

    pub(crate) fn manual_peers(&self, ctx: &Context) -> Vec<AddedPeer> {
        let added = self.dialer.manual();
        let infos = added.into_iter().map(|(route, peers)| {
            let connected = peers.iter().filter_map(|peer| ctx.peers.get(peer));
            let connections = connected.flat_map(|peer| &peer.connections);
            AddedPeer {
                address: route.to_string(),
                connections: connections
                    .map(|one| (one.address.to_string(), one.inbound))
                    .collect(),
            }
        });
        infos.collect()
    }
}

/// The options for dialing `peer` at `addresses`, which all use the same transport.
///
/// TCP dials use a new port. From the listen port, two nodes that dial each other at once would get
/// a single connection with two Noise initiators, and a quick redial would find its port pair in use.
fn dial_options(peer: PeerId, addresses: Vec<Multiaddr>, is_allowed: bool) -> DialOpts {
    let reuses_port = addresses.iter().any(is_quic);
    // A pending dial to an outdated address must not delay an allowed peer.
    let condition = if is_allowed {
        PeerCondition::Disconnected
    } else {
        PeerCondition::DisconnectedAndNotDialing
    };
    let options = DialOpts::peer_id(peer).condition(condition).addresses(addresses);
    if reuses_port { options.build() } else { options.allocate_new_port().build() }
}

/// Disables mDNS if it is flooded, because libp2p stores every record and scans them linearly.
pub(crate) fn check_mdns_flood(ctx: &mut Context) {
    let mdns = &mut ctx.swarm.behaviour_mut().mdns;
    let known = mdns.as_ref().map_or(0, |mdns| mdns.0.discovered_nodes().len());
    if known > MAX_MDNS_PEERS {
        *mdns = Toggle::from(None);
        log::warn!(
            known,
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
    let is_wildcard = ctx.config.listen.iter().any(|own| own.ip().is_unspecified());
    let is_this_host = ip_of(address).is_some_and(|ip| ip.is_loopback() || ip.is_unspecified());
    let is_alias = |own: &Multiaddr| {
        let version = |address| ip_of(address).map(|ip| ip.is_ipv4());
        version(own) == version(address) && own.iter().skip(1).eq(address.iter().skip(1))
    };
    let mut listeners = ctx.swarm.listeners();
    listeners.any(|own| own == address || is_wildcard && is_this_host && is_alias(own))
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
