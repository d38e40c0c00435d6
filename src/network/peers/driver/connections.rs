//! Established connections: registration, duplicates and dead links.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use libp2p::core::ConnectedPoint;
use libp2p::swarm::{ConnectionError, ConnectionId, ListenError};
use libp2p::{Multiaddr, PeerId, ping};
use quarry_chain::events::{Event as NodeEvent, PeerEvent};
use quarry_core::os::interfaces::source_for;
use quarry_core::os::pod::is_replica;
use quarry_core::util::{log, millis};

use super::inbound_slots;
use crate::context::Context;
use crate::discovery::{ip_of, socket_text, strip_peer_id};
use crate::handle::PeerChoice;
use crate::peers::{Connection, Dialer, DisconnectReason, Peer, Rejection, Source};
use crate::timer::Timer;
use crate::transport::short_reason;

/// A peer that accidentally opened a second connection closes it within this time.
const DUPLICATE_GRACE: Duration = Duration::from_secs(3);

/// Two connections with different addresses of a peer are crossing dials if they open within this
/// time. A later one shows that the peer has moved.
const CROSSING_TIME: Duration = Duration::from_secs(1);

/// Time after which a new connection has carried its initial subscriptions and status messages.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// Minimum interval between log lines about failed inbound connections, which anyone can cause.
const HINT_INTERVAL: Duration = Duration::from_secs(600);

/// Adds new connections to the peer table.
pub(crate) struct ConnectionManager {
    key_hint: Timer,
    denial_log: Timer,
    /// The peer and our own IP address of each connection.
    own_ips: HashMap<ConnectionId, (PeerId, IpAddr)>,
}

impl ConnectionManager {
    pub(crate) fn new() -> Self {
        Self {
            key_hint: Timer::new(HINT_INTERVAL),
            denial_log: Timer::new(HINT_INTERVAL),
            own_ips: HashMap::new(),
        }
    }

    /// Logs the likely cause of a failed inbound handshake, which the remote node does not learn.
    pub(crate) fn explain_failed_handshake(
        &mut self,
        ctx: &Context,
        address: &Multiaddr,
        error: &ListenError,
    ) {
        if matches!(error, ListenError::Denied { .. })
            && !ctx.is_restricted()
            && self.denial_log.fire(ctx.now())
        {
            let reason = short_reason(error);
            log::info!(%address, reason, "rejected an inbound connection (logged at most every 10 min)");
        }
        if !matches!(error, ListenError::Transport(_)) || !self.key_hint.fire(ctx.now()) {
            return;
        }
        if ctx.config.network_key_file.is_some() {
            log::warn!(
                "an inbound connection failed the handshake; if it is one of your nodes, give it the same --network-key-file (logged at most every 10 min)"
            );
        } else {
            log::info!(
                reason = short_reason(error),
                "an inbound connection failed the handshake; a peer needs Noise, Yamux, an Ed25519 or secp256k1 identity, and no network key (logged at most every 10 min)"
            );
        }
    }

    /// Adds a connection to the peer table, and starts the handshake if it is the peer's first.
    pub(crate) fn on_connected(
        &mut self,
        ctx: &mut Context,
        dialer: &Dialer,
        id: PeerId,
        connection: ConnectionId,
        endpoint: &ConnectedPoint,
        manual: bool,
    ) {
        let now = ctx.now();
        let inbound = endpoint.is_listener();
        let address = strip_peer_id(endpoint.get_remote_address());
        let own_ip = match endpoint {
            ConnectedPoint::Listener { local_addr, .. } => ip_of(local_addr),
            ConnectedPoint::Dialer { .. } => None,
        };
        let own_ip =
            own_ip.filter(|ip| !ip.is_unspecified()).or_else(|| source_for(ip_of(&address)?));
        self.own_ips.extend(own_ip.map(|ip| (connection, (id, ip))));
        if manual {
            ctx.swarm.behaviour_mut().gate.add_manual(&id);
        }
        let restart_age = ctx.config.link_times.restart_age;
        let earlier = ctx.peers.get(&id).and_then(|peer| peer.connections.first());
        let is_old = earlier.is_some_and(|first| {
            let has_moved = ip_of(&first.address) != ip_of(&address);
            now.saturating_sub(first.since) > if has_moved { CROSSING_TIME } else { restart_age }
        });
        let first = ctx.peers.connect(
            id,
            Connection {
                id: connection,
                address: address.clone(),
                inbound,
                since: now,
                is_reconnect: is_old && inbound,
            },
            manual,
        );
        log::debug!(peer = %id, %address, inbound, first, "connected");
        if ctx.is_trusted(&id) {
            ctx.swarm.behaviour_mut().gossip.lift_quota(connection);
        }
        if let Some(peer) = ctx.peers.get_mut(&id).filter(|_| first) {
            peer.is_bootnode = dialer.leads_to(Source::Bootnode, &id);
            inbound_slots::on_new_peer(ctx, id);
        } else if is_old && !inbound {
            // We dialed an address without knowing that it belongs to a connected peer.
            ctx.swarm.close_connection(connection);
        }
        if inbound && !ctx.is_restricted() {
            inbound_slots::close_uncovered_duplicates(ctx);
        }
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.own_ips.remove(&connection);
    }

