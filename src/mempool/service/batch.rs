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

use super::{read_coins, view};
use crate::admission::required_outpoints;
use crate::entry::Arrival;
use crate::error::MempoolError;
use crate::pool::Pool;
use crate::service::handle::{Mode, PackageResult, TxSource};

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
    /// The UTXOs fetched for the batch. `revision` is the chain event count at which they were
    /// read.
    pub(super) coins: HashMap<OutPoint, Coin>,
    pub(super) revision: u64,
    /// The script verification result for each item, or `None` if it was not verified.
    pub(super) scripts: Vec<Option<Result<(), RuleError>>>,
}

/// The data needed to verify one transaction's scripts on another thread.
pub(super) struct ScriptInput {
    index: usize,
    txid: Txid,
    tx: Arc<Transaction>,
    key_hashes: Vec<PubkeyHash>,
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
        let (reader, validator) = (chain.reader(), pool.validator());
        let tip = reader.tip();

        let median_time_at = |height| reader.median_time_at(height);
        let view = view(reader, &tip, &self.coins, &median_time_at);
        let needed: HashSet<Txid> = self
            .items
            .iter()
            .flat_map(|item| &item.tx.inputs)
            .map(|input| input.previous_output.txid)
            .collect();
        let mut made: HashMap<OutPoint, Coin> = HashMap::new();
        let mut to_verify = Vec::new();
        for index in &self.order {
            let BatchItem { txid, tx, arrival } = &self.items[*index];
            let is_child = tx.inputs.iter().any(|input| made.contains_key(&input.previous_output));
            let together = is_child || self.mode == Mode::Package;
            let candidate = if together {
                let tx = Arc::clone(tx);
                let examined = validator.pre_checks(tx, *txid, &view, Some(&made), *arrival);
                // In a package, fees are checked later for the package as a whole.
                let checks_fee = self.mode != Mode::Package;
                examined.and_then(|candidate| {
                    if checks_fee {
                        validator.check_own_fee(&candidate, now)?;
                    }
                    Ok(candidate)
                })
            } else {
                let tx = Arc::clone(tx);
                validator.check_arrival(tx, *txid, &view, *arrival, now)
            };
            let Ok(candidate) = candidate else {
                continue;
            };
            if needed.contains(txid) {
                made.extend(coins_of(tx, *txid, tip.height.saturating_add(1), false));
            }
            if chain.signature_cache().contains(txid) {
                self.scripts[*index] = Some(Ok(()));
                continue;
            }
            to_verify.push(ScriptInput {
                index: *index,
                txid: *txid,
                tx: Arc::clone(tx),
                key_hashes: candidate.spent.iter().map(|coin| coin.pubkey_hash).collect(),
            });
        }
        to_verify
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
    let spent = items.iter().flat_map(|item| &item.tx.inputs);
    let spent = spent.map(|input| input.previous_output);
    let mut coins = read_coins(reader, spent.filter(|outpoint| !in_mempool(outpoint)))?;
    let missing_inputs = items.iter().filter(|item| {
        let mut spent = item.tx.inputs.iter().map(|input| input.previous_output);
        spent.any(|outpoint| !coins.contains_key(&outpoint) && !in_mempool(&outpoint))
    });
    let made: Vec<OutPoint> = missing_inputs
        .flat_map(|item| required_outpoints(&item.tx, item.txid))
        .filter(|outpoint| !coins.contains_key(outpoint))
        .collect();
    coins.extend(read_coins(reader, made)?);
    Ok(coins)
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
        let inputs: usize = scripts.iter().map(|one| one.key_hashes.len()).sum();
        self.verifying.is_empty() && inputs <= MAX_INLINE_INPUTS
    }

    /// Returns whether any of `items` spends from a transaction that is being verified.
    pub(super) fn has_parent_of(&self, items: &[BatchItem]) -> bool {
        let mut inputs = items.iter().flat_map(|item| &item.tx.inputs);
        inputs.any(|input| self.in_flight.contains(&input.previous_output.txid))
    }

    pub(super) fn start(
        &mut self,
        mut batch: Batch,
        scripts: Vec<ScriptInput>,
        cache: &Arc<SignatureCache>,
    ) {
        let jobs: Vec<_> = jobs(scripts, self.threads)
            .into_iter()
            .map(|job| {
                let cache = Arc::clone(cache);
                spawn_blocking(move || verify_job(&cache, &job))
            })
            .collect();
        let txids = batch.items.iter().map(|item| item.txid);
        self.in_flight.extend(txids);
        self.verifying.spawn(async move {
            for job in jobs {
                for (index, result) in join(job.await) {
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

    pub(super) fn complete(&mut self, batch: Result<Batch, JoinError>) -> Batch {
        let batch = join(batch);
        for item in &batch.items {
            self.in_flight.remove(&item.txid);
        }
        batch
    }
}

/// Unwraps a verification task's result, resuming its panic if it panicked.
fn join<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}

/// Divides the transactions among the threads, in jobs whose signatures are verified together.
fn jobs(scripts: Vec<ScriptInput>, threads: usize) -> Vec<Vec<ScriptInput>> {
    let total = scripts.iter().map(|one| one.key_hashes.len()).sum();
    let size = shared_batch_size(total, threads, false);
    let mut jobs = Vec::new();
    let (mut job, mut inputs) = (Vec::new(), 0);
    for one in scripts {
        inputs += one.key_hashes.len();
        job.push(one);
        if inputs >= size {
            jobs.push(std::mem::take(&mut job));
            inputs = 0;
        }
    }
    if !job.is_empty() {
        jobs.push(job);
    }
    jobs
}

fn verify_job(cache: &SignatureCache, job: &[ScriptInput]) -> Vec<(usize, Result<(), RuleError>)> {
    let checks = job.iter().map(|one| {
        let checks = ScriptChecks { tx: &one.tx, key_hashes: one.key_hashes.clone() };
        (one.txid, checks)
    });
    let results = cache.verify_all(checks.collect());
    job.iter().map(|one| one.index).zip(results).collect()
}

/// Returns the transactions' indexes, parents before children and otherwise in the given order.
pub(super) fn parents_first(transactions: &[BatchItem]) -> Vec<usize> {
    let indexes: HashMap<Txid, usize> =
        transactions.iter().enumerate().map(|(index, item)| (item.txid, index)).collect();
    let mut order = Vec::with_capacity(transactions.len());
    let mut seen = vec![false; transactions.len()];
    let mut stack: Vec<(usize, bool)> =
        (0..transactions.len()).rev().map(|index| (index, false)).collect();
    while let Some((index, parents_done)) = stack.pop() {
        if parents_done {
            order.push(index);
        } else if !std::mem::replace(&mut seen[index], true) {
            stack.push((index, true));
            let inputs = &transactions[index].tx.inputs;
            let parents =
                inputs.iter().filter_map(|input| indexes.get(&input.previous_output.txid));
            stack.extend(parents.filter(|parent| !seen[**parent]).map(|parent| (*parent, false)));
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
                by_hand: true,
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
