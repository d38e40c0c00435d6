//! Finds the process that holds the POSIX lock of a file.

use std::fs::{self, File, Metadata};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;

use rustix::process::{FlockType, fcntl_getlk};

use super::process::has_procfs;
use crate::util::sync;

/// The files whose locks have been queried. Closing any descriptor of a file would release this
/// process's own lock on it, so each stays open until it is deleted.
static QUERIED: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// Returns the ID of the process that has locked `path`. It does not find a process in another
/// container, nor, without `/proc`, the calling process.
pub fn holder(path: &Path) -> Option<u32> {
    let lock = fs::metadata(path).ok()?;
    if has_procfs() {
        listed_holder(&lock)
    } else {
        queried_holder(path, &lock)
    }
}

fn is_same_file(a: &Metadata, b: &Metadata) -> bool {
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}

fn listed_holder(lock: &Metadata) -> Option<u32> {
    let inode = lock.ino().to_string();
    // proc_locks(5): in `1: POSIX  ADVISORY  WRITE 1234 fd:01:5678 0 EOF`, 1234 is the process ID
    // and 5678 the inode.
    let mut locks = String::new();
    // Each read resumes at a line number, so it skips a line if any process has released a lock
    // since the previous one. With the buffer, a read takes a whole page of lines.
    let mut list = BufReader::new(File::open("/proc/locks").ok()?);
    list.fill_buf().ok()?;
    list.read_to_string(&mut locks).ok()?;
    locks.lines().find_map(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        let held = words.get(1) == Some(&"POSIX");
        let locked_inode = words.get(5)?.rsplit(':').next()?;
        let pid = (held && locked_inode == inode).then(|| words.get(4)?.parse().ok())?;
        pid.filter(|pid| has_open(*pid, lock))
    })
}

/// Returns true if process `pid` has `file` open, or if its descriptors cannot be listed. The inode
/// alone is ambiguous across file systems, and the device number in `/proc/locks` does not always
/// match the one from `stat`.
fn has_open(pid: u32, file: &Metadata) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return true;
    };
    let mut files = files
        .flatten()
        .filter_map(|open| fs::metadata(open.path()).ok());
    files.any(|open| is_same_file(&open, file))
}

fn queried_holder(path: &Path, lock: &Metadata) -> Option<u32> {
    let mut files = sync::lock(&QUERIED);
    files.retain(|file| !file.metadata().is_ok_and(|open| open.nlink() == 0));
    let is_wanted = |file: &File| file.metadata().is_ok_and(|open| is_same_file(&open, lock));
    if !files.iter().any(is_wanted) {
        files.push(File::open(path).ok()?);
    }
    let file = files.iter().find(|file| is_wanted(file))?;
    let conflict = fcntl_getlk(file, &FlockType::WriteLock.into()).ok()??;
    conflict.pid?.as_raw_nonzero().get().try_into().ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::fs::{FlockOperation, fcntl_lock};

    use super::*;

    #[test]
    fn query_keeps_the_lock_of_this_process() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fcntl_lock(&file, FlockOperation::LockExclusive).unwrap();
        let lock = file.as_file().metadata().unwrap();
        assert_eq!(queried_holder(file.path(), &lock), None);
        // A long list can skip a line while other processes release their locks.
        let listed = (0..10).find_map(|_| listed_holder(&lock));
        assert_eq!(listed, Some(std::process::id()));
    }
}
