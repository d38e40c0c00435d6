//! Owns the chain: fork choice, block connection and disconnection, initial block download (IBD),
//! and the database with the UTXO set. This is the only crate that uses RocksDB.
//!
//! [`open`] spawns the OS thread `chain`, the only writer of the block index and the database,
//! which runs until [`ChainHandle::stop`]. Other components submit headers and blocks through a
//! [`ChainHandle`], query through a [`ChainReader`], and subscribe to [`crate::events`].
//!
//! | Module | Purpose |
//! |---|---|
//! | `block_index` | all known headers and fork choice |
//! | `archive` | the old headers of the active chain, on disk |
//! | `state` | state shared by the engine and its readers |
//! | `engine` | header and block acceptance |
//! | `activation` | moving the tip to the best chain; fsync policy |
//! | `connect` | building a write batch of block disconnects and connects |
//! | `ibd`, `coin_cache` | batched block connection and the UTXO cache during IBD |
//! | `script_pool`, `script_queue`, `signature_cache` | parallel script verification and its cache |
//! | `hints` | signature verification hints received with a block |
//! | `prepared` | decoding and context-free checks off the chain thread |
//! | `proposal` | BIP23 block proposals |
//! | `writer`, `handle` | the chain thread and its commands |
//! | `reader`, `view` | concurrent queries, and their consistency |
//! | `clock` | the time source |
//! | `verify` | detection of database corruption |
//! | `reindex` | rebuilding the database from stored blocks |
//! | [`storage`] | the database, and the smaller ones of the explorer and the wallets |
//! | [`events`] | the log through which all crates follow the chain, the mempool and the peers |

#![warn(unreachable_pub)]

pub mod events;
pub mod storage;

mod activation;
mod archive;
mod block_index;
mod clock;
mod coin_cache;
mod connect;
mod engine;
mod error;
mod handle;
mod hints;
mod ibd;
mod prepared;
mod proposal;
mod reader;
mod reindex;
mod script_pool;
mod script_queue;
mod signature_cache;
mod state;
mod verify;
mod view;
mod writer;

#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use block_index::{BlockIndex, ChainTip, HeaderInfo, TipStatus};
pub use clock::{Clock, SettableClock, system_clock};
pub use engine::BlockAccepted;
pub use error::{ChainError, SubmitError};
pub use handle::{ChainHandle, PendingBlockResult};
pub use hints::HintSource;
pub use prepared::PreparedBlock;
pub use proposal::ProposalError;
pub use reader::{BlockTime, ChainReader};
pub use reindex::{Outcome, Progress, ReindexError, Reindexed, reindex};
pub use signature_cache::SignatureCache;
pub use verify::{Audit, Revalidation, inspect, stored_spec};
pub use view::Tip;
pub use writer::{ChainOptions, ChainWriter, open};

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
