//! The network task: an event loop that dispatches to the drivers of the other directories.
//!
//! [`Service::run`] waits for swarm events, background task results, commands, chain and mempool
//! events, and timer ticks, and handles each without blocking. Each driver owns its state and gets
//! the shared [`Context`] as an argument. It notifies another driver by emitting an [`Effect`].

mod config_checks;
mod requests;
mod start;
mod ticks;

pub use config_checks::{
    canonical_peer_address, check_config, check_external_address, check_free, check_peer_address,
};
pub use start::start;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{PeerId, identify};
use quarry_chain::events::{
    ChainEvent, Event as NodeEvent, EventReader, Lagged, MempoolEvent, Published,
};
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::behaviour::BehaviourEvent;
use crate::context::{Context, Effect};
use crate::diagnosis::Diagnoser;
use crate::diagnosis::reporter::Reporter;
use crate::discovery::driver::Discovery;
use crate::discovery::driver::dialing::DialManager;
use crate::handle::Command;
use crate::peers::driver::allowed::AllowList;
use crate::peers::driver::bans::{self, BanManager};
use crate::peers::driver::connections::{self, ConnectionManager};
use crate::peers::driver::status_exchange::{self, StatusExchange};
use crate::peers::{Peer, Source};
use crate::relay::compact::{Action as CompactAction, CompactBlocks, ReconstructionId};
use crate::relay::driver::mempool_sync::{self, MempoolSyncDriver};
use crate::relay::driver::{self as relay, BlockRelay, CompactDriver, TransactionRelay};
use crate::relay::gossip::{Inbox, Incoming, Kind};
use crate::req_resp::driver::RequestServer;
use crate::req_resp::{Version, info};
use crate::sync::driver::{SyncDriver, chain_up_to, startup};
use crate::sync::{BlockValidationResult, SyncEvent};
use crate::task_result::TaskResult;
use crate::timer::Timer;
use crate::wire::Protocol;
use crate::{AllowedPeer, NetworkError};

/// Interval of peer maintenance: dials, polls and timeouts that are measured in seconds.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between writes of the peers file.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum queued chain and mempool events handled per loop iteration.
const EVENTS_AT_ONCE: usize = 256;

/// The reason given for dropping a peer that lacks the status protocol.
const NO_STATUS: &str = "the peer does not serve Quarry's status protocol";

/// The event loop and the drivers that it calls.
struct Service {
    ctx: Context,
    discovery: Discovery,
    dialing: DialManager,
    connections: ConnectionManager,
    allowed: AllowList,
    bans: BanManager,
    status: StatusExchange,
    sync: SyncDriver,
    mempool_sync: MempoolSyncDriver,
    inbox: Inbox,
    blocks: BlockRelay,
    transactions: TransactionRelay,
    compact: CompactDriver,
    server: RequestServer,
    reporter: Reporter,
    diagnoser: Diagnoser,
    maintenance_timer: Timer,
    save_timer: Timer,
    sync_log_timer: Timer,
}

