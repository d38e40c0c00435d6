//! Transactions that wait for a block.
//!
//! [`Pool`] is the state: pure, with the clock and the chain's coins as arguments, so that a simulator can run it. [`spawn`]
//! starts the OS thread `mempool`, its one owner, which follows the chain's events; a [`MempoolHandle`] asks it. The thread ends
//! with [`MempoolHandle::stop`] or with the last handle; whoever called [`spawn`] joins it by [`MempoolTask::join`].
//!
//! | where | what |
//! |---|---|
//! | `policy`, `rate` | what this node takes beyond the rules, fee rates |
//! | `admission`, `error` | whether a transaction may enter, and why not |
//! | `entry` | one transaction, as it comes and in the pool |
//! | `pool` | the graph of them, with its sums and orders |
//! | `addresses` | what is on the way to a key, and from it |
//! | `replace` | what a transaction may push out |
//! | `priority` | what an operator lets count for more |
//! | `eviction` | the byte limit, the fee floor after it, expiry |
//! | `reorg` | blocks that are connected and disconnected |
//! | `select` | what a block takes |
//! | `orphans` | what came before its parents |
//! | `estimate` | the fee rate that gets into one of the next blocks |
//! | `page` | what waits, told piece by piece |
//! | `short_ids` | the transactions of an announced block |
//! | `saved` | the file from one run to the next |
//! | `handle`, `task` | the thread and how to ask it |
//! | `waiting` | what readers find without asking it |
//!
//! # Invariants
//! No two transactions spend one coin. Every input is a coin of the chain or an output in the pool. Everything may be in the block
//! after the tip. Nothing is in the active chain. The estimated memory is within the limit.

mod addresses;
mod admission;
mod block_assembly;
mod compat;
mod entry;
mod error;
mod eviction;
mod fee_estimator;
mod orphanage;
mod pagination;
mod persist;
mod policy;
mod pool;
mod priority;
mod rate;
mod rbf;
mod read_view;
mod reorg;
mod service;
mod short_ids;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use addresses::AddressDelta;
pub use admission::ChainView;
pub use block_assembly::{TemplateTransactions, TemplateTx};
pub use entry::{Candidate, EntryInfo, Package};
pub use error::{MempoolError, RejectClass, RejectError};
pub use fee_estimator::{FeeEstimate, MAX_TARGET};
pub use orphanage::{OrphanInfo, PeerName};
pub use pagination::{Cursor, Page};
pub use persist::{Saved, read_saved, write_saved};
pub use policy::Policy;
pub use pool::{MempoolInfo, Pool};
pub use priority::{Priority, TooManyPriorities};
pub use rate::FeeRate;
pub use service::handle::{Accepted, MempoolHandle, PackageResult, TxSource, TxSubmission};
pub use service::{MempoolTask, corrupt_files, spawn, spawn_with_file};

pub use crate::chain::{MempoolEvent, RemovalReason};

#[allow(deprecated)]
pub use compat::*;
