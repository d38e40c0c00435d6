//! Parallel script verification (Bitcoin Core's `CCheckQueue`): one thread per core, shared by all
//! blocks, with no lock held while verifying.
//!
//! A block's checks are split by input, so even a single transaction with thousands of inputs uses
//! all cores. The chain thread continues with the next block meanwhile. [`ScriptPool`] spawns the
//! threads `scripts-…`, which exit when it is dropped.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Builder, JoinHandle};

use crate::consensus::{RuleError, ScriptChecks, SharedScriptChecks};
use crate::os::threads::{BACKGROUND_NICENESS, lower_priority};
use crate::primitives::Block;

/// Inputs that a worker claims at once: about 1 ms of work, against under 1 µs to claim it.
const CHUNK_INPUTS: usize = 16;

/// The script checks of one transaction.
struct Check {
    /// Index of the transaction in the block.
    index: usize,
    scripts: SharedScriptChecks,
    /// Total number of inputs in the job's earlier checks.
    before: usize,
}

/// The script checks of one block.
struct Job {
    block: Arc<Block>,
    checks: Vec<Check>,
    inputs: usize,
    progress: Mutex<Progress>,
    done: Condvar,
}

struct Progress {
    /// Number of chunks not verified yet.
    left: usize,
    /// The earliest failure in block order, regardless of the order of verification.
    first_failure: Option<(usize, RuleError)>,
    /// The payload of a worker's panic.
    panic: Option<Box<dyn Any + Send>>,
}

/// A handle to a block's script verification in progress.
pub(super) struct PendingScripts(Arc<Job>);

#[derive(Default)]
struct Queue {
    /// Queued jobs, each with the index of its next unclaimed chunk.
    jobs: VecDeque<(Arc<Job>, usize)>,
    closed: bool,
}

#[derive(Default)]
struct JobQueue {
    queue: Mutex<Queue>,
    changed: Condvar,
}

/// The script verification threads.
pub(super) struct ScriptPool {
    jobs: Arc<JobQueue>,
    threads: Vec<JoinHandle<()>>,
}

impl ScriptPool {
    /// Spawns one thread per core.
    pub fn start() -> std::io::Result<Self> {
        let mut pool = Self {
            jobs: Arc::default(),
            threads: Vec::new(),
        };
        for number in 0..thread::available_parallelism().map_or(1, usize::from) {
            let jobs = Arc::clone(&pool.jobs);
            let thread = Builder::new()
                .name(format!("scripts-{number}"))
                .spawn(move || {
                    lower_priority(BACKGROUND_NICENESS);
                    while let Some((job, chunk)) = jobs.take() {
                        job.verify_chunk(chunk);
                    }
                })?;
            pool.threads.push(thread);
        }
        Ok(pool)
    }

    /// Queues the script checks of `block`, each paired with its transaction's index. Returns
    /// `None` if there is nothing to verify.
    pub fn verify(
        &self,
        block: &Arc<Block>,
        checks: Vec<(usize, ScriptChecks<'_>)>,
    ) -> Option<PendingScripts> {
        let mut inputs = 0;
        let checks: Vec<Check> = checks
            .into_iter()
            .map(|(index, checks)| {
                let before = inputs;
                inputs += checks.key_hashes.len();
                Check {
                    index,
                    scripts: checks.into(),
                    before,
                }
            })
            .collect();
        if inputs == 0 {
            return None;
        }
        let job = Arc::new(Job {
            block: Arc::clone(block),
            checks,
            inputs,
            progress: Mutex::new(Progress {
                left: inputs.div_ceil(CHUNK_INPUTS),
                first_failure: None,
                panic: None,
            }),
            done: Condvar::new(),
        });
        self.jobs.lock().jobs.push_back((Arc::clone(&job), 0));
        self.jobs.changed.notify_all();
        Some(PendingScripts(job))
    }
}

impl Drop for ScriptPool {
    fn drop(&mut self) {
        self.jobs.lock().closed = true;
        self.jobs.changed.notify_all();
        for thread in self.threads.drain(..) {
            // Workers catch panics, and `PendingScripts::wait` rethrows them.
            let _ = thread.join();
        }
    }
}

impl JobQueue {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        // Poisoning is harmless: the queue changes only by a push, a pop or an increment.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next chunk, oldest job first. Returns `None` once the pool is closed.
    fn take(&self) -> Option<(Arc<Job>, usize)> {
        let mut queue = self.lock();
        loop {
            if queue.closed {
                return None;
            }
            if let Some((job, next)) = queue.jobs.front_mut() {
                let (job, chunk) = (Arc::clone(job), *next);
                *next += 1;
                if (chunk + 1) * CHUNK_INPUTS >= job.inputs {
                    queue.jobs.pop_front();
                }
                return Some((job, chunk));
            }
            let woken = self.changed.wait(queue);
            queue = woken.unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Job {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn verify_chunk(&self, chunk: usize) {
        let first = chunk * CHUNK_INPUTS;
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            self.verify_inputs(first, self.inputs.min(first + CHUNK_INPUTS))
        }));
        let mut progress = self.lock();
        match outcome {
            Ok(None) => {}
            Ok(Some(failure)) => {
                let is_first = progress
                    .first_failure
                    .as_ref()
                    .is_none_or(|(at, _)| failure.0 < *at);
                if is_first {
                    progress.first_failure = Some(failure);
                }
            }
            Err(panic) => progress.panic = Some(panic),
        }
        progress.left -= 1;
        if progress.left == 0 {
            self.done.notify_all();
        }
    }