impl Service {
    /// Runs until `cancel` is cancelled or a fatal error occurs.
    async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        cancel: CancellationToken,
    ) -> Result<(), NetworkError> {
        let mut events = self.ctx.chain.subscribe();
        let mut new_block = self.ctx.chain.new_block();
        let mut tick = pin!(sleep(Duration::ZERO));
        let mut commands_open = true;
        loop {
            tokio::select! {
                () = cancel.cancelled() => break,
                event = self.ctx.swarm.select_next_some() => self.on_swarm_event(event),
                Some(batch) = self.transactions.validations.next() => {
                    self.transactions.on_batch_validated(&mut self.ctx, batch);
                }
                Some(joined) = self.ctx.tasks.join_next() => {
                    let result = joined.map_err(|error| NetworkError::Task(error.to_string()))?;
                    self.on_task_result(result)?;
                    self.blocks.release_orphans(&mut self.ctx);
                }
                command = commands.recv(), if commands_open => match command {
                    Some(command) => self.on_command(command),
                    None => commands_open = false,
                },
                () = events.readable() => self.on_queued_events(&mut events),
                Ok(()) = new_block.changed() => {
                    let block = new_block.borrow_and_update().clone();
                    // These may announce the block's ancestors, which peers need first.
                    self.on_queued_events(&mut events);
                    if let Some(block) = block {
                        self.transactions.flush(&mut self.ctx);
                        self.blocks.announce_early(&mut self.ctx, &self.sync, &block);
                    }
                }
                () = &mut tick => {
                    self.on_tick();
                    tick.as_mut().reset(Instant::now() + ticks::MAX_PAUSE);
                }
            }
            self.apply_effects();
            self.validate_gossip();
            self.transactions.publish_due(&mut self.ctx);
            self.sync_mempool();
            self.discovery.save_if_due(&mut self.ctx);
            self.advance_tick(tick.as_mut());
        }
        self.shut_down().await;
        Ok(())
    }

    /// Starts validating the gossip that no earlier message of the other kind holds up.
    fn validate_gossip(&mut self) {
        while let Some(message) = self.next_gossip() {
            match message.kind {
                Kind::Block => self.blocks.on_message(&mut self.ctx, message),
                Kind::Transactions => self.transactions.on_message(&mut self.ctx, message),
            }
            self.apply_effects();
        }
    }

    /// Takes the oldest gossip message, unless it must wait for the validation of earlier messages
    /// of the other kind. Blocks and transactions thus stay in their order of arrival.
    fn next_gossip(&mut self) -> Option<Incoming> {
        let must_wait = |kind| match kind {
            Kind::Block => !self.transactions.validations.is_empty(),
            Kind::Transactions => self.blocks.is_busy() || !self.compact.machine.is_empty(),
        };
        self.inbox.pop(self.ctx.now(), must_wait)
    }

    /// Delivers all pending effects, then passes the state of compact block reconstruction to the
    /// components that wait for it.
    fn apply_effects(&mut self) {
        self.deliver_effects();
        // The effects come first, so that sync learns of a reconstructed block before it could
        // request that block.
        let compact = &self.compact.machine;
        self.sync.set_reconstructions(&mut self.ctx, compact.reconstructions());
        self.server.serve_deferred(&mut self.ctx, compact);
        self.deliver_effects();
    }

    /// Delivers all pending effects, including those that they cause.
    fn deliver_effects(&mut self) {
        while let Some(effect) = self.ctx.next_effect() {
            let ctx = &mut self.ctx;
            let store = &mut self.discovery.store;
            let dialer = &mut self.dialing.dialer;
            match effect {
                Effect::Misbehaved(peer, misbehavior) => {
                    self.bans.penalize(ctx, store, dialer, peer, misbehavior)
                }
                Effect::Incompatible(peer, reason) => {
                    self.bans.drop_incompatible(ctx, dialer, peer, reason)
                }
                Effect::Sync(event) => self.sync.handle(ctx, *event),
                Effect::CompactBlock { peer, compact, relayed } => {
                    if ctx.peers.by_key(peer).is_some_and(|id| ctx.is_allowed(&id)) {
                        self.compact.machine.refill_quota(peer);
                    }
                    self.sync.on_compact_block_received(compact.header.hash());
                    self.drive_compact(|machine, now| {
                        machine.announced(now, peer, *compact, relayed)
                    })
                }
                Effect::BlockDropped(hash) => self.compact.machine.forget(&hash),
                Effect::TransactionsDropped(peer) => {
                    if let Some(peer) = ctx.peers.get(&peer) {
                        self.mempool_sync.schedule.on_gap(ctx.now(), peer.key);
                    }
                }
                Effect::RebroadcastSoon => self.transactions.rebroadcast_soon(ctx.now()),
                Effect::PublishStatus => self.publish_status(),
            }
        }
    }

    fn on_swarm_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        let ctx = &mut self.ctx;
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour_event(event),
            SwarmEvent::ConnectionEstablished {
                peer_id: peer,
                connection_id: id,
                endpoint,
                ..
            } => {
                let is_manual =
                    self.dialing.on_connected(ctx, &mut self.discovery, peer, id, &endpoint);
                let dialer = &self.dialing.dialer;
                self.connections.on_connected(ctx, dialer, peer, id, &endpoint, is_manual);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, cause, .. } => {
                self.connections.on_closed(connection_id);
                let dialer = &mut self.dialing.dialer;
                if let Some(peer) =
                    connections::on_disconnected(ctx, dialer, peer_id, connection_id, cause)
                {
                    self.on_peer_disconnected(peer_id, &peer);
                }
            }
            SwarmEvent::OutgoingConnectionError { connection_id, peer_id, error } => {
                self.dialing.on_dial_error(ctx, &mut self.discovery, connection_id, peer_id, error)
            }
            SwarmEvent::NewListenAddr { address, .. } => {
                log::info!(%address, "listening");
                self.dialing.dialer.retry_all(ctx.now());
                if ctx.config.mdns {
                    self.diagnoser.multicast.on_listen_address(&address);
                }
                self.publish_status();
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                log::info!(%address, "no longer listening");
                let addresses = &mut self.discovery.own_addresses;
                self.diagnoser.port_mapping.remove(ctx, addresses, &address);
                self.connections.on_address_lost(ctx, &mut self.dialing.dialer, &address);
                self.publish_status();
            }
            SwarmEvent::ListenerClosed { reason, .. } => {
                log::error!(?reason, "listener closed");
                self.publish_status();
            }
            SwarmEvent::ListenerError { error, .. } => {
                log::warn!(%error, "listener error");
            }
            SwarmEvent::IncomingConnectionError { error, send_back_addr, .. } => {
                log::debug!(%error, "inbound connection failed");
                self.connections.explain_failed_handshake(ctx, &send_back_addr, &error);
            }
            // The remaining events are intermediate steps whose outcomes are handled above.
            _ => {}
        }
    }

    /// Removes a peer from every component after its last connection has closed.
    fn on_peer_disconnected(&mut self, id: PeerId, peer: &Peer) {
        let now = self.ctx.now();
        let key = peer.key;
        self.dialing.dialer.on_disconnected(now, &id, peer.disconnect_reason(now));
        self.sync.handle(&mut self.ctx, SyncEvent::PeerGone { peer: key });
        self.server.requests.drop_deferred(id);
        self.drive_compact(|machine, now| machine.remove_peer(now, key));
        self.apply_effects();
        self.mempool_sync.schedule.remove_peer(key);
        self.server.remove_peer(&mut self.ctx, id, key);
        self.server.serve_next(&mut self.ctx, &self.compact.machine);
        self.publish_status();
    }

    fn on_behaviour_event(&mut self, event: BehaviourEvent) {
        use Version::{V1, V2};
        let ctx = &mut self.ctx;
        match event {
            BehaviourEvent::Identify(identify::Event::Received {
                peer_id,
                info,
                connection_id,
            }) => self.on_identify(peer_id, connection_id, &info),
            BehaviourEvent::Identify(_) => {}
            BehaviourEvent::Ping(event) => connections::on_ping(ctx, event),
            BehaviourEvent::Mdns(event) | BehaviourEvent::MdnsIpv6(event) => {
                self.dialing.on_mdns(ctx, &self.discovery, event)
            }
            BehaviourEvent::Upnp(event) => {
                let addresses = &mut self.discovery.own_addresses;
                self.diagnoser.port_mapping.on_event(ctx, addresses, event);
                self.publish_status();
            }
            BehaviourEvent::Info(info::Event::Message { peer, message, .. }) => {
                self.diagnoser.on_info(ctx, peer, message)
            }
            BehaviourEvent::Info(_) => {}
            BehaviourEvent::DuplicateId(addresses) => {
                self.dialing.on_own_id_announced(ctx, &self.discovery, &addresses)
            }
            BehaviourEvent::Kademlia(peer) => {
                self.discovery.on_kademlia_peer(ctx, &mut self.dialing.dialer, peer)
            }
            BehaviourEvent::Status(event) => self.on_request_event(Protocol::Status, V1, event),
            BehaviourEvent::Headers(event) => self.on_request_event(Protocol::Headers, V1, event),
            BehaviourEvent::Blocks(event) => self.on_request_event(Protocol::Blocks, V1, event),
            BehaviourEvent::HintedBlocks(event) => {
                self.on_request_event(Protocol::Blocks, V2, event)
            }
            BehaviourEvent::BlockTransactions(event) => {
                self.on_request_event(Protocol::BlockTransactions, V1, event)
            }
            BehaviourEvent::Mempool(event) => self.on_request_event(Protocol::Mempool, V1, event),
            BehaviourEvent::Addresses(event) => {
                self.on_request_event(Protocol::Addresses, V1, event)
            }
            BehaviourEvent::Gossip(event) => relay::on_event(ctx, &mut self.inbox, event),
            BehaviourEvent::Gate(never) => match never {},
        }
    }

    /// Handles a peer's identify message, whose protocols show which network the peer is on.
    fn on_identify(&mut self, peer: PeerId, connection: ConnectionId, info: &identify::Info) {
        let ctx = &mut self.ctx;
        let dialer = &mut self.dialing.dialer;
        connections::on_identify(ctx, peer, connection, info.listen_addrs.clone());

        let our_network = ctx.network.chain_id.short();
        match status_exchange::network_of(&our_network, info) {
            Some(network) if network == our_network => {
                self.diagnoser.clocks.on_identify(ctx.now(), peer, info);
                self.discovery.on_identify(ctx, dialer, peer, info);
            }
            Some(network) => {
                self.diagnoser.other_networks.on_identify(ctx, dialer, peer, network, info)
            }
            None => ctx.emit(Effect::Incompatible(peer, NO_STATUS)),
        }
    }

    /// Passes the result of a background task to its driver. An error stops the network task.
    fn on_task_result(&mut self, result: TaskResult) -> Result<(), NetworkError> {
        let ctx = &mut self.ctx;
        match result {
            TaskResult::Snapshot(snapshot) => self.sync.on_snapshot(ctx, snapshot),
            TaskResult::Validated(event) => {
                log_validated(&event);
                // Our peers do not know that we have synced, nor that we can now serve the blocks.
                if matches!(event, SyncEvent::BlocksValidated { .. }) {
                    status_exchange::report_tip_to_all(ctx);
                }
                self.sync.on_validated(ctx, event);
            }
            TaskResult::BlocksDecoded(request, result) => self.sync.on_blocks(ctx, request, result),
            TaskResult::RangeDecoded(request, result) => self.sync.on_range(ctx, request, result),
            TaskResult::ResponseBuilt {
                peer,
                protocol,
                ticket,
                upload,
                bytes,
                channel,
                response,
            } => {
                let is_still_wanted = self.server.requests.budget.built(ctx.now(), ticket, bytes);
                if is_still_wanted {
                    if let Some(upload) = upload {
                        self.server.uploads.charge(upload, bytes);
                    }
                    ctx.send_response(peer, protocol, channel, response);
                }
                self.server.serve_next(ctx, &self.compact.machine);
            }
            TaskResult::GossipBlockValidated { source, hash, result, proven_chain, snapshot } => {
                relay::blocks::on_block_validated(ctx, source, result);
                self.blocks.on_submitted(ctx, source, proven_chain, snapshot);
                if result == BlockValidationResult::Accepted
                    && let Some(peer) = source.and_then(|id| ctx.peers.get(&id))
                {
                    self.compact
                        .machine
                        .on_accepted(ReconstructionId { block: hash, peer: peer.key });
                }
                self.compact.machine.forget(&hash);
            }
            TaskResult::GossipHeaderSubmitted { source, proven_chain, snapshot } => {
                self.blocks.on_submitted(ctx, source, proven_chain, snapshot)
            }
            TaskResult::CompactMatched { id, matches } => {
                let is_downloading = self.is_block_arriving(id.block);
                self.drive_compact(|machine, now| machine.matched(now, id, matches, is_downloading))
            }
            TaskResult::CompactAssembled { id, block } => {
                self.drive_compact(|machine, now| machine.assembled(now, id, block))
            }
            TaskResult::MempoolFilterBuilt { peer, after, filter } => {
                mempool_sync::request_ids(ctx, peer, after, filter)
            }
            TaskResult::MempoolPageValidated { source, key, page } => {
                self.mempool_sync.on_page_validated(ctx, &mut self.transactions, source, key, page)
            }
            TaskResult::OwnTransactions(transactions) => {
                // Only basic peers, which do not compare mempools periodically, need a rebroadcast.
                let excluded: Vec<_> = ctx
                    .peers
                    .iter()
                    .filter(|(_, peer)| !peer.is_basic)
                    .map(|(_, peer)| peer.key)
                    .collect();
                self.transactions.rebroadcast_own(&transactions, &excluded);
            }
            TaskResult::Resolved { target, addresses } => {
                self.dialing.on_resolved(ctx, &mut self.discovery, target, addresses)
            }
            TaskResult::DiskChecked(condition) => self.diagnoser.low_disk_space = condition,
            TaskResult::PeersFileSaved(result) => {
                self.discovery.is_saving = false;
                if let Err(error) = result {
                    log::warn!(%error, "cannot write the peers file");
                }
            }
            TaskResult::ChainStopped(reason) => return Err(NetworkError::Chain(reason)),
            // The node is shutting down, and is about to stop this service too.
            TaskResult::MempoolStopped => {}
        }
        Ok(())
    }

    /// Whether a trusted peer is sending the block's transactions, or sync is downloading it in
    /// full.
    fn is_block_arriving(&self, hash: BlockHash) -> bool {
        let has_trusted_sender = self
            .compact
            .machine
            .senders_of(hash)
            .filter_map(|key| self.ctx.peers.by_key(key))
            .any(|peer| self.ctx.is_trusted(&peer));
        has_trusted_sender || self.sync.is_downloading_in_full(&hash)
    }

    /// Handles a batch of chain and mempool events. One block can cause thousands of mempool
    /// removals.
    fn on_queued_events(&mut self, events: &mut EventReader) {
        let mut is_snapshot_stale = false;
        for _ in 0..EVENTS_AT_ONCE {
            let Some(event) = events.try_next() else {
                break;
            };
            is_snapshot_stale |= outdates_snapshot(&event);
            self.on_node_event(event);
        }
        if is_snapshot_stale {
            self.sync.refresh_snapshot(&mut self.ctx);
        }
    }

    fn on_node_event(&mut self, event: Result<Published, Lagged>) {
        match event {
            Ok(published) => match &*published.event {
                NodeEvent::Chain(event) => self.on_chain_event(event),
                NodeEvent::Mempool(MempoolEvent::Added { tx, txid, relay: true, .. }) => {
                    self.transactions.on_added(&mut self.ctx, txid, Arc::clone(tx))
                }
                // Other transactions from peers were relayed with their batch, and peer events are
                // our own.
                NodeEvent::Mempool(MempoolEvent::Added { .. } | MempoolEvent::Removed { .. })
                | NodeEvent::Peer(_)
                | NodeEvent::BlockSeen(_)
                | NodeEvent::Released(_) => {}
            },
            // Missed events need no replay: our status tells peers our tip and the digest of our
            // mempool, and they fetch what they lack.
            Err(Lagged { missed }) => {
                log::debug!(missed, "event subscription lagged");
                status_exchange::report_tip_to_all(&mut self.ctx);
            }
        }
    }

    fn on_chain_event(&mut self, event: &ChainEvent) {
        match event {
            ChainEvent::Connected { block, .. } => {
                self.compact.machine.on_connected(&block.hash());
                self.transactions.flush(&mut self.ctx);
                self.blocks.announce_tip(&mut self.ctx, &self.sync, Arc::clone(block));
            }
            ChainEvent::TipChanged { hash, .. } => {
                let tip = chain_up_to(self.ctx.chain.reader(), hash);
                let recipients = self.blocks.take_recipients(hash);
                status_exchange::report_tip(&mut self.ctx, tip, &recipients);
            }
            ChainEvent::Disconnected { hash, .. } => {
                self.blocks.on_block_disconnected(hash);
                self.status.on_block_disconnected(self.ctx.now());
            }
            ChainEvent::Reorg { .. }
            | ChainEvent::HeadersAdvanced { .. }
            | ChainEvent::Rejected { .. } => {}
        }
    }

    /// Executes a command. A failed reply is ignored: it means that the handle stopped waiting.
    fn on_command(&mut self, command: Command) {
        self.discovery.is_save_due |=
            matches!(command, Command::Ban(..) | Command::Unban(..) | Command::ClearBans(_));
        let ctx = &mut self.ctx;
        let store = &mut self.discovery.store;
        let dialer = &mut self.dialing.dialer;
        match command {
            Command::Peers(reply) => {
                let _ = reply.send(self.reporter.peers(ctx, &self.bans, &self.sync));
            }
            Command::AddPeer(route, reply) => {
                let _ = reply.send(!dialer.has_manual(&route));
                self.dialing.add_target(ctx, Source::Manual, route);
            }
            Command::TryPeer(route, reply) => {
                self.dialing.add_target(ctx, Source::OneShot, route);
                let _ = reply.send(());
            }
            Command::RemovePeer(target, reply) => {
                ctx.last_failure = None;
                let _ = reply.send(self.dialing.remove(ctx, target));
            }
            Command::AddedPeers(reply) => {
                let _ = reply.send(self.dialing.manual_peers(ctx));
            }
            Command::KnownPeers(reply) => {
                let _ = reply.send(self.discovery.known_peers(ctx));
            }
            Command::Disconnect(selector, reply) => {
                let _ = reply.send(connections::disconnect_matching(ctx, &selector));
            }
            Command::Ban(target, until, reply) => {
                let _ = reply.send(bans::ban(ctx, store, dialer, target, until));
            }
            Command::Unban(target, reply) => {
                let _ = reply.send(bans::unban(ctx, store, dialer, &target));
            }
            Command::Bans(reply) => {
                bans::expire(ctx, store, dialer);
                let _ = reply.send(bans::list(ctx, store));
            }
            Command::ClearBans(reply) => {
                bans::clear(ctx, store, dialer);
                let _ = reply.send(());
            }
            Command::SetActive(active, reply) => {
                connections::set_active(ctx, active);
                self.publish_status();
                let _ = reply.send(());
            }
            Command::SetAllowed(peers, reply) => {
                self.set_allowed(peers);
                self.dialing.dial_due(&mut self.ctx, &mut self.discovery);
                let _ = reply.send(());
            }
            Command::LeaseAllowed(time, reply) => {
                let _ = reply.send(self.allowed.lease_until(ctx.now() + time));
            }
            #[cfg(test)]
            Command::ExhaustSideBlocks => self.blocks.side_blocks.charge(1 << 30),
            Command::Panic => panic!("boo in the network"),
        }
    }

    fn set_allowed(&mut self, peers: Option<Vec<AllowedPeer>>) {
        self.allowed.set(&mut self.ctx, &mut self.dialing.dialer, peers);
    }

    fn drive_compact<A: IntoIterator<Item = CompactAction>>(
        &mut self,
        input: impl FnOnce(&mut CompactBlocks, Duration) -> A,
    ) {
        self.compact.drive(&mut self.ctx, &mut self.blocks, input);
    }

    /// Starts a comparison of mempools that is due, and reports the end of the first one.
    fn sync_mempool(&mut self) {
        if self.mempool_sync.has_work(&self.ctx) && !self.awaits_blocks() {
            self.mempool_sync.request_page(&mut self.ctx, &self.transactions);
        }
        let lacks_mempool = self.mempool_sync.schedule.lacks_mempool();
        if lacks_mempool != self.reporter.published_chains().lacks_mempool {
            self.publish_status();
        }
    }

    /// Whether mempool sync waits for missing blocks. Transactions that spend their coins could not
    /// be accepted yet.
    fn awaits_blocks(&self) -> bool {
        let can_wait = self.mempool_sync.schedule.can_await_blocks(self.ctx.now());
        self.sync.progress(&self.ctx).is_syncing() || (can_wait && self.sync.is_busy())
    }

    /// Publishes the network's state to the rest of the node. Also ends the startup wait for peers
    /// if it is over.
    fn publish_status(&mut self) {
        startup::update(&mut self.ctx, &self.dialing.dialer, self.sync.is_busy());
        let mut chains = self.sync.chains(&self.ctx);
        chains.lacks_mempool = self.mempool_sync.schedule.lacks_mempool();
        self.diagnoser.on_chains(&self.ctx, chains);
        self.reporter.publish(&self.ctx, &self.discovery, &self.sync, chains);
    }

    /// Flushes pending gossip and saves the peers file. Connections close when the swarm is
    /// dropped.
    async fn shut_down(mut self) {
        self.transactions.flush(&mut self.ctx);
        self.ctx.tasks.abort_all();
        // A write of the peers file that has begun cannot be aborted, and must end before the next
        // one. A write that was still queued is lost, so it is repeated.
        self.join_tasks().await;
        if self.discovery.is_saving {
            self.discovery.store.mark_changed();
        }
        self.discovery.save(&mut self.ctx);
        self.join_tasks().await;
        log::debug!("network stopped");
    }

    async fn join_tasks(&mut self) {
        while let Some(joined) = self.ctx.tasks.join_next().await {
            if let Ok(TaskResult::PeersFileSaved(Err(error))) = joined {
                log::warn!(%error, "cannot write the peers file");
            }
        }
    }
}

/// Whether sync needs a new chain snapshot after this event.
fn outdates_snapshot(event: &Result<Published, Lagged>) -> bool {
    let Ok(published) = event else {
        // Any of the missed events may have changed the chain.
        return true;
    };
    matches!(
        &*published.event,
        NodeEvent::Chain(
            ChainEvent::TipChanged { .. }
                | ChainEvent::HeadersAdvanced { .. }
                | ChainEvent::Rejected { .. }
        )
    )
}

fn log_validated(event: &SyncEvent) {
    if let SyncEvent::BlocksValidated { results, snapshot } = event {
        log::debug!(blocks = results.len(), tip = snapshot.tip_height, "blocks validated");
    } else if let SyncEvent::HeadersValidated { peer, result, snapshot, .. } = event {
        let best = snapshot.best_header_height;
        log::debug!(?peer, verdict = ?result, best, "headers validated");
    }
}
