//! What we believe of a peer's claim to a chain, and why we doubt it.

use std::time::Duration;

use quarry_core::primitives::{BlockHash, Work};
use quarry_core::util::log;

use super::presync::HeadersPresync;
use super::timeouts::WITHHOLD_TIMEOUT;
use super::types::{ChainSnapshot, PeerStatus};

/// How long a refuted claim is ignored. Afterwards the peer may have the headers, or we may have
/// reconsidered an invalid block.
const REFUTED_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a claim is ignored that may be honest: its chain continues in the future, or the peer
/// may have left it just before it responded. This exceeds a round trip, for the new status.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum doublings of [`REFUTED_TIMEOUT`] before a withholding peer is retried.
const MAX_WITHHELD: u32 = 6;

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
    /// `None` if a manual change of the invalid flags has outdated the request.
    requested: Option<RequestedClaim>,
    doubts: Doubts,
}

/// What speaks against a claim. Several of these can hold at once.
#[derive(Debug, Default)]
struct Doubts {
    /// What was wrong with the peer's latest headers.
    obstacle: Option<Obstacle>,
    /// Until when the claim is ignored, because the peer's headers did not support it.
    refuted_until: Option<Duration>,
    /// Whether the peer's headers have contradicted a claim since it last proved a better chain.
    is_contradicted: bool,
    /// Until when, and up to which work, claims are ignored because the chain would not be stored.
    low_work: Option<(Duration, Work)>,
    /// Until when a chain with an invalid block is not validated again, and its last header.
    invalid_chain: Option<(Duration, BlockHash)>,
    /// Since when the peer has delivered none of the requested blocks of its own chain.
    undelivered_since: Option<Duration>,
    /// How many times in a row the peer was found to be withholding blocks.
    withheld: u32,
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
        let proven = self.proven.filter(|it| is_refuted || it.work >= self.status.work);
        proven.unwrap_or(self.status)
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

    pub(super) fn is_unproven(&self, snapshot: &ChainSnapshot) -> bool {
        let (tip, work) = (self.status.best_hash, self.status.work);
        work > snapshot.goal_work
            && !self.proven.is_some_and(|it| it.best_hash == tip && it.work >= work)
            // A known tip needs no headers.
            && ![snapshot.best_header, snapshot.goal].contains(&tip)
    }

    /// The most work of any chain whose headers the peer has sent.
    pub(super) fn sent_work(&self) -> Option<Work> {
        self.sent.map(|sent| sent.work)
    }

    /// The better chain that the latest headers request was to prove.
    pub(super) fn requested(&self) -> Option<PeerStatus> {
        self.requested.filter(|it| it.is_better).map(|it| it.status)
    }

    pub(super) fn obstacle(&self, now: Duration) -> Option<Obstacle> {
        let withheld = self.is_withholding(now).then_some(Obstacle::Undelivered);
        self.doubts.obstacle.or(withheld)
    }

    pub(super) const fn is_doubtful(&self) -> bool {
        self.doubts.is_contradicted || self.doubts.invalid_chain.is_some()
    }

    /// Whether the chain is known to have too little work. Otherwise each of its new tips would
    /// trigger a presync of the whole chain.
    pub(super) fn is_too_low(&self, now: Duration) -> bool {
        let is_low = |(until, min_work)| now < until && self.status.work <= min_work;
        self.doubts.low_work.is_some_and(is_low)
    }

    /// The last header that the peer has sent of a chain with a block marked invalid. Requests
    /// continue after it, so that each new block of that chain costs only its own header.
    pub(super) fn invalid_tip(&self) -> Option<BlockHash> {
        self.doubts.invalid_chain.map(|(_, last)| last)
    }

    pub(super) fn is_withholding(&self, now: Duration) -> bool {
        let is_long = |since: Duration| now >= since.saturating_add(WITHHOLD_TIMEOUT);
        self.doubts.undelivered_since.is_some_and(is_long)
    }

