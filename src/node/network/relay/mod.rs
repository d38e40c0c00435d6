//! Relay: how new blocks and transactions spread between nodes that are in sync.
//!
//! A block is announced on a gossipsub topic: whole, as a compact block, or as a header.
//! `driver::blocks` forwards an announcement once its header is valid, and then submits the block
//! to the chain. [`compact`] first rebuilds a compact block from the mempool. If that fails, or
//! only the header has come, or the parent is unknown, `sync` downloads the block.
//!
//! `driver::transactions` sends transactions in batches, and forwards only those that the mempool
//! accepts. `mempool_sync` fetches those that gossip has missed, except the `rejected` ones.
//! [`gossip`] has what blocks and transactions share.

pub(super) mod compact;
pub(super) mod driver;
pub(super) mod gossip;
mod mempool_sync;
mod rejected;

pub(super) use rejected::Rejection;
