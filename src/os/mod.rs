//! Operating system helpers: atomic file writes, private directories and thread priorities.

pub mod files;
pub mod threads;
