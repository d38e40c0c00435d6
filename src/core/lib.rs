//! Bitcoin's formats and the consensus rules, without storage or networking.
//!
//! This crate is internal. Only the crate `quarry` has a public API.

pub mod consensus;
pub mod keys;
#[cfg(unix)]
pub mod os;
pub mod primitives;
pub mod util;
