//! RocksDB's `LOCK` file: acquiring it without opening the database, and finding the process that
//! holds it.

use std::fs::File;
use std::io;
use std::path::Path;

use quarry_core::os::locks;
use quarry_rpc::{Client, NodeFile};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::NetworkDir;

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
    pub(crate) fn acquire(path: &Path) -> io::Result<Option<Self>> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join("LOCK"))?;
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Self { _file: file })),
            Err(Errno::ACCESS | Errno::AGAIN) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// The kind of process that is using a network's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occupant {
    /// A node with this process ID, which may be that of another container.
    Node(u32),
    /// A command, or a node that is starting or stopping.
    Process,
}

impl NetworkDir {
    /// Returns the process that is using this directory, if any. The file `node.json` is not proof
    /// of a running node, because a killed node leaves it behind. So the lock or an RPC response
    /// must confirm it.
    pub fn occupant(&self) -> Option<Occupant> {
        let holder = self.lock_holder_pid();
        let is_locked = locks::is_held(&self.database().join("LOCK"));
        if let Some(pid) = self.recorded_pid()
            && is_locked
            && holder.is_none_or(|holder| holder == pid)
        {
            return Some(Occupant::Node(pid));
        }
        // The check above misses two kinds of node: one that has released the lock to restore a
        // snapshot, and one in a container, whose process ID differs from the recorded one. Both
        // still respond to RPC requests.
        if let Ok(client) = Client::find(self.path()) {
            return Some(Occupant::Node(client.node().pid));
        }
        is_locked.then_some(Occupant::Process)
    }

    /// Returns the process ID in `node.json`, or `None` if the file is missing or unreadable. That
    /// process may no longer be running.
    pub(crate) fn recorded_pid(&self) -> Option<u32> {
        NodeFile::read(self.path()).ok().flatten().map(|node| node.pid)
    }
}

/// Returns the ID of the process that holds the lock of the database in `path`, unless that is in
/// another container.
pub(crate) fn lock_holder(path: &Path) -> Option<u32> {
    locks::holder(&path.join("LOCK"))
}
