//! The network task: owns the swarm and everything that changes with it.
//!
//! Started by [`spawn`], ended by its token. It waits for five things (swarm events, results of
//! helper tasks, commands, events of chain and mempool, the clock) and handles each without
//! waiting for anything else.
//!
//! | where | what |
//! |---|---|
//! | `start` | the task is built |
//! | `clock`, `ticks` | when something is due, and what is done then |
//! | `commands`, `status` | what handles ask for, and what they are told without asking |
//! | `dialling`, `connections` | connections are made; peers are greeted, watched, punished and dropped |
//! | `addresses`, `own_addresses`, `kademlia` | addresses of others, and our own |
//! | `gossip` | gossiped blocks and transactions: judged, relayed, published |
//! | `compact` | large blocks are put together from their announcements |
//! | `requests`, `sync`, `missed` | what peers are asked: in general, for the chain, for what waits in their mempools |
//! | `serving`, `answering` | what they are answered, and the requests that are open |
//! | `calls`, `transactions`, `facts` | calls of chain and mempool, in helper tasks |
//! | `done`, `chain` | what these bring back, and what is done with it and with events of chain and mempool |

mod addresses;
mod chain;
mod chain_snapshot;
mod clock;
mod commands;
mod compact;
mod connections;
mod dialing;
mod gossip;
mod kademlia;
mod mempool_sync;
mod requests;
mod serving;
mod start;
mod status;
mod sync;
mod task_result;
mod ticks;
mod tx_validation;
mod validation;

use std::{collections::HashMap, hash::RandomState, iter};

