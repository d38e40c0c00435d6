//! [`IndexStore`]: the explorer's index, a RocksDB instance beside the chain database.
//!
//! Every entry states a fact about one block and its ancestors, and names that block where the fact
//! depends on it. Entries are therefore never undone: a reader skips those of other branches. The
//! same property keeps the index valid when the chain database is reindexed or replaced. Each block
//! is one write batch, so a crash loses only the latest blocks.
//!
//! | Key | Value |
//! |---|---|
//! | `v` | format version, chain ID |
//! | `b`, reversed block hash | nothing; the block's transactions are indexed |
//! | `c`, block hash | nothing; the histories of the block and all its ancestors are indexed too |
//! | `t`, txid | the transaction, followed by the outputs that it spends, if known |
//! | `p`, reversed txid, block hash | height, index in block |
//! | `s`, outpoint, txid of the spender | input index |
//! | `a`, key hash, height, index in block, block hash | txid, [`AddressTotals`] up to that txid |
//! | `h`, SHA-256 of a script | key hash |
//! | `n`, address as text | key hash |
//!
//! A reversed hash is in display order, so that it can be found by its first digits.

use std::path::Path;

use quarry_core::primitives::{
    BlockHash, ChainId, Decode, DecodeError, Encode, OutPoint, PubkeyHash, Reader, Script,
    Transaction, TxOut, Txid, sha256,
};
use rocksdb::{Env, IteratorMode, PrefixRange, ReadOptions};
use serde::Serialize;

use super::derived::{DerivedBatch, DerivedDb};
use super::error::StorageError;
use super::keys::{self, HASH_LEN, PUBKEY_HASH_LEN};
use super::options::index_options;

/// An index of another format version is deleted and rebuilt.
const FORMAT_VERSION: u32 = 1;

const BLOCK: &[u8] = b"b";
const CONNECTED: &[u8] = b"c";
const TRANSACTION: &[u8] = b"t";
const POSITION: &[u8] = b"p";
const SPEND: &[u8] = b"s";
const HISTORY: &[u8] = b"a";
const SCRIPT_HASH: &[u8] = b"h";
const ADDRESS_TEXT: &[u8] = b"n";

/// The position of a transaction in a block of any branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxPosition {
    /// The block that contains the transaction.
    pub block: BlockHash,
    /// The height of that block.
    pub height: u32,
    /// The index in that block, which is 0 for the coinbase.
    pub index: u32,
}

/// Sums over an address's transactions. Values are in satoshis, and exceed `MAX_MONEY` if the same
/// coins pass through the address often enough. The field names are those of the Esplora API.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct AddressTotals {
    /// The number of outputs that pay the address.
    pub funded_txo_count: u64,
    /// Their value in satoshis.
    pub funded_txo_sum: u128,
    /// The number of the address's outputs that are spent.
    pub spent_txo_count: u64,
    /// Their value in satoshis.
    pub spent_txo_sum: u128,
    /// The number of transactions that pay or spend from the address.
    pub tx_count: u64,
}

/// One transaction in an address's history.
#[derive(Debug, Clone, Copy)]
pub struct AddressEntry {
    /// The transaction's ID.
    pub txid: Txid,
    /// The transaction's block, and its index in that block.
    pub position: TxPosition,
    /// The totals of the branch up to and including this transaction.
    pub totals: AddressTotals,
}

/// A transaction of an indexed block.
#[derive(Debug, Clone)]
pub struct IndexedTx {
    /// The transaction itself.
    pub tx: Transaction,
    /// The output that each input spends. Empty for a coinbase, and for a transaction that was
    /// indexed only on a side branch, where blocks have no undo data.
    pub spent: Vec<TxOut>,
}

/// The first or the last bytes of a hash, in display order.
#[derive(Debug, Clone)]
pub enum HashPart {
    /// The bytes with which the hash starts.
    Head(Vec<u8>),
    /// The bytes with which the hash ends.
    Tail(Vec<u8>),
}

