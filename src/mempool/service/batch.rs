//! Batches of transactions, their first validation pass, and parallel script verification.
//!
//! The first pass runs all checks except scripts, so that an attacker cannot make the node verify
//! signatures of transactions it would reject anyway. Scripts are then verified on all cores while
//! the mempool thread continues. The second pass, in `accept`, repeats the checks, because the
//! mempool and the chain may have changed.

use std::collections::{HashMap, HashSet};
use std::panic::resume_unwind;
use std::sync::Arc;

use quarry_chain::{ChainHandle, ChainReader, SignatureCache};
use quarry_core::consensus::{RuleError, ScriptChecks, shared_batch_size};
use quarry_core::primitives::{Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinSet, spawn_blocking};

use super::command::{Mode, PackageResult, TxSource};
use super::{chain_view, read_coins};
use crate::admission::{ChainView, Validator, required_outpoints};
use crate::entry::{Arrival, Candidate};
use crate::error::{MempoolError, RejectError};
use crate::pool::Pool;

/// Maximum signatures that an idle mempool thread verifies itself. Waking another thread and being
/// woken by it would take about as long.
const MAX_INLINE_INPUTS: usize = 4;

/// A transaction in a batch.
pub(super) struct BatchItem {
    pub(super) txid: Txid,
    pub(super) tx: Arc<Transaction>,
    pub(super) arrival: Arrival,
}

/// The origin of a batch, which determines what happens with its results.
pub(super) enum Origin {
    /// A submission whose sender awaits the results. A peer's transactions may be kept as orphans.
    Submitted(TxSource, oneshot::Sender<PackageResult>),
    /// Transactions loaded from a mempool file.
    Restore,
    /// Orphans being revalidated.
    Orphans,
}

/// A batch of transactions being validated.
pub(super) struct Batch {
    pub(super) items: Vec<BatchItem>,
    pub(super) mode: Mode,
    pub(super) origin: Origin,
    /// Indexes into `items`, parents before children.
    pub(super) order: Vec<usize>,
    /// The UTXOs fetched for the batch.
    pub(super) coins: HashMap<OutPoint, Coin>,
    /// The chain event count at which `coins` were read.
    pub(super) revision: u64,
    /// The script verification result for each item, or `None` if it was not verified.
    pub(super) scripts: Vec<Option<Result<(), RuleError>>>,
}

/// The data needed to verify one transaction's scripts on another thread.
pub(super) struct ScriptInput {
    /// The transaction's index in its batch.
    index: usize,
    txid: Txid,
    tx: Arc<Transaction>,
    /// The owner of the coin that each input spends.
    key_hashes: Vec<PubkeyHash>,
}

impl ScriptInput {
    fn input_count(&self) -> usize {
        self.key_hashes.len()
    }
}

impl Batch {
    /// First validation pass: returns script jobs for the items that currently pass the other
    /// checks. Outputs within the batch count as coins, so that children are verified along with
    /// their parents.
    pub(super) fn first_pass(
        &mut self,
        pool: &Pool,
        chain: &ChainHandle,
        now: u64,
    ) -> Vec<ScriptInput> {
        let validator = pool.validator();
        let reader = chain.reader();
        let tip = reader.tip();
        let median_time_at = |height| reader.median_time_at(height);
        let view = chain_view(reader, &tip, &self.coins, &median_time_at);
        let parent_txids: HashSet<Txid> =
            spent_outpoints(&self.items).map(|outpoint| outpoint.txid).collect();

        let mut batch_coins = HashMap::new();
        let mut to_verify = Vec::new();
        for &index in &self.order {
            let item = &self.items[index];
            let Ok(candidate) = self.check_item(item, &validator, &view, &batch_coins, now) else {
                continue;
            };
            let BatchItem { txid, tx, .. } = item;
            if parent_txids.contains(txid) {
                let is_coinbase = false;
                batch_coins.extend(coins_of(tx, *txid, tip.height.saturating_add(1), is_coinbase));
            }
            if chain.signature_cache().contains(txid) {
                self.scripts[index] = Some(Ok(()));
                continue;
            }
            to_verify.push(ScriptInput {
                index,
                txid: *txid,
                tx: Arc::clone(tx),
                key_hashes: candidate.spent.iter().map(|coin| coin.pubkey_hash).collect(),
            });
        }
        to_verify
    }

