//! Every known header, and which chain of them is the best. No I/O, no clock: the engine tells it what happened.
//!
//! # Invariants
//! - Every entry's parent is an entry, except the first block's.
//! - `active[h]` is an ancestor of `active[h + 1]`; the same holds for `best_headers`.
//! - A candidate is a block whose whole chain of bodies is known and which has no invalid ancestor; the active tip is one.

mod ancestry;
mod marks;
mod tips;

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, VecDeque};

use crate::primitives::{BlockHash, Work};
use crate::storage::{BodyState, HeaderRecord};

pub use tips::{ChainTip, TipStatus};

/// The order in which chains are preferred: most work, then first received.
type Rank = (Work, Reverse<u64>, BlockHash);

struct Entry {
    record: HeaderRecord,
    /// Without room for more: nearly every block has one, and entries stay for ever.
    children: Box<[BlockHash]>,
    /// An ancestor is invalid.
    bad_ancestor: bool,
    /// The place of its body among those that came since the tree was made.
    arrival: u64,
    /// The median time of it and the ten before it.
    median_time: u32,
    /// The number of transactions in it and all blocks before it, where their bodies are known.
    transactions: u64,
}

impl Entry {
    fn add_child(&mut self, hash: BlockHash) {
        let mut children = std::mem::take(&mut self.children).into_vec();
        children.reserve_exact(1);
        children.push(hash);
        self.children = children.into();
    }

    fn is_bad(&self) -> bool {
        self.bad_ancestor || self.record.state == BodyState::Invalid
    }

    fn has_body(&self) -> bool {
        matches!(self.record.state, BodyState::Stored | BodyState::Connected)
    }
}

/// The tree of headers.
pub(super) struct BlockTree {
    /// Boxed, because a table of millions keeps up to half its places empty.
    entries: HashMap<BlockHash, Box<Entry>>,
    /// The active chain by height.
    active: Vec<BlockHash>,
    /// The valid chain of headers with the most work, by height; bodies may be missing.
    best_headers: Vec<BlockHash>,
    candidates: BTreeSet<Rank>,
    /// The ends of all valid chains of headers: valid entries without a valid child.
    header_tips: BTreeSet<(Work, BlockHash)>,
    /// Entries without a child, the highest first.
    leaves: BTreeSet<(Reverse<u32>, BlockHash)>,
    next_received: u64,
    next_arrival: u64,
    /// How often the active chain has changed.
    moves: u64,
    /// How often blocks have left it.
    retreats: u64,
}

impl BlockTree {
    /// The tree of stored headers, the first block first and every parent before its children. [`BlockTree::restore_active`] comes
    /// next, where there are others than the first.
    pub fn new(genesis: BlockHash, records: Vec<(BlockHash, HeaderRecord)>) -> Self {
        let mut tree = Self {
            entries: HashMap::with_capacity(records.len()),
            active: vec![genesis],
            best_headers: vec![genesis],
            candidates: BTreeSet::new(),
            header_tips: BTreeSet::new(),
            leaves: BTreeSet::new(),
            next_received: 0,
            // What was there before comes first.
            next_arrival: 1,
            moves: 0,
            retreats: 0,
        };
        for (hash, record) in records {
            tree.add(hash, record);
        }
        tree
    }

    /// Adds a header, whose parent is known.
    pub fn insert(&mut self, hash: BlockHash, record: HeaderRecord) {
        self.add(hash, record);
        self.choose_best_headers();
    }

    fn add(&mut self, hash: BlockHash, mut record: HeaderRecord) {
        let parent = record.header.prev_block;
        let (mut bad_ancestor, mut transactions) = (false, 0);
        if let Some(entry) = self.entries.get_mut(&parent) {
            entry.add_child(hash);
            self.leaves.remove(&(Reverse(entry.record.height), parent));
            (bad_ancestor, transactions) = (entry.is_bad(), entry.transactions);
            // A bad block is marked at once; a kill may come before the body below it, which led to it, is written.
            record.received = record.received.filter(|_| entry.record.received.is_some());
        }
        if let Some(received) = record.received {
            self.next_received = self.next_received.max(received + 1);
        }
        let entry = Entry {
            record,
            children: Box::default(),
            bad_ancestor,
            arrival: 0,
            median_time: self.median_time_of(&record),
            transactions: transactions + u64::from(record.tx_count.unwrap_or(0)),
        };
        if !entry.is_bad() {
            self.header_tips.insert((record.chainwork, hash));
            if let Some(parent_record) = self.get(&parent) {
                let parent_tip = (parent_record.chainwork, parent);
                self.header_tips.remove(&parent_tip);
            }
        }
        self.entries.insert(hash, Box::new(entry));
        self.leaves.insert((Reverse(record.height), hash));
        self.consider(&hash);
    }

