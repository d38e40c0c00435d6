//! Named snapshots of a network's chain, mempool and wallets.
//!
//! ```text
//! <network>/snapshots/NAME/snapshot.json   the manifest
//! <network>/snapshots/NAME/db              a RocksDB checkpoint; tables are hard links if possible
//! <network>/snapshots/NAME/mempool.dat     and fees.dat
//! <network>/snapshots/NAME/wallet.json     and wallets/, as in the data directory, but without keys
//! <network>/snapshots/.restoring           the name of the snapshot that is being restored
//! <network>/snapshots/.scratch             a snapshot that is being written or deleted
//! ```
//!
//! A restore has two steps. `begin_restore` validates the snapshot and writes `.restoring`, and can
//! run while the chain is open. `finish_restore` replaces the data once the chain is closed.
//!
//! # Invariants
//! - A snapshot appears and disappears by one rename. It never changes, except that a snapshot of an
//!   old release loses the keys of an encrypted wallet.
//! - Writing `.restoring` commits a restore; nothing else has changed before. While that file
//!   exists, opening the chain first repeats the whole restore. So an interrupted restore
//!   leaves the old state or the new one.
//! - A restore never replaces or deletes a wallet file, so no key is lost.
//! - Every change, and every opening of the chain, holds the lock on the `snapshots` directory.

mod files;
mod wallets;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quarry_chain::ChainReader;
use quarry_chain::storage::{self, StorageError};
use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{Readers, create_private_dir, create_private_dir_all, write_atomic};
use quarry_core::primitives::{BlockHash, unix_now};
use quarry_core::util::log;
use serde::{Deserialize, Serialize};

use crate::WalletError;

const MANIFEST: &str = "snapshot.json";
const DATABASE: &str = "db";
const MEMPOOL_FILES: [&str; 2] = ["mempool.dat", "fees.dat"];
const RESTORING: &str = ".restoring";
/// Follows the snapshot's name in `.restoring` if the restore also deletes the payment IDs
/// (idempotency keys) that the wallets have recorded since the snapshot was saved.
const FORGET_IDS: &str = " forget-ids";
const SCRATCH: &str = ".scratch";

/// The format of the manifest and of the directory that it describes.
const VERSION: u32 = 1;
/// Maximum length of a snapshot's name.
const MAX_NAME: usize = 64;
/// The mock time that stands for the system clock.
const SYSTEM_CLOCK: u64 = 0;

/// A snapshot operation failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum SnapshotError {
    #[error(
        "invalid snapshot name: use 1 to {MAX_NAME} letters, digits, '.', '_' and '-', starting \
         with a letter or digit"
    )]
    Name,
    #[error("there is no snapshot named '{0}'")]
    NotFound(String),
    #[error("a snapshot named '{0}' exists already: delete it first, or choose another name")]
    Exists(String),
    #[error("snapshot '{name}' cannot be used: {reason}")]
    Unusable { name: String, reason: String },
    #[error(
        "snapshot '{0}' has no clock, because an older version saved it: restore it without the \
         clock and call setmocktime, or save it again"
    )]
    NoClock(String),
    #[error("snapshot '{0}' is still being restored")]
    Restoring(String),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Wallet(#[from] WalletError),
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

type Result<T> = std::result::Result<T, SnapshotError>;

/// Returns a function that attaches `path` to an I/O error.
fn io_error_at(path: &Path) -> impl Fn(io::Error) -> SnapshotError {
    move |source| SnapshotError::Io { path: path.to_owned(), source }
}

/// The description of a snapshot. Its fields are part of RPC results and of `--json` output.
#[derive(Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Snapshot {
    pub name: String,
    pub height: u32,
    pub hash: BlockHash,
    /// When it was saved, in Unix seconds.
    pub time: u64,
    /// The node's mock time at the save, or 0 for the system clock. Older snapshots lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mocktime: Option<u64>,
    /// What a save has left out, or how the state after a restore differs from the saved one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Snapshot {
    /// Adds a warning if `mock_time`, which applies after the restore, is not the saved one.
    pub fn compare_clock(&mut self, mock_time: u64) {
        let describe = |time: u64| match time {
            SYSTEM_CLOCK => "the system clock".to_owned(),
            time => format!("the mock time {time}"),
        };
        // A snapshot without a clock was most likely saved under the system clock.
        let (saved, remedy) = match self.mocktime {
            Some(saved) => (saved, "restore it with --clock (clock=true over RPC)"),
            None => (SYSTEM_CLOCK, "call setmocktime before the restore"),
        };
        if saved != mock_time {
            let saved = self.mocktime.map_or("an unknown clock".to_owned(), describe);
            self.warnings.push(format!(
                "the node uses {}, but the snapshot was saved under {saved}, so time locks and \
                 the mempool's expiry may differ: {remedy}",
                describe(mock_time)
            ));
        }
    }
}

