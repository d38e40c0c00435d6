//! Conversion between P2P protobuf messages and Quarry's types, with hard size limits. This is the
//! only module that uses `prost`.
//!
//! Decoders check lengths and counts before allocating, use at most a small multiple of the input
//! size in memory, and never panic. Decoded blocks and transactions are well formed but still need
//! consensus validation.
//!
//! The schema is `proto/quarry.proto`, and the size limits are in [`limits`]. Request-response
//! messages are in `messages`, `block_range`, `hinted_blocks`, `block_transactions`, `mempool` and
//! `addresses`. Gossipsub messages are in `gossip`.

pub mod limits;

mod addresses;
mod block_range;
mod block_transactions;
mod error;
mod fields;
mod gossip;
mod hinted_blocks;
mod mempool;
mod messages;
mod proto;
#[cfg(test)]
mod tests;

pub use block_range::BlockRange;
pub use block_transactions::BlockTransactionsRequest;
pub(crate) use error::WireError;
pub use gossip::{BlockGossip, CompactBlock, decode_transaction_batch, encode_transaction_batch};
pub use hinted_blocks::{HintedBlock, HintedBlocks};
pub(crate) use mempool::{EMPTY_MEMPOOL_DIGEST, MempoolCursor, MempoolFilter};
pub use mempool::{MempoolPage, MempoolRequest};
pub use messages::{HeadersRequest, Protocol, Request, Response, Status};
pub use proto::PeerAddress;
