//! The block index: the tree of all known headers, and fork choice. It has no clock, and the engine
//! reports changes to it. Old headers are read from the [`Archive`], and all others are in memory.
//!
//! The index follows two chains through the tree: `active`, whose blocks are connected, and
//! `best_headers`, the valid chain of headers with the most work. A block is *linked* once its body
//! and the bodies of all its ancestors are stored. It then gets a sequence number (`received`),
//! which breaks ties between chains of equal work.
//!
//! # Invariants
//! - `entries` holds the active blocks from height `base` up, and the side-branch headers from
//!   height `sides.below` up, with their parents. `sides.below` is at most `base`.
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

pub(crate) use eviction::LoadError;
use quarry_core::consensus::{HeaderChain, MEDIAN_TIME_SPAN, ParentContext, median_time};
use quarry_core::primitives::{BlockHash, BlockHeader, CoinHasher, Work};
pub use tips::{ChainTip, TipStatus};

use super::archive::Archive;
use crate::storage::{ArchivedSides, BodyState, BranchState, HeaderRecord};

/// A block's position in the fork choice order. The best block has the greatest rank: it has the
/// most work, and was received first. The derived order compares the fields from top to bottom.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    chainwork: Work,
    received: Reverse<u64>,
    hash: BlockHash,
}

impl Rank {
    /// The rank of a block, or `None` if it is not linked and so has no sequence number.
    fn of(hash: BlockHash, record: &HeaderRecord) -> Option<Self> {
        Some(Self { chainwork: record.chainwork, received: Reverse(record.received?), hash })
    }

    /// A lower bound for the ranks of all blocks with this much work.
    const fn lowest_with(chainwork: Work) -> Self {
        Self { chainwork, received: Reverse(u64::MAX), hash: BlockHash::ZERO }
    }
}

