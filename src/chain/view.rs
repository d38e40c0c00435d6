//! [`View`]: the chain at one [`Tip`], on a RocksDB snapshot (decision 38 in `docs/dev/decisions`).

use std::sync::Arc;

use quarry_core::primitives::{BlockHash, BlockHeader, Work};

use super::archive::Archive;
use super::block_index::BlockIndex;
use crate::storage::Store;

/// The tip of the active chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tip {
    /// The block hash.
    pub hash: BlockHash,
    /// The block height.
    pub height: u32,
    /// The block header.
    pub header: BlockHeader,
    /// Cumulative work of the chain.
    pub chainwork: Work,
    /// Median time past: the median timestamp of this block and its ten predecessors.
    pub median_time_past: u32,
}

impl Tip {
    pub(super) fn of(block_index: &BlockIndex) -> Self {
        let (hash, record) = block_index.tip();
        Self {
            hash,
            height: record.height,
            header: record.header,
            chainwork: record.chainwork,
            median_time_past: block_index.median_time_past(&hash),
        }
    }
}

/// The active chain, frozen at one tip. A reader from
/// [`ChainReader::view`](super::ChainReader::view) queries this instead of the current state, so
/// that all its results agree.
pub(super) struct View {
    pub snapshot: Store,
    pub tip: Tip,
    /// How many tip changes had disconnected blocks when the snapshot was taken.
    rollback_count: u64,
}

impl View {
    /// Takes a snapshot. Only the chain thread may call this, because only it knows when the
    /// database and the block index agree.
    pub(super) fn new(store: &Store, block_index: &BlockIndex) -> Arc<Self> {
        Arc::new(Self {
            snapshot: store.snapshot(),
            tip: Tip::of(block_index),
            rollback_count: block_index.rollback_count(),
        })
    }

    /// Whether the active chain has only grown since this view.
    pub(super) const fn is_prefix_of(&self, block_index: &BlockIndex) -> bool {
        self.rollback_count == block_index.rollback_count()
    }

    /// The hash of the block at `height` in this view's chain. `store` is the live database, which
    /// rejects further writes if the snapshot cannot be read.
    pub(super) fn hash_at(
        &self,
        store: &Arc<Store>,
        block_index: &BlockIndex,
        height: u32,
    ) -> Option<BlockHash> {
        if height > self.tip.height {
            None
        } else if self.is_prefix_of(block_index) {
            block_index.active_at(height)
        } else {
            // After a reorg, the block index describes another chain, so only the snapshot knows.
            let archive = Archive::new(Arc::clone(store));
            archive.ok_or_reject_writes(self.snapshot.hash_at(height)).flatten()
        }
    }
}
