//! A network of many nodes on one machine, each in its own process.
//!
//! The nodes are ordinary `quarry` nodes, observed and controlled only over RPC. This module
//! returns data and errors; `cli` prints them.
//!
//! | module | purpose |
//! |---|---|
//! | `process` | starts, watches and stops the node processes |
//! | `status` | polls each node's status |
//! | `links` | partitions and reconnects the network |
//! | `connectivity` | derives partitions and convergence from the nodes' status |

mod connectivity;
mod links;
mod process;
mod status;

use std::fmt::Display;
use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use crate::miner::MinerConfigError;
use crate::node::DataDir;
use crate::rpc::ClientError;

pub(crate) use connectivity::{count_tips, partitions};
pub(crate) use process::{ERROR_PREFIX, Options, Supervisor};
pub(crate) use status::{Status, watch};

/// The allowed node counts, which are also the possible node numbers.
pub(crate) const NODES: RangeInclusive<u64> = 1..=50;

/// A lab on disk: the `network` subdirectory of a data directory. It holds one data directory per
/// node, and may or may not be running.
#[derive(Debug, Clone)]
pub(crate) struct Lab {
    datadir: DataDir,
}

impl Lab {
    /// Refers to the lab inside `datadir`.
    pub(crate) const fn new(datadir: DataDir) -> Self {
        Self { datadir }
    }

    /// Returns the directory that contains the nodes' data directories.
    pub(crate) fn path(&self) -> PathBuf {
        self.datadir.path().join("network")
    }

    /// Returns the data directory of a node. Node numbers start at 1.
    pub(crate) fn node_dir(&self, number: impl Display) -> DataDir {
        DataDir::new(self.path().join(format!("node-{number}")))
    }
}

/// A lab operation failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LabError {
    /// Another supervisor holds the lab's lock file.
    #[error("a network is running in {} already; use another --datadir for a second network", .0.display())]
    AlreadyRunning(PathBuf),
    /// Another process has the database of one of the nodes open.
    #[error("a network is running in {} already (process {pid} is its node {number}); use another --datadir for a second network", .datadir.display())]
    NodeInUse {
        datadir: PathBuf,
        number: usize,
        pid: u32,
    },
    /// None of the lab's nodes is running.
    #[error("no network is running in {}", .0.display())]
    NotRunning(PathBuf),
    /// The running nodes use another chain than the selected one.
    #[error("the network running in {} is not '{chain}': omit --chain", .datadir.display())]
    OtherChain { datadir: PathBuf, chain: String },
    /// A partition needs two running nodes. `stopped` lists the nodes that have a data directory
    /// but are not running.
    #[error("cannot partition a network with only one running node")]
    SingleNode { stopped: Vec<u64> },
    /// A node process exited. `reason` is taken from its log.
    #[error("node {number} exited: {reason}\nsee its log, {}", .log.display())]
    NodeExited {
        number: usize,
        reason: String,
        log: PathBuf,
    },
    /// Some nodes missed the shutdown timeout and were killed.
    #[error("some nodes did not stop within {seconds} s and were killed; their data is intact")]
    Killed { seconds: u64 },
    /// A file or process operation failed.
    #[error("cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    /// The CPU share computed for each node is out of range.
    #[error("{0}")]
    CpuShare(#[from] MinerConfigError),
    /// An RPC call to a node failed.
    #[error("{0}")]
    Rpc(#[from] ClientError),
}
