//! The node processes that a lab starts.

pub(super) mod child;
pub(super) mod datadirs;
pub(super) mod launcher;
pub(super) mod supervisor;
