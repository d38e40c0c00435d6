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
use crate::context::{Context, StartupRejection};
use crate::discovery::{ip_of, socket_text, strip_peer_id};
use crate::handle::PeerSelector;
use crate::peers::{Connection, Dialer, DisconnectReason, Peer, Rejection, Source};
use crate::sync::PeerKey;
use crate::timer::Timer;
use crate::transport::short_reason;

/// A peer that accidentally opened a second connection closes it within this time.
const DUPLICATE_GRACE: Duration = Duration::from_secs(3);

/// Two connections with different IPs of one peer come from simultaneous dials if they open within
/// this time. A second connection that opens later shows that the peer has moved.
const CROSSING_TIME: Duration = Duration::from_secs(1);

/// Time after which a new connection has carried its initial subscriptions and status messages.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// Minimum interval between log lines about failed inbound connections, which anyone can cause.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(600);

/// Maximum listen addresses of a peer that are compared to detect a duplicate peer ID.
const MAX_COMPARED_ADDRESSES: usize = 16;

/// Adds new connections to the peer table.
pub(crate) struct ConnectionManager {
    /// Limits the log lines about failed inbound handshakes.
    handshake_log_timer: Timer,
    /// Limits the log lines about inbound connections that we have denied.
    denial_log_timer: Timer,
    /// The peer and our own IP address of each connection.
    local_ips: HashMap<ConnectionId, (PeerId, IpAddr)>,
}

