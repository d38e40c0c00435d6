//! Counts chain events since startup for the metrics, and keeps the most recent reorgs.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quarry_chain::events::{ChainEvent, Event, EventReader};
use quarry_core::primitives::{BlockHash, unix_now};
use quarry_core::util::sync::lock;
use tokio_util::sync::CancellationToken;

/// Number of recent reorgs kept for the home page.
const MAX_REORGS: usize = 10;

/// A chain reorganisation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reorg {
    /// Unix time in seconds at which the reorg was observed.
    pub(super) time: u32,
    /// The fork point: the last block common to both branches.
    pub(super) fork: BlockHash,
    pub(super) fork_height: u32,
    pub(super) old_tip: BlockHash,
    pub(super) new_tip: BlockHash,
    /// Number of blocks disconnected from the old branch.
    pub(super) disconnected: u32,
    pub(super) connected: u32,
}

/// Monotonic event counters and the most recent reorgs.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) reorgs: AtomicU64,
    /// Blocks connected to the active chain.
    pub(super) connected: AtomicU64,
    /// Blocks rejected as invalid.
    pub(super) rejected: AtomicU64,
    /// Events skipped because the counting task lagged behind the event log.
    pub(super) missed: AtomicU64,
    latest_reorgs: Mutex<VecDeque<Reorg>>,
}

impl Counters {
    /// Returns the most recent reorgs, newest first.
    pub(super) fn latest_reorgs(&self) -> Vec<Reorg> {
        // Ignoring poison is safe: each update is a single push or truncation.
        lock(&self.latest_reorgs).iter().copied().collect()
    }

    fn record_reorg(&self, reorg: Reorg) {
        let mut reorgs = lock(&self.latest_reorgs);
        reorgs.truncate(MAX_REORGS - 1);
        reorgs.push_front(reorg);
    }
}

/// Updates `counters` from `events` until `cancel` is triggered.
pub(super) async fn count(
    mut events: EventReader,
    counters: Arc<Counters>,
    cancel: CancellationToken,
) {
    loop {
        let published = tokio::select! {
            () = cancel.cancelled() => return,
            published = events.next() => published,
        };
        let (counter, increment) = match published.as_ref().map(|published| &*published.event) {
            Ok(Event::Chain(ChainEvent::Reorg {
                fork,
                fork_height,
                old_tip,
                new_tip,
                disconnected,
                connected,
            })) => {
                counters.record_reorg(Reorg {
                    time: u32::try_from(unix_now()).unwrap_or(u32::MAX),
                    fork: *fork,
                    fork_height: *fork_height,
                    old_tip: *old_tip,
                    new_tip: *new_tip,
                    disconnected: *disconnected,
                    connected: *connected,
                });
                (&counters.reorgs, 1)
            }
            Ok(Event::Chain(ChainEvent::Connected { .. })) => (&counters.connected, 1),
            Ok(Event::Chain(ChainEvent::Rejected { .. })) => (&counters.rejected, 1),
            Ok(_) => continue,
            Err(lagged) => (&counters.missed, lagged.missed),
        };
        counter.fetch_add(increment, Ordering::Relaxed);
    }
}
