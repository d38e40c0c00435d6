//! The events, actions and data types of the sync state machine.
//!
//! The *sync target* is the chain whose blocks we download. A *presync* is a first pass over a
//! peer's headers, which verifies their total work before any of them is stored.

use quarry_chain::PreparedBlock;
use quarry_core::primitives::{BlockHash, BlockHeader, Work};

use super::presync::HeadersPresync;
use crate::wire::CompactBlock;

/// A node more than this many blocks behind is in IBD. A few blocks in transit must not pause
/// mining.
pub(crate) const IBD_THRESHOLD: u32 = 6;

/// Identifies a connected peer. Keys are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PeerKey(pub u64);

/// Links a request action to the event that completes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RequestId(pub u64);

/// The best chain that a peer claims to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerStatus {
    /// Hash of the tip.
    pub best_hash: BlockHash,
    /// Height of the tip.
    pub best_height: u32,
    /// Total chain work at the tip.
    pub work: Work,
}

/// The chains that could be chosen as the sync target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CandidateTips {
    /// Sorted, deduplicated tips that connected peers have claimed or proven, excluding peers that
    /// withhold blocks.
    pub(crate) peer_tips: Vec<BlockHash>,
    /// Sorted hashes of blocks that no peer delivers. A chain whose first missing block is in this
    /// list is not chosen as the sync target.
    pub(crate) unavailable_blocks: Vec<BlockHash>,
}

impl CandidateTips {
    /// Whether a chain is excluded because no peer delivers its first missing block.
    pub(crate) fn is_unavailable(&self, first_missing: impl FnOnce() -> Option<BlockHash>) -> bool {
        // The list is usually empty, which avoids the chain lookup.
        !self.unavailable_blocks.is_empty()
            && first_missing().is_some_and(|hash| self.unavailable_blocks.contains(&hash))
    }
}

/// A snapshot of the local chain state, as input to sync.
#[derive(Debug, Clone)]
pub struct ChainSnapshot {
    /// Sequence number. A snapshot older than the latest one received is ignored.
    pub(crate) stamp: u64,
    /// Hash of the active tip.
    pub(crate) tip: BlockHash,
    /// Height of the active tip.
    pub(crate) tip_height: u32,
    /// Hash of the best known header whose chain is not known to be invalid.
    pub best_header: BlockHash,
    /// Height of the best header.
    pub(crate) best_header_height: u32,
    /// Chain work of the best header.
    pub(crate) best_header_work: Work,
    /// Tip of the sync target: the available entry of [`CandidateTips::peer_tips`] with the most
    /// work, or our own tip if none exceeds it. The best header can have more work still, if the
    /// peer that sent it has disconnected.
    pub target: BlockHash,
    /// Height of the sync target.
    pub(crate) target_height: u32,
    /// Chain work of the sync target.
    pub(crate) target_work: Work,
    /// Block locator for headers requests, newest first.
    pub locator: Vec<BlockHash>,
    /// Height and hash of the first missing blocks of the sync target, in chain order.
    pub missing: Vec<(u32, BlockHash)>,
}

/// A block that a peer has sent.
#[derive(Debug)]
pub(crate) struct Download {
    pub(super) block: PreparedBlock,
    /// Size of the block and its signature hints.
    pub(super) bytes: usize,
}

/// A decoded blocks response.
#[derive(Debug, Default)]
pub(crate) struct BlocksResponse {
    pub(crate) blocks: Vec<Download>,
    /// A compact block in place of `blocks`. The driver handles it, so [`Sync`](super::Sync) never
    /// receives one.
    pub(crate) compact: Option<Box<CompactBlock>>,
    /// Whether the peer served this response without charging its size to our download quota.
    pub(crate) is_unmetered: bool,
}

/// A decoded range of consecutive blocks, which a peer has sent in place of their headers.
#[derive(Debug)]
pub(crate) struct RangeResponse {
    pub(crate) blocks: Vec<Download>,
    /// Whether the peer's chain continues after the last block.
    pub(crate) has_more: bool,
    /// The bytes that the peer has charged to our download quota.
    pub(crate) cost: usize,
}

/// An input to the sync state machine.
#[derive(Debug)]
pub(crate) enum SyncEvent {
    /// A peer sent its status, in the handshake or a poll.
    PeerStatus { peer: PeerKey, status: PeerStatus },
    /// A peer sent or referenced a header that we know to be valid, so it should have the chain up
    /// to it. This can differ from its latest status. A peer that only relayed the header may lack
    /// the blocks.
    PeerHas { peer: PeerKey, status: PeerStatus },
    /// A peer disconnected. Its requests need no failure events.
    PeerGone { peer: PeerKey },
    /// A new snapshot of the local chain.
    Snapshot(ChainSnapshot),
    /// A peer sent a block or header with an unknown parent, or one that we dropped under load.
    UnknownParent { peer: PeerKey },
    /// A headers response arrived.
    HeadersReceived { request: RequestId, headers: Vec<BlockHeader> },
    /// A range arrived in response to a headers request.
    RangeReceived { request: RequestId, response: RangeResponse },
    /// A blocks response arrived.
    BlocksReceived { request: RequestId, response: BlocksResponse },
    /// A request failed.
    RequestFailed { request: RequestId, failure: RequestFailure },
    /// Header validation has finished.
    HeadersValidated {
        peer: PeerKey,
        result: HeadersValidationResult,
        /// Presync state to use with the next response, if the chain has not been fully verified.
        presync: Option<Box<HeadersPresync>>,
        /// The chain that the stored headers prove the peer to have.
        proven_chain: Option<PeerStatus>,
        /// The chain state after validation.
        snapshot: ChainSnapshot,
    },
    /// Block validation has finished, with a result for each block up to the first failure.
    BlocksValidated {
        results: Vec<(BlockHash, BlockValidationResult)>,
        /// The chain state after validation.
        snapshot: ChainSnapshot,
    },
}

