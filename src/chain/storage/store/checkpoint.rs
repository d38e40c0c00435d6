//! Consistent copies of an open database.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use quarry_core::util::log;
use rocksdb::checkpoint::Checkpoint;

use super::Store;
use crate::storage::StorageError;

impl Store {
    /// Writes a consistent copy of the database to `dir`, which must not exist. SST files are
    /// hard-linked where possible.
    pub(crate) fn checkpoint(&self, dir: &Path) -> Result<(), StorageError> {
        // RocksDB falls back to copying only after `EXDEV` or `ENOTSUP`, but file systems without
        // hard links, such as exFAT and VirtualBox's shared folders, return `EPERM`.
        if let Err(error) = Checkpoint::new(&self.db)?.create_checkpoint(dir) {
            log::debug!(%error, "cannot link the database's files; copying them");
            return self.copy(dir);
        }
        Ok(())
    }

    /// Copies the database file by file, while RocksDB is kept from deleting any.
    fn copy(&self, dir: &Path) -> Result<(), StorageError> {
        self.flush()?;
        self.db.disable_file_deletions()?;
        let copied = copy_files(&self.path, dir);
        self.db.enable_file_deletions()?;
        copied.map_err(|source| StorageError::io(dir, &source))
    }
}

/// Copies a database in which file deletions are disabled. Its files only grow, and each kind of
/// file is copied after the kind that refers to it, so the copy is a state that a crash could have
/// left.
fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    let kinds: [fn(&str) -> bool; 3] = [
        |name| name == "CURRENT",
        |name| name.starts_with("MANIFEST-"),
        |name| [".log", ".sst", ".blob"].iter().any(|extension| name.ends_with(extension)),
    ];
    fs::create_dir(to)?;
    for is_kind in kinds {
        // List all files before copying any: a write-ahead log is then complete if its successor is
        // in the list.
        let entries = fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()?;
        for entry in entries {
            if entry.file_name().to_str().is_some_and(is_kind) {
                let target = to.join(entry.file_name());
                fs::copy(entry.path(), &target)?;
                File::open(target)?.sync_all()?;
            }
        }
    }
    File::open(to)?.sync_all()
}
