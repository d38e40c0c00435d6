//! Parallel script verification (Bitcoin Core's `CCheckQueue`): one thread per core, shared by all
//! blocks, with no lock held while verifying.
//!
//! A *job* is the script checks of one block. A *unit* is the inputs that one thread verifies
//! together, which may come from several jobs. A *hint* is untrusted data that speeds up the
//! verification of one input's signature; verification also yields the correct hint.
//!
//! A block's checks are split by input, so even a single transaction with thousands of inputs uses
//! all cores. The chain thread continues with the next block meanwhile. [`ScriptPool`] spawns the
//! threads `scripts-…`, which exit when it is dropped.

use std::any::Any;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Builder, JoinHandle};

use quarry_core::consensus::{
    CheckedBlock, InputRange, RuleError, ScriptChecks, SharedScriptChecks, verify_range_groups,
};
use quarry_core::keys::Hint;
use quarry_core::os::threads::{BACKGROUND_NICENESS, lower_priority};

use super::hints::{OfferedHints, hint_count};
use super::script_queue::{ScriptQueue, Unit};
use super::signature_cache::SignatureCache;

/// When the verification of a block's scripts starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// At once, on all cores. For a block whose result is needed next.
    Now,
    /// When later blocks have filled a batch, the pool is flushed, or someone waits for the result.
    Batched,
}

/// The script checks of one transaction.
struct Check {
    /// Index of the transaction in the block.
    index: usize,
    scripts: SharedScriptChecks,
    /// The job's number for the first input, which is the total of inputs in its earlier checks.
    first_input: usize,
    /// Position of the first input's hint among the block's hints. Unlike `first_input`, it counts
    /// the inputs of transactions that need no verification.
    first_hint: usize,
}

/// The script checks of one block. Its inputs are numbered across all checks.
struct Job {
    block: CheckedBlock,
    checks: Vec<Check>,
    /// The hints that came with the block, if any.
    offered: Option<OfferedHints>,
    progress: Mutex<Progress>,
    /// Notified when no input remains to be verified.
    done: Condvar,
}

/// The results of a job so far.
struct Progress {
    /// Number of inputs not verified yet.
    remaining: usize,
    /// The verified hint of each input.
    hints: Vec<Hint>,
    /// The earliest failure in block order, regardless of the order of verification, with the
    /// number of the first input of the range that failed.
    first_failure: Option<(usize, RuleError)>,
    /// Whether a worker panicked on a unit with inputs of this job.
    has_panicked: bool,
    /// The panic's payload. Only one job of the unit gets it.
    panic: Option<Box<dyn Any + Send>>,
}

/// A handle to a block's script verification in progress. Dropping it cancels the queued work.
pub(super) struct PendingScripts {
    job: Arc<Job>,
    jobs: Arc<JobQueue>,
}

/// The queue that the workers share with the submitters of jobs.
struct JobQueue {
    queue: Mutex<ScriptQueue<Job>>,
    /// Notified when units become ready, and when the pool closes.
    changed: Condvar,
    /// Tells the workers to exit. Set while `queue` is locked, so that no worker misses the
    /// notification.
    is_closed: AtomicBool,
}

/// The script verification threads.
pub(super) struct ScriptPool {
    jobs: Arc<JobQueue>,
    threads: Vec<JoinHandle<()>>,
}

impl ScriptPool {
    /// Spawns one thread per core.
    pub(super) fn start() -> std::io::Result<Self> {
        Self::with_threads(thread::available_parallelism().map_or(1, usize::from))
    }

    fn with_threads(count: usize) -> std::io::Result<Self> {
        let mut pool = Self {
            jobs: Arc::new(JobQueue {
                queue: Mutex::new(ScriptQueue::new(count)),
                changed: Condvar::new(),
                is_closed: AtomicBool::new(false),
            }),
            threads: Vec::new(),
        };
        for number in 0..count {
            let jobs = Arc::clone(&pool.jobs);
            let thread = Builder::new().name(format!("scripts-{number}")).spawn(move || {
                lower_priority(BACKGROUND_NICENESS);
                while let Some(unit) = jobs.take() {
                    run(&unit);
                }
            })?;
            pool.threads.push(thread);
        }
        Ok(pool)
    }

