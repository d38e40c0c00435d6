//! What handles ask for.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::Service;
use crate::{
    network::{
        AddedPeer, BanInfo, KnownPeer, PeerInfo,
        discovery::{Route, ip_of, socket_text},
        handle::{Command, PeerChoice, RemoveTarget},
        peers::{BanTarget, Peer, Source},
    },
    primitives::unix_now,
};

impl Service {
    /// A handle that no longer waits does not need the answer.
    pub(super) fn on_command(&mut self, command: Command) {
        match command {
            Command::Peers(reply) => {
                let _ = reply.send(self.peer_infos());
            }
            Command::Add(route, reply) => {
                let _ = reply.send(!self.dialer.has_manual(&route));
                self.add_target(Source::Manual, route);
            }
            Command::Try(route, reply) => {
                self.add_target(Source::OneShot, route);
                let _ = reply.send(());
            }
            Command::Remove(target, reply) => {
                let _ = reply.send(self.remove(target));
            }
            Command::Added(reply) => {
                let _ = reply.send(self.added_peers());
            }
            Command::Known(reply) => {
                let _ = reply.send(self.known_peers());
            }
            Command::Disconnect(choice, reply) => {
                let found = self.choose(&choice);
                for peer in &found {
                    self.disconnect(*peer);
                }
                let _ = reply.send(!found.is_empty());
            }
            Command::Ban(target, until, reply) => {
                let _ = reply.send(self.ban(target, until));
            }
            Command::Unban(target, reply) => {
                let found = self.book.unban(&target, unix_now());
                self.forgive(&target);
                let _ = reply.send(found);
            }
            Command::Bans(reply) => {
                let bans = self.book.bans(unix_now()).into_iter();
                let infos = bans.map(|(target, ban)| BanInfo {
                    target: target.to_string(),
                    created: ban.created,
                    until: ban.until,
                });
                let _ = reply.send(infos.collect());
            }
            Command::ClearBans(reply) => {
                for (target, _) in self.book.bans(unix_now()) {
                    self.forgive(&target);
                }
                self.book.clear_bans();
                let _ = reply.send(());
            }
            Command::SetActive(active, reply) => {
                self.set_active(active);
                let _ = reply.send(());
            }
            #[cfg(test)]
            Command::Panic => panic!("boo in the network"),
        }
    }

    /// Adds a manual or one-shot target, overriding any ban on its peer ID.
    fn add_target(&mut self, source: Source, route: Route) {
        let now = self.now();
        if let Some(peer) = route.peer() {
            let behaviour = self.swarm.behaviour_mut();
            if source == Source::Manual {
                behaviour.gate.add_manual(&peer);
                // The peer may already be connected.
                if let Some(peer) = self.peers.get_mut(&peer) {
                    peer.manual = true;
                }
            } else {
                behaviour.gate.unblock_peer(&peer);
            }
        }
        if self.dialer.add(source, route, now).is_none() {
            tracing::warn!("cannot add the peer: too many dial targets");
        }
    }

    fn remove(&mut self, target: RemoveTarget) -> bool {
        let peers = match target {
            RemoveTarget::Route(route) => self.dialer.remove(&route),
            RemoveTarget::Peer(id) => id
                .parse()
                .ok()
                .filter(|id| self.peers.contains(id))
                .map(|id| vec![id]),
        };
        let found = peers.is_some();
        for peer in peers.unwrap_or_default() {
            self.swarm.behaviour_mut().gate.remove_manual(&peer);
            self.disconnect(peer);
        }
        found
    }

    fn added_peers(&self) -> Vec<AddedPeer> {
        let added = self.dialer.manual();
        let infos = added.into_iter().map(|(route, peers)| {
            let connected = peers.iter().filter_map(|peer| self.peers.get(peer));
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

    fn known_peers(&self) -> Vec<KnownPeer> {
        // Use a different order on each call.
        let salt = self.chance.addresses.wrapping_add(self.now());
        let all = self.book.address_book().all(salt).into_iter();
        all.map(|(peer, address, last_seen)| KnownPeer {
            peer_id: peer.to_string(),
            address: address.to_string(),
            last_seen,
        })
        .collect()
    }

    /// The connected peers that match an operator's selector.
    fn choose(&self, choice: &PeerChoice) -> Vec<PeerId> {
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
        let all = self.peers.iter();
        all.filter(|(id, peer)| is_meant(id, peer))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Applies a manual ban. Manual peers are exempt and must be removed before they can be banned.
    fn ban(&mut self, target: BanTarget, until: u64) -> bool {
        if let BanTarget::Peer(peer) = &target
            && self.dialer.is_manual(peer)
        {
            return false;
        }
        let unix = unix_now();
        self.book.ban(&target, unix, until);
        let time = Duration::from_secs(until.saturating_sub(unix));
        self.swarm.behaviour_mut().gate.block(target, time);
        let now = self.now();
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let is_banned = |id: &PeerId, peer: &Peer| match &target {
            BanTarget::Peer(banned) => id == banned,
            BanTarget::Subnet(subnet) => peer
                .connections
                .iter()
                .any(|one| ip_of(&one.address).is_some_and(|ip| subnet.contains(ip))),
        };
        let banned: Vec<PeerId> = self
            .peers
            .iter()
            .filter(|(id, peer)| !peer.manual && is_banned(id, peer))
            .map(|(id, _)| *id)
            .collect();
        if let BanTarget::Peer(peer) = &target {
            self.dialer.suspend(now, peer, millis);
        }
        tracing::info!(%target, until, disconnected = banned.len(), "manual ban added");
        for peer in banned {
            self.disconnect(peer);
        }
        true
    }

    fn set_active(&mut self, active: bool) {
        tracing::info!(active, "network activity changed");
        self.swarm.behaviour_mut().gate.set_closed(!active);
        if !active {
            let connected: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
            for peer in connected {
                self.disconnect(peer);
            }
        }
        self.publish_status();
    }

    fn forgive(&mut self, target: &BanTarget) {
        self.swarm.behaviour_mut().gate.unblock(target);
        if let BanTarget::Peer(peer) = target {
            self.dialer.resume(peer);
        }
    }

    fn peer_infos(&self) -> Vec<PeerInfo> {
        let now = self.now();
        let gossip = &self.swarm.behaviour().gossip;
        self.peers
            .iter()
            .filter_map(|(id, peer)| {
                let status = peer.status.as_ref()?;
                let connection = peer.connections.first()?;
                Some(PeerInfo {
                    number: peer.key.0,
                    peer_id: id.to_string(),
                    address: connection.address.to_string(),
                    transport: transport(&connection.address),
                    inbound: connection.inbound,
                    reserved: peer.manual,
                    connected_seconds: now.saturating_sub(connection.since) / 1_000,
                    latency_ms: peer.latency,
                    least_latency_ms: peer.min_latency,
                    bytes: self.bandwidth.of(id),
                    agent: peer.agent.clone(),
                    height: status.best_height,
                    best_hash: status.best_hash,
                    work: status.total_work,
                    score: self.scores.get(now, id),
                    gossip_score: gossip.peer_score(id).unwrap_or_default(),
                    messages_received: peer.received,
                    messages_sent: peer.sent,
                })
            })
            .collect()
    }
}

/// The transport name of a connection: the last protocol in its multiaddr, other than `/p2p`.
fn transport(address: &Multiaddr) -> String {
    let parts = address
        .iter()
        .filter(|part| !matches!(part, Protocol::P2p(_)));
    let last = parts.last().map_or("", |part| part.tag());
    last.into()
}
