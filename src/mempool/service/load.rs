//! Saves the mempool on shutdown, and loads and revalidates it on startup or import.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quarry_chain::Clock;
use quarry_core::util::log;
use tokio::sync::oneshot;

use super::batch::BatchItem;
use super::command::SaveResult;
use crate::entry::{AdmissionKind, Arrival};
use crate::fee_estimator::Estimator;
use crate::persist::{self, Contents, Saved};
use crate::pool::Pool;

/// Loaded transactions validated per batch: enough to keep all cores busy, few enough not to delay
/// commands.
const BATCH_SIZE: usize = 256;

/// Returns the path of `fees.dat`, next to the mempool file at `path`.
fn fees_path(path: &Path) -> PathBuf {
    path.with_file_name("fees.dat")
}

/// Checks the mempool file at `path` and `fees.dat` next to it, without changing them. Returns each
/// corrupt or unreadable file with a description of the problem.
pub fn corrupt_files(path: &Path) -> Vec<(PathBuf, String)> {
    let mut problems = Vec::new();
    match persist::load(path) {
        Ok((_, None)) => {}
        Ok((_, Some(corruption))) => problems.push((path.to_owned(), corruption.to_owned())),
        Err(error) => problems.push((path.to_owned(), error.to_string())),
    }
    let fees_file = fees_path(path);
    if let Err(error) = Estimator::load(&fees_file) {
        problems.push((fees_file, error));
    }
    problems
}

/// Owns the mempool file, and the loaded transactions that are not yet validated.
#[derive(Default)]
pub(super) struct Loader {
    /// The path of the mempool file; `None` if the mempool is not persisted.
    file: Option<PathBuf>,
    /// Whether the file stays as it is at shutdown.
    is_read_only: bool,
    /// The loaded transactions that await validation, in file order.
    queue: VecDeque<Saved>,
    /// Number of transactions in the file at startup.
    saved_count: usize,
    /// The batch being validated.
    in_flight: Vec<Saved>,
    /// Importers to notify when the queue is empty.
    waiters: Vec<oneshot::Sender<()>>,
}

impl Loader {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file: Some(file), ..Self::default() }
    }

    /// Creates a loader that does not save the mempool on shutdown.
    pub(super) fn read_only(file: PathBuf) -> Self {
        Self { is_read_only: true, ..Self::new(file) }
    }

    /// Returns whether any transactions are queued or any importer awaits a reply.
    fn has_more(&self) -> bool {
        !self.queue.is_empty() || !self.waiters.is_empty()
    }

    /// Records that the batch from `next_batch` has been validated, so that the next can start.
    pub(super) fn batch_done(&mut self) {
        self.in_flight.clear();
    }

    /// Returns whether loading has work left and no batch is in flight.
    pub(super) fn is_ready(&self, pool: &Pool) -> bool {
        self.in_flight.is_empty() && (!pool.is_loaded || self.has_more())
    }

    /// Loads the fee estimates and the mempool file, and queues the file's transactions for
    /// validation. Failures are only logged.
    pub(super) fn load(&mut self, pool: &mut Pool, tip_height: u32) {
        let Some(path) = &self.file else {
            return;
        };
        load_fee_estimates(pool, &fees_path(path), tip_height);
        let Some(contents) = read_mempool_file(path) else {
            return;
        };

        pool.add_dropped(contents.dropped);
        for (txid, delta) in contents.fee_deltas {
            if let Err(error) = pool.prioritise(txid, delta) {
                log::warn!("cannot load all saved fee deltas: {error}");
                break;
            }
        }
        self.saved_count = contents.transactions.len();
        pool.is_loaded = contents.transactions.is_empty();
        self.queue = contents.transactions.into();
    }

    /// Queues the transactions of an imported file. `reply` is signalled once the queue is empty.
    pub(super) fn import(&mut self, transactions: Vec<Saved>, reply: oneshot::Sender<()>) {
        self.queue.extend(transactions);
        self.waiters.push(reply);
    }

    /// Dequeues the next batch to validate, skipping expired transactions. If none are left, marks
    /// loading as finished and returns an empty batch.
    pub(super) fn next_batch(&mut self, pool: &mut Pool, now: u64) -> Vec<BatchItem> {
        let expiry_cutoff = now.saturating_sub(pool.policy().expiry);
        let mut items = Vec::new();
        while items.len() < BATCH_SIZE
            && let Some(saved) = self.queue.pop_front()
        {
            if saved.time > expiry_cutoff {
                items.push(batch_item(pool, &saved));
                self.in_flight.push(saved);
            }
        }
        if items.is_empty() {
            self.finish_loading(pool);
        }
        items
    }

    /// Marks the mempool as loaded, and notifies the importers.
    fn finish_loading(&mut self, pool: &mut Pool) {
        if !pool.is_loaded {
            pool.is_loaded = true;
            log::info!(count = pool.len(), saved = self.saved_count, "loaded the saved mempool");
        }
        for reply in self.waiters.drain(..) {
            // The caller may have dropped the receiver.
            let _ = reply.send(());
        }
    }

    /// Writes the mempool file, including loaded transactions not yet validated, and `fees.dat`. A
    /// failure to write `fees.dat` is only a warning, because the estimates are dispensable.
    pub(super) fn save(&self, pool: &Pool, clock: &Clock) -> SaveResult {
        let path = self.file.as_ref().ok_or("no mempool file is configured")?;
        let mut records = pool.to_save(clock());
        for priority in pool.priorities() {
            let is_in_mempool = priority.fee.is_some();
            if !is_in_mempool {
                records.push(Saved::fee_delta(priority.txid, priority.delta));
            }
        }

        // The estimates are saved even if the mempool file cannot be written.
        let result = persist::save(path, records.iter().chain(&self.in_flight).chain(&self.queue));
        let warning = save_fee_estimates(pool, &fees_path(path)).err();
        if let Some(warning) = &warning {
            log::warn!("{warning}");
        }
        match result {
            Ok(()) => Ok((path.clone(), warning)),
            Err(error) => Err(format!("cannot write {}: {error}", path.display())),
        }
    }

    pub(super) fn save_on_shutdown(&self, pool: &Pool, clock: &Clock) {
        if self.file.is_some()
            && !self.is_read_only
            && let Err(error) = self.save(pool, clock)
        {
            log::warn!(
                "cannot save the mempool; the next start will use the previous file: {error}"
            );
        }
    }
}

