//! Chains, nodes and clients for the benchmarks.

pub mod chain;
pub mod datadir;
pub mod http;
pub mod node;
