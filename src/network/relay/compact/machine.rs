//! The state machine that tracks each compact block under reconstruction.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quarry_chain::PreparedBlock;
use quarry_core::primitives::{Block, BlockHash, BlockHeader, ShortId, ShortIdKey, Transaction};
use quarry_core::util::TokenBucket;
use quarry_mempool::HashedTx;

use super::assemble::Part;
use crate::limits::{STALL_TIMEOUT, block_transactions_quota, max_streams};
use crate::sync::{PeerKey, Progress, Reconstructing};
use crate::wire::{BlockTransactionsRequest, CompactBlock, Protocol};

/// Maximum concurrent reconstructions; each may hold a maximum-size block. Further blocks are
/// downloaded in full.
const MAX_RECONSTRUCTIONS: usize = 8;
/// Maximum concurrent reconstructions of one block. More than one is needed because a forged
/// compact block with a copied header often arrives first.
const MAX_RECONSTRUCTIONS_PER_BLOCK: usize = 3;
/// Maximum concurrent requests to one peer: half of the streams, which both directions share.
pub(super) const MAX_REQUESTS_PER_PEER: usize = max_streams(Protocol::BlockTransactions) / 2;
/// Longest wait for an announcing peer that is still receiving the block itself. The block is then
/// left to sync, which cannot use the transactions in our mempool.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// Blocks remembered as left to sync. Each costs an attacker real proof of work.
const MAX_LEFT_TO_SYNC: usize = 64;

/// Identifies a reconstruction by block and announcing peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ReconstructionId {
    pub(crate) block: BlockHash,
    pub(crate) peer: PeerKey,
}

/// An action that the caller must perform.
#[derive(Debug)]
pub(crate) enum Action {
    /// Look up short IDs in the mempool.
    Match {
        fill: ReconstructionId,
        /// The key from which the short IDs were derived.
        key: ShortIdKey,
        /// Contains no duplicates.
        ids: Vec<ShortId>,
    },
    /// Request missing transactions from the announcing peer.
    Request { fill: ReconstructionId, request: BlockTransactionsRequest },
    /// Assemble the block and check its merkle root.
    Assemble {
        fill: ReconstructionId,
        header: BlockHeader,
        /// Candidate transactions, in block order.
        transactions: Vec<Part>,
    },
    /// Submit the reconstructed block to the chain.
    Submit {
        /// The announcing peer.
        peer: PeerKey,
        /// The block, with a verified merkle root.
        block: Box<PreparedBlock>,
        /// Whether to announce the block ourselves: the compact block that we relayed came from
        /// another peer and may be forged.
        announce: bool,
    },
    /// Submit the header, so that sync downloads the full block.
    FetchFull {
        /// The announcing peer.
        peer: PeerKey,
        header: BlockHeader,
    },
}

/// Progress of one reconstruction.
#[derive(Debug)]
enum State {
    /// Waiting for the mempool lookup.
    Matching(CompactBlock),
    /// Waiting for the peer to send missing transactions.
    Requesting(Request),
    /// Waiting for a background task to assemble the block.
    Assembling(BlockHeader),
    /// The chain is validating the block. Its transactions can already be served to peers.
    Validating(Arc<Block>),
}

/// A request for the missing transactions of a block.
#[derive(Debug)]
struct Request {
    header: BlockHeader,
    /// The block's transactions in order; `None` where missing.
    found: Vec<Option<Part>>,
    /// When the request counts as stalled; `None` once it has. A late response is still accepted.
    stall_at: Option<Duration>,
}

#[derive(Debug)]
struct Reconstruction {
    state: State,
    /// Whether we relayed this peer's compact block.
    relayed: bool,
    /// When the earliest reconstruction of this block started.
    since: Duration,
    /// Whether the request was granted more time because its response was arriving.
    has_received: bool,
    /// Whether the mempool lacked transactions.
    has_requested: bool,
}

impl Reconstruction {
    const fn request(&self) -> Option<&Request> {
        match &self.state {
            State::Requesting(request) => Some(request),
            State::Matching(_) | State::Assembling(_) | State::Validating(_) => None,
        }
    }

    fn is_stalled(&self) -> bool {
        self.request().is_some_and(|it| it.stall_at.is_none())
    }
}

