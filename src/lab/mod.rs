//! A network of many nodes: processes that the lab starts, or running nodes that it attaches to.
//!
//! The nodes are ordinary `quarry` nodes, observed through `/events` and controlled over RPC. The
//! CLI, the dashboard and scenarios send [`Action`]s to one [`Controller`], and read one event log.
//! This module returns data and errors; `cli` prints them.
//!
//! | module | purpose |
//! |---|---|
//! | `plan`, `topology`, `values` | what a lab starts with, and its validation |
//! | `action`, `layout` | changes to a running lab, and the state that they intend |
//! | `controller`, `links` | applies actions, and makes the nodes follow the layout |
//! | `background` | the threads that pace the traffic and check the nodes |
//! | `member`, `process`, `session` | a node, its process, and the lab's connection to it |
//! | `directory` | the lab's files, and which of them it may replace |
//! | `attach` | finds the nodes that the lab has not started |
//! | `observer` | turns the nodes' event streams into the lab's events |
//! | `event`, `log`, `model`, `status` | the event log, and the state derived from it |
//! | `wallets`, `payments`, `rejection` | mining and payments on request |
//! | `traffic` | payments in the background |
//! | `dashboard`, `remote` | the HTTP server with the page, and the CLI's client for it |
//! | `scenario`, `report` | experiments from a file, and their results |

pub(crate) mod action;
pub(crate) mod attach;
mod background;
pub(crate) mod controller;
pub(crate) mod dashboard;
mod directory;
pub(crate) mod event;
pub(crate) mod layout;
pub(crate) mod links;
pub(crate) mod log;
mod member;
pub(crate) mod model;
mod observer;
mod payments;
pub(crate) mod plan;
mod process;
pub(crate) mod random;
mod rejection;
pub(crate) mod remote;
pub(crate) mod report;
pub(crate) mod scenario;
mod session;
pub(crate) mod status;
pub(crate) mod topology;
mod traffic;
pub(crate) mod values;
mod wallets;

use std::fmt::Display;
use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::node::DataDir;
use crate::rpc::ClientError;

pub(crate) use action::Action;
pub(crate) use controller::Controller;
pub(crate) use process::{ERROR_PREFIX, Options};

/// The allowed node counts, which are also the possible node numbers.
pub(crate) const NODES: RangeInclusive<u64> = 1..=256;

/// A lab on disk: the `network` subdirectory of a data directory. It may or may not be running.
///
/// ```text
/// lock            held while the lab runs
/// lab.json        the running lab's URL and token
/// lab.log         standard error of a detached lab
/// scenario.lock   held while a scenario has borrowed the nodes of an attached lab
/// node-N/         a node's data directory, with its node.log
/// scenario/       the nodes of a scenario, deleted when the next one starts
/// ```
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

    /// Returns the data directory of a node outside a scenario. Node numbers start at 1.
    pub(crate) fn node_dir(&self, number: impl Display) -> DataDir {
        DataDir::new(self.path().join(format!("node-{number}")))
    }
}

/// A lab operation failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LabError {
    /// A plan or an action is impossible. Nothing was changed.
    #[error("{0}")]
    Invalid(String),
    /// Another process holds the lab's lock file.
    #[error("a network is running in {} already; use another --datadir for a second network", .0.display())]
    AlreadyRunning(PathBuf),
    /// Another process has the database of one of the nodes open.
    #[error("a network is running in {} already (process {pid} is its node {number}); use another --datadir for a second network", .datadir.display())]
    NodeInUse {
        datadir: PathBuf,
        number: usize,
        pid: u32,
    },
    /// The lab would have to replace a file that it cannot show to be its own.
    #[error("{} was not written by Quarry, and the lab would replace it; check --datadir, or move the file", .0.display())]
    Foreign(PathBuf),
    /// The lab is not running.
    #[error("no network is running in {}", .0.display())]
    NotRunning(PathBuf),
    /// The running lab uses another chain than the selected one.
    #[error("the network running in {} is not '{chain}': omit --chain", .datadir.display())]
    OtherChain { datadir: PathBuf, chain: String },
    /// A node process exited while it was starting. `reason` is taken from its log.
    #[error("node {number} exited: {reason}\nsee its log, {}", .log.display())]
    NodeExited {
        number: usize,
        reason: String,
        log: PathBuf,
    },
    /// An action needs a node that is not running.
    #[error("node {0} is not running")]
    NodeDown(usize),
    /// An action needs a node whose process is frozen.
    #[error("node {0} is not responding")]
    NodeUnresponsive(usize),
    /// An action needs a process or a data directory, which an attached lab does not have.
    #[error(
        "'{0}' is unavailable, because the lab is attached to nodes that it did not start; use Docker, Kubernetes or whatever runs them"
    )]
    Unavailable(&'static str),
    /// A scenario in another process controls the attached nodes.
    #[error("a scenario is running on these nodes; try again when it has ended")]
    Lent,
    /// Something did not happen in time.
    #[error("timed out waiting for {0}")]
    Timeout(String),
    /// The lab is shutting down.
    #[error("the network is shutting down")]
    Stopping,
    /// Some nodes missed the shutdown timeout and were killed.
    #[error("some nodes did not stop within {seconds} s and were killed; their data is intact")]
    Killed { seconds: u64 },
    /// A file or process operation failed.
    #[error("cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    /// A node has rejected a payment, for the reason that this explains.
    #[error("{0}")]
    Rejected(String),
    /// An RPC call to a node failed.
    #[error("node {node}: {source}")]
    Rpc { node: usize, source: ClientError },
    /// The running lab reported this error.
    #[error("{0}")]
    Remote(String),
}

impl LabError {
    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::Invalid(text.into())
    }

    /// Returns a function that wraps the I/O error of `action`.
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Io { action, source }
    }
}

/// Locks a mutex even if a thread panicked with it, so that the lab can still shut down.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
