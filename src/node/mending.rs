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
use std::path::{Path, PathBuf};

use super::folder::NetworkFolder;
use super::lock_holder::{DatabaseLock, lock_holder};
use crate::chain::{self, ChainError, Outcome, ReindexError, Reindexed};
use crate::consensus::ChainSpec;
use crate::rpc::NodeFile;
use crate::storage::{StorageError, tells_of_disk};

/// Name prefix of old databases that were kept after a reindex. A number follows it.
pub(super) const DAMAGED: &str = "db.damaged-";

/// A reindex failed. The old database is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum MendError {
    /// Another process has the database open.
    #[error("the data directory {} is in use by {}: stop it first", .path.display(), process(.pid))]
    InUse {
        /// The network directory.
        path: PathBuf,
        /// The process ID, if known.
        pid: Option<u32>,
    },
    /// The network directory has no database to reindex.
    #[error("there is no database in {}", .0.display())]
    NoChain(PathBuf),
    /// The database directory is a symbolic link or a mount point, so a rename cannot replace it.
    #[error("cannot replace {} because it is a symbolic link or a mount point: link or mount its parent {} instead", .0.display(), parent(.0).display())]
    Fixed(PathBuf),
    /// There is not enough disk space for a second database.
    #[error("not enough disk space in {} for a second database: about {needed} bytes needed, {free} free", .path.display())]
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
    #[error(transparent)]
    Source(ChainError),
    /// Writing the new database failed.
    #[error("{0}")]
    Target(ReindexError),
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

fn process(pid: &Option<u32>) -> String {
    pid.map_or_else(
        || "another quarry process".to_owned(),
        |pid| format!("process {pid}"),
    )
}

/// The result of a successful reindex.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mended {
    /// Statistics of the rebuild, or `None` if this call only completed the swap of an interrupted
    /// reindex.
    pub reindexed: Option<Reindexed>,
    /// The new path of the old database, if it was kept.
    pub kept: Option<PathBuf>,
}

impl NetworkFolder {
    /// Returns the path at which a reindex builds the new database. While it exists, the chain
    /// cannot be opened.
    pub fn rebuild(&self) -> PathBuf {
        self.path().join("db.rebuild")
    }

    /// Returns the path of the temporary copy that RocksDB repairs for `reindex --salvage`.
    pub fn salvage(&self) -> PathBuf {
        self.path().join("db.salvage")
    }

    /// Returns the path of the scratch database of `verify-chain --full`.
    pub fn scratch(&self) -> PathBuf {
        self.path().join("db.verify")
    }

    /// Returns the next unused `db.damaged-N` path, numbered after the highest existing one.
    pub fn free_damaged_name(&self) -> PathBuf {
        let last = self.last_damaged().map_or(0, |(number, _)| number);
        self.damaged_name(last + 1)
    }

    fn damaged_name(&self, number: u64) -> PathBuf {
        self.path().join(format!("{DAMAGED}{number}"))
    }

    /// Returns the number and path of the highest-numbered `db.damaged-N`.
    fn last_damaged(&self) -> Option<(u64, PathBuf)> {
        let files = fs::read_dir(self.path()).into_iter().flatten().flatten();
        let numbers = files.filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            // A number too large for `u32` was not created by a reindex, so it is ignored.
            let number: u32 = name.strip_prefix(DAMAGED)?.parse().ok()?;
            Some(u64::from(number))
        });
        let last = numbers.max()?;
        Some((last, self.damaged_name(last)))
    }

    /// Returns true if a reindex is running or was interrupted.
    pub fn has_unfinished_reindex(&self) -> bool {
        self.rebuild().exists()
    }

    /// Returns true if the database has data files but no `CURRENT` file. RocksDB would then create
    /// a new database instead of opening the old one.
    pub fn has_lost_database(&self) -> bool {
        // The order avoids a race with a process that is creating the database: it writes CURRENT
        // before any data file.
        holds_tables(&self.database()) && !self.database().join("CURRENT").exists()
    }
}

