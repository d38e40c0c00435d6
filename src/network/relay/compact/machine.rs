//! The state machine that tracks each compact block under reconstruction.
//!
//! A compact block (BIP152) has a header, the coinbase, and a short ID for each other transaction.
//! We look those up in the mempool, and request the missing ones from the announcing peer. If that
//! fails, the block is *left to sync*, which downloads it in full.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quarry_chain::PreparedBlock;
use quarry_core::primitives::{Block, BlockHash, BlockHeader, ShortId, ShortIdKey, Transaction};
use quarry_core::util::TokenBucket;
use quarry_mempool::HashedTx;

use super::assemble::Candidate;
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
        id: ReconstructionId,
        /// The key from which the short IDs were derived.
        key: ShortIdKey,
        /// Contains no duplicates.
        short_ids: Vec<ShortId>,
    },
    /// Request missing transactions from the announcing peer.
    Request { id: ReconstructionId, request: BlockTransactionsRequest },
    /// Assemble the block and check its merkle root.
    Assemble {
        id: ReconstructionId,
        header: BlockHeader,
        /// The transactions, in block order.
        transactions: Vec<Candidate>,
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
    slots: Vec<Option<Candidate>>,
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
    was_extended: bool,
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
        self.request().is_some_and(|request| request.stall_at.is_none())
    }
}

/// Tracks all compact blocks under reconstruction.
#[derive(Debug, Default)]
pub(crate) struct CompactBlocks {
    entries: HashMap<ReconstructionId, Reconstruction>,
    /// Per-peer rate limit on reconstructions. Each one scans the mempool and may need a request,
    /// so the limit is 80% of the peer's quota for such requests.
    quotas: HashMap<PeerKey, TokenBucket>,
    /// Peers that were granted more time for a reconstruction that then failed. Their deadlines are
    /// no longer extended.
    unreliable_peers: HashSet<PeerKey>,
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
        let id = ReconstructionId { block, peer };
        let active_count = self.active(&block).count();
        if self.validating(&block).is_some()
            || active_count >= MAX_RECONSTRUCTIONS_PER_BLOCK
            || self.entries.contains_key(&id)
        {
            return None;
        }

        let distinct_ids: HashSet<_> = compact.short_ids.iter().collect();
        let has_duplicate_ids = distinct_ids.len() < compact.short_ids.len();
        if has_duplicate_ids || !self.try_charge_quota(now, peer) || !self.make_room() {
            if active_count > 0 {
                return None;
            }
            return Some(self.fetch_full(peer, header));
        }

