//! The chain database: one RocksDB instance with typed column families. No other module uses
//! RocksDB.
//!
//! An *archived* header is an old one that the block index reads on demand, instead of loading it
//! at startup. *Signature hints* are optional data that speeds up the verification of signatures.
//!
//! Every tip update is one atomic [`Batch`], so after a crash all column families describe the same
//! tip. Keys are big-endian, so that they sort by height. The record formats are private and
//! versioned by [`SCHEMA_VERSION`].
//!
//! `store` opens and reads the database, and `batch` writes it. `keys`, `records` and `codec`
//! define the formats, and `options` configures RocksDB. `index` is the explorer's index, and
//! `table` holds a wallet's index. Both are further databases (`derived`) that can be deleted.
//!
//! Every value except the schema version ends with a CRC-32 of its column family name, key and
//! value (`checksum`), which every read verifies. Only repeated transaction lookups in a block
//! verify the txid instead.
//!
//! | Column family | Key | Value |
//! |---|---|---|
//! | `meta` | name | schema version, chain ID, chain spec, UTXO set statistics, number of archived blocks, extent of the archived side branches |
//! | `meta` | `H`, height (u32), block hash | timestamp and transaction count, for every header |
//! | `meta` | `B`, height (u32), block hash | for a side branch's header at an archived height: empty, or the summary once the header is archived too |
//! | `meta` | `A`, height (u32) | an archived block's median time past and cumulative transaction count |
//! | `headers` | block hash | [`HeaderRecord`] |
//! | `bodies` | height (u32), block hash | serialized block |
//! | `bodies` | height (u32), block hash, `h` | the block's signature hints (optional) |
//! | `undo` | height (u32), block hash | the coins that the block spent |
//! | `heights` | height (u32) | hash of the active chain's block |
//! | `coins` | txid, output index (u32) | [`Coin`](quarry_core::primitives::Coin) |
//! | `address_coins` | key hash, txid, output index | the same coin |
//! | `address_history` | key hash, height, index in block (u32 each) | txid |
//! | `transactions` | txid | block hash, index in block |

mod batch;
mod checksum;
mod codec;
mod derived;
mod descriptors;
mod error;
mod index;
mod keys;
mod location;
mod options;
mod records;
mod store;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use batch::Batch;
pub use derived::DerivedBatch;
pub use descriptors::raise_fd_limit;
pub use error::{StorageError, mentions_disk_failure};
pub use index::{AddressTotals, BlockId, HashPart, IndexBatch, IndexStore, IndexedTx, TxPosition};
pub use location::{network_path, path_by_id};
pub use options::clear_block_cache;
pub(crate) use records::{
    ArchivedSides, BlockSummary, BranchState, ListedHeader, ListedSide, SideSummary,
};
pub use records::{BodyState, HeaderRecord};
pub(crate) use store::{
    Difference, HistoryEntry, SCHEMA_VERSION, Scan, StoredBlock, UPGRADABLE_SCHEMA,
};
pub use store::{Durability, Store, destroy};
pub use table::{AnyTable, Order, Table, TableDb};