    /// Closes the connections of an address that this machine has lost. The OS keeps them open, and
    /// pings would take half a minute to fail.
    pub(crate) fn on_address_lost(&self, ctx: &mut Context, dialer: &mut Dialer, lost: &Multiaddr) {
        for (connection, (peer, ip)) in &self.own_ips {
            if Some(*ip) == ip_of(lost) {
                dialer.ended(ctx.now(), peer, DisconnectReason::Lost);
                ctx.swarm.close_connection(*connection);
            }
        }
    }
}

/// Removes a closed connection from the peer table. Returns the peer if it was its last.
pub(crate) fn on_disconnected(
    ctx: &mut Context,
    dialer: &mut Dialer,
    id: PeerId,
    connection: ConnectionId,
    cause: Option<ConnectionError>,
) -> Option<Peer> {
    let peer = ctx.peers.disconnect(&id, connection)?;
    log::debug!(peer = %id, ?cause, "disconnected");
    let is_rejected = peer.status.is_none()
        && !peer.is_on_other_network
        && !peer.inbound()
        && (cause.is_some() || peer.is_full);
    let rejection = is_rejected.then(|| Rejection { at: peer.location(), is_full: peer.is_full });
    let now = ctx.now();
    dialer.set_rejection(&id, rejection.as_ref());
    if let Some(rejection) = rejection {
        if peer.manual || peer.is_bootnode || ctx.is_allowed(&id) {
            ctx.last_failure = Some(rejection.describe("node"));
        } else if peer.local {
            ctx.lan_failure = Some((id, rejection.describe("node")));
        }
        let is_member = peer.manual
            || peer.local && is_replica()
            || peer.is_bootnode && (peer.local || peer.is_full);
        if let Some(startup) = ctx.startup.as_mut().filter(|_| is_member) {
            startup.rejection = Some((now, rejection));
        }
    }
    if peer.status.is_some() {
        let reason = match &cause {
            Some(cause) => cause.to_string(),
            None => "closed by us".into(),
        };
        // The node's event logger logs this event.
        ctx.chain
            .events()
            .publish(NodeEvent::Peer(PeerEvent::Disconnected { peer: id.to_string(), reason }));
    }
    Some(peer)
}

/// Disconnects peers that have restarted without our noticing.
///
/// A second connection from a long-connected peer indicates a restart, unless the peer closes
/// it promptly as an accidental duplicate. Gossipsub sends subscriptions only on the first
/// connection, which is dead, so the peer would get no gossip. Closing all connections makes it
/// reconnect cleanly.
pub(crate) fn check_restarted(ctx: &mut Context, now: Duration) {
    let is_kept = |link: &Connection| link.is_reconnect && now >= link.since + DUPLICATE_GRACE;
    let restarted = |peer: &Peer| peer.connections.iter().any(is_kept);
    let peers = ctx.peers.iter().filter(|(_, peer)| restarted(peer));
    let restarted: Vec<_> = peers.map(|(id, _)| *id).collect();
    for id in restarted {
        log::debug!(peer = %id, "peer has restarted; closing its connections");
        ctx.disconnect(id);
    }
}

/// Maximum listen addresses of a peer that are compared.
const MAX_COMPARED_ADDRESSES: usize = 16;

