//! Moves the old headers of side branches to the archive, and back before anything changes them.
//!
//! An archived header is read from the database on demand, with a stored summary of its branch.
//! Side-branch headers below the height `sides.below` are archived and the others are in memory, so
//! a long branch can have both kinds. A change to an archived header first lowers that height, and
//! then proceeds in memory as usual. This module is the only part of the block index that writes to
//! the database.

use std::cmp::Reverse;

use quarry_core::primitives::BlockHash;

use super::{BlockIndex, Entry, Rank};
use crate::storage::{
    ArchivedSides, BlockSummary, BodyState, BranchState, Durability, ListedSide, SideSummary,
    StorageError, Store,
};

impl BlockIndex {
    /// Archives the headers of side branches below `base`, the lowest height at which the active
    /// chain is in memory, unless fork choice still needs them.
    pub(super) fn archive_sides(&mut self) -> Result<(), StorageError> {
        let Some(archive) = self.archive.clone() else {
            return Ok(());
        };
        let store = archive.store();

        // Stop below the first height at which a header may still win.
        let mut below = self.base;
        let mut headers = Vec::new();
        for listed in store.side_and_recent_headers(self.sides.below.min(below)..below)? {
            let (height, hash) = listed?;
            if !self.has_lost(&hash) {
                below = height;
                break;
            }
            headers.push((height, hash));
        }
        // A height is archived as a whole, so leave out the headers at the height that stopped the
        // loop.
        headers.retain(|(height, _)| *height < below);
        if headers.is_empty() {
            return Ok(());
        }

        let mut batch = store.batch();
        for (height, hash) in &headers {
            batch.put_side_summary(hash, *height, &self.summarize(hash));
        }
        let sides = ArchivedSides { below, count: self.sides.count + headers.len() };
        batch.put_archived_sides(sides);
        store.commit(batch, Durability::Buffered)?;
        self.sides = sides;

        // Each header removes its parent from memory, and a tip also removes itself. A header with
        // children therefore stays until they are archived too.
        for (_, hash) in &headers {
            let entry = &self.entries[hash];
            let parent = entry.record.header.prev_block;
            let is_tip = entry.children.is_empty();
            self.remove_entry(&parent);
            if is_tip {
                self.remove_entry(hash);
            }
        }
        Ok(())
    }

    /// Whether a header in memory is invalid or has less work than the tip. Its height does not
    /// tell: where the difficulty retargets, a much shorter chain can have more work.
    fn has_lost(&self, hash: &BlockHash) -> bool {
        self.entries.get(hash).is_some_and(|entry| {
            entry.is_invalid() || entry.record.chainwork < self.tip_record().chainwork
        })
    }

    /// Computes the summary of a side-branch header, and records its branch state in its entry. The
    /// parent must be on the active chain, or have been summarized before.
    fn summarize(&mut self, hash: &BlockHash) -> SideSummary {
        let parent = self.entries[hash].record.header.prev_block;
        let parent_branch = self.entries.get(&parent).and_then(|parent| parent.branch);
        let entry = self.entries.get_mut(hash).expect("the entry was just read");
        let branch = BranchState {
            shared_len: parent_branch.map_or(entry.record.height, |branch| branch.shared_len),
            is_invalid: entry.is_invalid(),
            is_linked: entry.record.received.is_some(),
            was_connected: entry.record.state == BodyState::Connected
                && parent_branch.is_none_or(|branch| branch.was_connected),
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

    /// Removes a header from memory, and from the sets of tips and candidates.
    fn remove_entry(&mut self, hash: &BlockHash) -> Option<Box<Entry>> {
        let entry = self.entries.remove(hash)?;
        let record = entry.record;
        self.leaves.remove(&(Reverse(record.height), *hash));
        self.header_tips.remove(&(record.chainwork, *hash));
        if let Some(rank) = Rank::of(*hash, &record) {
            self.candidates.remove(&rank);
        }
        Some(entry)
    }

    /// Brings a header of a side branch into memory, with all side-branch headers at its height and
    /// above, which include its descendants. A failure makes the database reject all later writes.
    pub(super) fn load_side(&mut self, hash: &BlockHash) {
        if let Some(record) = self.get(hash) {
            self.load_sides(record.height);
        }
    }

    /// Brings the headers of all side branches at `min_height` and above into memory. Returns
    /// `false` if the archive fails.
    pub(super) fn load_sides(&mut self, min_height: u32) -> bool {
        if min_height >= self.sides.below {
            return true;
        }
        let Some(archive) = self.archive.clone() else {
            return true;
        };
        let result = self.unarchive_sides(archive.store(), min_height);
        archive.ok_or_reject_writes(result).is_some()
    }

    /// Attaches the archived side-branch headers from `min_height` up to the tree, and stores that
    /// they are no longer archived.
    fn unarchive_sides(&mut self, store: &Store, min_height: u32) -> Result<(), StorageError> {
        let mut count = self.sides.count;
        for listed in store.side_summaries(min_height..self.sides.below) {
            let ListedSide { hash, height, summary } = listed?;
            let record = store.known_header(&hash)?;
            // An archived header is still in memory if its children are not archived. Attach it
            // again like the others, but keep those children.
            let old_entry = self.remove_entry(&hash);
            self.attach(hash, record, summary.block.median_time);
            if let Some(old_entry) = old_entry
                && let Some(entry) = self.entries.get_mut(&hash)
            {
                entry.children = old_entry.children;
                self.leaves.remove(&(Reverse(height), hash));
                self.update_header_tip(&hash);
            }
            count = count.saturating_sub(1);
        }

        self.sides = ArchivedSides { below: min_height, count };
        let mut batch = store.batch();
        batch.put_archived_sides(self.sides);
        store.commit(batch, Durability::Buffered)
    }
}
