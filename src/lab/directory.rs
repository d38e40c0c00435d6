//! A lab's files: its lock, which files it may replace, and which nodes it has added.
//!
//! A mistyped `--datadir` can name another program's directory, so a file is replaced or deleted
//! only if its content, or that of a file beside it, shows that Quarry wrote it.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::process::fatal_error;
use super::remote::Remote;
use super::{Lab, LabError};
use crate::node::{DataDir, NetworkDir, read_small_file};
use crate::os::files::create_private_dir_all;

/// The file in a node's data directory that receives its standard error.
pub(super) const LOG: &str = "node.log";
/// An empty file beside the database of a node that `add` has created.
const ADDED: &str = "added";
/// How long to wait for the lab's lock, which a lab that has just shut down may still hold.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

impl Lab {
    /// Returns the path of a detached lab's log.
    pub(crate) fn log_file(&self) -> PathBuf {
        self.path().join("lab.log")
    }

    fn lock_file(&self) -> PathBuf {
        self.path().join("lock")
    }

    /// Creates the lab's directory and opens its lock file, unless the files that the lab would
    /// replace there are another program's.
    pub(crate) fn claim(&self) -> Result<File, LabError> {
        let (dir, lock, remote, log) = (
            self.path(),
            self.lock_file(),
            self.remote_file(),
            self.log_file(),
        );
        // Every lab leaves an empty lock file.
        let has_own_lock =
            (lock.symlink_metadata()).is_ok_and(|found| found.is_file() && found.len() == 0);
        let has_own_remote = read_small_file(&remote)
            .is_ok_and(|text| serde_json::from_str::<Remote>(&text).is_ok());
        let has_own_log = has_own_lock || has_own_remote || fatal_error(&log).is_some();
        for (path, is_own) in [
            (&lock, has_own_lock),
            (&remote, has_own_remote || has_own_lock),
            (&log, has_own_log),
        ] {
            if exists(path) && !is_own {
                return Err(LabError::Foreign(path.clone()));
            }
        }
        create_private_dir_all(&dir)
            .map_err(LabError::io(format!("create directory {}", dir.display())))?;
        let file = File::options().create(true).append(true).open(&lock);
        file.map_err(LabError::io(format!("write {}", lock.display())))
    }

    /// Locks the lab against a second process. The OS releases the lock when this process exits.
    pub(super) fn lock(&self) -> Result<File, LabError> {
        let file = self.claim()?;
        let begin = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) if begin.elapsed() < LOCK_TIMEOUT => {
                    sleep(POLL_INTERVAL);
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(LabError::AlreadyRunning(self.datadir.path().to_owned()));
                }
                Err(TryLockError::Error(source)) => {
                    let action = format!("lock {}", self.lock_file().display());
                    return Err(LabError::io(action)(source));
                }
            }
        }
    }

    /// Returns true while a lab process holds the lock, which it does until its nodes have exited.
    pub(crate) fn is_locked(&self) -> io::Result<bool> {
        match File::open(self.lock_file())?.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Deletes the chains, wallets and logs of these nodes. Their settings and all else stay.
    pub(super) fn erase_nodes(&self, nodes: &[&DataDir]) -> Result<(), LabError> {
        let root = self.path();
        let mut below_root =
            (nodes.iter()).flat_map(|node| node.path().ancestors().take_while(|dir| **dir != root));
        if let Some(link) = below_root.find(|dir| dir.is_symlink()) {
            return Err(LabError::invalid(format!(
                "{} is a symbolic link, and Quarry deletes nothing through one; remove the link",
                link.display()
            )));
        }
        nodes.iter().try_for_each(|node| {
            let action = format!("delete the data in {}", node.path().display());
            erase_node(node).map_err(LabError::io(action))
        })
    }
}

fn erase_node(node: &DataDir) -> io::Result<()> {
    node.erase(&[ADDED])?;
    if node.has_own_spec() {
        for path in [node.path().join(LOG), node.spec_file()] {
            if exists(&path) {
                fs::remove_file(path)?;
            }
        }
        // This fails if the user has files there, which is the intended result.
        let _ = fs::remove_dir(node.path());
    }
    Ok(())
}

/// Fails if starting a node in this directory would replace a file that Quarry did not write.
pub(super) fn check_node(node: &DataDir) -> Result<(), LabError> {
    let (spec, log) = (node.spec_file(), node.path().join(LOG));
    let has_own_spec = node.has_own_spec();
    if exists(&spec) && !has_own_spec {
        return Err(LabError::Foreign(spec));
    }
    if log.is_symlink() || exists(&log) && !has_own_spec {
        return Err(LabError::Foreign(log));
    }
    Ok(())
}

/// Returns the `node-N` directories in `root`, with their numbers.
pub(super) fn node_dirs(root: &Path) -> Vec<(usize, DataDir)> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    let dirs = entries.filter_map(|entry| {
        let name = entry.file_name();
        let number: usize = name.to_str()?.strip_prefix("node-")?.parse().ok()?;
        // The lab never writes `node-01` or `node-+1`.
        (name == format!("node-{number}").as_str()).then(|| (number, DataDir::new(entry.path())))
    });
    dirs.collect()
}

/// Returns true if `add` has created the node with this chain.
pub(super) fn is_added(chain: &NetworkDir) -> bool {
    chain.path().join(ADDED).is_file()
}

/// Records that `add` has created the node with this chain, so that it returns with the lab.
pub(super) fn mark_added(chain: &NetworkDir) -> Result<(), LabError> {
    let path = chain.path().join(ADDED);
    let file = File::options().create(true).append(true).open(&path);
    file.map(drop)
        .map_err(LabError::io(format!("write {}", path.display())))
}
