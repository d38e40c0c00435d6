//! Moves the archived blocks of the active chain out of memory, and back when a fork needs them.
//!
//! The archive is the part of the database from which old headers are read on demand. The block
//! index keeps two chains in memory, `active` and `best_headers`, which both start at the height
//! `base`. Eviction raises `base`, and loading a fork lowers it. `sides` tells which headers of
//! side branches are archived too: those below the height `sides.below`.

use std::borrow::Cow;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry};
use crate::archive::Archive;
use crate::storage::{BlockSummary, BranchState, HeaderRecord, StorageError};

/// The reason why the block index could not be loaded.
pub(crate) enum LoadError {
    /// A read from the archive failed. The store has recorded the cause.
    UnreadableArchive,
    /// The parent of this header is unknown, is not one block lower, or does not have less work.
    UnconnectedHeader(BlockHash),
}

impl Entry {
    /// Builds the entry of an archived header. `branch` is `None` for a block of the active chain.
    fn from_archive(
        record: HeaderRecord,
        summary: BlockSummary,
        branch: Option<BranchState>,
    ) -> Self {
        Self {
            record,
            branch,
            children: Box::default(),
            invalid_ancestor: branch.is_some_and(|branch| branch.is_invalid),
            arrival: 0,
            median_time: summary.median_time,
            transactions: summary.transactions,
        }
    }
}

impl BlockIndex {
    /// Builds the index from an archive that holds the lowest `archived_count` blocks of the active
    /// chain, and the `records` of all headers that are not archived, lowest first. Call
    /// [`BlockIndex::restore_active`] next.
    pub(crate) fn load(
        genesis: BlockHash,
        archive: Archive,
        archived_count: u32,
        records: Vec<(BlockHash, HeaderRecord)>,
    ) -> Result<Self, LoadError> {
        let mut index = Self::new(genesis, Vec::new());
        let sides = archive.store().archived_sides();
        index.sides = archive.ok_or_reject_writes(sides).ok_or(LoadError::UnreadableArchive)?;
        index.archive = Some(archive.clone());

        // Both chains start at the highest archived block.
        if let Some(height) = archived_count.checked_sub(1) {
            let hash = archive.hash_at(height).ok_or(LoadError::UnreadableArchive)?;
            let root = index.known_entry(&hash).ok_or(LoadError::UnreadableArchive)?.into_owned();
            index.active = vec![hash];
            index.best_headers = vec![hash];
            index.base = height;
            index.len = archived_count as usize + index.sides.count;
            index.add_entry(hash, root);
        }

        for (hash, record) in records {
            let connects = index.get(&record.header.prev_block).is_some_and(|parent| {
                parent.height + 1 == record.height && parent.chainwork < record.chainwork
            });
            if !connects && hash != genesis {
                return Err(LoadError::UnconnectedHeader(hash));
            }
            index.add(hash, record);
        }
        Ok(index)
    }

