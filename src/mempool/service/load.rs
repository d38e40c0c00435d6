//! Saves the mempool on shutdown, and loads and revalidates it on startup or import.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quarry_chain::Clock;
use quarry_core::util::log;
use tokio::sync::oneshot;

use super::batch::BatchItem;
use super::handle::SaveResult;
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
    let mempool = match persist::load(path) {
        Ok((_, corruption)) => corruption.map(str::to_owned),
        Err(error) => Some(error.to_string()),
    };
    let fees = fees_path(path);
    let corruption = Estimator::load(&fees).err();
    let both = [(path.to_owned(), mempool), (fees, corruption)].into_iter();
    both.filter_map(|(path, corruption)| Some((path, corruption?))).collect()
}

/// Owns the mempool file, and the loaded transactions that are not yet validated.
#[derive(Default)]
pub(super) struct Loader {
    file: Option<PathBuf>,
    /// Whether the file stays as it is at shutdown.
    is_read_only: bool,
    queue: VecDeque<Saved>,
    /// Number of transactions in the file at startup.
    saved_count: usize,
    /// The batch being validated.
    in_flight: Vec<Saved>,
    /// Importers to notify when the queue is empty.
    waiters: Vec<oneshot::Sender<()>>,
}

impl Loader {
    pub(super) fn new(file: PathBuf, is_read_only: bool) -> Self {
        Self { file: Some(file), is_read_only, ..Self::default() }
    }

    /// Returns whether any transactions are queued or any importer awaits a reply.
    fn has_more(&self) -> bool {
        !self.queue.is_empty() || !self.waiters.is_empty()
    }

    pub(super) fn batch_done(&mut self) {
        self.in_flight.clear();
    }

    /// Returns whether loading has work left and no batch is in flight.
    pub(super) fn is_ready(&self, pool: &Pool) -> bool {
        self.in_flight.is_empty() && (!pool.is_loaded || self.has_more())
    }

    pub(super) fn load(&mut self, pool: &mut Pool, tip_height: u32) {
        let Some(path) = &self.file else {
            return;
        };
        let fees = fees_path(path);
        match Estimator::load(&fees) {
            Ok(mut estimator) => {
                estimator.resume_at(tip_height);
                pool.estimator = estimator;
            }
            Err(error) => {
                let file = fees.display();
                log::warn!(%file, "cannot load fee estimates, starting without them: {error}");
            }
        }
        match persist::load(path) {
            Ok((found, corruption)) => {
                if let Some(corruption) = corruption {
                    let file = path.display();
                    log::warn!(%file, kept = found.len(), "mempool file is corrupt: {corruption}");
                }
                let contents = Contents::from(found);
                pool.add_dropped(contents.dropped);
                let mut deltas = contents.fee_deltas.into_iter();
                if let Err(error) =
                    deltas.try_for_each(|(txid, delta)| pool.prioritise(txid, delta))
                {
                    log::warn!("cannot load all saved fee deltas: {error}");
                }
                self.saved_count = contents.transactions.len();
                pool.is_loaded = contents.transactions.is_empty();
                self.queue = contents.transactions.into();
            }
            Err(error) => {
                let file = path.display();
                log::warn!(%file, "cannot read the mempool file, starting with an empty mempool: {error}");
            }
        }
    }

    /// Queues the transactions of an imported file. `reply` is signalled once the queue is empty.
    pub(super) fn import(&mut self, found: Vec<Saved>, reply: oneshot::Sender<()>) {
        self.queue.extend(found);
        self.waiters.push(reply);
    }

    /// Dequeues the next batch to validate, skipping expired transactions. If none are left, marks
    /// loading as finished and returns an empty batch.
    pub(super) fn next_batch(&mut self, pool: &mut Pool, now: u64) -> Vec<BatchItem> {
        let oldest = now.saturating_sub(pool.policy().expiry);
        let mut items = Vec::new();
        while items.len() < BATCH_SIZE {
            let Some(saved) = self.queue.pop_front() else {
                break;
            };
            if saved.time <= oldest {
                continue;
            }
            // At startup, use the reorg limits, because the saved mempool may hold long chains that
            // a reorg re-added. If a peer has meanwhile relayed a conflict, use the normal rules,
            // so that a replacement can win again.
            let mut inputs = saved.tx.inputs.iter();
            let has_conflict = inputs.any(|input| pool.spender(&input.previous_output).is_some());
            let kind = if pool.is_loaded || has_conflict {
                AdmissionKind::New
            } else {
                AdmissionKind::Readded
            };
            items.push(BatchItem {
                txid: saved.tx.txid(),
                tx: Arc::clone(&saved.tx),
                arrival: Arrival {
                    time: saved.time,
                    local: saved.local,
                    relay: saved.local,
                    by_hand: pool.is_loaded,
                    kind,
                    max_fee_rate: None,
                },
            });
            self.in_flight.push(saved);
        }
        if !items.is_empty() {
            return items;
        }
        if !pool.is_loaded {
            pool.is_loaded = true;
            let (count, saved) = (pool.len(), self.saved_count);
            log::info!(count, saved, "loaded the saved mempool");
        }
        for reply in self.waiters.drain(..) {
            // The caller may have dropped the receiver.
            let _ = reply.send(());
        }
        items
    }

    /// Writes the mempool file, including loaded transactions not yet validated, and `fees.dat`. A
    /// failure to write `fees.dat` is only a warning, because the estimates are dispensable.
    pub(super) fn save(&self, pool: &Pool, clock: &Clock) -> SaveResult {
        let path = self.file.as_ref().ok_or("no mempool file is configured")?;
        let mut entries = pool.to_save(clock());
        let absent = pool.priorities().into_iter().filter(|it| it.fee.is_none());
        entries.extend(absent.map(|it| Saved::fee_delta(it.txid, it.delta)));
        let Self { queue, in_flight, .. } = self;
        let saved = persist::save(path, entries.iter().chain(in_flight).chain(queue));
        let fees = fees_path(path);
        let warning = pool.estimator.save(&fees).err().map(|error| {
            let file = fees.display();
            format!(
                "cannot save fee estimates to {file}; the next start will use the previous \
                file: {error}"
            )
        });
        if let Some(warning) = &warning {
            log::warn!("{warning}");
        }
        match saved {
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