impl HashPart {
    /// Whether a txid has these bytes. This is much cheaper than formatting the txid.
    pub fn is_in(&self, txid: &Txid) -> bool {
        // A txid is displayed in reverse byte order.
        let bytes = txid.as_bytes();
        match self {
            Self::Head(head) => bytes.iter().rev().take(head.len()).eq(head),
            Self::Tail(tail) => bytes.iter().take(tail.len()).rev().eq(tail),
        }
    }
}

/// The explorer's index.
pub struct IndexStore {
    db: DerivedDb,
}

impl IndexStore {
    /// Opens or creates the index in `dir`, or in memory. An index that is unreadable, has another
    /// format or belongs to another network is replaced by an empty one.
    pub fn open(dir: Option<&Path>, id: &ChainId) -> Result<Self, StorageError> {
        match (Self::open_as_is(dir, id), dir) {
            (Err(StorageError::Database(_) | StorageError::Damaged { .. }), Some(dir)) => {
                Self::delete(dir)?;
                Self::open_as_is(Some(dir), id)
            }
            (result, _) => result,
        }
    }

    fn open_as_is(dir: Option<&Path>, id: &ChainId) -> Result<Self, StorageError> {
        let mut options = index_options();
        // The `rocksdb` crate creates the directory on disk even for a database in memory, so pass
        // a directory that exists.
        let temp_dir = std::env::temp_dir();
        let path = dir.unwrap_or(temp_dir.as_path());
        if dir.is_none() {
            options.set_env(&Env::mem_env()?);
        }
        let identity = [&FORMAT_VERSION.to_be_bytes()[..], id.as_bytes()].concat();
        DerivedDb::open(path, &options, &identity).map(|db| Self { db })
    }

