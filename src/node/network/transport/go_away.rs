//! Closes a connection as soon as Yamux has sent a GoAway frame with an error code.
//!
//! Yamux sends that frame on a protocol violation and then waits for the peer to disconnect, which
//! a malicious peer never does.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{io, iter};

use futures::future::Ready;
use futures::{AsyncRead, AsyncWrite};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo};
use libp2p::yamux;

use super::shaping::{Link, Shaped};

/// Size of a frame header: version, type, flags (2), stream ID (4), length or error code (4).
const HEADER_LEN: usize = 12;
/// Type of a data frame, whose length field is the size of its body.
const DATA: u8 = 0;
/// Type of a GoAway frame, whose length field is an error code; 0 means normal termination.
const GO_AWAY: u8 = 3;

/// A Yamux upgrade that wraps the connection in [`Shaped`] and [`CloseOnGoAway`].
#[derive(Clone)]
pub(crate) struct Yamux {
    config: yamux::Config,
    link: Link,
}

impl Yamux {
    pub(super) const fn new(config: yamux::Config, link: Link) -> Self {
        Self { config, link }
    }
}

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = iter::Once<&'static str>;

    fn protocol_info(&self) -> Self::InfoIter {
        self.config.protocol_info()
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> InboundConnectionUpgrade<C> for Yamux {
    type Output = yamux::Muxer<CloseOnGoAway<Shaped<C>>>;
    type Error = io::Error;
    type Future = Ready<Result<Self::Output, io::Error>>;

    fn upgrade_inbound(self, io: C, name: Self::Info) -> Self::Future {
        let io = CloseOnGoAway::new(Shaped::new(io, self.link));
        self.config.upgrade_inbound(io, name)
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> OutboundConnectionUpgrade<C> for Yamux {
    type Output = yamux::Muxer<CloseOnGoAway<Shaped<C>>>;
    type Error = io::Error;
    type Future = Ready<Result<Self::Output, io::Error>>;

    fn upgrade_outbound(self, io: C, name: Self::Info) -> Self::Future {
        let io = CloseOnGoAway::new(Shaped::new(io, self.link));
        self.config.upgrade_outbound(io, name)
    }
}

/// Watches outgoing Yamux frames, and reports EOF on reads after a GoAway with an error code.
pub(crate) struct CloseOnGoAway<C> {
    inner: C,
    frames: FrameParser,
}

impl<C> CloseOnGoAway<C> {
    fn new(inner: C) -> Self {
        Self {
            inner,
            frames: FrameParser::default(),
        }
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for CloseOnGoAway<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.frames.go_away_sent {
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
        self.frames.feed(bytes.get(..count).unwrap_or(bytes));
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(context)
    }
}

/// Incremental parser of Yamux frame boundaries.
#[derive(Debug, Default)]
struct FrameParser {
    header: [u8; HEADER_LEN],
    /// Header bytes parsed so far.
    seen: usize,
    /// Body bytes remaining in the current frame.
    body: usize,
    go_away_sent: bool,
}

impl FrameParser {
    fn feed(&mut self, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.body > 0 {
                let skipped = self.body.min(bytes.len());
                self.body -= skipped;
                bytes = &bytes[skipped..];
                continue;
            }
            self.header[self.seen] = *first;
            self.seen += 1;
            bytes = rest;
            if self.seen == HEADER_LEN {
                self.seen = 0;
                self.end_header();
            }
        }
    }

    fn end_header(&mut self) {
        let [_, kind, .., a, b, c, d] = self.header;
        let length = u32::from_be_bytes([a, b, c, d]);
        if kind == DATA {
            self.body = usize::try_from(length).unwrap_or(usize::MAX);
        }
        self.go_away_sent |= kind == GO_AWAY && length != 0;
    }
}

#[cfg(test)]
mod tests {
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
            let mut frames = FrameParser::default();
            let mut passed = 0;
            for bytes in all.chunks(chunk) {
                assert!(
                    !frames.go_away_sent,
                    "after {passed} bytes in chunks of {chunk}"
                );
                frames.feed(bytes);
                passed += bytes.len();
            }
            assert!(frames.go_away_sent);
            let mut frames = FrameParser::default();
            before.chunks(chunk).for_each(|bytes| frames.feed(bytes));
            assert!(!frames.go_away_sent);
        }
    }
}
