//! The file system side of a reindex: builds a new database next to the old one, then swaps the
//! two.
//!
//! ```text
//! <network>/db            the active database
//! <network>/db.rebuild    the new database; while it exists, the chain cannot be opened
//! <network>/db.salvage    links to and copies of the old files, for RocksDB's repair
//! <network>/db.verify     the scratch database of `verify-chain --full`
//! <network>/db.damaged-1  an old database, kept because it may not have been fully recovered
//! ```
//!
//! # Invariants
//! - The old database is never modified. It is renamed only after the new one is complete and
//!   synced. Its lock is held throughout, so no other process can open it.
//! - A reindex that is killed at any point can be resumed. If `db` exists, the build resumes;
//!   otherwise the swap is completed.
//! - Only these directories are modified, never the wallets or the node's identity key.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quarry_chain::storage::{StorageError, mentions_disk_failure};
use quarry_chain::{ChainError, Outcome, ReindexError, Reindexed};
use quarry_core::consensus::ChainSpec;

use super::lock::{DatabaseLock, lock_holder};
use super::{NetworkDir, readable_entries};

/// Name prefix of old databases that were kept after a reindex. A number follows it.
pub(crate) const BACKUP_PREFIX: &str = "db.damaged-";

/// A reindex failed. The old database is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// Another process has the database open.
    #[error("the data directory {} is in use by {}: stop it first", .path.display(), describe_holder(.pid))]
    InUse {
        /// The network directory.
        path: PathBuf,
        /// The process ID, if known.
        pid: Option<u32>,
    },
    /// The network directory has no database to reindex.
    #[error("there is no database in {}", .0.display())]
    NoChain(PathBuf),
    /// The database directory is fixed in place: the new database cannot replace it by a rename.
    #[error("cannot replace {} because it is a symbolic link or a mount point, or part of a \
        container's image: link or mount its parent {} instead", .0.display(), parent(.0).display())]
    Fixed(PathBuf),
    /// There is not enough disk space for a second database.
    #[error("not enough disk space in {} for a second database: about {needed} bytes needed, \
        {free} free", .path.display())]
    NoSpace {
        /// The network directory.
        path: PathBuf,
        /// Estimated bytes needed.
        needed: u64,
        /// Bytes available.
        free: u64,
    },
    /// RocksDB cannot open the old database, and salvage was not requested.
    #[error("cannot open the database: {0}")]
    Unopenable(String),
    /// Salvage recovered nothing.
    #[error("cannot recover any data from the database: {0}")]
    NothingLeft(String),
    /// The old database is unusable as a source, for example because it belongs to another network
    /// or a newer version.
    #[error("{0}")]
    Source(#[source] ChainError),
    /// Writing the new database failed.
    #[error("{0}")]
    Target(#[source] ReindexError),
    /// A file system operation failed.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn describe_holder(pid: &Option<u32>) -> String {
    pid.map_or_else(|| "another quarry process".to_owned(), |pid| format!("process {pid}"))
}

/// The result of a successful reindex.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebuilt {
    /// Statistics of the rebuild, or `None` if this call only completed the swap of an interrupted
    /// reindex.
    pub reindexed: Option<Reindexed>,
    /// The new path of the old database, if it was kept.
    pub old_database: Option<PathBuf>,
}

impl NetworkDir {
    /// Returns the path at which a reindex builds the new database. While it exists, the chain
    /// cannot be opened.
    pub fn rebuild(&self) -> PathBuf {
        self.path().join("db.rebuild")
    }

    /// Returns the path of the temporary copy that RocksDB repairs for `reindex --salvage`.
    pub(crate) fn salvage(&self) -> PathBuf {
        self.path().join("db.salvage")
    }

    /// Returns the path of the scratch database of `verify-chain --full`.
    pub fn scratch(&self) -> PathBuf {
        self.path().join("db.verify")
    }

    /// Returns the next unused `db.damaged-N` path, numbered after the highest existing one.
    pub fn next_backup_path(&self) -> PathBuf {
        let last = self.last_backup().map_or(0, |(number, _)| number);
        self.backup_path(last + 1)
    }

    fn backup_path(&self, number: u64) -> PathBuf {
        self.path().join(format!("{BACKUP_PREFIX}{number}"))
    }

