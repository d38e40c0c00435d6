//! [`Store`]: opening the database, checking its identity, committing batches and typed reads.

mod active_blocks;
mod addresses;
mod archive;
mod checkpoint;
mod repair;
mod snapshot;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

pub(crate) use active_blocks::StoredBlock;
pub(crate) use addresses::HistoryEntry;
use quarry_core::os::files::needs_sync;
use quarry_core::primitives::{
    Block, BlockHash, BlockUndo, ChainId, Coin, CoinStats, Decode, OutPoint, PubkeyHash, RawBlock,
    Transaction, Txid,
};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
pub(crate) use repair::{Difference, Scan};
use rocksdb::{
    BottommostLevelCompaction, ColumnFamily, CompactOptions, DB, FlushOptions, IterateBounds,
    IteratorMode, PrefixRange, ReadOptions, WriteBatch, WriteOptions, properties,
};

use super::batch::Batch;
use super::checksum;
use super::codec;
use super::error::StorageError;
use super::keys::{self, column, meta};
use super::options::{WriteBuffers, column_descriptors, database_options, shared_cache};
use super::records::{HeaderRecord, TransactionRecord, decode_header, decode_stats};

/// Version of the database schema described in the [`storage`](crate::storage) documentation.
pub(crate) const SCHEMA_VERSION: u32 = 5;
/// The earliest version that [`Store::open`] upgrades. Its entries have the same formats.
pub(crate) const UPGRADABLE_SCHEMA: u32 = 3;

/// A column family with more SST files than this, and less data than [`COMPACT_BELOW_BYTES`], is
/// compacted when the database is opened.
const MAX_SMALL_FILES: usize = 8;
/// Compaction rewrites the whole column family. Below this size the delay is negligible.
const COMPACT_BELOW_BYTES: usize = 16 << 20;

/// The durability guarantee of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The write-ahead log is fsynced, so the commit survives a power failure.
    Synced,
    /// The write is handed to the operating system, so it survives a process crash.
    Buffered,
}

/// Deletes the database in `path`. Fails with [`StorageError::InUse`] if any process has it open.
pub fn destroy(path: &Path) -> Result<(), StorageError> {
    DB::destroy(&database_options(), path).map_err(|error| StorageError::from_open(error, path))
}

/// A key and its value.
type Entry = (Box<[u8]>, Vec<u8>);

/// The database of one network.
pub struct Store {
    db: Arc<DB>,
    /// Set by [`Store::snapshot`].
    snapshot: Option<Arc<snapshot::OwnedSnapshot>>,
    path: PathBuf,
    /// `None` for a database that is opened for inspection or repair.
    write_buffers: Option<WriteBuffers>,
    /// The error that was passed to [`Store::refuse_writes`].
    read_failure: OnceLock<String>,
    /// False for the database of an ephemeral node, whose write-ahead log is never fsynced.
    needs_sync: bool,
    /// The block in which a transaction was last looked up, because indexers read a block's
    /// transactions one after another. Its content is kept from the second lookup on, since that
    /// would slow down random ones. The hash determines the content, so it never becomes stale.
    last_body: Mutex<Option<(BlockHash, Option<RawBlock>)>>,
}

impl Store {
    /// Opens the database in `path`, or creates one for the chain `id` with the chain spec `spec`
    /// (TOML).
    ///
    /// # Errors
    /// [`StorageError::InUse`], a newer, older or missing schema version, another network, or an
    /// I/O error.
    pub fn open(path: &Path, id: &ChainId, spec: &str) -> Result<Self, StorageError> {
        std::fs::create_dir_all(path).map_err(|source| StorageError::io(path, &source))?;
        let mut options = database_options();
        let write_buffers = Some(WriteBuffers::install(&mut options));
        let columns = column_descriptors();
        let db = DB::open_cf_descriptors(&options, path, columns)
            .map_err(|error| StorageError::from_open(error, path))?;
        let store = Self { write_buffers, needs_sync: needs_sync(path), ..Self::from_db(db, path) };
        store.resize_buffers();
        store.check_identity(id, spec)?;
        store.compact_small_files()?;
        Ok(store)
    }

