//! The lab's event log: bounded, with any number of readers that never slow down a writer.
//!
//! When the log is full, its older half is compacted: only the events that still describe the
//! current state remain. A new reader therefore arrives at the right nodes, links and tips, however
//! long the lab has run.

use std::collections::{HashSet, VecDeque};
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;

use super::event::{Event, Level, Record};
use super::lock;
use super::model::Model;

/// Maximum number of records: about 40 MB, or 10,000 blocks on eight nodes. The dashboard loads
/// them all when it opens.
const MAX_RECORDS: usize = 200_000;
/// Maximum number of records that a reader takes at once.
const BATCH: usize = 4_096;

struct Inner {
    /// The records, sorted by their sequence numbers. Compaction leaves gaps.
    records: Vec<(u64, Arc<Record>)>,
    next: u64,
    model: Model,
}

struct Shared {
    inner: Mutex<Inner>,
    /// Wakes threads after a new record.
    changed: Condvar,
    /// Wakes tasks after a new record.
    notify: watch::Sender<()>,
    /// Unix time in seconds.
    started_at: f64,
    capacity: usize,
}

/// The event log. Clones share it.
#[derive(Clone)]
pub(crate) struct Log(Arc<Shared>);

pub(super) fn unix_time() -> f64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_secs_f64()
}

impl Log {
    /// Creates an empty log, whose time starts now.
    pub(crate) fn new() -> Self {
        Self::with_capacity(MAX_RECORDS)
    }

    fn with_capacity(capacity: usize) -> Self {
        Self(Arc::new(Shared {
            inner: Mutex::new(Inner {
                records: Vec::new(),
                next: 0,
                model: Model::default(),
            }),
            changed: Condvar::new(),
            notify: watch::Sender::new(()),
            started_at: unix_time(),
            capacity,
        }))
    }

    /// Returns the Unix time in seconds at which the lab started.
    pub(crate) fn started_at(&self) -> f64 {
        self.0.started_at
    }

    /// Returns the seconds since the lab started.
    pub(crate) fn now(&self) -> f64 {
        self.time_of(unix_time())
    }

    /// Converts a Unix time to seconds since the lab started, rounded to microseconds.
    pub(super) fn time_of(&self, unix_time: f64) -> f64 {
        ((unix_time - self.0.started_at) * 1e6).round() / 1e6
    }

    /// Appends an event that happens now.
    pub(crate) fn push(&self, event: Event) {
        self.push_at(self.now(), event);
    }

    /// Appends a message for the user.
    pub(crate) fn note(&self, level: Level, text: impl Into<String>) {
        let text = text.into();
        self.push(Event::Note { level, text });
    }

    /// Appends an event that happened `t` seconds after the lab started.
    pub(super) fn push_at(&self, t: f64, event: Event) {
        let mut inner = lock(&self.0.inner);
        inner.model.apply(&event);
        let number = inner.next;
        inner.next += 1;
        inner.records.push((number, Arc::new(Record { t, event })));
        if inner.records.len() > self.0.capacity {
            compact(&mut inner.records);
        }
        drop(inner);
        self.0.changed.notify_all();
        self.0.notify.send_replace(());
    }

    /// Calls `read` with the current state. `read` must not use the log.
    pub(crate) fn model<T>(&self, read: impl FnOnce(&Model) -> T) -> T {
        read(&lock(&self.0.inner).model)
    }

    /// Waits until the state meets `condition`. Returns false on timeout.
    pub(crate) fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(&Model) -> bool,
    ) -> bool {
        let inner = lock(&self.0.inner);
        let waited = self
            .0
            .changed
            .wait_timeout_while(inner, timeout, |inner| !condition(&inner.model));
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Returns a reader that starts at the first record.
    pub(crate) fn subscribe(&self) -> Reader {
        Reader {
            log: self.clone(),
            next: 0,
            taken: VecDeque::new(),
            notified: self.0.notify.subscribe(),
        }
    }
}

/// Reads a log in order. A reader that falls far behind skips what was compacted.
pub(crate) struct Reader {
    log: Log,
    /// Sequence number of the next record to take from the log.
    next: u64,
    /// Records taken from the log but not yet returned.
    taken: VecDeque<Arc<Record>>,
    notified: watch::Receiver<()>,
}

