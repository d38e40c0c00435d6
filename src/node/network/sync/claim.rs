//! Per-peer sync state.

use std::ops::Range;
use std::time::Duration;

use quarry_core::primitives::{BlockHash, Work};
use quarry_core::util::TokenBucket;

use super::constants::{WITHHOLD_TIMEOUT, retry_after, stall_timeout};
use super::presync::HeadersPresync;
use super::types::PeerStatus;
use crate::network::limits;

/// How long a refuted claim is ignored. Afterwards the peer may have the headers, or we may have
/// reconsidered an invalid block.
const REFUTED_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a claim is ignored that may be honest: its chain continues in the future, or the peer
/// may have left it just before it responded. This exceeds a round trip, for the new status.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Consecutive empty responses after which a peer is assumed to have only what its status reports.
/// The retries before that take 0.75 s, for peers that do not report each new tip.
const MAX_EMPTY: u32 = 5;
/// Consecutive stalls and failures after which a peer counts as not delivering.
const MAX_STALLS: u32 = 3;
/// Maximum doublings of [`REFUTED_TIMEOUT`] before a withholding peer is retried.
const MAX_WITHHELD: u32 = 6;

/// Initial block request size in bytes, before the peer's throughput is known.
const INITIAL_REQUEST_BYTES: usize = 256 << 10;

/// The state of header download from a peer.
#[derive(Debug)]
pub(super) enum HeaderState {
    /// No request is in flight.
    Idle,
    /// A request is in flight. After `stall_at` it no longer occupies a download slot.
    Requested { stall_at: Duration, stalled: bool },
    /// The response is being validated; `in_presync` is whether it continues a presync.
    Validating {
        last: BlockHash,
        full: bool,
        in_presync: bool,
    },
}

/// The next headers request to send to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NextHeaders {
    /// Request headers only if the peer claims more work than the sync target.
    IfBetter,
    /// Continue after this header, because the last response was full.
    After(BlockHash),
    /// Start from a fresh locator, because the peer sent a block or header that does not connect.
    Restart,
}

/// A work claim that the peer's headers did not support. It is ignored until it expires or the peer
/// claims another tip.
#[derive(Debug, Clone, Copy)]
pub(super) struct Refuted {
    pub(super) claim: BlockHash,
    pub(super) until: Duration,
}

/// What a peer claimed when we sent our latest headers request. The response says nothing about a
/// claim that arrived later, because the peer may have built it before it had those blocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestedClaim {
    pub(super) status: PeerStatus,
    /// Whether the claim was unproven and had more work than the sync target.
    pub(super) is_better: bool,
}

/// The last header that a peer has sent of a chain with a block marked invalid. Later requests
/// continue after it, so that each new block of that chain costs only its own header.
#[derive(Debug, Clone, Copy)]
pub(super) struct InvalidChain {
    pub(super) last: BlockHash,
    /// When the chain is downloaded and validated again.
    until: Duration,
}

/// Why we do not follow a peer's chain although it has more work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    /// A block's timestamp is too far ahead of our clock.
    FutureBlock,
    /// A block is invalid, or marked invalid by the operator.
    InvalidBlock,
    /// The chain has less than the minimum chain work.
    LowWork,
    /// The peer does not send the headers or the blocks.
    Undelivered,
}

