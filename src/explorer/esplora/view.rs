//! [`View`]: the chain, the index and the mempool at one tip.

use std::sync::Arc;
use std::time::Duration;

use quarry_chain::storage::{IndexedTx, TxPosition};
use quarry_core::primitives::{Transaction, Txid};
use quarry_mempool::Pool;
use tokio::time::{Instant, sleep};

use super::json::{Status, TxJson};
use crate::error::RequestError;
use crate::index::{Branch, Scope};
use crate::site::Site;
use crate::spent::spent_outputs;

/// Time that a request waits for the index and the mempool before it fails with 503.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between a request's attempts to read the index and the mempool.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Mempool transactions, or what an endpoint needs of them.
pub(super) type Unconfirmed<T = Arc<Transaction>> = Vec<(Txid, T)>;

/// A consistent view of the index and the mempool, from which an endpoint builds its response. `T`
/// is what the endpoint needs of each mempool transaction.
pub(super) struct View<'a, T = Arc<Transaction>> {
    pub(super) site: &'a Site,
    /// The index, restricted to the active chain as it was when the mempool was read.
    pub(super) branch: &'a Branch,
    /// The mempool transactions that the endpoint has selected.
    pub(super) unconfirmed: Unconfirmed<T>,
    /// Whether the chain may have confirmed some of `unconfirmed`. That happens if the mempool
    /// falls behind during a block download.
    pub(super) is_mempool_behind: bool,
}

impl View<'_> {
    /// Returns the status of a transaction at `position`, or of an unconfirmed one.
    pub(super) fn status(&self, position: Option<TxPosition>) -> Status {
        Status::of(position.and_then(|position| self.site.reader().header_info(&position.block)))
    }

    /// Finds a transaction in the active chain or the mempool.
    pub(super) fn find(&self, txid: &Txid) -> Result<(IndexedTx, Status), RequestError> {
        let position = self.branch.position(txid)?;
        let indexed = if let Some(position) = &position {
            Some(self.branch.confirmed(txid, position)?)
        } else {
            self.unconfirmed.iter().find(|(other, _)| other == txid).map(|(_, tx)| unindexed(tx))
        };
        let Some(indexed) = indexed else {
            return Err(RequestError::not_found(format!("Transaction {txid} not found.")));
        };
        Ok((indexed, self.status(position)))
    }

    /// Describes a transaction, and looks up its spent outputs unless `indexed` has them.
    pub(super) fn describe(
        &self,
        indexed: IndexedTx,
        status: Status,
    ) -> Result<TxJson, RequestError> {
        let IndexedTx { tx, spent } = indexed;
        let spent = if tx.is_coinbase() {
            vec![None]
        } else if spent.is_empty() {
            spent_outputs(self.site, Some(self.branch), &tx)?
        } else {
            spent.into_iter().map(Some).collect()
        };
        let version = self.site.reader().spec().address_version;
        Ok(TxJson::new(&tx, &spent, status, version))
    }
}

/// The result of one attempt to read at a consistent tip.
enum Attempt<T> {
    Done(T),
    /// The attempt may succeed later. The client gets this reason if time runs out.
    Retry(&'static str),
}

/// Returns the mempool's transactions among `txids`.
pub(super) fn select(pool: &Pool, txids: impl IntoIterator<Item = Txid>) -> Unconfirmed {
    txids.into_iter().filter_map(|txid| pool.get(&txid).map(|tx| (txid, Arc::clone(tx)))).collect()
}

/// [`read_with`] for an endpoint that needs no mempool transaction.
pub(super) async fn read_chain<T: Send + 'static>(
    site: &Arc<Site>,
    work: impl Fn(&View<'_>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    read_with(site, |_| Vec::new(), work).await
}

/// [`read_chain`] for an endpoint that also needs the transactions of side branches.
pub(super) async fn read_all_branches<T: Send + 'static>(
    site: &Arc<Site>,
    work: impl Fn(&View<'_>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    read(site, Scope::AllBranches, |_| Vec::new(), work).await
}

/// [`read_with`] for an endpoint that needs only the transaction `txid` from the mempool.
pub(super) async fn read_tx<T: Send + 'static>(
    site: &Arc<Site>,
    txid: Txid,
    work: impl Fn(&View<'_>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    read_with(site, move |pool| select(pool, [txid]), work).await
}

/// Runs `work` with the chain, the index and the mempool transactions that `selector` picks, all at
/// one tip. Otherwise a transaction on its way between the mempool and a block could be missing
/// from both, and a wallet would conclude that it was evicted.
pub(super) async fn read_with<U: Send + 'static, T: Send + 'static>(
    site: &Arc<Site>,
    selector: impl Fn(&Pool) -> Unconfirmed<U> + Clone + Send + 'static,
    work: impl Fn(&View<'_, U>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    read(site, Scope::ActiveChain, selector, work).await
}

/// [`read_with`] for an index that covers `scope`.
async fn read<U: Send + 'static, T: Send + 'static>(
    site: &Arc<Site>,
    scope: Scope,
    selector: impl Fn(&Pool) -> Unconfirmed<U> + Clone + Send + 'static,
    work: impl Fn(&View<'_, U>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let reason = match try_read(site, scope, selector.clone(), work.clone(), deadline).await? {
            Attempt::Done(result) => return Ok(result),
            Attempt::Retry(reason) => reason,
        };
        if Instant::now() + POLL_INTERVAL >= deadline {
            return Err(RequestError::unavailable(reason));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Makes one attempt of `read`. The mempool is read first, together with a view of the chain,
/// and the index is then read at the tip of that view.
async fn try_read<U: Send + 'static, T: Send + 'static>(
    site: &Arc<Site>,
    scope: Scope,
    selector: impl Fn(&Pool) -> Unconfirmed<U> + Send + 'static,
    work: impl Fn(&View<'_, U>) -> Result<T, RequestError> + Send + 'static,
    deadline: Instant,
) -> Result<Attempt<T>, RequestError> {
    let select_if_loaded = move |pool: &Pool| {
        let validated_tip = if pool.needs_revalidation() { None } else { Some(pool.tip()) };
        pool.is_loaded().then(|| (selector(pool), validated_tip))
    };
    let Ok((Some((unconfirmed, validated_tip)), chain)) =
        site.context.mempool.query_with_view(select_if_loaded).await
    else {
        return Ok(Attempt::Retry("The node is starting or stopping"));
    };

    let index = site.index.synced(scope, deadline).await?;
    let is_mempool_behind = validated_tip != Some(chain.tip().hash);
    site.blocking(move |site| {
        let result = match index.at(chain) {
            Ok(Some(branch)) => {
                work(&View { site, branch: &branch, unconfirmed, is_mempool_behind })
            }
            Ok(None) => return Ok(Attempt::Retry("The active chain has just changed")),
            Err(error) => Err(error.into()),
        };
        // Neither a result nor an error from a corrupt index is reported.
        if index.store.is_corrupt() {
            return Ok(Attempt::Retry("The index is corrupt, and will be rebuilt"));
        }
        result.map(Attempt::Done)
    })
    .await
}

/// Wraps a transaction whose spent outputs have yet to be looked up.
pub(super) fn unindexed(tx: &Transaction) -> IndexedTx {
    IndexedTx { tx: tx.clone(), spent: Vec::new() }
}
