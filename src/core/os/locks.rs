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

/// Returns the ID of the other process that has locked `path`, unless that is in another container.
pub fn holder(path: &Path) -> Option<u32> {
    query(path)?.pid?.as_raw_nonzero().get().try_into().ok()
}

/// Like [`holder`], for a file that this process never locks, and so need not keep open.
pub fn holder_of_foreign(path: &Path) -> Option<u32> {
    let lock = fcntl_getlk(File::open(path).ok()?, &FlockType::WriteLock.into());
    lock.ok()??.pid?.as_raw_nonzero().get().try_into().ok()
}

/// Returns whether another process has locked `path`, even one in another container.
pub fn is_held(path: &Path) -> bool {
    query(path).is_some()
}

fn query(path: &Path) -> Option<Flock> {
    let id = |file: Metadata| (file.dev(), file.ino());
    let lock = id(fs::metadata(path).ok()?);
    let mut files = sync::lock(&QUERIED);
    files.retain(|file| !file.metadata().is_ok_and(|open| open.nlink() == 0));
    let is_wanted = |file: &File| file.metadata().is_ok_and(|open| id(open) == lock);
    if !files.iter().any(is_wanted) {
        files.push(File::open(path).ok()?);
    }
    let file = files.iter().find(|file| is_wanted(file))?;
    fcntl_getlk(file, &FlockType::WriteLock.into()).ok()?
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
