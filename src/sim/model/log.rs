//! The lab's event log: bounded, with any number of readers that never slow down a writer.
//!
//! When the log is full, its older records are compacted: only the events that still describe the
//! current state remain. A new reader therefore arrives at the right nodes, links and tips, however
//! long the lab has run.

use std::collections::{HashSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use quarry_core::util::sync::lock;
use tokio::sync::watch;
use web_time::{SystemTime, UNIX_EPOCH};

use super::compaction::{Numbered, ancestors, compact};
use super::event::{Event, Level, Record};
use super::observed::ObservedState;

/// The records of a full log: about 40 MB, or 10,000 blocks on eight nodes. The dashboard loads
/// them all when it shows the whole history.
const MAX_RECORDS: usize = 200_000;
/// Maximum number of records that a reader takes at once.
const BATCH: usize = 4_096;

/// The part of the log that its mutex guards.
struct Inner {
    /// The records, sorted by their sequence numbers. Compaction leaves gaps.
    records: Vec<Numbered>,
    /// The sequence number of the next record.
    next: u64,
    /// The number of records at which the log is full. The state of a very large network raises it.
    limit: usize,
    /// The state that results from all events so far.
    observed: ObservedState,
}

impl Inner {
    /// The records from a sequence number on.
    fn records_from(&self, position: u64) -> &[Numbered] {
        let first = self.records.partition_point(|(number, _)| *number < position);
        &self.records[first..]
    }
}

/// What the clones of a `Log` share.
struct Shared {
    inner: Mutex<Inner>,
    /// Wakes threads after a new record.
    changed: Condvar,
    /// Wakes tasks after a new record.
    notify: watch::Sender<()>,
    /// Unix time in seconds.
    started_at: f64,
    /// A simulation's current time in seconds, stored as the bits of an `f64`. It is `None` if the
    /// log uses the real clock.
    simulated_time: Option<AtomicU64>,
    /// The usual number of records at which the log is compacted.
    capacity: usize,
}

/// The event log. Clones share it.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
}

/// Returns the Unix time in seconds, or 0 if the clock is set to before 1970.
pub fn unix_time() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

impl Log {
    /// Creates an empty log, whose time starts now.
    #[allow(clippy::new_without_default, reason = "it starts a clock")]
    pub fn new() -> Self {
        Self::with_capacity(MAX_RECORDS)
    }

    /// Creates an empty log, whose time stays at 0 until [`Self::set_time`] changes it.
    pub fn in_simulated_time() -> Self {
        Self::create(MAX_RECORDS, Some(AtomicU64::default()))
    }

    fn with_capacity(capacity: usize) -> Self {
        Self::create(capacity, None)
    }

    fn create(capacity: usize, simulated_time: Option<AtomicU64>) -> Self {
        let shared = Arc::new(Shared {
            inner: Mutex::new(Inner {
                records: Vec::new(),
                next: 0,
                limit: capacity,
                observed: ObservedState::default(),
            }),
            changed: Condvar::new(),
            notify: watch::Sender::new(()),
            started_at: unix_time(),
            simulated_time,
            capacity,
        });
        Self { shared }
    }

    /// Returns the Unix time in seconds at which the lab started.
    pub fn started_at(&self) -> f64 {
        self.shared.started_at
    }

    /// Returns the seconds since the lab started.
    pub fn now(&self) -> f64 {
        match &self.shared.simulated_time {
            Some(bits) => f64::from_bits(bits.load(Ordering::Relaxed)),
            None => self.time_of(unix_time()),
        }
    }

    pub fn is_simulated(&self) -> bool {
        self.shared.simulated_time.is_some()
    }

    /// Sets the time of a simulation's log. A log in real time ignores this.
    pub fn set_time(&self, seconds: f64) {
        if let Some(bits) = &self.shared.simulated_time {
            bits.store(seconds.to_bits(), Ordering::Relaxed);
        }
    }

    /// Converts a Unix time to seconds since the lab started, rounded to microseconds.
    pub fn time_of(&self, unix_time: f64) -> f64 {
        ((unix_time - self.shared.started_at) * 1e6).round() / 1e6
    }