/// The sync state of one peer.
#[derive(Debug)]
pub(super) struct Peer {
    /// The chain claimed in the peer's latest status.
    pub(super) claimed: PeerStatus,
    /// The best chain of valid headers that the peer has sent or referenced.
    pub(super) proven: Option<PeerStatus>,
    /// The chain that the peer referenced last. It has less work than `proven` if the peer has left
    /// that chain after `invalidateblock`.
    pub(super) latest: Option<BlockHash>,
    /// What was wrong with the peer's latest headers.
    pub(super) obstacle: Option<Obstacle>,
    /// The heights that `presync` has covered. They stay available while a task holds `presync`.
    pub(super) presync_heights: Range<u32>,
    /// The best chain whose headers the peer sent in response to our requests, as opposed to merely
    /// relaying one header. Cleared when a block is invalidated.
    pub(super) sent: Option<PeerStatus>,
    pub(super) header_state: HeaderState,
    pub(super) next: NextHeaders,
    /// Presync state, while the peer's chain has not shown enough work to be stored.
    pub(super) presync: Option<Box<HeadersPresync>>,
    /// `None` if a manual change of the invalid flags has outdated the request.
    pub(super) requested_claim: Option<RequestedClaim>,
    refuted: Option<Refuted>,
    /// Whether the peer's headers have contradicted a claim since it last proved a better chain.
    pub(super) is_contradicted: bool,
    /// Until when, and up to which work, claims are ignored because the chain would not be stored.
    low_work: Option<(Duration, Work)>,
    pub(super) invalid_chain: Option<InvalidChain>,
    /// Consecutive responses with unconnecting headers.
    pub(super) unconnected: u32,
    /// Consecutive stalls and failures.
    pub(super) stalls: u32,
    /// No request is sent before this time.
    pub(super) paused_until: Duration,
    /// Consecutive responses with none of the requested blocks.
    empty: u32,
    /// After such a response, no blocks are requested before this time or the peer's next tip.
    pub(super) retry_at: Duration,
    /// Whether a slow response has come to nothing. The peer is then not granted more time again.
    pub(super) is_unreliable: bool,
    /// Since when the peer has delivered none of the requested blocks of its own chain.
    pub(super) undelivered_since: Option<Duration>,
    /// How many times in a row the peer was found to be withholding blocks.
    withheld: u32,
    /// When the peer last delivered a block.
    delivered_at: Option<Duration>,
    /// Target size of a block request, in bytes.
    pub(super) request_bytes: usize,
    /// Block requests in flight.
    pub(super) block_requests: usize,
    /// Limits our downloads to 80% of the peer's serving quota.
    pub(super) quota: TokenBucket,
    /// Whether the peer's last blocks response was unmetered.
    pub(super) is_unmetered: bool,
}

impl Peer {
    pub(super) fn new(status: PeerStatus) -> Self {
        Self {
            claimed: status,
            proven: None,
            latest: None,
            obstacle: None,
            presync_heights: 0..0,
            sent: None,
            header_state: HeaderState::Idle,
            next: NextHeaders::IfBetter,
            presync: None,
            requested_claim: None,
            refuted: None,
            is_contradicted: false,
            low_work: None,
            invalid_chain: None,
            unconnected: 0,
            stalls: 0,
            paused_until: Duration::ZERO,
            empty: 0,
            retry_at: Duration::ZERO,
            is_unreliable: false,
            undelivered_since: None,
            delivered_at: None,
            withheld: 0,
            request_bytes: INITIAL_REQUEST_BYTES,
            block_requests: 0,
            quota: limits::chain_quota().with_margin(),
            is_unmetered: false,
        }
    }

    /// The best chain that the peer is believed to have.
    pub(super) fn best(&self) -> PeerStatus {
        match self.proven {
            Some(proven) if proven.work >= self.claimed.work || self.refuted.is_some() => proven,
            _ => self.claimed,
        }
    }

    /// Whether the peer claims more than `work`, with a claim that is neither proven nor refuted.
    pub(super) fn claims_above(&self, work: Work) -> bool {
        let claimed = self.claimed;
        let shown = self.proven.is_some_and(|proven| {
            proven.best_hash == claimed.best_hash && proven.work >= claimed.work
        });
        self.refuted.is_none() && !shown && claimed.work > work
    }

    /// Ignores the peer's claim after an invalid response.
    pub(super) fn refute(&mut self, now: Duration) {
        self.presync = None;
        self.refuted = Some(Refuted {
            claim: self.claimed.best_hash,
            until: now + REFUTED_TIMEOUT,
        });
    }

