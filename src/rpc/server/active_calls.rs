//! Registry of in-flight RPC calls, for `getrpcinfo`. The server's request and connection limits
//! bound its size.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_core::util::sync::lock;

#[derive(Debug, Default)]
struct Calls {
    next_id: u64,
    /// The method name and start time of each call, by ID. IDs increase, so the oldest call is
    /// first.
    running: BTreeMap<u64, (&'static str, Instant)>,
}

/// The RPC calls in flight. Clones share the same registry.
///
/// Poisoning is ignored because no code under the lock can panic.
#[derive(Debug, Clone, Default)]
pub struct ActiveCalls(Arc<Mutex<Calls>>);

/// Guard that keeps a call registered until it is dropped.
pub(crate) struct ActiveCall {
    calls: ActiveCalls,
    id: u64,
}

impl ActiveCalls {
    /// Registers the start of a call.
    pub(crate) fn enter(&self, method: &'static str) -> ActiveCall {
        let mut calls = lock(&self.0);
        let id = calls.next_id;
        calls.next_id += 1;
        calls.running.insert(id, (method, Instant::now()));
        ActiveCall { calls: self.clone(), id }
    }

    /// The method name and elapsed time of each call, oldest first.
    pub(crate) fn list(&self) -> Vec<(&'static str, Duration)> {
        let calls = lock(&self.0);
        calls.running.values().map(|(method, started)| (*method, started.elapsed())).collect()
    }
}

impl Drop for ActiveCall {
    fn drop(&mut self) {
        lock(&self.calls.0).running.remove(&self.id);
    }
}