/// Records the listen addresses reported on one of a peer's connections, and suspects two nodes that
/// share an identity key: their connections are both new, but report different addresses. An old
/// connection proves nothing, because it may be left from before a restart.
pub(crate) fn on_identify(
    ctx: &mut Context,
    id: PeerId,
    connection: ConnectionId,
    mut listens: Vec<Multiaddr>,
) {
    let (now, restart_age) = (ctx.now(), ctx.config.link_times.restart_age);
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };
    listens.sort_unstable();
    listens.truncate(MAX_COMPARED_ADDRESSES);
    let is_new = |id| {
        let mut all = peer.connections.iter();
        all.any(|one| one.id == id && now <= one.since + restart_age)
    };
    // A starting node's list only grows, so each list must have an address that the other lacks.
    let lacks = |one: &[Multiaddr], other: &[Multiaddr]| other.iter().any(|at| !one.contains(at));
    if let Some((other, theirs)) = &peer.identified
        && *other != connection
        && is_new(*other)
        && lacks(theirs, &listens)
        && lacks(&listens, theirs)
    {
        log::debug!(peer = %id, ?listens, ?theirs, "the peer has moved, or two nodes use its ID");
        peer.suspected_twin = Some(*other);
    }
    peer.identified = Some((connection, listens));
}

/// Closes duplicate outbound connections, which arise from dialing a peer both by address and
/// by ID and waste one of its slots. Waits until the initial messages have been delivered.
pub(crate) fn close_duplicates(ctx: &mut Context, now: Duration) {
    let is_settled = |link: &&Connection| now >= link.since + SETTLE_TIME;
    let duplicates: Vec<_> = ctx
        .peers
        .iter()
        .flat_map(|(_, peer)| peer.connections.iter().filter(|link| !link.inbound).skip(1))
        .filter(is_settled)
        .map(|link| link.id)
        .collect();
    for link in duplicates {
        ctx.swarm.close_connection(link);
    }
}

/// Records latency, or closes the connection on a ping failure. libp2p reports only the second
/// consecutive failure and never closes the connection itself.
pub(crate) fn on_ping(ctx: &mut Context, event: ping::Event) {
    match event.result {
        Ok(time) => {
            if let Some(peer) = ctx.peers.get_mut(&event.peer) {
                let time = Duration::from_millis(millis(time));
                // The earlier connection of a peer that has moved does not respond.
                peer.has_twin |= peer.suspected_twin == Some(event.connection);
                peer.latency = Some(time);
                peer.min_latency = Some(peer.min_latency.map_or(time, |t| t.min(time)));
            }
        }
        // On a slow link, a ping waits behind large messages.
        Err(ping::Failure::Timeout | ping::Failure::Other { .. }) if is_alive(ctx, &event.peer) => {
        }
        Err(error) => {
            log::debug!(peer = %event.peer, %error, "ping failed; closing the connection");
            ctx.swarm.close_connection(event.connection);
        }
    }
}

/// Whether data has recently arrived on a peer's only connection. Bytes are counted per peer, so they
/// say nothing about one of several connections.
fn is_alive(ctx: &Context, id: &PeerId) -> bool {
    let is_alive = |peer: &Peer| peer.connections.len() == 1 && peer.activity.is_alive(ctx.now());
    ctx.peers.get(id).is_some_and(is_alive)
}

/// Disconnects the peers that match an operator's selector. Returns whether there were any.
pub(crate) fn disconnect_matching(ctx: &mut Context, choice: &PeerChoice) -> bool {
    let found = matching_peers(ctx, choice);
    for peer in &found {
        ctx.disconnect(*peer);
    }
    !found.is_empty()
}

/// The connected peers that match an operator's selector.
fn matching_peers(ctx: &Context, choice: &PeerChoice) -> Vec<PeerId> {
    let is_meant = |id: &PeerId, peer: &Peer| match choice {
        PeerChoice::Number(number) => peer.key.0 == *number,
        PeerChoice::Text(text) => {
            id.to_string() == *text
                || peer.connections.iter().any(|one| {
                    one.address.to_string() == *text
                        || socket_text(&one.address).as_ref() == Some(text)
                })
        }
    };
    let all = ctx.peers.iter();
    all.filter(|(id, peer)| is_meant(id, peer)).map(|(id, _)| *id).collect()
}

/// Enables or disables networking. Disabling closes all connections.
pub(crate) fn set_active(ctx: &mut Context, active: bool) {
    log::info!(active, "network activity changed");
    ctx.swarm.behaviour_mut().gate.set_closed(!active);
    if !active {
        let connected: Vec<PeerId> = ctx.swarm.connected_peers().copied().collect();
        for peer in connected {
            ctx.disconnect(peer);
        }
    }
}