/// A node of the header tree: the stored record, and what the index derives from its neighbours.
#[derive(Clone)]
struct Entry {
    record: HeaderRecord,
    /// The headers that build on this one. A boxed slice avoids spare capacity: most blocks have
    /// one child.
    children: Box<[BlockHash]>,
    /// Whether an ancestor is invalid (`BLOCK_FAILED_CHILD`).
    invalid_ancestor: bool,
    /// Arrival order of the block's body since startup; 0 if it was stored before.
    arrival: u64,
    /// Median time past of the block.
    median_time: u32,
    /// Cumulative transaction count up to this block, valid once all those bodies are stored.
    transactions: u64,
    /// The state of the side branch up to this header. Set only if the header is on a side branch
    /// and is archived.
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

/// All that the block index knows about one header.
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

/// The blocks to disconnect and connect in order to move the active tip to another block.
pub(crate) struct TipPath {
    /// Height of the last block that both chains share.
    pub fork_height: u32,
    /// Highest first.
    pub disconnect: Vec<BlockHash>,
    /// Lowest first.
    pub connect: Vec<BlockHash>,
}

/// How the active chain differs from the chain of an earlier tip.
pub(crate) struct ChainDiff {
    /// The last block common to both chains.
    pub fork: BlockHash,
    /// Lowest first.
    pub disconnected: Vec<BlockHash>,
    /// Lowest first.
    pub connected: Vec<BlockHash>,
}

/// The tree of all known headers.
pub struct BlockIndex {
    /// The headers in memory, by hash. Entries are boxed, because a hash map leaves up to half of
    /// its slots empty. Like a txid, a header's hash cannot be chosen, so the fast hasher is safe.
    entries: HashMap<BlockHash, Box<Entry>, CoinHasher>,
    /// Reads old headers from the database. Without an archive, all headers stay in memory.
    archive: Option<Archive>,
    /// Which headers of side branches are archived.
    sides: ArchivedSides,
    /// The number of known headers, including the archived ones.
    len: usize,
    /// The height at which `active` and `best_headers` start.
    base: u32,
    /// The active chain by height.
    active: Vec<BlockHash>,
    /// The valid chain of headers with the most work, by height; bodies may be missing.
    best_headers: Vec<BlockHash>,
    /// The tip candidates, worst first. Those with less work than the tip are pruned.
    candidates: BTreeSet<Rank>,
    /// Tips of all valid header chains: valid entries without a valid child.
    header_tips: BTreeSet<(Work, BlockHash)>,
    /// Entries without children, highest first.
    leaves: BTreeSet<(Reverse<u32>, BlockHash)>,
    /// The sequence number for the next block that becomes linked.
    next_received: u64,
    /// The `Entry::arrival` for the next body that is stored.
    next_arrival: u64,
    /// Number of updates of the active chain.
    tip_change_count: u64,
    /// Number of updates of the active chain that disconnected blocks.
    rollback_count: u64,
}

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
        // The parent gains a child, so it must be in memory even if it is on an archived side
        // branch.
        self.load_sides(record.height.saturating_sub(1));
        self.add(hash, record);
        self.choose_best_headers();
    }

    /// Counts and attaches a new header, without updating the best header chain.
    fn add(&mut self, hash: BlockHash, record: HeaderRecord) {
        self.len += 1;
        self.attach(hash, record, self.median_time_of(&record));
    }

    /// Creates the entry for a header, and adds it to its parent's children.
    fn attach(&mut self, hash: BlockHash, mut record: HeaderRecord, median_time: u32) {
        let parent = record.header.prev_block;
        let mut invalid_ancestor = false;
        let mut transactions_before = 0;
        self.load_entry(&parent);
        if let Some(parent_entry) = self.entries.get_mut(&parent) {
            parent_entry.add_child(hash);
            self.leaves.remove(&(Reverse(parent_entry.record.height), parent));
            invalid_ancestor = parent_entry.is_invalid();
            transactions_before = parent_entry.transactions;
            // An invalid flag is committed immediately, so a crash can leave a block recorded as
            // received although its parent's body was never written.
            if parent_entry.record.received.is_none() {
                record.received = None;
            }
        }
        let entry = Entry {
            record,
            children: Box::default(),
            invalid_ancestor,
            arrival: 0,
            median_time,
            branch: None,
            transactions: transactions_before + u64::from(record.tx_count.unwrap_or(0)),
        };
        self.add_entry(hash, entry);
    }

    /// Puts an entry without children into memory, and into the sets of tips and candidates.
    fn add_entry(&mut self, hash: BlockHash, entry: Entry) {
        let record = entry.record;
        let parent = record.header.prev_block;
        if let Some(received) = record.received {
            self.next_received = self.next_received.max(received + 1);
        }
        if !entry.is_invalid() {
            self.header_tips.insert((record.chainwork, hash));
            if let Some(parent_record) = self.get(&parent) {
                self.header_tips.remove(&(parent_record.chainwork, parent));
            }
        }
        self.entries.insert(hash, Box::new(entry));
        self.leaves.insert((Reverse(record.height), hash));
        self.update_candidate(&hash);
    }

    /// Adds a block to the tip candidates or removes it, according to its current state.
    fn update_candidate(&mut self, hash: &BlockHash) {
        if let Some(entry) = self.entries.get(hash)
            && let Some(rank) = Rank::of(*hash, &entry.record)
        {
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
        let mut current = *hash;
        while let Some(entry) = self.entry(&current) {
            let height = entry.record.height;
            if self.hash_in(chain, height) == Some(current) {
                path.reverse();
                return (height + 1, path);
            }
            path.push(current);
            current = entry.record.header.prev_block;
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

    /// How many of the lowest `count` blocks of a chain are in memory, that is, at `base` or above.
    const fn len_in_memory(&self, count: u32) -> usize {
        count.saturating_sub(self.base) as usize
    }

    /// Looks up the record of a header.
    pub fn get(&self, hash: &BlockHash) -> Option<HeaderRecord> {
        self.entry(hash).map(|entry| entry.record)
    }

    /// Like [`Self::get`], but avoids an archive lookup for a new header near the tip. If the
    /// parent is in memory and does not list the header as a child, the header is unknown.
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

    /// Returns all that is known about a header, with one lookup.
    pub fn describe(&self, hash: &BlockHash) -> Option<HeaderInfo> {
        let entry = self.entry(hash)?;
        let record = entry.record;
        // An owned entry comes from the archive, where only side branches have a `branch`.
        let in_active_chain = match &entry {
            Cow::Owned(archived) => archived.branch.is_none(),
            Cow::Borrowed(_) => self.active_at(record.height) == Some(*hash),
        };
        Some(HeaderInfo {
            hash: *hash,
            header: record.header,
            height: record.height,
            chainwork: record.chainwork,
            state: record.state,
            is_invalid: entry.is_invalid(),
            in_active_chain,
            median_time_past: entry.median_time,
            tx_count: record.tx_count,
        })
    }

    /// The height below which the active chain is read from the archive.
    pub(super) const fn base(&self) -> u32 {
        self.base
    }

    /// The number of updates of the active chain since startup.
    pub(crate) const fn tip_change_count(&self) -> u64 {
        self.tip_change_count
    }

    /// The number of updates of the active chain since startup that disconnected blocks.
    pub(crate) const fn rollback_count(&self) -> u64 {
        self.rollback_count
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

    /// Whether the block's body is stored and the block itself is not marked invalid.
    pub fn has_body(&self, hash: &BlockHash) -> bool {
        self.entry(hash).is_some_and(|entry| entry.has_body())
    }

    /// The tip of the active chain.
    pub fn tip(&self) -> (BlockHash, &HeaderRecord) {
        self.end_of(&self.active)
    }

    pub(crate) fn tip_hash(&self) -> BlockHash {
        let (hash, _) = self.tip();
        hash
    }

    pub(crate) fn tip_record(&self) -> &HeaderRecord {
        let (_, record) = self.tip();
        record
    }

    /// The valid header with the most work.
    pub(crate) fn best_header(&self) -> (BlockHash, &HeaderRecord) {
        self.end_of(&self.best_headers)
    }

    pub(crate) fn best_header_record(&self) -> &HeaderRecord {
        let (_, record) = self.best_header();
        record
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
        self.candidates.last().map(|rank| rank.hash)
    }

    /// The path from the active tip to `target`. Call [`BlockIndex::load_fork`] first.
    pub(crate) fn path_from_tip(&self, target: &BlockHash) -> TipPath {
        let (shared_len, connect) = self.path_to(&self.active, target);
        let above_fork = &self.active[self.len_in_memory(shared_len)..];
        let disconnect = above_fork.iter().rev().copied().collect();
        TipPath { fork_height: shared_len - 1, disconnect, connect }
    }

    /// Updates the active chain after a [`TipPath`], or its first part, has been committed.
    pub(crate) fn set_active(&mut self, fork_height: u32, connected: &[BlockHash]) {
        let remaining = self.len_in_memory(fork_height + 1);
        self.tip_change_count += 1;
        if remaining < self.active.len() {
            self.rollback_count += 1;
        }

        self.active.truncate(remaining);
        self.active.extend_from_slice(connected);
        for hash in connected {
            if let Some(entry) = self.entries.get_mut(hash) {
                entry.record.state = BodyState::Connected;
            }
        }

        // Prune only at the end of a tip change: an intermediate tip may be any block, even one
        // marked invalid.
        if self.best_candidate() == Some(self.tip_hash()) {
            self.prune_candidates();
        }
    }

    /// Drops candidates with less work than the tip. They can win only if an active block is
    /// invalidated, which adds them back.
    fn prune_candidates(&mut self) {
        let lowest = Rank::lowest_with(self.tip_record().chainwork);
        self.candidates = self.candidates.split_off(&lowest);
    }

    /// Restores the active chain from the stored `tip` at startup. Returns `false` if the chain is
    /// disconnected from genesis or lacks a body.
    pub(crate) fn restore_active(&mut self, tip: &BlockHash) -> bool {
        let (shared_len, path) = self.path_to(&self.active, tip);
        // The stored chain must contain the block at `base`, and so share more than `base` blocks.
        if shared_len <= self.base || !path.iter().all(|hash| self.has_body(hash)) {
            return false;
        }
        self.active.truncate(self.len_in_memory(shared_len));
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
            let Some(parent) = self.entries.get(&entry.record.header.prev_block) else {
                continue;
            };
            let awaits_number = entry.has_body() && entry.record.received.is_none();
            if !awaits_number || parent.record.received.is_none() {
                continue;
            }

            let transactions = parent.transactions + u64::from(entry.record.tx_count.unwrap_or(0));
            let mut children = entry.children.clone();
            children.sort_by_key(|child| self.entries.get(child).map(|child| child.arrival));
            queue.extend(children);

            let received = self.next_received;
            self.next_received += 1;
            if let Some(entry) = self.entries.get_mut(&hash) {
                entry.record.received = Some(received);
                entry.transactions = transactions;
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
        let rank = self.get(hash).and_then(|record| Rank::of(*hash, &record));
        let (Some(rank), Some(best)) = (rank, self.candidates.last().copied()) else {
            return Vec::new();
        };
        if rank == best || rank.chainwork != best.chainwork || !self.candidates.contains(&rank) {
            return Vec::new();
        }

        // `moved` is sorted worst first, so the rotation gives the best sequence number to the
        // preferred block.
        let moved: Vec<Rank> = self.candidates.split_off(&rank).into_iter().collect();
        let mut sequence_numbers: Vec<_> = moved.iter().map(|rank| rank.received).collect();
        sequence_numbers.rotate_right(1);
        for (rank, Reverse(received)) in moved.iter().zip(sequence_numbers) {
            if let Some(entry) = self.entries.get_mut(&rank.hash) {
                entry.record.received = Some(received);
            }
            self.update_candidate(&rank.hash);
        }
        moved.into_iter().map(|rank| rank.hash).collect()
    }

    /// Updates the best header chain, unless the current one is valid and has the most work.
    fn choose_best_headers(&mut self) {
        let Some((most_work, most_work_header)) = self.header_tips.last().copied() else {
            return;
        };
        let (current, current_record) = self.best_header();
        if !self.is_invalid(&current) && current_record.chainwork >= most_work {
            return;
        }

        // On equal work, prefer the active chain, so that no blocks are downloaded for a tie.
        let (tip, tip_record) = self.tip();
        let is_tip_best = tip_record.chainwork >= most_work && !self.is_invalid(&tip);
        let best = if is_tip_best { tip } else { most_work_header };
        let (shared_len, path) = self.path_to(&self.best_headers, &best);
        // A chain that forks below `base` needs the archived headers from its fork point on. If
        // they cannot be read, the database rejects all later writes, so there is nothing more to
        // do.
        if shared_len <= self.base && !self.load_fork(&best) {
            return;
        }
        self.best_headers.truncate(self.len_in_memory(shared_len));
        self.best_headers.extend(path);
    }

    /// Up to `max` blocks with missing bodies on the chain that ends at `hash`, lowest first. Fast
    /// on the best header chain; linear in the length of any other branch.
    pub(crate) fn missing_bodies_towards(
        &self,
        hash: &BlockHash,
        max: usize,
    ) -> Vec<(u32, BlockHash)> {
        let (shared_len, branch) = self.path_to(&self.best_headers, hash);
        let shared = &self.best_headers[..self.len_in_memory(shared_len)];
        let shared_start_height = shared_len.min(self.base);

        // Blocks with a complete chain of bodies form a prefix, so binary search finds the first
        // gap.
        let linked_count = shared
            .partition_point(|hash| self.get(hash).is_some_and(|record| record.received.is_some()));
        let gap_height =
            shared_start_height + u32::try_from(linked_count).expect("heights are 32-bit");
        (gap_height..)
            .zip(shared[linked_count..].iter().chain(&branch))
            .filter(|(_, hash)| !self.has_body(hash))
            .take(max)
            .map(|(height, hash)| (height, *hash))
            .collect()
    }

    /// Compares the active chain with that of `old_tip`, from their common ancestor at
    /// `fork_height`.
    pub(crate) fn diff_since(&self, old_tip: &BlockHash, fork_height: u32) -> ChainDiff {
        let (common, connected) = self.active.split_at(self.len_in_memory(fork_height + 1));
        let (_, disconnected) = self.path_to(common, old_tip);
        let fork = common[self.len_in_memory(fork_height)];
        ChainDiff { fork, disconnected, connected: connected.to_vec() }
    }

    /// The ancestor of `hash` at `height`.
    pub(crate) fn ancestor(&self, hash: &BlockHash, height: u32) -> Option<BlockHash> {
        let mut current = *hash;
        loop {
            let Entry { record, branch, .. } = *self.entry(&current)?;
            // Below the fork point of an archived side branch, the ancestors are active blocks.
            if branch.is_some_and(|branch| height < branch.shared_len) {
                return self.active_at(height);
            }
            if record.height < height {
                return None;
            }
            if record.height == height {
                return Some(current);
            }
            // Once the walk reaches a chain that is indexed by height, jump to the ancestor.
            for chain in [&self.active, &self.best_headers] {
                if self.hash_in(chain, record.height) == Some(current) {
                    return self.hash_in(chain, height);
                }
            }
            current = record.header.prev_block;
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
        median_time(&mut self.recent_times(record))
    }

    /// The timestamps of a header and its ten predecessors, newest first.
    fn recent_times(&self, record: &HeaderRecord) -> Vec<u32> {
        let mut times = Vec::with_capacity(MEDIAN_TIME_SPAN);
        times.push(record.header.time);
        let mut current = record.header.prev_block;
        while times.len() < MEDIAN_TIME_SPAN.min(record.height as usize + 1) {
            let Some(entry) = self.known_entry(&current) else {
                break;
            };
            times.push(entry.record.header.time);
            current = entry.record.header.prev_block;
        }
        times
    }

    /// The chain of headers that ends in `hash`.
    pub fn header_chain(&self, hash: &BlockHash) -> Option<HeaderChain> {
        let record = self.get(hash)?;
        let context = self.parent_context(hash)?;
        let times = self.recent_times(&record);
        Some(HeaderChain::new(context, times, record.chainwork))
    }

    /// The context for validating a child of `hash`.
    pub(crate) fn parent_context(&self, hash: &BlockHash) -> Option<ParentContext> {
        let record = self.get(hash)?;
        let parent = self.get(&record.header.prev_block);
        Some(ParentContext {
            hash: *hash,
            height: record.height,
            latest_time: record.latest_time,
            base: record.base,
            latest_time_before: parent.map(|parent| parent.latest_time),
            median_time_past: self.median_time_past(hash),
        })
    }
}
