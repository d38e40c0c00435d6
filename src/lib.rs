//! Quarry: a peer-to-peer proof-of-work payment node that uses Bitcoin's formats.
//!
//! `docs/dev/architecture.md` describes the layers, and `tests/architecture.rs` enforces them.
//!
//! # Where to find things
//!
//! | Topic | Module |
//! |---|---|
//! | Transactions, blocks, amounts and their serialization | [`primitives`] |
//! | Signatures and addresses | [`keys`] |
//! | Consensus rules and chain specs, as pure functions | [`consensus`] |
//! | RocksDB column families | [`storage`] |
//! | Fork choice, reorgs and initial block download | [`chain`] |
//! | Mempool policy, RBF and fee estimation | [`mempool`] |
//! | Block templates, CPU mining and Stratum | [`miner`] |
//! | P2P messages | [`wire`] |
//! | Peer discovery, gossip and headers-first sync | [`network`] |
//! | Wallet keys, files, coin selection and signing | [`wallet`] |
//! | Sync and spending of a running node's wallets | [`wallet_service`] |
//! | The stream of chain, mempool and peer events | [`events`] |
//! | JSON-RPC server and client | [`rpc`] |
//! | Web pages, health checks and metrics | [`explorer`] |
//! | Settings, data directory, startup and shutdown | [`node`] |
//! | Commands | [`cli`] |

pub mod os;

pub mod util;

pub mod primitives;

pub mod keys;

pub mod wire;

pub mod http;

pub mod events;

pub mod consensus;

pub mod storage;

pub mod chain;

pub mod wallet;

pub mod mempool;

pub mod miner;

pub mod network;

pub mod wallet_service;

mod snapshot;

pub mod rpc;

pub mod explorer;

pub mod node;

mod lab;

pub mod cli;
