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
/// How often it checks whether they are ready.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Mempool transactions, or what an endpoint needs of them.
pub(super) type Unconfirmed<T = Arc<Transaction>> = Vec<(Txid, T)>;

/// What an endpoint reads from.
pub(super) struct View<'a, T = Arc<Transaction>> {
    pub(super) site: &'a Site,
    pub(super) branch: &'a Branch,
    /// The mempool transactions that the endpoint has selected.
    pub(super) unconfirmed: Unconfirmed<T>,
    /// Whether the chain may have some of them, as it does if the mempool falls behind in a download.
    pub(super) is_mempool_behind: bool,
}

/// Returns those of `txids` that are in the mempool.
pub(super) fn select(pool: &Pool, txids: impl IntoIterator<Item = Txid>) -> Unconfirmed {
    let get = |txid| Some((txid, Arc::clone(pool.get(&txid)?)));
    txids.into_iter().filter_map(get).collect()
}

/// [`read_with`] for an endpoint that needs at most one mempool transaction.
pub(super) async fn read<T: Send + 'static>(
    site: &Arc<Site>,
    txid: Option<Txid>,
    work: impl Fn(&View<'_>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    read_with(site, move |pool| select(pool, txid), work).await
}

/// Runs `work` with the chain, the index and the mempool's transactions `wanted` at one tip.
/// Otherwise a transaction on its way between the mempool and a block could be missing from both,
/// and a wallet would take it for evicted.
pub(super) async fn read_with<U: Send + 'static, T: Send + 'static>(
    site: &Arc<Site>,
    wanted: impl Fn(&Pool) -> Unconfirmed<U> + Clone + Send + 'static,
    work: impl Fn(&View<'_, U>) -> Result<T, RequestError> + Clone + Send + 'static,
) -> Result<T, RequestError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let (wanted, work) = (wanted.clone(), work.clone());
        let if_loaded = move |pool: &Pool| {
            let valid_at = (!pool.needs_revalidation()).then(|| pool.tip());
            pool.is_loaded().then(|| (wanted(pool), valid_at))
        };
        let mut reason = "The node is starting or stopping";
        if let Some((Some((unconfirmed, valid_at)), chain)) =
            site.context.mempool.query_with_view(if_loaded).await
        {
            let index = site.index.synced(Scope::ActiveChain, deadline).await?;
            let is_mempool_behind = valid_at != Some(chain.tip().hash);
            let done = site.blocking(move |site| {
                let result = index.at(chain).transpose().map(|branch| {
                    work(&View { site, branch: &branch?, unconfirmed, is_mempool_behind })
                });
                result.filter(|_| !index.store.is_corrupt()).transpose()
            });
            if let Some(result) = done.await? {
                return Ok(result);
            }
            reason = "The index is being rebuilt";
        }
        if Instant::now() + POLL_INTERVAL >= deadline {
            return Err(RequestError::unavailable(reason));
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl View<'_> {
    /// Returns the status of a transaction at `position`, or of an unconfirmed one.
    pub(super) fn status(&self, position: Option<TxPosition>) -> Status {
        Status::of(position.and_then(|at| self.site.reader().header_info(&at.block)))
    }

    /// Finds a transaction in the active chain or the mempool.
    pub(super) fn find(&self, txid: &Txid) -> Result<(IndexedTx, Status), RequestError> {
        let position = self.branch.position(txid)?;
        let found = match position {
            Some(_) => self.branch.store.transaction(txid)?,
            None => {
                let found = self.unconfirmed.iter().find(|it| it.0 == *txid);
                found.map(|(_, tx)| unindexed(tx))
            }
        };
        let found = found
            .ok_or_else(|| RequestError::not_found(format!("Transaction {txid} not found.")))?;
        Ok((found, self.status(position)))
    }

    /// Describes a transaction, and looks up its spent outputs unless the index has them.
    pub(super) fn describe(
        &self,
        found: IndexedTx,
        status: Status,
    ) -> Result<TxJson, RequestError> {
        let IndexedTx { tx, spent } = found;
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

/// Wraps a transaction whose spent outputs have yet to be looked up.
pub(super) fn unindexed(tx: &Transaction) -> IndexedTx {
    IndexedTx { tx: tx.clone(), spent: Vec::new() }
}