/// Tracks all compact blocks under reconstruction.
#[derive(Debug, Default)]
pub(crate) struct CompactBlocks {
    entries: HashMap<ReconstructionId, Reconstruction>,
    /// Per-peer rate limit on reconstructions. Each one scans the mempool and may need a request,
    /// so the limit is 80% of the peer's quota for such requests.
    quotas: HashMap<PeerKey, TokenBucket>,
    /// Peers whose slow response came to nothing. They are not granted more time again.
    unreliable: HashSet<PeerKey>,
    /// The latest blocks for which we have fallen back to a full download. Further announcements do
    /// not hold it up, or an attacker could delay a block forever by repeating them.
    left_to_sync: VecDeque<BlockHash>,
}

impl CompactBlocks {
    /// Handles a compact block with a valid header. `relayed` is whether we relayed this message.
    pub(crate) fn announced(
        &mut self,
        now: Duration,
        peer: PeerKey,
        compact: CompactBlock,
        relayed: bool,
    ) -> Option<Action> {
        let header = compact.header;
        let block = header.hash();
        let fill = ReconstructionId { block, peer };
        let (count, is_complete) = self.progress_of(&block);
        if is_complete || count >= MAX_RECONSTRUCTIONS_PER_BLOCK || self.entries.contains_key(&fill)
        {
            return None;
        }
        let different: HashSet<_> = compact.short_ids.iter().collect();
        let is_ambiguous = different.len() < compact.short_ids.len();
        if is_ambiguous || !self.may_begin(now, peer) || !self.free_slot() {
            return (count == 0).then(|| self.fetch_full(peer, header));
        }
        let (key, ids) = (compact.key(), compact.short_ids.clone());
        let entry = Reconstruction {
            state: State::Matching(compact),
            relayed,
            since: self.started_at(&block).unwrap_or(now),
            has_received: false,
            has_requested: false,
        };
        self.entries.insert(fill, entry);
        Some(Action::Match { fill, key, ids })
    }

    /// Whether another reconstruction fits, if necessary in place of a stalled one.
    fn free_slot(&mut self) -> bool {
        if self.entries.len() < MAX_RECONSTRUCTIONS {
            return true;
        }
        let mut stalled = self.entries.extract_if(|_, entry| entry.is_stalled());
        stalled.next().is_some()
    }

    /// The reconstructions of a block that have not stalled.
    fn active(&self, block: &BlockHash) -> impl Iterator<Item = &Reconstruction> {
        let entries = self.entries.iter().filter(|(fill, _)| fill.block == *block);
        entries.map(|(_, entry)| entry).filter(|it| !it.is_stalled())
    }

    /// Returns the number of active reconstructions of a block, and whether one has completed.
    fn progress_of(&self, block: &BlockHash) -> (usize, bool) {
        (self.active(block).count(), self.validating(block).is_some())
    }

    fn started_at(&self, block: &BlockHash) -> Option<Duration> {
        let entries = self.entries.iter().filter(|(fill, _)| fill.block == *block);
        entries.map(|(_, entry)| entry.since).min()
    }

    /// Handles the mempool lookup result. If `matches` is too short, the rest count as missing.
    /// `is_downloading` is whether sync or a trusted peer is already delivering the block.
    pub(crate) fn matched(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        matches: Vec<Option<HashedTx>>,
        is_downloading: bool,
    ) -> Option<Action> {
        let State::Matching(compact) = &self.entries.get(&fill)?.state else {
            return None;
        };
        let (header, count) = (compact.header, compact.short_ids.len());
        let coinbase = Some((None, Arc::new(compact.coinbase.clone())));
        let to_part = |(txid, tx)| (Some(txid), tx);
        let matches = matches.into_iter().map(|found| found.map(to_part));
        let matches = matches.chain(std::iter::repeat(None));
        let found: Vec<_> = std::iter::once(coinbase).chain(matches.take(count)).collect();
        if found.iter().all(Option::is_some) {
            return self.assemble(fill, header, found.into_iter().flatten().collect());
        }
        if self.active(&fill.block).any(|other| other.has_received) {
            self.entries.remove(&fill);
            return None;
        }
        if is_downloading || !self.may_request(fill.peer) {
            return self.abandon(now, fill, header);
        }
        self.request(now, fill, header, found)
    }

    /// Requests the transactions that are missing from `found`.
    fn request(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        header: BlockHeader,
        found: Vec<Option<Part>>,
    ) -> Option<Action> {
        let missing = (0..).zip(&found).filter(|(_, tx)| tx.is_none());
        let indexes = missing.map(|(index, _)| index).collect();
        let Some(request) = BlockTransactionsRequest::new(fill.block, indexes) else {
            return self.abandon(now, fill, header);
        };
        let entry = self.entries.get_mut(&fill)?;
        entry.has_requested = true;
        entry.state =
            State::Requesting(Request { header, found, stall_at: Some(now + STALL_TIMEOUT) });
        Some(Action::Request { fill, request })
    }

