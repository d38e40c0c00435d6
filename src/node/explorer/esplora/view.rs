//! [`View`]: the chain, the index and the mempool at one tip.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{Transaction, Txid};
use tokio::time::{Instant, sleep};

use super::ApiResult;
use super::json::{Status, TxJson};
use crate::explorer::error::RequestError;
use crate::explorer::index::{Branch, Scope};
use crate::explorer::site::Site;
use crate::explorer::spent::spent_outputs;
use crate::storage::{IndexedTx, TxPosition};

/// Time that a request waits for the index and for a stable tip before it fails with 503.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a request is repeated because the tip changed.
const RETRY_DELAY: Duration = Duration::from_millis(2);

/// What an endpoint reads from.
pub(super) struct View<'a> {
    pub(super) site: &'a Site,
    pub(super) branch: &'a Branch,
}

/// Runs `work` with the index at the active tip. If the tip changes meanwhile, `work` runs again:
/// otherwise a transaction on its way between the mempool and a block could be missing from both,
/// and a wallet would take it for evicted.
pub(super) async fn read(
    site: &Arc<Site>,
    work: impl Fn(&View<'_>) -> ApiResult + Clone + Send + 'static,
) -> ApiResult {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let branch = site.index.synced(Scope::ActiveChain, deadline).await?;
        let work = work.clone();
        let attempt = site.blocking(move |site| {
            let branch = &branch;
            Ok(View { site, branch }.attempt(work))
        });
        match attempt.await? {
            Ok(result) => return result,
            Err(reason) if Instant::now() + RETRY_DELAY >= deadline => {
                return Err(RequestError::unavailable(reason));
            }
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

impl View<'_> {
    /// Returns the result of `work`, or the reason why it cannot be trusted.
    fn attempt(&self, work: impl Fn(&Self) -> ApiResult) -> Result<ApiResult, &'static str> {
        const CHANGING: &str = "The chain is changing too quickly";
        let reader = self.site.reader();
        let changes = reader.tip_change_count();
        if reader.tip().hash != self.branch.tip.hash {
            return Err(CHANGING);
        }
        let has_mempool = || self.site.context.mempool.info_blocking();
        let was_loaded = has_mempool().is_some_and(|info| info.is_loaded);
        let result = work(self);
        if !was_loaded || has_mempool().is_none() {
            return Err("The node is starting or stopping");
        }
        if self.branch.store.is_corrupt() {
            return Err("The index is being rebuilt");
        }
        // The database moves to a new tip shortly before the block index does.
        match reader.coin_stats() {
            Ok(stats) if stats.tip != self.branch.tip.hash => Err(CHANGING),
            Ok(_) if reader.tip_change_count() != changes => Err(CHANGING),
            Ok(_) => Ok(result),
            Err(error) => Ok(Err(error.into())),
        }
    }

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
                let tx = self.site.context.mempool.get_blocking(*txid);
                tx.map(|tx| unindexed(&tx))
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
    IndexedTx {
        tx: tx.clone(),
        spent: Vec::new(),
    }
}
