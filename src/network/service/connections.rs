//! Connections: greeting, watching, dropping.

use std::time::Duration;

use libp2p::{
    PeerId,
    core::ConnectedPoint,
    identify, ping,
    swarm::{ConnectionError, ConnectionId, ListenError},
};

use super::{Service, chain_snapshot::chain_up_to};
use crate::{
    chain::{Event as NodeEvent, PeerEvent},
    network::{
        behaviour::protocol_id,
        discovery::strip_peer_id,
        limits::INCOMPATIBLE_PEER_TIMEOUT,
        peers::{BanAction, BanTarget, Connection, Misbehavior, Peer, Slots, Source, evict},
        sync::{Event, PeerStatus},
    },
    primitives::unix_now,
    wire::{Protocol, Status},
};

/// An IPv4 address or IPv6 /64 is banned once this many of its peers have been banned.
const BANS_PER_IP: usize = 5;

/// A peer that accidentally opened a second connection closes it within this time.
const SECOND_THOUGHTS: Duration = Duration::from_secs(3);

/// Time after which a new connection has carried its initial subscriptions and status messages.
const SETTLED: Duration = Duration::from_secs(30);

impl Service {
    /// In a private network, a failed inbound handshake usually means that the remote node lacks
    /// the key. Logs a hint about that.
    pub(super) fn hint_at_network_key(&mut self, error: &ListenError) {
        let now = self.now();
        let is_closed = self.config.network_key_file.is_some();
        let is_cut_off = matches!(error, ListenError::Transport(_));
        if is_closed && is_cut_off && self.clock.is_time_to_hint(now) {
            tracing::warn!(
                "an inbound connection failed the handshake; if it is one of your nodes, give it the same --network-key-file (logged at most every 10 min)"
            );
        }
    }

    pub(super) fn on_connected(
        &mut self,
        id: PeerId,
        connection: ConnectionId,
        endpoint: &ConnectedPoint,
    ) {
        let now = self.now();
        let inbound = endpoint.is_listener();
        let address = strip_peer_id(endpoint.get_remote_address());
        let mut manual = self.dialer.is_manual(&id);
        if let Some(dial) = self.dials.remove(&connection) {
            self.dialer.connected(now, dial.target, id);
            manual |= self.dialer.is_manual_target(dial.target);
        }
        if !inbound {
            let table = self.book.address_book_mut();
            table.mark_tried(id, &address, unix_now());
            self.dialer.learn(Source::Known, id, address.clone(), now);
        }
        if manual {
            self.swarm.behaviour_mut().gate.add_manual(&id);
        }
        let restart_age = self.config.link_times.restart_age;
        let is_old = self.peers.get(&id).is_some_and(|peer| {
            let first = peer.connections.first();
            first.is_some_and(|first| {
                Duration::from_millis(now.saturating_sub(first.since)) > restart_age
            })
        });
        let first = self.peers.connect(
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
        tracing::debug!(peer = %id, %address, inbound, first, "connected");
        if first
            && inbound
            && !manual
            && let Some(gone) = self.crowded_out(id)
        {
            self.let_go(gone);
        }
        if first {
            self.send_status(id);
        } else if is_old && !inbound {
            // We dialed an address without knowing that it belongs to a connected peer.
            self.swarm.close_connection(connection);
        }
    }

    /// Selects the peer to evict if `new_peer` exceeds the inbound limit. This is `new_peer` itself
    /// if all others are protected.
    fn crowded_out(&self, newcomer: PeerId) -> Option<PeerId> {
        let places = Slots::new(0, self.peers.outbound()).inbound;
        if self.peers.inbound() <= usize::try_from(places).unwrap_or(usize::MAX) {
            return None;
        }
        let mut callers = self.peers.eviction_candidates();
        callers.retain(|caller| caller.peer != newcomer);
        Some(evict(&self.chance.peers, callers).unwrap_or(newcomer))
    }

    /// Disconnects a peer to free its slot.
    pub(super) fn let_go(&mut self, id: PeerId) {
        tracing::debug!(peer = %id, "evicting peer to free a slot");
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.evicted = true;
        }
        self.disconnect(id);
    }

