//! What we believe of a peer's claim to a chain, and why we doubt it.
//!
//! A *claim* is the tip and the chain work that a peer reports in its status. It is *proven* once
//! we have valid headers up to that tip, and *refuted*, which means ignored for a while, if the
//! peer's headers do not support it. We need the headers only if the claim has more work than the
//! *sync target*, the chain whose blocks we download.

use std::time::Duration;

use quarry_core::primitives::{BlockHash, Work};
use quarry_core::util::log;

use super::presync::HeadersPresync;
use super::timeouts::WITHHOLD_TIMEOUT;
use super::types::{ChainSnapshot, PeerStatus};

/// How long a refuted claim is ignored. Afterwards the peer may have the headers, or we may have
/// reconsidered an invalid block.
const REFUTED_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a claim that may be honest is ignored: its chain has timestamps in the future, or the
/// peer may have left that chain just before it responded. This exceeds a round trip, so that the
/// peer's new status can arrive.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum doublings of [`REFUTED_TIMEOUT`] before a withholding peer is retried.
const MAX_WITHHOLD_DOUBLINGS: u32 = 6;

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

/// What a peer claimed when we sent our latest headers request. The response says nothing about a
/// claim that arrived later, because the peer may have built it before it had those blocks.
#[derive(Debug, Clone, Copy)]
struct RequestedClaim {
    status: PeerStatus,
    /// Whether the claim was unproven and had more work than the sync target.
    is_better: bool,
}

/// A chain whose presync has ended with too little work for its headers to be stored.
#[derive(Debug, Clone, Copy)]
struct LowWorkChain {
    /// Until when claims of at most `min_work` are ignored.
    until: Duration,
    min_work: Work,
}

/// A chain that contains a block marked invalid.
#[derive(Debug, Clone, Copy)]
struct InvalidChain {
    /// Until when the chain is not validated again.
    until: Duration,
    /// The last header that the peer has sent of the chain.
    tip: BlockHash,
}

/// The evidence against a claim. Several doubts can hold at once.
#[derive(Debug, Default)]
struct Doubts {
    /// What was wrong with the peer's latest headers.
    obstacle: Option<Obstacle>,
    /// Until when the claim is ignored, because the peer's headers did not support it.
    refuted_until: Option<Duration>,
    /// Whether the peer's headers have contradicted a claim since it last proved a better chain.
    is_contradicted: bool,
    low_work: Option<LowWorkChain>,
    invalid_chain: Option<InvalidChain>,
    /// Since when the peer has delivered none of the requested blocks of its own chain.
    undelivered_since: Option<Duration>,
    /// How many times in a row the peer was found to be withholding blocks.
    times_withheld: u32,
}

/// The chain that a peer claims, and the evidence for and against it.
#[derive(Debug)]
pub(super) struct Claim {
    /// The chain in the peer's latest status.
    status: PeerStatus,
    /// The best chain of valid headers that the peer has sent or referenced.
    proven: Option<PeerStatus>,
    /// The chain that the peer referenced last. It has less work than `proven` if the peer has left
    /// that chain after `invalidateblock`.
    latest: Option<BlockHash>,
    /// The best chain whose headers the peer sent in response to our requests, as opposed to merely
    /// relaying one header. Cleared when a block is invalidated.
    sent: Option<PeerStatus>,
    /// The claim at our latest headers request. `None` if there was none, or if `invalidateblock`
    /// or `reconsiderblock` has outdated it.
    requested: Option<RequestedClaim>,
    doubts: Doubts,
}

impl Claim {
    pub(super) fn new(status: PeerStatus) -> Self {
        Self {
            status,
            proven: None,
            latest: None,
            sent: None,
            requested: None,
            doubts: Doubts::default(),
        }
    }

    pub(super) const fn status(&self) -> PeerStatus {
        self.status
    }

    /// The best chain that the peer is believed to have.
    pub(super) fn best(&self) -> PeerStatus {
        let is_refuted = self.doubts.refuted_until.is_some();
        match self.proven {
            Some(proven) if is_refuted || proven.work >= self.status.work => proven,
            _ => self.status,
        }
    }

    /// The tips that the peer has claimed or proven.
    pub(super) fn tips(&self) -> impl Iterator<Item = BlockHash> {
        let proven = self.proven.map(|proven| proven.best_hash);
        [Some(self.status.best_hash), proven, self.latest].into_iter().flatten()
    }

    /// Whether the claim has more work than the sync target, and is neither proven nor refuted.
    pub(super) fn is_better(&self, snapshot: &ChainSnapshot) -> bool {
        self.doubts.refuted_until.is_none() && self.is_unproven(snapshot)
    }

    /// Whether the claim has more work than the sync target, and we still need its headers.
    pub(super) fn is_unproven(&self, snapshot: &ChainSnapshot) -> bool {
        let PeerStatus { best_hash: tip, work, .. } = self.status;
        let is_proven = |proven: PeerStatus| proven.best_hash == tip && proven.work >= work;
        work > snapshot.target_work
            && !self.proven.is_some_and(is_proven)
            // A known tip needs no headers.
            && tip != snapshot.best_header
            && tip != snapshot.target
    }