    /// Ignores the claim that the latest headers request was to prove, unless the peer has made
    /// another since. `may_be_honest` selects the short timeout.
    pub(super) fn refute_requested(&mut self, now: Duration, may_be_honest: bool) {
        self.presync = None;
        let claim = self.claimed.best_hash;
        let requested = self.requested_claim.map(|it| it.status.best_hash);
        if requested == Some(claim) {
            let timeout = if may_be_honest {
                RECHECK_TIMEOUT
            } else {
                REFUTED_TIMEOUT
            };
            let until = now + timeout;
            self.refuted = Some(Refuted { claim, until });
        }
    }

    /// Ignores claims of at most `min_work`, for a peer whose chain has too little. Otherwise each
    /// new tip would trigger a presync of the whole chain.
    pub(super) fn wait_for_more(&mut self, now: Duration, min_work: Work) {
        self.obstacle = Some(Obstacle::LowWork);
        self.low_work = Some((now + REFUTED_TIMEOUT, min_work));
    }

    /// Whether a headers request can be sent now.
    pub(super) fn may_request_headers(&self, now: Duration) -> bool {
        let is_low = |(until, min_work)| now < until && self.claimed.work <= min_work;
        matches!(self.header_state, HeaderState::Idle)
            && self.paused_until <= now
            && !self.low_work.is_some_and(is_low)
    }

    /// Records that the peer's chain up to `last` contains a block marked invalid. There is no
    /// backoff, so that the peer is followed as soon as it leaves that chain.
    pub(super) fn found_on_invalid(&mut self, now: Duration, last: BlockHash) {
        if self.requested_claim.is_none() {
            return;
        }
        self.refute_requested(now, false);
        let until = self.invalid_chain.map(|chain| chain.until);
        let until = until.unwrap_or(now + REFUTED_TIMEOUT);
        self.invalid_chain = Some(InvalidChain { last, until });
        self.obstacle = Some(Obstacle::InvalidBlock);
    }

    /// Ignores for a while the claim of a peer whose chain continues in the future. There is no
    /// backoff, so that the blocks before that point are downloaded.
    pub(super) fn found_in_future(&mut self, now: Duration) {
        self.refute_requested(now, true);
        self.obstacle = Some(Obstacle::FutureBlock);
    }

    /// What keeps us from following this peer's chain, assuming that it has more work than ours.
    pub(super) fn current_obstacle(&self, now: Duration) -> Option<Obstacle> {
        let is_silent = self.is_withholding(now) || self.stalls >= MAX_STALLS;
        self.obstacle.or(is_silent.then_some(Obstacle::Undelivered))
    }

    /// Discards what was concluded from the invalid flags, which the operator has changed.
    pub(super) fn on_validity_changed(&mut self, is_invalid: impl Fn(&BlockHash) -> bool) {
        let is_valid = |status: &PeerStatus| !is_invalid(&status.best_hash);
        self.proven = self.proven.filter(is_valid);
        self.sent = self.sent.filter(is_valid);
        self.requested_claim = None;
        self.refuted = None;
        self.low_work = None;
        self.invalid_chain = None;
    }

    /// Expires an old refutation.
    pub(super) fn expire_refutation(&mut self, now: Duration) {
        self.refuted = self.refuted.filter(|refuted| now < refuted.until);
        if matches!(self.header_state, HeaderState::Idle) {
            self.invalid_chain = self.invalid_chain.filter(|chain| now < chain.until);
        }
    }

    pub(super) const fn is_in_presync(&self) -> bool {
        match self.header_state {
            HeaderState::Validating { in_presync, .. } => in_presync,
            HeaderState::Idle | HeaderState::Requested { .. } => self.presync.is_some(),
        }
    }

    /// Whether nothing speaks against the peer's claim. In a presync, the peer has delivered
    /// headers already, so a request must fail instead of just being slow.
    pub(super) fn is_credible(&self, now: Duration) -> bool {
        self.stalls <= self.is_in_presync().into() && self.current_obstacle(now).is_none()
    }

