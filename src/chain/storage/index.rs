//! [`IndexStore`]: the explorer's index, a RocksDB instance beside the chain database.
//!
//! It holds only what the chain database cannot find, or cannot read quickly. A *copied* block has
//! each of its transactions in an entry of its own. The explorer copies large blocks and those of
//! side branches, and reads all other transactions from the chain database.
//!
//! Every entry states a fact about one block and its ancestors, and names that block where the fact
//! depends on it. Entries are therefore never undone: a reader skips those of other branches. The
//! same property keeps the index valid when the chain database is reindexed or replaced. A write
//! batch has whole blocks, so a crash loses only the latest ones.
//!
//! | Key | Value |
//! |---|---|
//! | `v` | format version, chain ID |
//! | `c`, height, block hash | nothing; a batch ended here, so the block and its ancestors are indexed |
//! | `b`, reversed block hash | whether the block is copied |
//! | `p`, reversed txid | nothing; the transaction is in a block that is not copied |
//! | `p`, reversed txid, hash of a copied block | height, index in block |
//! | `t`, txid | a copied transaction, followed by the outputs that it spends, if known |
//! | `s`, outpoint, txid of the spender | input index |
//! | `a`, key hash, height, block hash | [`AddressTotals`] at the end of a batch that changed them |
//! | `h`, SHA-256 of a script | key hash |
//! | `n`, address as text | key hash |
//!
//! A reversed hash is in display order, so that it can be found by its first digits.

use std::ops::AddAssign;
use std::path::Path;

use itertools::Itertools;
use quarry_core::primitives::{
    BlockHash, ChainId, Decode, DecodeError, Encode, OutPoint, PubkeyHash, Reader, Script,
    Transaction, TxOut, Txid, sha256,
};
use rocksdb::{Env, IteratorMode, PrefixRange, ReadOptions};
use serde::{Deserialize, Serialize};

use super::codec;
use super::derived::{DerivedBatch, DerivedDb, NAME};
use super::error::StorageError;
use super::keys::{self, HASH_LEN, PUBKEY_HASH_LEN};
use super::options::index_options;

/// An index of another format version is deleted and rebuilt.
const FORMAT_VERSION: u32 = 2;

const BATCH_END: &[u8] = b"c";
const BLOCK: &[u8] = b"b";
const POSITION: &[u8] = b"p";
const TRANSACTION: &[u8] = b"t";
const SPEND: &[u8] = b"s";
const TOTALS: &[u8] = b"a";
const SCRIPT_HASH: &[u8] = b"h";
const ADDRESS_TEXT: &[u8] = b"n";

/// The value of a copied block's `b` entry. That of any other block is empty.
const COPIED: &[u8] = &[1];

/// A block of any branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockId {
    /// The block's height.
    pub height: u32,
    /// The block's hash.
    pub hash: BlockHash,
}

impl BlockId {
    fn from_key(key: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { height: u32::from_be_bytes(key.array()?), hash: BlockHash::decode(key)? })
    }
}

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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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

