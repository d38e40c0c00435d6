//! Reports the network status and peer details to handles.

use std::sync::atomic::Ordering;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use quarry_core::util::{log, millis};
use tokio::sync::watch;

use crate::context::Context;
use crate::discovery::driver::Discovery;
use crate::discovery::peer_id_of;
use crate::peers::driver::bans::BanManager;
use crate::sync::PeerChains;
use crate::sync::driver::SyncDriver;
use crate::transport::Bandwidth;
use crate::{NetworkMetrics, NetworkStatus, PeerInfo, SyncProgress};

/// Logs the progress of a sync, if one is running.
pub(crate) fn log_sync(progress: SyncProgress) {
    if progress.is_syncing() {
        log::info!("{progress}");
    }
}

/// Publishes the network's state to each `NetworkHandle`, through watch channels.
pub(crate) struct Reporter {
    status: watch::Sender<NetworkStatus>,
    peer_chains: watch::Sender<PeerChains>,
    bandwidth: Bandwidth,
}

impl Reporter {
    pub(crate) fn new(
        status: watch::Sender<NetworkStatus>,
        peer_chains: watch::Sender<PeerChains>,
        bandwidth: Bandwidth,
    ) -> Self {
        Self { status, peer_chains, bandwidth }
    }

    /// The bytes received from all peers since startup.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.bandwidth.total().received
    }

    /// Returns what handles last saw of the peers' chains.
    pub(crate) fn published_chains(&self) -> PeerChains {
        *self.peer_chains.borrow()
    }

    /// Passes each peer's byte counters to its activity record.
    pub(crate) fn sample_activity(&self, ctx: &mut Context) {
        let now = ctx.now();
        for (id, peer) in ctx.peers.iter_mut() {
            peer.activity.sample(now, self.bandwidth.of(id));
        }
    }

    /// Publishes the current status, and notifies subscribers if it has changed.
    pub(crate) fn publish(
        &self,
        ctx: &Context,
        discovery: &Discovery,
        sync: &SyncDriver,
        chains: PeerChains,
    ) {
        let have_chains_changed = self.peer_chains.send_replace(chains) != chains;
        // The miners wait on this channel while mining is paused. `invalidateblock` can pause
        // mining without changing the status, so subscribers are always notified during a pause.
        let must_notify = have_chains_changed || sync.progress(ctx).pauses_mining();

        let counts = ctx.peers.ready_counts();
        let local_id = *ctx.swarm.local_peer_id();
        let with_id = |address: &Multiaddr| match peer_id_of(address) {
            Some(_) => address.to_string(),
            None => format!("{address}/p2p/{local_id}"),
        };
        let listening = ctx.swarm.listeners().map(with_id).collect();
        let external = discovery.own_addresses.external().map(with_id).collect();
        let status = NetworkStatus {
            active: !ctx.swarm.behaviour().gate.is_closed(),
            peers: counts.total,
            inbound: counts.inbound,
            listening,
            external,
            metrics: self.metrics(ctx, discovery),
        };

        self.status.send_if_modified(|current| {
            // A change in the metrics alone does not wake subscribers.
            current.metrics = status.metrics.clone();
            let is_modified = must_notify || *current != status;
            *current = status;
            is_modified
        });
    }

    fn metrics(&self, ctx: &Context, discovery: &Discovery) -> NetworkMetrics {
        let gossipsub = &ctx.swarm.behaviour().gossip;
        NetworkMetrics {
            mesh_blocks: gossipsub.mesh_peers(&ctx.topics.blocks.hash()).count(),
            mesh_transactions: gossipsub.mesh_peers(&ctx.topics.transactions.hash()).count(),
            silent_links: ctx.counters.silent_links.load(Ordering::Relaxed),
            bans: discovery.store.bans(ctx.chain.now()).len(),
            addresses: discovery.store.address_book().len(),
            bytes: self.bandwidth.total(),
        }
    }

    /// Describes each peer that has completed the handshake.
    pub(crate) fn peers(
        &self,
        ctx: &Context,
        bans: &BanManager,
        sync: &SyncDriver,
    ) -> Vec<PeerInfo> {
        let now = ctx.now();
        let gossip = &ctx.swarm.behaviour().gossip;
        ctx.peers
            .iter()
            // The connections of excluded peers are being closed.
            .filter(|(id, _)| !ctx.swarm.behaviour().gate.is_excluded(id))
            .filter_map(|(id, peer)| {
                let best = peer.best()?;
                let connection = peer.connections.first()?;
                Some(PeerInfo {
                    number: peer.key.0,
                    peer_id: id.to_string(),
                    address: connection.address.to_string(),
                    transport: transport_name(&connection.address),
                    inbound: connection.inbound,
                    reserved: peer.is_manual || ctx.is_allowed(id),
                    connected_seconds: now.saturating_sub(connection.since).as_secs(),
                    latency_ms: peer.latency.map(millis),
                    least_latency_ms: peer.min_latency.map(millis),
                    bytes: self.bandwidth.of(id),
                    agent: peer.agent.clone(),
                    starting_height: peer.starting_height,
                    height: best.best_height,
                    best_hash: best.best_hash,
                    work: best.work,
                    score: bans.score(now, id),
                    gossip_score: gossip.peer_score(id).unwrap_or_default(),
                    messages_received: peer.messages_received,
                    messages_sent: peer.messages_sent,
                    presync_height: sync.machine.presync_height(peer.key),
                    exchanges_addresses: peer.exchanges_addresses,
                    addresses_received: peer.addresses_received,
                })
            })
            .collect()
    }
}

/// The transport name of a connection: the last protocol in its multiaddr, other than `/p2p`.
fn transport_name(address: &Multiaddr) -> String {
    let last = address.iter().filter(|part| !matches!(part, Protocol::P2p(_))).last();
    last.map_or("", |protocol| protocol.tag()).into()
}
