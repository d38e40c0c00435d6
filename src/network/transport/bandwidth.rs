//! Bandwidth accounting, per peer and in total.
//!
//! Counts the stream data of authenticated connections, including framing and protocol negotiation.
//! Overhead from Noise, Yamux, TCP and IP is excluded, as are failed handshakes.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite, ready};
use libp2p::PeerId;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, SubstreamBox};
use quarry_core::primitives::unix_now;
use quarry_core::util::sync::lock;
use serde::Serialize;

/// Bytes transferred in each direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct ByteCounts {
    /// Bytes received.
    pub received: u64,
    /// Bytes sent.
    pub sent: u64,
    /// Time of the last read, in Unix seconds; 0 if none.
    pub last_received: u64,
    /// Time of the last write, in Unix seconds; 0 if none.
    pub last_sent: u64,
}

/// The shared, atomic form of `ByteCounts`.
#[derive(Debug, Default)]
struct Counter {
    received: AtomicU64,
    sent: AtomicU64,
    last_received: AtomicU64,
    last_sent: AtomicU64,
}

impl Counter {
    fn read(&self) -> ByteCounts {
        ByteCounts {
            received: self.received.load(Ordering::Relaxed),
            sent: self.sent.load(Ordering::Relaxed),
            last_received: self.last_received.load(Ordering::Relaxed),
            last_sent: self.last_sent.load(Ordering::Relaxed),
        }
    }
}

/// A node's byte counters, shared between clones.
///
/// A peer's counter is dropped with its last connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bandwidth {
    total: Arc<Counter>,
    peers: Arc<Mutex<HashMap<PeerId, Weak<Counter>>>>,
}

impl Bandwidth {
    /// Bytes transferred since startup.
    pub(crate) fn total(&self) -> ByteCounts {
        self.total.read()
    }

    /// Bytes transferred with `peer` since it was last fully disconnected; zero if not connected.
    pub(crate) fn of(&self, peer: &PeerId) -> ByteCounts {
        let counter = lock(&self.peers).get(peer).and_then(Weak::upgrade);
        counter.map_or_else(ByteCounts::default, |counter| counter.read())
    }

    /// Wraps a connection so that its streams are counted.
    pub(crate) fn count(&self, peer: PeerId, connection: StreamMuxerBox) -> Counted {
        let mut peers = lock(&self.peers);
        let counter = peers.get(&peer).and_then(Weak::upgrade).unwrap_or_else(|| {
            // Prune disconnected peers, so that the connection limit bounds this map.
            peers.retain(|_, counter| counter.strong_count() > 0);
            let counter = Arc::default();
            peers.insert(peer, Arc::downgrade(&counter));
            counter
        });
        Counted {
            inner: connection,
            counters: Counters { peer: counter, total: Arc::clone(&self.total) },
        }
    }
}

/// The two counters to which a connection adds its bytes.
#[derive(Debug, Clone)]
struct Counters {
    peer: Arc<Counter>,
    total: Arc<Counter>,
}

impl Counters {
    fn add_received(&self, bytes: usize) {
        let now = unix_now();
        for counter in [&self.peer, &self.total] {
            counter.received.fetch_add(bytes as u64, Ordering::Relaxed);
            counter.last_received.store(now, Ordering::Relaxed);
        }
    }

    fn add_sent(&self, bytes: usize) {
        let now = unix_now();
        for counter in [&self.peer, &self.total] {
            counter.sent.fetch_add(bytes as u64, Ordering::Relaxed);
            counter.last_sent.store(now, Ordering::Relaxed);
        }
    }
}

/// A connection whose streams are counted.
pub(crate) struct Counted {
    inner: StreamMuxerBox,
    counters: Counters,
}

impl Counted {
    fn wrap(&self, inner: SubstreamBox) -> CountedStream {
        CountedStream { inner, counters: self.counters.clone() }
    }
}

impl StreamMuxer for Counted {
    type Substream = CountedStream;
    type Error = io::Error;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<CountedStream>> {
        let stream = ready!(Pin::new(&mut self.inner).poll_inbound(context))?;
        Poll::Ready(Ok(self.wrap(stream)))
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<CountedStream>> {
        let stream = ready!(Pin::new(&mut self.inner).poll_outbound(context))?;
        Poll::Ready(Ok(self.wrap(stream)))
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(context)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.inner).poll(context)
    }
}

/// A stream whose bytes are counted.
pub(crate) struct CountedStream {
    inner: SubstreamBox,
    counters: Counters,
}

impl AsyncRead for CountedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        self.counters.add_received(bytes);
        Poll::Ready(Ok(bytes))
    }
}

impl AsyncWrite for CountedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(Pin::new(&mut self.inner).poll_write(context, buffer))?;
        self.counters.add_sent(bytes);
        Poll::Ready(Ok(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(Pin::new(&mut self.inner).poll_write_vectored(context, buffers))?;
        self.counters.add_sent(bytes);
        Poll::Ready(Ok(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::io::Cursor;
    use futures::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// A muxer whose streams each contain 5 bytes.
    struct Five;

    impl StreamMuxer for Five {
        type Substream = Cursor<Vec<u8>>;
        type Error = io::Error;

        fn poll_inbound(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<io::Result<Cursor<Vec<u8>>>> {
            Poll::Ready(Ok(Cursor::new(vec![7; 5])))
        }

        fn poll_outbound(
            self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<io::Result<Cursor<Vec<u8>>>> {
            self.poll_inbound(context)
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
            Poll::Pending
        }
    }

    async fn stream(connection: &mut Counted) -> CountedStream {
        std::future::poll_fn(|context| Pin::new(&mut *connection).poll_outbound(context))
            .await
            .expect("the test muxer always opens a stream")
    }

    #[tokio::test]
    async fn bytes_are_counted_per_peer_and_in_total() {
        let bandwidth = Bandwidth::default();
        let (a, b) = (PeerId::random(), PeerId::random());
        let mut first = bandwidth.count(a, StreamMuxerBox::new(Five));
        let mut second = bandwidth.count(a, StreamMuxerBox::new(Five));
        let mut other = bandwidth.count(b, StreamMuxerBox::new(Five));
        let mut read = Vec::new();
        let received = stream(&mut first).await.read_to_end(&mut read).await;
        assert_eq!(received.expect("in-memory I/O cannot fail"), 5);
        for connection in [&mut second, &mut other] {
            let mut stream = stream(connection).await;
            stream.write_all(&[1; 3]).await.expect("in-memory I/O cannot fail");
        }
        let counts = |counts: ByteCounts| (counts.received, counts.sent);
        assert_eq!(counts(bandwidth.of(&a)), (5, 3), "both connections");
        assert_eq!(counts(bandwidth.of(&b)), (0, 3));
        assert_eq!(counts(bandwidth.total()), (5, 6));
        assert!(bandwidth.of(&a).last_received > 0 && bandwidth.of(&b).last_received == 0);
        drop((first, second));
        assert_eq!(bandwidth.of(&a), ByteCounts::default());
        assert_eq!(counts(bandwidth.total()), (5, 6));
    }

    #[tokio::test]
    async fn counters_of_disconnected_peers_are_pruned() {
        let bandwidth = Bandwidth::default();
        for _ in 0..1_000 {
            drop(bandwidth.count(PeerId::random(), StreamMuxerBox::new(Five)));
        }
        assert_eq!(lock(&bandwidth.peers).len(), 1);
    }
}
