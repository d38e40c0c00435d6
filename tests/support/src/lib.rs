//! What Quarry's test suites and benchmarks share.

#![allow(clippy::new_without_default, reason = "fixtures create directories")]

pub mod harness;
pub mod namespace;

#[cfg(feature = "node")]
pub mod bench;
#[cfg(feature = "node")]
pub mod block;
#[cfg(feature = "node")]
pub mod cli;
#[cfg(feature = "node")]
pub mod kept_alive;
#[cfg(feature = "node")]
pub mod node;
#[cfg(feature = "node")]
pub mod rng;
#[cfg(feature = "node")]
pub mod shaped_network;
