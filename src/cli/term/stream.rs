//! Standard output and standard error. After [`never_block`], a reader that has stopped, such as a
//! pager or a terminal after Ctrl-S, does not stop the process.
//!
//! A thread writes what cannot be written at once, because `O_NONBLOCK` would also apply to every
//! other process that shares the pipe or terminal.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::mem::take;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Builder;
use std::time::Duration;

use quarry_core::os::descriptors::write_nonblocking;
use quarry_core::util::sync::lock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use rustix::stdio::{stderr, stdout};

/// Messages are dropped once this many bytes are unread. That is the log of a few thousand mined
/// blocks.
const MAX_BACKLOG: usize = 1 << 20;
/// How long an exiting process waits for each reader.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Standard output. Its timeout is long, because a command must learn that its result could not be
/// written.
pub(crate) static STDOUT: LazyLock<Stream> =
    LazyLock::new(|| Stream::new(stdout(), Duration::from_secs(2)));
/// Standard error. Its timeout is short, because every thread logs.
pub(crate) static STDERR: LazyLock<Stream> =
    LazyLock::new(|| Stream::new(stderr(), Duration::from_millis(20)));
static MAY_BLOCK: AtomicBool = AtomicBool::new(true);

/// From now on, queues or drops the output that a reader does not accept.
pub(crate) fn never_block() {
    MAY_BLOCK.store(false, Ordering::Relaxed);
}

/// Gives the readers a last chance to read, and undoes [`never_block`].
pub(crate) fn finish() {
    for stream in [&STDOUT, &STDERR] {
        drop(stream.wait_until_written(lock(&stream.backlog), EXIT_TIMEOUT));
    }
    MAY_BLOCK.store(true, Ordering::Relaxed);
}

/// An output stream with a backlog of the messages that its reader has not accepted yet.
pub(crate) struct Stream {
    fd: BorrowedFd<'static>,
    /// How long a write waits for its message to be written, if the backlog was empty. While the
    /// reader keeps up, output therefore stays in order with the other stream and with prompts.
    timeout: Duration,
    backlog: Mutex<Backlog>,
    /// Notified when a message is added to the backlog, or has been written.
    changed: Condvar,
    /// Whether the thread that writes the backlog could be started.
    has_thread: OnceLock<bool>,
}

#[derive(Default)]
struct Backlog {
    messages: VecDeque<Vec<u8>>,
    /// The size of `messages`, plus that of the message that is being written.
    bytes: usize,
    /// The number of messages that were dropped and have not been reported yet.
    dropped: u64,
    /// The error of the thread's last write, until a caller of `write` receives it.
    error: Option<io::Error>,
}

impl Stream {
    fn new(fd: BorrowedFd<'static>, timeout: Duration) -> Self {
        Self {
            fd,
            timeout,
            backlog: Mutex::default(),
            changed: Condvar::new(),
            has_thread: OnceLock::new(),
        }
    }

    /// Returns `false` once the other end of a pipe or a terminal is closed.
    pub(crate) fn has_reader(&self) -> bool {
        let mut polled = [PollFd::new(&self.fd, PollFlags::OUT)];
        let _ = poll(&mut polled, Some(&Timespec::default()));
        !polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
    }

    /// Writes a message without splitting it. The error may be that of an earlier message.
    pub(crate) fn write(&'static self, message: &[u8]) -> io::Result<()> {
        if MAY_BLOCK.load(Ordering::Relaxed) || self.is_file() || !self.ensure_thread() {
            // The lock keeps the messages of different threads apart.
            let _backlog = lock(&self.backlog);
            return Unbuffered(self.fd).write_all(message);
        }
        self.enqueue(message)
    }

