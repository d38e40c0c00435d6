//! Deprecated aliases for renamed public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `HistoryEntry`")]
pub use super::HistoryEntry as HistoryRow;

#[doc(hidden)]
#[deprecated(note = "renamed to `mentions_disk_failure`")]
pub use super::mentions_disk_failure as tells_of_disk;
