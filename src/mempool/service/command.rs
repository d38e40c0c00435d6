//! The commands that the mempool thread receives, and its replies to them.

use std::path::PathBuf;

use quarry_chain::ChainReader;
use quarry_core::primitives::{Amount, Txid};
use tokio::sync::oneshot;

use crate::entry::{Candidate, TxSubmission};
use crate::error::RejectError;
use crate::orphanage::{OrphanInfo, PeerName};
use crate::persist::Saved;
use crate::pool::Pool;
use crate::priority::TooManyPriorities;
use crate::rate::FeeRate;

/// The origin of a submitted transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxSource {
    /// This node's wallet or RPC server.
    Local,
    /// A peer. Transactions with missing inputs are kept as orphans, within the peer's quota.
    Peer(PeerName),
}

/// A transaction that was accepted or was already in the mempool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted {
    /// The txid.
    pub txid: Txid,
    /// The base fee.
    pub fee: Amount,
    /// Serialized size in bytes.
    pub size: u64,
    /// False if the transaction was already in the mempool.
    pub is_new: bool,
}

impl Accepted {
    /// Returns the result for a candidate that is not yet in the mempool.
    pub(super) fn from_candidate(candidate: &Candidate) -> Self {
        Self { txid: candidate.txid, fee: candidate.fee, size: candidate.size, is_new: true }
    }
}

/// The result of submitting a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackageResult {
    /// The result for each transaction, in submission order.
    pub results: Vec<Result<Accepted, RejectError>>,
    /// The transactions accepted on their combined fee rate, because some paid too little alone.
    pub accepted_as_package: Vec<Txid>,
    /// The combined fee rate of `accepted_as_package`.
    pub rate: Option<FeeRate>,
    /// The transactions that the package replaced.
    pub replaced: Vec<Txid>,
}

impl PackageResult {
    /// Returns a result that rejects all `count` transactions with [`RejectError::Stopped`].
    pub(crate) fn stopped(count: usize) -> Self {
        Self {
            results: vec![Err(RejectError::Stopped); count],
            accepted_as_package: Vec::new(),
            rate: None,
            replaced: Vec::new(),
        }
    }
}

/// The path of the saved mempool file and a warning if `fees.dat` was not saved, or an error
/// message.
pub(crate) type SaveResult = Result<(PathBuf, Option<String>), String>;

/// A read-only closure that runs on the mempool thread.
type Query = Box<dyn FnOnce(&Pool) + Send>;
/// A [`Query`] that also gets a view of the chain at the mempool's tip.
type QueryWithView = Box<dyn FnOnce(&Pool, ChainReader) + Send>;

/// How to process a batch of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Validate and accept each transaction individually.
    Each,
    /// Like `Each`, for an automatic resubmission. Unlike a manual one, it does not readmit a
    /// transaction that the regtest `reorg` command dropped.
    Rebroadcast,
    /// Treat the batch as a child with its parents, allowing CPFP (`submitpackage`).
    Package,
    /// Validate each transaction as if the earlier ones were accepted, but change nothing
    /// (`testmempoolaccept`).
    DryRun,
}

/// A batch of transactions, with their txids, for the mempool thread to process.
pub(crate) struct BatchRequest {
    pub(crate) submissions: Vec<(Txid, TxSubmission)>,
    /// For how many seconds the peer has had each transaction. A missing entry means 0.
    pub(crate) ages: Vec<u32>,
    pub(crate) source: TxSource,
    pub(crate) mode: Mode,
    pub(crate) reply: oneshot::Sender<PackageResult>,
}

/// A request to the mempool thread.
pub(crate) enum Command {
    /// Validate transactions and accept the valid ones.
    Submit(BatchRequest),
    /// Run a read-only query.
    Query(Query),
    /// Run a read-only query that also gets a view of the chain at the mempool's tip.
    QueryWithView(QueryWithView),
    /// Change state that no event reports.
    Update(Box<dyn FnOnce(&mut Pool) + Send>),
    /// Add to a transaction's fee delta.
    Prioritise(Txid, i64, oneshot::Sender<Result<(), TooManyPriorities>>),
    /// Validate transactions read from a mempool file, and reply when all are processed.
    Restore(Vec<Saved>, oneshot::Sender<()>),
    /// List the orphans.
    Orphans(oneshot::Sender<Vec<OrphanInfo>>),
    /// Write the mempool file and `fees.dat`.
    Save(oneshot::Sender<SaveResult>),
    /// Shut the thread down.
    Stop,
}