use futures::StreamExt;
use libp2p::{
    Swarm,
    request_response::OutboundRequestId,
    swarm::{ConnectionId, SwarmEvent},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

pub use start::{check_external_address, check_free, check_peer_address, spawn};

use super::discovery::OwnAddresses;
use super::req_resp::InboundRequests;
use super::{
    NetworkConfig, NetworkError, NetworkStatus,
    behaviour::{Behaviour, BehaviourEvent},
    compact::{CompactBlocks, ReconstructionId},
    discovery::PeerStore,
    gossip::{Delivery, drain_deliveries},
    handle::Command,
    peers::{Dialer, PeerTable, Scores},
    sync::{MempoolSync, RequestId},
    transport::Bandwidth,
};
use crate::{
    chain::ChainHandle,
    mempool::MempoolHandle,
    primitives::{BlockHash, ChainId},
    util::LogLimiter,
    wire::{Protocol, Status},
};
use clock::Clock;
use dialing::Dial;
use gossip::Gossip;
use sync::Syncing;
use task_result::TaskResult;

/// Events of chain and mempool that are handled in one turn.
const EVENTS_AT_ONCE: usize = 256;

/// A request of ours that is in flight.
#[derive(Debug, Clone, Copy)]
enum Outgoing {
    Status,
    Sync(RequestId),
    /// For transactions of an announced block.
    BlockTransactions(ReconstructionId),
    Mempool,
    Addresses,
}

/// What tells networks apart.
struct NetworkId {
    chain_id: ChainId,
    genesis: BlockHash,
}

impl NetworkId {
    /// Whether a peer with this status is on it.
    fn is_of(&self, status: &Status) -> bool {
        status.chain_id == self.chain_id && status.genesis == self.genesis
    }
}

/// What decides where nobody else is to foresee it.
struct Chance {
    /// Which of many addresses are dialled and given.
    addresses: u64,
    /// Who can be spared.
    peers: RandomState,
}

/// The state of the task. What belongs together is a part with methods of its own; what takes several parts is a method of this,
/// in the file of its subject.
struct Service {
    config: NetworkConfig,
    network: NetworkId,
    clock: Clock,
    swarm: Swarm<Behaviour>,
    chain: ChainHandle,
    mempool: MempoolHandle,
    tasks: JoinSet<TaskResult>,
    status: watch::Sender<NetworkStatus>,

    // Whom we know, and who is connected.
    peers: PeerTable,
    book: PeerStore,
    own_addresses: OwnAddresses,
    dialer: Dialer,
    /// Dials under way.
    dials: HashMap<ConnectionId, Dial>,
    scores: Scores,
    chance: Chance,
    bandwidth: Bandwidth,
    /// Of lines that whoever connects can cause.
    log_limiter: LogLimiter,
    /// Of those about peers that were given by hand, which are dialled on whatever they are.
    manual_log_limiter: LogLimiter,

    // What we have to do with them.
    /// Our requests.
    outgoing: HashMap<(Protocol, OutboundRequestId), Outgoing>,
    answering: InboundRequests,
    syncing: Syncing,
    gossip: Gossip,
    compact: CompactBlocks,
    /// Whose mempools we ask.
    missed: MempoolSync,
}

/// What to tell the logs when a handler found something it cannot go on with.
type Step = Result<(), NetworkError>;

impl Service {
    /// Milliseconds since the start.
    fn now(&self) -> u64 {
        self.clock.now()
    }

    /// Runs until the token is cancelled or something fails.
    async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        cancel: CancellationToken,
    ) -> Result<(), NetworkError> {
        let mut events = self.chain.subscribe();
        let mut clock = tokio::time::interval(ticks::TICK);
        clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut commands_open = true;
        loop {
            tokio::select! {
                () = cancel.cancelled() => break,
                (event, deliveries) = next_event(&mut self.swarm) => {
                    self.on_deliveries(&deliveries);
                    if let Some(event) = event {
                        self.on_swarm_event(event);
                    }
                }
                Some(done) = self.tasks.join_next() => {
                    self.on_done(done.map_err(|error| NetworkError::Task(error.to_string()))?)?;
                }
                command = commands.recv(), if commands_open => match command {
                    Some(command) => self.on_command(command),
                    None => commands_open = false,
                },
                event = events.next() => {
                    self.on_node_event(event);
                    // A block takes thousands of payments out of the mempool, which tells of each.
                    for event in iter::from_fn(|| events.try_next()).take(EVENTS_AT_ONCE) {
                        self.on_node_event(event);
                    }
                }
                _ = clock.tick() => self.on_tick(),
            }
        }
        self.shut_down().await;
        Ok(())
    }

    fn on_swarm_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour_event(event),
            SwarmEvent::ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                ..
            } => self.on_connected(peer_id, connection_id, &endpoint),
            SwarmEvent::ConnectionClosed {
                peer_id,
                connection_id,
                cause,
                ..
            } => self.on_disconnected(peer_id, connection_id, cause),
            SwarmEvent::OutgoingConnectionError {
                connection_id,
                peer_id,
                error,
            } => self.on_dial_error(connection_id, peer_id, error),
            SwarmEvent::NewListenAddr { address, .. } => {
                tracing::info!(%address, "listening");
                self.publish_status();
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                tracing::info!(%address, "no longer listening");
                self.publish_status();
            }
            SwarmEvent::ListenerClosed { reason, .. } => {
                tracing::error!(?reason, "listener closed");
                self.publish_status();
            }
            SwarmEvent::ListenerError { error, .. } => {
                tracing::warn!(%error, "listener error");
            }
            SwarmEvent::IncomingConnectionError { error, .. } => {
                tracing::debug!(%error, "inbound connection failed");
                self.hint_at_network_key(&error);
            }
            // Others tell of steps whose results come as events of their own.
            _ => {}
        }
    }

    fn on_behaviour_event(&mut self, event: BehaviourEvent) {
        match event {
            BehaviourEvent::Identify(event) => self.on_identify(event),
            BehaviourEvent::Ping(event) => self.on_ping(event),
            BehaviourEvent::Mdns(event) => self.on_mdns(event),
            BehaviourEvent::DuplicateId(addresses) => self.on_own_id_announced(&addresses),
            BehaviourEvent::Kademlia(told) => self.on_told(told),
            BehaviourEvent::Status(event) => self.on_request_event(Protocol::Status, event),
            BehaviourEvent::Headers(event) => self.on_request_event(Protocol::Headers, event),
            BehaviourEvent::Blocks(event) => self.on_request_event(Protocol::Blocks, event),
            BehaviourEvent::BlockTransactions(event) => {
                self.on_request_event(Protocol::BlockTransactions, event);
            }
            BehaviourEvent::Mempool(event) => self.on_request_event(Protocol::Mempool, event),
            BehaviourEvent::Addresses(event) => {
                self.on_request_event(Protocol::Addresses, event);
            }
            BehaviourEvent::Gossip(event) => self.on_gossip(event),
            BehaviourEvent::ConnectionGate(never) => match never {},
        }
    }
}

/// Polls the swarm once it has something, and takes what was delivered by gossip meanwhile (see
/// [`drain_deliveries`]): after every poll, on the thread that polled.
async fn next_event(
    swarm: &mut Swarm<Behaviour>,
) -> (Option<SwarmEvent<BehaviourEvent>>, Vec<Delivery>) {
    use std::task::Poll;
    std::future::poll_fn(|context| {
        let poll = swarm.poll_next_unpin(context);
        let deliveries = drain_deliveries();
        match poll {
            Poll::Ready(event) => Poll::Ready((event, deliveries)),
            Poll::Pending if !deliveries.is_empty() => Poll::Ready((None, deliveries)),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}
