//! `node.json`, which advertises a running node's PID and addresses to local clients.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use quarry_core::os::files::{Readers, write_atomic};
use serde::{Deserialize, Serialize};

/// Name of the node file in the network's data directory.
pub(crate) const NODE_FILE: &str = "node.json";

/// Identifies the directory in which `node.json` was written, so that commands run on a copy of the
/// data directory do not reach the original's node.
#[derive(Debug, Serialize, Deserialize)]
struct DirIdentity {
    /// Canonical path. It differs if the directory was moved or is seen through another mount.
    path: String,
    /// Inode number. It is not stable on every file system.
    inode: Option<u64>,
}

impl DirIdentity {
    fn of(data_dir: &Path) -> io::Result<Self> {
        Ok(Self {
            path: fs::canonicalize(data_dir)?.to_string_lossy().into_owned(),
            inode: Some(fs::metadata(data_dir)?.ino()),
        })
    }

    /// Whether both identify the same directory. One matching field is enough, because a copy of
    /// the directory has both another path and another inode.
    fn is_same_directory(&self, other: &Self) -> bool {
        self.path == other.path || (self.inode.is_some() && self.inode == other.inode)
    }
}

/// The on-disk format. `N` is `NodeFile` for reading and `&NodeFile` for writing.
#[derive(Serialize, Deserialize)]
struct Content<N> {
    #[serde(flatten)]
    node: N,
    /// Absent in files written by older versions.
    #[serde(rename = "folder")]
    data_dir: Option<DirIdentity>,
}

/// A running node's PID and addresses. Written at startup and removed at shutdown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFile {
    /// The node's process ID.
    pub pid: u32,
    /// The JSON-RPC listen address.
    pub rpc: SocketAddr,
    /// The explorer's listen address, if enabled.
    pub explorer: Option<SocketAddr>,
    /// The P2P listen multiaddresses.
    #[serde(default)]
    pub p2p: Vec<String>,
    /// The mining address that the user has configured, even if the node does not mine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mining_address: Option<String>,
}

impl NodeFile {
    /// Writes the file atomically, because a partial file would make every CLI command fail.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        let content = serde_json::to_vec_pretty(&Content {
            node: self,
            data_dir: Some(DirIdentity::of(data_dir)?),
        })?;
        write_atomic(&data_dir.join(NODE_FILE), &content, Readers::Umask)
    }

    /// Reads the file. Returns `None` if it is missing or was copied from another data directory.
    ///
    /// # Errors
    /// The file cannot be read, or is corrupt ([`InvalidData`](io::ErrorKind::InvalidData)).
    pub fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        let bytes = match fs::read(data_dir.join(NODE_FILE)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                let file = data_dir.ancestors().find(|path| path.is_file());
                let message = format!("{} is not a directory", file.unwrap_or(data_dir).display());
                return Err(io::Error::new(error.kind(), message));
            }
            Err(error) => return Err(error),
        };
        let content: Content<Self> = serde_json::from_slice(&bytes).map_err(|error| {
            let message =
                format!("the file is corrupt ({error}); the node recreates it at startup");
            io::Error::new(io::ErrorKind::InvalidData, message)
        })?;
        let is_here = match &content.data_dir {
            Some(identity) => identity.is_same_directory(&DirIdentity::of(data_dir)?),
            None => true,
        };
        Ok(is_here.then_some(content.node))
    }

    /// Removes the file if it still has this node's PID.
    pub fn remove(&self, data_dir: &Path) {
        if matches!(Self::read(data_dir), Ok(Some(stored)) if stored.pid == self.pid) {
            // Clients detect a leftover file as stale, so failure is harmless.
            let _ = fs::remove_file(data_dir.join(NODE_FILE));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> NodeFile {
        NodeFile {
            pid: 7,
            rpc: "127.0.0.1:7668".parse().expect("an address"),
            explorer: None,
            p2p: vec!["/ip4/127.0.0.1/tcp/7667".to_owned()],
            mining_address: None,
        }
    }

    /// `quarry --datadir COPY rpc stop` must not stop the node running on the original directory.
    #[test]
    fn copied_node_file_is_ignored_but_moved_and_legacy_ones_are_read() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let [first, copy, moved] = ["first", "copy", "moved"].map(|name| dir.path().join(name));
        fs::create_dir(&first).expect("writable directory");
        fs::create_dir(&copy).expect("writable directory");
        node().write(&first).expect("writable directory");
        assert_eq!(NodeFile::read(&first).expect("valid node file"), Some(node()));
        fs::copy(first.join(NODE_FILE), copy.join(NODE_FILE)).expect("writable directory");
        assert_eq!(NodeFile::read(&copy).expect("valid node file"), None);
        if cfg!(unix) {
            // Like a Docker volume, which has a different path outside its container.
            fs::rename(&first, &moved).expect("writable directory");
            assert_eq!(NodeFile::read(&moved).expect("valid node file"), Some(node()));
        }
        let old = serde_json::to_vec(&node()).expect("serializable");
        fs::write(copy.join(NODE_FILE), old).expect("writable directory");
        assert_eq!(NodeFile::read(&copy).expect("valid node file"), Some(node()));
    }

    #[test]
    fn error_names_a_file_that_is_in_place_of_the_data_directory() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let file = dir.path().join("data");
        fs::write(&file, "").expect("writable directory");
        if cfg!(unix) {
            let error = NodeFile::read(&file.join("regtest")).expect_err("path is not a directory");
            let what = format!("{} is not a directory", file.display());
            assert_eq!(error.to_string(), what);
        }
    }
}
