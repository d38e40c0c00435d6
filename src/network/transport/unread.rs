//! Bounds the received data that a Yamux connection buffers, by not reading its socket.
//!
//! Yamux reads whatever arrives, up to the window of each stream. Those windows start at 16 MiB in
//! total, can grow to 1 GiB, and do not count the allocation of each frame. An honest peer sends
//! only what a stream is about to read, so the pause is short. If it lasts, ping closes the
//! connection.
//!
//! Remove this when `yamux::Config::set_max_connection_receive_window` accepts a limit as low as
//! ours. In yamux 0.14.1, it panics below 256 KiB for each allowed stream.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use futures::{AsyncRead, AsyncWrite};
use quarry_core::util::sync::lock;

use super::frames::{FrameParser, Header};
use crate::limits::MAX_UNREAD_BYTES;

/// Bytes charged per buffered frame. This also keeps the frame queues short, which never shrink.
const FRAME_COST: usize = 4 << 10;

/// The data that Yamux has received for one stream, and that the stream has not read yet.
#[derive(Debug, Default, Clone, Copy)]
struct Buffered {
    bytes: usize,
    /// An upper bound, because a read does not show where frames end.
    frames: usize,
}

impl Buffered {
    /// The estimated memory use, in bytes.
    const fn cost(self) -> usize {
        self.bytes + self.frames * FRAME_COST
    }
}

/// The accounts of one connection.
#[derive(Debug, Default)]
struct State {
    /// The unread data of each open stream, by stream ID.
    streams: HashMap<u32, Buffered>,
    /// The cost of data for dropped streams. Yamux frees that data only while it can write.
    dropped: usize,
    /// Wakes the task that has stopped reading the socket.
    socket_reader: Option<Waker>,
}

/// The unread data of one connection, which its socket adds and its streams remove.
#[derive(Debug, Default, Clone)]
pub(super) struct Unread {
    state: Arc<Mutex<State>>,
}

impl Unread {
    pub(super) fn on_opened(&self, stream: u32) {
        lock(&self.state).streams.entry(stream).or_default();
    }

    pub(super) fn on_read(&self, stream: u32, bytes: usize) {
        let mut state = lock(&self.state);
        if let Some(buffered) = state.streams.get_mut(&stream) {
            buffered.bytes = buffered.bytes.saturating_sub(bytes);
            // Each remaining frame holds at least one byte.
            buffered.frames = buffered.frames.min(buffered.bytes);
        }
        state.wake();
    }

    pub(super) fn on_dropped(&self, stream: u32) {
        let mut state = lock(&self.state);
        state.dropped += state.streams.remove(&stream).map_or(0, Buffered::cost);
        state.wake();
    }
}

impl State {
    fn wake(&mut self) {
        if let Some(waker) = self.socket_reader.take() {
            waker.wake();
        }
    }

    /// Charges a received frame to its stream.
    fn on_header(&mut self, header: Header) {
        if header.is_reset() {
            return;
        }
        if header.is_syn() {
            self.streams.entry(header.stream).or_default();
        }
        let bytes = header.body_len();
        if bytes == 0 {
            return;
        }
        match self.streams.get_mut(&header.stream) {
            Some(buffered) => {
                buffered.bytes += bytes;
                buffered.frames += 1;
            }
            None => self.dropped += bytes + FRAME_COST,
        }
    }

    fn cost(&self) -> usize {
        self.dropped + self.streams.values().map(|buffered| buffered.cost()).sum::<usize>()
    }
}

/// A socket that yields no further frame while too much data is [`Unread`].
pub(crate) struct Backpressure<C> {
    inner: C,
    frames: FrameParser,
    unread: Unread,
    /// Whether the last write could not proceed. Until it does, Yamux keeps the data of dropped
    /// streams.
    is_write_blocked: bool,
}

impl<C> Backpressure<C> {
    pub(super) fn new(inner: C, unread: Unread) -> Self {
        Self { inner, frames: FrameParser::default(), unread, is_write_blocked: false }
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Backpressure<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        let mut state = lock(&this.unread.state);
        if !this.is_write_blocked {
            state.dropped = 0;
        }
        if this.frames.is_between_frames() && state.cost() > MAX_UNREAD_BYTES {
            state.socket_reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = ready!(Pin::new(&mut this.inner).poll_read(context, buffer))?;
        let received = buffer.get(..count).unwrap_or(buffer);
        this.frames.feed(received, |header| state.on_header(header));
        Poll::Ready(Ok(count))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Backpressure<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.inner).poll_write(context, bytes);
        // Yamux reads in the same poll, so the reader needs no wake-up.
        self.is_write_blocked = poll.is_pending();
        poll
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
    use futures::{AsyncReadExt, FutureExt};

    use super::super::frames::{DATA, SYN};
    use super::*;

    type Socket = Backpressure<Cursor<Vec<u8>>>;

    /// A socket on which stream 1 is opened, and gets 1,000 frames of `size` bytes.
    fn socket(size: usize) -> Socket {
        let length = u32::try_from(size).unwrap().to_be_bytes();
        let frame = [&[0, DATA, 0, 0, 0, 0, 0, 1][..], &length, &vec![7; size]].concat();
        let open = [0, DATA, 0, SYN, 0, 0, 0, 1, 0, 0, 0, 0];
        let bytes = [&open[..], &frame.repeat(1_000)].concat();
        let mut socket = Backpressure::new(Cursor::new(bytes), Unread::default());
        assert_eq!(frames_read(&mut socket, 0, 1), 1);
        socket
    }

    fn frames_read(socket: &mut Socket, size: usize, most: usize) -> usize {
        let mut read = |bytes| socket.read_exact(&mut vec![0; bytes]).now_or_never().is_some();
        (0..most).take_while(|_| read(12) && read(size)).count()
    }

    /// Covers scenario P10.
    #[test]
    fn socket_pauses_until_the_stream_is_read_however_small_the_frames() {
        for (size, frames) in [(1, 80), (16 << 10, 17)] {
            let mut socket = socket(size);
            for _ in 0..3 {
                assert_eq!(frames_read(&mut socket, size, 500), frames);
                socket.unread.on_read(1, size * frames);
            }
        }
    }

    /// Covers scenario P10.
    #[test]
    fn data_of_a_dropped_stream_counts_only_while_writes_are_blocked() {
        let mut socket = socket(1);
        socket.unread.on_dropped(1);
        assert_eq!(frames_read(&mut socket, 1, 300), 300);
        socket.is_write_blocked = true;
        assert_eq!(frames_read(&mut socket, 1, 300), 80);
        socket.is_write_blocked = false;
        assert_eq!(frames_read(&mut socket, 1, 300), 300);
    }
}
