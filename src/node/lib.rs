//! The node: its chain, mempool, miner, wallets, P2P network and servers.
//!
//! This crate is internal. Only the crate `quarry` has a public API.

pub mod chain;
pub mod events;
pub mod explorer;
pub mod http;
pub mod mempool;
pub mod miner;
pub mod network;
pub mod node;
pub mod rpc;
pub mod snapshot;
pub mod storage;
pub mod wallet;
pub mod wallet_service;
pub mod wire;

/// Whether this is a build for any of the test suites. It moves data from memory to disk far sooner
/// than a release, so that the short chains of all tests take that path.
const IS_FOR_TESTS: bool = cfg!(any(test, feature = "rule-switches"));