    /// Deletes the closed index in `dir`.
    pub fn delete(dir: &Path) -> Result<(), StorageError> {
        match std::fs::remove_dir_all(dir) {
            Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
                Err(StorageError::io(dir, &source))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Whether a read or write has found corruption. The index must then be deleted and rebuilt.
    pub fn is_corrupt(&self) -> bool {
        self.db.is_corrupt()
    }

    /// Writes a batch atomically. It is not fsynced, because the chain can supply it again.
    pub fn commit(&self, batch: IndexBatch) -> Result<(), StorageError> {
        self.db.commit(batch.inner)
    }

    /// Whether the transactions of a block are indexed.
    pub fn has_block(&self, hash: &BlockHash) -> Result<bool, StorageError> {
        let key = [BLOCK, &reversed(hash.as_bytes())].concat();
        Ok(self.db.get(&key, |_| Ok(()))?.is_some())
    }

    /// Whether a block and all its ancestors are fully indexed.
    pub fn has_chain(&self, hash: &BlockHash) -> Result<bool, StorageError> {
        let key = [CONNECTED, hash.as_bytes()].concat();
        Ok(self.db.get(&key, |_| Ok(()))?.is_some())
    }

    /// Reads a transaction of any indexed block.
    pub fn transaction(&self, txid: &Txid) -> Result<Option<IndexedTx>, StorageError> {
        self.db.get(&[TRANSACTION, txid.as_bytes()].concat(), |reader| {
            let tx = Transaction::decode(reader)?;
            let mut spent = Vec::new();
            while reader.remaining() > 0 {
                spent.push(TxOut::decode(reader)?);
            }
            Ok(IndexedTx { tx, spent })
        })
    }

    /// Returns a transaction's position in each block that contains it.
    pub fn positions(&self, txid: &Txid) -> Result<Vec<TxPosition>, StorageError> {
        let prefix = [POSITION, &reversed(txid.as_bytes())].concat();
        self.with_prefix(prefix, |key, value| {
            key.take(HASH_LEN)?;
            Ok(TxPosition {
                block: BlockHash::decode(key)?,
                height: u32::decode(value)?,
                index: u32::decode(value)?,
            })
        })
        .collect()
    }

    /// Returns the transactions of all branches that spend an output, each with its input index.
    pub fn spenders(&self, outpoint: &OutPoint) -> Result<Vec<(Txid, u32)>, StorageError> {
        let outpoint = keys::outpoint(outpoint);
        self.with_prefix([SPEND, &outpoint].concat(), |key, value| {
            key.take(outpoint.len())?;
            Ok((Txid::decode(key)?, u32::decode(value)?))
        })
        .collect()
    }

    /// Iterates over an address's transactions on all branches, newest first, from the last one
    /// below the position `before`, which is `(height, index in block)`.
    pub fn history(
        &self,
        owner: &PubkeyHash,
        before: (u32, u32),
    ) -> impl Iterator<Item = Result<AddressEntry, StorageError>> + use<'_> {
        let bound =
            |height, index| [HISTORY, &keys::address_history(owner, height, index)].concat();
        let (height, index) = before;
        let mut options = ReadOptions::default();
        options.set_iterate_range(bound(0, 0)..bound(height, index));
        self.db.entries(options, IteratorMode::End, |key, value| {
            key.take(PUBKEY_HASH_LEN)?;
            let position = TxPosition {
                height: u32::from_be_bytes(key.array()?),
                index: u32::from_be_bytes(key.array()?),
                block: BlockHash::decode(key)?,
            };
            let txid = Txid::decode(value)?;
            let totals = AddressTotals {
                funded_txo_count: u64::decode(value)?,
                funded_txo_sum: u128::from_le_bytes(value.array()?),
                spent_txo_count: u64::decode(value)?,
                spent_txo_sum: u128::from_le_bytes(value.array()?),
                tx_count: u64::decode(value)?,
            };
            Ok(AddressEntry { txid, position, totals })
        })
    }

    /// Returns the key hash of the P2PKH script that has the given SHA-256.
    pub fn script_owner(&self, hash: &[u8; 32]) -> Result<Option<PubkeyHash>, StorageError> {
        self.db.get(&[SCRIPT_HASH, hash].concat(), decode_key_hash)
    }

    /// Iterates over the addresses whose text starts with `prefix`, in order.
    pub fn addresses(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = Result<PubkeyHash, StorageError>> + use<'_> {
        let prefix = [ADDRESS_TEXT, prefix.as_bytes()].concat();
        self.with_prefix(prefix, |_, value| decode_key_hash(value))
    }

    /// Returns up to `count` hashes of indexed blocks that are displayed with `head` at the start.
    pub fn hashes_starting_with(
        &self,
        head: &[u8],
        count: usize,
    ) -> Result<Vec<BlockHash>, StorageError> {
        self.with_prefix([BLOCK, head].concat(), |key, _| {
            Ok(BlockHash::from_bytes(reversed(&key.array()?)))
        })
        .take(count)
        .collect()
    }

    /// Returns up to `count` IDs of indexed transactions that are displayed with `part`.
    pub fn txids_with(&self, part: &HashPart, count: usize) -> Result<Vec<Txid>, StorageError> {
        let prefix = match part {
            HashPart::Head(head) => [POSITION, head].concat(),
            HashPart::Tail(tail) => TRANSACTION.iter().chain(tail.iter().rev()).copied().collect(),
        };
        self.with_prefix(prefix, |key, _| {
            let bytes = key.array()?;
            Ok(Txid::from_bytes(match part {
                HashPart::Head(_) => reversed(&bytes),
                HashPart::Tail(_) => bytes,
            }))
        })
        .take(count)
        .collect()
    }

    /// Iterates over the entries under a prefix. `parse` gets the key, without its first byte, and
    /// the value.
    fn with_prefix<T, F>(
        &self,
        prefix: Vec<u8>,
        parse: F,
    ) -> impl Iterator<Item = Result<T, StorageError>> + use<'_, T, F>
    where
        F: Fn(&mut Reader<'_>, &mut Reader<'_>) -> Result<T, DecodeError>,
    {
        let mut options = ReadOptions::default();
        options.set_iterate_range(PrefixRange(prefix));
        self.db.entries(options, IteratorMode::Start, parse)
    }

    /// Replaces a stored transaction with garbage, for corruption tests.
    #[doc(hidden)]
    pub fn corrupt_transaction(&self, txid: &Txid) {
        let key = [TRANSACTION, txid.as_bytes()].concat();
        self.db.put_raw(&key, b"garbage");
    }
}

/// The entries of one block, which [`IndexStore::commit`] writes atomically.
#[derive(Default)]
pub struct IndexBatch {
    inner: DerivedBatch,
}

impl IndexBatch {
    /// Records that the transactions of a block are indexed.
    pub fn put_block(&mut self, hash: &BlockHash) {
        self.inner.put(&[BLOCK, &reversed(hash.as_bytes())].concat(), &[]);
    }