        let key = compact.key();
        let short_ids = compact.short_ids.clone();
        let entry = Reconstruction {
            state: State::Matching(compact),
            relayed,
            since: self.started_at(&block).unwrap_or(now),
            was_extended: false,
            has_requested: false,
        };
        self.entries.insert(id, entry);
        Some(Action::Match { id, key, short_ids })
    }

    /// Returns whether another reconstruction fits. Drops a stalled one if that is necessary.
    fn make_room(&mut self) -> bool {
        if self.entries.len() < MAX_RECONSTRUCTIONS {
            return true;
        }
        let dropped = self.entries.extract_if(|_, entry| entry.is_stalled()).next();
        dropped.is_some()
    }

    /// All reconstructions of a block.
    fn entries_of(&self, block: BlockHash) -> impl Iterator<Item = &Reconstruction> {
        self.entries.iter().filter(move |(id, _)| id.block == block).map(|(_, entry)| entry)
    }

    /// The reconstructions of a block that have not stalled.
    fn active(&self, block: &BlockHash) -> impl Iterator<Item = &Reconstruction> {
        self.entries_of(*block).filter(|entry| !entry.is_stalled())
    }

    fn started_at(&self, block: &BlockHash) -> Option<Duration> {
        self.entries_of(*block).map(|entry| entry.since).min()
    }

    /// Handles the mempool lookup result. If `matches` is too short, the rest count as missing.
    /// `is_downloading` is whether sync or a trusted peer is already delivering the block.
    pub(crate) fn matched(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        matches: Vec<Option<HashedTx>>,
        is_downloading: bool,
    ) -> Option<Action> {
        let State::Matching(compact) = &self.entries.get(&id)?.state else {
            return None;
        };
        let header = compact.header;
        // The coinbase has the first slot, and each short ID one more.
        let slot_count = 1 + compact.short_ids.len();
        let mut slots = Vec::with_capacity(slot_count);
        slots.push(Some(Candidate::from_peer(compact.coinbase.clone())));
        slots.extend(matches.into_iter().map(|tx| tx.map(Candidate::from_mempool)));
        slots.resize_with(slot_count, || None);

        if slots.iter().all(Option::is_some) {
            return self.assemble(id, header, slots.into_iter().flatten().collect());
        }
        // The transactions are already arriving from another peer.
        if self.active(&id.block).any(|other| other.was_extended) {
            self.entries.remove(&id);
            return None;
        }
        if is_downloading || !self.may_request(id.peer) {
            return self.abandon(now, id, header);
        }
        self.request(now, id, header, slots)
    }

    /// Requests the transactions that are missing from `slots`.
    fn request(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        header: BlockHeader,
        slots: Vec<Option<Candidate>>,
    ) -> Option<Action> {
        let missing_indexes =
            (0..).zip(&slots).filter(|(_, slot)| slot.is_none()).map(|(index, _)| index).collect();
        let Some(request) = BlockTransactionsRequest::new(id.block, missing_indexes) else {
            return self.abandon(now, id, header);
        };
        let entry = self.entries.get_mut(&id)?;
        entry.has_requested = true;
        entry.state =
            State::Requesting(Request { header, slots, stall_at: Some(now + STALL_TIMEOUT) });
        Some(Action::Request { id, request })
    }

    /// Refills the quota of a peer that is exempt from rate limits.
    pub(crate) fn refill_quota(&mut self, peer: PeerKey) {
        self.quotas.remove(&peer);
    }

    /// Charges one attempt to the peer's quota. Returns false if the quota is used up.
    fn try_charge_quota(&mut self, now: Duration, peer: PeerKey) -> bool {
        let quota =
            self.quotas.entry(peer).or_insert_with(|| block_transactions_quota().with_margin());
        quota.try_acquire(now, 1)
    }

    fn may_request(&self, peer: PeerKey) -> bool {
        let requests = self
            .entries
            .iter()
            .filter(|(id, entry)| id.peer == peer && entry.request().is_some())
            .count();
        requests < MAX_REQUESTS_PER_PEER
    }

    fn request_mut(&mut self, id: &ReconstructionId) -> Option<&mut Request> {
        match &mut self.entries.get_mut(id)?.state {
            State::Requesting(request) => Some(request),
            State::Matching(_) | State::Assembling(_) | State::Validating(_) => None,
        }
    }

    /// Extends the stall timeout of a request whose response is arriving.
    pub(crate) fn on_progress(&mut self, id: ReconstructionId, progress: Progress) {
        if !self.unreliable_peers.contains(&id.peer)
            && let Some(entry) = self.entries.get_mut(&id)
            && let State::Requesting(request) = &mut entry.state
            && let Some(stall_at) = &mut request.stall_at
        {
            *stall_at = progress.until.max(*stall_at);
            entry.was_extended |= progress.is_receiving;
        }
    }

    /// Handles the peer's response. An empty list means that the peer cannot supply the
    /// transactions.
    pub(crate) fn on_response(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        transactions: Vec<Transaction>,
    ) -> Option<Action> {
        let request = self.request_mut(&id)?;
        let header = request.header;
        let missing_count = request.slots.iter().filter(|slot| slot.is_none()).count();
        if transactions.len() != missing_count {
            return self.abandon(now, id, header);
        }

        // The received transactions go into the empty slots, in order.
        let slots = std::mem::take(&mut request.slots);
        let mut received = transactions.into_iter().map(Candidate::from_peer);
        let candidates =
            slots.into_iter().filter_map(|slot| slot.or_else(|| received.next())).collect();
        self.assemble(id, header, candidates)
    }

    /// Handles the response that the peer is still reconstructing the block itself. Requests the
    /// transactions again if the caller `may_wait` for this peer.
    pub(crate) fn on_not_ready(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        may_wait: bool,
    ) -> Option<Action> {
        let entry = self.entries.get(&id)?;
        let header = entry.request()?.header;
        let may_wait = may_wait && !entry.is_stalled() && now < entry.since + MAX_WAIT;
        if !may_wait || !self.try_charge_quota(now, id.peer) {
            return self.abandon(now, id, header);
        }
        let slots = std::mem::take(&mut self.request_mut(&id)?.slots);
        self.request(now, id, header, slots)
    }

    /// Handles a failed request for missing transactions.
    pub(crate) fn on_request_failed(
        &mut self,
        now: Duration,
        id: ReconstructionId,
    ) -> Option<Action> {
        let header = self.entries.get(&id)?.request()?.header;
        self.abandon(now, id, header)
    }

    fn assemble(
        &mut self,
        id: ReconstructionId,
        header: BlockHeader,
        transactions: Vec<Candidate>,
    ) -> Option<Action> {
        self.entries.get_mut(&id)?.state = State::Assembling(header);
        Some(Action::Assemble { id, header, transactions })
    }

    /// Handles the assembly result; `None` means that the transactions do not match the header.
    pub(crate) fn assembled(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        block: Option<Box<PreparedBlock>>,
    ) -> Option<Action> {
        let entry = self.entries.get_mut(&id)?;
        let State::Assembling(header) = entry.state else {
            return None;
        };
        let Some(block) = block else {
            return self.abandon(now, id, header);
        };
        entry.state = State::Validating(Arc::clone(block.block()));
        let announce = !entry.relayed;
        self.entries.retain(|other, _| other.block != id.block || *other == id);
        Some(Action::Submit { peer: id.peer, block, announce })
    }

    /// Ends a failed reconstruction.
    fn abandon(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        header: BlockHeader,
    ) -> Option<Action> {
        let entry = self.entries.remove(&id)?;
        if entry.was_extended {
            self.unreliable_peers.insert(id.peer);
        }
        self.fall_back(now, id, header, entry.since)
    }

    /// Falls back to a full download, unless another reconstruction of the block is in progress.
    /// That exception ends [`STALL_TIMEOUT`] after the first one started at `since`, or alternating
    /// attackers could delay the block forever.
    fn fall_back(
        &mut self,
        now: Duration,
        id: ReconstructionId,
        header: BlockHeader,
        since: Duration,
    ) -> Option<Action> {
        let is_other_active = self.active(&id.block).next().is_some();
        if is_other_active && now < since + STALL_TIMEOUT {
            return None;
        }
        Some(self.fetch_full(id.peer, header))
    }

    /// Leaves a block to sync, and returns the action that starts its full download.
    fn fetch_full(&mut self, peer: PeerKey, header: BlockHeader) -> Action {
        let hash = header.hash();
        if !self.left_to_sync.contains(&hash) {
            self.left_to_sync.truncate(MAX_LEFT_TO_SYNC - 1);
            self.left_to_sync.push_front(hash);
        }
        Action::FetchFull { peer, header }
    }

    /// Handles a block that the chain has accepted. If our mempool had all its transactions,
    /// refills the announcing peer's quota, which would otherwise turn a quick series of blocks
    /// into full downloads.
    pub(crate) fn on_accepted(&mut self, id: ReconstructionId) {
        if !self.entries.get(&id).is_some_and(|entry| entry.has_requested) {
            self.refill_quota(id.peer);
        }
    }

    /// Drops all reconstructions of a block that the chain has accepted or rejected.
    pub(crate) fn forget(&mut self, hash: &BlockHash) {
        self.entries.retain(|id, _| id.block != *hash);
    }

    /// Drops the unfinished reconstructions of a block that has reached the chain in another way.
    pub(crate) fn on_connected(&mut self, hash: &BlockHash) {
        if self.validating(hash).is_none() {
            self.forget(hash);
        }
    }

    /// Abandons the reconstructions that are waiting for a disconnected peer.
    pub(crate) fn remove_peer(&mut self, now: Duration, peer: PeerKey) -> Vec<Action> {
        let ids: Vec<_> = self.entries.keys().filter(|id| id.peer == peer).copied().collect();
        let actions = ids.into_iter().filter_map(|id| self.on_request_failed(now, id)).collect();
        self.quotas.remove(&peer);
        self.unreliable_peers.remove(&peer);
        actions
    }

    /// Lets sync try other peers for the blocks whose request has stalled.
    pub(crate) fn tick(&mut self, now: Duration) -> Vec<Action> {
        let mut stalled = Vec::new();
        for (id, entry) in &mut self.entries {
            if let State::Requesting(request) = &mut entry.state
                && request.stall_at.is_some_and(|stall_at| stall_at <= now)
            {
                request.stall_at = None;
                stalled.push((*id, request.header));
            }
        }

        let mut actions = Vec::new();
        for (id, header) in stalled {
            let since = self.entries[&id].since;
            actions.extend(self.fall_back(now, id, header, since));
        }
        actions
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The reconstructions in progress, which sync must not duplicate.
    pub(crate) fn reconstructions(&self) -> Vec<Reconstructing> {
        let mut reconstructions = Vec::with_capacity(self.entries.len());
        for (id, entry) in &self.entries {
            let is_complete = matches!(entry.state, State::Validating(_));
            let needs_sync = entry.is_stalled() || self.left_to_sync.contains(&id.block);
            reconstructions.push(Reconstructing {
                block: id.block,
                peer: id.peer,
                is_exclusive: is_complete || !needs_sync,
            });
        }
        reconstructions
    }

    /// The peers whose requests for the block's transactions have not stalled.
    pub(crate) fn senders_of(&self, block: BlockHash) -> impl Iterator<Item = PeerKey> {
        self.entries
            .iter()
            .filter(move |(id, entry)| {
                id.block == block && entry.request().is_some() && !entry.is_stalled()
            })
            .map(|(id, _)| id.peer)
    }

    /// Whether reconstruction of the block is in progress and has not completed.
    pub(crate) fn is_reconstructing(&self, hash: &BlockHash) -> bool {
        self.entries.keys().any(|id| id.block == *hash) && self.validating(hash).is_none()
    }

    /// Returns the reconstructed block while the chain is validating it.
    pub(crate) fn validating(&self, hash: &BlockHash) -> Option<&Arc<Block>> {
        self.entries_of(*hash).find_map(|entry| match &entry.state {
            State::Validating(block) => Some(block),
            State::Matching(_) | State::Requesting(_) | State::Assembling(_) => None,
        })
    }
}
