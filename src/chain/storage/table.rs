//! [`Table`]: an ordered map that starts in memory, and can move its rows to a [`TableDb`].
//!
//! Wallets keep their indexes in such tables. Changes always collect in memory first. To commit
//! them, the owner calls `AnyTable::write` for each table, `TableDb::commit` for the batch, and
//! then `AnyTable::attach` for each table.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use itertools::{Either, EitherOrBoth, Itertools};
use quarry_core::primitives::Reader;
use rocksdb::{IteratorMode, ReadOptions};
use serde::{Serialize, de::DeserializeOwned};

use super::codec;
use super::derived::{DerivedBatch, DerivedDb, NAME};
use super::error::StorageError;
use super::options::table_options;

/// The database that holds the rows of several tables. Clones share it.
///
/// Reading a table cannot fail. Instead, an unreadable row counts as absent, and the owner must
/// check [`TableDb::failure`] before it acts on what it has read.
#[derive(Clone)]
pub struct TableDb {
    shared: Arc<AssertUnwindSafe<Shared>>,
}

struct Shared {
    db: DerivedDb,
    failure: OnceLock<String>,
}

impl fmt::Debug for TableDb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableDb").finish_non_exhaustive()
    }
}

impl TableDb {
    /// Opens or creates the database in `dir`. Fails if it was created with another `identity`.
    pub fn open(dir: &Path, identity: &[u8]) -> Result<Self, StorageError> {
        let db = DerivedDb::open(dir, &table_options(), identity)?;
        let shared = Shared { db, failure: OnceLock::new() };
        Ok(Self { shared: Arc::new(AssertUnwindSafe(shared)) })
    }

    /// Writes the batch atomically.
    pub fn commit(&self, batch: DerivedBatch) -> Result<(), StorageError> {
        let written = self.shared.db.commit(batch);
        // A compaction reports corruption through the next write.
        if let Err(error) = &written
            && self.shared.db.is_corrupt()
        {
            self.record_failure(error);
        }
        written
    }

    /// The first error that has shown the database to be unreadable.
    pub fn failure(&self) -> Option<&str> {
        self.shared.failure.get().map(String::as_str)
    }

    fn record_failure(&self, error: &StorageError) {
        self.shared.failure.get_or_init(|| error.to_string());
    }

    fn ok_or_record_failure<T>(&self, result: Result<T, StorageError>) -> Option<T> {
        result.inspect_err(|error| self.record_failure(error)).ok()
    }
}

/// The order in which a range of keys is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The lowest key comes first.
    Ascending,
    /// The highest key comes first.
    Descending,
}

impl Order {
    /// Merges two sequences whose keys are in this order.
    pub fn merge<K: Ord, V>(
        self,
        left: impl Iterator<Item = (K, V)>,
        right: impl Iterator<Item = (K, V)>,
    ) -> impl Iterator<Item = (K, V)> {
        left.merge_by(right, move |(left_key, _), (right_key, _)| match self {
            Self::Ascending => left_key < right_key,
            Self::Descending => left_key >= right_key,
        })
    }
}

/// An ordered map with keys of `N` bytes. `TAG` is the prefix of its keys in the database, and must
/// be an upper-case letter.
#[derive(Debug, Clone)]
pub struct Table<const TAG: u8, const N: usize, V> {
    /// The rows that differ from the database. `None` hides a row of the database.
    changes: BTreeMap<[u8; N], Option<V>>,
    /// The database with the other rows. `None` while all rows are in memory.
    db: Option<TableDb>,
}

impl<const TAG: u8, const N: usize, V> Default for Table<TAG, N, V> {
    fn default() -> Self {
        Self { changes: BTreeMap::new(), db: None }
    }
}

