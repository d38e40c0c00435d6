//! The resources that all drivers share, and the effects by which they notify each other.
//!
//! A driver is the code that connects one job, such as sync or relay, to the swarm. The event loop
//! calls the drivers one at a time, and passes each the `Context`.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use libp2p::request_response::{OutboundRequestId, ResponseChannel};
use libp2p::{PeerId, Swarm};
use quarry_chain::ChainHandle;
use quarry_core::primitives::{BlockHash, ChainId, Encode, SHORT_ID_LEN};
use quarry_core::util::log;
use quarry_core::util::{LogLimiter, millis};
use quarry_mempool::MempoolHandle;
use tokio::task::JoinSet;

use super::behaviour::Behaviour;
use super::limits::{LogQuota, MISBEHAVIOR_LOG};
use super::peers::{Misbehavior, PeerTable, Rejection};
use super::relay::compact::ReconstructionId;
use super::relay::gossip::Topics;
use super::req_resp::{Envelope, HEADER_BYTES, ResponseMeter, Version};
use super::sync::{Arrivals, PeerKey, Progress, RequestId, SyncEvent};
use super::task_result::TaskResult;
use super::timer::Clock;
use super::{Config, Counters};
use crate::wire::{CompactBlock, HintedBlock, MempoolCursor, Protocol, Request, Response, Status};

/// The purpose of an outbound request, which selects the component that gets its response.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Outgoing {
    Status,
    Sync(RequestId),
    /// Missing transactions of a compact block.
    BlockTransactions(ReconstructionId),
    Mempool(PeerKey),
    /// Missing transactions of a mempool page, with the cursor of the following page.
    MempoolTransactions(PeerKey, Option<MempoolCursor>),
    Addresses,
}

/// Identifies an outbound request. Each behaviour numbers its requests separately.
#[derive(PartialEq, Eq, Hash)]
struct RequestKey {
    protocol: Protocol,
    version: Version,
    id: OutboundRequestId,
}

/// An outbound request in flight.
struct OpenRequest {
    peer: PeerId,
    purpose: Outgoing,
    meter: ResponseMeter,
}

/// A notification for another component. The event loop delivers effects in order, before it
/// handles the next event.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Add to a peer's misbehavior score.
    Misbehaved(PeerId, Misbehavior),
    /// Disconnect a peer that is on another chain, for the given reason.
    Incompatible(PeerId, &'static str),
    /// Feed an event to chain sync.
    Sync(Box<SyncEvent>),
    /// Reconstruct a compact block; `relayed` is whether we forwarded this announcement.
    CompactBlock { peer: PeerKey, compact: Box<CompactBlock>, relayed: bool },
    /// A reconstructed block will not be submitted to the chain.
    BlockDropped(BlockHash),
    /// We dropped transactions from this peer and should compare our mempools.
    TransactionsDropped(PeerId),
    /// Rebroadcast our own unconfirmed transactions soon.
    RebroadcastSoon,
    /// Update the status that handles see.
    PublishStatus,
}

/// Identifies the chain that this node is on.
pub(crate) struct NetworkId {
    pub(crate) chain_id: ChainId,
    genesis: BlockHash,
}

impl NetworkId {
    /// Whether a peer with this status is on the same chain.
    pub(crate) fn matches(&self, status: &Status) -> bool {
        status.chain_id == self.chain_id && status.genesis == self.genesis
    }
}

/// The state of the wait for peers after a start. It is dropped when the wait ends.
#[derive(Debug, Default)]
pub(crate) struct Startup {
    /// Whether the node joins an existing network: it has configured peers, or it is one of the
    /// replicas that Docker Compose starts.
    pub(crate) is_joining: bool,
    /// Whether the node has configured peers, or has had peers before.
    pub(crate) expects_peers: bool,
    /// The latest rejection by a peer. While it is set, the node keeps waiting.
    pub(crate) last_rejection: Option<StartupRejection>,
}

/// A rejection by a peer of the network that the node is about to join.
#[derive(Debug)]
pub(crate) struct StartupRejection {
    pub(crate) rejected_at: Duration,
    pub(crate) rejection: Rejection,
}

/// The swarm, the connected peers and the node's other services, passed to each component call.
pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) network: NetworkId,
    pub(crate) topics: Topics,
    pub(crate) swarm: Swarm<Behaviour>,
    pub(crate) peers: PeerTable,
    pub(crate) chain: ChainHandle,
    pub(crate) mempool: MempoolHandle,
    /// Background tasks, whose results return to the event loop.
    pub(crate) tasks: JoinSet<TaskResult>,
    pub(crate) counters: Arc<Counters>,
    /// Why a configured peer last failed to connect. Cleared by any successful handshake.
    pub(crate) last_failure: Option<String>,
    /// The LAN node that last failed to connect, and why.
    pub(crate) lan_failure: Option<(PeerId, String)>,
    /// The wait for the first peers; `None` once it has ended.
    pub(crate) startup: Option<Startup>,
    /// Limits the log lines that any remote peer can trigger.
    log_limiters: HashMap<String, LogLimiter>,
    clock: Clock,
    open_requests: HashMap<RequestKey, OpenRequest>,
    /// The effects that the event loop has yet to deliver, oldest first.
    effects: VecDeque<Effect>,
}