fn load_fee_estimates(pool: &mut Pool, path: &Path, tip_height: u32) {
    match Estimator::load(path) {
        Ok(mut estimator) => {
            estimator.resume_at(tip_height);
            pool.estimator = estimator;
        }
        Err(error) => {
            let file = path.display();
            log::warn!(%file, "cannot load fee estimates, starting without them: {error}");
        }
    }
}

fn save_fee_estimates(pool: &Pool, path: &Path) -> Result<(), String> {
    pool.estimator.save(path).map_err(|error| {
        let file = path.display();
        format!(
            "cannot save fee estimates to {file}; the next start will use the previous \
            file: {error}"
        )
    })
}

/// Returns the records before any corruption, or `None` if the file is unreadable. Logs both
/// problems.
fn read_mempool_file(path: &Path) -> Option<Contents> {
    let file = path.display();
    match persist::load(path) {
        Ok((records, corruption)) => {
            if let Some(corruption) = corruption {
                log::warn!(%file, kept = records.len(), "mempool file is corrupt: {corruption}");
            }
            Some(Contents::from(records))
        }
        Err(error) => {
            log::warn!(%file, "cannot read the mempool file, starting with an empty mempool: {error}");
            None
        }
    }
}

/// Prepares a loaded transaction for validation.
fn batch_item(pool: &Pool, saved: &Saved) -> BatchItem {
    // Once the mempool is loaded, further transactions come from a user's import.
    let is_import = pool.is_loaded;
    // At startup, admit transactions as after a reorg (`Readded`), because the saved mempool may
    // hold chains longer than the normal limit. `Readded` allows no RBF, so a transaction that
    // conflicts with one that a peer has relayed meanwhile is admitted as `New` instead.
    let kind = if is_import || pool.has_conflict(&saved.tx) {
        AdmissionKind::New
    } else {
        AdmissionKind::Readded
    };
    BatchItem {
        txid: saved.tx.txid(),
        tx: Arc::clone(&saved.tx),
        arrival: Arrival {
            time: saved.time,
            local: saved.local,
            relay: saved.local,
            is_manual: is_import,
            kind,
            max_fee_rate: None,
        },
    }
}
