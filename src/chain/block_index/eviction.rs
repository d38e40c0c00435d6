//! Moves the archived blocks of the active chain out of memory, and back when a fork needs them.

use std::borrow::Cow;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry};
use crate::archive::Archive;
use crate::storage::{BlockSummary, BranchState, HeaderRecord, StorageError};

impl Entry {
    fn archived(record: HeaderRecord, summary: BlockSummary, branch: Option<BranchState>) -> Self {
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
    /// Builds the index from an archive of `archived` blocks and the `records` of all other
    /// headers, lowest first. Call [`BlockIndex::restore_active`] next.
    ///
    /// # Errors
    /// The hash of a header that does not connect to its parent, or that cannot be read.
    pub(crate) fn load(
        genesis: BlockHash,
        archive: Archive,
        archived: u32,
        records: Vec<(BlockHash, HeaderRecord)>,
    ) -> Result<Self, BlockHash> {
        let mut index = Self::new(genesis, Vec::new());
        let sides = archive.store().archived_sides();
        index.sides = archive.ok_or_reject_writes(sides).ok_or(genesis)?;
        index.archive = Some(archive.clone());

        // Both chains start at the highest archived block.
        if let Some(height) = archived.checked_sub(1) {
            let hash = archive.hash_at(height).unwrap_or_default();
            let root = index.known_entry(&hash).ok_or(hash)?.into_owned();
            index.active = vec![hash];
            index.best_headers = vec![hash];
            index.base = height;
            index.len = archived as usize + index.sides.count;
            index.add_entry(hash, root);
        }

        for (hash, record) in records {
            let connects = index.get(&record.header.prev_block).is_some_and(|parent| {
                parent.height + 1 == record.height && parent.chainwork < record.chainwork
            });
            if !connects && hash != genesis {
                return Err(hash);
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
        if self.base == 0 {
            return None;
        }
        let record = self.archive.as_ref()?.header(hash)?;
        if record.height >= self.base {
            return None;
        }
        self.archived_entry(hash, record).map(Cow::Owned)
    }

    fn archived_entry(&self, hash: &BlockHash, record: HeaderRecord) -> Option<Entry> {
        let archive = self.archive.as_ref()?;
        let height = record.height;
        let may_be_side = self.sides.count > 0 && height < self.sides.below;
        if may_be_side && archive.hash_at(height)? != *hash {
            let side = archive.side_summary(hash, height)?;
            Some(Entry::archived(record, side.block, Some(side.branch)))
        } else {
            Some(Entry::archived(record, archive.summary(height)?, None))
        }
    }

    /// Like [`Self::entry`], for a block that is known to exist.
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
            if entry.branch.is_none() {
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

    /// Drops the lowest `archived` blocks of the active chain from memory, and the side branches at
    /// those heights, unless the index still needs them. No tip change may be in progress.
    pub(crate) fn evict(&mut self, archived: u32) -> Result<(), StorageError> {
        let archived_in_both_chains = std::iter::zip(&self.active, &self.best_headers)
            .take(self.len_in_memory(archived))
            .take_while(|(active, best)| active == best)
            .count();
        // The highest of those blocks stays, as the start of both chains.
        let evicted = archived_in_both_chains.saturating_sub(1);
        for hash in self.active.drain(..evicted) {
            // A fork point stays as long as its side branch is in memory.
            if self.entries[&hash].children.len() == 1 {
                self.entries.remove(&hash);
            }
        }
        self.best_headers.drain(..evicted);
        self.base += u32::try_from(evicted).expect("heights are 32-bit");
        self.archive_sides()?;

        // Free the spare capacity that a download or a deep reorg has left.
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
