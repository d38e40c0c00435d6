//! Deprecated aliases that keep the previous public names compiling.

#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_MEMPOOL_PAGE_BYTES`")]
pub use super::MAX_MEMPOOL_PAGE_BYTES as MAX_WAITING_BYTES;
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_MEMPOOL_PAGE_TRANSACTIONS`")]
pub use super::MAX_MEMPOOL_PAGE_TRANSACTIONS as MAX_WAITING;
