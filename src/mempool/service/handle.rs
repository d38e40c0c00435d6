//! [`MempoolHandle`], through which other threads query the mempool and submit transactions.

use std::collections::{BTreeSet, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use futures::executor::block_on;
use quarry_chain::{ChainReader, Clock, system_clock};
use quarry_core::primitives::{OutPoint, PubkeyHash, ShortId, ShortIdKey, Transaction, Txid};
use quarry_core::util::sync::lock;
use tokio::sync::{mpsc, oneshot, watch};

use super::command::{Accepted, BatchRequest, Command, Mode, PackageResult, SaveResult, TxSource};
use super::shared_pool::SharedPool;
use crate::addresses::AddressDelta;
use crate::block_assembly::TemplateTransactions;
use crate::difference::{self, Summary};
use crate::entry::{EntryInfo, MempoolTx, TxSubmission};
use crate::error::{MempoolStopped, RejectError};
use crate::fee_estimator::{FeeEstimate, MAX_TARGET};
use crate::orphanage::OrphanInfo;
use crate::pagination::{Cursor, Page};
use crate::persist::{self, Contents};
use crate::pool::{MempoolInfo, Pool};
use crate::priority::Priority;
use crate::read_view::ReadView;
use crate::short_ids::{self, HashedTx};

/// How long a query with a view waits for the events of a deep reorg, which are read from disk.
const REORG_WAIT: Duration = Duration::from_secs(10);

/// What to use from an imported mempool file, besides its transactions.
#[derive(Debug, Clone, Copy)]
pub struct ImportOptions {
    /// Replace the stored arrival times with the current time.
    pub use_current_time: bool,
    /// Add the stored fee deltas to the current ones.
    pub apply_fee_deltas: bool,
    /// Treat the file's local transactions as local ones, which this node broadcasts.
    pub keep_local: bool,
}

/// A cloneable handle to the mempool thread.
///
/// Each query runs after all chain events published before it are applied. Once the thread has
/// stopped, queries fail with [`MempoolStopped`] and submissions with [`RejectError::Stopped`].
///
/// # Panics
/// The `_blocking` methods panic if they have to wait within an async runtime.
#[derive(Clone)]
pub struct MempoolHandle {
    pub(crate) commands: mpsc::Sender<Command>,
    /// The pool, for queries that run on the caller's thread while the mempool thread is idle. The
    /// reference is weak, because a strong one would keep the database open.
    pub(crate) pool: Weak<SharedPool>,
    pub(crate) changed: watch::Receiver<u64>,
    pub(crate) clock: Clock,
    pub(crate) read_view: ReadView,
    /// The fee rate in sat/kvB that replaces every estimate, if a test has set one.
    pub(crate) fixed_fee_estimate: Arc<Mutex<Option<u64>>>,
}

fn query_command<A: Send + 'static>(
    query: impl FnOnce(&Pool) -> A + Send + 'static,
    reply: oneshot::Sender<A>,
) -> Command {
    // The caller may have dropped the receiver.
    Command::Query(Box::new(move |pool| drop(reply.send(query(pool)))))
}

impl MempoolHandle {
    /// Sends a command and waits for its reply.
    async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, MempoolStopped> {
        let (reply, response) = oneshot::channel();
        self.commands.send(command(reply)).await.map_err(|_| MempoolStopped)?;
        response.await.map_err(|_| MempoolStopped)
    }

    fn request_blocking<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, MempoolStopped> {
        let (reply, response) = oneshot::channel();
        self.commands.blocking_send(command(reply)).map_err(|_| MempoolStopped)?;
        response.blocking_recv().map_err(|_| MempoolStopped)
    }