    /// The most work of any chain whose headers the peer has sent.
    pub(super) fn sent_work(&self) -> Option<Work> {
        self.sent.map(|sent| sent.work)
    }

    /// The better chain that the latest headers request was to prove.
    pub(super) fn requested(&self) -> Option<PeerStatus> {
        self.requested.filter(|claim| claim.is_better).map(|claim| claim.status)
    }

    /// Why we do not follow the peer's chain, if we know of a reason.
    pub(super) fn obstacle(&self, now: Duration) -> Option<Obstacle> {
        let withheld = self.is_withholding(now).then_some(Obstacle::Undelivered);
        self.doubts.obstacle.or(withheld)
    }

    /// Whether the peer has contradicted a claim or follows an invalid chain. Other peers are then
    /// preferred for headers.
    pub(super) const fn is_doubtful(&self) -> bool {
        self.doubts.is_contradicted || self.doubts.invalid_chain.is_some()
    }

    /// Whether the chain is known to have too little work. Otherwise each of its new tips would
    /// trigger a presync of the whole chain.
    pub(super) fn is_too_low(&self, now: Duration) -> bool {
        self.doubts
            .low_work
            .is_some_and(|chain| now < chain.until && self.status.work <= chain.min_work)
    }

    /// The last header that the peer has sent of a chain with a block marked invalid. Requests
    /// continue after it, so that each new block of that chain costs only its own header.
    pub(super) fn invalid_tip(&self) -> Option<BlockHash> {
        self.doubts.invalid_chain.map(|chain| chain.tip)
    }

    /// Whether the peer has failed to deliver the blocks of its own chain for `WITHHOLD_TIMEOUT`.
    pub(super) fn is_withholding(&self, now: Duration) -> bool {
        self.doubts
            .undelivered_since
            .is_some_and(|since| now >= since.saturating_add(WITHHOLD_TIMEOUT))
    }

    /// Records the peer's latest status. Returns whether its tip has changed.
    pub(super) fn update(&mut self, status: PeerStatus) -> bool {
        // A tip loses work only when the peer invalidates a block, perhaps the same one as we did.
        if self.doubts.invalid_chain.is_some() && status.work < self.status.work {
            self.doubts.obstacle = None;
        }
        let is_new_tip = status.best_hash != self.status.best_hash;
        self.status = status;
        if is_new_tip {
            self.doubts.refuted_until = None;
        }
        is_new_tip
    }

    /// Records that the peer referenced a valid header and should have the chain up to it.
    pub(super) fn prove(&mut self, chain: PeerStatus) {
        self.latest = Some(chain.best_hash);
        if chain.work >= self.status.work {
            self.doubts.obstacle = None;
        }
        if self.proven.is_none_or(|proven| chain.work > proven.work) {
            self.proven = Some(chain);
            self.doubts.is_contradicted = false;
        }
    }

    /// Records that the peer sent the headers of a chain.
    pub(super) fn prove_by_headers(&mut self, chain: PeerStatus) {
        self.prove(chain);
        if chain.work > self.sent_work().unwrap_or(Work::ZERO) {
            self.sent = Some(chain);
        }
    }

    /// Forgets which headers the peer has sent, after a block was invalidated.
    pub(super) const fn forget_sent(&mut self) {
        self.sent = None;
    }

    /// Forgets a proven chain that has more work than the peer's status. A later status will tell
    /// us when the peer has that chain.
    pub(super) fn forget_unclaimed(&mut self) {
        if self.proven.is_some_and(|proven| proven.work > self.status.work) {
            self.proven = None;
            self.sent = None;
            self.latest = None;
            self.doubts.undelivered_since = None;
        }
    }

    /// Remembers the current claim as the one that the response must support.
    pub(super) const fn on_headers_requested(&mut self, is_better: bool) {
        self.requested = Some(RequestedClaim { status: self.status, is_better });
    }

    /// Records a response with valid headers. `are_stored` is false while their work is still
    /// unproven.
    pub(super) const fn on_valid_headers(&mut self, are_stored: bool) {
        self.doubts.invalid_chain = None;
        if are_stored {
            self.doubts.obstacle = None;
        }
    }

    /// Records that one of the peer's headers violates a consensus rule.
    pub(super) const fn on_invalid_headers(&mut self) {
        self.doubts.obstacle = Some(Obstacle::InvalidBlock);
    }

    /// Ignores the claim after an invalid response.
    pub(super) fn refute(&mut self, now: Duration) {
        self.refute_until(now + REFUTED_TIMEOUT);
    }

    /// Ignores the claim that the latest headers request was to prove, unless the peer has made
    /// another since.
    fn refute_requested(&mut self, until: Duration) {
        if self.requested.is_some_and(|claim| claim.status.best_hash == self.status.best_hash) {
            self.refute_until(until);
        }
    }

    fn refute_until(&mut self, until: Duration) {
        log::debug!(tip = %self.status.best_hash, height = self.status.best_height, "claim refuted");
        self.doubts.refuted_until = Some(until);
    }