    /// Queues the script checks of `block`, each paired with its transaction's index, in block
    /// order. Returns `None` if the block spends nothing.
    pub(super) fn verify(
        &self,
        block: &CheckedBlock,
        checks: Vec<(usize, ScriptChecks<'_>)>,
        offered: Option<&OfferedHints>,
        urgency: Urgency,
    ) -> Option<PendingScripts> {
        if checks.is_empty() && hint_count(&block.block().transactions) == 0 {
            return None;
        }
        let job = Arc::new(Job::new(block, checks, offered));
        let inputs = job.lock().remaining;
        if inputs > 0 {
            let source = offered.map(OfferedHints::source).filter(|source| !source.has_failed());
            self.jobs.update(|queue| match urgency {
                Urgency::Now => queue.push_now(&job, inputs, source),
                Urgency::Batched => queue.push_batched(&job, inputs, source),
            });
        }
        Some(PendingScripts { job, jobs: Arc::clone(&self.jobs) })
    }

    /// Starts the checks that are waiting for later blocks to fill their batch.
    pub(super) fn flush(&self) {
        self.jobs.update(ScriptQueue::flush);
    }
}

impl Drop for ScriptPool {
    fn drop(&mut self) {
        let queue = self.jobs.lock();
        self.jobs.is_closed.store(true, Ordering::Relaxed);
        drop(queue);
        self.jobs.changed.notify_all();
        for thread in self.threads.drain(..) {
            // Workers catch panics, and `PendingScripts::wait` rethrows them.
            let _ = thread.join();
        }
    }
}

impl JobQueue {
    fn lock(&self) -> MutexGuard<'_, ScriptQueue<Job>> {
        // Poisoning is harmless: no operation on the queue panics midway.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the queue, and wakes the workers if there is work for them.
    fn update(&self, change: impl FnOnce(&mut ScriptQueue<Job>)) {
        let mut queue = self.lock();
        change(&mut queue);
        let has_ready = queue.has_ready();
        drop(queue);
        if has_ready {
            self.changed.notify_all();
        }
    }

