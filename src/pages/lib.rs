//! The dashboard and the student's page, with their languages. The lab serves them, and the playground
//! shows the dashboard without a server.
//!
//! This crate is internal. Only the crate `quarry` has a public API.

pub mod assets;
mod language;
pub mod saved_run;

pub use language::{Language, Languages};
