//! Runs, shows and controls a network of many nodes: processes that the lab starts, running nodes
//! that it attaches to, or a simulation.
//!
//! It returns data and errors, which the command line prints. `docs/dev/architecture.md` describes
//! the modules.

#![warn(unreachable_pub)]

pub mod class;
pub mod dashboard;
pub mod directory;
pub mod experiment;
pub mod nodes;
pub mod session;
#[cfg(test)]
mod tests;

pub use directory::{ERROR_PREFIX, Lab};
pub use quarry_sim::model::config::NODES;
