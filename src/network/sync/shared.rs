//! What header sync and block download share: the peers, the chain snapshot and the requests.
//!
//! A peer's *claim* is the best chain that its status reports. A *presync* is a first pass over its
//! headers, which verifies their total work before any of them is stored.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use quarry_core::primitives::{BlockHash, BlockHeader};
use quarry_core::util::TokenBucket;

use super::claim::Claim;
use super::presync::HeadersPresync;
use super::ranges::Ranges;
use super::timeouts::{Deadline, stall_timeout};
use super::types::{ChainSnapshot, PeerKey, PeerStatus, RequestId, SyncAction, SyncMisbehavior};
use crate::limits::{MAX_SERVING_PER_PEER, STALL_TIMEOUT, chain_quota};

/// Safety bound on requests in flight, far above what the download windows allow.
const MAX_REQUESTS: usize = 512;
/// Maximum block requests in flight per peer: all that it serves at once, except for one request
/// for headers. Each stream starts with a small window, so fewer leave a distant peer's link idle.
const MAX_REQUESTS_PER_PEER: usize = MAX_SERVING_PER_PEER - 1;
/// A response faster than this doubles the peer's request size.
const FAST_RESPONSE: Duration = Duration::from_secs(1);
/// Minimum request size in bytes. Below it, size is not what makes a response slow.
const MIN_REQUEST_BYTES: usize = 64 << 10;
/// Maximum request size in bytes: one full block with its hints. A response takes several times its
/// size in memory while it is decoded, but a smaller one would leave a distant peer's link idle.
const MAX_REQUEST_BYTES: usize = 1_280 << 10;
/// Request size in bytes before the peer's throughput is known.
const INITIAL_REQUEST_BYTES: usize = 256 << 10;

/// The progress of a peer's current headers request.
#[derive(Debug, Default)]
pub(super) enum Stage {
    #[default]
    Idle,
    Requested(Deadline),
    /// The response waits for the queued ranges, because its headers follow their blocks.
    Waiting(Vec<BlockHeader>),
    Validating {
        /// The hash of the last header in the response.
        last: BlockHash,
        /// Whether the response has the maximum number of headers, so that more may follow.
        is_full: bool,
        /// The heights that the presync had covered, if the response continues one.
        presync_heights: Option<Range<u32>>,
    },
}

/// The next headers request to send to a peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Next {
    /// Request headers only if the peer claims more work than the sync target.
    #[default]
    IfBetter,
    /// Continue after this header, because the last response was full.
    After(BlockHash),
    /// Start from a fresh locator, because the peer sent a block or header that does not connect.
    Restart,
}

/// The state of header sync with one peer.
#[derive(Debug, Default)]
pub(super) struct HeaderPeer {
    pub(super) stage: Stage,
    pub(super) next: Next,
    /// Whether the latest request allowed a range of blocks.
    pub(super) may_send_range: bool,
    /// Presync state, while the peer's chain has not shown enough work to be stored.
    pub(super) presync: Option<Box<HeadersPresync>>,
    /// Consecutive responses with unconnecting headers.
    pub(super) unconnected_responses: u32,
}

impl HeaderPeer {
    /// The heights that the presync has covered, while one runs.
    pub(super) fn presync_heights(&self) -> Option<Range<u32>> {
        match &self.stage {
            Stage::Validating { presync_heights, .. } => presync_heights.clone(),
            Stage::Idle | Stage::Requested(_) | Stage::Waiting(_) => {
                self.presync.as_deref().map(HeadersPresync::heights)
            }
        }
    }

    /// Whether the peer occupies a header download slot. A presync does not, because its chain may
    /// be arbitrarily long and worthless.
    pub(super) fn uses_slot(&self) -> bool {
        !matches!(self.stage, Stage::Idle | Stage::Requested(Deadline::Stalled))
            && self.presync_heights().is_none()
    }

    #[cfg(test)]
    pub(super) fn presync_bytes(&self) -> usize {
        self.presync.as_ref().map_or(0, |presync| presync.bytes())
    }

    /// Schedules a headers request, because the peer has sent a block whose parent we lack.
    pub(super) fn on_unknown_parent(&mut self) {
        // Do not restart a presync, or every newly mined block would reset it.
        if self.next == Next::IfBetter && self.presync.is_none() {
            self.restart();
        }
    }

    pub(super) const fn restart(&mut self) {
        self.next = Next::Restart;
    }

    /// Gives up the presync or download in progress.
    pub(super) fn abandon_download(&mut self) {
        self.next = Next::IfBetter;
        self.presync = None;
    }

