//! Moves the old headers of side branches to the archive, and back before anything changes them.
//!
//! One height separates the archived headers from the others, so a long branch can have both. A
//! change lowers that height, and then takes the ordinary path in memory. These summaries are all
//! that the block index writes itself.

use std::cmp::Reverse;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry};
use crate::storage::{
    ArchivedSides, BlockSummary, BodyState, BranchState, Durability, SideSummary, StorageError,
    Store,
};

impl BlockIndex {
    /// Archives the headers of side branches below `base`, as far as fork choice does not need them.
    pub(super) fn archive_sides(&mut self) -> Result<(), StorageError> {
        let Some(archive) = self.archive.clone() else {
            return Ok(());
        };
        let (store, mut below) = (&archive.0, self.base);
        let mut headers = Vec::new();
        for listed in store.side_and_recent_headers(self.sides.below.min(below)..below)? {
            let (height, hash) = listed?;
            // Where the difficulty retargets, a much shorter chain can have more work.
            let has_lost =
                |it: &Entry| it.is_invalid() || it.record.chainwork < self.tip().1.chainwork;
            if !self.entries.get(&hash).is_some_and(|it| has_lost(it)) {
                below = height;
                break;
            }
            headers.push((height, hash));
        }
        headers.retain(|(height, _)| *height < below);
        if headers.is_empty() {
            return Ok(());
        }
        let mut batch = store.batch();
        for (height, hash) in &headers {
            batch.put_side_summary(hash, *height, &self.summarize(hash));
        }
        let count = self.sides.count + headers.len();
        batch.put_archived_sides(ArchivedSides { below, count });
        store.commit(batch, Durability::Buffered)?;
        self.sides = ArchivedSides { below, count };
        for (_, hash) in &headers {
            let entry = &self.entries[hash];
            let (parent, is_tip) = (entry.record.header.prev_block, entry.children.is_empty());
            self.remove_entry(&parent);
            if is_tip {
                self.remove_entry(hash);
            }
        }
        Ok(())
    }

    /// Summarizes an entry whose parent is active or summarized.
    fn summarize(&mut self, hash: &BlockHash) -> SideSummary {
        let parent = self.entries.get(&self.entries[hash].record.header.prev_block);
        let before = parent.and_then(|parent| parent.branch);
        let entry = self.entries.get_mut(hash).expect("it was just read");
        let branch = BranchState {
            shared_len: before.map_or(entry.record.height, |it| it.shared_len),
            is_invalid: entry.is_invalid(),
            is_linked: entry.record.received.is_some(),
            was_connected: entry.record.state == BodyState::Connected
                && before.is_none_or(|it| it.was_connected),
        };
        entry.branch = Some(branch);
        SideSummary {
            block: BlockSummary {
                median_time: entry.median_time,
                transactions: entry.transactions,
            },
            branch,
            is_tip: entry.children.is_empty(),
        }
    }

    fn remove_entry(&mut self, hash: &BlockHash) -> Option<Box<Entry>> {
        let entry = self.entries.remove(hash)?;
        let record = entry.record;
        self.leaves.remove(&(Reverse(record.height), *hash));
        self.header_tips.remove(&(record.chainwork, *hash));
        if let Some(received) = record.received {
            self.candidates.remove(&(record.chainwork, Reverse(received), *hash));
        }
        Some(entry)
    }

    /// Brings a header of a side branch into memory, with its descendants.
    pub(super) fn load_side(&mut self, hash: &BlockHash) {
        if let Some(record) = self.get(hash) {
            self.load_sides(record.height);
        }
    }

    /// Brings the headers of all side branches into memory, from height `lowest`. Returns `false`
    /// if the archive fails.
    pub(super) fn load_sides(&mut self, lowest: u32) -> bool {
        let archive = self.archive.as_ref().filter(|_| lowest < self.sides.below).cloned();
        archive.is_none_or(|it| it.checked(self.unarchive(&it.0, lowest)).is_some())
    }

    fn unarchive(&mut self, store: &Store, below: u32) -> Result<(), StorageError> {
        let mut count = self.sides.count;
        for listed in store.side_summaries(below..self.sides.below) {
            let (height, hash, summary) = listed?;
            let record = store.known_header(&hash)?;
            // The highest headers are entries already if they have children.
            let parent_entry = self.remove_entry(&hash);
            self.attach(hash, record, summary.block.median_time);
            if let Some((old, new)) = parent_entry.zip(self.entries.get_mut(&hash)) {
                new.children = old.children;
                self.leaves.remove(&(Reverse(height), hash));
                self.update_header_tip(&hash);
            }
            count = count.saturating_sub(1);
        }
        self.sides = ArchivedSides { below, count };
        let mut batch = store.batch();
        batch.put_archived_sides(self.sides);
        store.commit(batch, Durability::Buffered)
    }
}
