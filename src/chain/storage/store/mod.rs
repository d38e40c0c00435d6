//! [`Store`]: opening the database, checking its identity, committing batches and reading the UTXO
//! set. The submodules have the other reads.

mod active_blocks;
mod addresses;
mod archive;
mod blocks;
mod checkpoint;
mod compare;
mod repair;
mod snapshot;
mod transactions;

use std::collections::HashMap;
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

pub(crate) use active_blocks::StoredBlock;
pub(crate) use addresses::HistoryEntry;
pub(crate) use compare::Difference;
use quarry_core::os::files::needs_sync;
use quarry_core::primitives::{ChainId, Coin, CoinStats, OutPoint};
use quarry_core::util::log;
pub(crate) use repair::Scan;
use rocksdb::{
    BottommostLevelCompaction, ColumnFamily, CompactOptions, DB, DBPinnableSlice, DBRawIterator,
    Direction, FlushOptions, IterateBounds, IteratorMode, ReadOptions, WriteBatch, WriteOptions,
    properties,
};
use transactions::RecentBlocks;

use super::batch::Batch;
use super::checksum;
use super::error::StorageError;
use super::keys::{self, column, meta};
use super::options::{WriteBuffers, column_descriptors, database_options, shared_cache};
use super::records::{decode_coin, decode_stats};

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
    /// The RocksDB snapshot that all reads use, or `None` to read the latest state. Set by
    /// [`Store::snapshot`].
    snapshot: Option<Arc<snapshot::OwnedSnapshot>>,
    path: PathBuf,
    /// The adjustable memtable limit. `None` for a snapshot, and for a database that is opened for
    /// inspection or repair.
    write_buffers: Option<WriteBuffers>,
    /// The error that was passed to [`Store::reject_writes`].
    read_failure: OnceLock<String>,
    /// Whether the write-ahead log is ever fsynced. False for the database of an ephemeral node.
    needs_sync: bool,
    /// The cache of [`Store::body_transaction`].
    recent_blocks: Mutex<RecentBlocks>,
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
        let db = DB::open_cf_descriptors(&options, path, column_descriptors())
            .map_err(|error| StorageError::from_open(error, path))?;
        let store = Self { write_buffers, needs_sync: needs_sync(path), ..Self::from_db(db, path) };
        store.resize_buffers();
        store.check_identity(id, spec)?;
        store.compact_small_files()?;
        Ok(store)
    }

    fn from_db(db: impl Into<Arc<DB>>, path: &Path) -> Self {
        Self {
            db: db.into(),
            snapshot: None,
            path: path.to_owned(),
            write_buffers: None,
            read_failure: OnceLock::new(),
            needs_sync: true,
            recent_blocks: Mutex::default(),
        }
    }

    /// The database directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Rejects a database of another schema or network. Writes the identity records into a new
    /// database, and upgrades one of an earlier schema.
    fn check_identity(&self, id: &ChainId, spec: &str) -> Result<(), StorageError> {
        let Some(version) = self.get(column::META, meta::SCHEMA)? else {
            return self.write_identity(id, spec);
        };
        let version = <[u8; 4]>::try_from(&version[..])
            .map(u32::from_be_bytes)
            .map_err(|_| StorageError::corrupt(column::META, meta::SCHEMA, "not 4 bytes".into()))?;
        if version > SCHEMA_VERSION {
            return Err(StorageError::NewerSchema {
                path: self.path.clone(),
                found: version,
                known: SCHEMA_VERSION,
            });
        }
        if version < UPGRADABLE_SCHEMA {
            let reason = format!("no release has written schema version {version}");
            return Err(StorageError::corrupt(column::META, meta::SCHEMA, reason));
        }

        if self.get(column::META, meta::CHAIN_ID)?.as_deref() != Some(&id.as_bytes()[..]) {
            // The stored spec only adds detail to the error, so it may be missing.
            let stored_spec = self.get(column::META, meta::SPEC)?.unwrap_or_default();
            return Err(StorageError::OtherNetwork {
                path: self.path.clone(),
                stored_spec: String::from_utf8_lossy(&stored_spec).into_owned(),
            });
        }

        if version < SCHEMA_VERSION {
            self.upgrade(version)?;
        }
        Ok(())
    }

    /// Writes the identity records into a database that has none.
    fn write_identity(&self, id: &ChainId, spec: &str) -> Result<(), StorageError> {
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
        self.commit(batch, Durability::Synced)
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
        let unbounded = None::<&[u8]>;
        self.db.compact_range_cf_opt(self.column(name), unbounded, unbounded, &options);
    }

    fn resize_buffers(&self) {
        if let Some(write_buffers) = &self.write_buffers {
            write_buffers.resize(self.sequence());
        }
    }

    /// Makes every later commit fail, after a read error that its caller cannot pass on.
    pub(crate) fn reject_writes(&self, error: &StorageError) {
        if self.read_failure.set(error.to_string()).is_ok() {
            log::error!(%error, "cannot read an old header; stop the node and run `quarry doctor`");
        }
    }

    /// Fails after [`Store::reject_writes`].
    pub(crate) fn check_readable(&self) -> Result<(), StorageError> {
        match self.read_failure.get() {
            None => Ok(()),
            Some(reason) => Err(StorageError::Damaged {
                column: column::HEADERS,
                key: "archive".to_owned(),
                reason: reason.clone(),
            }),
        }
    }

    fn column(&self, name: &'static str) -> &ColumnFamily {
        column::handle(&self.db, name)
    }

    /// Reads a value, and verifies and strips its checksum.
    fn get(&self, column: &'static str, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.get_unverified(column, key)?
            .map(|entry| checksum::verify(column, key, &entry).map(<[u8]>::to_vec))
            .transpose()
    }

    /// Reads a value with its checksum, and does not copy it out of the block cache.
    fn get_unverified(
        &self,
        column: &'static str,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, StorageError> {
        Ok(self.db.get_pinned_cf_opt(self.column(column), key, &self.read_options())?)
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
        Ok(self.db.flush_cfs_opt(&columns.each_ref(), &FlushOptions::default())?)
    }

    /// Reads the UTXO set statistics. `None` before the genesis block is connected.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn coin_stats(&self) -> Result<Option<CoinStats>, StorageError> {
        self.get(column::META, meta::COIN_STATS)?.map(|bytes| decode_stats(&bytes)).transpose()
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
        let is_sorted = false;
        let entries = self.db.batched_multi_get_cf_opt(
            self.column(column::COINS),
            &keys,
            is_sorted,
            &options,
        );

        let mut coins = Vec::with_capacity(keys.len());
        for (entry, key) in entries.into_iter().zip(&keys) {
            let Some(entry) = entry? else {
                coins.push(None);
                continue;
            };
            let value = checksum::verify(column::COINS, key, &entry)?;
            coins.push(Some(decode_coin(key, value)?));
        }
        Ok(coins)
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
        let mut options = snapshot.read_options();
        // A scan of the whole set would evict everything else from the block cache.
        options.fill_cache(false);
        self.map_entries(column::COINS, options, IteratorMode::Start, move |key, value| {
            // The closure owns the snapshot, which must outlive the RocksDB iterator.
            let _snapshot = &snapshot;
            let outpoint = keys::parse_outpoint(key).ok_or_else(|| {
                StorageError::corrupt(column::COINS, key, "not an outpoint".into())
            })?;
            Ok((outpoint, decode_coin(key, value)?))
        })
    }

    /// RocksDB's latest sequence number. If it is equal before and after several reads, they all
    /// saw the same state.
    pub fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Bytes used by this database's memtables and the process-wide block cache. Both are bounded.
    pub fn memory(&self) -> u64 {
        let mut memtable_bytes = 0;
        for name in column::ALL {
            let size =
                self.db.property_int_value_cf(self.column(name), properties::SIZE_ALL_MEM_TABLES);
            if let Ok(Some(bytes)) = size {
                memtable_bytes += bytes;
            }
        }
        memtable_bytes + shared_cache().get_usage() as u64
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
        self.map_entries(column, options, start, |key, value| Ok((key.into(), value.to_vec())))
    }

    /// Iterates over the results of `parse`, which borrows each key and its verified value from
    /// RocksDB. The iteration continues after a corrupt entry, and ends after an error of RocksDB.
    fn map_entries<'s, T, P: Fn(&[u8], &[u8]) -> Result<T, StorageError>>(
        &'s self,
        column: &'static str,
        options: ReadOptions,
        start: IteratorMode<'_>,
        parse: P,
    ) -> impl Iterator<Item = Result<T, StorageError>> + use<'s, T, P> {
        let is_reverse =
            matches!(start, IteratorMode::End | IteratorMode::From(_, Direction::Reverse));
        let mut cursor: Option<DBRawIterator<'s>> =
            Some(self.db.iterator_cf_opt(self.column(column), options, start).into());
        iter::from_fn(move || {
            let entries = cursor.as_mut()?;
            let Some((key, entry)) = entries.item() else {
                let error = cursor.take()?.status().err()?;
                return Some(Err(error.into()));
            };
            let parsed = checksum::verify(column, key, entry).and_then(|value| parse(key, value));
            if is_reverse {
                entries.prev();
            } else {
                entries.next();
            }
            Some(parsed)
        })
    }

    /// Writes a value without adding a checksum, for corruption tests.
    #[cfg(test)]
    pub(crate) fn put_raw(&self, column: &'static str, key: &[u8], entry: &[u8]) {
        self.db.put_cf(self.column(column), key, entry).unwrap();
    }

    /// Deletes an entry, for corruption tests.
    #[cfg(test)]
    pub(crate) fn delete_raw(&self, column: &'static str, key: &[u8]) {
        self.db.delete_cf(self.column(column), key).unwrap();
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