    /// Runs the first-pass checks on one item. `batch_coins` holds the outputs of the earlier items.
    fn check_item(
        &self,
        item: &BatchItem,
        validator: &Validator<'_>,
        view: &ChainView<'_>,
        batch_coins: &HashMap<OutPoint, Coin>,
        now: u64,
    ) -> Result<Candidate, RejectError> {
        let tx = Arc::clone(&item.tx);
        let is_package = self.mode == Mode::Package;
        let is_child =
            tx.inputs.iter().any(|input| batch_coins.contains_key(&input.previous_output));
        if !is_child && !is_package {
            return validator.check_arrival(tx, item.txid, view, item.arrival, now);
        }

        let candidate =
            validator.pre_checks(tx, item.txid, view, Some(batch_coins), item.arrival)?;
        // In a package, fees are checked later for the package as a whole.
        if !is_package {
            validator.check_own_fee(&candidate, now)?;
        }
        Ok(candidate)
    }

    /// Verifies scripts on this thread.
    pub(super) fn verify_inline(&mut self, scripts: &[ScriptInput], cache: &SignatureCache) {
        for (index, result) in verify_job(cache, scripts) {
            self.scripts[index] = Some(result);
        }
    }
}

/// Fetches the UTXOs that a batch spends. For a transaction with a missing input, also looks up
/// its outputs, which reveal whether it is already confirmed.
pub(super) fn fetch_coins(
    pool: &Pool,
    reader: &ChainReader,
    items: &[BatchItem],
) -> Result<HashMap<OutPoint, Coin>, MempoolError> {
    let in_mempool = |outpoint: &OutPoint| pool.graph().contains(&outpoint.txid);
    let chain_inputs = spent_outpoints(items).filter(|outpoint| !in_mempool(outpoint));
    let mut coins = read_coins(reader, chain_inputs)?;

    let is_missing = |outpoint: &OutPoint| !coins.contains_key(outpoint) && !in_mempool(outpoint);
    let further_outpoints: Vec<OutPoint> = items
        .iter()
        .filter(|item| item.tx.inputs.iter().any(|input| is_missing(&input.previous_output)))
        .flat_map(|item| required_outpoints(&item.tx, item.txid))
        .filter(|outpoint| !coins.contains_key(outpoint))
        .collect();
    coins.extend(read_coins(reader, further_outpoints)?);
    Ok(coins)
}

fn spent_outpoints(items: &[BatchItem]) -> impl Iterator<Item = OutPoint> {
    items.iter().flat_map(|item| &item.tx.inputs).map(|input| input.previous_output)
}

/// Verifies the scripts of batches on the runtime's blocking threads.
pub(super) struct ScriptVerifier {
    threads: usize,
    verifying: JoinSet<Batch>,
    /// The transactions of the batches being verified.
    in_flight: HashSet<Txid>,
}

impl ScriptVerifier {
    pub(super) fn new(threads: usize) -> Self {
        Self { threads, verifying: JoinSet::new(), in_flight: HashSet::new() }
    }

    pub(super) fn batches_in_flight(&self) -> usize {
        self.verifying.len()
    }

    /// Returns whether `scripts` are too few to be worth waking a thread.
    pub(super) fn prefers_inline(&self, scripts: &[ScriptInput]) -> bool {
        let inputs: usize = scripts.iter().map(ScriptInput::input_count).sum();
        self.verifying.is_empty() && inputs <= MAX_INLINE_INPUTS
    }

    /// Returns whether any of `items` spends from a transaction that is being verified.
    pub(super) fn has_parent_of(&self, items: &[BatchItem]) -> bool {
        spent_outpoints(items).any(|outpoint| self.in_flight.contains(&outpoint.txid))
    }

    /// Starts verifying `scripts`. [`Self::join_next`] returns the batch with their results.
    pub(super) fn start(
        &mut self,
        mut batch: Batch,
        scripts: Vec<ScriptInput>,
        cache: &Arc<SignatureCache>,
    ) {
        let jobs: Vec<_> = split_into_jobs(scripts, self.threads)
            .into_iter()
            .map(|job| {
                let cache = Arc::clone(cache);
                spawn_blocking(move || verify_job(&cache, &job))
            })
            .collect();
        self.in_flight.extend(batch.items.iter().map(|item| item.txid));
        self.verifying.spawn(async move {
            for job in jobs {
                for (index, result) in unwrap_joined(job.await) {
                    batch.scripts[index] = Some(result);
                }
            }
            batch
        });
    }