/// Returns true if the directory has SST or WAL files. A manifest alone does not count, because a
/// process killed while creating a database leaves one.
fn holds_tables(folder: &Path) -> bool {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.map(|file| file.file_name()).any(|name| {
        let name = name.to_string_lossy();
        name.ends_with(".sst") || name.ends_with(".log")
    })
}

/// Rebuilds a network's database from its stored blocks, or resumes an interrupted rebuild. With
/// `salvage`, RocksDB first repairs a copy of the old database.
///
/// # Errors
/// [`MendError`]. Calling the function again resumes the reindex.
pub fn reindex(
    folder: &NetworkFolder,
    spec: &ChainSpec,
    salvage: bool,
    progress: &mut chain::Progress<'_>,
) -> Result<Mended, MendError> {
    let (old, new) = (folder.database(), folder.rebuild());
    if !old.exists() {
        return finish_swap(folder);
    }
    if is_fixed(&old).map_err(io_error(&old))? {
        return Err(MendError::Fixed(old));
    }
    // Held until this function returns. The lock follows its file when the directory is renamed.
    let _lock = lock(folder)?;
    check_space(folder, &new)?;
    let had_begun = new.exists();
    // This directory keeps nodes from starting, even if this process is killed.
    fs::create_dir_all(&new).map_err(io_error(&new))?;
    let built = build(folder, spec, salvage, progress);
    if salvage {
        remove_all(&folder.salvage())?;
    }
    let reindexed = match built {
        Ok(reindexed) => reindexed,
        Err(error) => {
            let is_source = !matches!(error, MendError::Target(_) | MendError::Io { .. });
            if !had_begun && is_source {
                // Nothing was copied, so remove the marker directory and leave the old database
                // usable.
                remove_all(&new)?;
            }
            return Err(error);
        }
    };
    let aside = folder.free_damaged_name();
    fs::rename(&old, &aside).map_err(io_error(&old))?;
    fs::rename(&new, &old).map_err(io_error(&new))?;
    sync(folder.path())?;
    let keep = salvage || !reindexed.is_complete();
    if !keep {
        remove_all(&aside)?;
    }
    Ok(Mended {
        reindexed: Some(reindexed),
        kept: keep.then_some(aside),
    })
}

/// Completes a swap that was interrupted between its two renames. The old database is kept, because
/// it is no longer known whether all of its blocks were recovered.
fn finish_swap(folder: &NetworkFolder) -> Result<Mended, MendError> {
    let (old, new) = (folder.database(), folder.rebuild());
    if !new.exists() {
        return Err(MendError::NoChain(folder.path().to_owned()));
    }
    fs::rename(&new, &old).map_err(io_error(&new))?;
    sync(folder.path())?;
    Ok(Mended {
        reindexed: None,
        kept: folder.last_damaged().map(|(_, path)| path),
    })
}

fn build(
    folder: &NetworkFolder,
    spec: &ChainSpec,
    salvage: bool,
    progress: &mut chain::Progress<'_>,
) -> Result<Reindexed, MendError> {
    let source = match salvage {
        true => link_files(&folder.database(), &folder.salvage())?,
        false => folder.database(),
    };
    let target = folder.rebuild();
    let mut result = chain::reindex(&source, salvage, &target, spec, progress);
    if let Err(ReindexError::Target(error)) = &result
        && !matches!(error, ChainError::Storage(StorageError::InUse(_)))
        && !tells_of_disk(&error.to_string())
    {
        // The partial database of an earlier run is corrupt or from another version, so start over.
        // It is kept if the error came from the disk itself.
        remove_all(&target)?;
        if salvage {
            link_files(&folder.database(), &folder.salvage())?;
        }
        result = chain::reindex(&source, salvage, &target, spec, progress);
    }
    match result {
        // Not even the genesis block was recovered. Swapping would falsely suggest a successful
        // repair.
        Ok(Outcome::Done(reindexed)) if salvage && reindexed.has_nothing() => {
            Err(MendError::NothingLeft("no blocks were found".to_owned()))
        }
        Ok(Outcome::Done(reindexed)) => Ok(reindexed),
        Ok(Outcome::Stopped) => Err(MendError::Io {
            path: target,
            source: io::ErrorKind::Interrupted.into(),
        }),
        Err(ReindexError::Source(ChainError::Storage(StorageError::Database(error)))) => {
            Err(match salvage {
                true => MendError::NothingLeft(error.to_string()),
                false => MendError::Unopenable(error.to_string()),
            })
        }
        Err(ReindexError::Target(ChainError::Storage(StorageError::InUse(_)))) => {
            Err(MendError::InUse {
                path: folder.path().to_owned(),
                pid: lock_holder(&folder.rebuild()),
            })
        }
        Err(ReindexError::Source(error)) => Err(MendError::Source(error)),
        Err(error @ ReindexError::Target(_)) => Err(MendError::Target(error)),
    }
}