    /// Makes a block a candidate if it is one, and takes it out if it is none any more.
    fn consider(&mut self, hash: &BlockHash) {
        if let Some(entry) = self.entries.get(hash)
            && let Some(received) = entry.record.received
        {
            let rank = (entry.record.chainwork, Reverse(received), *hash);
            match entry.has_body() && !entry.is_bad() {
                true => self.candidates.insert(rank),
                false => self.candidates.remove(&rank),
            };
        }
    }

    /// How many blocks of `chain` lie at or below the fork with `hash`, and the blocks from there to `hash`, upwards.
    fn path_to(&self, chain: &[BlockHash], hash: &BlockHash) -> (usize, Vec<BlockHash>) {
        let mut path = Vec::new();
        let mut at = *hash;
        while let Some(entry) = self.entries.get(&at) {
            let height = entry.record.height as usize;
            if chain.get(height) == Some(&at) {
                path.reverse();
                return (height + 1, path);
            }
            path.push(at);
            at = entry.record.header.prev_block;
        }
        path.reverse();
        (0, path)
    }

    pub fn get(&self, hash: &BlockHash) -> Option<&HeaderRecord> {
        self.entries.get(hash).map(|entry| &entry.record)
    }

    /// How often the active chain has changed since the tree was made, and how often blocks have left it by that.
    pub const fn moves(&self) -> (u64, u64) {
        (self.moves, self.retreats)
    }

    /// The number that the next block whose chain is complete will be received as.
    pub const fn next_received(&self) -> u64 {
        self.next_received
    }

