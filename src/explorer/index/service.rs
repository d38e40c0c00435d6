//! [`Index`]: the task that opens and fills the index, and the handle that waits for it.
//!
//! The task works in passes. A pass opens the database if necessary, and adds the blocks that it
//! lacks. A caller that finds the index behind requests a pass, and waits for one that started
//! after its request. Requests are numbered from 1 for that purpose.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use quarry_chain::ChainReader;
use quarry_chain::events::EventLog;
use quarry_chain::storage::{IndexStore, StorageError};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::branch::Branch;
use super::builder::{index_branch, index_side_branches};
use crate::error::RequestError;

/// How often the task checks whether requests have released a corrupt index.
const RELEASE_POLL: Duration = Duration::from_millis(10);
/// The value of [`Index::side_changes`] before any side branch has been indexed.
const NO_SIDE_BRANCHES: u64 = u64::MAX;

/// The blocks that a request needs in the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    ActiveChain,
    AllBranches,
}

/// What the task is doing, for the requests that wait.
#[derive(Debug, Clone, Copy)]
enum Progress {
    /// The database is being opened, or replaced. It is not yet known what it lacks.
    Opening,
    /// The active chain is indexed below this height.
    ActiveChain(u32),
    /// The active chain is indexed, and the side branches are below this height.
    SideBranches(u32),
}

/// The result of one pass over the chain.
#[derive(Clone)]
pub(super) enum Outcome {
    /// The index covers the tip of `view`. The reference is weak, so that only the task keeps the
    /// database open.
    Complete {
        store: Weak<IndexStore>,
        view: ChainReader,
    },
    /// The shutdown ended the pass.
    Interrupted,
    Failed,
}

/// A finished pass over the chain.
struct Pass {
    /// The number of the last request before the pass started. The pass covers all requests up to
    /// it.
    last_request: u64,
    outcome: Outcome,
}

