//! The block index: the tree of all known headers, and fork choice. It has no clock, and the engine
//! reports changes to it. Old headers are read from the [`Archive`], and all others are in memory.
//!
//! # Invariants
//! - The entries are the active blocks from `base`, the other headers from `sides.below`, and the
//!   parents of the latter. `sides.below` is at most `base`.
//! - `active` and `best_headers` start with the same block, at height `base`. In each, a block is
//!   the parent of the next.
//! - No block at or below `base` is disconnected, so the archive is constant below that height.
//! - A tip candidate (Bitcoin Core's `setBlockIndexCandidates`) is a block that, like all its
//!   ancestors, has a stored body and is not invalid. The active tip is a candidate.

mod eviction;
mod invalidation;
mod side_branches;
mod tips;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, VecDeque};

use quarry_core::consensus::{HeaderChain, MEDIAN_TIME_SPAN, ParentContext, median_time};
use quarry_core::primitives::{BlockHash, BlockHeader, CoinHasher, Work};
pub use tips::{ChainTip, TipStatus};

use super::archive::Archive;
use crate::storage::{ArchivedSides, BodyState, BranchState, HeaderRecord};

/// Fork choice order: most work, then first received.
type Rank = (Work, Reverse<u64>, BlockHash);

#[derive(Clone)]
struct Entry {
    record: HeaderRecord,
    /// A boxed slice, to avoid spare capacity: most blocks have one child.
    children: Box<[BlockHash]>,
    /// Whether an ancestor is invalid (`BLOCK_FAILED_CHILD`).
    invalid_ancestor: bool,
    /// Arrival order of the block's body since startup; 0 if it was stored before.
    arrival: u64,
    /// Median time past of the block.
    median_time: u32,
    /// Cumulative transaction count up to this block, valid once all those bodies are stored.
    transactions: u64,
    /// Set only for an archived header of a side branch.
    branch: Option<BranchState>,
}

impl Entry {
    fn add_child(&mut self, hash: BlockHash) {
        let mut children = std::mem::take(&mut self.children).into_vec();
        children.reserve_exact(1);
        children.push(hash);
        self.children = children.into();
    }

    fn is_invalid(&self) -> bool {
        self.invalid_ancestor || self.record.state == BodyState::Invalid
    }

    fn has_body(&self) -> bool {
        matches!(self.record.state, BodyState::Stored | BodyState::Connected)
    }
}

/// A block index entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeaderInfo {
    /// The block hash.
    pub hash: BlockHash,
    /// The header.
    pub header: BlockHeader,
    /// The block height.
    pub height: u32,
    /// Cumulative work up to and including this block.
    pub chainwork: Work,
    /// The block's validation status.
    pub state: BodyState,
    /// Whether the block or one of its ancestors is invalid.
    pub is_invalid: bool,
    /// Whether the block is on the active chain.
    pub in_active_chain: bool,
    /// Median time past: the median timestamp of this block and its ten predecessors.
    pub median_time_past: u32,
    /// Number of transactions, if the body is stored.
    pub tx_count: Option<u32>,
}

/// The tree of all known headers.
pub struct BlockIndex {
    /// Entries are boxed, because a hash map leaves up to half of its slots empty. Like a txid,
    /// a header's hash cannot be chosen, so the fast hasher is safe.
    entries: HashMap<BlockHash, Box<Entry>, CoinHasher>,
    /// Without an archive, all headers stay in memory.
    archive: Option<Archive>,
    sides: ArchivedSides,
    /// The number of known headers, including the archived ones.
    len: usize,
    /// The height at which the two chains below start.
    base: u32,
    /// The active chain by height.
    active: Vec<BlockHash>,
    /// The valid chain of headers with the most work, by height; bodies may be missing.
    best_headers: Vec<BlockHash>,
    candidates: BTreeSet<Rank>,
    /// Tips of all valid header chains: valid entries without a valid child.
    header_tips: BTreeSet<(Work, BlockHash)>,
    /// Entries without children, highest first.
    leaves: BTreeSet<(Reverse<u32>, BlockHash)>,
    next_received: u64,
    next_arrival: u64,
    /// Number of updates of the active chain.
    tip_change_count: u64,
    /// Number of those updates that disconnected blocks.
    rollback_count: u64,
}

