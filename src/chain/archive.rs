//! Archiving: old headers leave the block index's memory, and are read from
//! the database on demand (decision 31 in `docs/dev/decisions`).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use itertools::Itertools;
use quarry_core::consensus::{MEDIAN_TIME_SPAN, median_time};
use quarry_core::primitives::BlockHash;
use quarry_core::util::limits::small_in_tests;
use quarry_core::util::progress::ProgressLog;

use crate::storage::{BlockSummary, Durability, ListedHeader, StorageError, Store};

/// Blocks below the tip that are not archived. With fewer, ordinary queries would read the disk;
/// each costs about 400 bytes of memory, and a read at startup.
fn recent_blocks() -> u32 {
    small_in_tests(2_048, 3)
}

/// Blocks that are archived at least in one write batch. It holds at most 16 times as many.
fn min_batch() -> u32 {
    small_in_tests(1_024, 4)
}

/// Reads archived blocks for the block index, whose queries cannot fail. A block that cannot be
/// read counts as unknown, and the database then refuses every write. No wrong verdict is therefore
/// stored, and the node stops at its next block.
#[derive(Clone)]
pub(super) struct Archive(pub Arc<Store>);

impl Archive {
    pub(super) fn hash_at(&self, height: u32) -> Option<BlockHash> {
        self.checked(active_hash(&self.0, height))
    }

    pub(super) fn checked<T>(&self, result: Result<T, StorageError>) -> Option<T> {
        result.map_err(|error| self.0.refuse_writes(&error)).ok()
    }
}

/// Archives the blocks that are old enough for a chain of height `tip`, of which `count` are
/// archived already. Returns their new number.
pub(super) fn extend(store: &Store, mut count: u32, tip: u32) -> Result<u32, StorageError> {
    let (end, mut progress) = (tip.saturating_sub(recent_blocks()), ProgressLog::start());
    while end.saturating_sub(count) >= min_batch() {
        progress.log("archiving old headers", count.into(), end.into());
        let next = end.min(count.saturating_add(16 * min_batch()));
        archive(store, count..next)?;
        count = next;
    }
    Ok(count)
}

fn archive(store: &Store, heights: Range<u32>) -> Result<(), StorageError> {
    let mut transactions = match heights.start.checked_sub(1) {
        Some(below) => store.summary(below)?.transactions,
        None => 0,
    };
    // The median time past also needs the timestamps of earlier blocks.
    let span = u32::try_from(MEDIAN_TIME_SPAN).expect("the span is 11");
    let first = heights.start.saturating_sub(span);
    let headers: Vec<ListedHeader> = store.headers_at(first..heights.end).try_collect()?;
    let mut by_height = headers.chunk_by(|one, next| one.height == next.height);
    let mut times = VecDeque::new();
    let mut batch = store.batch();
    for height in first..heights.end {
        let (all, hash) = (by_height.next(), active_hash(store, height)?);
        let all = all.unwrap_or_default();
        let active = all.iter().find(|header| header.hash == hash);
        let active = active.ok_or_else(|| no_block_at("meta", height))?;
        times.push_front(active.time);
        times.truncate(MEDIAN_TIME_SPAN);
        if height < heights.start {
            continue;
        }
        transactions += u64::from(active.tx_count.unwrap_or(0));
        let summary = BlockSummary {
            median_time: median_time(times.clone().make_contiguous()),
            transactions,
        };
        batch.put_summary(height, &summary);
        // A block without a sibling has never been in the side list.
        for header in all.iter().filter(|_| all.len() > 1) {
            batch.set_side(&header.hash, height, header.hash != hash);
        }
    }
    batch.put_archived_count(heights.end);
    store.commit(batch, Durability::Buffered)
}

fn active_hash(store: &Store, height: u32) -> Result<BlockHash, StorageError> {
    let hash = store.hash_at(height)?;
    hash.ok_or_else(|| no_block_at("heights", height))
}

pub(super) fn no_block_at(column: &'static str, height: u32) -> StorageError {
    StorageError::Damaged {
        column,
        key: hex::encode(height.to_be_bytes()),
        reason: format!("the active chain's block at height {height} is missing"),
    }
}