impl Reader {
    fn take(&mut self, timeout: Duration) {
        if !self.taken.is_empty() {
            return;
        }
        let shared = &self.log.0;
        let is_read = |inner: &mut Inner| inner.next == self.next;
        let waited = shared
            .changed
            .wait_timeout_while(lock(&shared.inner), timeout, is_read);
        let (inner, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let first = inner
            .records
            .partition_point(|(number, _)| *number < self.next);
        for (number, record) in inner.records[first..].iter().take(BATCH) {
            self.taken.push_back(Arc::clone(record));
            self.next = number + 1;
        }
    }

    /// Returns the next record, or `None` if none arrives within `timeout`.
    pub(crate) fn recv_timeout(&mut self, timeout: Duration) -> Option<Arc<Record>> {
        self.take(timeout);
        self.taken.pop_front()
    }

    /// Returns the next records, or none if none arrives within `timeout`.
    pub(crate) async fn batch(&mut self, timeout: Duration) -> Vec<Arc<Record>> {
        self.notified.mark_unchanged();
        self.take(Duration::ZERO);
        if self.taken.is_empty() {
            // After a timeout there is nothing to take, which is the documented result.
            let _ = tokio::time::timeout(timeout, self.notified.changed()).await;
            self.take(Duration::ZERO);
        }
        self.taken.drain(..).collect()
    }

    /// Returns true if every record has been read.
    pub(super) fn is_caught_up(&self) -> bool {
        self.taken.is_empty() && lock(&self.log.0.inner).next == self.next
    }
}

/// Returns the piece of state that an event sets, or `None` if the event is only history.
fn state_key(event: &Event) -> Option<(Discriminant<Event>, usize, usize)> {
    let (a, b) = match event {
        Event::Node { node, .. } | Event::Tip { node, .. } => (*node, 0),
        Event::Link { a, b, .. } | Event::Connection { a, b, .. } => (*a, *b),
        Event::Lab { .. }
        | Event::Partition { .. }
        | Event::Shares { .. }
        | Event::Traffic { .. }
        | Event::Started
        | Event::Caption { .. } => (0, 0),
        _ => return None,
    };
    Some((discriminant(event), a, b))
}

/// Reduces the older half of the records to the state at its end.
fn compact(records: &mut Vec<(u64, Arc<Record>)>) {
    let newer = records.split_off(records.len() / 2);
    let mut keys = HashSet::new();
    let mut tips = HashSet::new();
    let mut kept = Vec::new();
    let mut free = None;
    for (number, record) in records.drain(..).rev() {
        let is_kept = match &record.event {
            Event::Block { hash, .. } => tips.contains(hash),
            event => state_key(event).is_some_and(|key| keys.insert(key)),
        };
        if is_kept {
            if let Event::Tip { hash, .. } = record.event {
                tips.insert(hash);
            }
            kept.push((number, record));
        } else if free.is_none() {
            // The marker takes the position of the newest dropped record.
            free = Some(number);
            let marker = Record {
                t: record.t,
                event: Event::Truncated,
            };
            kept.push((number, Arc::new(marker)));
        }
    }
    records.extend(kept.into_iter().rev().chain(newer));
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::lab::event::NodeState;
    use crate::primitives::BlockHash;

    fn mine(log: &Log, node: usize, height: u32) {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&height.to_le_bytes());
        let hash = BlockHash::from_bytes(bytes);
        log.push(Event::Block {
            hash,
            parent: BlockHash::ZERO,
            height,
            transactions: 1,
            size: 200,
            payments: Vec::new(),
        });
        log.push(Event::Tip { node, hash, height });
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
        log.push(Event::Connection {
            a: 1,
            b: 2,
            connected: true,
        });
        log.push(Event::Partition {
            groups: vec![vec![1], vec![2]],
        });
        mine(&log, 2, 1);
        for height in 2..5_000 {
            mine(&log, 1, height);
        }
        let mut reader = log.subscribe();
        let records: Vec<_> = iter::from_fn(|| reader.recv_timeout(Duration::ZERO)).collect();
        assert!(records.len() <= 100 && reader.is_caught_up());
        let mut replayed = Model::default();
        for record in &records {
            replayed.apply(&record.event);
        }
        assert_eq!(replayed, log.model(Model::clone));
        let count =
            |is: fn(&Event) -> bool| records.iter().filter(|record| is(&record.event)).count();
        assert_eq!(count(|event| *event == Event::Truncated), 1);
        // Node 2 is still at its first block.
        assert_eq!(
            count(|event| matches!(event, Event::Block { height: 1, .. })),
            1
        );
    }
}
