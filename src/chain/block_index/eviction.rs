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
    /// Builds the index from `archived` blocks in the archive and all other headers, lowest first.
    /// Call [`BlockIndex::restore_active`] next. Fails with a header that does not fit its parent.
    pub(crate) fn load(
        genesis: BlockHash,
        archive: Archive,
        archived: u32,
        records: Vec<(BlockHash, HeaderRecord)>,
    ) -> Result<Self, BlockHash> {
        let mut index = Self::new(genesis, Vec::new());
        index.sides = archive.checked(archive.0.archived_sides()).ok_or(genesis)?;
        index.archive = Some(archive.clone());
        if let Some(height) = archived.checked_sub(1) {
            let hash = archive.hash_at(height).unwrap_or_default();
            let root = index.known_entry(&hash).ok_or(hash)?.into_owned();
            (index.active, index.best_headers) = (vec![hash], vec![hash]);
            (index.base, index.len) = (height, archived as usize + index.sides.count);
            index.add_entry(hash, root);
        }
        for (hash, record) in records {
            let fits = index.get(&record.header.prev_block).is_some_and(|parent| {
                parent.height + 1 == record.height && parent.chainwork < record.chainwork
            });
            if !fits && hash != genesis {
                return Err(hash);
            }
            index.add(hash, record);
        }
        Ok(index)
    }

    /// Looks up a block in memory, and then in the archive. An entry from there lists no children.
    pub(super) fn entry(&self, hash: &BlockHash) -> Option<Cow<'_, Entry>> {
        if let Some(entry) = self.entries.get(hash) {
            return Some(Cow::Borrowed(entry));
        }
        let archive = self.archive.as_ref().filter(|_| self.base > 0)?;
        let record = archive.checked(archive.0.header(hash))?;
        self.archived_entry(hash, record.filter(|record| record.height < self.base)?)
    }

    fn archived_entry(&self, hash: &BlockHash, record: HeaderRecord) -> Option<Cow<'_, Entry>> {
        let (archive, height) = (self.archive.as_ref()?, record.height);
        let may_be_side = self.sides.count > 0 && height < self.sides.below;
        Some(Cow::Owned(if may_be_side && archive.hash_at(height)? != *hash {
            let side = archive.checked(archive.0.side_summary(hash, height))?;
            Entry::archived(record, side.block, Some(side.branch))
        } else {
            Entry::archived(record, archive.checked(archive.0.summary(height))?, None)
        }))
    }

    /// Like [`Self::entry`], for a block that is known to exist.
    pub(super) fn known_entry(&self, hash: &BlockHash) -> Option<Cow<'_, Entry>> {
        self.entry(hash).or_else(|| {
            let archive = self.archive.as_ref()?;
            self.archived_entry(hash, archive.checked(archive.0.known_header(hash))?)
        })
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

    /// Brings all headers into memory from the point where the chain of `hash` leaves the active one.
    /// Returns `false` if the archive cannot be read.
    pub(crate) fn load_fork(&mut self, hash: &BlockHash) -> bool {
        let (shared, _) = self.path_to(&self.active, hash);
        let (mut lowest, mut loaded) = (self.active[0], Vec::new());
        let fork_height = shared.saturating_sub(1).min(self.base);
        if !self.load_sides(fork_height) {
            return false;
        }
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

    /// Drops from memory what it can of the lowest `archived` blocks of the active chain, and of the
    /// side branches beside them. No tip change may be in progress.
    pub(crate) fn evict(&mut self, archived: u32) -> Result<(), StorageError> {
        let both = self.active.iter().zip(&self.best_headers);
        let both = both.take(archived.saturating_sub(self.base) as usize);
        // The highest of them stays, as the start of both chains.
        let count = both.take_while(|(one, other)| one == other).skip(1).count();
        for hash in self.active.drain(..count) {
            if self.entries[&hash].children.len() == 1 {
                self.entries.remove(&hash);
            }
        }
        self.best_headers.drain(..count);
        self.base += u32::try_from(count).expect("heights are 32-bit");
        self.archive_sides()?;
        // Return the memory of a download or a deep reorg.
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
