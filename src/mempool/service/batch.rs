//! The way of a batch of transactions into the pool.
//!
//! It is judged twice. First, by all rules but the scripts, to find whose signatures are worth verifying: nobody can make this node
//! verify what it would refuse anyway. Those are verified on all cores, while the thread does other things. Then everything is
//! judged again in order, since pool and chain may have changed, and taken.

use std::collections::{HashMap, HashSet};
use std::panic::resume_unwind;
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::task::{JoinError, spawn_blocking};

use super::{Task, verify_once, view};
use crate::chain::SignatureCache;
use crate::consensus::{RuleError, ScriptChecks};
use crate::mempool::entry::{AdmissionKind, Arrival};
use crate::mempool::error::MempoolError;
use crate::mempool::pool::Pool;
use crate::mempool::service::handle::{BatchRequest, Mode, PackageResult, TxSource, TxSubmission};
use crate::primitives::{Coin, OutPoint, PubkeyHash, Transaction, Txid, coins_of};

/// Inputs per script verification job, about a millisecond of work.
const INPUTS_PER_JOB: usize = 16;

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
struct ScriptInput {
    index: usize,
    txid: Txid,
    tx: Arc<Transaction>,
    key_hashes: Vec<PubkeyHash>,
}

impl Task {
    pub(super) async fn on_submission(
        &mut self,
        submission: BatchRequest,
    ) -> Result<(), MempoolError> {
        let BatchRequest {
            submissions,
            source,
            mode,
            reply,
        } = submission;
        let now = (self.clock)();
        let local = source == TxSource::Local;
        let to_item = |(txid, TxSubmission { tx, max_fee_rate })| BatchItem {
            txid,
            tx,
            arrival: Arrival {
                time: now,
                local,
                relay: local,
                kind: AdmissionKind::New,
                max_fee_rate,
            },
        };
        let items = submissions.into_iter().map(to_item).collect();
        self.begin(items, mode, Origin::Submitted(source, reply))
            .await
    }