    /// Records the peer's latest status.
    pub(super) fn claim(&mut self, status: PeerStatus) {
        // A tip loses work only when the peer invalidates a block, perhaps the same one as we did.
        if self.invalid_chain.is_some() && status.work < self.claimed.work {
            self.obstacle = None;
        }
        if status.best_hash != self.claimed.best_hash {
            (self.empty, self.retry_at) = (0, Duration::ZERO);
        }
        self.claimed = status;
        self.refuted = self.refuted.filter(|old| old.claim == status.best_hash);
    }

    /// Records that the peer referenced a valid header and should have the chain up to it.
    pub(super) fn prove(&mut self, status: PeerStatus) {
        self.latest = Some(status.best_hash);
        if status.work >= self.claimed.work {
            self.obstacle = None;
        }
        if self.proven.is_none_or(|proven| status.work > proven.work) {
            self.proven = Some(status);
            self.is_contradicted = false;
        }
    }

    /// Records that the peer sent the headers of a chain.
    pub(super) fn has_sent(&mut self, status: PeerStatus) {
        self.prove(status);
        if status.work > self.sent_work() {
            self.sent = Some(status);
        }
    }

    /// The most work of any chain whose headers the peer has sent.
    pub(super) fn sent_work(&self) -> Work {
        self.sent.map_or(Work::ZERO, |sent| sent.work)
    }

    /// Records a failure to deliver a block of the chain ending at `target`. It counts only if that
    /// is the peer's own chain: other peers, even those that relayed the header, may lack the
    /// block.
    pub(super) fn failed_to_send(&mut self, now: Duration, target: &BlockHash) {
        let sent = self.sent.map(|sent| sent.best_hash);
        if [Some(self.claimed.best_hash), sent].contains(&Some(*target)) {
            self.undelivered_since.get_or_insert(now);
        }
    }

    /// Records a response with none of the requested blocks. This is not misbehavior: a peer relays
    /// an announcement before it has the block, and may leave a chain after sending its headers.
    pub(super) fn has_sent_nothing(&mut self, now: Duration, target: &BlockHash) {
        self.retry_at = now + retry_after(self.empty);
        self.empty = self.empty.saturating_add(1);
        let is_unclaimed = |proven: PeerStatus| proven.work > self.claimed.work;
        if self.empty >= MAX_EMPTY && self.proven.is_some_and(is_unclaimed) {
            // The peer's next status will say when it has more.
            (self.proven, self.sent, self.latest) = (None, None, None);
            self.undelivered_since = None;
        }
        self.failed_to_send(now, target);
    }

    /// Records that the peer delivered a block.
    pub(super) fn has_delivered(&mut self, now: Duration) {
        (self.empty, self.stalls) = (0, 0);
        self.delivered_at = Some(now);
        self.undelivered_since = None;
        self.withheld = 0;
    }

    /// Whether the peer is responsive: its last request did not stall, or it recently sent a block.
    pub(super) fn is_responsive(&self, now: Duration) -> bool {
        let lately = |at: Duration| now < at.saturating_add(WITHHOLD_TIMEOUT);
        self.stalls == 0 || self.delivered_at.is_some_and(lately)
    }

    pub(super) fn is_withholding(&self, now: Duration) -> bool {
        self.undelivered_since
            .is_some_and(|since| now >= since.saturating_add(WITHHOLD_TIMEOUT))
    }

    /// Clears the withholding flag after an exponentially growing pause.
    pub(super) fn give_another_chance(&mut self, now: Duration) {
        let pause = REFUTED_TIMEOUT * (1 << self.withheld.min(MAX_WITHHELD));
        if self
            .undelivered_since
            .is_some_and(|since| now >= since.saturating_add(WITHHOLD_TIMEOUT + pause))
        {
            self.undelivered_since = None;
            self.withheld = self.withheld.saturating_add(1);
        }
    }

    /// Records a stall or failure and pauses requests to the peer.
    pub(super) fn back_off(&mut self, now: Duration) {
        self.paused_until = self.paused_until.max(now + stall_timeout(self.stalls));
        self.stalls = self.stalls.saturating_add(1);
    }
}
