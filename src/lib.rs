//! Quarry: a peer-to-peer proof-of-work payment node in Bitcoin's own formats.
//!
//! The layers, lowest first; a module imports only from those above its line (`tests/architecture.rs` holds the table).
//!
//! | layer | module | what it is |
//! |---|---|---|
//! | system | [`os`] | files that are written whole or not at all, threads that yield to others |
//! | vocabulary | [`primitives`] | hashes, amounts, transactions, blocks, targets, coins, and their bytes |
//! | | [`keys`] | secret and public keys, signature hashes, addresses |
//! | | [`wire`] | what peers send each other, as protobuf, with limits |
//! | | [`http`] | HTTP connections under limits, for RPC and explorer |
//! | rules | [`consensus`] | chain specs and every rule, as pure functions |
//! | state | [`storage`] | the database: typed columns, one batch type |
//! | | [`chain`] | the engine and single writer: block tree, fork choice, reorgs, events |
//! | | [`wallet`] | keys from a phrase, the encrypted file, payments |
//! | | [`mempool`] | transactions that wait for a block |
//! | | [`miner`] | templates and the nonce search |
//! | edges | [`network`] | peers, gossip, sync over libp2p |
//! | | [`rpc`] | JSON-RPC with Bitcoin Core's methods, and a client |
//! | | [`explorer`] | read-only web pages, health, metrics, live events |
//! | whole | [`node`] | settings, folders, ports, start and stop of everything |
//! | | [`cli`] | the commands; the only code that prints |
//!
//! # Where do I find…
//! - a consensus rule? [`consensus`]: `header`, `transaction` and `block`, one `check_…` function a rule.
//! - which chain wins? [`chain`]: `tree` chooses, `activation` goes over to it, `transition` makes the batch.
//! - what is on the disk? [`storage`]: the table of columns in its head.
//! - whether a transaction may wait for a block? [`mempool`]: `admission`, and `policy` for the limits.
//! - what goes into a block, and the search for its nonce? [`miner`]: `template` and `search`.
//! - what becomes of a gossiped block or transaction? `network::service::gossip`; large blocks go on to `network::compact`.
//! - how a node catches up? [`network::sync`] decides, `network::service::sync` does it.
//! - what peers ask and answer? [`wire`] has the messages, `network::service` the handlers: `requests` asks, `serving` answers.
//! - whom a node connects to? `network::peers`: `dialer`, `addresses`, `eviction`.
//! - what a peer can cost us? [`network`]: `limits`, `quota`, `answer_room`, `peers::score`.
//! - how a payment is made? [`wallet`]: `select` chooses coins, `payment` builds and signs.
//! - a method of the RPC? `rpc::methods`, one file a category. A page? `explorer::pages`.
//! - a command? `cli::commands`, one file each; `cli::access` leads to the chain, through the node's RPC or on the database.
//! - a setting? [`node`]: `settings` and `config`; its flag is in `cli::args`.
//! - the order in which a node starts and stops? [`node`]: `start` and `running`.
//! - everything that happens, in one stream? [`chain::EventLog`].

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

pub mod rpc;

pub mod explorer;

pub mod node;

mod lab;

pub mod cli;