impl AddAssign for AddressTotals {
    fn add_assign(&mut self, other: Self) {
        self.funded_txo_count += other.funded_txo_count;
        self.funded_txo_sum += other.funded_txo_sum;
        self.spent_txo_count += other.spent_txo_count;
        self.spent_txo_sum += other.spent_txo_sum;
        self.tx_count += other.tx_count;
    }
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
        self.db.commit(batch.sorted())
    }

    /// Whether a block is copied.
    pub fn has_copy(&self, hash: &BlockHash) -> Result<bool, StorageError> {
        let key = [BLOCK, &reversed(hash.as_bytes())].concat();
        let is_copied = self.db.get(&key, |value| Ok(value.take(value.remaining())? == COPIED))?;
        Ok(is_copied == Some(true))
    }

    /// Iterates over the blocks of all branches at which a batch ended, from `max_height` down.
    pub fn batch_ends(
        &self,
        max_height: u32,
    ) -> impl Iterator<Item = Result<BlockId, StorageError>> + use<'_> {
        let options = up_to_height(BATCH_END, max_height);
        self.db.entries(options, IteratorMode::End, |key, _| BlockId::from_key(key))
    }

    /// Reads a transaction of a copied block.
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

    /// Returns a transaction's position in each copied block that contains it.
    pub fn positions(&self, txid: &Txid) -> Result<Vec<TxPosition>, StorageError> {
        let prefix = [POSITION, &reversed(txid.as_bytes())].concat();
        self.with_prefix(prefix, |key, value| {
            key.take(HASH_LEN)?;
            if key.remaining() == 0 {
                return Ok(None);
            }
            Ok(Some(TxPosition {
                block: BlockHash::decode(key)?,
                height: u32::decode(value)?,
                index: u32::decode(value)?,
            }))
        })
        .flatten_ok()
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

    /// Iterates over the stored totals of an address on all branches, from `max_height` down. Each
    /// comes with the last block that it includes.
    pub fn totals(
        &self,
        owner: &PubkeyHash,
        max_height: u32,
    ) -> impl Iterator<Item = Result<(BlockId, AddressTotals), StorageError>> + use<'_> {
        let options = up_to_height(&[TOTALS, owner.as_bytes()].concat(), max_height);
        let entries = self.db.entries(options, IteratorMode::End, |key, value| {
            key.take(PUBKEY_HASH_LEN)?;
            Ok((BlockId::from_key(key)?, value.take(value.remaining())?.to_vec()))
        });
        entries.map(|entry| {
            let (block, value) = entry?;
            Ok((block, codec::decode(NAME, TOTALS, &value)?))
        })
    }

    /// Whether any branch has an address. Unlike [`Self::totals`], this uses the Bloom filters.
    pub fn has_address(&self, owner: &PubkeyHash) -> Result<bool, StorageError> {
        Ok(self.script_owner(&script_hash(owner))?.is_some())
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

    /// Returns up to `count` IDs of indexed transactions that are displayed with `part`. A tail
    /// finds only the transactions of copied blocks.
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

/// The entries of whole blocks, which [`IndexStore::commit`] writes atomically.
#[derive(Default)]
pub struct IndexBatch {
    /// The keys and values of all entries.
    bytes: Vec<u8>,
    entries: Vec<BatchEntry>,
}

/// The offsets of an entry in [`IndexBatch::bytes`].
struct BatchEntry {
    /// The first bytes of the key, by which the entries are sorted.
    prefix: u64,
    key_start: usize,
    value_start: usize,
    end: usize,
}

impl IndexBatch {
    /// The memory that the entries take, in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len() + size_of_val(&self.entries[..])
    }

    /// Records that a block and all its ancestors are indexed.
    pub fn put_batch_end(&mut self, block: &BlockId) {
        self.put(&[BATCH_END, &keys::block(block.height, &block.hash)], &[]);
    }

    /// Makes a block findable by the start of its hash, and records whether it is copied.
    pub fn put_block(&mut self, hash: &BlockHash, is_copied: bool) {
        let value = if is_copied { COPIED } else { &[] };
        self.put(&[BLOCK, &reversed(hash.as_bytes())], value);
    }

    /// Makes a transaction of a block that is not copied findable by the start of its ID.
    pub fn put_txid(&mut self, txid: &Txid) {
        self.put(&[POSITION, &reversed(txid.as_bytes())], &[]);
    }

    /// Records that a copied block contains a transaction.
    pub fn put_position(&mut self, txid: &Txid, position: &TxPosition) {
        let key = [POSITION, &reversed(txid.as_bytes()), position.block.as_bytes()];
        let value = [position.height.to_le_bytes(), position.index.to_le_bytes()];
        self.put(&key, value.as_flattened());
    }

    /// Stores a transaction of a copied block, with the outputs that it spends.
    pub fn put_transaction(&mut self, txid: &Txid, tx: &Transaction, spent: &[TxOut]) {
        let mut value = tx.to_bytes();
        for output in spent {
            output.encode(&mut value);
        }
        self.put(&[TRANSACTION, txid.as_bytes()], &value);
    }

    /// Records a transaction as a spender of each output that its inputs name.
    pub fn put_spends(&mut self, txid: &Txid, tx: &Transaction) {
        if tx.is_coinbase() {
            return;
        }
        for (vin, input) in (0_u32..).zip(&tx.inputs) {
            let outpoint = keys::outpoint(&input.previous_output);
            self.put(&[SPEND, &outpoint, txid.as_bytes()], &vin.to_le_bytes());
        }
    }

    /// Stores the totals of an address's transactions in `block` and its ancestors.
    pub fn put_totals(&mut self, owner: &PubkeyHash, block: &BlockId, totals: &AddressTotals) {
        let key = [TOTALS, owner.as_bytes(), &keys::block(block.height, &block.hash)];
        self.put(&key, &codec::encode(totals));
    }

    /// Makes an address findable by its script hash and by the start of its text.
    pub fn put_address(&mut self, owner: &PubkeyHash, text: &str) {
        self.put(&[SCRIPT_HASH, &script_hash(owner)], owner.as_bytes());
        self.put(&[ADDRESS_TEXT, text.as_bytes()], owner.as_bytes());
    }

    fn put(&mut self, key_parts: &[&[u8]], value: &[u8]) {
        let key_start = self.bytes.len();
        for part in key_parts {
            self.bytes.extend_from_slice(part);
        }
        let prefix = self.bytes[key_start..].first_chunk().copied().map_or(0, u64::from_be_bytes);
        let value_start = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.entries.push(BatchEntry { prefix, key_start, value_start, end: self.bytes.len() });
    }

    /// Returns the entries roughly in key order, so that RocksDB finds each position in the memtable
    /// next to the previous one. Entries with the same key keep their order.
    fn sorted(mut self) -> DerivedBatch {
        self.entries.sort_unstable_by_key(|entry| (entry.prefix, entry.key_start));
        let mut batch = DerivedBatch::default();
        for BatchEntry { key_start, value_start, end, .. } in self.entries {
            batch.put(&self.bytes[key_start..value_start], &self.bytes[value_start..end]);
        }
        batch
    }
}