    fn is_file(&self) -> bool {
        fstat(self.fd).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_file())
    }

    /// Starts the thread that writes the backlog, at the first call. Returns whether that thread
    /// runs.
    fn ensure_thread(&'static self) -> bool {
        *self
            .has_thread
            .get_or_init(|| Builder::new().name("output".into()).spawn(|| self.run()).is_ok())
    }

    /// Writes as much of `message` as the reader accepts at once, and leaves the rest to the
    /// thread. Drops the message if the backlog is full.
    fn enqueue(&self, mut message: &[u8]) -> io::Result<()> {
        let mut backlog = lock(&self.backlog);
        if backlog.bytes == 0 && backlog.error.is_none() {
            message = &message[write_nonblocking(self.fd, message)..];
            if message.is_empty() {
                return Ok(());
            }
        }
        if backlog.bytes >= MAX_BACKLOG {
            backlog.dropped += 1;
            return Ok(());
        }
        backlog.bytes += message.len();
        backlog.messages.push_back(message.to_vec());
        self.changed.notify_all();
        // Wait only if this is the sole message. Otherwise the reader is already behind.
        if backlog.bytes == message.len() {
            backlog = self.wait_until_written(backlog, self.timeout);
        }
        backlog.error.take().map_or(Ok(()), Err)
    }

    fn wait_until_written<'a>(
        &self,
        backlog: MutexGuard<'a, Backlog>,
        timeout: Duration,
    ) -> MutexGuard<'a, Backlog> {
        let (backlog, _) = self
            .changed
            .wait_timeout_while(backlog, timeout, |backlog| backlog.bytes > 0)
            .unwrap_or_else(PoisonError::into_inner);
        backlog
    }

    /// Writes the backlog for as long as the process runs.
    fn run(&self) {
        loop {
            let mut backlog = self
                .changed
                .wait_while(lock(&self.backlog), |backlog| backlog.messages.is_empty())
                .unwrap_or_else(PoisonError::into_inner);
            let message = backlog.messages.pop_front().unwrap_or_default();
            let has_space_for_warning = backlog.bytes < MAX_BACKLOG / 2;
            let dropped = if has_space_for_warning { take(&mut backlog.dropped) } else { 0 };
            drop(backlog);

            if dropped > 0 {
                tracing::warn!(messages = dropped, "dropped output that was not read in time");
            }
            let written = Unbuffered(self.fd).write_all(&message);
            let mut backlog = lock(&self.backlog);
            backlog.bytes -= message.len();
            backlog.error = written.err();
            self.changed.notify_all();
        }
    }
}

/// A descriptor that is written directly. This bypasses the lock of `std::io::stdout` or `stderr`,
/// which a blocked thread would hold for ever.
struct Unbuffered(BorrowedFd<'static>);

impl Write for Unbuffered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = rustix::io::write(self.0, bytes);
        // Another process has set `O_NONBLOCK`. `write_all` repeats an interrupted write.
        if written == Err(Errno::AGAIN) {
            poll(&mut [PollFd::new(&self.0, PollFlags::OUT)], None)?;
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(written?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::fd::AsFd;

    use super::*;

    #[test]
    fn unread_messages_are_bounded_and_arrive_whole_and_in_order() {
        let (reader, writer) = io::pipe().unwrap();
        let writer: &io::PipeWriter = Box::leak(Box::new(writer));
        let stream: &Stream = Box::leak(Box::new(Stream::new(writer.as_fd(), Duration::ZERO)));
        for number in 0..3_000 {
            stream.enqueue(format!("{number:01023}\n").as_bytes()).unwrap();
        }
        assert_eq!(lock(&stream.backlog).bytes, MAX_BACKLOG);
        // The pipe holds some too.
        let kept = 3_000 - lock(&stream.backlog).dropped as usize;
        std::thread::spawn(|| stream.run());
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        let numbers = lines.by_ref().map(|line| line.parse::<usize>().unwrap());
        itertools::assert_equal(numbers.take(kept), 0..kept);
        stream.enqueue(b"next\n").unwrap();
        assert_eq!(lines.next().unwrap(), "next");
    }

    #[test]
    fn message_larger_than_the_pipe_is_not_interleaved() {
        let (reader, writer) = io::pipe().unwrap();
        let writer: &io::PipeWriter = Box::leak(Box::new(writer));
        let stream: &Stream = Box::leak(Box::new(Stream::new(writer.as_fd(), Duration::ZERO)));
        let long: String = (0..50_000).map(|number| format!("{number} ")).collect();
        stream.enqueue(format!("{long}\n").as_bytes()).unwrap();
        stream.enqueue(b"next\n").unwrap();
        std::thread::spawn(|| stream.run());
        let lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.take(2).eq([long, "next".to_owned()]));
    }

    #[test]
    fn full_non_blocking_pipe_loses_nothing() {
        let (mut reader, writer) = io::pipe().unwrap();
        rustix::io::ioctl_fionbio(&writer, true).unwrap();
        let writer: &io::PipeWriter = Box::leak(Box::new(writer));
        let message = vec![7; 16 << 20];
        let mut received = vec![0; message.len()];
        let reading = std::thread::spawn(move || {
            io::Read::read_exact(&mut reader, &mut received).map(|()| received)
        });
        Unbuffered(writer.as_fd()).write_all(&message).unwrap();
        assert!(reading.join().unwrap().unwrap() == message);
    }
}