    async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Pool) -> T + Send + 'static,
    ) -> Result<T, MempoolStopped> {
        self.request(|reply| query_command(query, reply)).await
    }

    /// Looks up a transaction without waiting for the mempool thread. The result may be slightly
    /// stale; [`Self::get_blocking`] is exact.
    #[must_use]
    pub fn get_cached(&self, txid: &Txid) -> Option<Arc<Transaction>> {
        self.read_view.get(txid)
    }

    /// Returns a transaction if it is in the mempool.
    pub fn get_blocking(&self, txid: Txid) -> Result<Option<Arc<Transaction>>, MempoolStopped> {
        self.query_blocking(move |pool| pool.get(&txid).cloned())
    }

    /// Returns whether a transaction is in the mempool.
    pub async fn contains(&self, txid: Txid) -> Result<bool, MempoolStopped> {
        self.query(move |pool| pool.get(&txid).is_some()).await
    }

    /// Blocking form of [`Self::contains`].
    pub fn contains_blocking(&self, txid: Txid) -> Result<bool, MempoolStopped> {
        self.query_blocking(move |pool| pool.get(&txid).is_some())
    }

    /// Returns all txids, highest ancestor score first.
    pub async fn ids(&self) -> Result<Vec<Txid>, MempoolStopped> {
        self.query(|pool| pool.ids().collect()).await
    }

    /// Blocking form of [`Self::ids`].
    pub fn ids_blocking(&self) -> Result<Vec<Txid>, MempoolStopped> {
        self.query_blocking(|pool| pool.ids().collect())
    }

    /// Returns the `count` txids with the highest ancestor scores, highest first.
    pub fn first_ids_blocking(&self, count: usize) -> Result<Vec<Txid>, MempoolStopped> {
        self.query_blocking(move |pool| pool.ids().take(count).collect())
    }

    /// Returns the details of a mempool transaction.
    pub async fn entry(&self, txid: Txid) -> Result<Option<EntryInfo>, MempoolStopped> {
        self.query(move |pool| pool.entry(&txid)).await
    }

    /// Blocking form of [`Self::entry`].
    pub fn entry_blocking(&self, txid: Txid) -> Result<Option<EntryInfo>, MempoolStopped> {
        self.query_blocking(move |pool| pool.entry(&txid))
    }

    /// Returns the details of all transactions, highest ancestor score first.
    pub fn entries_blocking(&self) -> Result<Vec<EntryInfo>, MempoolStopped> {
        self.query_blocking(|pool| pool.entries())
    }

    /// Returns all transactions, parents before children.
    pub fn transactions_blocking(&self) -> Result<Vec<MempoolTx>, MempoolStopped> {
        self.query_blocking(|pool| pool.transactions())
    }

    /// Returns the transactions that spend any of `outpoints`, parents before children.
    pub fn transactions_spending_blocking(
        &self,
        outpoints: Vec<OutPoint>,
    ) -> Result<Vec<MempoolTx>, MempoolStopped> {
        self.query_blocking(move |pool| pool.transactions_spending(&outpoints))
    }

    /// Returns the locally submitted transactions, parents before children.
    pub async fn local_transactions(&self) -> Result<Vec<Arc<Transaction>>, MempoolStopped> {
        self.query(|pool| pool.local_transactions()).await
    }

    /// Blocking form of [`Self::local_transactions`].
    pub fn local_transactions_blocking(&self) -> Result<Vec<Arc<Transaction>>, MempoolStopped> {
        self.query_blocking(|pool| pool.local_transactions())
    }

    /// Returns one page of the mempool; see [`Pool::page`].
    pub fn page_blocking(
        &self,
        after: Option<Cursor>,
        max_bytes: u64,
    ) -> Result<Page, MempoolStopped> {
        self.query_blocking(move |pool| pool.page(after, max_bytes))
    }

    /// Returns the effect of the mempool's transactions on the balance of an address.
    pub fn address_delta_blocking(&self, key: PubkeyHash) -> Result<AddressDelta, MempoolStopped> {
        self.query_blocking(move |pool| pool.address_delta(&key))
    }

    /// Returns the transactions that pay an address or spend its coins, parents before
    /// children.
    pub fn address_transactions_blocking(
        &self,
        key: PubkeyHash,
    ) -> Result<Vec<(Txid, Arc<Transaction>)>, MempoolStopped> {
        self.query_blocking(move |pool| pool.address_transactions(&key))
    }

    /// Looks up transactions by BIP152 short ID.
    pub async fn match_short_ids(
        &self,
        key: ShortIdKey,
        ids: Vec<ShortId>,
    ) -> Result<Vec<Option<HashedTx>>, MempoolStopped> {
        self.query(move |pool| short_ids::lookup(pool.graph(), &key, &ids)).await
    }

    /// Returns the digest of all txids, without waiting for the mempool thread.
    pub fn digest(&self) -> u64 {
        self.read_view.digest()
    }

    /// Describes the mempool in up to `max_buckets` digests, for a peer's
    /// [`Self::difference_blocking`].
    pub async fn summary(&self, max_buckets: usize) -> Result<Summary, MempoolStopped> {
        let now = (self.clock)();
        self.query(move |pool| {
            let min_fee_rate = pool.info(now).min_fee_rate;
            Summary {
                buckets: difference::buckets(pool.graph(), max_buckets, min_fee_rate),
                min_fee_rate,
                ages: 0..=pool.policy().max_download_age(),
            }
        })
        .await
    }

    /// Returns a page of the transactions that the mempool of `other` may lack and would accept.
    /// Each counts as at least `min_size` bytes.
    pub fn difference_blocking(
        &self,
        mut other: Summary,
        after: Option<Cursor>,
        max_bytes: u64,
        min_size: u64,
    ) -> Result<Page, MempoolStopped> {
        let now = (self.clock)();
        // Under `setmocktime`, the clock stands still and no transaction would reach the peer's
        // minimum age, so that minimum is ignored. A real clock may tick once between the reads.
        let system_clock = system_clock();
        let is_mock_time = now.abs_diff(system_clock()) > 1;
        if is_mock_time {
            other.ages = 0..=*other.ages.end();
        }
        self.query_blocking(move |pool| {
            difference::page(pool.graph(), &other, after, max_bytes, min_size, now)
        })
    }

    /// Returns each of `txids` that is in the mempool as a transaction with its age in seconds.
    pub fn aged_blocking(
        &self,
        txids: Vec<Txid>,
    ) -> Result<Vec<(Arc<Transaction>, u64)>, MempoolStopped> {
        let now = (self.clock)();
        self.query_blocking(move |pool| {
            txids
                .iter()
                .filter_map(|txid| pool.graph().get(txid))
                .map(|entry| (Arc::clone(&entry.tx), now.saturating_sub(entry.time)))
                .collect()
        })
    }

    /// Selects transactions for a block within `max_bytes` and `max_sigops`.
    pub async fn template(
        &self,
        max_bytes: u64,
        max_sigops: u64,
    ) -> Result<TemplateTransactions, MempoolStopped> {
        self.query(move |pool| pool.template(max_bytes, max_sigops)).await
    }

    /// Blocking form of [`Self::template`].
    pub fn template_blocking(
        &self,
        max_bytes: u64,
        max_sigops: u64,
    ) -> Result<TemplateTransactions, MempoolStopped> {
        self.query_blocking(move |pool| pool.template(max_bytes, max_sigops))
    }

    /// Returns mempool statistics.
    pub async fn info(&self) -> Result<MempoolInfo, MempoolStopped> {
        let now = (self.clock)();
        self.query(move |pool| pool.info(now)).await
    }

    /// Blocking form of [`Self::info`].
    pub fn info_blocking(&self) -> Result<MempoolInfo, MempoolStopped> {
        let now = (self.clock)();
        self.query_blocking(move |pool| pool.info(now))
    }

    /// Returns a transaction's in-mempool ancestors, or `None` if it is not in the mempool.
    pub fn ancestors_blocking(&self, txid: Txid) -> Result<Option<Vec<EntryInfo>>, MempoolStopped> {
        self.query_blocking(move |pool| pool.ancestors(&txid))
    }

    /// Returns a transaction's in-mempool descendants, or `None` if it is not in the mempool.
    pub fn descendants_blocking(
        &self,
        txid: Txid,
    ) -> Result<Option<Vec<EntryInfo>>, MempoolStopped> {
        self.query_blocking(move |pool| pool.descendants(&txid))
    }

    /// Returns whether a transaction of `size` bytes that spends from `parents` would stay
    /// within the ancestor and descendant limits.
    pub fn fits_chain_limits_blocking(
        &self,
        parents: BTreeSet<Txid>,
        size: u64,
    ) -> Result<bool, MempoolStopped> {
        self.query_blocking(move |pool| pool.validator().fits_chain_limits(&parents, size))
    }

    /// Returns all txids, highest ancestor score first, and the current [`Pool::sequence`].
    pub fn ids_at_blocking(&self) -> Result<(Vec<Txid>, u64), MempoolStopped> {
        self.query_blocking(|pool| (pool.ids().collect(), pool.sequence()))
    }

    /// Returns the mempool transaction, if any, that spends each outpoint.
    pub async fn spenders(
        &self,
        outpoints: Vec<OutPoint>,
    ) -> Result<Vec<Option<Txid>>, MempoolStopped> {
        self.query(move |pool| outpoints.iter().map(|outpoint| pool.spender(outpoint)).collect())
            .await
    }

    /// Blocking form of [`Self::spenders`].
    pub fn spenders_blocking(
        &self,
        outpoints: Vec<OutPoint>,
    ) -> Result<Vec<Option<Txid>>, MempoolStopped> {
        self.query_blocking(move |pool| {
            outpoints.iter().map(|outpoint| pool.spender(outpoint)).collect()
        })
    }

    /// Returns all fee deltas set by `prioritisetransaction`.
    pub fn priorities_blocking(&self) -> Result<Vec<Priority>, MempoolStopped> {
        self.query_blocking(|pool| pool.priorities())
    }

    /// Validates a transaction and adds it to the mempool. If it is already there, the call
    /// succeeds with [`Accepted::is_new`] set to false.
    ///
    /// # Errors
    /// Returns the reject reason.
    pub async fn submit(
        &self,
        tx: impl Into<Arc<Transaction>>,
        source: TxSource,
    ) -> Result<Accepted, RejectError> {
        single_result(self.submit_many(vec![tx.into()], source).await)
    }

    /// Blocking form of [`Self::submit`].
    ///
    /// # Errors
    /// Returns the reject reason.
    pub fn submit_blocking(
        &self,
        tx: impl Into<Arc<Transaction>>,
        source: TxSource,
    ) -> Result<Accepted, RejectError> {
        single_result(self.submit_many_blocking(vec![tx.into()], source))
    }

    /// Like [`Self::submit_blocking`] from a local source, for an automatic rebroadcast. A
    /// transaction that was passed to `add_dropped_blocking` is rejected.
    pub fn resubmit_blocking(
        &self,
        tx: impl Into<Arc<Transaction>>,
    ) -> Result<Accepted, RejectError> {
        let submissions = vec![TxSubmission::new(tx.into())];
        let result = self.submit_batch_blocking(submissions, TxSource::Local, Mode::Rebroadcast);
        single_result(result.results)
    }

    /// Keeps confirmed transactions out of the mempool after their blocks are disconnected, until
    /// they are submitted manually or confirmed again.
    pub fn add_dropped_blocking(
        &self,
        transactions: Vec<Arc<Transaction>>,
    ) -> Result<(), MempoolStopped> {
        self.update_blocking(move |pool| pool.add_dropped(transactions))
    }

    /// Undoes [`Self::add_dropped_blocking`].
    pub fn remove_dropped_blocking(&self, txids: Vec<Txid>) -> Result<(), MempoolStopped> {
        self.update_blocking(move |pool| pool.remove_dropped(&txids))
    }

    /// Returns the transactions that stay out of the mempool until they are submitted manually.
    pub fn dropped_blocking(&self) -> Result<Vec<Arc<Transaction>>, MempoolStopped> {
        self.update_blocking(|pool| pool.dropped())
    }

    /// Returns the transaction count and bytes of the last block template, if there was one.
    pub fn last_template_blocking(&self) -> Result<Option<(usize, u64)>, MempoolStopped> {
        self.update_blocking(|pool| pool.last_template())
    }

    /// Runs `query` on the mempool thread, and also returns a [view](ChainReader::view) of the chain
    /// at the mempool's tip. The two are consistent: no transaction has left one without having
    /// reached the other.
    ///
    /// During a reorg, the call waits until the mempool has re-added the transactions of the
    /// disconnected blocks. Other commands proceed meanwhile.
    pub async fn query_with_view<T: Send + 'static>(
        &self,
        mut query: impl FnOnce(&Pool) -> T + Send + 'static,
    ) -> Result<(T, ChainReader), MempoolStopped> {
        let start = Instant::now();
        loop {
            let (reply, response) = oneshot::channel();
            // The thread waits briefly for the chain's events before each attempt.
            let attempt = move |pool: &Pool, view: ChainReader| {
                let tip = view.header_info(&pool.tip());
                let is_consistent =
                    tip.is_some_and(|tip| tip.in_active_chain) && !pool.needs_revalidation();
                let result = if is_consistent || start.elapsed() >= REORG_WAIT {
                    Ok((query(pool), view))
                } else {
                    // Hand the query back for the next attempt.
                    Err(query)
                };
                let _ = reply.send(result);
            };
            let command = Command::QueryWithView(Box::new(attempt));
            self.commands.send(command).await.map_err(|_| MempoolStopped)?;
            match response.await.map_err(|_| MempoolStopped)? {
                Ok(result) => return Ok(result),
                Err(returned_query) => query = returned_query,
            }
        }
    }

    /// Blocking form of [`Self::query_with_view`].
    pub fn query_with_view_blocking<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Pool) -> T + Send + 'static,
    ) -> Result<(T, ChainReader), MempoolStopped> {
        // A separate statement, so that the wait does not keep the database open.
        let attempt = self.pool.upgrade().ok_or(MempoolStopped)?.try_query(query);
        match attempt {
            Ok(result) => Ok(result),
            Err(query) => block_on(self.query_with_view(query)),
        }
    }

    /// Runs `query`, on this thread if the mempool thread is idle.
    pub fn query_blocking<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Pool) -> T + Send + 'static,
    ) -> Result<T, MempoolStopped> {
        // A separate statement, so that the wait does not keep the database open.
        let attempt = self.pool.upgrade().ok_or(MempoolStopped)?.try_query(query);
        match attempt {
            Ok((result, _)) => Ok(result),
            Err(query) => self.request_blocking(|reply| query_command(query, reply)),
        }
    }

    /// Runs `update` on the mempool thread.
    fn update_blocking<T: Send + 'static>(
        &self,
        update: impl FnOnce(&mut Pool) -> T + Send + 'static,
    ) -> Result<T, MempoolStopped> {
        let command = |reply: oneshot::Sender<T>| {
            // The caller may have dropped the receiver.
            Command::Update(Box::new(move |pool| drop(reply.send(update(pool)))))
        };
        self.request_blocking(command)
    }

    /// Records that transactions were sent to a peer.
    pub fn mark_broadcast(&self, txids: impl IntoIterator<Item = Txid>) {
        self.read_view.mark_broadcast(txids);
    }

    /// Calls `read` with the local transactions that have not been sent to any peer yet.
    pub fn with_unbroadcast<T>(&self, read: impl FnOnce(&HashSet<Txid>) -> T) -> T {
        self.read_view.with_unbroadcast(read)
    }

    /// Submits a batch, which is faster than one at a time because signatures are verified in
    /// parallel. Children may precede their parents. Results are in submission order.
    pub async fn submit_many<T: Into<Arc<Transaction>>>(
        &self,
        transactions: Vec<T>,
        source: TxSource,
    ) -> Vec<Result<Accepted, RejectError>> {
        self.submit_aged(transactions, Vec::new(), source).await
    }

    /// Like [`Self::submit_many`], for transactions that a peer has had for `ages` seconds. They
    /// expire when the peer's copies do, so that two nodes cannot keep them alive for each other.
    pub async fn submit_aged<T: Into<Arc<Transaction>>>(
        &self,
        transactions: Vec<T>,
        ages: Vec<u32>,
        source: TxSource,
    ) -> Vec<Result<Accepted, RejectError>> {
        let count = transactions.len();
        let submissions = without_fee_limits(transactions);
        let command = |reply| submit_command(submissions, ages, source, Mode::Each, reply);
        let result = self.request(command).await.unwrap_or_else(|_| PackageResult::stopped(count));
        result.results
    }

    /// Blocking form of [`Self::submit_many`].
    pub fn submit_many_blocking<T: Into<Arc<Transaction>>>(
        &self,
        transactions: Vec<T>,
        source: TxSource,
    ) -> Vec<Result<Accepted, RejectError>> {
        self.submit_with_fee_limits_blocking(without_fee_limits(transactions), source)
    }

    /// Like [`Self::submit_many_blocking`], with an optional `maxfeerate` for each transaction.
    pub fn submit_with_fee_limits_blocking(
        &self,
        submissions: Vec<TxSubmission>,
        source: TxSource,
    ) -> Vec<Result<Accepted, RejectError>> {
        self.submit_batch_blocking(submissions, source, Mode::Each).results
    }

    /// Validates each transaction as if the earlier ones were accepted, without changing the
    /// mempool (`testmempoolaccept`). A transaction that is already in the mempool fails with
    /// [`RejectError::AlreadyInMempool`].
    pub fn test_accept_blocking(
        &self,
        submissions: Vec<TxSubmission>,
    ) -> Vec<Result<Accepted, RejectError>> {
        self.submit_batch_blocking(submissions, TxSource::Local, Mode::DryRun).results
    }

    /// Submits a package of parents followed by their child (`submitpackage`). Parents that pay too
    /// little alone are accepted only if the child pays for them.
    pub fn submit_package_blocking(&self, submissions: Vec<TxSubmission>) -> PackageResult {
        self.submit_batch_blocking(submissions, TxSource::Local, Mode::Package)
    }

    fn submit_batch_blocking(
        &self,
        submissions: Vec<TxSubmission>,
        source: TxSource,
        mode: Mode,
    ) -> PackageResult {
        let count = submissions.len();
        self.request_blocking(|reply| submit_command(submissions, Vec::new(), source, mode, reply))
            .unwrap_or_else(|_| PackageResult::stopped(count))
    }

    /// Returns the orphan transactions, oldest first.
    pub fn orphans_blocking(&self) -> Result<Vec<OrphanInfo>, MempoolStopped> {
        self.request_blocking(Command::Orphans)
    }

    /// Adds `delta` satoshis to a transaction's fee delta. The transaction need not be in the
    /// mempool.
    ///
    /// # Errors
    /// Returns a message if there are too many fee deltas or the mempool has stopped.
    pub fn prioritise_blocking(&self, txid: Txid, delta: i64) -> Result<(), String> {
        let result = self.request_blocking(|reply| Command::Prioritise(txid, delta, reply));
        result.map_err(stopped_message)?.map_err(|error| error.to_string())
    }

    /// Estimates the fee rate needed to confirm within `target` blocks of `max_block_size` bytes;
    /// see [`Pool::estimate_fees`]. Returns `None` if there is not enough data.
    pub fn estimate_fee_blocking(
        &self,
        target: u32,
        max_block_size: u32,
    ) -> Result<Option<FeeEstimate>, MempoolStopped> {
        let [estimate] = self.estimate_fees_blocking([target], max_block_size)?;
        Ok(estimate)
    }

    /// Like [`Self::estimate_fee_blocking`], for several ascending targets.
    pub fn estimate_fees_blocking<const N: usize>(
        &self,
        targets: [u32; N],
        max_block_size: u32,
    ) -> Result<[Option<FeeEstimate>; N], MempoolStopped> {
        if let Some(rate) = self.fixed_fee_estimate() {
            let estimate =
                |target: u32| Some(FeeEstimate { rate, blocks: target.clamp(1, MAX_TARGET) });
            return Ok(targets.map(estimate));
        }
        let now = (self.clock)();
        self.query_blocking(move |pool| pool.estimate_fees(targets, max_block_size, now))
    }

    /// Returns the fee rate in sat/kvB that replaces every estimate, if one is set. Does not wait
    /// for the mempool thread, and also works after it has stopped.
    pub fn fixed_fee_estimate(&self) -> Option<u64> {
        *lock(&self.fixed_fee_estimate)
    }

    /// Makes every fee estimate `rate` sat/kvB, or returns to the estimator if it is `None`.
    pub fn set_fixed_fee_estimate(&self, rate: Option<u64>) {
        *lock(&self.fixed_fee_estimate) = rate;
    }

    /// Saves the mempool and the fee estimates. A failure to save only the estimates is a warning.
    pub fn save_blocking(&self) -> SaveResult {
        self.request_blocking(Command::Save).map_err(stopped_message)?
    }

    /// Submits the transactions of a saved mempool. Returns the number of the file's
    /// transactions that are not in the mempool afterwards.
    pub fn import_blocking(&self, path: &Path, options: ImportOptions) -> Result<usize, String> {
        let mut contents = read_for_import(path)?;

        // Fee deltas come first, because they can decide whether a transaction is accepted.
        if options.apply_fee_deltas {
            for (txid, delta) in contents.fee_deltas {
                self.prioritise_blocking(txid, delta).map_err(|error| {
                    format!(
                        "stopped at the fee delta of {txid}, after applying those before \
                        it: {error}"
                    )
                })?;
            }
        }

        let now = (self.clock)();
        let mut txids = HashSet::new();
        for saved in &mut contents.transactions {
            if options.use_current_time {
                saved.time = now;
            }
            saved.local &= options.keep_local;
            txids.insert(saved.tx.txid());
        }
        self.request_blocking(|reply| Command::Restore(contents.transactions, reply))
            .map_err(stopped_message)?;

        self.query_blocking(move |pool| {
            txids.iter().filter(|txid| pool.get(txid).is_none()).count()
        })
        .map_err(stopped_message)
    }

    /// Returns a watch channel whose counter increases when the mempool's contents or a fee delta
    /// change.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.changed.clone()
    }

    /// Asks the mempool thread to stop. Commands sent earlier are still processed.
    pub async fn stop(&self) {
        // Sending fails only if the thread has already stopped.
        let _ = self.commands.send(Command::Stop).await;
    }

    /// Blocking form of [`Self::stop`].
    pub fn stop_blocking(&self) {
        let _ = self.commands.blocking_send(Command::Stop);
    }
}

