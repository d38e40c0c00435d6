//! Socket I/O for one Stratum connection: feeds lines to its session and writes the responses.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::{TokenBucket, log};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use super::context::ServerContext;
use super::jobs::Work;
use super::limits::{LINE_BURST, LINES_PER_SECOND, MAX_LINE, TICK, WRITE_TIMEOUT};
use super::session::{FoundBlock, Session, SessionOutput};
use super::slot::Slot;
use super::stats::Stats;

/// Reads newline-terminated lines of bounded length from a stream.
pub(super) struct Lines<R> {
    stream: BufReader<R>,
    line: Vec<u8>,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    pub(super) fn new(stream: R) -> Self {
        Self { stream: BufReader::with_capacity(MAX_LINE, stream), line: Vec::new() }
    }

    /// Returns the next line without its newline, or `None` at EOF. An unterminated last line is
    /// discarded. Cancel-safe.
    ///
    /// # Errors
    /// Returns stream errors, and [`io::ErrorKind::InvalidData`] if a line is too long.
    pub(super) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let buffer = self.stream.fill_buf().await?;
            if buffer.is_empty() {
                return Ok(None);
            }
            let newline = buffer.iter().position(|byte| *byte == b'\n');
            let piece = &buffer[..newline.unwrap_or(buffer.len())];
            if self.line.len() + piece.len() > MAX_LINE {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.line.extend_from_slice(piece);
            let consumed = piece.len() + usize::from(newline.is_some());
            self.stream.consume(consumed);
            if newline.is_some() {
                return Ok(Some(std::mem::take(&mut self.line)));
            }
        }
    }
}

/// A session that is counted in the statistics until it is dropped, including by a panic.
struct CountedSession {
    stats: Arc<Stats>,
    session: Session,
}

impl CountedSession {
    fn new(stats: Arc<Stats>, session: Session) -> Self {
        stats.connected();
        Self { stats, session }
    }
}

impl Drop for CountedSession {
    fn drop(&mut self) {
        self.stats.disconnected(self.session.names());
    }
}

/// Serves one connection until it closes. Passes each block that the miner finds to `submit`.
pub(super) async fn run<F: Future<Output = ()>>(
    stream: TcpStream,
    from: IpAddr,
    context: Arc<ServerContext>,
    mut work: watch::Receiver<Option<Arc<Work>>>,
    slot: Arc<Slot>,
    submit: impl Fn(FoundBlock) -> F,
) {
    // Failing to set `TCP_NODELAY` only delays responses.
    let _ = stream.set_nodelay(true);
    let latest = work.borrow_and_update().clone();
    let mut counted = CountedSession::new(Arc::clone(&context.stats), context.session(latest));
    let reason = tokio::select! {
        () = slot.close.cancelled() => "evicted, or the node is shutting down",
        reason = event_loop(stream, from, &context, &mut counted.session, &mut work, &slot, submit) => reason,
    };
    log::debug!(reason, "Stratum connection closed");
}

/// Runs the connection's event loop and returns the reason for closing.
async fn event_loop<F: Future<Output = ()>>(
    stream: TcpStream,
    from: IpAddr,
    context: &ServerContext,
    session: &mut Session,
    work: &mut watch::Receiver<Option<Arc<Work>>>,
    slot: &Slot,
    submit: impl Fn(FoundBlock) -> F,
) -> &'static str {
    let (reader, mut writer) = stream.into_split();
    let mut lines = Lines::new(reader);
    let mut throttle =
        TokenBucket::new(LINE_BURST, Duration::from_secs(LINE_BURST / LINES_PER_SECOND));
    let mut next_line_at = Instant::now();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let output = tokio::select! {
            // Handle new work before input: a share for the previous tip counts only if it is a
            // block.
            biased;
            changed = work.changed() => {
                let latest = work.borrow_and_update().clone();
                match changed {
                    Err(_) => return "the node is shutting down",
                    Ok(()) => session.on_work(latest, context.now()),
                }
            }
            _ = ticks.tick() => session.on_tick(context.now()),
            line = line_after(next_line_at, &mut lines) => match line {
                Ok(Some(line)) => {
                    let now = context.now();
                    let output = session.on_line(&line, now);
                    if !output.is_exempt_from_throttle() {
                        next_line_at = Instant::now() + throttle.reserve(now.uptime);
                    }
                    output
                }
                Ok(None) => return "the miner disconnected",
                Err(error) if error.kind() == io::ErrorKind::InvalidData => SessionOutput {
                    close: Some("line too long"),
                    ..SessionOutput::default()
                },
                Err(_) => return "I/O error",
            },
        };

        if output.took_share() {
            slot.record_share(context.now().uptime);
        }
        let SessionOutput { block, event, lines: responses, close, login_error } = output;
        if let Some(reason) = login_error.as_deref().or(close) {
            context.log_rejection(from, reason);
        }
        if let Some((name, event)) = event {
            context.stats.record(&name, event, context.now());
        }
        if let Some(block) = block {
            submit(block).await;
        }
        if let Err(reason) = write_lines(&mut writer, &responses).await {
            return reason;
        }
        if let Some(reason) = close {
            return reason;
        }
    }
}