    /// Looks up a block in memory, and then in the archive. An archived entry lists no children.
    pub(super) fn entry(&self, hash: &BlockHash) -> Option<Cow<'_, Entry>> {
        if let Some(entry) = self.entries.get(hash) {
            return Some(Cow::Borrowed(entry));
        }
        // Nothing has been evicted, so every known header is in memory.
        if self.base == 0 {
            return None;
        }
        let record = self.archive.as_ref()?.header(hash)?;
        // From `base` up, the headers in memory are all that the index knows.
        if record.height >= self.base {
            return None;
        }
        self.archived_entry(hash, record).map(Cow::Owned)
    }

    /// Completes an archived header's record with its stored summary. Returns `None` if the archive
    /// cannot be read.
    fn archived_entry(&self, hash: &BlockHash, record: HeaderRecord) -> Option<Entry> {
        let archive = self.archive.as_ref()?;
        let height = record.height;
        // A header is on a side branch if the active chain has another block at its height. That
        // test costs a read, so skip it at heights where no side branch is archived.
        let may_be_side = self.sides.count > 0 && height < self.sides.below;
        let is_side = may_be_side && archive.hash_at(height)? != *hash;
        if is_side {
            let side = archive.side_summary(hash, height)?;
            Some(Entry::from_archive(record, side.block, Some(side.branch)))
        } else {
            Some(Entry::from_archive(record, archive.summary(height)?, None))
        }
    }

    /// Like [`Self::entry`], for a block that is known to exist. If its header is missing, that
    /// counts as corruption, and the database rejects all later writes.
    pub(super) fn known_entry(&self, hash: &BlockHash) -> Option<Cow<'_, Entry>> {
        if let Some(entry) = self.entry(hash) {
            return Some(entry);
        }
        let record = self.archive.as_ref()?.known_header(hash)?;
        self.archived_entry(hash, record).map(Cow::Owned)
    }

    /// Brings a block into memory if it is only in the archive.
    pub(super) fn load_entry(&mut self, hash: &BlockHash) {
        if let Some(Cow::Owned(mut entry)) = self.entry(hash) {
            // The archive stores no children. An active block's child is the next active block.
            let is_active = entry.branch.is_none();
            if is_active {
                entry.children = self.active_at(entry.record.height + 1).into_iter().collect();
            }
            self.entries.insert(*hash, Box::new(entry));
        }
    }

    /// Brings all headers into memory from the point where the chain of `hash` leaves the active
    /// one. Returns `false` if the archive cannot be read.
    pub(crate) fn load_fork(&mut self, hash: &BlockHash) -> bool {
        let (shared_len, _) = self.path_to(&self.active, hash);
        let fork_height = shared_len.saturating_sub(1).min(self.base);
        if !self.load_sides(fork_height) {
            return false;
        }

        // Walk down the active chain from `base` to the fork point.
        let mut lowest = self.active[0];
        let mut loaded = Vec::new();
        for _ in fork_height..self.base {
            let parent = self.entries[&lowest].record.header.prev_block;
            if !self.entries.contains_key(&parent) {
                let Some(mut entry) = self.known_entry(&parent).map(Cow::into_owned) else {
                    return false;
                };
                entry.add_child(lowest);
                self.entries.insert(parent, Box::new(entry));
            }
            loaded.push(parent);
            lowest = parent;
        }

        for chain in [&mut self.active, &mut self.best_headers] {
            chain.splice(..0, loaded.iter().rev().copied());
        }
        self.base = fork_height;
        true
    }

    /// Drops the lowest `archived_count` blocks of the active chain from memory, and the side
    /// branches at those heights, unless the index still needs them. No tip change may be in
    /// progress.
    pub(crate) fn evict(&mut self, archived_count: u32) -> Result<(), StorageError> {
        let archived_in_both_chains = std::iter::zip(&self.active, &self.best_headers)
            .take(self.len_in_memory(archived_count))
            .take_while(|(active, best)| active == best)
            .count();
        // The highest of those blocks stays, as the start of both chains.
        let evicted_count = archived_in_both_chains.saturating_sub(1);
        for hash in self.active.drain(..evicted_count) {
            // A fork point stays as long as its side branch is in memory.
            if self.entries[&hash].children.len() == 1 {
                self.entries.remove(&hash);
            }
        }
        self.best_headers.drain(..evicted_count);
        self.base += u32::try_from(evicted_count).expect("heights are 32-bit");
        self.archive_sides()?;

        // Free the spare capacity that a download or a deep reorg has left. Shrinking rehashes the
        // map, so wait until it is less than a quarter full.
        if self.entries.capacity() > 4 * self.entries.len() {
            self.entries.shrink_to_fit();
            self.active.shrink_to_fit();
            self.best_headers.shrink_to_fit();
        }
        Ok(())
    }

    /// The number of headers in memory.
    #[cfg(test)]
    pub fn loaded(&self) -> usize {
        self.entries.len()
    }
}