    /// Extends the deadline of the request in flight.
    pub(super) fn extend_deadline(&mut self, until: Duration) {
        if let Stage::Requested(deadline) = &mut self.stage {
            deadline.extend_to(until);
        }
    }

    pub(super) fn on_failed(&mut self) {
        self.stage = Stage::Idle;
    }
}

/// The state of block download from one peer.
#[derive(Debug, Default)]
pub(super) struct BlockPeer {
    /// Block requests in flight.
    pub(super) requests: usize,
    /// Target size of a request.
    pub(super) request_bytes: usize,
    /// Consecutive responses with none of the requested blocks.
    pub(super) empty_responses: u32,
    /// After an empty response, no blocks are requested before this time or the peer's next tip.
    pub(super) retry_at: Duration,
    /// When the peer last delivered a block.
    pub(super) delivered_at: Option<Duration>,
    /// Whether the peer has sent a bad block, or was granted more time for a response that then
    /// delivered nothing. Its deadlines are no longer extended.
    pub(super) is_unreliable: bool,
    /// Whether the peer served its last response without charging its size to our quota.
    pub(super) is_unmetered: bool,
}

impl BlockPeer {
    fn new() -> Self {
        Self { request_bytes: INITIAL_REQUEST_BYTES, ..Self::default() }
    }

    /// Ends the backoff after empty responses, because the peer has reported a new tip.
    pub(super) const fn on_new_tip(&mut self) {
        self.empty_responses = 0;
        self.retry_at = Duration::ZERO;
    }

    /// Whether a request can be sent now. A peer whose request size is below the average block size
    /// gets only one request at a time.
    pub(super) fn is_free(&self, now: Duration, average_block_size: usize) -> bool {
        let is_slow = self.request_bytes < average_block_size.min(MAX_REQUEST_BYTES);
        let max_requests = if is_slow { 1 } else { MAX_REQUESTS_PER_PEER };
        self.retry_at <= now && self.requests < max_requests
    }

    /// Adapts the request size to the peer's throughput, so that responses arrive before they count
    /// as stalled.
    pub(super) fn adapt_request_size(&mut self, elapsed: Duration) {
        if elapsed <= FAST_RESPONSE {
            self.request_bytes = (self.request_bytes * 2).min(MAX_REQUEST_BYTES);
        } else if elapsed > STALL_TIMEOUT {
            self.request_bytes = (self.request_bytes / 2).max(MIN_REQUEST_BYTES);
        }
    }
}

/// What sync knows about one connected peer.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) claim: Claim,
    /// Consecutive stalls and failures.
    pub(super) stalls: u32,
    /// No request is sent before this time.
    pub(super) paused_until: Duration,
    /// Limits our downloads to 80% of the peer's serving quota.
    pub(super) quota: TokenBucket,
    pub(super) headers: HeaderPeer,
    pub(super) blocks: BlockPeer,
}

impl Peer {
    pub(super) fn new(status: PeerStatus) -> Self {
        Self {
            claim: Claim::new(status),
            stalls: 0,
            paused_until: Duration::ZERO,
            quota: chain_quota().with_margin(),
            headers: HeaderPeer::default(),
            blocks: BlockPeer::new(),
        }
    }

    /// Records a stall or failure and pauses requests to the peer.
    pub(super) fn back_off(&mut self, now: Duration) {
        self.paused_until = self.paused_until.max(now + stall_timeout(self.stalls));
        self.stalls = self.stalls.saturating_add(1);
    }
}

/// The state that both header sync and block download read and change.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) snapshot: ChainSnapshot,
    pub(super) peers: BTreeMap<PeerKey, Peer>,
    pub(super) ranges: Ranges,
    /// The headers and blocks requests in flight.
    pub(super) requests: BTreeMap<RequestId, PeerKey>,
    /// The number in the most recently issued `RequestId`.
    pub(super) last_request: u64,
    /// The time of the latest event or tick.
    pub(super) now: Duration,
    /// The actions that have not been returned to the caller yet.
    pub(super) actions: Vec<SyncAction>,
}

impl Shared {
    /// Changes a peer's state, unless the peer is gone.
    pub(super) fn with_peer(&mut self, key: PeerKey, change: impl FnOnce(&mut Peer)) {
        self.peers.entry(key).and_modify(change);
    }

    pub(super) fn may_request(&self) -> bool {
        self.requests.len() < MAX_REQUESTS
    }

    pub(super) fn next_request_id(&mut self) -> RequestId {
        self.last_request += 1;
        RequestId(self.last_request)
    }

    pub(super) fn penalize(&mut self, peer: PeerKey, misbehavior: SyncMisbehavior) {
        self.actions.push(SyncAction::Misbehaved { peer, misbehavior });
    }
}