#[allow(missing_docs)]
impl BlockIndex {
    /// Builds an index without an archive from headers that are ordered parents first.
    pub fn new(genesis: BlockHash, records: Vec<(BlockHash, HeaderRecord)>) -> Self {
        let mut block_index = Self {
            entries: HashMap::default(),
            archive: None,
            sides: ArchivedSides::default(),
            len: 0,
            base: 0,
            active: vec![genesis],
            best_headers: vec![genesis],
            candidates: BTreeSet::new(),
            header_tips: BTreeSet::new(),
            leaves: BTreeSet::new(),
            next_received: 0,
            // Bodies stored before startup have arrival 0 and sort first.
            next_arrival: 1,
            tip_change_count: 0,
            rollback_count: 0,
        };
        for (hash, record) in records {
            block_index.add(hash, record);
        }
        block_index
    }

    /// Adds a header whose parent is known.
    pub fn insert(&mut self, hash: BlockHash, record: HeaderRecord) {
        self.load_sides(record.height.saturating_sub(1));
        self.add(hash, record);
        self.choose_best_headers();
    }

    fn add(&mut self, hash: BlockHash, record: HeaderRecord) {
        self.len += 1;
        self.attach(hash, record, self.median_time_of(&record));
    }

    /// Makes a header an entry, and a child of its parent.
    fn attach(&mut self, hash: BlockHash, mut record: HeaderRecord, median_time: u32) {
        let parent = record.header.prev_block;
        let (mut invalid_ancestor, mut transactions) = (false, 0);
        self.load_entry(&parent);
        if let Some(entry) = self.entries.get_mut(&parent) {
            entry.add_child(hash);
            self.leaves.remove(&(Reverse(entry.record.height), parent));
            (invalid_ancestor, transactions) = (entry.is_invalid(), entry.transactions);
            // An invalid flag is committed immediately, so a crash can leave a block recorded as
            // received although its parent's body was never written.
            record.received = record.received.filter(|_| entry.record.received.is_some());
        }
        let entry = Entry {
            record,
            children: Box::default(),
            invalid_ancestor,
            arrival: 0,
            median_time,
            branch: None,
            transactions: transactions + u64::from(record.tx_count.unwrap_or(0)),
        };
        self.add_entry(hash, entry);
    }

    fn add_entry(&mut self, hash: BlockHash, entry: Entry) {
        let (record, parent) = (entry.record, entry.record.header.prev_block);
        if let Some(received) = record.received {
            self.next_received = self.next_received.max(received + 1);
        }
        if !entry.is_invalid() {
            self.header_tips.insert((record.chainwork, hash));
            if let Some(parent_record) = self.get(&parent) {
                let parent_tip = (parent_record.chainwork, parent);
                self.header_tips.remove(&parent_tip);
            }
        }
        self.entries.insert(hash, Box::new(entry));
        self.leaves.insert((Reverse(record.height), hash));
        self.update_candidate(&hash);
    }

    /// Adds a block to the tip candidates or removes it, according to its current state.
    fn update_candidate(&mut self, hash: &BlockHash) {
        if let Some(entry) = self.entries.get(hash)
            && let Some(received) = entry.record.received
        {
            let rank = (entry.record.chainwork, Reverse(received), *hash);
            if entry.has_body() && !entry.is_invalid() {
                self.candidates.insert(rank);
            } else {
                self.candidates.remove(&rank);
            }
        }
    }

    /// Returns the number of blocks that `chain` shares with the chain ending at `hash`, and the
    /// blocks after the fork point up to `hash`, lowest first.
    fn path_to(&self, chain: &[BlockHash], hash: &BlockHash) -> (u32, Vec<BlockHash>) {
        let mut path = Vec::new();
        let mut at = *hash;
        while let Some(entry) = self.entry(&at) {
            let height = entry.record.height;
            if self.hash_in(chain, height) == Some(at) {
                path.reverse();
                return (height + 1, path);
            }
            path.push(at);
            at = entry.record.header.prev_block;
        }
        path.reverse();
        (0, path)
    }

    /// The block at `height` of a chain that starts at `base`.
    fn hash_in(&self, chain: &[BlockHash], height: u32) -> Option<BlockHash> {
        match height.checked_sub(self.base) {
            Some(position) => chain.get(position as usize).copied(),
            None => self.archive.as_ref()?.hash_at(height),
        }
    }

    /// How many of the lowest `count` blocks of a chain are in its vector.
    const fn in_memory(&self, count: u32) -> usize {
        count.saturating_sub(self.base) as usize
    }

    pub fn get(&self, hash: &BlockHash) -> Option<HeaderRecord> {
        self.entry(hash).map(|entry| entry.record)
    }

    /// Like [`Self::get`], but saves the search of the archive for a new header near the tip.
    pub(super) fn get_header(
        &self,
        hash: &BlockHash,
        header: &BlockHeader,
    ) -> Option<HeaderRecord> {
        match self.entries.get(&header.prev_block) {
            Some(parent) if !parent.children.contains(hash) => None,
            _ => self.get(hash),
        }
    }

