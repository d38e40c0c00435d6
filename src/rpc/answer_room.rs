//! Memory budget for batch responses. A batch response stays in memory until the client has read
//! it, so slow readers could exhaust memory without a per-batch and a server-wide limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use axum::body::Bytes;

/// The response memory budget of one server.
#[derive(Debug)]
pub(super) struct AnswerRoom {
    /// Response size in bytes above which a batch's remaining requests are not executed.
    pub(super) one: usize,
    /// The same limit for all batches combined. It only stops batches larger than `guaranteed`.
    pub(super) all: usize,
    /// Bytes that a batch may use even when the server-wide limit is exceeded.
    pub(super) small: usize,
    /// Bytes currently reserved by all batches.
    pub(super) taken: AtomicUsize,
}

impl Default for AnswerRoom {
    fn default() -> Self {
        Self {
            // Esplora's electrs requests 100 blocks per batch (`bitcoind_fetcher`), each up to 2 MB
            // in hex.
            one: 200 << 20,
            all: 512 << 20,
            small: 1 << 20,
            taken: AtomicUsize::new(0),
        }
    }
}

/// One batch's share of the budget, released on drop.
#[derive(Debug)]
pub(super) struct Share {
    room: Arc<AnswerRoom>,
    bytes: usize,
}

impl Share {
    /// Creates an empty reservation.
    pub(super) fn of(room: &Arc<AnswerRoom>) -> Self {
        Self {
            room: Arc::clone(room),
            bytes: 0,
        }
    }

    /// Grows the reservation to `length` bytes.
    pub(super) fn grow_to(&mut self, length: usize) {
        let more = length.saturating_sub(self.bytes);
        self.room.taken.fetch_add(more, Relaxed);
        self.bytes += more;
    }

    /// The error message for the batch's remaining requests, if a limit is exceeded.
    pub(super) fn refusal(&self) -> Option<&'static str> {
        if self.bytes > self.room.one {
            return Some(
                "request not executed: batch response too large; send smaller batches",
            );
        }
        let is_full = self.room.taken.load(Relaxed) > self.room.all;
        (is_full && self.bytes > self.room.small)
            .then_some("request not executed: too many large responses are pending; retry later")
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.room.taken.fetch_sub(self.bytes, Relaxed);
    }
}

/// Wraps a response body so that its reservation is held until the body has been sent.
pub(super) fn body(text: String, share: Option<Share>) -> Bytes {
    Bytes::from_owner(Sending {
        text,
        _share: share,
    })
}

struct Sending {
    text: String,
    _share: Option<Share>,
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
