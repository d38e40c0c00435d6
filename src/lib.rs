//! Quarry: a peer-to-peer proof-of-work payment node that uses Bitcoin's formats.
//!
//! This crate has the command line, and re-exports the public API from the internal crates that
//! `docs/dev/architecture.md` describes. A method that this documentation does not show is internal.

mod api;
pub mod cli;

pub use api::*;
