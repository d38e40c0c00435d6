//! The resources that all components share, and the effects by which they notify each other.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use libp2p::request_response::{OutboundRequestId, ResponseChannel};
use libp2p::{PeerId, Swarm};
use tokio::task::JoinSet;

use super::clock::Clock;
use super::task_result::TaskResult;
use crate::chain::ChainHandle;
use crate::mempool::MempoolHandle;
use crate::network::NetworkConfig;
use crate::network::behaviour::Behaviour;
use crate::network::compact::ReconstructionId;
use crate::network::limits::UNTRUSTED_LOG_LINES;
use crate::network::peers::{Misbehavior, PeerTable};
use crate::network::req_resp::{HEADER_BYTES, Reply, Version};
use crate::network::sync::{Event as SyncEvent, PeerKey, RequestId};
use crate::primitives::{BlockHash, ChainId, Encode};
use crate::util::{LogLimiter, millis};
use crate::wire::{CompactBlock, HintedBlock, Protocol, Request, Response, Status};

/// The purpose of an outbound request, which selects the component that gets its response.
#[derive(Debug, Clone, Copy)]
pub(super) enum Outgoing {
    Status,
    Sync(RequestId),
    /// Missing transactions of a compact block.
    BlockTransactions(ReconstructionId),
    Mempool,
    Addresses,
}

/// A notification for another component. The event loop delivers effects in order, before it
/// handles the next event.
#[derive(Debug)]
pub(super) enum Effect {
    /// Add to a peer's misbehavior score.
    Misbehaved(PeerId, Misbehavior),
    /// Disconnect a peer that is on another chain, for the given reason.
    Incompatible(PeerId, &'static str),
    /// Feed an event to chain sync.
    Sync(Box<SyncEvent>),
    /// Initial block download has ended.
    IbdFinished,
    /// Reconstruct a compact block; `relayed` is whether we forwarded this announcement.
    CompactBlock {
        peer: PeerKey,
        compact: Box<CompactBlock>,
        relayed: bool,
    },
    /// A reconstructed block will not be submitted to the chain.
    BlockDropped(BlockHash),
    /// Reconstruction of a block has succeeded or failed, so deferred requests can be served.
    ReconstructionEnded(BlockHash),
    /// We dropped transactions from this peer and should download its mempool.
    TransactionsDropped(PeerId),
    /// Poll this peer's status soon.
    PollSoon(PeerId),
    /// Send our status to this peer now, because gossip may not have carried our tip to it.
    SendTip(PeerId),
    /// Send our status to all peers, because gossip may not have carried our tip.
    BroadcastStatus,
    /// Exchange statuses with all peers now and again shortly, to find a block that we lack.
    BroadcastStatusTwice,
    /// Rebroadcast our own unconfirmed transactions soon.
    RebroadcastSoon,
    /// Update the status that handles see.
    PublishStatus,
}

/// Identifies the chain that this node is on.
pub(super) struct NetworkId {
    pub(super) chain_id: ChainId,
    genesis: BlockHash,
}

impl NetworkId {
    /// Whether a peer with this status is on the same chain.
    pub(super) fn matches(&self, status: &Status) -> bool {
        status.chain_id == self.chain_id && status.genesis == self.genesis
    }
}

/// The swarm, the connected peers and the node's other services, passed to each component call.
pub(super) struct Context {
    pub(super) config: NetworkConfig,
    pub(super) network: NetworkId,
    pub(super) swarm: Swarm<Behaviour>,
    pub(super) peers: PeerTable,
    pub(super) chain: ChainHandle,
    pub(super) mempool: MempoolHandle,
    pub(super) tasks: JoinSet<TaskResult>,
    /// Why a configured peer last failed to connect. Cleared by any successful handshake.
    pub(super) last_failure: Option<String>,
    /// Limits the log lines that any remote peer can trigger.
    log_limiter: LogLimiter,
    clock: Clock,
    /// Outbound requests in flight. Each behaviour numbers its own.
    outgoing: HashMap<(Protocol, Version, OutboundRequestId), Outgoing>,
    effects: VecDeque<Effect>,
}

impl Context {
    pub(super) fn new(
        config: NetworkConfig,
        swarm: Swarm<Behaviour>,
        chain: ChainHandle,
        mempool: MempoolHandle,
    ) -> Self {
        let spec = chain.reader().spec();
        let network = NetworkId {
            chain_id: spec.chain_id(),
            genesis: spec.genesis_block().hash(),
        };
        Self {
            config,
            network,
            swarm,
            peers: PeerTable::default(),
            chain,
            mempool,
            tasks: JoinSet::new(),
            last_failure: None,
            log_limiter: LogLimiter::new("misbehaving and incompatible peers", UNTRUSTED_LOG_LINES),
            clock: Clock::start(),
            outgoing: HashMap::new(),
            effects: VecDeque::new(),
        }
    }

    /// The time since the network task started.
    pub(super) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Whether there is a list of allowed peers.
    pub(super) fn is_restricted(&self) -> bool {
        self.swarm.behaviour().gate.is_restricted()
    }

    /// Whether `peer` is on the list of allowed peers, which exempts it from quotas and bans.
    pub(super) fn is_allowed(&self, peer: &PeerId) -> bool {
        self.swarm.behaviour().gate.is_allowed(peer)
    }