    /// Disconnects peers that have restarted without our noticing.
    ///
    /// A second connection from a long-connected peer indicates a restart, unless the peer closes
    /// it promptly as an accidental duplicate. Gossipsub sends subscriptions only on the first
    /// connection, which is dead, so the peer would get no gossip. Closing all connections makes it
    /// reconnect cleanly.
    pub(super) fn check_returned(&mut self, now: Duration) {
        let is_kept = |link: &Connection| link.is_reconnect && now >= link.since + SECOND_THOUGHTS;
        let returned = |peer: &Peer| peer.connections.iter().any(is_kept);
        let peers = self.peers.iter().filter(|(_, peer)| returned(peer));
        let returned: Vec<_> = peers.map(|(id, _)| *id).collect();
        for id in returned {
            tracing::debug!(peer = %id, "peer has restarted; closing its connections");
            self.disconnect(id);
        }
    }

    /// Closes duplicate outbound connections, which arise from dialing a peer both by address and
    /// by ID and waste one of its slots. Waits until the initial messages have been delivered.
    pub(super) fn close_doubles(&mut self, now: Duration) {
        let is_settled = |link: &&Connection| now >= link.since + SETTLED;
        let doubles: Vec<_> = self
            .peers
            .iter()
            .flat_map(|(_, peer)| peer.connections.iter().filter(|link| !link.inbound).skip(1))
            .filter(is_settled)
            .map(|link| link.id)
            .collect();
        for link in doubles {
            self.swarm.close_connection(link);
        }
    }

    pub(super) fn on_disconnected(
        &mut self,
        id: PeerId,
        connection: ConnectionId,
        cause: Option<ConnectionError>,
    ) {
        let Some(peer) = self.peers.disconnect(&id, connection) else {
            return;
        };
        tracing::debug!(peer = %id, ?cause, "disconnected");
        if peer.status.is_some() {
            let reason = match &cause {
                Some(cause) => cause.to_string(),
                None => "closed by us".into(),
            };
            // The node's event logger logs this event.
            self.chain
                .events()
                .publish(NodeEvent::Peer(PeerEvent::Disconnected {
                    peer: id.to_string(),
                    reason,
                }));
        }
        let now = self.now();
        self.dialer.ended(now, &id, peer.end(now));
        self.sync_event(Event::PeerGone { peer: peer.key });
        self.compact_gone(id, peer.key);
        self.missed.remove_peer(peer.key);
        self.forget_serving(id, peer.key);
        self.serve_next();
        self.publish_status();
    }

    /// Closes all connections to a peer. Cleanup happens on the resulting swarm events.
    pub(super) fn disconnect(&mut self, id: PeerId) {
        // An error only means that the peer is already disconnected.
        let _ = self.swarm.disconnect_peer_id(id);
    }

    /// Handles a peer's status, from the handshake or from a poll by either side.
    pub(super) fn on_status(&mut self, id: PeerId, status: Status) {
        if !self.network.is_of(&status) {
            self.drop_stranger(id, "the peer is on another network");
            return;
        }
        let now = self.now();
        let tip = self.chain.reader().tip();
        let ahead = status.total_work > tip.chainwork && status.best_hash != tip.hash;
        let at_tip = self.syncing.machine.blocks_behind() <= 1;
        // With slow validation, a gossiped block becomes our tip late; peers need not resend it.
        let is_gossiped = self.gossip.recent_blocks.contains(&status.best_hash);
        let poll = self.poll_interval();
        let claim = PeerStatus {
            best_hash: status.best_hash,
            best_height: status.best_height,
            work: status.total_work,
        };
        let Some(peer) = self.peers.get_mut(&id) else {
            return;
        };
        if peer.status.is_none() {
            // The node's event logger logs the connection at a higher level.
            tracing::debug!(peer = %id, agent = %status.agent, height = status.best_height, "status handshake completed");
            self.chain
                .events()
                .publish(NodeEvent::Peer(PeerEvent::Connected {
                    peer: id.to_string(),
                    address: peer.address().map_or_else(String::new, ToString::to_string),
                    inbound: peer.inbound(),
                }));
        } else if ahead && at_tip && !is_gossiped && peer.ungossiped_tip.is_none() {
            // Gossip should have delivered this block, or should do so shortly.
            peer.ungossiped_tip = Some((now, status.best_hash));
        }
        let was_behind = peer
            .status
            .as_ref()
            .is_none_or(|before| before.total_work < tip.chainwork);
        let caught_up = was_behind && status.best_hash == tip.hash;
        peer.agent.clone_from(&status.agent);
        peer.next_poll = now + poll;
        peer.status = Some(status);
        let key = peer.key;
        // A tip whose header we already have needs no further proof.
        if let Some(status) = chain_up_to(self.chain.reader(), &claim.best_hash) {
            self.sync_event(Event::PeerHas { peer: key, status });
        }
        self.sync_event(Event::PeerStatus {
            peer: key,
            status: claim,
        });
        if caught_up {
            // The peer can now validate transactions that it may have missed during sync.
            self.clock.repeat_soon(now);
        }
        self.publish_status();
    }

