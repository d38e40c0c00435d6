//! Released items that the product does not use, and deprecated aliases for renamed ones.

use std::sync::Arc;

use super::{
    Audit, BlockAccepted, ChainHandle, ChainReader, ColumnAudit, ColumnDigest, PendingBlockResult,
    PreparedBlock, Reindexed, Revalidation, SubmitError,
};
use quarry_core::primitives::Block;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::ChainEvent`")]
pub use crate::events::ChainEvent;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::Event`")]
pub use crate::events::Event;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::EventLog`")]
pub use crate::events::EventLog;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::EventReader`")]
pub use crate::events::EventReader;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::Lagged`")]
pub use crate::events::Lagged;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::MempoolEvent`")]
pub use crate::events::MempoolEvent;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::PeerEvent`")]
pub use crate::events::PeerEvent;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::events::RemovalReason`")]
pub use crate::events::RemovalReason;

#[doc(hidden)]
#[deprecated(note = "renamed to `PendingBlockResult`")]
pub use super::PendingBlockResult as BlockAnswer;

#[doc(hidden)]
#[deprecated(note = "renamed to `ColumnDigest`")]
pub use super::ColumnDigest as RowSum;

impl Audit {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_consistent`")]
    pub fn is_sound(&self) -> bool {
        self.is_consistent()
    }
}

impl ColumnAudit {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_consistent`")]
    pub fn is_sound(&self) -> bool {
        self.is_consistent()
    }
}

impl Revalidation {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_consistent`")]
    pub fn is_sound(&self) -> bool {
        self.is_consistent()
    }
}

impl ColumnDigest {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `entries`")]
    pub const fn rows(&self) -> i64 {
        self.entries()
    }
}

impl ChainHandle {
    /// Like [`Self::submit_block_blocking`], but may skip the fsync. Use it when another block
    /// follows immediately: submitting the last block normally fsyncs all of them.
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    ///
    /// # Panics
    /// Panics if called from an async runtime.
    pub fn submit_unsynced_block_blocking(
        &self,
        block: impl Into<Arc<Block>>,
    ) -> Result<BlockAccepted, SubmitError> {
        self.submit_prepared_blocking(PreparedBlock::received(block.into()).defer_sync())
    }

    /// Queues a block without waiting for its result, so that consecutive blocks can be pipelined.
    /// `more` means that another block follows immediately; the chain may then delay the result by
    /// some milliseconds to commit more blocks in one batch.
    ///
    /// # Errors
    /// [`SubmitError::Stopped`].
    pub async fn send_block(
        &self,
        block: Arc<Block>,
        more: bool,
    ) -> Result<PendingBlockResult, SubmitError> {
        self.send_prepared(PreparedBlock::received(block), more)
            .await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `begin_shutdown`")]
    pub fn begin_end(&self) {
        self.begin_shutdown();
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `submit_unsynced_block_blocking`")]
    pub fn submit_followed_block_blocking(
        &self,
        block: impl Into<Arc<Block>>,
    ) -> Result<BlockAccepted, SubmitError> {
        self.submit_unsynced_block_blocking(block)
    }
}

impl ChainReader {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `tip_change_count`")]
    pub fn moves(&self) -> u64 {
        self.tip_change_count()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `rollback_count`")]
    pub fn retreats(&self) -> u64 {
        self.rollback_count()
    }
}

impl PreparedBlock {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `defer_sync`")]
    #[must_use]
    pub fn followed(self) -> Self {
        self.defer_sync()
    }
}

impl Reindexed {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `source_was_empty`")]
    pub fn has_nothing(&self) -> bool {
        self.source_was_empty()
    }
}