/// The content of `snapshot.json`. The fields that `Snapshot` also has mean the same here.
#[derive(Serialize, Deserialize)]
struct Manifest {
    version: u32,
    chain_id: String,
    height: u32,
    hash: BlockHash,
    time: u64,
    /// See [`Snapshot::mocktime`]. Releases that do not know this field ignore it.
    mocktime: Option<u64>,
    /// The size of each database file, to detect a corrupt snapshot before it replaces the chain.
    database: BTreeMap<String, u64>,
}

impl Manifest {
    fn describe(&self, name: &str) -> Snapshot {
        Snapshot {
            name: name.to_owned(),
            height: self.height,
            hash: self.hash,
            time: self.time,
            mocktime: self.mocktime,
            warnings: Vec::new(),
        }
    }
}

/// A restore that has been committed and not finished, as [`RESTORING`] records it.
struct PendingRestore {
    name: String,
    /// Whether the restore deletes the payment IDs that the snapshot lacks.
    forgets_ids: bool,
}

/// The snapshots of one network. All methods block.
#[derive(Debug)]
pub struct Snapshots {
    /// The network's directory.
    network: PathBuf,
    /// The network's `snapshots` subdirectory, which need not exist.
    dir: PathBuf,
}

/// Proof that the caller holds the lock on the `snapshots` directory.
pub struct Lock {
    /// `None` if the directory does not exist, so that there is nothing to lock.
    _dir: Option<File>,
}

impl Snapshots {
    /// Refers to the snapshots in a network's directory.
    pub fn of(network: &Path) -> Self {
        Self { network: network.to_owned(), dir: network.join("snapshots") }
    }

    /// Returns the data directory, which holds the wallets and the network's directory.
    fn data_dir(&self) -> &Path {
        self.network.parent().unwrap_or(&self.network)
    }

    /// Waits until no other process is changing a snapshot or opening the chain.
    pub fn lock(&self) -> Result<Lock> {
        if !self.dir.is_dir() {
            return Ok(Lock { _dir: None });
        }
        let dir = File::open(&self.dir).map_err(io_error_at(&self.dir))?;
        dir.lock().map_err(io_error_at(&self.dir))?;
        Ok(Lock { _dir: Some(dir) })
    }

