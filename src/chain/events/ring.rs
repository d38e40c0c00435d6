//! The entries that the event log retains, within limits on their number and memory.
//!
//! Each event has a sequence number, and each subscriber has a *cursor*: the number that it reads
//! next. To *release* a block is to replace its event by a small summary, which frees the block.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use quarry_core::primitives::Encode;
use quarry_core::util::caches;

use super::{BlockSummary, ChainEvent, Event, Lagged, MempoolEvent, Published};

/// Maximum number of retained events. A subscriber that lags further misses events.
pub(super) const MAX_EVENTS: usize = 8_192;
/// Number of events retained with [small caches](caches). Older events stay only until every
/// subscriber has read them.
const SMALL_HISTORY: usize = 512;
/// Number of mempool removals that count as one event towards `MAX_EVENTS`. They hold no
/// transaction data, and a full block can cause 20,000 of them.
const REMOVALS_PER_EVENT: usize = 4;
/// Maximum serialized size of the blocks and transactions held by retained events.
const MAX_BYTES: usize = 32 << 20;
/// Above this size, the connected blocks that every subscriber has read are replaced by summaries.
/// During initial block download, they would otherwise take more memory than anything else.
pub(super) const RELEASE_BYTES: usize = 1 << 20;

/// An event in the ring, with its time of publication and its share of the limits.
struct Retained {
    event: Arc<Event>,
    time: SystemTime,
    /// Serialized size of the block or transaction that the event holds.
    bytes: usize,
    /// Cost towards the count limit: 1 for a mempool removal or an [`Event::BlockSeen`], and
    /// `REMOVALS_PER_EVENT` otherwise.
    cost: usize,
}

/// The most recent events, oldest first, and the subscribers' positions in them.
#[derive(Default)]
pub(super) struct Ring {
    retained: VecDeque<Retained>,
    /// The sum of `bytes` over the retained events.
    bytes: usize,
    /// The sum of `cost` over the retained events.
    cost: usize,
    /// Sequence number of the next event. The retained events immediately precede it.
    pub(super) next: u64,
    /// No entry before this sequence number holds a connected block.
    released: u64,
    /// The sequence number that each subscriber reads next.
    cursors: Vec<Weak<AtomicU64>>,
}

impl Ring {
    /// The sequence number of the oldest retained event.
    fn first(&self) -> u64 {
        self.next - self.retained.len() as u64
    }

    /// Registers a subscriber at `from`, or at the next event if `from` is in the future.
    pub(super) fn add_cursor(&mut self, from: u64) -> Arc<AtomicU64> {
        let cursor = Arc::new(AtomicU64::new(from.min(self.next)));
        self.cursors.retain(|cursor| cursor.strong_count() > 0);
        self.cursors.push(Arc::downgrade(&cursor));
        cursor
    }

    /// Returns the event at `cursor`, and moves the cursor past it. Returns `None` if that event
    /// has not been published yet. If it was dropped already, moves the cursor to the oldest
    /// retained event and returns `Lagged`.
    pub(super) fn read(&self, cursor: &AtomicU64) -> Option<Result<Published, Lagged>> {
        let first = self.first();
        let number = cursor.load(Ordering::Relaxed);
        if number < first {
            cursor.store(first, Ordering::Relaxed);
            let missed = first - number;
            return Some(Err(Lagged { missed }));
        }
        let index = usize::try_from(number - first).ok()?;
        let retained = self.retained.get(index)?;
        cursor.store(number + 1, Ordering::Relaxed);
        Some(Ok(Published { number, time: retained.time, event: Arc::clone(&retained.event) }))
    }

    /// Appends an event, and then drops the oldest events while a limit is exceeded.
    pub(super) fn push(&mut self, event: Event) {
        let (bytes, cost) = match &event {
            Event::Mempool(MempoolEvent::Removed { .. }) | Event::BlockSeen(_) => (0, 1),
            event => (payload_size(event), REMOVALS_PER_EVENT),
        };
        self.bytes += bytes;
        if bytes > 0 && self.bytes > RELEASE_BYTES {
            self.release_blocks();
        }

        self.retained.push_back(Retained {
            event: Arc::new(event),
            time: SystemTime::now(),
            bytes,
            cost,
        });
        self.cost += cost;
        self.next += 1;

        // The newest event stays even if it alone is over the limit.
        while self.retained.len() > 1 && self.is_over_limit() {
            if let Some(oldest) = self.retained.pop_front() {
                self.bytes -= oldest.bytes;
                self.cost -= oldest.cost;
            }
        }
    }

    /// Whether the oldest event has to be dropped.
    fn is_over_limit(&self) -> bool {
        if self.cost > MAX_EVENTS * REMOVALS_PER_EVENT || self.bytes > MAX_BYTES {
            return true;
        }
        let max_history = caches::size(usize::MAX, SMALL_HISTORY);
        self.retained.len() > max_history && self.first() < self.first_unread()
    }

    /// The sequence number that the slowest subscriber reads next.
    fn first_unread(&self) -> u64 {
        self.cursors
            .iter()
            .filter_map(Weak::upgrade)
            .map(|cursor| cursor.load(Ordering::Relaxed))
            .min()
            .unwrap_or(self.next)
    }

    /// Releases the oldest connected blocks that no subscriber still has to read.
    fn release_blocks(&mut self) {
        let first = self.first();
        let first_unread = self.first_unread();
        self.released = self.released.max(first);
        while self.bytes > RELEASE_BYTES && self.released < first_unread {
            let retained = &mut self.retained[(self.released - first) as usize];
            self.released += 1;
            if let Event::Chain(ChainEvent::Connected { height, block }) = &*retained.event {
                retained.event = Arc::new(Event::Released(BlockSummary::new(*height, block)));
                self.bytes -= std::mem::take(&mut retained.bytes);
            }
        }
    }
}

/// Serialized size of the block or transaction that an event holds.
fn payload_size(event: &Event) -> usize {
    match event {
        Event::Chain(ChainEvent::Connected { block, .. }) => block.encoded_len(),
        Event::Chain(ChainEvent::Disconnected { block, .. }) => block.encoded_len(),
        Event::Mempool(MempoolEvent::Added { tx, .. }) => tx.encoded_len(),
        _ => 0,
    }
}
