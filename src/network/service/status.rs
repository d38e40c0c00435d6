//! How the network is, for whoever watches it.

use libp2p::Multiaddr;

use super::Service;
use crate::{
    network::{NetworkMetrics, NetworkStatus, discovery::peer_id_of},
    primitives::unix_now,
};

impl Service {
    /// Publishes the current status, and notifies subscribers if it has changed.
    pub(super) fn publish_status(&mut self) {
        let (peers, inbound) = self.peers.counts();
        let local = *self.swarm.local_peer_id();
        let with_id = |address: &Multiaddr| match peer_id_of(address) {
            Some(_) => address.to_string(),
            None => format!("{address}/p2p/{local}"),
        };
        let listening = self.swarm.listeners().map(with_id).collect();
        let external = self.own_addresses.external().map(with_id).collect();
        let status = NetworkStatus {
            active: !self.swarm.behaviour().gate.is_closed(),
            peers,
            inbound,
            sync: self.syncing.machine.state(),
            listening,
            external,
            metrics: self.metrics(),
        };
        self.status.send_if_modified(|current| {
            // A change in the metrics alone does not wake subscribers.
            let changed = current.active != status.active
                || current.peers != status.peers
                || current.inbound != status.inbound
                || current.sync != status.sync
                || current.listening != status.listening
                || current.external != status.external;
            *current = status;
            changed
        });
    }

    fn metrics(&self) -> NetworkMetrics {
        let gossip = &self.swarm.behaviour().gossip;
        NetworkMetrics {
            mesh_blocks: gossip.mesh_peers(&self.gossip.topics.blocks.hash()).count(),
            mesh_transactions: gossip
                .mesh_peers(&self.gossip.topics.transactions.hash())
                .count(),
            silent_links: self.gossip.silent_links,
            bans: self.book.bans(unix_now()).len(),
            addresses: self.book.address_book().len(),
            bytes: self.bandwidth.total(),
        }
    }
}