    /// Rejects a database of another schema or network. Writes the identity records into a new
    /// database, and upgrades one of an earlier schema.
    fn check_identity(&self, id: &ChainId, spec: &str) -> Result<(), StorageError> {
        let path = || self.path.clone();
        let Some(version) = self.get(column::META, meta::SCHEMA)? else {
            // Do not adopt a non-empty database: if it were labelled with the wrong network, its
            // blocks could no longer be reindexed.
            if !self.is_blank()? {
                let reason = "blocks are stored, but the schema version is missing".to_owned();
                return Err(StorageError::corrupt(column::META, meta::SCHEMA, reason));
            }
            let mut batch = self.batch();
            batch.put(column::META, meta::SCHEMA, &SCHEMA_VERSION.to_be_bytes());
            batch.put(column::META, meta::CHAIN_ID, id.as_bytes());
            batch.put(column::META, meta::SPEC, spec.as_bytes());
            return self.commit(batch, Durability::Synced);
        };
        let found = <[u8; 4]>::try_from(&version[..])
            .map(u32::from_be_bytes)
            .map_err(|_| StorageError::corrupt(column::META, meta::SCHEMA, "not 4 bytes".into()))?;
        let known = SCHEMA_VERSION;
        if found > known {
            return Err(StorageError::NewerSchema { path: path(), found, known });
        }
        if found < UPGRADABLE_SCHEMA {
            let reason = format!("no release has written schema version {found}");
            return Err(StorageError::corrupt(column::META, meta::SCHEMA, reason));
        }
        if self.get(column::META, meta::CHAIN_ID)?.as_deref() != Some(&id.as_bytes()[..]) {
            let stored = self.get(column::META, meta::SPEC)?.unwrap_or_default();
            return Err(StorageError::OtherNetwork {
                path: path(),
                stored_spec: String::from_utf8_lossy(&stored).into_owned(),
            });
        }
        if found < known {
            self.upgrade(found)?;
        }
        Ok(())
    }

    /// Compacts column families that consist of many small SST files.
    ///
    /// Every process that writes leaves one file per column family, and RocksDB moves
    /// non-overlapping files without merging them. A thousand offline commands would otherwise
    /// leave thousands of open files.
    fn compact_small_files(&self) -> Result<(), StorageError> {
        let mut columns: HashMap<String, (usize, usize)> = HashMap::new();
        for file in self.db.live_files()? {
            let (count, bytes) = columns.entry(file.column_family_name).or_default();
            *count += 1;
            *bytes += file.size;
        }
        for name in column::ALL {
            if let Some((count, bytes)) = columns.get(name)
                && *count > MAX_SMALL_FILES
                && *bytes < COMPACT_BELOW_BYTES
            {
                self.compact(name);
            }
        }
        Ok(())
    }

    /// Rewrites all files of a column family.
    fn compact(&self, name: &'static str) {
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let all = None::<&[u8]>;
        self.db.compact_range_cf_opt(self.column(name), all, all, &options);
    }

    fn resize_buffers(&self) {
        if let Some(write_buffers) = &self.write_buffers {
            write_buffers.resize(self.sequence());
        }
    }

    /// Makes every later commit fail, after a read error that its caller cannot pass on.
    pub(crate) fn refuse_writes(&self, error: &StorageError) {
        if self.read_failure.set(error.to_string()).is_ok() {
            log::error!(%error, "cannot read an old header; stop the node and run `quarry doctor`");
        }
    }

    /// Fails after [`Store::refuse_writes`].
    pub(crate) fn check_readable(&self) -> Result<(), StorageError> {
        self.read_failure.get().map_or(Ok(()), |reason| {
            Err(StorageError::Damaged {
                column: column::HEADERS,
                key: "archive".to_owned(),
                reason: reason.clone(),
            })
        })
    }

    fn column(&self, name: &'static str) -> &ColumnFamily {
        column::handle(&self.db, name)
    }

    fn get(&self, column: &'static str, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.db
            .get_cf_opt(self.column(column), key, &self.read_options())?
            .map(|entry| checksum::verify_owned(column, key, entry))
            .transpose()
    }

