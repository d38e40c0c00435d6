//! RocksDB's `LOCK` file: acquiring it without opening the database, and finding the process that
//! holds it.

use std::fs::File;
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
pub(crate) fn lock_holder(path: &Path) -> Option<u32> {
    quarry_core::os::locks::holder(&path.join("LOCK"))
}
