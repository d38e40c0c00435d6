//! Yamux as a libp2p stream muxer, whose streams report what they read to [`Unread`].
//!
//! This replaces `libp2p::yamux`, whose streams cannot be observed. Remove it when `unread`,
//! `go_away` and the close timeout are no longer needed, and `libp2p::yamux::Config` can set the
//! receive window. In libp2p-yamux 0.48.0, its only setting is `set_max_num_streams`.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{io, iter};

use futures::future::{self, Ready};
use futures::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo};
use tokio::time::{Sleep, sleep};
use yamux::{Config, Connection, ConnectionError, Mode};

use super::go_away::CloseOnGoAway;
use super::shaping::{Link, Shaped};
use super::unread::{Backpressure, Unread};
use crate::limits::CLOSE_TIMEOUT;

/// The upgrade of a connection to a [`Muxer`].
#[derive(Clone)]
pub(crate) struct Yamux {
    config: Config,
    link: Link,
}

impl Yamux {
    pub(super) const fn new(config: Config, link: Link) -> Self {
        Self { config, link }
    }

    /// Stacks the layers on the encrypted connection `io`. From the bottom, they are link shaping,
    /// the limit on unread data, closing after a GoAway frame, and Yamux.
    fn start<C: AsyncRead + AsyncWrite + Unpin>(self, io: C, mode: Mode) -> Muxer<C> {
        let unread = Unread::default();
        let io = Backpressure::new(Shaped::new(io, self.link), unread.clone());
        Muxer {
            connection: Connection::new(CloseOnGoAway::new(io), self.config, mode),
            inbound: VecDeque::new(),
            unread,
            close_timeout: CLOSE_TIMEOUT,
            close_deadline: None,
        }
    }
}

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = iter::Once<&'static str>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once("/yamux/1.0.0")
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for Yamux {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_inbound(self, io: C, _: Self::Info) -> Self::Future {
        future::ok(self.start(io, Mode::Server))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for Yamux {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_outbound(self, io: C, _: Self::Info) -> Self::Future {
        future::ok(self.start(io, Mode::Client))
    }
}

/// A Yamux connection.
pub(crate) struct Muxer<C> {
    connection: Connection<CloseOnGoAway<Backpressure<Shaped<C>>>>,
    /// The peer's streams that the swarm has not taken yet. Yamux limits their number.
    inbound: VecDeque<Stream>,
    unread: Unread,
    close_timeout: Duration,
    /// Set when closing starts.
    close_deadline: Option<Pin<Box<Sleep>>>,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Muxer<C> {
    /// Registers a new stream for the accounting of unread data.
    fn wrap(&self, inner: yamux::Stream) -> Stream {
        let unread = self.unread.clone();
        unread.on_opened(inner.id().val());
        Stream { inner, unread }
    }

    /// Does all I/O of the connection, until the peer opens a stream.
    fn poll_io(&mut self, context: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        let Some(stream) = ready!(self.connection.poll_next_inbound(context)) else {
            return Poll::Ready(Err(ConnectionError::Closed));
        };
        Poll::Ready(Ok(self.wrap(stream?)))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = Stream;
    type Error = ConnectionError;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Result<Stream, ConnectionError>> {
        match self.inbound.pop_front() {
            Some(stream) => Poll::Ready(Ok(stream)),
            None => self.poll_io(context),
        }
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Result<Stream, ConnectionError>> {
        self.connection.poll_new_outbound(context).map_ok(|stream| self.wrap(stream))
    }

    /// Yamux first flushes pending data and a GoAway frame. Without a timeout, a peer that stops
    /// reading would hold those buffers and its connection slot forever, even when banned.
    ///
    /// Remove the timeout when `swarm::Config` has one. In libp2p-swarm 0.48.0, a connection's task
    /// (`Command::Close` in `connection/pool/task.rs`) awaits the muxer without one.
    fn poll_close(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        if let Poll::Ready(closed) = self.connection.poll_close(context) {
            return Poll::Ready(closed);
        }
        let timeout = self.close_timeout;
        let deadline = self.close_deadline.get_or_insert_with(|| Box::pin(sleep(timeout)));
        // Report a normal local close; the caller then drops the connection.
        deadline.as_mut().poll(context).map(Ok)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Result<StreamMuxerEvent, ConnectionError>> {
        let stream = ready!(self.poll_io(context))?;
        self.inbound.push_back(stream);
        // Wake this task again, so that it takes the stream with `poll_inbound` and continues the
        // I/O.
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// A Yamux stream that reports its reads and its end to [`Unread`].
pub(crate) struct Stream {
    inner: yamux::Stream,
    unread: Unread,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.unread.on_dropped(self.inner.id().val());
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        self.unread.on_read(self.inner.id().val(), count);
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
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
    use std::time::Instant;

    use libp2p::PeerId;
    use libp2p::core::muxing::StreamMuxerExt;

    use super::super::Shaper;
    use super::*;

    /// A socket whose peer sends nothing, and reads only if `reads` is set.
    struct Silent {
        reads: bool,
    }

    impl Silent {
        fn once_read<T>(&self, result: T) -> Poll<io::Result<T>> {
            if self.reads { Poll::Ready(Ok(result)) } else { Poll::Pending }
        }
    }

    impl AsyncRead for Silent {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &mut [u8],
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }
    }

    impl AsyncWrite for Silent {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.once_read(bytes.len())
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.once_read(())
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.once_read(())
        }
    }

    fn muxer(socket: Silent, close_timeout: Duration) -> Muxer<Silent> {
        let link = Shaper::new(false).link(PeerId::random());
        Muxer { close_timeout, ..Yamux::new(Config::default(), link).start(socket, Mode::Client) }
    }

    #[tokio::test]
    async fn close_times_out_when_the_peer_does_not_read() {
        let start = Instant::now();
        let timeout = Duration::from_millis(50);
        let closed = muxer(Silent { reads: false }, timeout).close();
        // An error would be reported as the disconnect reason, hiding that we closed it.
        closed.await.expect("a close timeout is not an error");
        assert!(start.elapsed() >= timeout);
    }

    #[tokio::test]
    async fn prompt_close_does_not_wait_for_the_timeout() {
        let timeout = Duration::from_secs(3_600);
        let closed = muxer(Silent { reads: true }, timeout).close();
        closed.await.expect("the connection closes");
    }
}
