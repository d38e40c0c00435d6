//! [`DerivedDb`]: a RocksDB instance with checksummed entries that can all be computed again. The
//! explorer's index and the wallet indexes are such databases.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use quarry_core::primitives::{DecodeError, Reader};
use rocksdb::{DB, ErrorKind, IteratorMode, Options, ReadOptions, WriteBatch};

use super::checksum;
use super::descriptors::Reservation;
use super::error::StorageError;

/// The name of the database in checksums and error messages.
pub(super) const NAME: &str = "index";
/// The key of the identity: bytes by which the owner recognises its format and network.
const IDENTITY_KEY: &[u8] = b"v";

/// A database of derived entries. It verifies the checksum of every entry that it reads, and
/// remembers any corruption, so that its owner can delete and rebuild it.
pub(super) struct DerivedDb {
    db: DB,
    is_corrupt: AtomicBool,
    /// This database's share of the process's file descriptors, held until it is closed.
    _descriptors: Reservation,
}

impl DerivedDb {
    /// Opens or creates a database. Fails if it was created with another `identity`.
    pub(super) fn open(
        path: &Path,
        options: &Options,
        identity: &[u8],
    ) -> Result<Self, StorageError> {
        let descriptors =
            Reservation::acquire().map_err(|source| StorageError::io(path, &source))?;
        let mut options = options.clone();
        options.set_max_open_files(descriptors.max_open_files());
        let db = DB::open(&options, path).map_err(|error| StorageError::from_open(error, path))?;
        let store = Self { db, is_corrupt: AtomicBool::new(false), _descriptors: descriptors };

        let has_same_identity =
            store.get(IDENTITY_KEY, |reader| Ok(reader.take(reader.remaining())? == identity))?;
        match has_same_identity {
            Some(true) => {}
            Some(false) => {
                let reason = "another format or network".to_owned();
                return Err(StorageError::corrupt(NAME, IDENTITY_KEY, reason));
            }
            None => {
                let mut batch = DerivedBatch::default();
                batch.put(IDENTITY_KEY, identity);
                store.commit(batch)?;
            }
        }
        Ok(store)
    }

    /// Whether a read or write has found corruption.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.is_corrupt.load(Ordering::Relaxed)
    }

    /// Writes a batch atomically, without an fsync.
    pub(super) fn commit(&self, batch: DerivedBatch) -> Result<(), StorageError> {
        self.record_corruption(self.db.write(batch.batch).map_err(StorageError::from))
    }

    /// Iterates over entries. Each key starts with a one-byte tag for its kind of entry. `parse`
    /// gets the key without that tag, and the value.
    pub(crate) fn entries<T, F>(
        &self,
        options: ReadOptions,
        start: IteratorMode<'_>,
        parse: F,
    ) -> impl Iterator<Item = Result<T, StorageError>> + use<'_, T, F>
    where
        F: Fn(&mut Reader<'_>, &mut Reader<'_>) -> Result<T, DecodeError>,
    {
        self.db.iterator_opt(start, options).map(move |entry| {
            let (key, entry) = self.record_corruption(entry.map_err(StorageError::from))?;
            let mut untagged = Reader::new(key.get(1..).unwrap_or_default());
            self.decode(&key, &entry, |value| parse(&mut untagged, value))
        })
    }

    /// Reads the value of `key`, verifies its checksum and passes it to `parse`.
    pub(super) fn get<T>(
        &self,
        key: &[u8],
        parse: impl FnOnce(&mut Reader<'_>) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, StorageError> {
        let entry = self.record_corruption(self.db.get_pinned(key).map_err(StorageError::from))?;
        entry.map(|entry| self.decode(key, &entry, parse)).transpose()
    }

    fn decode<T>(
        &self,
        key: &[u8],
        entry: &[u8],
        parse: impl FnOnce(&mut Reader<'_>) -> Result<T, DecodeError>,
    ) -> Result<T, StorageError> {
        let decoded = checksum::verify(NAME, key, entry).and_then(|value| {
            parse(&mut Reader::new(value))
                .map_err(|error| StorageError::undecodable(NAME, key, &error))
        });
        self.record_corruption(decoded)
    }

    /// Passes a result through, and records whether it reports corruption.
    fn record_corruption<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        let is_corrupt = match &result {
            Err(StorageError::Database(error)) => error.kind() == ErrorKind::Corruption,
            Err(StorageError::Damaged { .. }) => true,
            Ok(_) | Err(_) => false,
        };
        if is_corrupt {
            self.is_corrupt.store(true, Ordering::Relaxed);
        }
        result
    }

    /// Writes a value without adding a checksum, for corruption tests.
    pub(crate) fn put_raw(&self, key: &[u8], entry: &[u8]) {
        self.db.put(key, entry).unwrap();
    }
}

/// Changes that are written atomically.
#[derive(Default)]
pub struct DerivedBatch {
    batch: WriteBatch,
    buffer: Vec<u8>,
}

impl DerivedBatch {
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) {
        self.put_with(key, |entry| entry.extend_from_slice(value));
    }

    /// Stores the value that `write` appends to an empty buffer, followed by its checksum.
    pub(super) fn put_with(&mut self, key: &[u8], write: impl FnOnce(&mut Vec<u8>)) {
        let entry = &mut self.buffer;
        entry.clear();
        write(entry);
        // `suffix` returns `None` only for the chain database's schema version, so never here.
        entry.extend(checksum::suffix(NAME, key, entry).unwrap_or_default());
        self.batch.put(key, entry);
    }

    pub(super) fn delete(&mut self, key: &[u8]) {
        self.batch.delete(key);
    }
}