    /// Records that a block and all its ancestors are fully indexed.
    pub fn put_chain(&mut self, hash: &BlockHash) {
        self.inner.put(&[CONNECTED, hash.as_bytes()].concat(), &[]);
    }

    /// Stores a transaction with the outputs that it spends, and records it as their spender.
    pub fn put_transaction(&mut self, txid: &Txid, tx: &Transaction, spent: &[TxOut]) {
        let mut value = tx.to_bytes();
        for output in spent {
            output.encode(&mut value);
        }
        self.inner.put(&[TRANSACTION, txid.as_bytes()].concat(), &value);
        if tx.is_coinbase() {
            return;
        }
        for (vin, input) in (0_u32..).zip(&tx.inputs) {
            let outpoint = keys::outpoint(&input.previous_output);
            let key = [SPEND, &outpoint, txid.as_bytes()].concat();
            self.inner.put(&key, &vin.to_le_bytes());
        }
    }

    /// Records that a block contains a transaction.
    pub fn put_position(&mut self, txid: &Txid, position: &TxPosition) {
        let key = [POSITION, &reversed(txid.as_bytes()), position.block.as_bytes()].concat();
        let value = [position.height.to_le_bytes(), position.index.to_le_bytes()];
        self.inner.put(&key, value.as_flattened());
    }

    /// Adds a transaction to an address's history.
    pub fn put_history(&mut self, owner: &PubkeyHash, entry: &AddressEntry) {
        let TxPosition { block, height, index } = entry.position;
        let history_key = keys::address_history(owner, height, index);
        let key = [HISTORY, &history_key, block.as_bytes()].concat();
        let totals = &entry.totals;
        let value = [
            &entry.txid.as_bytes()[..],
            &totals.funded_txo_count.to_le_bytes(),
            &totals.funded_txo_sum.to_le_bytes(),
            &totals.spent_txo_count.to_le_bytes(),
            &totals.spent_txo_sum.to_le_bytes(),
            &totals.tx_count.to_le_bytes(),
        ];
        self.inner.put(&key, &value.concat());
    }

    /// Makes an address findable by its script hash and by the start of its text.
    pub fn put_address(&mut self, owner: &PubkeyHash, text: &str) {
        let script_hash = sha256(Script::p2pkh(owner).as_bytes());
        self.inner.put(&[SCRIPT_HASH, &script_hash].concat(), owner.as_bytes());
        self.inner.put(&[ADDRESS_TEXT, text.as_bytes()].concat(), owner.as_bytes());
    }
}

fn decode_key_hash(reader: &mut Reader<'_>) -> Result<PubkeyHash, DecodeError> {
    reader.array().map(PubkeyHash::from_bytes)
}

fn reversed(hash: &[u8; 32]) -> [u8; 32] {
    let mut hash = *hash;
    hash.reverse();
    hash
}
