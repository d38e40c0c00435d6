//! Tracking and eviction of idle connections.
//!
//! A client that opens many connections and sends no requests could lock out all other clients. At
//! the connection limit, the longest-idle connection is therefore closed to admit a new one.
//! Connections with a request or response in flight are never evicted.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use quarry_core::util::sync::lock;
use tokio_util::sync::CancellationToken;

/// A server's idle connections, in the order in which they became idle.
///
/// Poisoning is ignored because no code that can panic runs under the lock.
#[derive(Debug, Default)]
pub(super) struct IdleList(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    next_key: u64,
    /// The token that closes each idle connection. A lower key has been idle for longer.
    close_tokens: BTreeMap<u64, CancellationToken>,
}

impl IdleList {
    /// Signals the longest-idle connection to close. Returns `false` if no connection is idle.
    pub(super) fn evict_oldest(&self) -> bool {
        let oldest = lock(&self.0).close_tokens.pop_first();
        let Some((_, close)) = oldest else {
            return false;
        };
        close.cancel();
        true
    }

    /// Adds a connection at the end of the list, and returns the key of its entry.
    fn insert(&self, close: &CancellationToken) -> u64 {
        let mut entries = lock(&self.0);
        let key = entries.next_key;
        entries.next_key += 1;
        entries.close_tokens.insert(key, close.clone());
        key
    }

    fn remove(&self, key: u64) {
        lock(&self.0).close_tokens.remove(&key);
    }
}

/// A connection's idle state. It is in the [`IdleList`] whenever it has no [`Busy`] guard.
#[derive(Debug)]
pub(super) struct Connection {
    list: Arc<IdleList>,
    /// Cancelled to evict the connection.
    close: CancellationToken,
    /// The key of the connection's latest entry in `list`.
    list_key: AtomicU64,
    /// Number of live [`Busy`] guards. The next request can arrive while the end of the previous
    /// response is still being sent.
    busy_count: AtomicUsize,
}

impl Connection {
    /// Registers a new connection as idle. Evicting it cancels `close`.
    pub(super) fn new(list: Arc<IdleList>, close: CancellationToken) -> Arc<Self> {
        let list_key = AtomicU64::new(list.insert(&close));
        Arc::new(Self { list, close, list_key, busy_count: AtomicUsize::new(0) })
    }

    /// Marks the connection as busy with a new request, until the returned guard is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> Busy {
        if self.busy_count.fetch_add(1, Ordering::Relaxed) == 0 {
            self.list.remove(self.list_key.load(Ordering::Relaxed));
        }
        Busy(Arc::clone(self))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.list.remove(self.list_key.load(Ordering::Relaxed));
    }
}

/// Keeps a connection off the idle list from the arrival of a request until the whole response is
/// sent.
#[derive(Debug)]
pub(super) struct Busy(Arc<Connection>);

impl Drop for Busy {
    fn drop(&mut self) {
        let Connection { list, close, list_key, busy_count } = &*self.0;
        if busy_count.fetch_sub(1, Ordering::Relaxed) == 1 {
            list_key.store(list.insert(close), Ordering::Relaxed);
        }
    }
}

/// A response body that keeps its connection busy until all of it has been written to the socket.
pub(super) struct BusyBody {
    body: Body,
    busy: Arc<Busy>,
}

impl BusyBody {
    pub(super) fn new(body: Body, busy: Busy) -> Self {
        Self { body, busy: Arc::new(busy) }
    }
}

/// A body chunk with its own reference to the [`Busy`] guard, because hyper drops the body as soon
/// as it has taken the last chunk.
struct Chunk {
    bytes: Bytes,
    _busy: Arc<Busy>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl HttpBody for BusyBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let busy = Arc::clone(&self.busy);
        let attach_guard = |bytes| Bytes::from_owner(Chunk { bytes, _busy: busy });
        Pin::new(&mut self.body).poll_frame(context).map_ok(|frame| frame.map_data(attach_guard))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Eviction must not cut off a response that is still being sent.
    #[test]
    fn connection_is_busy_until_response_is_flushed() {
        let list = Arc::<IdleList>::default();
        let connection = Connection::new(Arc::clone(&list), CancellationToken::new());
        let mut body = BusyBody::new(Body::from("an answer"), connection.begin());
        let mut context = Context::from_waker(std::task::Waker::noop());
        let Poll::Ready(Some(Ok(frame))) = Pin::new(&mut body).poll_frame(&mut context) else {
            panic!("the body has a data frame ready");
        };
        let bytes = frame.into_data().expect("a data frame");
        drop(body);
        assert_eq!(bytes, "an answer");
        assert!(!list.evict_oldest());
        // The next request arrives before the response has been flushed.
        let next = connection.begin();
        drop(bytes);
        assert!(!list.evict_oldest());
        drop(next);
        assert!(list.evict_oldest());
        drop(connection);
        assert!(!list.evict_oldest(), "a dropped connection leaves the list");
    }

    #[test]
    fn evicts_longest_idle_connection_but_not_busy_ones() {
        let list = Arc::<IdleList>::default();
        let close: Vec<_> = (0..3).map(|_| CancellationToken::new()).collect();
        let open = |at: usize| Connection::new(Arc::clone(&list), close[at].clone());
        let (first, second, third) = (open(0), open(1), open(2));
        let closed =
            || -> Vec<bool> { close.iter().map(CancellationToken::is_cancelled).collect() };
        drop(first.begin());
        let busy = second.begin();
        drop(third);
        assert!(list.evict_oldest(), "the first connection is idle again");
        assert_eq!(closed(), [true, false, false]);
        assert!(!list.evict_oldest(), "the others are busy or dropped");
        drop(busy);
        assert!(list.evict_oldest());
        assert_eq!(closed(), [true, true, false]);
    }
}