/// The explorer's index. Only [`Index::run`] writes it.
pub(crate) struct Index {
    reader: ChainReader,
    dir: Option<PathBuf>,
    cancel: CancellationToken,
    /// The number of passes requested so far.
    requested: watch::Sender<u64>,
    /// Whether a request since the start of the last pass needs `Scope::AllBranches`.
    wants_side_branches: AtomicBool,
    /// The value of [`ChainReader::side_changes`] that the open index covers.
    side_changes: AtomicU64,
    /// The latest finished pass.
    finished: watch::Sender<Pass>,
    progress: Mutex<Progress>,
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
            side_changes: AtomicU64::new(NO_SIDE_BRANCHES),
            finished: watch::Sender::new(Pass { last_request: 0, outcome: Outcome::Interrupted }),
            progress: Mutex::new(Progress::Opening),
        }
    }

    /// Returns the index if it is open and covers the tip.
    pub(crate) fn current(&self) -> Option<Branch> {
        let branch = self.branch_of(&self.finished.borrow().outcome)?;
        (branch.tip == self.reader.view().tip()).then_some(branch)
    }

    /// Waits until the index covers a tip that was active during this call.
    pub(crate) async fn synced(
        &self,
        scope: Scope,
        deadline: Instant,
    ) -> Result<Branch, RequestError> {
        let mut finished = self.finished.subscribe();
        if scope == Scope::ActiveChain
            && let Some(branch) = self.current()
        {
            return Ok(branch);
        }
        while Instant::now() < deadline {
            let request = self.request_pass(scope);
            let next_pass = finished.wait_for(|pass| pass.last_request >= request);
            let Ok(Ok(pass)) = timeout_at(deadline, next_pass).await else {
                break;
            };
            if let Some(branch) = self.branch_of(&pass.outcome) {
                return Ok(branch);
            }
            if matches!(pass.outcome, Outcome::Failed) {
                return Err(RequestError::internal(&"the index is not available"));
            }
        }
        Err(self.not_ready())
    }

    /// Returns the error that reports the progress of the index to a request.
    pub(super) fn not_ready(&self) -> RequestError {
        let progress = *lock(&self.progress);
        let tip = self.reader.tip().height;
        let step = match progress {
            Progress::Opening => "opening its database".to_owned(),
            Progress::ActiveChain(height) => format!("block {} of {tip}", height.min(tip)),
            Progress::SideBranches(height) => {
                format!("side branches, height {height} of {}", height.max(tip))
            }
        };
        RequestError::unavailable(format_args!("The index is being built ({step})"))
    }

    /// Records the progress of a pass, and returns whether the pass may continue.
    fn report(&self, progress: Progress) -> bool {
        *lock(&self.progress) = progress;
        !self.cancel.is_cancelled()
    }

    /// Requests a pass that covers `scope`, and returns the number of the request.
    fn request_pass(&self, scope: Scope) -> u64 {
        let mut number = 0;
        self.requested.send_modify(|requested| {
            self.wants_side_branches.fetch_or(scope == Scope::AllBranches, Ordering::Relaxed);
            *requested += 1;
            number = *requested;
        });
        number
    }

    /// Returns the index that a pass left, unless the pass was incomplete or the database has since
    /// been closed or found corrupt.
    fn branch_of(&self, outcome: &Outcome) -> Option<Branch> {
        let Outcome::Complete { store, view } = outcome else {
            return None;
        };
        let store = store.upgrade().filter(|store| !store.is_corrupt())?;
        Some(Branch::new(store, view.clone()))
    }

    /// Makes a pass for each request and, once the index is open, for each new tip, until shutdown.
    pub(crate) async fn run(self: Arc<Self>, events: EventLog) {
        let mut requested = self.requested.subscribe();
        let mut store = None;
        let mut last_request = 0;
        let mut tips = events.tip_changes();
        loop {
            let is_following = store.is_some();
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => break,
                _ = requested.wait_for(|requested| *requested > last_request) => {}
                _ = tips.changed(), if is_following => {}
            }
            // This pass covers all earlier changes.
            tips.mark_unchanged();
            last_request = *requested.borrow();
            let index = Arc::clone(&self);
            let task = spawn_blocking(move || {
                let outcome = index.pass(&mut store);
                (outcome, store)
            });
            // If the pass panicked, it has dropped the database, and the next pass reopens it.
            let (outcome, returned_store) = task.await.unwrap_or((Outcome::Failed, None));
            store = returned_store;
            self.finished.send_replace(Pass { last_request, outcome });
        }
        if store.is_some() {
            // Closing waits for RocksDB's background work. A failure loses nothing.
            let _ = spawn_blocking(move || drop(store)).await;
        }
    }

    /// Makes one pass. `store` holds the open database between passes. Blocking.
    pub(super) fn pass(&self, store: &mut Option<Arc<IndexStore>>) -> Outcome {
        let wants_side_branches = self.wants_side_branches.swap(false, Ordering::Relaxed);
        let scope = if wants_side_branches { Scope::AllBranches } else { Scope::ActiveChain };
        let mut result = self.fill(store, scope);
        // If this attempt has revealed corruption, a second one rebuilds the index.
        if store.as_ref().is_some_and(|store| store.is_corrupt()) {
            result = self.fill(store, scope);
        }
        result.unwrap_or_else(|error| {
            log::error!(%error, "cannot update the explorer's index");
            // RocksDB rejects all writes after a failed one, so the next pass must reopen it.
            self.close(store);
            Outcome::Failed
        })
    }

    /// Returns the database in `slot`. Opens it if necessary, and replaces it if it is corrupt.
    fn open<'a>(
        &self,
        slot: &'a mut Option<Arc<IndexStore>>,
    ) -> Result<&'a Arc<IndexStore>, StorageError> {
        if slot.as_ref().is_some_and(|store| store.is_corrupt()) {
            log::warn!("the explorer's index is corrupt; rebuilding it");
            self.close(slot);
            if let Some(dir) = &self.dir {
                IndexStore::delete(dir)?;
            }
        }
        match slot {
            Some(store) => Ok(store),
            None => {
                self.side_changes.store(NO_SIDE_BRANCHES, Ordering::Relaxed);
                let store = IndexStore::open(self.dir.as_deref(), &self.reader.spec().chain_id())?;
                Ok(slot.insert(Arc::new(store)))
            }
        }
    }

    /// Adds the blocks of `scope` that the index lacks.
    fn fill(
        &self,
        slot: &mut Option<Arc<IndexStore>>,
        scope: Scope,
    ) -> Result<Outcome, StorageError> {
        let store = self.open(slot)?;
        let branch = Branch::new(Arc::clone(store), self.reader.view());
        if !index_branch(&branch, |height| self.report(Progress::ActiveChain(height)))? {
            return Ok(Outcome::Interrupted);
        }
        self.report(Progress::ActiveChain(branch.tip.height));

        // A year of mining leaves tens of thousands of stale blocks, too many to check for each
        // page view. So they are checked only if a side branch has gained a block since the last
        // check.
        let changes = self.reader.side_changes();
        if scope == Scope::AllBranches && self.side_changes.load(Ordering::Relaxed) != changes {
            let report = |height| self.report(Progress::SideBranches(height));
            if !index_side_branches(&self.reader, store, report)? {
                return Ok(Outcome::Interrupted);
            }
            self.side_changes.store(changes, Ordering::Relaxed);
        }
        Ok(Outcome::Complete { store: Arc::downgrade(store), view: branch.reader })
    }

    /// Closes the database once the requests that are reading it have finished.
    fn close(&self, slot: &mut Option<Arc<IndexStore>>) {
        self.report(Progress::Opening);
        let Some(mut store) = slot.take() else {
            return;
        };
        while let Err(shared) = Arc::try_unwrap(store) {
            store = shared;
            std::thread::sleep(RELEASE_POLL);
        }
    }
}