    /// All that is known of a header, with one lookup.
    pub fn describe(&self, hash: &BlockHash) -> Option<HeaderInfo> {
        let entry = self.entry(hash)?;
        let record = entry.record;
        Some(HeaderInfo {
            hash: *hash,
            header: record.header,
            height: record.height,
            chainwork: record.chainwork,
            state: record.state,
            is_invalid: entry.is_invalid(),
            in_active_chain: match &entry {
                Cow::Owned(archived) => archived.branch.is_none(),
                Cow::Borrowed(_) => self.active_at(record.height) == Some(*hash),
            },
            median_time_past: entry.median_time,
            tx_count: record.tx_count,
        })
    }

    /// The height below which the active chain is read from the archive.
    pub(super) const fn base(&self) -> u32 {
        self.base
    }

    /// The number of updates of the active chain since startup, and how many of them disconnected
    /// blocks.
    pub(crate) const fn change_counts(&self) -> (u64, u64) {
        (self.tip_change_count, self.rollback_count)
    }

    /// The sequence number (Bitcoin Core's `nSequenceId`) for the next block whose body and
    /// ancestors' bodies are all stored.
    pub(crate) const fn next_received(&self) -> u64 {
        self.next_received
    }

    /// Whether a block is header-only, is not invalid, and has no child with a stored body.
    pub(crate) fn awaits_body(&self, hash: &BlockHash) -> bool {
        self.entries.get(hash).is_some_and(|entry| {
            entry.record.state == BodyState::HeaderOnly
                && !entry.is_invalid()
                && !entry.children.iter().any(|child| self.has_body(child))
        })
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Whether the block or an ancestor of it is invalid.
    pub fn is_invalid(&self, hash: &BlockHash) -> bool {
        self.entry(hash).is_some_and(|entry| entry.is_invalid())
    }

    pub fn has_body(&self, hash: &BlockHash) -> bool {
        self.entry(hash).is_some_and(|entry| entry.has_body())
    }

    pub fn tip(&self) -> (BlockHash, &HeaderRecord) {
        self.end_of(&self.active)
    }

    pub(crate) fn best_header(&self) -> (BlockHash, &HeaderRecord) {
        self.end_of(&self.best_headers)
    }

    fn end_of(&self, chain: &[BlockHash]) -> (BlockHash, &HeaderRecord) {
        let hash = *chain.last().expect("every chain contains the block at its base");
        (hash, &self.entries[&hash].record)
    }

    pub(crate) fn active_at(&self, height: u32) -> Option<BlockHash> {
        self.hash_in(&self.active, height)
    }

    pub(crate) fn is_active(&self, hash: &BlockHash) -> bool {
        self.describe(hash).is_some_and(|info| info.in_active_chain)
    }

    /// The tip candidate with the most work; ties go to the first received.
    pub fn best_candidate(&self) -> Option<BlockHash> {
        self.candidates.last().map(|(_, _, hash)| *hash)
    }

    /// The path from the active tip to `target`: the blocks to disconnect (highest first), the
    /// blocks to connect (lowest first), and the height of the fork point. Call
    /// [`BlockIndex::load_fork`] first.
    pub(crate) fn route(&self, target: &BlockHash) -> (Vec<BlockHash>, Vec<BlockHash>, u32) {
        let (shared, connect) = self.path_to(&self.active, target);
        let disconnect = self.active[self.in_memory(shared)..].iter().rev();
        (disconnect.copied().collect(), connect, shared - 1)
    }

    /// Updates the active chain after a route, or its first part, has been committed.
    pub(crate) fn set_active(&mut self, fork_height: u32, connected: &[BlockHash]) {
        let shared = self.in_memory(fork_height + 1);
        self.tip_change_count += 1;
        self.rollback_count += u64::from(shared < self.active.len());
        self.active.truncate(shared);
        self.active.extend_from_slice(connected);
        for hash in connected {
            if let Some(entry) = self.entries.get_mut(hash) {
                entry.record.state = BodyState::Connected;
            }
        }
        // Prune only at the end of a tip change: an intermediate tip may be any block, even one
        // marked invalid.
        if self.best_candidate() == Some(self.tip().0) {
            self.prune_candidates();
        }
    }

    /// Drops candidates with less work than the tip. They can win only if an active block is
    /// invalidated, which adds them back.
    fn prune_candidates(&mut self) {
        let work = self.tip().1.chainwork;
        let least = (work, Reverse(u64::MAX), BlockHash::ZERO);
        self.candidates = self.candidates.split_off(&least);
    }

    /// Restores the active chain from the stored `tip` at startup. Returns `false` if the chain is
    /// disconnected from genesis or lacks a body.
    pub(crate) fn restore_active(&mut self, tip: &BlockHash) -> bool {
        let (shared, path) = self.path_to(&self.active, tip);
        if shared <= self.base || !path.iter().all(|hash| self.has_body(hash)) {
            return false;
        }
        self.active.truncate(self.in_memory(shared));
        self.active.extend(path);
        self.prune_candidates();
        // Choose once, after loading. Choosing per header would switch between two long branches of
        // equal work at every height.
        self.choose_best_headers();
        true
    }

    /// Records that a body is stored. Returns the blocks that now have a complete chain of bodies,
    /// in sequence number order.
    ///
    /// If one body completes several branches, their blocks are numbered height by height, and
    /// siblings in the order in which their bodies arrived (Bitcoin Core's
    /// `ReceivedBlockTransactions`).
    pub fn body_stored(&mut self, hash: &BlockHash, tx_count: u32) -> Vec<BlockHash> {
        self.load_side(hash);
        if let Some(entry) = self.entries.get_mut(hash) {
            entry.record.state = BodyState::Stored;
            entry.record.tx_count = Some(tx_count);
            entry.arrival = self.next_arrival;
            self.next_arrival += 1;
        }
        self.link(hash)
    }

    /// Assigns sequence numbers to a block and its stored descendants, if all its ancestors' bodies
    /// are stored. Returns the blocks that got one.
    fn link(&mut self, hash: &BlockHash) -> Vec<BlockHash> {
        let mut linked = Vec::new();
        let mut queue = VecDeque::from([*hash]);
        while let Some(hash) = queue.pop_front() {
            let Some(entry) = self.entries.get(&hash) else {
                continue;
            };
            let parent = self.entries.get(&entry.record.header.prev_block);
            let parent = parent.filter(|parent| parent.record.received.is_some());
            let is_next = entry.has_body() && entry.record.received.is_none();
            let Some(parent) = parent.filter(|_| is_next) else {
                continue;
            };
            let transactions = parent.transactions + u64::from(entry.record.tx_count.unwrap_or(0));
            let mut children = entry.children.clone();
            children.sort_by_key(|child| self.entries.get(child).map(|child| child.arrival));
            queue.extend(children);
            let received = self.next_received;
            self.next_received += 1;
            if let Some(entry) = self.entries.get_mut(&hash) {
                (entry.record.received, entry.transactions) = (Some(received), transactions);
            }
            self.update_candidate(&hash);
            linked.push(hash);
        }
        linked
    }

    /// Makes a block win all ties, as if it had been received first (Bitcoin Core's
    /// `PreciousBlock`). Candidates that were ahead of it move back one position.
    ///
    /// Returns the blocks whose sequence number changed. The list is empty if the block is not a
    /// candidate, has less work than the best one, or is the best already.
    pub(crate) fn prefer(&mut self, hash: &BlockHash) -> Vec<BlockHash> {
        let rank = self.get(hash).and_then(|record| {
            let received = record.received?;
            Some((record.chainwork, Reverse(received), *hash))
        });
        let (Some(rank), Some(best)) = (rank, self.candidates.last().copied()) else {
            return Vec::new();
        };
        if rank == best || rank.0 != best.0 || !self.candidates.contains(&rank) {
            return Vec::new();
        }
        // `moved` is sorted worst first, so the rotation gives the best sequence number to the
        // preferred block.
        let moved: Vec<Rank> = self.candidates.split_off(&rank).into_iter().collect();
        let mut positions: Vec<u64> = moved.iter().map(|(_, position, _)| position.0).collect();
        positions.rotate_right(1);
        for ((_, _, hash), received) in moved.iter().zip(positions) {
            if let Some(entry) = self.entries.get_mut(hash) {
                entry.record.received = Some(received);
            }
            self.update_candidate(hash);
        }
        moved.into_iter().map(|(_, _, hash)| hash).collect()
    }

    /// Updates the best header chain, unless the current one is valid and has the most work.
    fn choose_best_headers(&mut self) {
        let Some((work, highest)) = self.header_tips.last().copied() else {
            return;
        };
        let (current, record) = self.best_header();
        if !self.is_invalid(&current) && record.chainwork >= work {
            return;
        }
        // On equal work, prefer the active chain, so that no blocks are downloaded for a tie.
        let (tip, active) = self.tip();
        let best = if active.chainwork >= work && !self.is_invalid(&tip) { tip } else { highest };
        let (shared, path) = self.path_to(&self.best_headers, &best);
        if shared <= self.base && !self.load_fork(&best) {
            return;
        }
        self.best_headers.truncate(self.in_memory(shared));
        self.best_headers.extend(path);
    }

    /// Up to `max` blocks with missing bodies on the chain that ends at `hash`, lowest first. Fast
    /// on the best header chain; linear in the length of any other branch.
    pub(crate) fn missing_bodies_towards(
        &self,
        hash: &BlockHash,
        max: usize,
    ) -> Vec<(u32, BlockHash)> {
        let (shared, branch) = self.path_to(&self.best_headers, hash);
        let start = shared.min(self.base);
        let shared = &self.best_headers[..self.in_memory(shared)];
        // Blocks with a complete chain of bodies form a prefix, so binary search finds the first
        // gap.
        let linked = shared
            .partition_point(|hash| self.get(hash).is_some_and(|record| record.received.is_some()));
        let first = start + u32::try_from(linked).expect("heights are 32-bit");
        (first..)
            .zip(shared[linked..].iter().chain(&branch))
            .filter(|(_, hash)| !self.has_body(hash))
            .take(max)
            .map(|(height, hash)| (height, *hash))
            .collect()
    }

    /// The path from `old_tip` to the active tip through their common ancestor at height `lowest`.
    /// Returns that ancestor, the disconnected blocks and the connected blocks, both lowest first.
    pub(crate) fn path_from(
        &self,
        old_tip: &BlockHash,
        lowest: u32,
    ) -> (BlockHash, Vec<BlockHash>, Vec<BlockHash>) {
        let (below, entered) = self.active.split_at(self.in_memory(lowest + 1));
        let (_, left) = self.path_to(below, old_tip);
        (below[self.in_memory(lowest)], left, entered.to_vec())
    }

    /// The ancestor of `hash` at `height`.
    pub(crate) fn ancestor(&self, hash: &BlockHash, height: u32) -> Option<BlockHash> {
        let mut at = *hash;
        loop {
            let Entry { record, branch, .. } = *self.entry(&at)?;
            if branch.is_some_and(|branch| height < branch.shared_len) {
                return self.active_at(height);
            }
            if record.height < height {
                return None;
            }
            if record.height == height {
                return Some(at);
            }
            for chain in [&self.active, &self.best_headers] {
                if self.hash_in(chain, record.height) == Some(at) {
                    return self.hash_in(chain, height);
                }
            }
            at = record.header.prev_block;
        }
    }

    /// Cumulative transaction count up to and including a block, valid once all those bodies are
    /// stored.
    pub(crate) fn transactions_up_to(&self, hash: &BlockHash) -> u64 {
        self.entry(hash).map_or(0, |entry| entry.transactions)
    }

    /// The median timestamp of a known block and its ten predecessors; 0 before the genesis block.
    pub(crate) fn median_time_past(&self, hash: &BlockHash) -> u32 {
        if *hash == BlockHash::ZERO {
            return 0;
        }
        self.known_entry(hash).map_or(0, |entry| entry.median_time)
    }

    /// Computes the median time past of a header whose ancestors are in the index.
    fn median_time_of(&self, record: &HeaderRecord) -> u32 {
        median_time(&mut self.times_back_from(record))
    }

    /// The timestamps of a header and its ten predecessors, newest first.
    fn times_back_from(&self, record: &HeaderRecord) -> Vec<u32> {
        let mut times = Vec::with_capacity(MEDIAN_TIME_SPAN);
        times.push(record.header.time);
        let mut at = record.header.prev_block;
        while times.len() < MEDIAN_TIME_SPAN.min(record.height as usize + 1) {
            let Some(entry) = self.known_entry(&at) else {
                break;
            };
            times.push(entry.record.header.time);
            at = entry.record.header.prev_block;
        }
        times
    }

    /// The chain of headers that ends in `hash`.
    pub fn header_chain(&self, hash: &BlockHash) -> Option<HeaderChain> {
        let record = self.get(hash)?;
        let end = self.parent_context(hash)?;
        let times = self.times_back_from(&record);
        Some(HeaderChain::new(end, times, record.chainwork))
    }

    /// The context for validating a child of `hash`.
    pub(crate) fn parent_context(&self, hash: &BlockHash) -> Option<ParentContext> {
        let record = self.get(hash)?;
        Some(ParentContext {
            hash: *hash,
            height: record.height,
            latest_time: record.latest_time,
            base: record.base,
            latest_time_before: self
                .get(&record.header.prev_block)
                .map(|record| record.latest_time),
            median_time_past: self.median_time_past(hash),
        })
    }
}