/// Reads a mempool file, which must exist and must not be corrupt.
fn read_for_import(path: &Path) -> Result<Contents, String> {
    if !path.is_file() {
        return Err(format!("file not found: {}", path.display()));
    }
    let (records, corruption) =
        persist::load(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if let Some(corruption) = corruption {
        return Err(format!("{} is corrupt: {corruption}", path.display()));
    }
    Ok(Contents::from(records))
}

fn stopped_message(_: MempoolStopped) -> String {
    RejectError::Stopped.to_string()
}

fn without_fee_limits(transactions: Vec<impl Into<Arc<Transaction>>>) -> Vec<TxSubmission> {
    transactions.into_iter().map(|tx| TxSubmission::new(tx.into())).collect()
}

fn submit_command(
    submissions: Vec<TxSubmission>,
    ages: Vec<u32>,
    source: TxSource,
    mode: Mode,
    reply: oneshot::Sender<PackageResult>,
) -> Command {
    // Hash on the caller's thread, to keep this work off the single mempool thread.
    let submissions =
        submissions.into_iter().map(|submission| (submission.tx.txid(), submission)).collect();
    Command::Submit(BatchRequest { submissions, ages, source, mode, reply })
}

/// Returns the only result of a batch of one transaction.
fn single_result(results: Vec<Result<Accepted, RejectError>>) -> Result<Accepted, RejectError> {
    results.into_iter().next().unwrap_or(Err(RejectError::Stopped))
}
