//! The temporary data directory of `up --ephemeral`.
//!
//! It is `<network>.ephemeral` inside the usual data directory, so that commands find the node with
//! the flags that started it. The node holds a lock on the directory, and deletes the directory when
//! it is asked to stop. So a directory without a lock shows that its node has died.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{create_private_dir_all, skip_syncs_in};

use super::erase::is_directory;
use super::{DataDir, NetworkDir, readable_entries};
use crate::config::small_file::read_small_file;

/// The extension that follows the network's name. No network name contains a dot.
const EXTENSION: &str = "ephemeral";
/// The file in which a failed node leaves its error.
const FAILURE_FILE: &str = "failure";
/// Attempts to take the lock, which a command holds for an instant when it looks for the node.
const LOCK_TRIES: u32 = 50;
/// Interval between those attempts.
const LOCK_PAUSE: Duration = Duration::from_millis(10);

impl DataDir {
    /// Returns the data directory that an ephemeral node of network `spec` uses.
    pub fn ephemeral(&self, spec: &ChainSpec) -> Self {
        Self(self.0.join(&spec.name).with_extension(EXTENSION))
    }

    /// Returns the data directory that commands for network `spec` use now: that of its ephemeral
    /// node if there is one, running or dead, and otherwise this one.
    pub fn in_use_for(&self, spec: &ChainSpec) -> Self {
        let ephemeral = self.ephemeral(spec);
        if is_directory(ephemeral.path()) { ephemeral } else { self.clone() }
    }

    /// Returns true if an ephemeral node of network `spec` is running.
    pub fn runs_ephemeral(&self, spec: &ChainSpec) -> bool {
        is_locked(self.ephemeral(spec).path())
    }

    /// If the ephemeral node of network `spec` has died, returns a message with the reason and the
    /// path of its log.
    pub fn ephemeral_death(&self, spec: &ChainSpec) -> Option<String> {
        let dir = self.ephemeral(spec);
        // Check the lock first, because a node that stops deletes the directory before it unlocks it.
        if is_locked(dir.path()) || !is_directory(dir.path()) {
            return None;
        }
        // A node that was killed has written no failure file, so a read error means "no reason".
        let recorded = read_small_file(&dir.path().join(FAILURE_FILE)).unwrap_or_default();
        let reason = if recorded.is_empty() { "it was killed or it crashed" } else { &recorded };
        let mut text = format!("the ephemeral node of network '{}' has died: {reason}", spec.name);
        let log = dir.network(spec).log_file();
        if log.exists() {
            text += &format!("\nsee its log, {}", log.display());
        }
        Some(text)
    }

    /// Lists the entries that may be network directories, including those of ephemeral nodes.
    pub fn networks(&self) -> impl Iterator<Item = NetworkDir> {
        readable_entries(&self.0).map(|entry| {
            let path = entry.path();
            let is_ephemeral = path.extension() == Some(EXTENSION.as_ref());
            match path.file_stem() {
                Some(name) if is_ephemeral && is_locked(&path) => NetworkDir(path.join(name)),
                _ => NetworkDir(path),
            }
        })
    }
}

/// Returns true if the directory `path` exists and is locked exclusively, even by this process.
fn is_locked(path: &Path) -> bool {
    let is_held = |dir: File| matches!(dir.try_lock_shared(), Err(TryLockError::WouldBlock));
    path.is_dir() && File::open(path).is_ok_and(is_held)
}

/// Owns an ephemeral data directory. If it is dropped without [`Self::delete`], as in a panic, its
/// node counts as dead.
#[derive(Debug)]
pub struct Ephemeral {
    path: PathBuf,
    log: PathBuf,
    /// The parent directories that did not exist before, innermost first.
    created: Vec<PathBuf>,
    _lock: File,
}

impl Ephemeral {
    /// Creates and locks the ephemeral directory inside `selected`, and leaves its contents alone.
    fn open(selected: &DataDir, spec: &ChainSpec) -> io::Result<Self> {
        let dir = selected.ephemeral(spec);
        let path = dir.path().to_owned();
        let created =
            path.ancestors().skip(1).take_while(|dir| !dir.exists()).map(Path::to_owned).collect();
        let lock = lock(&path)?;
        Ok(Self { path, log: dir.network(spec).log_file(), created, _lock: lock })
    }

    /// Creates and locks the directory that [`DataDir::ephemeral`] returns, and empties it of
    /// anything that a dead node left. The log of that node is kept. From then on, this process does
    /// not fsync the blocks and wallets that it writes there.
    ///
    /// # Errors
    /// Another ephemeral node is using the directory, or an I/O error.
    pub fn create(selected: &DataDir, spec: &ChainSpec) -> io::Result<Self> {
        let ephemeral = Self::open(selected, spec)?;
        ephemeral.keep_log();
        for entry in fs::read_dir(&ephemeral.path)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        skip_syncs_in(&ephemeral.path)?;
        Ok(ephemeral)
    }

    /// Deletes the directory of a dead node. Returns the new path of its log, if it had one.
    ///
    /// # Errors
    /// The node is running, or an I/O error.
    pub fn clear(selected: &DataDir, spec: &ChainSpec) -> io::Result<Option<PathBuf>> {
        let ephemeral = Self::open(selected, spec)?;
        let log = ephemeral.keep_log();
        ephemeral.delete()?;
        Ok(log)
    }

    /// Moves the log out of the directory, unless it is empty, and returns its new path. It
    /// replaces the log that was kept before.
    pub fn keep_log(&self) -> Option<PathBuf> {
        let metadata = self.log.symlink_metadata().ok()?;
        // A log behind a symbolic link may be one of the user's files.
        let is_plain_file = metadata.is_file() && self.log.parent().is_some_and(is_directory);
        if !is_plain_file || metadata.len() == 0 {
            return None;
        }
        let target = self.path.with_extension(format!("{EXTENSION}.log"));
        fs::rename(&self.log, &target).ok()?;
        Some(target)
    }

    /// Leaves the directory in place, so that later commands fail and report `reason`.
    pub fn mark_failed(self, reason: &str) {
        // If the disk is full, the directory alone still shows that the node has died.
        let _ = fs::write(self.path.join(FAILURE_FILE), reason);
    }

    /// Deletes the directory.
    pub fn delete(self) -> io::Result<()> {
        fs::remove_dir_all(&self.path)?;
        for parent in &self.created {
            // This fails, as intended, if anything else has been stored there since.
            let _ = fs::remove_dir(parent);
        }
        Ok(())
    }
}

/// Creates the directory `path` if necessary, and locks it until the returned file is dropped.
fn lock(path: &Path) -> io::Result<File> {
    // Emptying the directory must not reach through a link into the user's files.
    if path.is_symlink() {
        return Err(io::Error::other("it is a symbolic link"));
    }
    for _ in 0..LOCK_TRIES {
        create_private_dir_all(path)?;
        let dir = File::open(path)?;
        match dir.try_lock() {
            // A stopping node may have deleted the directory since it was opened.
            Ok(()) if is_locked(path) => return Ok(dir),
            Ok(()) | Err(TryLockError::WouldBlock) => sleep(LOCK_PAUSE),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    let message =
        "it is in use by a running ephemeral node: stop it first, or choose another --datadir";
    Err(io::Error::new(io::ErrorKind::ResourceBusy, message))
}
