//! The node processes that a lab starts.

mod child;
pub(super) mod datadirs;
pub(super) mod launcher;
pub(super) mod supervisor;