    /// Refills the quota of a peer that is exempt from rate limits.
    pub(crate) fn refill_quota(&mut self, peer: PeerKey) {
        self.quotas.remove(&peer);
    }

    fn may_begin(&mut self, now: Duration, peer: PeerKey) -> bool {
        let quota = self.quotas.entry(peer);
        quota.or_insert_with(|| block_transactions_quota().with_margin()).try_acquire(now, 1)
    }

    fn may_request(&self, peer: PeerKey) -> bool {
        let is_requested = |(fill, entry): &(&ReconstructionId, &Reconstruction)| {
            fill.peer == peer && entry.request().is_some()
        };
        self.entries.iter().filter(is_requested).count() < MAX_REQUESTS_PER_PEER
    }

    fn request_mut(&mut self, fill: &ReconstructionId) -> Option<&mut Request> {
        match &mut self.entries.get_mut(fill)?.state {
            State::Requesting(request) => Some(request),
            State::Matching(_) | State::Assembling(_) | State::Validating(_) => None,
        }
    }

    /// Extends the stall timeout of a request whose response is arriving.
    pub(crate) fn on_progress(&mut self, fill: ReconstructionId, progress: Progress) {
        if !self.unreliable.contains(&fill.peer)
            && let Some(entry) = self.entries.get_mut(&fill)
            && let State::Requesting(request) = &mut entry.state
            && let Some(stall_at) = &mut request.stall_at
        {
            *stall_at = progress.until.max(*stall_at);
            entry.has_received |= progress.is_receiving;
        }
    }

    /// Handles the peer's response. An empty list means that the peer cannot supply the
    /// transactions.
    pub(crate) fn on_response(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        transactions: Vec<Transaction>,
    ) -> Option<Action> {
        let Request { header, found, .. } = self.request_mut(&fill)?;
        let header = *header;
        if transactions.len() != found.iter().filter(|tx| tx.is_none()).count() {
            return self.abandon(now, fill, header);
        }
        let mut sent = transactions.into_iter().map(|tx| (None, Arc::new(tx)));
        let found = std::mem::take(found).into_iter();
        let all = found.filter_map(|tx| tx.or_else(|| sent.next())).collect();
        self.assemble(fill, header, all)
    }

    /// Handles the response that the peer is still reconstructing the block itself. Requests the
    /// transactions again if the caller `may_wait` for this peer.
    pub(crate) fn on_not_ready(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        may_wait: bool,
    ) -> Option<Action> {
        let entry = self.entries.get(&fill)?;
        let header = entry.request()?.header;
        let may_wait = may_wait && !entry.is_stalled() && now < entry.since + MAX_WAIT;
        if !may_wait || !self.may_begin(now, fill.peer) {
            return self.abandon(now, fill, header);
        }
        let found = std::mem::take(&mut self.request_mut(&fill)?.found);
        self.request(now, fill, header, found)
    }

    /// Handles a failed request for missing transactions.
    pub(crate) fn on_request_failed(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
    ) -> Option<Action> {
        let header = self.entries.get(&fill)?.request()?.header;
        self.abandon(now, fill, header)
    }

    fn assemble(
        &mut self,
        fill: ReconstructionId,
        header: BlockHeader,
        transactions: Vec<Part>,
    ) -> Option<Action> {
        self.entries.get_mut(&fill)?.state = State::Assembling(header);
        Some(Action::Assemble { fill, header, transactions })
    }

    /// Handles the assembly result; `None` means that the transactions do not match the header.
    pub(crate) fn assembled(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        block: Option<Box<PreparedBlock>>,
    ) -> Option<Action> {
        let entry = self.entries.get_mut(&fill)?;
        let State::Assembling(header) = entry.state else {
            return None;
        };
        let Some(block) = block else {
            return self.abandon(now, fill, header);
        };
        entry.state = State::Validating(Arc::clone(block.block()));
        let announce = !entry.relayed;
        self.entries.retain(|other, _| other.block != fill.block || *other == fill);
        Some(Action::Submit { peer: fill.peer, block, announce })
    }