impl Context {
    pub(crate) fn new(
        config: Config,
        swarm: Swarm<Behaviour>,
        chain: ChainHandle,
        mempool: MempoolHandle,
        counters: Arc<Counters>,
    ) -> Self {
        let spec = chain.reader().spec();
        let network = NetworkId { chain_id: spec.chain_id(), genesis: spec.genesis_block().hash() };
        Self {
            config,
            topics: Topics::new(&network.chain_id),
            network,
            swarm,
            peers: PeerTable::default(),
            chain,
            mempool,
            tasks: JoinSet::new(),
            counters,
            last_failure: None,
            lan_failure: None,
            startup: None,
            log_limiters: HashMap::new(),
            clock: Clock::start(),
            open_requests: HashMap::new(),
            effects: VecDeque::new(),
        }
    }

    /// The time since the network task started.
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Whether there is a list of allowed peers.
    pub(crate) fn is_restricted(&self) -> bool {
        self.swarm.behaviour().gate.is_restricted()
    }

    /// Whether `peer` is on the list of allowed peers, which exempts it from quotas and bans.
    pub(crate) fn is_allowed(&self, peer: &PeerId) -> bool {
        self.swarm.behaviour().gate.is_allowed(peer)
    }

    /// Whether we or the operator chose this peer, or it is on the LAN. Other peers are untrusted,
    /// because an attacker can create any number of them.
    pub(crate) fn is_trusted(&self, id: &PeerId) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.is_manual || peer.is_outbound_or_local())
            || self.is_allowed(id)
    }

    /// Makes a status exchange with a peer due after `delay`, at the latest.
    pub(crate) fn schedule_status(&mut self, id: &PeerId, delay: Duration) {
        let due = self.now() + delay;
        if let Some(peer) = self.peers.get_mut(id) {
            peer.schedule_status(due);
        }
    }

    /// Whether the rate limit allows another log line about a misbehaving peer.
    pub(crate) fn may_log_misbehavior(&mut self) -> bool {
        self.may_log(MISBEHAVIOR_LOG)
    }

    /// Whether `quota` allows another log line.
    pub(crate) fn may_log(&mut self, quota: LogQuota) -> bool {
        self.may_log_about("", quota)
    }

    /// Whether `quota` allows another log line about `name`. Each name is counted separately.
    pub(crate) fn may_log_about(&mut self, name: &str, quota: LogQuota) -> bool {
        let limiter = self
            .log_limiters
            .entry([quota.subject, name].concat())
            .or_insert_with(|| LogLimiter::new(quota.subject, quota.lines_per_hour));
        limiter.allows(millis(self.clock.now()))
    }

    /// Queues an effect, which the event loop delivers after the current call has returned.
    pub(crate) fn emit(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub(crate) fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(crate) fn penalize(&mut self, peer: PeerId, misbehavior: Misbehavior) {
        self.emit(Effect::Misbehaved(peer, misbehavior));
    }

    pub(crate) fn notify_sync(&mut self, event: SyncEvent) {
        self.emit(Effect::Sync(Box::new(event)));
    }

    /// Sends a request to a connected peer.
    pub(crate) fn send_request(&mut self, peer: PeerId, request: Request, purpose: Outgoing) {
        self.send_envelope(peer, Envelope::new(request, Version::V1), purpose);
    }

    /// Sends a request to a connected peer, in the protocol version that `envelope` names.
    pub(crate) fn send_envelope(&mut self, peer: PeerId, envelope: Envelope, purpose: Outgoing) {
        let protocol = envelope.request.protocol();
        let version = envelope.version;
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.messages_sent += 1;
        }
        let request = OpenRequest {
            peer,
            purpose,
            meter: ResponseMeter::new(self.now(), envelope.response_bytes.clone()),
        };
        let behaviour = self.swarm.behaviour_mut();
        let behaviour = match version {
            Version::V1 => behaviour.requests(protocol),
            Version::V2 => &mut behaviour.hinted_blocks,
        };
        let id = behaviour.send_request(&peer, Ok(envelope));
        self.open_requests.insert(RequestKey { protocol, version, id }, request);
    }

    /// Whether a request to a peer awaits its response.
    pub(crate) fn has_open_requests(&self) -> bool {
        !self.open_requests.is_empty()
    }

    /// Measures how much of each pending response has arrived since the last call.
    ///
    /// Returns the purpose and progress of each request whose response is arriving fast enough, and
    /// the totals over all sync requests. While a response is arriving, the same data is not
    /// requested from another peer. An attacker could abuse that by sending slowly, so only
    /// requests to trusted peers are measured.
    pub(crate) fn measure_responses(&mut self) -> (Vec<(Outgoing, Progress)>, Arrivals) {
        let now = self.now();
        let mut arriving = Vec::new();
        let mut arrivals = Arrivals::default();

        // The map is moved out, so that the loop can borrow the rest of `self`.
        let mut requests = std::mem::take(&mut self.open_requests);
        for request in requests.values_mut().filter(|request| self.is_trusted(&request.peer)) {
            let round_trip = self.peers.get(&request.peer).and_then(|peer| peer.latency);
            let received_before = request.meter.received();
            if let Some(progress) = request.meter.update(now, round_trip.unwrap_or_default()) {
                arriving.push((request.purpose, progress));
            }
            if matches!(request.purpose, Outgoing::Sync(_)) && request.meter.received() > 0 {
                arrivals.responses += 1;
                arrivals.new_bytes += request.meter.received() - received_before;
            }
        }
        self.open_requests = requests;
        (arriving, arrivals)
    }

    /// Removes a finished outbound request and returns its purpose.
    pub(crate) fn finish_request(
        &mut self,
        protocol: Protocol,
        version: Version,
        id: OutboundRequestId,
    ) -> Option<Outgoing> {
        let request = self.open_requests.remove(&RequestKey { protocol, version, id })?;
        Some(request.purpose)
    }

    /// Sends a response and charges its size to the peer's quota, unless it is unmetered.
    pub(crate) fn send_response(
        &mut self,
        peer: PeerId,
        protocol: Protocol,
        channel: ResponseChannel<Response>,
        mut response: Response,
    ) {
        let is_allowed = self.is_allowed(&peer);
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.messages_sent += 1;
            match &mut response {
                // A LAN is much faster than the quota, which would set the pace of a long sync.
                Response::HintedBlocks(blocks)
                    if (is_allowed || peer.is_local) && blocks.compact.is_none() =>
                {
                    blocks.is_unmetered = true;
                }
                Response::BlockRange(range) => {
                    peer.quotas.chain.charge(range.inflated_size() as u64);
                }
                response if matches!(protocol, Protocol::Headers | Protocol::Blocks) => {
                    peer.quotas.chain.charge(response_bytes(response) as u64);
                }
                _ => {}
            }
        }
        let behaviour = self.swarm.behaviour_mut().requests(protocol);
        if behaviour.send_response(channel, response).is_err() {
            log::debug!(%peer, "request ended before its response was sent");
        }
    }

    /// Our current status, as we send it to `peer`.
    pub(crate) fn status_for(&self, peer: &PeerId) -> Status {
        let tip = self.chain.reader().tip();
        Status {
            chain_id: self.network.chain_id,
            genesis: self.network.genesis,
            best_hash: tip.hash,
            best_height: tip.height,
            total_work: tip.chainwork,
            agent: self.config.agent.clone(),
            mempool_digest: Some(self.mempool.digest()),
            is_optional: self.peers.is_optional(peer) && !self.is_allowed(peer),
        }
    }

    /// Closes all connections to a peer. Cleanup happens on the resulting swarm events.
    pub(crate) fn disconnect(&mut self, id: PeerId) {
        // An error only means that the peer is already disconnected.
        let _ = self.swarm.disconnect_peer_id(id);
    }

    /// Disconnects a peer to free its slot.
    pub(crate) fn evict(&mut self, id: PeerId) {
        log::debug!(peer = %id, "evicting peer to free a slot");
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.is_evicted = true;
        }
        self.disconnect(id);
    }
}

/// Payload size of a response built by a background task, excluding protobuf overhead.
pub(crate) fn response_bytes(response: &Response) -> usize {
    match response {
        Response::Headers(headers) => headers.len() * HEADER_BYTES,
        Response::BlockRange(range) => range.size(),
        Response::RawBlocks(blocks) => blocks.iter().map(Vec::len).sum(),
        Response::HintedBlocks(hinted) => match &hinted.compact {
            Some(compact) => {
                compact.coinbase.encoded_len() + compact.short_ids.len() * SHORT_ID_LEN
            }
            None => hinted.blocks.iter().map(HintedBlock::size).sum(),
        },
        Response::EncodedBlocks(bytes) => bytes.len(),
        Response::BlockTransactions(transactions) => {
            transactions.iter().map(Encode::encoded_len).sum()
        }
        Response::Mempool(page) => {
            let transaction_bytes: usize =
                page.transactions.iter().map(|tx| tx.encoded_len()).sum();
            transaction_bytes + size_of_val(page.txids.as_slice())
        }
        Response::Status(_) | Response::Addresses(_) | Response::RateLimited | Response::Full => 0,
    }
}