    /// Runs the first validation pass on a batch and starts verifying its scripts.
    /// [`Task::on_verified`] continues from there.
    pub(super) async fn begin(
        &mut self,
        items: Vec<BatchItem>,
        mode: Mode,
        origin: Origin,
    ) -> Result<(), MempoolError> {
        self.finish_parents(&items).await?;
        self.catch_up().await?;
        let mut batch = Batch {
            order: parents_first(&items),
            scripts: vec![None; items.len()],
            items,
            mode,
            origin,
            coins: HashMap::new(),
            revision: self.revision,
        };
        batch.coins = self.coins_of_batch(&batch.items)?;
        let scripts = self.first_pass(&mut batch);
        if scripts.is_empty() {
            return self.finish(batch).await;
        }
        let jobs: Vec<_> = jobs(scripts)
            .into_iter()
            .map(|job| {
                let cache = Arc::clone(self.chain.signature_cache());
                spawn_blocking(move || verify_job(&cache, job))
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
        Ok(())
    }

    pub(super) async fn on_verified(
        &mut self,
        batch: Result<Batch, JoinError>,
    ) -> Result<(), MempoolError> {
        let batch = join(batch);
        for item in &batch.items {
            self.in_flight.remove(&item.txid);
        }
        self.finish(batch).await
    }

    /// Finishes any in-flight batches that contain a parent of `items`, which would otherwise be
    /// rejected for missing inputs.
    async fn finish_parents(&mut self, items: &[BatchItem]) -> Result<(), MempoolError> {
        let spends_from = |in_flight: &HashSet<Txid>| {
            let mut inputs = items.iter().flat_map(|item| &item.tx.inputs);
            inputs.any(|input| in_flight.contains(&input.previous_output.txid))
        };
        while spends_from(&self.in_flight)
            && let Some(batch) = self.verifying.join_next().await
        {
            self.on_verified(batch).await?;
        }
        Ok(())
    }

    /// Fetches the UTXOs that a batch spends. For a transaction with a missing input, also looks up
    /// its outputs, which reveal whether it is already confirmed.
    pub(super) fn coins_of_batch(
        &self,
        items: &[BatchItem],
    ) -> Result<HashMap<OutPoint, Coin>, MempoolError> {
        let in_mempool = |outpoint: &OutPoint| self.pool.entries.contains_key(&outpoint.txid);
        let spent = items.iter().flat_map(|item| &item.tx.inputs);
        let spent = spent.map(|input| input.previous_output);
        let mut coins = self
            .coins(spent.filter(|outpoint| !in_mempool(outpoint)))
            .map_err(MempoolError::Storage)?;
        let missing_inputs = items.iter().filter(|item| {
            let mut spent = item.tx.inputs.iter().map(|input| input.previous_output);
            spent.any(|outpoint| !coins.contains_key(&outpoint) && !in_mempool(&outpoint))
        });
        let made: Vec<OutPoint> = missing_inputs
            .flat_map(|item| Pool::required_outpoints(&item.tx, item.txid))
            .filter(|outpoint| !coins.contains_key(outpoint))
            .collect();
        coins.extend(self.coins(made).map_err(MempoolError::Storage)?);
        Ok(coins)
    }

    /// First validation pass: returns script jobs for the items that currently pass the other
    /// checks. Outputs within the batch count as coins, so that children are verified along with
    /// their parents.
    fn first_pass(&self, batch: &mut Batch) -> Vec<ScriptInput> {
        let now = (self.clock)();
        let tip = self.reader.tip();
        let reader = &self.reader;
        let median_time_at = |height| reader.median_time_at(height);
        let view = view(reader, &tip, &batch.coins, &median_time_at);
        let needed: HashSet<Txid> = batch
            .items
            .iter()
            .flat_map(|item| &item.tx.inputs)
            .map(|input| input.previous_output.txid)
            .collect();
        let mut made: HashMap<OutPoint, Coin> = HashMap::new();
        let mut to_verify = Vec::new();
        for index in &batch.order {
            let BatchItem { txid, tx, arrival } = &batch.items[*index];
            let is_child = tx
                .inputs
                .iter()
                .any(|input| made.contains_key(&input.previous_output));
            let together = is_child || batch.mode == Mode::Package;
            let candidate = if together {
                let tx = Arc::clone(tx);
                let examined = self
                    .pool
                    .pre_checks(tx, *txid, &view, Some(&made), *arrival);
                // In a package, fees are checked later for the package as a whole.
                let checks_fee = batch.mode != Mode::Package;
                examined.and_then(|candidate| {
                    if checks_fee {
                        self.pool.check_own_fee(&candidate, now)?;
                    }
                    Ok(candidate)
                })
            } else {
                let tx = Arc::clone(tx);
                self.pool.check_arrival(tx, *txid, &view, *arrival, now)
            };
            let Ok(candidate) = candidate else {
                continue;
            };
            if needed.contains(txid) {
                made.extend(coins_of(tx, *txid, tip.height.saturating_add(1), false));
            }
            if self.chain.signature_cache().contains(txid) {
                batch.scripts[*index] = Some(Ok(()));
                continue;
            }
            to_verify.push(ScriptInput {
                index: *index,
                txid: *txid,
                tx: Arc::clone(tx),
                key_hashes: candidate
                    .spent
                    .iter()
                    .map(|coin| coin.pubkey_hash)
                    .collect(),
            });
        }
        to_verify
    }
}

/// Unwraps a verification task's result, resuming its panic if it panicked.
fn join<T>(result: Result<T, JoinError>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => resume_unwind(error.into_panic()),
    }
}

fn jobs(scripts: Vec<ScriptInput>) -> Vec<Vec<ScriptInput>> {
    let mut jobs = Vec::new();
    let (mut job, mut inputs) = (Vec::new(), 0);
    for one in scripts {
        inputs += one.key_hashes.len();
        job.push(one);
        if inputs >= INPUTS_PER_JOB {
            jobs.push(std::mem::take(&mut job));
            inputs = 0;
        }
    }
    jobs.push(job);
    jobs
}

fn verify_job(
    cache: &SignatureCache,
    job: Vec<ScriptInput>,
) -> Vec<(usize, Result<(), RuleError>)> {
    let result = |scripts: ScriptInput| {
        let checks = ScriptChecks {
            tx: &scripts.tx,
            key_hashes: scripts.key_hashes,
        };
        (scripts.index, verify_once(cache, scripts.txid, &checks))
    };
    job.into_iter().map(result).collect()
}

/// Returns the transactions' indexes, parents before children and otherwise in the given order.
fn parents_first(transactions: &[BatchItem]) -> Vec<usize> {
    let indexes: HashMap<Txid, usize> = transactions
        .iter()
        .enumerate()
        .map(|(index, item)| (item.txid, index))
        .collect();
    let mut order = Vec::with_capacity(transactions.len());
    let mut seen = vec![false; transactions.len()];
    let mut stack: Vec<(usize, bool)> = (0..transactions.len())
        .rev()
        .map(|index| (index, false))
        .collect();
    while let Some((index, parents_done)) = stack.pop() {
        if parents_done {
            order.push(index);
        } else if !std::mem::replace(&mut seen[index], true) {
            stack.push((index, true));
            let inputs = &transactions[index].tx.inputs;
            let parents = inputs
                .iter()
                .filter_map(|input| indexes.get(&input.previous_output.txid));
            stack.extend(
                parents
                    .filter(|parent| !seen[**parent])
                    .map(|parent| (*parent, false)),
            );
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{Script, TxIn};

    fn spending(number: i32, parents: &[Txid]) -> BatchItem {
        let inputs = parents.iter().map(|txid| TxIn {
            previous_output: OutPoint {
                txid: *txid,
                vout: 0,
            },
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