    /// Appends an event that happens now.
    pub fn push(&self, event: Event) {
        self.push_at(self.now(), event);
    }

    /// Appends a message for the user.
    pub fn note(&self, level: Level, text: impl Into<String>) {
        let text = text.into();
        self.push(Event::Note { level, text });
    }

    /// Appends an event that happened `t` seconds after the lab started.
    pub fn push_at(&self, t: f64, event: Event) {
        let mut inner = lock(&self.shared.inner);
        inner.observed.apply(&event);
        let number = inner.next;
        inner.next += 1;
        inner.records.push((number, Arc::new(Record { t, event })));
        if inner.records.len() > inner.limit {
            // Keep the latest half of the capacity in full. If the compacted state is itself large,
            // raise the limit, so that a quarter of the capacity is free until the next compaction.
            let capacity = self.shared.capacity;
            let older = inner.records.len() - capacity / 2;
            compact(&mut inner.records, older, HashSet::new());
            inner.limit = capacity.max(inner.records.len() + capacity / 4);
        }
        drop(inner);
        self.shared.changed.notify_all();
        self.shared.notify.send_replace(());
    }

    /// Replaces a node's name in the earlier records, which new readers and saved runs would show. A
    /// message names a node as `node 4 (Ada)`.
    pub fn rename_node(&self, number: usize, old: &str, new: &str) {
        let [before, after] = [old, new].map(|name| format!("node {number} ({name})"));
        for (_, record) in &mut lock(&self.shared.inner).records {
            // Check first, because `make_mut` copies a record that a reader still holds.
            if matches!(
                record.event,
                Event::Node { .. } | Event::Note { .. } | Event::Caption { .. }
            ) {
                match &mut Arc::make_mut(record).event {
                    Event::Node { node, name, .. } if *node == number => new.clone_into(name),
                    Event::Note { text, .. } | Event::Caption { text, .. } => {
                        *text = text.replace(&before, &after)
                    }
                    _ => {}
                }
            }
        }
    }

    /// Calls `read` with the current state. `read` must not use the log.
    pub fn observed<T>(&self, read: impl FnOnce(&ObservedState) -> T) -> T {
        read(&lock(&self.shared.inner).observed)
    }

    /// Waits until the state meets `condition`. Returns false on timeout.
    pub fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(&ObservedState) -> bool,
    ) -> bool {
        let inner = lock(&self.shared.inner);
        let waited = self
            .shared
            .changed
            .wait_timeout_while(inner, timeout, |inner| !condition(&inner.observed));
        let (_inner, result) = waited.unwrap_or_else(PoisonError::into_inner);
        !result.timed_out()
    }

    /// Returns the records that the log has now.
    pub fn records(&self) -> Vec<Arc<Record>> {
        let inner = lock(&self.shared.inner);
        inner.records.iter().map(|(_, record)| Arc::clone(record)).collect()
    }

    /// Returns at most `limit` records from a sequence number on, and the number at which to continue.
    pub fn since(&self, position: u64, limit: usize) -> (Vec<Arc<Record>>, u64) {
        let inner = lock(&self.shared.inner);
        let rest = inner.records_from(position);
        let records = rest.iter().take(limit).map(|(_, record)| Arc::clone(record)).collect();
        let next = rest.get(limit).map_or(inner.next, |(number, _)| *number);
        (records, next)
    }

    /// Returns a reader that starts at the first record.
    pub fn subscribe(&self) -> Reader {
        Reader {
            log: self.clone(),
            next: 0,
            buffer: VecDeque::new(),
            complete_from: 0,
            notified: self.shared.notify.subscribe(),
        }
    }

    /// Returns a reader for which all but the latest `count` records are compacted.
    pub fn subscribe_recent(&self, count: usize) -> Reader {
        let inner = lock(&self.shared.inner);
        let mut records = inner.records.clone();
        let next = inner.next;
        drop(inner);

        let older = records.len().saturating_sub(count);
        let complete_from = records.get(older).map_or(next, |(number, _)| *number);
        let blocks = ancestors(&records, older);
        compact(&mut records, older, blocks);
        Reader { next, buffer: records.into(), complete_from, ..self.subscribe() }
    }

    /// Returns a reader that continues at another reader's [`Reader::position`], unless records
    /// have been dropped since then or more than `max_behind` have been added.
    pub fn resume(&self, position: u64, max_behind: usize) -> Option<Reader> {
        let inner = lock(&self.shared.inner);
        let behind = usize::try_from(inner.next.checked_sub(position)?).ok()?;
        let first = inner.records.len().checked_sub(behind)?;
        let has_no_gap = inner.records.get(first).is_none_or(|(number, _)| *number == position);
        (has_no_gap && behind <= max_behind).then(|| Reader { next: position, ..self.subscribe() })
    }
}

