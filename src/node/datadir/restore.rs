//! Restores a snapshot while no node is running, and finishes a pending restore.
//!
//! A restore has two steps: `begin_restore` records it on disk, and `finish_restore` carries it
//! out. In between it is pending, and the next process that opens the chain finishes it.

use std::error::Error;

use quarry_chain::storage::StorageError;
use quarry_core::consensus::ChainSpec;
use quarry_wallet::snapshot::{Lock, Snapshot, SnapshotError};

use super::NetworkDir;
use super::lock::DatabaseLock;
use super::open::{OpenError, check_no_reindex, in_use};

impl NetworkDir {
    /// Restores the snapshot `name` without opening the current database, which may be corrupt.
    /// With `forgets_ids`, the wallets also forget the idempotency keys of the payments that are
    /// rolled back.
    pub fn restore_snapshot(
        &self,
        name: &str,
        spec: &ChainSpec,
        forgets_ids: bool,
    ) -> Result<Snapshot, Box<dyn Error>> {
        let snapshots = self.snapshots();
        let lock = snapshots.lock()?;
        check_no_reindex(self)?;
        // Check that the database is free before the restore is recorded. Otherwise this call would
        // fail, but the restore would stay pending and happen later.
        if self.database().is_dir() && DatabaseLock::acquire(&self.database())?.is_none() {
            return Err(in_use(self).into());
        }
        let snapshot = snapshots.begin_restore(&lock, name, spec, forgets_ids)?;
        snapshots.finish_restore(&lock, spec).map_err(|error| {
            format!(
                "the restore is unfinished, and the next command that opens the chain \
                resumes it: {error}"
            )
        })?;
        Ok(snapshot)
    }

    /// Finishes a pending restore. No other can begin while the returned lock is held.
    pub(super) fn finish_restore(&self, spec: &ChainSpec) -> Result<Lock, OpenError> {
        let snapshots = self.snapshots();
        let lock = snapshots.lock().map_err(|error| self.unfinished_restore(error))?;
        if let Err(error) = snapshots.finish_restore(&lock, spec) {
            // Release the lock first, because finding the database's holder may send an RPC request.
            drop(lock);
            return Err(self.unfinished_restore(error));
        }
        Ok(lock)
    }

    /// Fails if a pending restore cannot be finished from its snapshot. Changes nothing.
    pub(crate) fn check_restore(&self, spec: &ChainSpec) -> Result<(), OpenError> {
        self.snapshots().check_pending(spec).map_err(|error| self.unfinished_restore(error))
    }

    fn unfinished_restore(&self, error: SnapshotError) -> OpenError {
        match error {
            SnapshotError::Storage(StorageError::InUse(_)) => in_use(self),
            other => OpenError::UnfinishedRestore(other),
        }
    }
}
