//! Operating system helpers: atomic file writes, private directories and thread priorities.

mod compat;
pub mod files;
pub mod threads;