    /// An empty batch.
    pub fn batch(&self) -> Batch<'_> {
        Batch::new(&self.db, WriteBatch::default())
    }

    /// An empty batch that can hold `bytes` without growing.
    pub(crate) fn batch_with_capacity(&self, bytes: usize) -> Batch<'_> {
        Batch::new(&self.db, WriteBatch::with_capacity_bytes(bytes))
    }

    /// Writes a batch atomically.
    ///
    /// # Errors
    /// After any error the process must exit: only a restart reveals whether the batch reached the
    /// disk.
    pub fn commit(&self, batch: Batch<'_>, durability: Durability) -> Result<(), StorageError> {
        self.check_readable()?;
        self.resize_buffers();
        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Synced && self.needs_sync);
        Ok(self.db.write_opt(batch.finish(), &options)?)
    }

    /// Fsyncs the write-ahead log, making all commits so far durable.
    ///
    /// # Errors
    /// Fails if the database cannot be read or written.
    pub fn sync(&self) -> Result<(), StorageError> {
        Ok(self.db.flush_wal(self.needs_sync)?)
    }

    /// Flushes all memtables to SST files. Called at shutdown, so that the next startup has no WAL
    /// to replay.
    ///
    /// # Errors
    /// As [`Store::commit`].
    pub fn flush(&self) -> Result<(), StorageError> {
        self.sync()?;
        let columns = column::ALL.map(|name| self.column(name));
        let all: Vec<_> = columns.iter().collect();
        Ok(self.db.flush_cfs_opt(&all, &FlushOptions::default())?)
    }

    /// Reads the UTXO set statistics. `None` before the genesis block is connected.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn coin_stats(&self) -> Result<Option<CoinStats>, StorageError> {
        self.get(column::META, meta::COIN_STATS)?.map(|bytes| decode_stats(&bytes)).transpose()
    }

    /// Iterates over all header records, in unspecified order.
    pub fn headers(&self) -> impl Iterator<Item = Result<(BlockHash, HeaderRecord), StorageError>> {
        let start = IteratorMode::Start;
        self.entries(column::HEADERS, start).map(|entry| {
            let (key, value) = entry?;
            let hash = <[u8; 32]>::try_from(&key[..])
                .map(BlockHash::from_bytes)
                .map_err(|_| StorageError::corrupt(column::HEADERS, &key, "not a hash".into()))?;
            Ok((hash, decode_header(&key, &value)?))
        })
    }

    /// Returns up to `count` hashes of known headers that are displayed with `tail` at the end.
    pub(crate) fn hashes_ending_in(
        &self,
        tail: &[u8],
        count: usize,
    ) -> Result<Vec<BlockHash>, StorageError> {
        // Hashes are displayed in reverse, so the tail is the start of the key.
        let prefix = PrefixRange(tail.iter().rev().copied().collect::<Vec<_>>());
        let entries = self.entries_within(column::HEADERS, prefix, IteratorMode::Start);
        let hashes = entries.take(count).map(|entry| {
            let (key, value) = entry?;
            Ok(decode_header(&key, &value)?.header.hash())
        });
        hashes.collect()
    }

    /// Reads a block's entry from a column family keyed by height and hash.
    fn get_by_block(
        &self,
        column: &'static str,
        hash: &BlockHash,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        match self.header(hash)? {
            Some(record) => self.get(column, &keys::block(record.height, hash)),
            None => Ok(None),
        }
    }

    /// Reads a block's consensus serialization.
    ///
    /// # Errors
    /// Fails if the database cannot be read or written.
    pub(crate) fn raw_body(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        self.get_by_block(column::BODIES, hash)
    }

    /// Reads a block's signature hints. `None` if the block was stored without them.
    pub(crate) fn hints(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        match self.header(hash)? {
            Some(record) => self.get(column::BODIES, &keys::hints(record.height, hash)),
            None => Ok(None),
        }
    }

    /// Replaces the hints of every block by `change(hints)`, or deletes them if that is empty, and
    /// returns the number of blocks that had hints. Benchmarks and tests use it to make a peer that
    /// serves wrong hints or none.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn rewrite_hints(
        &self,
        change: impl Fn(Vec<u8>) -> Vec<u8>,
    ) -> Result<usize, StorageError> {
        let mut count = 0;
        for entry in self.entries(column::BODIES, IteratorMode::Start) {
            let (key, value) = entry?;
            if !keys::is_hints(&key) {
                continue;
            }
            let mut batch = self.batch();
            match &change(value)[..] {
                [] => batch.delete(column::BODIES, &key),
                hints => batch.put(column::BODIES, &key, hints),
            }
            self.commit(batch, Durability::Buffered)?;
            count += 1;
        }
        self.flush()?;
        Ok(count)
    }

    /// Reads a block.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn body(&self, hash: &BlockHash) -> Result<Option<Block>, StorageError> {
        let record = self.header(hash)?;
        record.map_or(Ok(None), |record| self.body_at(hash, record.height))
    }

    /// Like [`Self::body`], but saves the lookup of the height.
    pub(crate) fn body_at(
        &self,
        hash: &BlockHash,
        height: u32,
    ) -> Result<Option<Block>, StorageError> {
        self.get(column::BODIES, &keys::block(height, hash))?
            .map(|bytes| {
                Block::from_bytes(&bytes).map_err(|error| {
                    StorageError::undecodable(column::BODIES, hash.as_bytes(), &error)
                })
            })
            .transpose()
    }

    /// Reads the transaction at `index` in a block. `None` if the block or index does not exist.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn body_transaction(
        &self,
        hash: &BlockHash,
        index: usize,
    ) -> Result<Option<Transaction>, StorageError> {
        let undecodable =
            |error| StorageError::undecodable(column::BODIES, hash.as_bytes(), &error);
        let is_repeated = match &mut *lock(&self.last_body) {
            Some((last, Some(body))) if last == hash => {
                return body.transaction(index).map_err(undecodable);
            }
            other => other.replace((*hash, None)).is_some_and(|it| it.0 == *hash),
        };
        let Some(bytes) = self.raw_body(hash)? else {
            return Ok(None);
        };
        if !is_repeated {
            return Block::transaction_at(&bytes, index).map_err(undecodable);
        }
        let mut body = RawBlock::new(bytes).map_err(undecodable)?;
        let found = body.transaction(index).map_err(undecodable);
        *lock(&self.last_body) = Some((*hash, Some(body)));
        found
    }

    /// Reads a block with its txids and serialized size.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn body_hashed(
        &self,
        hash: &BlockHash,
    ) -> Result<Option<(Block, Vec<Txid>, usize)>, StorageError> {
        let Some(bytes) = self.raw_body(hash)? else {
            return Ok(None);
        };
        let (block, txids) = Block::from_bytes_hashed(&bytes)
            .map_err(|error| StorageError::undecodable(column::BODIES, hash.as_bytes(), &error))?;
        Ok(Some((block, txids, bytes.len())))
    }

    /// Reads the undo data of an active-chain block.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn undo(&self, hash: &BlockHash) -> Result<Option<BlockUndo>, StorageError> {
        self.get_by_block(column::UNDO, hash)?
            .map(|bytes| codec::decode(column::UNDO, hash.as_bytes(), &bytes))
            .transpose()
    }

    /// The hash of the active chain's block at a height.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn hash_at(&self, height: u32) -> Result<Option<BlockHash>, StorageError> {
        let key = height.to_be_bytes();
        self.get(column::HEIGHTS, &key)?
            .map(|bytes| {
                <[u8; 32]>::try_from(&bytes[..])
                    .map(BlockHash::from_bytes)
                    .map_err(|_| StorageError::corrupt(column::HEIGHTS, &key, "not a hash".into()))
            })
            .transpose()
    }

    /// Looks up UTXOs in one batched read. The results are in the order of `outpoints`.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn coins(&self, outpoints: &[OutPoint]) -> Result<Vec<Option<Coin>>, StorageError> {
        if outpoints.is_empty() {
            return Ok(Vec::new());
        }
        let keys: Vec<_> = outpoints.iter().map(keys::outpoint).collect();
        let options = self.read_options();
        let entries =
            self.db.batched_multi_get_cf_opt(self.column(column::COINS), &keys, false, &options);
        entries
            .into_iter()
            .zip(&keys)
            .map(|(entry, key)| {
                entry?
                    .map(|entry| {
                        let value = checksum::verify(column::COINS, key, &entry)?;
                        codec::decode(column::COINS, key, value)
                    })
                    .transpose()
            })
            .collect()
    }

    /// Iterates over the UTXO set.
    pub(crate) fn all_coins(&self) -> impl Iterator<Item = Result<(OutPoint, Coin), StorageError>> {
        self.coins_of(self.snapshot())
    }

    /// Iterates over the UTXO set of a snapshot of this database.
    pub(crate) fn coins_of(
        &self,
        snapshot: Self,
    ) -> impl Iterator<Item = Result<(OutPoint, Coin), StorageError>> {
        let entries =
            self.entries_with(column::COINS, snapshot.read_options(), IteratorMode::Start);
        entries.map(move |entry| {
            let _outlives_iterator = &snapshot;
            let (key, value) = entry?;
            let outpoint = keys::parse_outpoint(&key).ok_or_else(|| {
                StorageError::corrupt(column::COINS, &key, "not an outpoint".into())
            })?;
            Ok((outpoint, codec::decode(column::COINS, &key, &value)?))
        })
    }

    /// RocksDB's latest sequence number. If it is equal before and after several reads, they all
    /// saw the same state.
    pub fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Bytes used by this database's memtables and the process-wide block cache. Both are bounded.
    pub fn memory(&self) -> u64 {
        let buffers = column::ALL.into_iter().filter_map(|name| {
            let bytes =
                self.db.property_int_value_cf(self.column(name), properties::SIZE_ALL_MEM_TABLES);
            bytes.ok().flatten()
        });
        buffers.sum::<u64>() + shared_cache().get_usage() as u64
    }

    /// Iterates over a column family, verifying and stripping checksums.
    fn entries<'s>(
        &'s self,
        column: &'static str,
        start: IteratorMode<'_>,
    ) -> impl Iterator<Item = Result<Entry, StorageError>> + use<'s> {
        self.entries_within(column, .., start)
    }

    /// Like [`Self::entries`], within a key range. Without iterator bounds, RocksDB would scan all
    /// tombstones beyond the range in search of the next key.
    fn entries_within<'s, B: IterateBounds>(
        &'s self,
        column: &'static str,
        keys: B,
        start: IteratorMode<'_>,
    ) -> impl Iterator<Item = Result<Entry, StorageError>> + use<'s, B> {
        let mut options = self.read_options();
        options.set_iterate_range(keys);
        self.entries_with(column, options, start)
    }

    fn entries_with<'s>(
        &'s self,
        column: &'static str,
        options: ReadOptions,
        start: IteratorMode<'_>,
    ) -> impl Iterator<Item = Result<Entry, StorageError>> + use<'s> {
        let entries = self.db.iterator_cf_opt(self.column(column), options, start);
        entries.map(move |entry| {
            let (key, entry) = entry?;
            let value = checksum::verify_owned(column, &key, entry.into_vec())?;
            Ok((key, value))
        })
    }

    /// Looks up the location of a confirmed transaction.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn transaction(&self, txid: &Txid) -> Result<Option<TransactionRecord>, StorageError> {
        let malformed = || StorageError::malformed(column::TRANSACTIONS, txid.as_bytes());
        self.get(column::TRANSACTIONS, txid.as_bytes())?
            .map(|entry| TransactionRecord::parse(&entry).ok_or_else(malformed))
            .transpose()
    }

    /// Writes a value without adding a checksum, for corruption tests.
    #[cfg(test)]
    pub(crate) fn put_raw(&self, column: &'static str, key: &[u8], entry: &[u8]) {
        self.db.put_cf(self.column(column), key, entry).unwrap();
    }

    /// Returns all entries with their checksums, for tests that compare whole databases.
    #[cfg(test)]
    pub(crate) fn dump(&self) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
        let mut entries = Vec::new();
        for name in column::ALL {
            for entry in self.db.iterator_cf(self.column(name), IteratorMode::Start) {
                let (key, value) = entry.unwrap();
                entries.push((name, key.to_vec(), value.to_vec()));
            }
        }
        entries
    }
}