    /// Returns the number and path of the highest-numbered `db.damaged-N`.
    fn last_backup(&self) -> Option<(u64, PathBuf)> {
        let numbers = readable_entries(self.path()).filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            // A number too large for `u32` was not created by a reindex, so it is ignored.
            let number: u32 = name.strip_prefix(BACKUP_PREFIX)?.parse().ok()?;
            Some(u64::from(number))
        });
        let last = numbers.max()?;
        Some((last, self.backup_path(last)))
    }

    /// Returns true if a reindex is running or was interrupted.
    pub fn has_unfinished_reindex(&self) -> bool {
        self.rebuild().exists()
    }

    /// Returns true if the database has data files but no `CURRENT` file. RocksDB would then create
    /// a new database instead of opening the old one.
    pub(crate) fn has_lost_database(&self) -> bool {
        // The order avoids a race with a process that is creating the database: it writes CURRENT
        // before any data file.
        has_data_files(&self.database()) && !self.database().join("CURRENT").exists()
    }
}

/// Returns true if the directory has SST or WAL files. A manifest alone does not count, because a
/// process killed while creating a database leaves one.
fn has_data_files(dir: &Path) -> bool {
    readable_entries(dir).map(|file| file.file_name()).any(|name| {
        let name = name.to_string_lossy();
        name.ends_with(".sst") || name.ends_with(".log")
    })
}

/// Rebuilds a network's database from its stored blocks, or resumes an interrupted rebuild. With
/// `salvage`, RocksDB first repairs a copy of the old database.
///
/// # Errors
/// [`RebuildError`]. Calling the function again resumes the reindex.
pub fn reindex(
    dir: &NetworkDir,
    spec: &ChainSpec,
    salvage: bool,
    progress: &mut quarry_chain::Progress<'_>,
) -> Result<Rebuilt, RebuildError> {
    let old = dir.database();
    let new = dir.rebuild();
    dir.finish_restore(spec).map_err(io::Error::other).map_err(io_error(&old))?;
    if !old.exists() {
        return finish_swap(dir);
    }
    if is_link_or_mount(&old).map_err(io_error(&old))? {
        return Err(RebuildError::Fixed(old));
    }
    // Held until this function returns. The lock follows its file when the directory is renamed.
    let _lock = lock(dir)?;
    check_space(dir, &new)?;

    let is_resumed = new.exists();
    // This directory keeps nodes from starting, even if this process is killed.
    fs::create_dir_all(&new).map_err(io_error(&new))?;
    let built = build(dir, spec, salvage, progress);
    if salvage {
        remove_all(&dir.salvage())?;
    }
    let reindexed = match built {
        Ok(reindexed) => reindexed,
        Err(error) => {
            let is_source_error =
                !matches!(error, RebuildError::Target(_) | RebuildError::Io { .. });
            if !is_resumed && is_source_error {
                // Nothing was copied, so remove the marker directory and leave the old database
                // usable.
                remove_all(&new)?;
            }
            return Err(error);
        }
    };

    let backup = swap(dir)?;
    let keeps_backup = salvage || !reindexed.is_complete();
    if !keeps_backup {
        remove_all(&backup)?;
    }
    Ok(Rebuilt { reindexed: Some(reindexed), old_database: keeps_backup.then_some(backup) })
}

/// Replaces the old database with the new one. Returns the path to which the old one was moved.
fn swap(dir: &NetworkDir) -> Result<PathBuf, RebuildError> {
    let old = dir.database();
    let backup = dir.next_backup_path();
    match fs::rename(&old, &backup) {
        Ok(()) => {}
        // Only an attempt shows that overlayfs cannot rename a directory of a lower layer. No later
        // attempt would succeed, so the old database must stay usable.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            remove_all(&dir.rebuild())?;
            return Err(RebuildError::Fixed(old));
        }
        Err(source) => return Err(RebuildError::Io { path: old, source }),
    }
    activate_rebuild(dir)?;
    Ok(backup)
}

/// Completes a swap that was interrupted between its two renames. The old database is kept, because
/// it is no longer known whether all of its blocks were recovered.
fn finish_swap(dir: &NetworkDir) -> Result<Rebuilt, RebuildError> {
    if !dir.rebuild().exists() {
        return Err(RebuildError::NoChain(dir.path().to_owned()));
    }
    activate_rebuild(dir)?;
    Ok(Rebuilt { reindexed: None, old_database: dir.last_backup().map(|(_, path)| path) })
}

/// Durably renames the new database to the path of the active one.
fn activate_rebuild(dir: &NetworkDir) -> Result<(), RebuildError> {
    let new = dir.rebuild();
    fs::rename(&new, dir.database()).map_err(io_error(&new))?;
    sync(dir.path())
}

