//! The results that background tasks return to the event loop.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::gossipsub::MessageAcceptance;
use libp2p::request_response::ResponseChannel;
use quarry_chain::PreparedBlock;
use quarry_core::primitives::{BlockHash, BlockHeader, Transaction, Txid};
use quarry_mempool::HashedTx;

use super::condition::Condition;
use super::peers::{Misbehavior, TargetId};
use super::relay::Rejection;
use super::relay::compact::ReconstructionId;
use super::relay::gossip::Form;
use super::req_resp::{Ticket, Upload};
use super::sync::{
    BlockValidationResult, BlocksResponse, ChainSnapshot, PeerKey, PeerStatus, RangeResponse,
    RequestFailure, RequestId, SyncEvent,
};
use crate::wire::{CompactBlock, MempoolCursor, MempoolFilter, Protocol, Response};

/// The result of a background task.
#[derive(Debug)]
pub(crate) enum TaskResult {
    /// A new chain snapshot.
    Snapshot(ChainSnapshot),
    /// Headers or blocks that sync has downloaded were validated.
    Validated(SyncEvent),
    /// The response to a blocks request was decoded.
    BlocksDecoded(RequestId, Result<BlocksResponse, RequestFailure>),
    /// The range of blocks that came in response to a headers request was decoded.
    RangeDecoded(RequestId, Result<RangeResponse, RequestFailure>),
    /// The response to an inbound request was built.
    ResponseBuilt {
        peer: PeerId,
        protocol: Protocol,
        ticket: Ticket,
        /// The node-wide quota that applies, if the peer is untrusted.
        upload: Option<Upload>,
        /// Size of the response.
        bytes: usize,
        channel: ResponseChannel<Response>,
        response: Response,
    },
    /// A gossiped block was fully validated, after the relay decision.
    GossipBlockValidated {
        /// The sender, unless it disconnected before the block was reconstructed.
        source: Option<PeerId>,
        hash: BlockHash,
        result: BlockValidationResult,
        /// The chain that the block proves the sender to have.
        proven_chain: Option<PeerStatus>,
        snapshot: ChainSnapshot,
    },
    /// The header of an announced block was submitted to the chain.
    GossipHeaderSubmitted {
        source: Option<PeerId>,
        /// The chain that the header proves the sender to have, if it was accepted.
        proven_chain: Option<PeerStatus>,
        snapshot: ChainSnapshot,
    },
    /// The short IDs of a compact block were looked up in the mempool.
    CompactMatched { id: ReconstructionId, matches: Vec<Option<HashedTx>> },
    /// A compact block was assembled; `block` is `None` if it does not match its header.
    CompactAssembled { id: ReconstructionId, block: Option<Box<PreparedBlock>> },
    /// The filter for a mempool request was built. The requested page starts at the cursor `after`.
    MempoolFilterBuilt { peer: PeerKey, after: Option<MempoolCursor>, filter: MempoolFilter },
    /// A page of a peer's mempool was validated.
    MempoolPageValidated { source: PeerId, key: PeerKey, page: PageResult },
    /// Our own unconfirmed transactions, for rebroadcast.
    OwnTransactions(Vec<Arc<Transaction>>),
    /// A DNS lookup finished.
    Resolved { target: TargetId, addresses: io::Result<Vec<SocketAddr>> },
    /// The free disk space was measured. There is a condition if a disk is almost full.
    DiskChecked(Option<Condition>),
    /// The peers file was written.
    PeersFileSaved(io::Result<()>),
    /// The chain has stopped or failed.
    ChainStopped(String),
    /// The task was given up, because the mempool has stopped.
    MempoolStopped,
}

/// The result of the relay checks on a block announcement.
#[derive(Debug)]
pub(crate) enum AnnouncementResult {
    /// A block that we lack: relay and process it. `bytes` is the size of the message.
    NewBlock { hash: BlockHash, form: Form, bytes: usize, content: Announced },
    /// A block that we already have: relay it.
    Known { hash: BlockHash, form: Form, bytes: usize },
    /// The parent is unknown: hold the message and request headers from the sender.
    UnknownParent { parent: BlockHash },
    /// The block has too little work, is on an invalid chain or is too far in the future, or
    /// validation failed for a local reason: drop the message.
    Ignored,
    /// The message is invalid: drop it and penalize the sender.
    Bad(Misbehavior),
}

/// The content of an announcement that has passed the relay checks.
#[derive(Debug)]
pub(crate) enum Announced {
    /// A full block, whose merkle root is verified.
    Whole(Box<PreparedBlock>),
    Compact(Box<CompactBlock>),
    Header(BlockHeader),
}

impl AnnouncementResult {
    /// The result to report to gossipsub.
    pub(crate) fn acceptance(&self) -> MessageAcceptance {
        match self {
            Self::NewBlock { .. } | Self::Known { .. } => MessageAcceptance::Accept,
            Self::UnknownParent { .. } | Self::Ignored => MessageAcceptance::Ignore,
            Self::Bad(_) => MessageAcceptance::Reject,
        }
    }
}

/// The result of validating a page of a peer's mempool. A peer sends its mempool in pages of
/// limited size, each in response to one request.
#[derive(Debug)]
pub(crate) struct PageResult {
    pub(crate) misbehavior: Option<Misbehavior>,
    /// The number of transactions that were added to the mempool.
    pub(crate) added: usize,
    /// The added transactions that are recent enough to gossip.
    pub(crate) new: Vec<Arc<Transaction>>,
    /// The transactions that the mempool has rejected.
    pub(crate) rejected: Vec<Rejection>,
    /// Our tip before the validation. A block that arrived meanwhile may have outdated `rejected`.
    pub(crate) tip: BlockHash,
    /// The cursor of the following page, if there is one.
    pub(crate) next: Option<MempoolCursor>,
}

/// The result of validating a transaction batch.
#[derive(Debug)]
pub(crate) struct BatchResult {
    /// Whether gossipsub forwards the batch to other peers.
    pub(crate) relay: MessageAcceptance,
    pub(crate) misbehavior: Option<Misbehavior>,
    /// Whether no transaction was rejected.
    pub(crate) is_complete: bool,
    /// The transactions that spend outputs of unknown transactions.
    pub(crate) orphans: Vec<Txid>,
    /// The transactions that were added to the mempool.
    pub(crate) new: Vec<Arc<Transaction>>,
}
