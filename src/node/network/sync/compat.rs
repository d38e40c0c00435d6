//! Released items that the crate itself does not use: the public events and actions, whose names
//! and fields cannot change, and deprecated aliases for renamed and moved items.

use std::sync::Arc;
use std::time::Duration;

use super::{
    BlockValidationResult, BlocksResponse, ChainSnapshot, HeadersPresync, HeadersValidationResult,
    PeerKey, PeerStatus, PresyncError, RequestFailure, RequestId, SyncAction, SyncEvent,
    SyncMisbehavior, check_work,
};
use quarry_core::consensus::{ChainSpec, HeaderChain};
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Work};

impl super::Sync {
    /// Handles one event at time `now`, in milliseconds, and returns the actions to perform.
    pub fn handle(&mut self, now: u64, event: Event) -> Vec<Action> {
        let actions = self.on_event(Duration::from_millis(now), event.into());
        actions.into_iter().map(Action::from).collect()
    }

    /// Handles stalls and expired backoffs at time `now`, in milliseconds.
    pub fn tick(&mut self, now: u64) -> Vec<Action> {
        let actions = self.on_tick(Duration::from_millis(now));
        actions.into_iter().map(Action::from).collect()
    }
}

/// An input to the sync state machine.
#[derive(Debug)]
pub enum Event {
    /// A peer sent its status, in the handshake or a poll.
    PeerStatus {
        /// The peer.
        peer: PeerKey,
        /// The chain that the peer claims.
        status: PeerStatus,
    },
    /// A peer sent or referenced a header that we know to be valid, so it should have the chain up
    /// to it. This can differ from its latest status. A peer that only relayed the header may lack
    /// the blocks.
    PeerHas {
        /// The peer.
        peer: PeerKey,
        /// The chain ending at that header.
        status: PeerStatus,
    },
    /// A peer disconnected. Its requests need no failure events.
    PeerGone {
        /// The peer.
        peer: PeerKey,
    },
    /// A new snapshot of the local chain.
    Facts(ChainSnapshot),
    /// A peer sent a block or header with an unknown parent, or one that we dropped under load.
    UnknownParent {
        /// The peer.
        peer: PeerKey,
    },
    /// A headers response arrived.
    HeadersAnswered {
        /// The completed request.
        request: RequestId,
        /// The headers, up to the protocol's limit.
        headers: Vec<BlockHeader>,
    },
    /// A blocks response arrived.
    BlocksAnswered {
        /// The completed request.
        request: RequestId,
        /// The blocks that the peer sent.
        blocks: Vec<Arc<Block>>,
    },
    /// A request failed.
    RequestFailed {
        /// The failed request.
        request: RequestId,
        /// The kind of failure.
        failure: RequestFailure,
    },
    /// Header validation has finished.
    HeadersJudged {
        /// The peer that sent the headers.
        peer: PeerKey,
        /// The validation result.
        verdict: HeadersValidationResult,
        /// Presync state to use with the next response, if the chain has not been fully verified.
        weighing: Option<Box<HeadersPresync>>,
        /// The chain that the stored headers prove the peer to have.
        has: Option<PeerStatus>,
        /// The chain state after validation.
        facts: ChainSnapshot,
    },
    /// Block validation has finished, with a result for each block up to the first failure.
    BlocksJudged {
        /// The validation results by block hash.
        verdicts: Vec<(BlockHash, BlockValidationResult)>,
        /// The chain state after validation.
        facts: ChainSnapshot,
    },
}

impl From<Event> for SyncEvent {
    fn from(event: Event) -> Self {
        match event {
            Event::PeerStatus { peer, status } => Self::PeerStatus { peer, status },
            Event::PeerHas { peer, status } => Self::PeerHas { peer, status },
            Event::PeerGone { peer } => Self::PeerGone { peer },
            Event::Facts(snapshot) => Self::Snapshot(snapshot),
            Event::UnknownParent { peer } => Self::UnknownParent { peer },
            Event::HeadersAnswered { request, headers } => {
                Self::HeadersReceived { request, headers }
            }
            Event::BlocksAnswered { request, blocks } => Self::BlocksReceived {
                request,
                response: BlocksResponse::unprepared(blocks),
            },
            Event::RequestFailed { request, failure } => Self::RequestFailed { request, failure },
            Event::HeadersJudged {
                peer,
                verdict,
                weighing,
                has,
                facts,
            } => Self::HeadersValidated {
                peer,
                result: verdict,
                presync: weighing,
                has,
                snapshot: facts,
            },
            Event::BlocksJudged { verdicts, facts } => Self::BlocksValidated {
                results: verdicts,
                snapshot: facts,
            },
        }
    }
}

/// An action that the caller must perform.
#[derive(Debug)]
pub enum Action {
    /// Request headers from a peer.
    RequestHeaders {
        /// The peer.
        peer: PeerKey,
        /// The ID to use in the response or failure event.
        request: RequestId,
        /// The block locator.
        locator: Vec<BlockHash>,
    },
    /// Request blocks from a peer.
    RequestBlocks {
        /// The peer.
        peer: PeerKey,
        /// The ID to use in the response or failure event.
        request: RequestId,
        /// The block hashes, in chain order.
        hashes: Vec<BlockHash>,
    },
    /// Validate headers and store those with enough proven work (see
    /// [`check_headers_work`]).
    JudgeHeaders {
        /// The peer that sent the headers.
        peer: PeerKey,
        /// A non-empty, contiguous sequence of headers.
        headers: Vec<BlockHeader>,
        /// The chain work that must be exceeded: the greater of the sync target's work and that of
        /// the peer's earlier headers.
        least: Work,
        /// Presync state from earlier responses for the same chain, if any.
        weighing: Option<Box<HeadersPresync>>,
    },
    /// Submit blocks to the chain in order, after the blocks of all earlier actions.
    JudgeBlocks {
        /// The blocks, in chain order.
        blocks: Vec<Arc<Block>>,
        /// Whether more blocks will follow, so that the chain can batch its writes.
        more: bool,
    },
    /// Penalize a peer.
    Misbehaved {
        /// The peer.
        peer: PeerKey,
        /// The violation.
        fault: SyncMisbehavior,
    },
}