    /// Waits for the next unit. Returns `None` once the pool is closed.
    fn take(&self) -> Option<Unit<Job>> {
        let mut queue = self.lock();
        while !self.is_closed.load(Ordering::Relaxed) {
            if let Some(unit) = queue.pop() {
                return Some(unit);
            }
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        None
    }
}

/// Verifies a unit and reports to its jobs, even after a panic.
fn run(unit: &Unit<Job>) {
    let mut panic = catch_unwind(AssertUnwindSafe(|| verify_unit(unit))).err();
    let has_panicked = panic.is_some();
    for (job, inputs) in &unit.parts {
        let mut progress = job.lock();
        progress.has_panicked |= has_panicked;
        if progress.panic.is_none() {
            progress.panic = panic.take();
        }
        progress.remaining -= inputs.len();
        if progress.remaining == 0 {
            job.done.notify_all();
        }
    }
}

/// Verifies each block of a unit up to its first failure.
fn verify_unit(unit: &Unit<Job>) {
    let is_hinted = unit.is_hinted();
    // These lists are parallel. For each range of inputs, `origins` has its job and first input.
    // `block_ends` has the index after the last range of its block, where verification continues
    // if the range fails.
    let mut ranges = Vec::new();
    let mut origins = Vec::new();
    let mut block_ends = Vec::new();
    for (job, inputs) in &unit.parts {
        if job.lock().has_failed_before(inputs.start) {
            continue;
        }
        for (first_input, range) in job.input_ranges(inputs.clone(), is_hinted) {
            ranges.push(range);
            origins.push((job, first_input));
        }
        block_ends.resize(ranges.len(), ranges.len());
    }

    let outcome = verify_range_groups(&ranges, |index| block_ends[index]);
    if outcome.has_wrong_hints
        && let Some(source) = &unit.source
    {
        source.mark_failed();
    }
    for ((job, first_input), result) in origins.into_iter().zip(outcome.results) {
        job.lock().record(first_input, result);
    }
}

impl Job {
    fn new(
        block: &CheckedBlock,
        script_checks: Vec<(usize, ScriptChecks<'_>)>,
        offered: Option<&OfferedHints>,
    ) -> Self {
        let transactions = &block.block().transactions;
        let mut checks = Vec::with_capacity(script_checks.len());
        let mut inputs = 0;
        let mut first_hint = 0;
        let mut previous_index = 0;
        for (index, scripts) in script_checks {
            first_hint += hint_count(&transactions[previous_index..index]);
            previous_index = index;
            let first_input = inputs;
            inputs += scripts.key_hashes.len();
            checks.push(Check { index, scripts: scripts.into(), first_input, first_hint });
        }

        Self {
            block: block.clone(),
            checks,
            offered: offered.cloned(),
            progress: Mutex::new(Progress {
                remaining: inputs,
                hints: vec![Hint::NONE; inputs],
                first_failure: None,
                has_panicked: false,
                panic: None,
            }),
            done: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Splits `inputs` by transaction. Yields each range with the job's number of its first input.
    fn input_ranges(
        &self,
        inputs: Range<usize>,
        is_hinted: bool,
    ) -> impl Iterator<Item = (usize, InputRange<'_>)> {
        let Range { start, end } = inputs;
        let offered = if is_hinted { self.offered.as_ref() } else { None };
        // The last check that begins at or before the first input.
        let first_check = self.checks.partition_point(|check| check.first_input <= start) - 1;
        let overlapping =
            self.checks[first_check..].iter().take_while(move |check| check.first_input < end);
        overlapping.map(move |check| {
            let start_in_tx = start.saturating_sub(check.first_input);
            let end_in_tx = check.scripts.inputs().min(end - check.first_input);
            let hint_range = check.first_hint + start_in_tx..check.first_hint + end_in_tx;
            let hints = offered.and_then(|offered| offered.hints().get(hint_range));
            let range = InputRange {
                tx: &self.block.block().transactions[check.index],
                checks: &check.scripts,
                range: start_in_tx..end_in_tx,
                hints: hints.unwrap_or_default(),
            };
            (check.first_input + start_in_tx, range)
        })
    }
}

impl Check {
    /// This transaction's share of the job's hints.
    fn hints<'a>(&self, progress: &'a Progress) -> &'a [Hint] {
        &progress.hints[self.first_input..][..self.scripts.inputs()]
    }
}

impl Progress {
    /// Whether an input before `input` has failed, so that later ones cannot change the result.
    fn has_failed_before(&self, input: usize) -> bool {
        self.first_failure.as_ref().is_some_and(|(failed_input, _)| *failed_input < input)
    }