impl<const TAG: u8, const N: usize, V: Clone + DeserializeOwned> Table<TAG, N, V> {
    /// Returns a row, which is borrowed if it is in memory.
    pub fn get(&self, key: &[u8; N]) -> Option<Cow<'_, V>> {
        if let Some(change) = self.changes.get(key) {
            return change.as_ref().map(Cow::Borrowed);
        }
        let db = self.db.as_ref()?;
        // Both the read and the decoding can fail. Either failure is recorded, and the row then
        // counts as absent.
        let row = db.shared.db.get(&tagged(TAG, key), |value| Ok(decode(key, value)));
        let decoded = db.ok_or_record_failure(row).flatten()?;
        db.ok_or_record_failure(decoded).map(Cow::Owned)
    }

    /// Adds or replaces a row. The change stays in memory until the table is committed.
    pub fn insert(&mut self, key: [u8; N], value: V) {
        self.changes.insert(key, Some(value));
    }

    /// Removes a row. The change stays in memory until the table is committed.
    pub fn remove(&mut self, key: [u8; N]) {
        match self.db {
            Some(_) => self.changes.insert(key, None),
            None => self.changes.remove(&key),
        };
    }

    /// Iterates over the rows within `keys`, which must not be an empty range.
    pub fn range(
        &self,
        keys: RangeInclusive<[u8; N]>,
        order: Order,
    ) -> impl Iterator<Item = ([u8; N], Cow<'_, V>)> {
        let changes = self.changes.range(keys.clone());
        let changes = match order {
            Order::Ascending => Either::Left(changes),
            Order::Descending => Either::Right(changes.rev()),
        };
        let stored = self.db.iter().flat_map(move |db| Self::stored_rows(db, keys.clone(), order));

        let rows =
            changes.merge_join_by(stored, move |(changed_key, _), (stored_key, _)| match order {
                Order::Ascending => (*changed_key).cmp(stored_key),
                Order::Descending => stored_key.cmp(changed_key),
            });
        // A change in memory replaces or hides the stored row.
        rows.filter_map(|row| match row {
            EitherOrBoth::Left((key, change)) | EitherOrBoth::Both((key, change), _) => {
                Some((*key, Cow::Borrowed(change.as_ref()?)))
            }
            EitherOrBoth::Right((key, value)) => Some((key, Cow::Owned(value))),
        })
    }

    /// Iterates over this table's rows in `db` within `keys`. Ends at the first unreadable row.
    fn stored_rows(
        db: &TableDb,
        keys: RangeInclusive<[u8; N]>,
        order: Order,
    ) -> impl Iterator<Item = ([u8; N], V)> {
        // RocksDB excludes the upper bound. Appending a zero gives the next possible key.
        let after_end = [&[TAG], &keys.end()[..], &[0]].concat();
        let mut options = ReadOptions::default();
        options.set_iterate_range(tagged(TAG, keys.start())..after_end);
        let start = match order {
            Order::Ascending => IteratorMode::Start,
            Order::Descending => IteratorMode::End,
        };
        let rows = db.shared.db.entries(options, start, |key, value| {
            let key: [u8; N] = key.array()?;
            Ok(decode::<V>(&key, value).map(|value| (key, value)))
        });
        rows.map_while(|row| db.ok_or_record_failure(row.flatten()))
    }
}

/// The operations that an owner applies to all its tables, whatever their key and value types.
pub trait AnyTable {
    /// The number of rows in memory.
    fn changes(&self) -> usize;
    /// Adds the rows in memory to a batch.
    fn write(&self, batch: &mut DerivedBatch);
    /// Drops the rows in memory, and reads from `db` instead.
    fn attach(&mut self, db: &TableDb);
}

impl<const TAG: u8, const N: usize, V: Serialize> AnyTable for Table<TAG, N, V> {
    fn changes(&self) -> usize {
        self.changes.len()
    }

    fn write(&self, batch: &mut DerivedBatch) {
        for (key, change) in &self.changes {
            match change {
                Some(value) => {
                    batch.put_with(&tagged(TAG, key), |out| codec::encode_into(value, out))
                }
                None => batch.delete(&tagged(TAG, key)),
            }
        }
    }

    fn attach(&mut self, db: &TableDb) {
        self.changes.clear();
        self.db = Some(db.clone());
    }
}

/// The database key of a row: its table's tag, followed by its key.
fn tagged(tag: u8, key: &[u8]) -> Vec<u8> {
    [&[tag], key].concat()
}

/// Decodes a row from all remaining bytes of `value`. Taking those bytes cannot fail.
fn decode<V: DeserializeOwned>(key: &[u8], value: &mut Reader<'_>) -> Result<V, StorageError> {
    codec::decode(NAME, key, value.take(value.remaining()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flush(table: &mut dyn AnyTable, db: &TableDb) {
        let mut batch = DerivedBatch::default();
        table.write(&mut batch);
        db.commit(batch).unwrap();
        table.attach(db);
    }

    #[test]
    fn table_equals_a_map_wherever_its_rows_are() {
        let dir = tempfile::tempdir().unwrap();
        let db = TableDb::open(dir.path(), b"test").unwrap();
        let (mut table, mut map) = (Table::<b'T', 1, u32>::default(), BTreeMap::new());
        for step in 0..600_u32 {
            let [action, key, low, ..] = quarry_core::primitives::sha256(&step.to_be_bytes());
            let (key, low) = ([key | 0xf0], [low | 0xf0]);
            match action % 8 {
                0 if step > 50 => flush(&mut table, &db),
                0..5 => (table.insert(key, step), map.insert(key, step)).0,
                _ => (table.remove(key), map.remove(&key)).0,
            }
            assert_eq!(table.get(&low).as_deref(), map.get(&low));
            let keys = low.min(key)..=low.max(key);
            let found = |order| table.range(keys.clone(), order).map(|(key, value)| (key, *value));
            let expected = map.range(keys.clone()).map(|(key, value)| (*key, *value));
            itertools::assert_equal(found(Order::Ascending), expected.clone());
            itertools::assert_equal(found(Order::Descending), expected.rev());
        }
        assert_eq!(db.failure(), None);
    }

    #[test]
    fn unreadable_row_is_absent_and_recorded() {
        let dir = tempfile::tempdir().unwrap();
        let db = TableDb::open(dir.path(), b"test").unwrap();
        let mut table = Table::<b'T', 1, u32>::default();
        table.attach(&db);
        db.shared.db.put_raw(b"T1", b"garbage");
        assert_eq!(table.get(b"1"), None);
        assert!(db.failure().unwrap().contains("checksum mismatch"));
    }
}
