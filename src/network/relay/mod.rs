//! Relay: how new blocks and transactions spread between nodes that are in sync.
//!
//! A block is announced on a gossipsub topic: whole, as a compact block, or as a header.
//! `driver::blocks` forwards an announcement once its header is valid, and then submits the block
//! to the chain. [`compact`] first rebuilds a compact block from the mempool. If that fails, or
//! only the header has come, or the parent is unknown, `sync` downloads the block.
//!
//! Transactions spread in two ways. `driver::transactions` gossips each one that the mempool
//! accepts. `mempool_sync` later fetches those that gossip has missed, unless the mempool has
//! `rejected` them. [`gossip`] has what blocks and transactions share.

pub(super) mod compact;
pub(super) mod driver;
pub(super) mod gossip;
mod mempool_sync;
mod rejected;

pub(super) use rejected::Rejection;