    /// Disconnects a peer that is on another chain or is not a Quarry node, and avoids it for an
    /// hour unless it is a manual peer.
    pub(super) fn drop_stranger(&mut self, id: PeerId, reason: &str) {
        let now = self.now();
        let manual = self.peers.get(&id).is_some_and(|peer| peer.manual);
        let address = self.peers.get(&id).and_then(|peer| peer.address().cloned());
        if manual {
            if self.manual_log_limiter.allows(now) {
                tracing::warn!(peer = %id, ?address, reason, "manual peer is incompatible");
            }
        } else {
            if self.log_limiter.allows(now) {
                tracing::info!(peer = %id, ?address, reason, "incompatible peer; ignoring it for an hour");
            }
            let gate = &mut self.swarm.behaviour_mut().gate;
            gate.block_peer(id, INCOMPATIBLE_PEER_TIMEOUT);
        }
        let time = u64::try_from(INCOMPATIBLE_PEER_TIMEOUT.as_millis()).unwrap_or(u64::MAX);
        self.dialer.suspend(now, &id, time);
        self.disconnect(id);
    }

    pub(super) fn on_identify(&mut self, event: identify::Event) {
        let identify::Event::Received { peer_id, info, .. } = event else {
            return;
        };
        let ours = protocol_id(&self.network.chain_id, Protocol::Status);
        if !info.protocols.contains(&ours) {
            let theirs = info
                .protocols
                .iter()
                .find(|p| p.as_ref().starts_with("/quarry/") && p.as_ref().ends_with("/status/1"));
            match theirs {
                Some(theirs) => {
                    let reason = format!(
                        "the peer is on another network: its protocol is {theirs}, ours is {ours}"
                    );
                    self.drop_stranger(peer_id, &reason);
                }
                None => self.drop_stranger(peer_id, "the peer is not a Quarry node"),
            }
            return;
        }
        self.learn_from_identify(peer_id, &info);
    }

    /// Records latency, or closes the connection on a ping failure. libp2p reports only the second
    /// consecutive failure and never closes the connection itself.
    pub(super) fn on_ping(&mut self, event: ping::Event) {
        match event.result {
            Ok(time) => {
                if let Some(peer) = self.peers.get_mut(&event.peer) {
                    let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                    peer.latency = Some(time);
                    peer.min_latency = Some(peer.min_latency.map_or(time, |t| t.min(time)));
                }
            }
            Err(error) => {
                tracing::debug!(peer = %event.peer, %error, "ping failed; closing the connection");
                self.swarm.close_connection(event.connection);
            }
        }
    }

    /// Adds to a peer's misbehavior score and bans it at the threshold, even if it has
    /// disconnected. Manual and local peers are only logged, since they are the operator's own
    /// machines.
    pub(super) fn punish(&mut self, id: PeerId, misbehavior: Misbehavior) {
        // Messages sent before a ban may finish validation later and must not extend the ban.
        if self.swarm.behaviour().gate.is_blocked(&id) {
            return;
        }
        let now = self.now();
        let result = self.scores.punish(now, id, misbehavior);
        tracing::debug!(peer = %id, fault = ?misbehavior, score = self.scores.get(now, &id), "peer misbehaved");
        if result == BanAction::Tolerate {
            return;
        }
        let Some(offender) = self.peers.offender(&id) else {
            return;
        };
        if offender.is_ban_exempt {
            if let Some(peer) = self.peers.get_mut(&id) {
                if !peer.warned && self.log_limiter.allows(now) {
                    tracing::warn!(peer = %id, fault = ?misbehavior, "local or manual peer is misbehaving; not banning it (logged once per connection)");
                }
                peer.warned = true;
            }
            return;
        }
        let unix = unix_now();
        let ban = self.book.punish(id, unix);
        let time = Duration::from_secs(ban.until.saturating_sub(unix));
        if self.log_limiter.allows(now) {
            tracing::warn!(peer = %id, fault = ?misbehavior, hours = time.as_secs() / 3_600, "peer banned");
        }
        let gate = &mut self.swarm.behaviour_mut().gate;
        gate.block_peer(id, time);
        if let Some((owned, banned)) = offender.ip.map(|ip| gate.count_ban(ip))
            && banned >= BANS_PER_IP
        {
            let host = BanTarget::Subnet(owned);
            gate.block(host, time);
            self.book.ban(&host, unix, ban.until);
        }
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.dialer.suspend(now, &id, millis);
        self.disconnect(id);
    }
}
