//! Archiving: old headers leave the block index's memory, and are read from
//! the database on demand (decision 31 in `docs/dev/decisions`).
//!
//! The lowest blocks of the active chain are archived. Archiving a block stores a summary of what
//! the block index derives from its ancestors. The other headers at its height go into the *side
//! list*, through which side branches are found at startup.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use itertools::Itertools;
use quarry_core::consensus::{MEDIAN_TIME_SPAN, median_time};
use quarry_core::primitives::BlockHash;
use quarry_core::util::limits::small_in_tests;
use quarry_core::util::progress::ProgressLog;

use crate::storage::{
    BlockSummary, Durability, HeaderRecord, ListedHeader, SideSummary, StorageError, Store,
};

/// Number of blocks below the tip that are not archived. With fewer, ordinary queries would read
/// the disk. Each block costs about 400 bytes of memory, and a read at startup.
fn recent_blocks() -> u32 {
    small_in_tests(2_048, 3)
}

/// Minimum number of blocks archived in one write batch.
fn min_batch_blocks() -> u32 {
    small_in_tests(1_024, 4)
}

/// Maximum number of blocks archived in one write batch.
fn max_batch_blocks() -> u32 {
    16 * min_batch_blocks()
}

/// Reads archived blocks for the block index, whose queries cannot fail. A block that cannot be
/// read counts as unknown, and the database then rejects every write. No wrong validation result is
/// therefore stored, and the node stops at its next block.
#[derive(Clone)]
pub(super) struct Archive {
    store: Arc<Store>,
}

impl Archive {
    pub(super) const fn new(store: Arc<Store>) -> Self {
        Self { store }
    }

    pub(super) fn store(&self) -> &Store {
        &self.store
    }

    /// The hash of the active chain's block at `height`. A missing block counts as a read failure.
    pub(super) fn hash_at(&self, height: u32) -> Option<BlockHash> {
        self.ok_or_reject_writes(active_hash(&self.store, height))
    }

    /// The record of a header, or `None` if the header is unknown or cannot be read.
    pub(super) fn header(&self, hash: &BlockHash) -> Option<HeaderRecord> {
        self.ok_or_reject_writes(self.store.header(hash)).flatten()
    }

    /// Like [`Self::header`], but a missing header counts as a read failure.
    pub(super) fn known_header(&self, hash: &BlockHash) -> Option<HeaderRecord> {
        self.ok_or_reject_writes(self.store.known_header(hash))
    }

    pub(super) fn summary(&self, height: u32) -> Option<BlockSummary> {
        self.ok_or_reject_writes(self.store.summary(height))
    }

    pub(super) fn side_summary(&self, hash: &BlockHash, height: u32) -> Option<SideSummary> {
        self.ok_or_reject_writes(self.store.side_summary(hash, height))
    }

    /// Returns the value of `result`. An error makes the database reject all later writes.
    pub(super) fn ok_or_reject_writes<T>(&self, result: Result<T, StorageError>) -> Option<T> {
        result.inspect_err(|error| self.store.reject_writes(error)).ok()
    }
}

/// Archives the blocks that are old enough, given that the lowest `archived_count` blocks are
/// archived already. Returns the new number of archived blocks.
pub(super) fn extend(
    store: &Store,
    mut archived_count: u32,
    tip_height: u32,
) -> Result<u32, StorageError> {
    let end = tip_height.saturating_sub(recent_blocks());
    let mut progress = ProgressLog::start();
    while end.saturating_sub(archived_count) >= min_batch_blocks() {
        progress.log("archiving old headers", archived_count.into(), end.into());
        let batch_end = end.min(archived_count.saturating_add(max_batch_blocks()));
        archive_blocks(store, archived_count..batch_end)?;
        archived_count = batch_end;
    }
    Ok(archived_count)
}

/// Archives the active chain's blocks at `heights` in one write batch.
fn archive_blocks(store: &Store, heights: Range<u32>) -> Result<(), StorageError> {
    let mut transactions = match heights.start.checked_sub(1) {
        Some(parent_height) => store.summary(parent_height)?.transactions,
        None => 0,
    };
    // The median time past also needs the timestamps of earlier blocks.
    let span = u32::try_from(MEDIAN_TIME_SPAN).expect("the span is 11");
    let first_height = heights.start.saturating_sub(span);
    let headers: Vec<ListedHeader> = store.headers_at(first_height..heights.end).try_collect()?;

    let mut headers_by_height = headers.chunk_by(|a, b| a.height == b.height);
    let mut recent_times = VecDeque::new();
    let mut batch = store.batch();
    for height in first_height..heights.end {
        // If the headers have run out, the search below reports the missing block.
        let same_height = headers_by_height.next().unwrap_or_default();
        let hash = active_hash(store, height)?;
        let active = same_height
            .iter()
            .find(|header| header.hash == hash)
            .ok_or_else(|| no_block_at("meta", height))?;
        recent_times.push_front(active.time);
        recent_times.truncate(MEDIAN_TIME_SPAN);
        if height < heights.start {
            continue;
        }

        transactions += u64::from(active.tx_count.unwrap_or(0));
        let median_time = median_time(recent_times.clone().make_contiguous());
        batch.put_summary(height, &BlockSummary { median_time, transactions });

        // A block that is alone at its height has never been in the side list.
        if same_height.len() > 1 {
            for header in same_height {
                if header.hash == hash {
                    batch.delete_side(&header.hash, height);
                } else {
                    batch.put_side(&header.hash, height);
                }
            }
        }
    }
    batch.put_archived_count(heights.end);
    store.commit(batch, Durability::Buffered)
}

fn active_hash(store: &Store, height: u32) -> Result<BlockHash, StorageError> {
    store.hash_at(height)?.ok_or_else(|| no_block_at("heights", height))
}

/// A corruption error: `column` lacks the entry of the active chain's block at `height`.
pub(super) fn no_block_at(column: &'static str, height: u32) -> StorageError {
    StorageError::Damaged {
        column,
        key: hex::encode(height.to_be_bytes()),
        reason: format!("the active chain's block at height {height} is missing"),
    }
}