    /// Waits for the next verified batch, to be passed to [`Self::complete`]. Cancel safe.
    pub(super) async fn join_next(&mut self) -> Option<Result<Batch, JoinError>> {
        self.verifying.join_next().await
    }

    /// Unwraps a result of `join_next`, and stops counting its transactions as in flight.
    pub(super) fn complete(&mut self, batch: Result<Batch, JoinError>) -> Batch {
        let batch = unwrap_joined(batch);
        for item in &batch.items {
            self.in_flight.remove(&item.txid);
        }
        batch
    }
}

/// Unwraps a verification task's result, resuming its panic if it panicked.
fn unwrap_joined<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}

/// Divides the transactions among the threads, in jobs whose signatures are verified together.
fn split_into_jobs(scripts: Vec<ScriptInput>, threads: usize) -> Vec<Vec<ScriptInput>> {
    let total_inputs = scripts.iter().map(ScriptInput::input_count).sum();
    let is_hinted = false;
    let inputs_per_job = shared_batch_size(total_inputs, threads, is_hinted);

    let mut jobs = Vec::new();
    let mut job = Vec::new();
    let mut inputs = 0;
    for script in scripts {
        inputs += script.input_count();
        job.push(script);
        if inputs >= inputs_per_job {
            jobs.push(std::mem::take(&mut job));
            inputs = 0;
        }
    }
    if !job.is_empty() {
        jobs.push(job);
    }
    jobs
}

/// Returns the batch index and the verification result of each transaction.
fn verify_job(cache: &SignatureCache, job: &[ScriptInput]) -> Vec<(usize, Result<(), RuleError>)> {
    let checks = job.iter().map(|script| {
        let checks = ScriptChecks { tx: &script.tx, key_hashes: script.key_hashes.clone() };
        (script.txid, checks)
    });
    let results = cache.verify_all(checks.collect());
    job.iter().map(|script| script.index).zip(results).collect()
}

/// Returns the transactions' indexes, parents before children and otherwise in the given order.
pub(super) fn parents_first(items: &[BatchItem]) -> Vec<usize> {
    /// A step of the depth-first search.
    enum Step {
        /// Schedule the item's parents, and then the item.
        Visit(usize),
        /// Append the item, whose parents are already in the order.
        Append(usize),
    }

    let index_by_txid: HashMap<Txid, usize> =
        items.iter().enumerate().map(|(index, item)| (item.txid, index)).collect();
    let mut order = Vec::with_capacity(items.len());
    let mut visited = vec![false; items.len()];
    let mut stack: Vec<Step> = (0..items.len()).rev().map(Step::Visit).collect();
    while let Some(step) = stack.pop() {
        match step {
            Step::Append(index) => order.push(index),
            Step::Visit(index) if visited[index] => {}
            Step::Visit(index) => {
                visited[index] = true;
                stack.push(Step::Append(index));
                for input in &items[index].tx.inputs {
                    if let Some(&parent) = index_by_txid.get(&input.previous_output.txid)
                        && !visited[parent]
                    {
                        stack.push(Step::Visit(parent));
                    }
                }
            }
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{Script, TxIn};

    use super::*;
    use crate::entry::AdmissionKind;

    fn spending(number: i32, parents: &[Txid]) -> BatchItem {
        let inputs = parents.iter().map(|txid| TxIn {
            previous_output: OutPoint { txid: *txid, vout: 0 },
            script_sig: Script::default(),
            sequence: 0,
        });
        let tx = Transaction {
            version: number,
            inputs: inputs.collect(),
            outputs: Vec::new(),
            lock_time: 0,
        };
        BatchItem {
            txid: tx.txid(),
            tx: Arc::new(tx),
            arrival: Arrival {
                time: 0,
                local: true,
                relay: true,
                is_manual: true,
                kind: AdmissionKind::New,
                max_fee_rate: None,
            },
        }
    }

    #[test]
    fn batch_order_is_parents_first_and_otherwise_stable() {
        let a = spending(1, &[]);
        let b = spending(2, &[a.txid]);
        let c = spending(3, &[a.txid, b.txid]);
        let d = spending(4, &[]);
        let batch = [c, d, b, a];
        assert_eq!(parents_first(&batch), [3, 2, 0, 1]);
    }
}
