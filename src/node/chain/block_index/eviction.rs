//! Moves archived blocks out of memory, and back when a fork needs them.

use std::borrow::Cow;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry};
use crate::chain::archive::Archive;
use crate::storage::{BlockSummary, HeaderRecord};

impl Entry {
    fn archived((record, summary): (HeaderRecord, BlockSummary), child: Option<BlockHash>) -> Self {
        Self {
            record,
            children: child.into_iter().collect(),
            invalid_ancestor: false,
            arrival: 0,
            median_time: summary.median_time,
            transactions: summary.transactions,
        }
    }
}

impl BlockIndex {
    /// Builds the index from `archived` blocks in the archive and all other headers, lowest first.
    /// Call [`BlockIndex::restore_active`] next. Fails with a header that does not fit its parent.
    pub(in crate::chain) fn load(
        genesis: BlockHash,
        archive: Archive,
        archived: u32,
        records: Vec<(BlockHash, HeaderRecord)>,
    ) -> Result<Self, BlockHash> {
        let mut index = Self::new(genesis, Vec::new());
        if let Some(height) = archived.checked_sub(1) {
            let hash = archive.hash_at(height).unwrap_or_default();
            let root = archive.known_block(&hash).ok_or(hash)?;
            (index.active, index.best_headers) = (vec![hash], vec![hash]);
            (index.base, index.len) = (height, height as usize);
            index.add_entry(hash, Entry::archived(root, None));
        }
        index.archive = Some(archive);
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
        let block = archive.block(hash, self.base)?;
        Some(Cow::Owned(Entry::archived(block, None)))
    }

    /// Like [`Self::entry`], for a block that is known to exist.
    pub(super) fn known_entry(&self, hash: &BlockHash) -> Option<Cow<'_, Entry>> {
        self.entry(hash).or_else(|| {
            let block = self.archive.as_ref()?.known_block(hash)?;
            Some(Cow::Owned(Entry::archived(block, None)))
        })
    }

    /// Brings a block into memory if it is only in the archive.
    pub(super) fn load_entry(&mut self, hash: &BlockHash) {
        if let Some(Cow::Owned(mut entry)) = self.entry(hash) {
            let child = self.active_at(entry.record.height + 1);
            entry.children = child.into_iter().collect();
            self.entries.insert(*hash, Box::new(entry));
        }
    }

    /// Brings the active chain into memory from the point where the chain of `hash` leaves it.
    /// Returns `false` if the archive cannot be read.
    pub fn load_fork(&mut self, hash: &BlockHash) -> bool {
        let (shared, _) = self.path_to(&self.active, hash);
        let (mut lowest, mut loaded) = (self.active[0], Vec::new());
        let fork_height = shared.saturating_sub(1).min(self.base);
        for _ in fork_height..self.base {
            let parent = self.entries[&lowest].record.header.prev_block;
            if !self.entries.contains_key(&parent) {
                let archive = self.archive.as_ref();
                let Some(block) = archive.and_then(|it| it.known_block(&parent)) else {
                    return false;
                };
                let entry = Entry::archived(block, Some(lowest));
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

    /// Drops from memory what it can of the lowest `archived` blocks of the active chain.
    pub fn evict(&mut self, archived: u32) {
        let both = self.active.iter().zip(&self.best_headers);
        let both = both.take(archived.saturating_sub(self.base) as usize);
        // The highest of them stays, as the start of both chains.
        let count = both.take_while(|(one, other)| one == other).skip(1).count();
        if count == 0 {
            return;
        }
        for hash in self.active.drain(..count) {
            if self.entries[&hash].children.len() == 1 {
                self.entries.remove(&hash);
            }
        }
        self.best_headers.drain(..count);
        self.base += u32::try_from(count).expect("heights are 32-bit");
        // Return the memory of a download or a deep reorg.
        if self.entries.capacity() > 4 * self.entries.len() {
            self.entries.shrink_to_fit();
            self.active.shrink_to_fit();
            self.best_headers.shrink_to_fit();
        }
    }

    /// The number of headers in memory.
    #[cfg(test)]
    pub fn loaded(&self) -> usize {
        self.entries.len()
    }
}
