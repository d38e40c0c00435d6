//! Deprecated aliases that keep the previous public names compiling.

use super::BlockTransactionsRequest;

#[doc(hidden)]
#[deprecated(note = "renamed to `MempoolCursor`")]
pub use super::MempoolCursor as Bookmark;
#[doc(hidden)]
#[deprecated(note = "renamed to `MempoolPage`")]
pub use super::MempoolPage as WaitingTransactions;

impl BlockTransactionsRequest {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `indexes`")]
    pub fn places(&self) -> &[u32] {
        self.indexes()
    }
}