    /// Records the peer's latest status. Returns whether it has another tip.
    pub(super) fn update(&mut self, status: PeerStatus) -> bool {
        // A tip loses work only when the peer invalidates a block, perhaps the same one as we did.
        if self.doubts.invalid_chain.is_some() && status.work < self.status.work {
            self.doubts.obstacle = None;
        }
        let is_new = std::mem::replace(&mut self.status, status).best_hash != status.best_hash;
        self.doubts.refuted_until.take_if(|_| is_new);
        is_new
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

    pub(super) const fn forget_sent(&mut self) {
        self.sent = None;
    }

    /// Forgets a proven chain that the peer's status lacks. Its next status says when it has more.
    pub(super) fn forget_unclaimed(&mut self) {
        if self.proven.is_some_and(|it| it.work > self.status.work) {
            (self.proven, self.sent, self.latest) = (None, None, None);
            self.doubts.undelivered_since = None;
        }
    }

    pub(super) const fn on_headers_requested(&mut self, is_better: bool) {
        let status = self.status;
        self.requested = Some(RequestedClaim { status, is_better });
    }

    pub(super) fn on_valid_headers(&mut self, are_stored: bool) {
        self.doubts.invalid_chain = None;
        self.doubts.obstacle.take_if(|_| are_stored);
    }

    /// Ignores the claim after an invalid response.
    pub(super) fn refute(&mut self, now: Duration, obstacle: Option<Obstacle>) {
        self.refute_until(now + REFUTED_TIMEOUT);
        self.doubts.obstacle = obstacle.or(self.doubts.obstacle);
    }

    /// Ignores the claim that the latest headers request was to prove, unless the peer has made
    /// another since.
    fn refute_requested(&mut self, until: Duration) {
        if self.requested.map(|it| it.status.best_hash) == Some(self.status.best_hash) {
            self.refute_until(until);
        }
    }

    fn refute_until(&mut self, until: Duration) {
        log::debug!(tip = %self.status.best_hash, height = self.status.best_height, "claim refuted");
        self.doubts.refuted_until = Some(until);
    }

    /// Records that the peer's chain up to `last` contains a block marked invalid. There is no
    /// backoff, so that the peer is followed as soon as it leaves that chain.
    pub(super) fn found_on_invalid(&mut self, now: Duration, last: BlockHash) {
        if self.requested.is_some() {
            let until = now + REFUTED_TIMEOUT;
            self.refute_requested(until);
            self.doubts.invalid_chain.get_or_insert((until, last)).1 = last;
            self.doubts.obstacle = Some(Obstacle::InvalidBlock);
        }
    }

    /// Ignores for a while the claim of a peer whose chain continues in the future. There is no
    /// backoff, so that the blocks before that point are downloaded.
    pub(super) fn found_in_future(&mut self, now: Duration) {
        self.refute_requested(now + RECHECK_TIMEOUT);
        self.doubts.obstacle = Some(Obstacle::FutureBlock);
    }

    /// Checks the requested claim, now that the peer has sent all its headers, and returns whether
    /// it was false. `was_long` is whether that took a presync of several responses.
    pub(super) fn settle(
        &mut self,
        now: Duration,
        snapshot: &ChainSnapshot,
        presync: Option<&HeadersPresync>,
        was_long: bool,
    ) -> bool {
        let Some(claim) = self.requested().filter(|_| self.is_better(snapshot)) else {
            return false;
        };
        // A chain may match the claim and still have too little work, as for a peer in IBD.
        if let Some(presync) = presync.filter(|presync| presync.work() >= claim.work) {
            self.doubts.obstacle = Some(Obstacle::LowWork);
            self.doubts.low_work = Some((now + REFUTED_TIMEOUT, presync.min_work()));
        } else if claim.work <= snapshot.best_header_work {
            // An empty response is honest if we already have all the peer's headers.
            self.refute_requested(now + REFUTED_TIMEOUT);
        } else if !std::mem::replace(&mut self.doubts.is_contradicted, true) && !was_long {
            // The peer may have invalidated a block just before it responded.
            self.refute_requested(now + RECHECK_TIMEOUT);
        } else {
            self.refute_requested(now + REFUTED_TIMEOUT);
            self.doubts.obstacle = Some(Obstacle::Undelivered);
            return true;
        }
        false
    }

    /// Records a failure to deliver a block of the chain ending at `target`. It counts only if that
    /// is the peer's own chain: other peers, even those that relayed the header, may lack the
    /// block.
    pub(super) fn on_block_missing(&mut self, now: Duration, target: BlockHash) {
        if self.status.best_hash == target || self.sent.is_some_and(|it| it.best_hash == target) {
            self.doubts.undelivered_since.get_or_insert(now);
        }
    }

    /// Records that the peer's blocks may be on their way.
    pub(super) const fn excuse_delay(&mut self) {
        self.doubts.undelivered_since = None;
    }

    pub(super) const fn on_block_delivered(&mut self) {
        (self.doubts.undelivered_since, self.doubts.withheld) = (None, 0);
    }

    /// Discards what was concluded from the invalid flags, which the operator has changed.
    pub(super) fn on_validity_changed(&mut self, is_invalid: impl Fn(&BlockHash) -> bool) {
        self.proven.take_if(|it| is_invalid(&it.best_hash));
        self.sent.take_if(|it| is_invalid(&it.best_hash));
        self.requested = None;
        let doubts = &mut self.doubts;
        (doubts.refuted_until, doubts.low_work, doubts.invalid_chain) = (None, None, None);
    }

    /// Drops old doubts. The pause of a withholding peer grows exponentially.
    pub(super) fn expire_doubts(&mut self, now: Duration, awaits_headers: bool) {
        let doubts = &mut self.doubts;
        let pause = WITHHOLD_TIMEOUT + REFUTED_TIMEOUT * (1 << doubts.withheld.min(MAX_WITHHELD));
        let is_over = |since: &mut Duration| now >= since.saturating_add(pause);
        if doubts.undelivered_since.take_if(is_over).is_some() {
            doubts.withheld = doubts.withheld.saturating_add(1);
        }
        doubts.refuted_until.take_if(|until| now >= *until);
        doubts.invalid_chain.take_if(|(until, _)| now >= *until && !awaits_headers);
    }
}