    /// Ends a failed reconstruction.
    fn abandon(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        header: BlockHeader,
    ) -> Option<Action> {
        let entry = self.entries.remove(&fill)?;
        if entry.has_received {
            self.unreliable.insert(fill.peer);
        }
        self.fall_back(now, fill, header, entry.since)
    }

    /// Falls back to a full download, unless another reconstruction of the block is in progress.
    /// That exception ends [`STALL_TIMEOUT`] after the first one started at `since`, or alternating
    /// attackers could delay the block forever.
    fn fall_back(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        header: BlockHeader,
        since: Duration,
    ) -> Option<Action> {
        let is_last = self.active(&fill.block).next().is_none();
        (is_last || now >= since + STALL_TIMEOUT).then(|| self.fetch_full(fill.peer, header))
    }

    fn fetch_full(&mut self, peer: PeerKey, header: BlockHeader) -> Action {
        let hash = header.hash();
        if !self.left_to_sync.contains(&hash) {
            self.left_to_sync.truncate(MAX_LEFT_TO_SYNC - 1);
            self.left_to_sync.push_front(hash);
        }
        Action::FetchFull { peer, header }
    }

    /// Refills the quota of a peer whose announcement has become a valid block without a request.
    /// The quota would otherwise turn a quick series of blocks into full downloads.
    pub(crate) fn on_accepted(&mut self, fill: ReconstructionId) {
        if !self.entries.get(&fill).is_some_and(|it| it.has_requested) {
            self.refill_quota(fill.peer);
        }
    }

    /// Drops all reconstructions of a block that the chain has accepted or rejected.
    pub(crate) fn forget(&mut self, hash: &BlockHash) {
        self.entries.retain(|fill, _| fill.block != *hash);
    }

    /// Drops the unfinished reconstructions of a block that the chain has got in another way.
    pub(crate) fn on_connected(&mut self, hash: &BlockHash) {
        if self.validating(hash).is_none() {
            self.forget(hash);
        }
    }

    /// Abandons the reconstructions that are waiting for a disconnected peer.
    pub(crate) fn remove_peer(&mut self, now: Duration, peer: PeerKey) -> Vec<Action> {
        let own: Vec<_> = self.entries.keys().filter(|it| it.peer == peer).copied().collect();
        let failed = |fill| self.on_request_failed(now, fill);
        let actions = own.into_iter().filter_map(failed).collect();
        self.quotas.remove(&peer);
        self.unreliable.remove(&peer);
        actions
    }

    /// Lets sync try other peers for the blocks whose request has stalled.
    pub(crate) fn tick(&mut self, now: Duration) -> Vec<Action> {
        let mut stalled = Vec::new();
        for (fill, entry) in &mut self.entries {
            if let State::Requesting(request) = &mut entry.state
                && request.stall_at.take_if(|at| *at <= now).is_some()
            {
                stalled.push((*fill, request.header, entry.since));
            }
        }
        let fall_back = |(fill, header, since)| self.fall_back(now, fill, header, since);
        stalled.into_iter().filter_map(fall_back).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The reconstructions in progress, which sync must not duplicate.
    pub(crate) fn reconstructions(&self) -> Vec<Reconstructing> {
        let describe = |(fill, entry): (&ReconstructionId, &Reconstruction)| Reconstructing {
            block: fill.block,
            peer: fill.peer,
            is_exclusive: matches!(entry.state, State::Validating(_))
                || !(entry.is_stalled() || self.left_to_sync.contains(&fill.block)),
        };
        self.entries.iter().map(describe).collect()
    }

    /// The peers whose requests for the block's transactions have not stalled.
    pub(crate) fn senders_of(&self, block: BlockHash) -> impl Iterator<Item = PeerKey> {
        let requested = self.entries.iter().filter(move |(fill, entry)| {
            fill.block == block && entry.request().is_some() && !entry.is_stalled()
        });
        requested.map(|(fill, _)| fill.peer)
    }

    /// Whether reconstruction of the block is in progress and has not completed.
    pub(crate) fn is_reconstructing(&self, hash: &BlockHash) -> bool {
        self.entries.keys().any(|fill| fill.block == *hash) && self.validating(hash).is_none()
    }

    /// Returns the reconstructed block while the chain is validating it.
    pub(crate) fn validating(&self, hash: &BlockHash) -> Option<&Arc<Block>> {
        self.entries.iter().find_map(|(fill, entry)| {
            if let (State::Validating(block), true) = (&entry.state, fill.block == *hash) {
                return Some(block);
            }
            None
        })
    }
}