/// The reason that a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestFailure {
    /// No response arrived within the protocol's timeout.
    Timeout,
    /// The peer rate-limited the request. This is not misbehavior.
    RateLimited,
    /// The response violates the schema or a size limit.
    Malformed,
    /// The connection or stream failed.
    Broken,
}

/// The result of validating a batch of headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeadersValidationResult {
    /// The headers are valid. They have been stored, unless they are in presync.
    Accepted,
    /// The parent of the first header is unknown.
    Unconnected,
    /// A header violates a consensus rule.
    Invalid,
    /// The redownloaded headers differ from those of the presync pass, or the chain is too long.
    OtherChain,
    /// The headers descend from a block marked invalid. This is not misbehavior, because the
    /// operator may have invalidated a block that other nodes accept.
    OnInvalid,
    /// A header's timestamp is too far in the future; it may become valid later.
    Future,
    /// Validation failed for a local reason.
    OurFault,
}

/// The result of validating a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BlockValidationResult {
    /// The block was stored or already known.
    Accepted,
    /// The block or one of its ancestors violates a consensus rule.
    Invalid,
    /// The transactions do not match the header's merkle root.
    Mutated,
    /// The parent block is unknown.
    UnknownParent,
    /// The timestamp is too far in the future; the block may become valid later.
    Future,
    /// Validation failed for a local reason.
    OurFault,
}

/// An action that the caller must perform.
#[derive(Debug)]
pub(crate) enum SyncAction {
    /// Request headers from a peer.
    RequestHeaders {
        peer: PeerKey,
        request: RequestId,
        locator: Vec<BlockHash>,
        /// Whether the peer may respond with a range of blocks.
        with_blocks: bool,
    },
    /// Request blocks from a peer.
    RequestBlocks {
        peer: PeerKey,
        request: RequestId,
        /// The block hashes, in chain order.
        hashes: Vec<BlockHash>,
    },
    /// Validate headers and store those with enough proven work (see
    /// [`check_work`](super::check_work)).
    ValidateHeaders {
        peer: PeerKey,
        /// A non-empty, contiguous sequence of headers.
        headers: Vec<BlockHeader>,
        /// The chain work that must be exceeded: the greater of the sync target's work and that of
        /// the peer's earlier headers.
        min_work: Work,
        /// Presync state from earlier responses for the same chain, if any.
        presync: Option<Box<HeadersPresync>>,
    },
    /// Submit blocks to the chain in order, after the blocks of all earlier actions.
    ValidateBlocks(Vec<PreparedBlock>),
    /// Penalize a peer.
    Misbehaved { peer: PeerKey, misbehavior: SyncMisbehavior },
}

/// A protocol violation detected during sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncMisbehavior {
    /// A request timed out.
    Silent,
    /// The peer claims more work than its headers prove.
    FalseClaim,
    /// The headers in a response are not contiguous.
    DiscontinuousHeaders,
    /// The peer repeatedly sent headers that do not connect to our locator.
    UnconnectedHeaders,
    /// A header violates a consensus rule.
    InvalidHeaders,
    /// The peer sent a block that we did not request.
    UnsolicitedBlock,
    /// A block's transactions do not match its header.
    MutatedBlock,
    /// A block violates a consensus rule.
    InvalidBlock,
    /// A response violates the schema or a size limit.
    Malformed,
}

/// A chain with more work that a peer is delivering.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BetterChain {
    /// The tip of the chain.
    pub(crate) end: PeerStatus,
    /// The height up to which we have the chain's blocks, as far as we know.
    pub(crate) height: u32,
    /// The number of our blocks above `height`, which the chain would replace.
    pub(crate) replaced: u32,
}

impl BetterChain {
    /// Describes the chain with the tip `end`, whose blocks we have up to `height`. `our_height` is
    /// the height of our own tip.
    pub(super) const fn new(end: PeerStatus, height: u32, our_height: u32) -> Self {
        Self { end, height, replaced: our_height.saturating_sub(height) }
    }
}

/// What the node knows about the chains of its peers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PeerChains {
    /// The chain whose blocks are arriving.
    pub(crate) download: Option<BetterChain>,
    /// The chain whose headers are arriving.
    pub(crate) claim: Option<BetterChain>,
    /// The best claim of a trusted peer for which the node no longer waits.
    pub(crate) undelivered: Option<PeerStatus>,
    /// Whether a peer has less work than our best header, and so does not follow that header's
    /// chain.
    pub(crate) has_other_chain: bool,
    /// Whether the node still waits for its peers after its start.
    pub(crate) is_connecting: bool,
    /// Whether the node has yet to fetch the mempools of the first peers that it connected to.
    pub(crate) lacks_mempool: bool,
}
