//! [`Index`]: the task that opens and fills the index, and the handle that waits for it.
//!
//! The task works in passes. A pass opens the database if necessary, and adds the blocks that it
//! lacks. A caller that finds the index behind requests a pass, and waits for one that started
//! after its request. Requests are numbered from 1 for that purpose.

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
/// The value of [`Index::side_changes`] before any side branch has been indexed.
const NO_SIDE_BRANCHES: u64 = u64::MAX;

/// The blocks that a request needs in the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    ActiveChain,
    AllBranches,
}

/// The result of one pass over the chain.
#[derive(Clone)]
enum Outcome {
    /// The index covers `tip`. The reference is weak, so that only the task keeps the database open.
    Complete {
        store: Weak<IndexStore>,
        tip: Tip,
    },
    /// The shutdown or a missing block ended the pass.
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
            side_changes: AtomicU64::new(NO_SIDE_BRANCHES),
            finished: watch::Sender::new(Pass { last_request: 0, outcome: Outcome::Interrupted }),
            height: AtomicU32::new(0),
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
        Err(RequestError::unavailable(format_args!(
            "The index is being built (block {} of {})",
            self.height.load(Ordering::Relaxed),
            self.reader.tip().height
        )))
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
        let Outcome::Complete { store, tip } = outcome else {
            return None;
        };
        let store = store.upgrade().filter(|store| !store.is_corrupt())?;
        Some(Branch { store, tip: *tip, reader: self.reader.clone() })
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
    fn pass(&self, store: &mut Option<Arc<IndexStore>>) -> Outcome {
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
            close(store);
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
            close(slot);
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

        // A year of mining leaves tens of thousands of stale blocks, too many to check for each
        // page view. So they are checked only if a side branch has gained a block since the last
        // check.
        let changes = self.reader.side_changes();
        if scope == Scope::AllBranches {
            let covered_changes = self.side_changes.swap(changes, Ordering::Relaxed);
            if covered_changes != changes {
                index_side_branches(&branch, is_running)?;
            }
        }
        Ok(Outcome::Complete { store: Arc::downgrade(store), tip: branch.tip })
    }
}

/// Closes the database once the requests that are reading it have finished.
fn close(slot: &mut Option<Arc<IndexStore>>) {
    let Some(mut store) = slot.take() else {
        return;
    };
    while let Err(shared) = Arc::try_unwrap(store) {
        store = shared;
        std::thread::sleep(RELEASE_POLL);
    }
}