impl ConnectionManager {
    pub(crate) fn new() -> Self {
        Self {
            handshake_log_timer: Timer::new(FAILURE_LOG_INTERVAL),
            denial_log_timer: Timer::new(FAILURE_LOG_INTERVAL),
            local_ips: HashMap::new(),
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
            && self.denial_log_timer.fire(ctx.now())
        {
            let reason = short_reason(error);
            log::info!(
                %address,
                reason,
                "rejected an inbound connection (logged at most every 10 min)"
            );
        }
        if !matches!(error, ListenError::Transport(_)) || !self.handshake_log_timer.fire(ctx.now())
        {
            return;
        }
        if ctx.config.network_key_file.is_some() {
            log::warn!(
                "an inbound connection failed the handshake; if it is one of your nodes, give it \
                 the same --network-key-file (logged at most every 10 min)"
            );
        } else {
            log::info!(
                reason = short_reason(error),
                "an inbound connection failed the handshake; a peer needs Noise, Yamux, an \
                 Ed25519 or secp256k1 identity, and no network key (logged at most every 10 min)"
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
        is_manual: bool,
    ) {
        let now = ctx.now();
        let inbound = endpoint.is_listener();
        let address = strip_peer_id(endpoint.get_remote_address());
        if let Some(ip) = local_ip(endpoint) {
            self.local_ips.insert(connection, (id, ip));
        }
        if is_manual {
            ctx.swarm.behaviour_mut().gate.add_manual(&id);
        }

        let has_old_connection = has_old_connection(ctx, &id, &address, now);
        let new_connection = Connection {
            id: connection,
            address: address.clone(),
            inbound,
            since: now,
            is_reconnect: has_old_connection && inbound,
        };
        let is_first = ctx.peers.connect(id, new_connection, is_manual);
        log::debug!(peer = %id, %address, inbound, first = is_first, "connected");
        if ctx.is_trusted(&id) {
            ctx.swarm.behaviour_mut().gossip.lift_quota(connection);
        }

        if is_first && let Some(peer) = ctx.peers.get_mut(&id) {
            peer.is_bootnode = dialer.leads_to(Source::Bootnode, &id);
            inbound_slots::on_new_peer(ctx, id);
        } else if has_old_connection && !inbound {
            // We dialed an address without knowing that it belongs to a connected peer.
            ctx.swarm.close_connection(connection);
        }
        if inbound && !ctx.is_restricted() {
            inbound_slots::close_excess_duplicates(ctx);
        }
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.local_ips.remove(&connection);
    }

    /// Closes the connections of an address that this machine has lost. The OS keeps them open, and
    /// pings would take half a minute to fail.
    pub(crate) fn on_address_lost(&self, ctx: &mut Context, dialer: &mut Dialer, lost: &Multiaddr) {
        for (connection, (peer, ip)) in &self.local_ips {
            if Some(*ip) == ip_of(lost) {
                dialer.on_disconnected(ctx.now(), peer, DisconnectReason::Lost);
                ctx.swarm.close_connection(*connection);
            }
        }
    }
}

/// Our own IP address on a connection.
fn local_ip(endpoint: &ConnectedPoint) -> Option<IpAddr> {
    if let ConnectedPoint::Listener { local_addr, .. } = endpoint
        && let Some(ip) = ip_of(local_addr)
        && !ip.is_unspecified()
    {
        return Some(ip);
    }
    source_for(ip_of(endpoint.get_remote_address())?)
}

/// Whether a peer that connects at `address` already has a connection that is too old to come from
/// a simultaneous dial.
fn has_old_connection(ctx: &Context, id: &PeerId, address: &Multiaddr, now: Duration) -> bool {
    let Some(first) = ctx.peers.get(id).and_then(|peer| peer.connections.first()) else {
        return false;
    };
    let has_moved = ip_of(&first.address) != ip_of(address);
    let max_age = if has_moved { CROSSING_TIME } else { ctx.config.link_times.restart_age };
    now.saturating_sub(first.since) > max_age
}

/// Removes a closed connection from the peer table. Returns the peer if this was its last
/// connection.
pub(crate) fn on_disconnected(
    ctx: &mut Context,
    dialer: &mut Dialer,
    id: PeerId,
    connection: ConnectionId,
    cause: Option<ConnectionError>,
) -> Option<Peer> {
    let peer = ctx.peers.disconnect(&id, connection)?;
    log::debug!(peer = %id, ?cause, "disconnected");

    // The peer has rejected us if it ended our outbound connection before the status handshake.
    // There is no `cause` if we closed the connection, which we also do when the peer is full.
    let is_rejected = peer.status.is_none()
        && !peer.is_on_other_network
        && !peer.is_inbound()
        && (cause.is_some() || peer.is_full);
    let rejection =
        is_rejected.then(|| Rejection { location: peer.location(), is_full: peer.is_full });
    dialer.set_rejection(&id, rejection.as_ref());
    if let Some(rejection) = rejection {
        record_rejection(ctx, id, &peer, rejection);
    }

    if peer.status.is_some() {
        let reason = match &cause {
            Some(cause) => cause.to_string(),
            None => "closed by us".into(),
        };
        // The node's event logger logs this event.
        let event = PeerEvent::Disconnected { peer: id.to_string(), reason };
        ctx.chain.events().publish(NodeEvent::Peer(event));
    }
    Some(peer)
}

/// Records that `peer` has rejected us, for the diagnosis and for the wait after a start.
fn record_rejection(ctx: &mut Context, id: PeerId, peer: &Peer, rejection: Rejection) {
    if peer.is_manual || peer.is_bootnode || ctx.is_allowed(&id) {
        ctx.last_failure = Some(rejection.describe("node"));
    } else if peer.is_local {
        ctx.lan_failure = Some((id, rejection.describe("node")));
    }

    // A starting node keeps waiting only for peers that clearly belong to the network that it
    // joins.
    let is_of_network_to_join = peer.is_manual
        || (peer.is_local && is_replica())
        || (peer.is_bootnode && (peer.is_local || peer.is_full));
    let now = ctx.now();
    if is_of_network_to_join && let Some(startup) = &mut ctx.startup {
        startup.last_rejection = Some(StartupRejection { rejected_at: now, rejection });
    }
}

/// Disconnects peers that have restarted without our noticing.
///
/// A second connection from a long-connected peer indicates a restart, unless the peer closes
/// it promptly as an accidental duplicate. Gossipsub sends subscriptions only on the first
/// connection, which is dead, so the peer would get no gossip. Closing all connections makes it
/// reconnect cleanly.
pub(crate) fn check_restarted(ctx: &mut Context, now: Duration) {
    let shows_restart = |connection: &Connection| {
        connection.is_reconnect && now >= connection.since + DUPLICATE_GRACE
    };
    let restarted: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| peer.connections.iter().any(shows_restart))
        .map(|(id, _)| *id)
        .collect();
    for id in restarted {
        log::debug!(peer = %id, "peer has restarted; closing its connections");
        ctx.disconnect(id);
    }
}

/// Records the listen addresses reported on one of a peer's connections.
///
/// Two nodes may share an identity key if two new connections report different addresses. An old
/// connection proves nothing, because it may be left from before a restart.
pub(crate) fn on_identify(
    ctx: &mut Context,
    id: PeerId,
    connection: ConnectionId,
    mut addresses: Vec<Multiaddr>,
) {
    let now = ctx.now();
    let restart_age = ctx.config.link_times.restart_age;
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };
    addresses.sort_unstable();
    addresses.truncate(MAX_COMPARED_ADDRESSES);

    if let Some((earlier_id, earlier_addresses)) = &peer.last_identify
        && *earlier_id != connection
        && let Some(earlier) = peer.connections.iter().find(|other| other.id == *earlier_id)
        && now <= earlier.since + restart_age
        && are_conflicting(earlier_addresses, &addresses)
    {
        log::debug!(
            peer = %id,
            listens = ?addresses,
            theirs = ?earlier_addresses,
            "the peer has moved, or two nodes use its ID"
        );
        peer.suspected_duplicate = Some(*earlier_id);
    }
    peer.last_identify = Some((connection, addresses));
}

/// Whether each list has a listen address that the other lacks. A difference in one direction is
/// normal, because the list of a starting node grows.
fn are_conflicting(first: &[Multiaddr], second: &[Multiaddr]) -> bool {
    first.iter().any(|address| !second.contains(address))
        && second.iter().any(|address| !first.contains(address))
}

/// Closes duplicate outbound connections, which arise from dialing a peer both by address and
/// by ID and waste one of its slots. Waits until the initial messages have been delivered.
pub(crate) fn close_duplicates(ctx: &mut Context, now: Duration) {
    let duplicates: Vec<_> = ctx
        .peers
        .iter()
        .flat_map(|(_, peer)| {
            peer.connections.iter().filter(|connection| !connection.inbound).skip(1)
        })
        .filter(|connection| now >= connection.since + SETTLE_TIME)
        .map(|connection| connection.id)
        .collect();
    for connection in duplicates {
        ctx.swarm.close_connection(connection);
    }
}

/// Records latency, or closes the connection on a ping failure. libp2p reports only the second
/// consecutive failure and never closes the connection itself.
pub(crate) fn on_ping(ctx: &mut Context, event: ping::Event) {
    match event.result {
        Ok(round_trip) => {
            if let Some(peer) = ctx.peers.get_mut(&event.peer) {
                // If the peer had only moved, its earlier connection would not respond.
                peer.has_duplicate_id |= peer.suspected_duplicate == Some(event.connection);

                let latency = Duration::from_millis(millis(round_trip));
                peer.latency = Some(latency);
                peer.min_latency = Some(peer.min_latency.map_or(latency, |min| min.min(latency)));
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

/// Whether data has recently arrived on a peer's only connection. Bytes are counted per peer, so
/// they say nothing about one of several connections.
fn is_alive(ctx: &Context, id: &PeerId) -> bool {
    ctx.peers
        .get(id)
        .is_some_and(|peer| peer.connections.len() == 1 && peer.activity.is_alive(ctx.now()))
}

/// Disconnects the peers that match an operator's selector. Returns whether there were any.
pub(crate) fn disconnect_matching(ctx: &mut Context, selector: &PeerSelector) -> bool {
    let matching: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(id, peer)| is_selected(selector, id, peer))
        .map(|(id, _)| *id)
        .collect();
    for id in &matching {
        ctx.disconnect(*id);
    }
    !matching.is_empty()
}

fn is_selected(selector: &PeerSelector, id: &PeerId, peer: &Peer) -> bool {
    match selector {
        PeerSelector::Number(number) => peer.key == PeerKey(*number),
        PeerSelector::Text(text) => {
            let has_address = |connection: &Connection| {
                connection.address.to_string() == *text
                    || socket_text(&connection.address).as_ref() == Some(text)
            };
            id.to_string() == *text || peer.connections.iter().any(has_address)
        }
    }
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