/// Sends `lines` to the miner. On failure, returns the reason for closing the connection.
async fn write_lines(writer: &mut OwnedWriteHalf, lines: &[String]) -> Result<(), &'static str> {
    if lines.is_empty() {
        return Ok(());
    }
    let text = lines.join("\n") + "\n";
    match timeout(WRITE_TIMEOUT, writer.write_all(text.as_bytes())).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err("I/O error"),
        Err(_) => Err("write timeout"),
    }
}

/// Waits until `time`, then reads the next line.
async fn line_after<R: AsyncRead + Unpin>(
    time: Instant,
    lines: &mut Lines<R>,
) -> io::Result<Option<Vec<u8>>> {
    sleep_until(time).await;
    lines.next().await
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use quarry_core::consensus::ChainSpec;
    use quarry_core::primitives::PubkeyHash;

    use super::super::payout::Payouts;
    use super::super::session::{Event, Now};
    use super::*;

    // A panicked connection must not stay in the statistics for the node's lifetime.
    #[test]
    fn panicked_connection_is_removed_from_stats() {
        let stats = Arc::new(Stats::default());
        let now = Now { unix: 0, uptime: Duration::ZERO };
        let payouts = Payouts { address_version: 0, node: Some(PubkeyHash::ZERO) };
        let counts = || {
            let info = stats.info(SocketAddr::from(([127, 0, 0, 1], 0)), Duration::ZERO);
            (info.connections, info.active_workers)
        };
        let held = Arc::clone(&stats);
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let spec = Arc::new(ChainSpec::regtest());
            let session = Session::new(spec, payouts, [0; 4], None, now);
            let mut counted = CountedSession::new(held, session);
            let line = br#"{"id":1,"method":"mining.authorize","params":["rig","x"]}"#;
            let (name, joined) =
                counted.session.on_line(line, now).event.expect("the worker is authorized");
            assert!(matches!(joined, Event::Joined { .. }));
            counted.stats.record(&name, joined, now);
            assert_eq!(counts(), (1, 1));
            panic!("simulated bug");
        }));
        assert!(ended.is_err());
        assert_eq!(counts(), (0, 0));
    }

    async fn read(input: &[u8]) -> Vec<Option<Vec<u8>>> {
        let mut lines = Lines::new(input);
        let mut found = Vec::new();
        loop {
            let next = lines.next().await.ok();
            let ended = !matches!(next, Some(Some(_)));
            found.push(next.flatten());
            if ended {
                return found;
            }
        }
    }

    #[tokio::test]
    async fn lines_are_split_at_newlines_and_bounded() {
        let some = |text: &str| Some(text.as_bytes().to_vec());
        assert_eq!(read(b"one\ntwo\r\n\nhalf").await, [some("one"), some("two\r"), some(""), None]);
        let longest = "x".repeat(MAX_LINE);
        assert_eq!(read(format!("{longest}\n").as_bytes()).await, [some(&longest), None]);
        let too_long = vec![b'x'; MAX_LINE + 1];
        let mut lines = Lines::new(&too_long[..]);
        let error = lines.next().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