impl From<SyncAction> for Action {
    fn from(action: SyncAction) -> Self {
        match action {
            SyncAction::RequestHeaders {
                peer,
                request,
                locator,
            } => Self::RequestHeaders {
                peer,
                request,
                locator,
            },
            SyncAction::RequestBlocks {
                peer,
                request,
                hashes,
            } => Self::RequestBlocks {
                peer,
                request,
                hashes,
            },
            SyncAction::ValidateHeaders {
                peer,
                headers,
                min_work,
                presync,
            } => Self::JudgeHeaders {
                peer,
                headers,
                least: min_work,
                weighing: presync,
            },
            SyncAction::ValidateBlocks { blocks, more } => Self::JudgeBlocks { blocks, more },
            SyncAction::Misbehaved { peer, misbehavior } => Self::Misbehaved {
                peer,
                fault: misbehavior,
            },
        }
    }
}

/// The outcome of checking a batch of headers for sufficient work.
#[derive(Debug)]
pub struct PresyncOutcome {
    /// The headers that may be stored, in order.
    pub store: Vec<BlockHeader>,
    /// Presync state to use with the next response, if the chain has not been fully verified.
    pub weighing: Option<Box<HeadersPresync>>,
}

/// Checks contiguous, unknown headers that follow `start`. If they bring the chain work above
/// `min_work`, they may be stored at once; otherwise a presync starts.
///
/// # Errors
/// [`PresyncError`] if a header is invalid or does not connect.
pub fn check_headers_work(
    spec: &Arc<ChainSpec>,
    salt: [u8; 32],
    min_work: Work,
    start: HeaderChain,
    headers: Vec<BlockHeader>,
    now: u64,
) -> Result<PresyncOutcome, PresyncError> {
    let checked = check_work(spec, salt, min_work, start, headers, now)?;
    Ok(PresyncOutcome {
        store: checked.store,
        weighing: checked.presync,
    })
}

#[doc(hidden)]
#[deprecated(note = "renamed to `ChainSnapshot`")]
pub use super::ChainSnapshot as Facts;

#[doc(hidden)]
#[deprecated(note = "renamed to `CandidateTips`")]
pub use super::CandidateTips as Ends;

#[doc(hidden)]
#[deprecated(note = "renamed to `HeadersPresync`")]
pub use super::HeadersPresync as Weighing;

#[doc(hidden)]
#[deprecated(note = "renamed to `PresyncOutcome`")]
pub use PresyncOutcome as Weighed;

#[doc(hidden)]
#[deprecated(note = "renamed to `PresyncError`")]
pub use super::PresyncError as WeighingError;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_headers_work`")]
pub use check_headers_work as weigh;

#[doc(hidden)]
#[deprecated(note = "renamed to `min_relay_height`")]
pub use super::min_relay_height as oldest_news;

#[doc(hidden)]
#[deprecated(note = "renamed to `BlockValidationResult`")]
pub use super::BlockValidationResult as BlockVerdict;

#[doc(hidden)]
#[deprecated(note = "renamed to `HeadersValidationResult`")]
pub use super::HeadersValidationResult as HeadersVerdict;

#[doc(hidden)]
#[deprecated(note = "renamed to `SyncMisbehavior`")]
pub use super::SyncMisbehavior as SyncFault;

impl super::CandidateTips {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_unavailable`")]
    pub fn is_stuck(&self, first_missing: impl FnOnce() -> Option<BlockHash>) -> bool {
        self.is_unavailable(first_missing)
    }
}

impl super::Sync {
    /// Number of blocks between our tip and the best chain that is being downloaded or credibly
    /// claimed.
    pub fn blocks_behind(&self) -> u32 {
        let chains = self.peer_chains(|_| true);
        let chains = chains.download.into_iter().chain(chains.claim);
        let missing = chains.map(|it| it.end.best_height.saturating_sub(it.height));
        missing.max().unwrap_or(0)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `candidate_tips`")]
    pub fn ends(&self) -> super::CandidateTips {
        self.candidate_tips()
    }
}

impl super::SyncState {
    /// Whether the node is in initial block download: it is downloading many blocks for validated
    /// headers, so mining on its tip would only create forks. Unproven claims do not count.
    pub const fn is_initial_block_download(&self) -> bool {
        matches!(self, Self::Blocks { .. }) && self.is_behind()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_initial_block_download`")]
    pub const fn is_catching_up(&self) -> bool {
        self.is_initial_block_download()
    }
}

impl super::HeadersPresync {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MAX_BYTES`")]
    pub const MOST_BYTES: usize = Self::MAX_BYTES;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `process`")]
    pub fn take(
        &mut self,
        headers: &[BlockHeader],
        now: u64,
    ) -> Result<Vec<BlockHeader>, super::PresyncError> {
        self.process(headers, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_redownload_starting`")]
    pub fn is_turning(&self) -> bool {
        self.is_redownload_starting()
    }
}
