//! The lock that lets a caller run a query on its own thread while the mempool thread is idle. Waking
//! that thread, and being woken by it, costs more than most queries.

use quarry_chain::{ChainHandle, ChainReader};
use tokio::sync::{RwLock, RwLockWriteGuard};

use crate::pool::Pool;

/// The pool behind a read-write lock. The mempool thread is the only writer, and publishes its events
/// before it releases the lock.
pub(crate) struct SharedPool {
    state: RwLock<State>,
    chain: ChainHandle,
}

/// The pool, and how far it has followed the node's events.
pub(super) struct State {
    pub(super) pool: Pool,
    /// The number of the first event that the pool has not seen. `None` unless the thread is idle.
    pub(super) next_event: Option<u64>,
}

impl SharedPool {
    pub(super) fn new(pool: Pool, chain: ChainHandle) -> Self {
        Self { state: RwLock::new(State { pool, next_event: None }), chain }
    }

    pub(super) async fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().await
    }

    /// Runs `query` on the calling thread if the mempool thread is idle and up to date, and returns
    /// its result with the chain at the pool's tip. Otherwise hands `query` back as the error, so
    /// that the caller can send it to the mempool thread.
    pub(super) fn try_query<T, Q: FnOnce(&Pool) -> T>(
        &self,
        query: Q,
    ) -> Result<(T, ChainReader), Q> {
        if let Ok(state) = self.state.try_read()
            && state.next_event == Some(self.chain.events().next_number())
            && let Some(view) = view_if_current(&state.pool, self.chain.reader())
        {
            return Ok((query(&state.pool), view));
        }
        Err(query)
    }
}

/// Returns a view of the chain if `pool` is valid at the chain's tip. The tip can be ahead of a pool
/// that has applied every event, because the tip moves before its events are published.
pub(super) fn view_if_current(pool: &Pool, reader: &ChainReader) -> Option<ChainReader> {
    let view = reader.view();
    let is_at_tip = view.tip().hash == pool.tip() && reader.tip().hash == pool.tip();
    (is_at_tip && !pool.needs_revalidation()).then_some(view)
}
