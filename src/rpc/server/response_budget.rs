//! Memory budget for batch responses. A batch response stays in memory until the client has read
//! it, so slow readers could exhaust memory without a per-batch and a server-wide limit.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use axum::body::Bytes;

/// The response memory budget of one server.
#[derive(Debug)]
pub(crate) struct ResponseBudget {
    /// Response size in bytes above which a batch's remaining requests are not executed.
    pub(crate) per_batch: usize,
    /// Combined response size of all batches, in bytes, above which batches larger than
    /// `guaranteed` execute no more requests.
    pub(crate) total: usize,
    /// Bytes that a batch may use even when the server-wide limit is exceeded.
    pub(crate) guaranteed: usize,
    /// Bytes currently reserved by all batches.
    pub(crate) reserved: AtomicUsize,
}

impl Default for ResponseBudget {
    fn default() -> Self {
        Self {
            // Esplora's electrs requests 100 blocks per batch (`bitcoind_fetcher`), each up to 2 MB
            // in hex.
            per_batch: 200 << 20,
            total: 512 << 20,
            guaranteed: 1 << 20,
            reserved: AtomicUsize::new(0),
        }
    }
}

/// One batch's share of the budget, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<ResponseBudget>,
    bytes: usize,
}

impl Reservation {
    /// Creates an empty reservation.
    pub(crate) fn new(budget: &Arc<ResponseBudget>) -> Self {
        Self { budget: Arc::clone(budget), bytes: 0 }
    }

    /// Grows the reservation to `length` bytes.
    pub(crate) fn grow_to(&mut self, length: usize) {
        let growth = length.saturating_sub(self.bytes);
        self.budget.reserved.fetch_add(growth, Relaxed);
        self.bytes += growth;
    }

    /// The error message for the batch's remaining requests, if a limit is exceeded.
    pub(crate) fn limit_error(&self) -> Option<&'static str> {
        if self.bytes > self.budget.per_batch {
            return Some("request not executed: batch response too large; send smaller batches");
        }
        let is_full = self.budget.reserved.load(Relaxed) > self.budget.total;
        if is_full && self.bytes > self.budget.guaranteed {
            return Some("request not executed: too many large responses are pending; retry later");
        }
        None
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.reserved.fetch_sub(self.bytes, Relaxed);
    }
}

/// Wraps a response body so that its reservation is held until the body has been sent.
pub(crate) fn body(text: String, reservation: Option<Reservation>) -> Bytes {
    Bytes::from_owner(ReservedBody { text, _reservation: reservation })
}

/// A response body that releases its reservation when it is dropped.
struct ReservedBody {
    text: String,
    _reservation: Option<Reservation>,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
