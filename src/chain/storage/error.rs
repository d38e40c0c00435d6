//! Storage errors.

use std::path::{Path, PathBuf};

use quarry_core::primitives::DecodeError;

/// OS error messages for disk failures, each with its remedy. RocksDB reports the OS error only as
/// text, so it has to be matched by substring.
const DISK_FAILURES: [(&str, &str); 5] = [
    ("Too many open files", "; raise `ulimit -n` and restart"),
    (
        "No space left on device",
        "; free some space on this disk and restart: no acknowledged data was lost",
    ),
    (
        "Disk quota exceeded",
        "; free some of your disk quota and restart: no acknowledged data was lost",
    ),
    (
        "Input/output error",
        "; the disk cannot be read or written: check the system log before restarting",
    ),
    ("Read-only file system", "; the data directory must be on a writable file system"),
];

/// A database error. It is always local, and never caused by a block or a peer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// Another process has the database open.
    #[error("data directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The database was written by a newer version of Quarry.
    #[error(
        "data directory {} has schema version {found}, but this program supports version \
         {known}: use a newer quarry, or another --datadir",
        .path.display()
    )]
    NewerSchema {
        /// Path of the database.
        path: PathBuf,
        /// The stored schema version.
        found: u32,
        /// The version that this program writes.
        known: u32,
    },
    /// The database belongs to another network.
    #[error("data directory {} belongs to another network", .path.display())]
    OtherNetwork {
        /// Path of the database.
        path: PathBuf,
        /// The chain spec stored in the database, as TOML.
        stored_spec: String,
    },
    /// A record is corrupt or contradicts other records.
    #[error("the database is corrupt: {column}/{key}: {reason}")]
    Damaged {
        /// Name of the column family.
        column: &'static str,
        /// The key, in hexadecimal.
        key: String,
        /// A description of the corruption.
        reason: String,
    },
    /// An error from RocksDB.
    #[error("the database failed: {}", with_advice(.0))]
    Database(#[from] rocksdb::Error),
    /// A file system error.
    #[error("{}: {reason}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The message of the OS.
        reason: String,
    },
}

impl StorageError {
    /// Converts an error from opening the database in `path`.
    pub(super) fn from_open(error: rocksdb::Error, path: &Path) -> Self {
        Self::from_lock_failure(error.as_ref(), path).unwrap_or(Self::Database(error))
    }

    /// Recognises a failure to lock the database. RocksDB has no error kind for it, so its message
    /// has to be matched: `While lock file: PATH: REASON`.
    pub(super) fn from_lock_failure(message: &str, path: &Path) -> Option<Self> {
        let path = path.to_owned();
        if message.contains("lock hold by current process") {
            return Some(Self::InUse(path));
        }
        let (_, details) = message.split_once("While lock file")?;
        let (_, reason) = details.rsplit_once(": ")?;
        // POSIX reports a held lock as EAGAIN or EACCES.
        if ["Resource temporarily unavailable", "Permission denied"].contains(&reason) {
            return Some(Self::InUse(path));
        }
        let reason = format!(
            "cannot lock the database: {reason}; use a --datadir on a file system that \
             supports locks"
        );
        Some(Self::Io { path, reason })
    }

    pub(super) fn io(path: &Path, source: &std::io::Error) -> Self {
        Self::Io { path: path.to_owned(), reason: source.to_string() }
    }

    /// A corruption error for a record of `column` that does not decode.
    pub(super) fn undecodable(column: &'static str, key: &[u8], reason: &DecodeError) -> Self {
        Self::corrupt(column, key, reason.to_string())
    }

    /// A corruption error for a record of `column` whose key or value has the wrong form.
    pub(super) fn malformed(column: &'static str, key: &[u8]) -> Self {
        Self::corrupt(column, key, "malformed entry".into())
    }

    /// A corruption error for a record of `column`.
    pub(super) fn corrupt(column: &'static str, key: &[u8], reason: String) -> Self {
        Self::Damaged { column, key: hex::encode(key), reason }
    }
}

/// Whether an error message contains an OS disk error (full, over quota, read-only, I/O error or no
/// file descriptor). The database itself may then be intact.
pub fn mentions_disk_failure(error: &str) -> bool {
    advice_for(error).is_some()
}

/// The remedy for the disk failure that an error message mentions, if any.
fn advice_for(error: &str) -> Option<&'static str> {
    let (_, advice) = DISK_FAILURES.iter().find(|(failure, _)| error.contains(failure))?;
    Some(advice)
}

fn with_advice(error: &rocksdb::Error) -> String {
    let text: &str = error.as_ref();
    format!("{text}{}", advice_for(text).unwrap_or_default())
}