/// Limits an iterator to the keys that consist of `prefix` and a block of at most `max_height`.
fn up_to_height(prefix: &[u8], max_height: u32) -> ReadOptions {
    let end = [prefix, &max_height.saturating_add(1).to_be_bytes()].concat();
    let mut options = ReadOptions::default();
    options.set_iterate_range(prefix.to_vec()..end);
    options
}

fn script_hash(owner: &PubkeyHash) -> [u8; 32] {
    sha256(Script::p2pkh(owner).as_bytes())
}

fn decode_key_hash(reader: &mut Reader<'_>) -> Result<PubkeyHash, DecodeError> {
    reader.array().map(PubkeyHash::from_bytes)
}

fn reversed(hash: &[u8; 32]) -> [u8; 32] {
    let mut hash = *hash;
    hash.reverse();
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_in(dir: &Path) -> u64 {
        let files = std::fs::read_dir(dir).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
    }

    #[test]
    fn index_of_format_1_is_replaced_and_its_disk_space_freed() {
        let dir = tempfile::tempdir().unwrap();
        let identity = [&1_u32.to_be_bytes()[..], ChainId::ZERO.as_bytes()].concat();
        let old = DerivedDb::open(dir.path(), &index_options(), &identity).unwrap();
        let mut batch = DerivedBatch::default();
        batch.put(&[BATCH_END, &[0; HASH_LEN]].concat(), &[]);
        batch.put(&[TRANSACTION, &[0; HASH_LEN]].concat(), &vec![7; 1 << 20]);
        old.commit(batch).unwrap();
        drop(old);
        assert!(bytes_in(dir.path()) > 1 << 20);

        let store = IndexStore::open(Some(dir.path()), &ChainId::ZERO).unwrap();
        assert!(bytes_in(dir.path()) < 1 << 18);
        assert_eq!(store.batch_ends(u32::MAX).count(), 0);
        // The explorer logs a warning about an index that is corrupt.
        assert!(!store.is_corrupt());
    }
}
