//! Closes a connection as soon as Yamux has sent a GoAway frame with an error code.
//!
//! Yamux sends that frame on a protocol violation and then waits for the peer to disconnect, which
//! a malicious peer never does.
//!
//! Remove this when yamux ends the connection after `Action::Terminate`. In yamux 0.14.1,
//! `connection.rs` only queues the frame and reads on.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

use super::frames::FrameParser;

/// Watches outgoing Yamux frames, and reports EOF on reads after a GoAway with an error code.
pub(crate) struct CloseOnGoAway<C> {
    inner: C,
    frames: FrameParser,
    go_away_sent: bool,
}

impl<C> CloseOnGoAway<C> {
    pub(super) fn new(inner: C) -> Self {
        Self { inner, frames: FrameParser::default(), go_away_sent: false }
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for CloseOnGoAway<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.go_away_sent {
            // Flush first, so that the peer can receive the GoAway frame.
            ready!(Pin::new(&mut self.inner).poll_flush(context))?;
            return Poll::Ready(Ok(0));
        }
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for CloseOnGoAway<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.inner).poll_write(context, bytes))?;
        let this = &mut *self;
        let written = bytes.get(..count).unwrap_or(bytes);
        this.frames.feed(written, |header| this.go_away_sent |= header.is_go_away_with_error());
        Poll::Ready(Ok(count))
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
    use futures::AsyncWriteExt;
    use futures::executor::block_on;

    use super::super::frames::{DATA, GO_AWAY};
    use super::*;

    fn frame(kind: u8, length: u32, body: &[u8]) -> Vec<u8> {
        let header = [&[0, kind, 0, 0, 0, 0, 0, 1][..], &length.to_be_bytes()].concat();
        [&header[..], body].concat()
    }

    /// Covers scenario P10.
    #[test]
    fn go_away_is_detected_across_write_boundaries() {
        // A data frame whose body looks like a GoAway frame must not match.
        let body = frame(GO_AWAY, 1, &[]);
        let before = [
            frame(DATA, 12, &body),
            frame(1, 262_144, &[]),
            frame(2, 7, &[]),
            frame(GO_AWAY, 0, &[]),
        ]
        .concat();
        let all = [&before[..], &frame(GO_AWAY, 1, &[])].concat();
        for chunk in [1, 5, 12, 13, all.len()] {
            let write =
                |io: &mut CloseOnGoAway<Vec<u8>>, bytes| block_on(io.write_all(bytes)).unwrap();
            let mut io = CloseOnGoAway::new(Vec::new());
            for bytes in all.chunks(chunk) {
                let passed = io.inner.len();
                assert!(!io.go_away_sent, "after {passed} bytes in chunks of {chunk}");
                write(&mut io, bytes);
            }
            assert!(io.go_away_sent);
            let mut io = CloseOnGoAway::new(Vec::new());
            before.chunks(chunk).for_each(|bytes| write(&mut io, bytes));
            assert!(!io.go_away_sent);
        }
    }
}