    /// Whether only the header of a block is known, nothing against it, and no body of a child.
    pub fn is_plain(&self, hash: &BlockHash) -> bool {
        self.entries.get(hash).is_some_and(|entry| {
            entry.record.state == BodyState::HeaderOnly
                && !entry.is_bad()
                && !entry.children.iter().any(|child| self.has_body(child))
        })
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the block or an ancestor of it is invalid.
    pub fn is_bad(&self, hash: &BlockHash) -> bool {
        self.entries.get(hash).is_some_and(|entry| entry.is_bad())
    }

    pub fn has_body(&self, hash: &BlockHash) -> bool {
        self.entries.get(hash).is_some_and(|entry| entry.has_body())
    }

    pub fn tip(&self) -> (BlockHash, &HeaderRecord) {
        self.end_of(&self.active)
    }

    pub fn best_header(&self) -> (BlockHash, &HeaderRecord) {
        self.end_of(&self.best_headers)
    }

    fn end_of(&self, chain: &[BlockHash]) -> (BlockHash, &HeaderRecord) {
        let hash = *chain.last().expect("a chain holds the first block");
        (hash, self.get(&hash).expect("a chain's blocks are entries"))
    }

    pub fn active_at(&self, height: u32) -> Option<BlockHash> {
        self.active.get(height as usize).copied()
    }

    pub fn is_active(&self, hash: &BlockHash) -> bool {
        self.get(hash)
            .is_some_and(|record| self.active_at(record.height) == Some(*hash))
    }

    /// The best candidate.
    pub fn best_candidate(&self) -> Option<BlockHash> {
        self.candidates.last().map(|(_, _, hash)| *hash)
    }

    /// The way from the active tip to `target`: blocks to disconnect (downwards), blocks to connect (upwards), and the height of
    /// the block that both share.
    pub fn route(&self, target: &BlockHash) -> (Vec<BlockHash>, Vec<BlockHash>, u32) {
        let (shared, connect) = self.path_to(&self.active, target);
        let disconnect = self.active[shared..].iter().rev().copied().collect();
        let fork_height = u32::try_from(shared - 1).expect("heights are 32-bit");
        (disconnect, connect, fork_height)
    }

    /// Follows a route, or the first part of one, that was written to the disk.
    pub fn set_active(&mut self, fork_height: u32, connected: &[BlockHash]) {
        let shared = fork_height as usize + 1;
        self.moves += 1;
        self.retreats += u64::from(shared < self.active.len());
        self.active.truncate(shared);
        self.active.extend_from_slice(connected);
        for hash in connected {
            if let Some(entry) = self.entries.get_mut(hash) {
                entry.record.state = BodyState::Connected;
            }
        }
        // On the way to the best chain the tip may be any block, one that was declared invalid too.
        if self.best_candidate() == Some(self.tip().0) {
            self.prune_candidates();
        }
    }

    /// Candidates with less work than the best can never win by themselves; they are found again when the tip falls.
    fn prune_candidates(&mut self) {
        let work = self.tip().1.chainwork;
        let least = (work, Reverse(u64::MAX), BlockHash::ZERO);
        self.candidates = self.candidates.split_off(&least);
    }

    /// Makes the stored chain that ends in `tip` the active one, when opening. False where it is broken.
    pub fn restore_active(&mut self, tip: &BlockHash) -> bool {
        let (shared, path) = self.path_to(&self.active, tip);
        if shared == 0 || !path.iter().all(|hash| self.has_body(hash)) {
            return false;
        }
        self.active.truncate(shared);
        self.active.extend(path);
        self.prune_candidates();
        // Once: one after the other, the headers of two long branches of equal work would go from one to the other at every height.
        self.choose_best_headers();
        true
    }

    /// Records that a body is stored. Returns the blocks whose whole chain is known now, in the order of their reception.
    ///
    /// Where one body completes several branches, they count as received height by height, and those after one parent in the
    /// order in which their own bodies came (Bitcoin Core, `ReceivedBlockTransactions`).
    pub fn body_stored(&mut self, hash: &BlockHash, tx_count: u32) -> Vec<BlockHash> {
        if let Some(entry) = self.entries.get_mut(hash) {
            entry.record.state = BodyState::Stored;
            entry.record.tx_count = Some(tx_count);
            entry.arrival = self.next_arrival;
            self.next_arrival += 1;
        }
        self.link(hash)
    }

    /// Counts a block as received, and those after it whose bodies wait, if its whole chain of bodies is known.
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
            self.consider(&hash);
            linked.push(hash);
        }
        linked
    }

    /// Prefers a block to all others of equal work, as if it had been received first (Bitcoin Core, `PreciousBlock`): those
    /// before it move one place back. Returns it and them; none where it is no candidate, has another's work, or is the first.
    pub fn prefer(&mut self, hash: &BlockHash) -> Vec<BlockHash> {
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
        // The first comes last, so it gives its place to the preferred one.
        let moved: Vec<Rank> = self.candidates.split_off(&rank).into_iter().collect();
        let mut places: Vec<u64> = moved.iter().map(|(_, place, _)| place.0).collect();
        places.rotate_right(1);
        for ((_, _, hash), received) in moved.iter().zip(places) {
            if let Some(entry) = self.entries.get_mut(hash) {
                entry.record.received = Some(received);
            }
            self.consider(hash);
        }
        moved.into_iter().map(|(_, _, hash)| hash).collect()
    }

    /// Finds the best of the header tips, unless the best headers end in one that is as good.
    fn choose_best_headers(&mut self) {
        let Some((work, highest)) = self.header_tips.last().copied() else {
            return;
        };
        let (current, record) = self.best_header();
        if !self.is_bad(&current) && record.chainwork >= work {
            return;
        }
        // Between headers of equal work, the active chain's stays the best, so that nothing is fetched for a tie.
        let (tip, active) = self.tip();
        let best = match active.chainwork >= work && !self.is_bad(&tip) {
            true => tip,
            false => highest,
        };
        let (shared, path) = self.path_to(&self.best_headers, &best);
        self.best_headers.truncate(shared);
        self.best_headers.extend(path);
    }

    /// Blocks of the chain that ends in `hash` whose bodies are missing, lowest first, `max` at most. Quick for all that lies on
    /// the best header chain; a branch costs its length.
    pub fn missing_bodies_towards(&self, hash: &BlockHash, max: usize) -> Vec<(u32, BlockHash)> {
        let (shared, branch) = self.path_to(&self.best_headers, hash);
        let shared = &self.best_headers[..shared];
        // Whole chains are known from the first block up, so the first gap is found by bisection.
        let linked = shared.partition_point(|hash| {
            self.get(hash)
                .is_some_and(|record| record.received.is_some())
        });
        let first = u32::try_from(linked).expect("heights are 32-bit");
        (first..)
            .zip(shared[linked..].iter().chain(&branch))
            .filter(|(_, hash)| !self.has_body(hash))
            .take(max)
            .map(|(height, hash)| (height, *hash))
            .collect()
    }
}
