//! The mempool: unconfirmed transactions, admission policy and block transaction selection.
//!
//! [`Pool`] holds the state. It takes the time and the chain's coins as arguments, so that a
//! simulator can drive it. [`spawn`] starts the `mempool` thread, which changes the pool, follows
//! chain events and serves [`MempoolHandle`]s. The thread exits on [`MempoolHandle::stop`] or when
//! the last handle is dropped; join it with [`MempoolTask::join`].
//!
//! | Module | Contents |
//! |---|---|
//! | `pool` | [`Pool`], which combines the components below |
//! | `graph`, `entry`, `addresses` | entries, their links and their indexes |
//! | `policy`, `rate`, `priority` | limits, fee rates and fee deltas |
//! | `admission`, `rbf`, `package_rbf`, `error` | admission checks, replace-by-fee and reject reasons |
//! | `eviction` | the memory limit and the rolling minimum fee |
//! | `reorg`, `orphanage` | transactions awaiting revalidation or a parent |
//! | `block_assembly`, `fee_estimator` | block templates and fee estimates |
//! | `pagination`, `difference`, `short_ids` | lookups for mempool sync and compact blocks |
//! | `persist` | the format of `mempool.dat` |
//! | `service`, `read_view` | the thread, its handle, and lookups that bypass the thread |
//!
//! # Invariants
//! - No two transactions spend the same coin.
//! - Every input is in the UTXO set or is an output of a mempool transaction.
//! - Every transaction is valid in the next block, and none is confirmed in the active chain.
//! - Estimated memory use is within the limit.

mod addresses;
mod admission;
mod block_assembly;
mod difference;
mod entry;
mod error;
mod eviction;
mod fee_estimator;
mod graph;
mod orphanage;
mod package_rbf;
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

pub(crate) use addresses::{AddressDelta, Amounts};
pub(crate) use block_assembly::{TemplateTransactions, TemplateTx};
pub(crate) use difference::Summary;
pub(crate) use entry::{EntryInfo, Package, TxSubmission};
pub use error::MempoolError;
pub(crate) use error::{RejectClass, RejectError};
pub(crate) use fee_estimator::MAX_TARGET;
pub(crate) use orphanage::OrphanInfo;
pub(crate) use pagination::Cursor;
pub use pagination::Page;
pub use persist::{Saved, read_saved, write_saved};
pub use policy::Policy;
pub(crate) use pool::MempoolInfo;
pub use pool::Pool;
pub use priority::Priority;
pub(crate) use rate::FeeRate;
pub use service::handle::ImportOptions;
pub(crate) use service::handle::{Accepted, PackageResult};
pub use service::handle::{MempoolHandle, TxSource};
pub use service::{MempoolTask, spawn};
pub(crate) use service::{corrupt_files, spawn_read_only, spawn_with_file};
pub(crate) use short_ids::HashedTx;

pub(crate) use crate::events::RemovalReason;
#[cfg(test)]
pub(crate) use admission::ChainView;
