//! The errors of a lab, which is a test network of real or simulated nodes.

use std::io;
use std::path::{Path, PathBuf};

use quarry_core::primitives::Amount;
use quarry_core::util::input::excerpt;

/// A lab operation failed.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    /// A configuration or an action is impossible. Nothing was changed.
    #[error("{0}")]
    Invalid(String),
    /// Another process holds the lab's lock file.
    #[error(
        "a network is running in {} already; use another --datadir for a second network",
        .0.display()
    )]
    AlreadyRunning(PathBuf),
    /// Another process has the database of one of the nodes open.
    #[error(
        "a network is running in {} already (process {pid} is its node {number}); use another \
         --datadir for a second network",
        .datadir.display()
    )]
    NodeInUse { datadir: PathBuf, number: usize, pid: u32 },
    /// The lab would have to replace a file that Quarry may not have written.
    #[error(
        "{} was not written by Quarry, and the lab would replace it; check --datadir, or move the \
         file",
        .0.display()
    )]
    ForeignFile(PathBuf),
    /// The lab is not running.
    #[error("no network is running in {}", .0.display())]
    NotRunning(PathBuf),
    /// The running lab uses another chain than the selected one.
    #[error("the network running in {} is not '{chain}': omit --chain", .datadir.display())]
    OtherChain { datadir: PathBuf, chain: String },
    /// A node process exited while it was starting. `reason` is taken from its log.
    #[error("node {number} exited: {reason}\nsee its log, {}", .log.display())]
    NodeExited { number: usize, reason: String, log: PathBuf },
    /// An action needs a node that is not running.
    #[error("node {0} is not running")]
    NodeDown(usize),
    /// An action needs a node whose process is frozen.
    #[error("node {0} is not responding")]
    NodeUnresponsive(usize),
    /// An action needs a process or a data directory, which an attached lab does not have.
    #[error(
        "'{0}' is unavailable, because the lab is attached to nodes that it did not start; use \
         Docker, Kubernetes or whatever runs them"
    )]
    Unavailable(&'static str),
    /// A scenario in another process controls the attached nodes.
    #[error("a scenario is running on these nodes; try again when it has ended")]
    ScenarioRunning,
    /// Something did not happen in time.
    #[error("timed out waiting for {0}")]
    Timeout(String),
    /// The links are restored, but some nodes do not follow the others. The text names them.
    #[error("{0}")]
    NotConverged(String),
    /// The lab is shutting down.
    #[error("the network is shutting down")]
    Stopping,
    /// Some nodes missed the shutdown timeout and were killed.
    #[error("some nodes did not stop within {seconds} s and were killed; their data is intact")]
    Killed { seconds: u64 },
    /// A file or process operation failed.
    #[error("cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    /// A node has rejected a payment. The text gives the reason.
    #[error("{0}")]
    Rejected(String),
    /// An RPC call to a node failed.
    #[error("node {node}: {source}")]
    Rpc { node: usize, source: Box<dyn std::error::Error + Send + Sync> },
    /// The running lab reported this error.
    #[error("{0}")]
    Remote(String),
}

impl LabError {
    /// Returns an `Invalid` error with this message.
    pub fn invalid(text: impl ToString) -> Self {
        Self::Invalid(text.to_string())
    }

    /// Returns the error for a `next` action while no lesson is paused at a caption.
    pub fn no_lesson_waiting() -> Self {
        Self::invalid("no lesson is waiting for its next step")
    }

    /// Returns the error for a `restart` of a lab that plays no scenario.
    pub fn no_lesson_to_restart() -> Self {
        Self::invalid("there is no lesson to restart: the network was started without --scenario")
    }

    /// Returns the error for a classroom action in a lab without students.
    pub fn no_class() -> Self {
        Self::invalid("there is no class: the network was started without --class")
    }

    /// Returns the error for an action that needs continuous mining, in a lab without it.
    pub fn no_miners() -> Self {
        Self::invalid(
            "these nodes mine only on request; start the network with --block-time to give them \
             miners",
        )
    }

    pub fn insufficient_funds(node: usize, balance: Amount, amount: Amount) -> Self {
        Self::invalid(format!(
            "node {node} has {balance} coins and cannot pay {amount}; let it mine more blocks first"
        ))
    }

    /// Returns the error for a double spend of a payment that does not exist.
    pub(crate) fn unknown_payment(name: &str) -> Self {
        let name = excerpt(name);
        Self::invalid(format!(
            "no payment of this network has the txid or label '{name}'; make that payment first"
        ))
    }

    /// Returns the error for a double spend by another node than `sender`.
    pub(crate) fn other_sender(sender: usize) -> Self {
        Self::invalid(format!(
            "only node {sender}, which made that payment, can spend its coins again"
        ))
    }

    /// Returns the error for a double spend of more than the original payment's inputs are worth.
    pub(crate) fn rival_too_large(amount: Amount) -> Self {
        Self::invalid(format!("the coins of that payment are worth less than {amount}"))
    }

    /// Returns a function that wraps the I/O error of `action`.
    pub fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Io { action, source }
    }

    /// Returns a function that describes the failure of `action`, such as "write", on a path.
    pub fn file(action: &str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        Self::io(format!("{action} {}", path.display()))
    }
}