    /// Records the result for the inputs from `first` on.
    fn record(&mut self, first: usize, result: Result<Vec<Hint>, RuleError>) {
        match result {
            Ok(hints) => self.hints[first..][..hints.len()].copy_from_slice(&hints),
            Err(_) if self.has_failed_before(first) => {}
            Err(error) => self.first_failure = Some((first, error)),
        }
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
    pub(super) fn wait(&self) -> Result<(), RuleError> {
        if !self.is_done() {
            self.jobs.update(|queue| queue.release(&self.job));
        }
        let mut progress = self.job.lock();
        while progress.remaining > 0 {
            progress = self.job.done.wait(progress).unwrap_or_else(PoisonError::into_inner);
        }
        if progress.has_panicked {
            let panic = progress.panic.take();
            drop(progress);
            resume_unwind(panic.unwrap_or_else(|| Box::new("script verification panicked")));
        }
        match &progress.first_failure {
            Some((_, error)) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// The block's verified hints, concatenated for storage, or `None` if no input has one. The
    /// hints of transactions that needed no verification come from `cache`. [`Self::wait`] must
    /// have succeeded.
    pub(super) fn hints(&self, cache: &SignatureCache) -> Option<Vec<u8>> {
        let job = &self.job;
        let progress = job.lock();
        let transactions = &job.block.block().transactions;
        let mut hints = Vec::with_capacity(hint_count(transactions));
        let mut checks = job.checks.iter().peekable();
        for (index, (tx, txid)) in transactions.iter().zip(job.block.txids()).enumerate() {
            if let Some(check) = checks.next_if(|check| check.index == index) {
                hints.extend_from_slice(check.hints(&progress));
            } else if !tx.is_coinbase() {
                let end = hints.len() + tx.inputs.len();
                cache.append_hints(txid, &mut hints);
                hints.resize(end, Hint::NONE);
            }
        }

        if hints.iter().all(|hint| hint.is_none()) {
            return None;
        }
        Some(hints.into_iter().flat_map(Hint::to_bytes).collect())
    }

    /// Adds the verified transactions and their hints to `cache`, for the mempool and for other
    /// branches after a reorg. [`Self::wait`] must have succeeded.
    pub(super) fn add_to_cache(&self, cache: &SignatureCache) {
        let progress = self.job.lock();
        for check in &self.job.checks {
            let txid = self.job.block.txids()[check.index];
            cache.insert(txid, check.hints(&progress));
        }
    }

    fn is_done(&self) -> bool {
        self.job.lock().remaining == 0
    }
}

impl Drop for PendingScripts {
    fn drop(&mut self) {
        if !self.is_done() {
            self.jobs.lock().cancel(&self.job);
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{Amount, Coin, Encode, OutPoint, Transaction, Txid};

    use super::*;
    use crate::testing::{TestChain, key_hash, pay};

    /// A transaction that spends `inputs` coins of key 1.
    fn spend(inputs: usize) -> Transaction {
        let coins: Vec<OutPoint> = (0..)
            .take(inputs)
            .map(|vout| OutPoint { txid: Txid::from_bytes([9; 32]), vout })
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

    /// Queues the scripts of a block with `spends`.
    fn verify(pool: &ScriptPool, spends: &[Transaction], urgency: Urgency) -> PendingScripts {
        let chain = TestChain::new();
        let block = Arc::new(chain.block_on(chain.reader().tip().hash, spends.to_vec(), 0));
        let coin =
            Coin { value: Amount::ZERO, pubkey_hash: key_hash(1), height: 0, is_coinbase: false };
        let checks = spends.iter().enumerate().map(|(at, tx)| {
            let spent = vec![coin; tx.inputs.len()];
            (at + 1, ScriptChecks::new(tx, &spent))
        });
        let block = CheckedBlock::trusted(Arc::clone(&block), block.hash());
        pool.verify(&block, checks.collect(), None, urgency).unwrap()
    }

    /// A transaction whose signatures are all invalid.
    fn forged(inputs: usize) -> Transaction {
        let mut tx = spend(inputs);
        tx.lock_time += 1;
        tx
    }

    /// The number of inputs that were found valid, which gives them a hint.
    fn verified(pending: &PendingScripts) -> usize {
        let hints = &pending.job.lock().hints;
        hints.iter().filter(|hint| !hint.is_none()).count()
    }

    #[test]
    fn block_is_not_verified_beyond_its_first_invalid_signature() {
        let mut spends = vec![spend(5), forged(2)];
        spends.extend(vec![spend(20); 30]);
        let pool = ScriptPool::with_threads(1).unwrap();
        let pending = verify(&pool, &spends, Urgency::Now);
        assert_eq!(pending.wait(), Err(RuleError::BadSignature { index: 0 }));
        assert_eq!(verified(&pending), 5);
    }

    #[test]
    fn invalid_block_does_not_affect_other_blocks_of_its_batch() {
        let pool = ScriptPool::with_threads(1).unwrap();
        let blocks = [[forged(1), spend(3)], [spend(2), spend(3)], [spend(2), forged(3)]];
        let pending = blocks.map(|spends| verify(&pool, &spends, Urgency::Batched));
        let results = pending.each_ref().map(|block| (block.wait().is_ok(), verified(block)));
        assert_eq!(results, [(false, 0), (true, 5), (false, 2)]);
    }

    /// B23: threads that verify parts of one transaction share its sighash midstates
    /// (CVE-2013-2292). The test counts hashed bytes, so it does not depend on timing.
    ///
    /// Covers scenario B23.
    #[test]
    fn parts_of_a_transaction_share_the_sighash_cache() {
        let spends = [3, 80, 1, 37].map(spend);
        // Eight threads get 16 inputs each.
        let pool = ScriptPool::with_threads(8).unwrap();
        let pending = verify(&pool, &spends, Urgency::Now);
        assert_eq!(pending.wait(), Ok(()));
        let hashed = pending.job.checks.iter().map(|it| it.scripts.hashed_bytes());
        let [_, large, _, other] = spends.each_ref().map(min_hashed_bytes);
        // The small transactions fit in one unit and do not use the shared cache.
        assert_eq!(hashed.collect::<Vec<_>>(), [0, large, 0, other]);
    }
}
