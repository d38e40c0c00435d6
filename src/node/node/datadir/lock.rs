//! RocksDB's `LOCK` file: acquiring it without opening the database, and finding the process that
//! holds it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Holds a database's `LOCK` file, which keeps all other processes, including those in other
/// containers, from opening the database.
///
/// A POSIX lock belongs to the process and is released when any descriptor of the file is closed.
/// So this process must not open the file elsewhere while it holds the lock.
pub(crate) struct DatabaseLock {
    _file: File,
}

impl DatabaseLock {
    /// Locks the database in `path`. Returns `None` if another process holds the lock.
    pub fn acquire(path: &Path) -> io::Result<Option<Self>> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(path.join("LOCK"))?;
        Ok(lock(&file)?.then_some(Self { _file: file }))
    }
}

#[cfg(unix)]
fn lock(file: &File) -> io::Result<bool> {
    use rustix::fs::{FlockOperation, fcntl_lock};
    use rustix::io::Errno;

    match fcntl_lock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(true),
        Err(Errno::ACCESS | Errno::AGAIN) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// On other platforms RocksDB opens the file exclusively, so a successful open proves that it is
/// unlocked.
#[cfg(not(unix))]
fn lock(_: &File) -> io::Result<bool> {
    Ok(true)
}

/// Returns the ID of the process that holds the lock of the database in `path`, for use in
/// messages. `None` does not prove that the database is unlocked: Linux does not list processes in
/// other containers.
#[cfg(target_os = "linux")]
pub(crate) fn lock_holder(path: &Path) -> Option<u32> {
    use std::io::{BufRead, BufReader, Read};
    use std::os::unix::fs::MetadataExt;

    let lock = fs::metadata(path.join("LOCK")).ok()?;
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
        pid.filter(|pid| has_open(*pid, &lock))
    })
}

/// Returns true if process `pid` has `file` open, or if its descriptors cannot be listed. The inode
/// alone is ambiguous across file systems, and the device number in `/proc/locks` does not always
/// match the one from `stat`.
#[cfg(target_os = "linux")]
fn has_open(pid: u32, file: &fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt;

    let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return true;
    };
    let mut files = files
        .flatten()
        .filter_map(|open| fs::metadata(open.path()).ok());
    files.any(|open| (open.dev(), open.ino()) == (file.dev(), file.ino()))
}

/// Other platforms do not reveal lock holders. Callers fall back on `node.json` and on RocksDB's
/// lock error.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lock_holder(path: &Path) -> Option<u32> {
    let _ = fs::metadata(path);
    None
}
