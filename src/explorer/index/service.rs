//! [`Index`]: the task that opens and fills the index, and the handle that waits for it.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quarry_chain::events::EventLog;
use quarry_chain::storage::{IndexStore, StorageError};
use quarry_chain::{ChainReader, Tip};
use quarry_core::util::log;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::branch::Branch;
use super::builder::{index_branch, index_side_branches};
use crate::error::RequestError;

/// How often the task checks whether requests have released a corrupt index.
const RELEASE_POLL: Duration = Duration::from_millis(10);

/// The blocks that a request needs in the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    ActiveChain,
    AllBranches,
}

/// The result of one pass over the chain.
#[derive(Clone)]
enum Outcome {
    /// The index covers this tip. Only the task keeps the database open.
    Complete(Weak<IndexStore>, Tip),
    /// The shutdown, or a block that is missing, ended the pass.
    Interrupted,
    Failed,
}

/// The explorer's index. Only [`Index::run`] writes it.
pub(crate) struct Index {
    reader: ChainReader,
    dir: Option<PathBuf>,
    cancel: CancellationToken,
    /// The number of passes requested so far.
    requested: watch::Sender<u64>,
    wants_side_branches: AtomicBool,
    /// The chain's count of side changes that the open index covers, or `u64::MAX`.
    side_changes: AtomicU64,
    /// The latest pass, and the number of requests that preceded its start.
    finished: watch::Sender<(u64, Outcome)>,
    /// The height being indexed, for progress messages.
    height: AtomicU32,
}

impl Index {
    /// Creates the handle. The index will be in `dir`, or in memory.
    pub(crate) fn new(
        reader: ChainReader,
        dir: Option<PathBuf>,
        cancel: CancellationToken,
    ) -> Self {
        Self {
            reader,
            dir,
            cancel,
            requested: watch::Sender::new(0),
            wants_side_branches: AtomicBool::new(false),
            side_changes: AtomicU64::new(u64::MAX),
            finished: watch::Sender::new((0, Outcome::Interrupted)),
            height: AtomicU32::new(0),
        }
    }

    /// Returns the index if it is open and covers the tip.
    pub(crate) fn current(&self) -> Option<Branch> {
        let latest = self.branch_of(&self.finished.borrow().1);
        latest.filter(|branch| branch.tip == self.reader.view().tip())
    }

    /// Waits until the index covers a tip that was active during this call.
    pub(crate) async fn synced(
        &self,
        scope: Scope,
        deadline: Instant,
    ) -> Result<Branch, RequestError> {
        let mut finished = self.finished.subscribe();
        if let Some(branch) = self.current().filter(|_| scope == Scope::ActiveChain) {
            return Ok(branch);
        }
        while Instant::now() < deadline {
            let mut number = 0;
            self.requested.send_modify(|requested| {
                let wanted = scope == Scope::AllBranches;
                self.wants_side_branches.fetch_or(wanted, Ordering::Relaxed);
                *requested += 1;
                number = *requested;
            });
            let pass = finished.wait_for(|(served, _)| *served >= number);
            let Ok(Ok(pass)) = timeout_at(deadline, pass).await else {
                break;
            };
            if let Some(branch) = self.branch_of(&pass.1) {
                return Ok(branch);
            }
            if matches!(pass.1, Outcome::Failed) {
                return Err(RequestError::internal(&"the index is not available"));
            }
        }
        Err(RequestError::unavailable(format_args!(
            "The index is being built (block {} of {})",
            self.height.load(Ordering::Relaxed),
            self.reader.tip().height
        )))
    }

    fn branch_of(&self, outcome: &Outcome) -> Option<Branch> {
        let Outcome::Complete(store, tip) = outcome else {
            return None;
        };
        Some(Branch {
            store: store.upgrade().filter(|store| !store.is_corrupt())?,
            tip: *tip,
            reader: self.reader.clone(),
        })
    }

    /// Makes a pass for each request and, once the index is open, for each new tip, until shutdown.
    pub(crate) async fn run(self: Arc<Self>, events: EventLog) {
        let mut requested = self.requested.subscribe();
        let mut store = None;
        let mut served = 0;
        let mut tips = events.tip_changes();
        loop {
            let is_following = store.is_some();
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => break,
                _ = requested.wait_for(|requested| *requested > served) => {}
                _ = tips.changed(), if is_following => {}
            }
            // This pass covers all earlier changes.
            tips.mark_unchanged();
            served = *requested.borrow();
            let index = Arc::clone(&self);
            let pass = spawn_blocking(move || (index.pass(&mut store), store));
            let outcome;
            (outcome, store) = pass.await.unwrap_or((Outcome::Failed, None));
            self.finished.send_replace((served, outcome));
        }
        if store.is_some() {
            // Closing waits for RocksDB's background work. A failure loses nothing.
            let _ = spawn_blocking(move || drop(store)).await;
        }
    }

    fn pass(&self, store: &mut Option<Arc<IndexStore>>) -> Outcome {
        let side_branches = self.wants_side_branches.swap(false, Ordering::Relaxed);
        let mut result = self.fill(store, side_branches);
        if store.as_ref().is_some_and(|store| store.is_corrupt()) {
            result = self.fill(store, side_branches);
        }
        result.unwrap_or_else(|error| {
            log::error!(%error, "cannot update the explorer's index");
            // RocksDB rejects all writes after a failed one, so the next pass must reopen it.
            close(store);
            Outcome::Failed
        })
    }

    fn fill(
        &self,
        slot: &mut Option<Arc<IndexStore>>,
        side_branches: bool,
    ) -> Result<Outcome, StorageError> {
        if slot.as_ref().is_some_and(|store| store.is_corrupt()) {
            log::warn!("the explorer's index is corrupt; rebuilding it");
            close(slot);
            self.dir.as_deref().map_or(Ok(()), IndexStore::delete)?;
        }
        let store = match slot {
            Some(store) => store,
            None => {
                self.side_changes.store(u64::MAX, Ordering::Relaxed);
                let id = self.reader.spec().chain_id();
                slot.insert(Arc::new(IndexStore::open(self.dir.as_deref(), &id)?))
            }
        };
        let view = self.reader.view();
        let branch = Branch { store: Arc::clone(store), tip: view.tip(), reader: view };
        let is_running = || !self.cancel.is_cancelled();
        let proceed = |height| {
            self.height.store(height, Ordering::Relaxed);
            is_running()
        };
        if !index_branch(&branch, proceed)? {
            return Ok(Outcome::Interrupted);
        }
        // A year leaves tens of thousands of stale blocks, too many to check for each page.
        let changes = self.reader.side_changes();
        if side_branches && self.side_changes.swap(changes, Ordering::Relaxed) != changes {
            index_side_branches(&branch, is_running)?;
        }
        Ok(Outcome::Complete(Arc::downgrade(store), branch.tip))
    }
}

/// Closes the database once the requests that are reading it have finished.
fn close(slot: &mut Option<Arc<IndexStore>>) {
    while let Some(Err(shared)) = slot.take().map(Arc::try_unwrap) {
        *slot = Some(shared);
        std::thread::sleep(RELEASE_POLL);
    }
}