    /// Records that the peer's chain up to `tip` contains a block marked invalid. There is no
    /// backoff, so that the peer is followed as soon as it leaves that chain.
    pub(super) fn on_invalid_chain(&mut self, now: Duration, tip: BlockHash) {
        // The operator has changed a block's validity since the request, so the result may be
        // outdated.
        if self.requested.is_none() {
            return;
        }
        let until = now + REFUTED_TIMEOUT;
        self.refute_requested(until);
        match &mut self.doubts.invalid_chain {
            Some(chain) => chain.tip = tip,
            None => self.doubts.invalid_chain = Some(InvalidChain { until, tip }),
        }
        self.doubts.obstacle = Some(Obstacle::InvalidBlock);
    }

    /// Ignores the claim for a while, because one of its headers is dated too far in the future.
    /// There is no backoff, so that the blocks before that header are downloaded.
    pub(super) fn on_future_header(&mut self, now: Duration) {
        self.refute_requested(now + RECHECK_TIMEOUT);
        self.doubts.obstacle = Some(Obstacle::FutureBlock);
    }

    /// Compares the claim for which we requested headers with the headers that the peer has sent,
    /// now that it has no more. Returns true if the claim was false, so that the peer must be
    /// penalized. `continued_presync` is whether the last response continued a presync (a first
    /// pass that verifies the work of a long chain).
    pub(super) fn settle(
        &mut self,
        now: Duration,
        snapshot: &ChainSnapshot,
        presync: Option<&HeadersPresync>,
        continued_presync: bool,
    ) -> bool {
        let Some(claim) = self.requested() else {
            return false;
        };
        if !self.is_better(snapshot) {
            return false;
        }

        // A chain may match the claim and still have too little work, as for a peer in IBD.
        if let Some(presync) = presync
            && presync.work() >= claim.work
        {
            self.doubts.obstacle = Some(Obstacle::LowWork);
            self.doubts.low_work =
                Some(LowWorkChain { until: now + REFUTED_TIMEOUT, min_work: presync.min_work() });
            return false;
        }

        // An empty response is honest if we already have all the peer's headers.
        if claim.work <= snapshot.best_header_work {
            self.refute_requested(now + REFUTED_TIMEOUT);
            return false;
        }

        // Excuse one contradiction: the peer may have invalidated a block just before it responded.
        let is_first_contradiction = !self.doubts.is_contradicted;
        self.doubts.is_contradicted = true;
        if is_first_contradiction && !continued_presync {
            self.refute_requested(now + RECHECK_TIMEOUT);
            return false;
        }

        self.refute_requested(now + REFUTED_TIMEOUT);
        self.doubts.obstacle = Some(Obstacle::Undelivered);
        true
    }

    /// Records a failure to deliver a block of the chain ending at `target`. It counts only if that
    /// is the peer's own chain: other peers, even those that relayed the header, may lack the
    /// block.
    pub(super) fn on_block_missing(&mut self, now: Duration, target: BlockHash) {
        let has_sent_headers = self.sent.is_some_and(|sent| sent.best_hash == target);
        if self.status.best_hash == target || has_sent_headers {
            self.doubts.undelivered_since.get_or_insert(now);
        }
    }

    /// Stops suspecting the peer of withholding blocks, because our own busy link may delay them.
    pub(super) const fn excuse_delay(&mut self) {
        self.doubts.undelivered_since = None;
    }

    pub(super) const fn on_block_delivered(&mut self) {
        self.doubts.undelivered_since = None;
        self.doubts.times_withheld = 0;
    }

    /// Discards what was concluded from the invalidity flags, which the operator has changed.
    pub(super) fn on_validity_changed(&mut self, is_invalid: impl Fn(&BlockHash) -> bool) {
        self.proven.take_if(|chain| is_invalid(&chain.best_hash));
        self.sent.take_if(|chain| is_invalid(&chain.best_hash));
        self.requested = None;
        self.doubts.refuted_until = None;
        self.doubts.low_work = None;
        self.doubts.invalid_chain = None;
    }

    /// Drops the doubts that have expired. Each time in a row that a peer withholds blocks, it
    /// takes longer until it gets another chance. The record of an invalid chain stays if
    /// `awaits_headers` is set, because the response may continue that chain.
    pub(super) fn expire_doubts(&mut self, now: Duration, awaits_headers: bool) {
        let doubts = &mut self.doubts;
        let doublings = doubts.times_withheld.min(MAX_WITHHOLD_DOUBLINGS);
        let pause = WITHHOLD_TIMEOUT + REFUTED_TIMEOUT * (1 << doublings);
        if doubts.undelivered_since.is_some_and(|since| now >= since.saturating_add(pause)) {
            doubts.undelivered_since = None;
            doubts.times_withheld = doubts.times_withheld.saturating_add(1);
        }
        doubts.refuted_until.take_if(|until| now >= *until);
        doubts.invalid_chain.take_if(|chain| now >= chain.until && !awaits_headers);
    }
}
