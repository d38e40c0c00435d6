//! Deprecated aliases for renamed and moved public items.

use crate::primitives::{BlockHash, BlockHeader};

#[doc(hidden)]
#[deprecated(note = "renamed to `ChainSnapshot`")]
pub use super::ChainSnapshot as Facts;

#[doc(hidden)]
#[deprecated(note = "renamed to `CandidateTips`")]
pub use super::CandidateTips as Ends;

#[doc(hidden)]
#[deprecated(note = "renamed to `HeadersPresync`")]
pub use super::HeadersPresync as Weighing;

#[doc(hidden)]
#[deprecated(note = "renamed to `PresyncOutcome`")]
pub use super::PresyncOutcome as Weighed;

#[doc(hidden)]
#[deprecated(note = "renamed to `PresyncError`")]
pub use super::PresyncError as WeighingError;

#[doc(hidden)]
#[deprecated(note = "renamed to `check_headers_work`")]
pub use super::check_headers_work as weigh;

#[doc(hidden)]
#[deprecated(note = "renamed to `min_relay_height`")]
pub use super::min_relay_height as oldest_news;

#[doc(hidden)]
#[deprecated(note = "renamed to `BlockValidationResult`")]
pub use super::BlockValidationResult as BlockVerdict;

#[doc(hidden)]
#[deprecated(note = "renamed to `HeadersValidationResult`")]
pub use super::HeadersValidationResult as HeadersVerdict;

#[doc(hidden)]
#[deprecated(note = "renamed to `SyncMisbehavior`")]
pub use super::SyncMisbehavior as SyncFault;

impl super::CandidateTips {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_unavailable`")]
    pub fn is_stuck(&self, first_missing: impl FnOnce() -> Option<BlockHash>) -> bool {
        self.is_unavailable(first_missing)
    }
}

impl super::Sync {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `candidate_tips`")]
    pub fn ends(&self) -> super::CandidateTips {
        self.candidate_tips()
    }
}

impl super::SyncState {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_initial_block_download`")]
    pub const fn is_catching_up(&self) -> bool {
        self.is_initial_block_download()
    }
}

impl super::HeadersPresync {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MAX_BYTES`")]
    pub const MOST_BYTES: usize = Self::MAX_BYTES;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `process`")]
    pub fn take(
        &mut self,
        headers: &[BlockHeader],
        now: u64,
    ) -> Result<Vec<BlockHeader>, super::PresyncError> {
        self.process(headers, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_redownload_starting`")]
    pub fn is_turning(&self) -> bool {
        self.is_redownload_starting()
    }
}