    /// Whether the rate limit allows another log line that a remote peer has triggered.
    pub(super) fn may_log(&mut self) -> bool {
        self.log_limiter.allows(millis(self.clock.now()))
    }

    pub(super) fn emit(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub(super) fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(super) fn penalize(&mut self, peer: PeerId, misbehavior: Misbehavior) {
        self.emit(Effect::Misbehaved(peer, misbehavior));
    }

    pub(super) fn notify_sync(&mut self, event: SyncEvent) {
        self.emit(Effect::Sync(Box::new(event)));
    }

    /// Sends a request to a connected peer.
    pub(super) fn send_request(&mut self, peer: PeerId, request: Request, purpose: Outgoing) {
        self.send_versioned(peer, request, Version::V1, purpose);
    }

    /// Like [`Self::send_request`], in a given version of the request's protocol.
    pub(super) fn send_versioned(
        &mut self,
        peer: PeerId,
        request: Request,
        version: Version,
        purpose: Outgoing,
    ) {
        let protocol = request.protocol();
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.sent += 1;
        }
        let behaviour = self.swarm.behaviour_mut();
        let behaviour = match version {
            Version::V1 => behaviour.requests(protocol),
            Version::V2 => &mut behaviour.hinted_blocks,
        };
        let id = behaviour.send_request(&peer, Ok((request, version)));
        self.outgoing.insert((protocol, version, id), purpose);
    }

    /// Removes a finished outbound request and returns its purpose.
    pub(super) fn finish_request(
        &mut self,
        protocol: Protocol,
        version: Version,
        id: OutboundRequestId,
    ) -> Option<Outgoing> {
        self.outgoing.remove(&(protocol, version, id))
    }

    /// Sends a response and charges its size to the peer's quota, unless it is unmetered.
    pub(super) fn send_response(
        &mut self,
        peer: PeerId,
        protocol: Protocol,
        channel: ResponseChannel<Reply>,
        response: impl Into<Reply>,
    ) {
        let mut response: Reply = response.into();
        let is_allowed = self.is_allowed(&peer);
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.sent += 1;
            match &mut response {
                // A LAN is much faster than the quota, which would set the pace of a long sync.
                Reply::HintedBlocks(blocks) if is_allowed || peer.local => {
                    blocks.is_unmetered = true;
                }
                reply if matches!(protocol, Protocol::Headers | Protocol::Blocks) => {
                    peer.quotas.chain.charge(response_bytes(reply) as u64);
                }
                _ => {}
            }
            if let Reply::Message(Response::Status(status)) = &response {
                peer.last_sent_tip = status.best_hash;
            }
        }
        let behaviour = self.swarm.behaviour_mut().requests(protocol);
        if behaviour.send_response(channel, response).is_err() {
            tracing::debug!(%peer, "request ended before its response was sent");
        }
    }

    /// Sends our status to a peer, which responds with its own.
    pub(super) fn send_status(&mut self, peer: PeerId) {
        let (now, status) = (self.now(), self.own_status());
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.polling = true;
            peer.last_sent_tip = status.best_hash;
            peer.needs_tip = false;
            // Only optional requests wait for this quota, but all of them use it.
            peer.status_requests.try_acquire(now, 1);
        }
        self.send_request(peer, Request::Status(status), Outgoing::Status);
    }

    pub(super) fn own_status(&self) -> Status {
        let tip = self.chain.reader().tip();
        Status {
            chain_id: self.network.chain_id,
            genesis: self.network.genesis,
            best_hash: tip.hash,
            best_height: tip.height,
            total_work: tip.chainwork,
            agent: self.config.agent.clone(),
        }
    }

    /// Closes all connections to a peer. Cleanup happens on the resulting swarm events.
    pub(super) fn disconnect(&mut self, id: PeerId) {
        // An error only means that the peer is already disconnected.
        let _ = self.swarm.disconnect_peer_id(id);
    }

    /// Disconnects a peer to free its slot.
    pub(super) fn evict(&mut self, id: PeerId) {
        tracing::debug!(peer = %id, "evicting peer to free a slot");
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.evicted = true;
        }
        self.disconnect(id);
    }
}

/// Payload size of a response built by a background task, excluding protobuf overhead.
pub(super) fn response_bytes(reply: &Reply) -> usize {
    let response = match reply {
        Reply::Message(response) => response,
        Reply::HintedBlocks(hinted) => return hinted.blocks.iter().map(HintedBlock::size).sum(),
        Reply::EncodedBlocks(_, bytes) => return bytes.len(),
    };
    match response {
        Response::Headers(headers) => headers.len() * HEADER_BYTES,
        Response::RawBlocks(blocks) => blocks.iter().map(Vec::len).sum(),
        Response::BlockTransactions(list) => list.iter().map(Encode::encoded_len).sum(),
        Response::Mempool(page) => {
            let transactions = page.transactions.iter();
            transactions.map(|one| one.encoded_len()).sum()
        }
        Response::Status(_)
        | Response::Blocks(_)
        | Response::Addresses(_)
        | Response::RateLimited => 0,
    }
}