/// Builds the new database from the blocks of the old one.
fn build(
    dir: &NetworkDir,
    spec: &ChainSpec,
    salvage: bool,
    progress: &mut quarry_chain::Progress<'_>,
) -> Result<Reindexed, RebuildError> {
    let source =
        if salvage { link_files(&dir.database(), &dir.salvage())? } else { dir.database() };
    let target = dir.rebuild();
    let mut result = quarry_chain::reindex(&source, salvage, &target, spec, progress);
    if let Err(ReindexError::Target(error)) = &result
        && !matches!(error, ChainError::Storage(StorageError::InUse(_)))
        && !mentions_disk_failure(&error.to_string())
    {
        // The partial database of an earlier run is corrupt or from another version, so start over.
        // It is kept if the error came from the disk itself.
        remove_all(&target)?;
        if salvage {
            link_files(&dir.database(), &dir.salvage())?;
        }
        result = quarry_chain::reindex(&source, salvage, &target, spec, progress);
    }
    match result {
        // Not even the genesis block was recovered. Swapping would falsely suggest a successful
        // repair.
        Ok(Outcome::Done(reindexed)) if salvage && reindexed.source_was_empty() => {
            Err(RebuildError::NothingLeft("no blocks were found".to_owned()))
        }
        Ok(Outcome::Done(reindexed)) => Ok(reindexed),
        Ok(Outcome::Stopped) => {
            Err(RebuildError::Io { path: target, source: io::ErrorKind::Interrupted.into() })
        }
        Err(ReindexError::Source(ChainError::Storage(StorageError::Database(error)))) => {
            if salvage {
                Err(RebuildError::NothingLeft(error.to_string()))
            } else {
                Err(RebuildError::Unopenable(error.to_string()))
            }
        }
        Err(ReindexError::Target(ChainError::Storage(StorageError::InUse(_)))) => {
            Err(RebuildError::InUse {
                path: dir.path().to_owned(),
                pid: lock_holder(&dir.rebuild()),
            })
        }
        Err(ReindexError::Source(error)) => Err(RebuildError::Source(error)),
        Err(error @ ReindexError::Target(_)) => Err(RebuildError::Target(error)),
    }
}

/// Clones a database directory, and returns `to`. SST files, which are immutable, become hard links
/// where possible. Other files are copied.
fn link_files(from: &Path, to: &Path) -> Result<PathBuf, RebuildError> {
    remove_all(to)?;
    fs::create_dir_all(to).map_err(io_error(to))?;
    for file in fs::read_dir(from).map_err(io_error(from))? {
        let path = file.map_err(io_error(from))?.path();
        let Some(name) = path.file_name().filter(|name| *name != "LOCK") else {
            continue;
        };
        let is_table = path.extension().is_some_and(|extension| extension == "sst");
        let target = to.join(name);
        let linked = is_table && fs::hard_link(&path, &target).is_ok();
        if !linked && path.is_file() {
            fs::copy(&path, &target).map_err(io_error(&path))?;
        }
    }
    Ok(to.to_owned())
}

/// Returns true if `path` is a symbolic link or a mount point, which a rename cannot replace.
fn is_link_or_mount(path: &Path) -> io::Result<bool> {
    let is_link = fs::symlink_metadata(path)?.is_symlink();
    Ok(is_link || fs::metadata(path)?.dev() != fs::metadata(parent(path))?.dev())
}

fn lock(dir: &NetworkDir) -> Result<DatabaseLock, RebuildError> {
    let path = dir.database();
    let lock = DatabaseLock::acquire(&path).map_err(io_error(&path))?;
    lock.ok_or_else(|| RebuildError::InUse { path: dir.path().to_owned(), pid: lock_holder(&path) })
}

/// Checks that there is disk space to complete a second database, of which the directory `partial`
/// may already hold a part.
pub(crate) fn check_space(dir: &NetworkDir, partial: &Path) -> Result<(), RebuildError> {
    let path = dir.path();
    let free = fs4::available_space(path).map_err(io_error(path))?;
    let needed = dir_size(&dir.database()).saturating_sub(dir_size(partial));
    if needed <= free {
        Ok(())
    } else {
        Err(RebuildError::NoSpace { path: path.to_owned(), needed, free })
    }
}

/// Returns the total size in bytes of the files in a directory, without recursing. Returns 0 if it
/// is unreadable.
pub(crate) fn dir_size(path: &Path) -> u64 {
    readable_entries(path)
        .filter_map(|file| file.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}

/// Removes a directory with its contents, if it exists.
pub(crate) fn remove_all(path: &Path) -> Result<(), RebuildError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(path)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Fsyncs a directory, to make renames in it durable.
fn sync(path: &Path) -> Result<(), RebuildError> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(io_error(path))
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> RebuildError {
    move |source| RebuildError::Io { path: path.to_owned(), source }
}
