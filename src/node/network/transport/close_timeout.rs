//! A timeout for closing connections.
//!
//! On close, Yamux first flushes pending data and a GoAway frame. Without a timeout, a peer that
//! stops reading would hold those buffers and its connection slot forever, even when banned.
//!
//! Remove this when `swarm::Config` has a timeout for closing. In libp2p-swarm 0.48.0, a connection's
//! task (`Command::Close` in `connection/pool/task.rs`) awaits the muxer without one.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use tokio::time::Sleep;

/// A muxer whose `poll_close` gives up after `timeout`.
pub(crate) struct CloseTimeout<M> {
    inner: M,
    timeout: Duration,
    /// Set when closing starts.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<M> CloseTimeout<M> {
    pub(crate) fn new(inner: M, timeout: Duration) -> Self {
        Self {
            inner,
            timeout,
            deadline: None,
        }
    }
}

impl<M> StreamMuxer for CloseTimeout<M>
where
    M: StreamMuxer + Unpin,
    M::Error: Send + Sync + 'static,
{
    type Substream = M::Substream;
    type Error = io::Error;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<M::Substream>> {
        let poll = Pin::new(&mut self.inner).poll_inbound(context);
        poll.map_err(io::Error::other)
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<M::Substream>> {
        let poll = Pin::new(&mut self.inner).poll_outbound(context);
        poll.map_err(io::Error::other)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(closed) = Pin::new(&mut self.inner).poll_close(context) {
            return Poll::Ready(closed.map_err(io::Error::other));
        }
        let timeout = self.timeout;
        let deadline = self
            .deadline
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        ready!(deadline.as_mut().poll(context));
        // Report a normal local close; the caller then drops the connection.
        Poll::Ready(Ok(()))
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<StreamMuxerEvent>> {
        let poll = Pin::new(&mut self.inner).poll(context);
        poll.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use futures::io::Cursor;
    use libp2p::core::muxing::StreamMuxerExt;

    use super::*;

    /// An idle muxer that finishes closing only if `closes` is set.
    struct Silent {
        closes: bool,
    }

    impl StreamMuxer for Silent {
        type Substream = Cursor<Vec<u8>>;
        type Error = io::Error;

        fn poll_inbound(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<io::Result<Cursor<Vec<u8>>>> {
            Poll::Pending
        }

        fn poll_outbound(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<io::Result<Cursor<Vec<u8>>>> {
            Poll::Pending
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            if self.closes {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            }
        }

        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
            Poll::Pending
        }
    }

    #[tokio::test]
    async fn close_times_out_when_the_peer_does_not_read() {
        let start = Instant::now();
        let timeout = Duration::from_millis(50);
        let closed = CloseTimeout::new(Silent { closes: false }, timeout).close();
        // An error would be reported as the disconnect reason, hiding that we closed it.
        closed.await.expect("a close timeout is not an error");
        assert!(start.elapsed() >= timeout);
    }

    #[tokio::test]
    async fn prompt_close_does_not_wait_for_the_timeout() {
        let timeout = Duration::from_secs(3_600);
        let closed = CloseTimeout::new(Silent { closes: true }, timeout).close();
        closed.await.expect("the connection closes");
    }
}