/// Reads a log in order. A reader that falls far behind skips what was compacted.
pub struct Reader {
    log: Log,
    /// Sequence number of the next record to take from the log.
    next: u64,
    /// Records taken from the log but not yet returned.
    buffer: VecDeque<Numbered>,
    /// The records before this sequence number were compacted for this reader alone.
    complete_from: u64,
    notified: watch::Receiver<()>,
}

impl Reader {
    /// If the buffer is empty, fills it from the log. Waits at most `timeout` for a record.
    fn refill(&mut self, timeout: Duration) {
        if !self.buffer.is_empty() {
            return;
        }
        let shared = &self.log.shared;
        let has_read_all = |inner: &mut Inner| inner.next == self.next;
        let waited = shared.changed.wait_timeout_while(lock(&shared.inner), timeout, has_read_all);
        let (inner, _) = waited.unwrap_or_else(PoisonError::into_inner);
        for (number, record) in inner.records_from(self.next).iter().take(BATCH) {
            self.buffer.push_back((*number, Arc::clone(record)));
            self.next = number + 1;
        }
    }

    /// Returns the next record, or `None` if none arrives within `timeout`.
    pub fn recv_timeout(&mut self, timeout: Duration) -> Option<Arc<Record>> {
        self.refill(timeout);
        self.buffer.pop_front().map(|(_, record)| record)
    }

    /// Returns the next records, or none if none arrives within `timeout`.
    pub async fn batch(&mut self, timeout: Duration) -> Vec<Arc<Record>> {
        self.batch_of(BATCH, timeout).await
    }

    /// Like [`Self::batch`], with at most `limit` records.
    pub async fn batch_of(&mut self, limit: usize, timeout: Duration) -> Vec<Arc<Record>> {
        self.notified.mark_unchanged();
        self.refill(Duration::ZERO);
        if self.buffer.is_empty() {
            // After a timeout there is nothing to take, which is the documented result.
            let _ = tokio::time::timeout(timeout, self.notified.changed()).await;
            self.refill(Duration::ZERO);
        }
        let batch = self.buffer.drain(..limit.min(self.buffer.len()));
        batch.map(|(_, record)| record).collect()
    }

    /// Returns the sequence number of the next record, if another reader could continue there.
    pub fn position(&self) -> Option<u64> {
        let position = self.buffer.front().map_or(self.next, |(number, _)| *number);
        (position >= self.complete_from).then_some(position)
    }