    /// Validates a snapshot name, and returns the path of its directory, which need not exist.
    fn path(&self, name: &str) -> Result<PathBuf> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.len() <= MAX_NAME
            && name.chars().all(is_allowed);
        if !is_valid {
            return Err(SnapshotError::Name);
        }
        Ok(self.dir.join(name))
    }

    fn existing_path(&self, name: &str) -> Result<PathBuf> {
        let path = self.path(name)?;
        if !path.is_dir() {
            return Err(SnapshotError::NotFound(name.to_owned()));
        }
        Ok(path)
    }

    /// Reads a snapshot's manifest. Fails if its format version is not supported.
    fn manifest(&self, name: &str) -> Result<Manifest> {
        let bytes = fs::read(self.existing_path(name)?.join(MANIFEST));
        let manifest = bytes.and_then(|bytes| Ok(serde_json::from_slice::<Manifest>(&bytes)?));
        match manifest {
            Ok(manifest) if manifest.version == VERSION => Ok(manifest),
            Ok(_) => Err(unusable(name, "a newer version of quarry saved it")),
            Err(error) => Err(unusable(name, &format!("cannot read {MANIFEST}: {error}"))),
        }
    }

    /// Returns the mock time under which a snapshot was saved, or 0 for the system clock.
    pub fn mock_time(&self, name: &str) -> Result<u64> {
        self.manifest(name)?.mocktime.ok_or_else(|| SnapshotError::NoClock(name.to_owned()))
    }

    /// Lists the snapshots, oldest first. Unreadable ones are logged and left out.
    pub fn list(&self) -> Result<Vec<Snapshot>> {
        let mut snapshots = Vec::new();
        for name in files::names(&self.dir)? {
            match self.manifest(&name) {
                Ok(manifest) => snapshots.push(manifest.describe(&name)),
                // This entry, such as `.scratch` or a plain file, is not a snapshot.
                Err(SnapshotError::Name | SnapshotError::NotFound(_)) => {}
                Err(error) => log::warn!("{error}"),
            }
        }
        snapshots.sort_by_key(|snapshot| (snapshot.time, snapshot.height));
        Ok(snapshots)
    }

    /// Saves the open chain, the mempool's files, the wallets' transactions and the mock time. A running node
    /// must have saved its mempool just before.
    pub fn save(&self, name: &str, chain: &ChainReader, mock_time: u64) -> Result<Snapshot> {
        let path = self.path(name)?;
        create_private_dir_all(&self.dir).map_err(io_error_at(&self.dir))?;
        let _lock = self.lock()?;
        if path.exists() {
            return Err(SnapshotError::Exists(name.to_owned()));
        }

        let scratch = self.dir.join(SCRATCH);
        files::remove(&scratch)?;
        let manifest = match self.write(&scratch, chain, mock_time) {
            Ok(manifest) => manifest,
            Err(error) => {
                // If the partial copy cannot be removed now, the next save removes it.
                let _ = files::remove(&scratch);
                return Err(error);
            }
        };
        fs::rename(&scratch, &path).map_err(io_error_at(&path))?;
        files::sync(&self.dir)?;
        Ok(manifest.describe(name))
    }

    /// Creates the directory `to`, and writes a complete snapshot into it.
    fn write(&self, to: &Path, chain: &ChainReader, mock_time: u64) -> Result<Manifest> {
        create_private_dir(to).map_err(io_error_at(to))?;
        // Copy the chain last. A running node may connect blocks meanwhile, and after a restore the
        // wallets and the mempool can catch up with a chain that is ahead of them.
        wallets::save(self.data_dir(), to)?;
        for file in MEMPOOL_FILES {
            files::mirror(&self.network.join(file), &to.join(file))?;
        }
        let database = to.join(DATABASE);
        let checkpoint = chain.checkpoint(&database)?;

        let manifest = Manifest {
            version: VERSION,
            chain_id: chain.spec().chain_id().to_string(),
            height: checkpoint.height,
            hash: checkpoint.tip,
            time: unix_now(),
            mocktime: Some(mock_time),
            database: files::sizes(&database)?,
        };
        let path = to.join(MANIFEST);
        let json = serde_json::to_vec_pretty(&manifest)
            .map_err(io::Error::from)
            .map_err(io_error_at(&path))?;
        write_atomic(&path, &json, Readers::Umask).map_err(io_error_at(&path))?;
        Ok(manifest)
    }

    /// Deletes a snapshot.
    pub fn delete(&self, name: &str) -> Result<()> {
        let _lock = self.lock()?;
        let path = self.existing_path(name)?;
        if self.pending()?.is_some_and(|pending| pending.name == name) {
            return Err(SnapshotError::Restoring(name.to_owned()));
        }
        let scratch = self.dir.join(SCRATCH);
        files::remove(&scratch)?;
        fs::rename(&path, &scratch).map_err(io_error_at(&path))?;
        files::remove(&scratch)
    }

    /// Returns true if a restore has been committed and not finished.
    pub fn is_restoring(&self) -> bool {
        self.dir.join(RESTORING).exists()
    }

    /// Reads the committed restore from `.restoring`, if there is one.
    fn pending(&self) -> Result<Option<PendingRestore>> {
        if !self.is_restoring() {
            return Ok(None);
        }
        let path = self.dir.join(RESTORING);
        let text = fs::read_to_string(&path).map_err(io_error_at(&path))?;
        Ok(Some(PendingRestore {
            name: text.replace(FORGET_IDS, ""),
            forgets_ids: text.ends_with(FORGET_IDS),
        }))
    }

    /// Reads a snapshot's manifest, and checks that its database is complete and belongs to `spec`.
    fn verify(&self, name: &str, spec: &ChainSpec) -> Result<Manifest> {
        let manifest = self.manifest(name)?;
        if manifest.chain_id != spec.chain_id().to_string() {
            return Err(unusable(name, "it belongs to another network"));
        }
        let actual_sizes = files::sizes(&self.path(name)?.join(DATABASE))?;
        for (file, size) in &manifest.database {
            if actual_sizes.get(file) != Some(size) {
                let reason = format!("its file {DATABASE}/{file} is missing or has changed");
                return Err(unusable(name, &reason));
            }
        }
        Ok(manifest)
    }

    /// Checks that a snapshot can be restored, and commits to that by writing `.restoring`. The
    /// chain may still be open; call `finish_restore` after closing it.
    ///
    /// If `forgets_ids` is set, the wallets also drop the payment IDs that the snapshot lacks, so
    /// that repeating such a payment request pays again.
    pub fn begin_restore(
        &self,
        _: &Lock,
        name: &str,
        spec: &ChainSpec,
        forgets_ids: bool,
    ) -> Result<Snapshot> {
        let manifest = self.verify(name, spec)?;
        let warnings = wallets::check(self.data_dir(), &self.path(name)?, spec, forgets_ids)?;
        let marker = self.dir.join(RESTORING);
        let text = [name, if forgets_ids { FORGET_IDS } else { "" }].concat();
        write_atomic(&marker, text.as_bytes(), Readers::Umask).map_err(io_error_at(&marker))?;
        Ok(Snapshot { warnings, ..manifest.describe(name) })
    }

    /// Fails if a committed restore lacks its snapshot, or a part of it. Changes nothing.
    pub fn check_pending(&self, spec: &ChainSpec) -> Result<()> {
        if let Some(pending) = self.pending()? {
            self.verify(&pending.name, spec)?;
        }
        Ok(())
    }

    /// Carries out the committed restore, if there is one.
    ///
    /// # Errors
    /// [`StorageError::InUse`] while the chain is open, even in this process. After any error, the
    /// restore is still pending.
    pub fn finish_restore(&self, _: &Lock, spec: &ChainSpec) -> Result<()> {
        let Some(PendingRestore { name, forgets_ids }) = self.pending()? else {
            return Ok(());
        };
        self.verify(&name, spec)?;
        let snapshot = self.path(&name)?;

        let database = self.network.join(DATABASE);
        create_private_dir_all(&database).map_err(io_error_at(&database))?;
        // Only RocksDB can tell whether a thread of this process still has the database open.
        storage::destroy(&database)?;
        files::clone_database(&snapshot.join(DATABASE), &database)?;
        for file in MEMPOOL_FILES {
            files::mirror(&snapshot.join(file), &self.network.join(file))?;
        }
        files::sync(&self.network)?;
        wallets::roll_back(self.data_dir(), &snapshot, spec, forgets_ids)?;

        files::remove(&self.dir.join(RESTORING))?;
        files::sync(&self.dir)?;
        log::info!(name, "snapshot restored");
        Ok(())
    }
}

fn unusable(name: &str, reason: &str) -> SnapshotError {
    SnapshotError::Unusable { name: name.to_owned(), reason: reason.to_owned() }
}