    /// Verifies the inputs `first..end`, numbered across all checks, and returns the first failure.
    fn verify_inputs(&self, first: usize, end: usize) -> Option<(usize, RuleError)> {
        // The last check that begins at or before the first input.
        let from = self.checks.partition_point(|check| check.before <= first) - 1;
        let checks = self.checks[from..].iter();
        for check in checks.take_while(|check| check.before < end) {
            let range =
                first.saturating_sub(check.before)..check.scripts.inputs().min(end - check.before);
            let tx = &self.block.transactions[check.index];
            if let Err(error) = check.scripts.verify_inputs(tx, range) {
                return Some((check.before, error));
            }
        }
        None
    }
}

impl PendingScripts {
    /// Waits for verification to finish. May be called repeatedly.
    ///
    /// # Errors
    /// The first script failure in block order.
    ///
    /// # Panics
    /// Rethrows the panic of a worker thread.
    pub fn wait(&self) -> Result<(), RuleError> {
        let mut progress = self.0.lock();
        while progress.left > 0 {
            let woken = self.0.done.wait(progress);
            progress = woken.unwrap_or_else(PoisonError::into_inner);
        }
        if let Some(panic) = progress.panic.take() {
            drop(progress);
            resume_unwind(panic);
        }
        match &progress.first_failure {
            Some((_, error)) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// The indexes in the block of the transactions being verified.
    pub fn transactions(&self) -> impl Iterator<Item = usize> {
        self.0.checks.iter().map(|check| check.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::testing::{TestChain, key_hash, pay};
    use crate::primitives::{Amount, Coin, Encode, OutPoint, Transaction, Txid};

    /// A transaction that spends `inputs` coins of key 1.
    fn spend(inputs: usize) -> Transaction {
        let coins: Vec<OutPoint> = (0..)
            .take(inputs)
            .map(|vout| OutPoint {
                txid: Txid::from_bytes([9; 32]),
                vout,
            })
            .collect();
        pay(1, &coins, &[(2, 5)])
    }

    /// Bytes hashed for the signature hashes of `tx` if the common prefix is hashed only once: the
    /// transaction with empty input scripts up to the last script, plus, for each input, its script
    /// code (26 bytes) and the rest of the transaction with the hash type.
    fn min_hashed_bytes(tx: &Transaction) -> usize {
        let scripts: usize = tx.inputs.iter().map(|it| it.script_sig.encoded_len()).sum();
        let blank = tx.encoded_len() - scripts + tx.inputs.len() + 4;
        // Version and input count; then outpoint (36), empty script (1) and sequence (4) per input.
        let script_at = |input: usize| 4 + 1 + 41 * input + 36;
        let each = |input: usize| 26 + blank - script_at(input) - 1;
        script_at(tx.inputs.len() - 1) + (0..tx.inputs.len()).map(each).sum::<usize>()
    }

    /// B23: threads that verify parts of one transaction share its sighash midstates
    /// (CVE-2013-2292). The test counts hashed bytes, so it does not depend on timing.
    #[test]
    fn b23_chunks_of_a_transaction_share_the_sighash_cache() {
        let chain = TestChain::new();
        let spends = [3, 5 * CHUNK_INPUTS, 1, 2 * CHUNK_INPUTS + 5].map(spend);
        let block = Arc::new(chain.block_on(chain.reader().tip().hash, spends.to_vec(), 0));
        let coin = Coin {
            value: Amount::ZERO,
            pubkey_hash: key_hash(1),
            height: 0,
            is_coinbase: false,
        };
        let checks = spends.iter().enumerate().map(|(at, tx)| {
            let spent = vec![coin; tx.inputs.len()];
            (at + 1, ScriptChecks::new(tx, &spent))
        });
        let pool = ScriptPool::start().unwrap();
        let pending = pool.verify(&block, checks.collect()).unwrap();
        assert_eq!(pending.wait(), Ok(()));
        let hashed = pending.0.checks.iter().map(|it| it.scripts.hashed_bytes());
        let [_, large, _, other] = spends.each_ref().map(min_hashed_bytes);
        // The small transactions fit in one chunk and do not use the shared cache.
        assert_eq!(hashed.collect::<Vec<_>>(), [0, large, 0, other]);
    }
}
