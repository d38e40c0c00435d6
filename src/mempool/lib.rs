//! Owns the unconfirmed transactions: their admission policy, their eviction and their selection for blocks.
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

#![warn(unreachable_pub)]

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
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use addresses::{AddressDelta, Amounts};
pub use block_assembly::{TemplateTransactions, TemplateTx};
pub use difference::Summary;
pub use entry::{EntryInfo, MempoolTx, Package, TxSubmission};
pub use error::{MempoolError, MempoolStopped, RejectClass, RejectError};
pub use fee_estimator::MAX_TARGET;
pub use orphanage::OrphanInfo;
pub use pagination::{Cursor, Page};
pub use persist::{Saved, read_saved, write_saved};
pub use policy::Policy;
pub use pool::{MempoolInfo, Pool};
pub use priority::Priority;
pub use quarry_chain::events::RemovalReason;
pub use rate::FeeRate;
pub use service::command::{Accepted, PackageResult, TxSource};
pub use service::handle::{ImportOptions, MempoolHandle};
pub use service::{MempoolTask, corrupt_files, spawn, spawn_read_only, spawn_with_file};
pub use short_ids::HashedTx;

#[cfg(test)]
pub(crate) use admission::ChainView;

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