    /// Returns true if every record has been read.
    pub fn is_caught_up(&self) -> bool {
        self.buffer.is_empty() && lock(&self.log.shared.inner).next == self.next
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use quarry_core::primitives::BlockHash;

    use super::*;
    use crate::model::event::NodeState;

    fn hash_of(node: usize, height: u32) -> BlockHash {
        let mut bytes = [u8::try_from(node).unwrap(); 32];
        bytes[..4].copy_from_slice(&height.to_le_bytes());
        BlockHash::from_bytes(bytes)
    }

    fn mine(log: &Log, node: usize, height: u32) {
        mine_on(log, node, height, hash_of(node, height - 1));
    }

    fn mine_on(log: &Log, node: usize, height: u32, parent: BlockHash) {
        let hash = hash_of(node, height);
        log.push(Event::Block {
            hash,
            parent,
            height,
            transactions: 1,
            size: 200,
            payments: Vec::new(),
            chain_work: u64::from(height) + 1,
        });
        log.push(Event::Tip { node, hash, height });
    }

    fn block_heights(mut reader: Reader) -> Vec<u32> {
        let records = iter::from_fn(|| reader.recv_timeout(Duration::ZERO));
        let heights = records.filter_map(|record| match record.event {
            Event::Block { height, .. } => Some(height),
            _ => None,
        });
        heights.collect()
    }

    #[test]
    fn recent_reader_gets_the_latest_blocks_and_both_branches_of_an_older_fork() {
        let log = Log::new();
        (1..=50).for_each(|height| mine(&log, 1, height));
        assert_eq!(block_heights(log.subscribe_recent(4)), [48, 49, 50]);
        assert_eq!(block_heights(log.subscribe_recent(100)).len(), 50);
        mine_on(&log, 2, 50, hash_of(1, 49));
        (51..=55).for_each(|height| mine(&log, 1, height));
        assert_eq!(block_heights(log.subscribe_recent(4)), [49, 50, 50, 51, 52, 53, 54, 55]);
    }

    #[test]
    fn block_logged_before_its_parent_adds_no_history_for_a_recent_reader() {
        let log = Log::new();
        for height in (1..=45).chain([47, 46, 48]) {
            mine(&log, 1, height);
        }
        assert_eq!(block_heights(log.subscribe_recent(6)), [45, 47, 46, 48]);
    }

    #[test]
    fn reader_resumes_only_where_nothing_is_missing() {
        let log = Log::with_capacity(100);
        (1..=10).for_each(|height| mine(&log, 1, height));
        let mut reader = log.subscribe_recent(4);
        assert_eq!(reader.position(), None);
        while reader.recv_timeout(Duration::ZERO).is_some() {}
        let position = reader.position().unwrap();
        assert!(log.resume(position, 0).unwrap().is_caught_up());
        assert!(log.resume(position + 1, usize::MAX).is_none());
        (11..=12).for_each(|height| mine(&log, 1, height));
        assert_eq!(block_heights(log.resume(position, 4).unwrap()), [11, 12]);
        assert!(log.resume(position, 3).is_none());
        (13..=51).for_each(|height| mine(&log, 1, height));
        assert!(log.resume(position, usize::MAX).is_none());
    }

    #[test]
    fn state_larger_than_the_log_is_kept_and_rarely_compacted() {
        let log = Log::with_capacity(100);
        for b in 2..=301 {
            let connected = true;
            log.push(Event::Connection { a: 1, b, connected });
        }
        let mut lengths = Vec::new();
        for _ in 0..1_000 {
            log.note(Level::Info, "");
            lengths.push(log.records().len());
        }
        assert!(lengths.iter().all(|length| (300..400).contains(length)));
        let compactions = lengths.windows(2).filter(|pair| pair[1] <= pair[0]);
        assert!(compactions.count() <= 1_000 / 25);
    }

    #[test]
    fn long_run_stays_bounded_and_replays_to_the_current_state() {
        let log = Log::with_capacity(100);
        for node in [1, 2] {
            log.push(Event::Node {
                node,
                name: format!("n{node}"),
                color: "#000000",
                state: NodeState::Up,
                explorer: None,
                reason: None,
            });
        }
        log.push(Event::Connection { a: 1, b: 2, connected: true });
        log.push(Event::Partition { groups: vec![vec![1], vec![2]] });
        mine(&log, 2, 1);
        for height in 2..5_000 {
            mine(&log, 1, height);
        }
        let mut reader = log.subscribe();
        let records: Vec<_> = iter::from_fn(|| reader.recv_timeout(Duration::ZERO)).collect();
        assert!(records.len() <= 100 && reader.is_caught_up());
        let mut replayed = ObservedState::default();
        for record in &records {
            replayed.apply(&record.event);
        }
        assert_eq!(replayed, log.observed(ObservedState::clone));
        let count =
            |is: fn(&Event) -> bool| records.iter().filter(|record| is(&record.event)).count();
        assert_eq!(count(|event| *event == Event::Truncated), 1);
        // Node 2 is still at its first block.
        assert_eq!(count(|event| matches!(event, Event::Block { height: 1, .. })), 1);
    }
}
