//! Finds the process that holds the POSIX lock of a file.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;

use rustix::process::{Flock, FlockType, fcntl_getlk};

use crate::util::sync;

/// The files whose locks have been queried. Closing any descriptor of a file would release this
/// process's own lock on it, so each stays open until it is deleted.
static QUERIED: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// Returns the ID of the other process that has locked `path`. Returns `None` if there is no such
/// process, or if it is in another container.
pub fn holder(path: &Path) -> Option<u32> {
    holder_pid(query(path)?)
}

/// Like [`holder`], for a file that this process never locks, and so need not keep open.
pub fn holder_uncached(path: &Path) -> Option<u32> {
    let file = File::open(path).ok()?;
    holder_pid(conflicting_lock(&file)?)
}

/// Returns whether another process has locked `path`, even one in another container.
pub fn is_held(path: &Path) -> bool {
    query(path).is_some()
}

/// Returns another process's lock on `path`, and keeps the file open in [`QUERIED`].
fn query(path: &Path) -> Option<Flock> {
    let file_id = |metadata: Metadata| (metadata.dev(), metadata.ino());
    let path_id = file_id(fs::metadata(path).ok()?);
    let is_at_path =
        |file: &File| file.metadata().is_ok_and(|metadata| file_id(metadata) == path_id);
    let is_deleted = |file: &File| file.metadata().is_ok_and(|metadata| metadata.nlink() == 0);

    let mut files = sync::lock(&QUERIED);
    files.retain(|file| !is_deleted(file));
    if !files.iter().any(is_at_path) {
        files.push(File::open(path).ok()?);
    }
    let file = files.iter().find(|file| is_at_path(file))?;
    conflicting_lock(file)
}

/// Returns a lock that would prevent this process from locking `file` for writing.
fn conflicting_lock(file: &File) -> Option<Flock> {
    fcntl_getlk(file, &FlockType::WriteLock.into()).ok().flatten()
}

fn holder_pid(lock: Flock) -> Option<u32> {
    u32::try_from(lock.pid?.as_raw_nonzero().get()).ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::fs::{FlockOperation, fcntl_lock};

    use super::*;

    #[test]
    fn query_keeps_the_lock_of_this_process() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fcntl_lock(&file, FlockOperation::LockExclusive).unwrap();
        assert!(!is_held(file.path()));
        let (pid, inode) = (std::process::id(), file.as_file().metadata().unwrap().ino());
        let is_ours =
            |line: &str| line.contains(&format!(" {pid} ")) && line.contains(&format!(":{inode} "));
        let is_listed = || fs::read_to_string("/proc/locks").unwrap().lines().any(is_ours);
        // A long list can skip a line while other processes release their locks.
        assert!((0..10).any(|_| is_listed()));
    }
}
