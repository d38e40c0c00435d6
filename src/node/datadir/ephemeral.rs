//! The temporary data directory of `up --ephemeral`.
//!
//! It is `<network>.ephemeral` inside the usual data directory, so that commands find the node with
//! the flags that started it. The node holds a lock on the directory, which tells it apart from the
//! leftovers of a killed node.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use super::DataDir;
use crate::consensus::ChainSpec;
use crate::os::files::create_private_dir_all;

/// The extension that follows the network's name. No network name contains a dot.
const EXTENSION: &str = "ephemeral";
/// Attempts to take the lock, which a command holds for an instant when it looks for the node.
const LOCK_TRIES: u32 = 50;
/// Interval between those attempts.
const LOCK_PAUSE: Duration = Duration::from_millis(10);

impl DataDir {
    /// Returns the data directory that an ephemeral node of network `spec` uses.
    pub(crate) fn ephemeral(&self, spec: &ChainSpec) -> Self {
        Self(self.0.join(&spec.name).with_extension(EXTENSION))
    }

    /// Returns the data directory that commands for network `spec` use now: that of its ephemeral
    /// node while one is running, otherwise this one.
    pub(crate) fn in_use_for(&self, spec: &ChainSpec) -> Self {
        let ephemeral = self.ephemeral(spec);
        if is_locked(ephemeral.path()) {
            ephemeral
        } else {
            self.clone()
        }
    }

    /// Lists the paths that may be network directories, including those of ephemeral nodes.
    pub(crate) fn network_paths(&self) -> impl Iterator<Item = PathBuf> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries
            .map(|entry| entry.path())
            .map(|path| match path.file_stem() {
                Some(name) if path.extension() == Some(EXTENSION.as_ref()) && is_locked(&path) => {
                    path.join(name)
                }
                _ => path,
            })
    }
}

fn is_locked(path: &Path) -> bool {
    let is_held = |dir: File| matches!(dir.try_lock_shared(), Err(TryLockError::WouldBlock));
    path.is_dir() && File::open(path).is_ok_and(is_held)
}

/// Owns an ephemeral data directory, and deletes it when dropped.
#[derive(Debug)]
pub(crate) struct Ephemeral {
    path: PathBuf,
    /// The parent directories that did not exist before, innermost first.
    created: Vec<PathBuf>,
    _lock: File,
}

impl Ephemeral {
    /// Creates and locks the directory that [`DataDir::ephemeral`] returned, and empties it of
    /// anything that a killed node left.
    ///
    /// # Errors
    /// Another ephemeral node is using the directory, or an I/O error.
    pub(crate) fn create(dir: &DataDir) -> io::Result<Self> {
        let path = dir.path().to_owned();
        let missing = path.ancestors().skip(1).take_while(|dir| !dir.exists());
        let created = missing.map(Path::to_owned).collect();
        let lock = lock(&path)?;
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(Self {
            path,
            created,
            _lock: lock,
        })
    }
}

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

impl Drop for Ephemeral {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot delete the ephemeral data");
        }
        for parent in &self.created {
            // This fails, as intended, if anything else has been stored there since.
            let _ = fs::remove_dir(parent);
        }
    }
}
