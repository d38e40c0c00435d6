//! RocksDB snapshots: a [`Store`] whose reads do not see later commits.

use std::sync::Arc;

use rocksdb::{DB, ReadOptions, Snapshot};

use super::Store;

self_cell::self_cell!(
    pub(super) struct OwnedSnapshot {
        owner: Arc<DB>,
        #[not_covariant]
        dependent: Snapshot,
    }
);

impl Store {
    /// Returns a store that always reads what this one reads now. While it exists, RocksDB
    /// keeps the entries that later commits replace or delete.
    pub(crate) fn snapshot(&self) -> Self {
        let snapshot = match &self.snapshot {
            Some(snapshot) => Arc::clone(snapshot),
            None => Arc::new(OwnedSnapshot::new(Arc::clone(&self.db), |db| db.snapshot())),
        };
        Self { snapshot: Some(snapshot), ..Self::from_db(Arc::clone(&self.db), &self.path) }
    }

    pub(super) fn read_options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        if let Some(snapshot) = &self.snapshot {
            snapshot.with_dependent(|_, snapshot| options.set_snapshot(snapshot));
        }
        options
    }
}
