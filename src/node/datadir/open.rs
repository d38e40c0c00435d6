//! Opens the chain database of a network directory, with errors that include a remedy.

use std::io;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_chain::storage::StorageError;
use quarry_chain::{ChainError, ChainHandle, ChainOptions, ChainWriter};
use quarry_core::consensus::ChainSpec;
use quarry_rpc::Client;
use quarry_wallet::snapshot::SnapshotError;
use tokio_util::sync::CancellationToken;

use super::NetworkDir;
use super::lock::Occupant;

/// How long a starting node waits for an offline command to release the database.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between attempts to open the database.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The chain database cannot be opened. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has the database open.
    #[error("the data directory {} is in use by {}", .path.display(), describe_holder(.pid))]
    InUse {
        /// The network directory.
        path: PathBuf,
        /// The process ID, if the other process is a running node.
        pid: Option<u32>,
    },
    /// The network directory cannot be created.
    #[error("cannot create directory {}: {source}", .path.display())]
    CreateDirectory {
        /// The network directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The restore of a snapshot was interrupted, and cannot be finished.
    #[error("the restore of a snapshot is unfinished: {0}; fix that, or restore another snapshot")]
    UnfinishedRestore(SnapshotError),
    /// A reindex is running or was interrupted.
    #[error("the reindex of {} is unfinished: resume it with `quarry reindex`, adding --salvage if \
        it was started with that flag", .0.display())]
    UnfinishedReindex(PathBuf),
    /// The database has data files but no `CURRENT` file. Opening it would create a new chain on
    /// top of the old files.
    #[error("the database is corrupt: the CURRENT file of {} is missing", .0.display())]
    LostDatabase(PathBuf),
    /// Any other failure to open the chain.
    #[error("{0}")]
    Chain(#[source] ChainError),
}

fn describe_holder(pid: &Option<u32>) -> String {
    match pid {
        Some(pid) => {
            format!("a running node (process {pid}): stop it first, or choose another --datadir")
        }
        None => {
            "another quarry process: wait for it to exit, or choose another --datadir".to_owned()
        }
    }
}

/// Like [`open`], but retries for a few seconds while an offline command holds the database. Fails
/// immediately if a running node holds it, unless that node is stopping to restore a snapshot.
pub(crate) fn open_when_free(
    dir: &NetworkDir,
    spec: &ChainSpec,
    options: &ChainOptions,
    stop: &CancellationToken,
) -> Result<(ChainHandle, ChainWriter), OpenError> {
    let start = Instant::now();
    loop {
        let result = open(dir, spec, options.clone());
        let is_in_use = matches!(result, Err(OpenError::InUse { .. }));
        if !is_in_use || start.elapsed() >= LOCK_TIMEOUT || stop.is_cancelled() {
            return result;
        }
        let is_held_by_node = !dir.snapshots().is_restoring() && Client::find(dir.path()).is_ok();
        if is_held_by_node {
            return result;
        }
        sleep(POLL_INTERVAL);
    }
}

/// Opens the chain database of a network, and creates the directory and the database if necessary.
pub(crate) fn open(
    dir: &NetworkDir,
    spec: &ChainSpec,
    options: ChainOptions,
) -> Result<(ChainHandle, ChainWriter), OpenError> {
    dir.create()
        .map_err(|source| OpenError::CreateDirectory { path: dir.path().to_owned(), source })?;
    check_no_reindex(dir)?;
    let _restore_lock = dir.finish_restore(spec)?;
    if dir.has_lost_database() {
        return Err(OpenError::LostDatabase(dir.database()));
    }

    let (chain, writer) = match quarry_chain::open(&dir.database(), spec.clone(), options) {
        Ok(opened) => opened,
        Err(ChainError::Storage(StorageError::InUse(_))) => return Err(in_use(dir)),
        Err(error) => return Err(OpenError::Chain(error)),
    };

    // A reindex may have started and been killed since the first check.
    if let Err(error) = check_no_reindex(dir) {
        chain.stop_blocking();
        drop(chain);
        // The unfinished reindex is the error to report, so ignore any error from closing.
        let _ = writer.join();
        return Err(error);
    }
    Ok((chain, writer))
}

/// Returns the error for a database that another process has open.
pub(super) fn in_use(dir: &NetworkDir) -> OpenError {
    let pid = match dir.occupant() {
        Some(Occupant::Node(pid)) => Some(pid),
        Some(Occupant::Process) | None => None,
    };
    OpenError::InUse { path: dir.path().to_owned(), pid }
}

/// Fails if a reindex is running or was interrupted.
pub(crate) fn check_no_reindex(dir: &NetworkDir) -> Result<(), OpenError> {
    if dir.has_unfinished_reindex() {
        Err(OpenError::UnfinishedReindex(dir.path().to_owned()))
    } else {
        Ok(())
    }
}