/// Clones a database directory: SST files, which are immutable, as hard links where possible, and
/// other files as copies.
fn link_files(from: &Path, to: &Path) -> Result<PathBuf, MendError> {
    remove_all(to)?;
    fs::create_dir_all(to).map_err(io_error(to))?;
    for file in fs::read_dir(from).map_err(io_error(from))? {
        let path = file.map_err(io_error(from))?.path();
        let Some(name) = path.file_name().filter(|name| *name != "LOCK") else {
            continue;
        };
        let is_table = path.extension().is_some_and(|ending| ending == "sst");
        let target = to.join(name);
        let linked = is_table && fs::hard_link(&path, &target).is_ok();
        if !linked && path.is_file() {
            fs::copy(&path, &target).map_err(io_error(&path))?;
        }
    }
    Ok(to.to_owned())
}

/// Returns true if `path` is a symbolic link or a mount point, which a rename cannot replace.
#[cfg(unix)]
fn is_fixed(path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;
    let is_link = fs::symlink_metadata(path)?.is_symlink();
    Ok(is_link || fs::metadata(path)?.dev() != fs::metadata(parent(path))?.dev())
}

#[cfg(not(unix))]
fn is_fixed(path: &Path) -> io::Result<bool> {
    Ok(fs::symlink_metadata(path)?.is_symlink())
}

fn lock(folder: &NetworkFolder) -> Result<DatabaseLock, MendError> {
    let path = folder.database();
    let lock = DatabaseLock::take(&path).map_err(io_error(&path))?;
    lock.ok_or_else(|| MendError::InUse {
        path: folder.path().to_owned(),
        pid: lock_holder(&path),
    })
}

/// Checks that there is disk space to complete a second database, of which the directory `begun`
/// may already hold a part.
pub(super) fn check_space(folder: &NetworkFolder, begun: &Path) -> Result<(), MendError> {
    let path = folder.path();
    let free = fs4::available_space(path).map_err(io_error(path))?;
    let needed = size_of_folder(&folder.database()).saturating_sub(size_of_folder(begun));
    match needed <= free {
        true => Ok(()),
        false => Err(MendError::NoSpace {
            path: path.to_owned(),
            needed,
            free,
        }),
    }
}

/// Returns the total size in bytes of the files in a directory, without recursing. Returns 0 if it
/// is unreadable.
pub(super) fn size_of_folder(path: &Path) -> u64 {
    let files = fs::read_dir(path).into_iter().flatten().flatten();
    files
        .filter_map(|file| file.metadata().ok())
        .map(|found| found.len())
        .sum()
}

pub(super) fn remove_all(path: &Path) -> Result<(), MendError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(path)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Fsyncs a directory, to make renames in it durable.
fn sync(path: &Path) -> Result<(), MendError> {
    File::open(path)
        .and_then(|folder| folder.sync_all())
        .map_err(io_error(path))
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> MendError {
    move |source| MendError::Io {
        path: path.to_owned(),
        source,
    }
}

/// Returns the process ID in `node.json`. That process may no longer be running.
pub(super) fn recorded_pid(folder: &NetworkFolder) -> Option<u32> {
    let file = NodeFile::read(folder.path()).ok().flatten();
    file.map(|file| file.pid)
}
