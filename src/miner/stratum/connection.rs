//! Socket I/O for one Stratum connection: feeds lines to its session and writes the responses.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use super::jobs::Work;
use super::limits::{MAX_LINE, TICK, WRITE_PATIENCE};
use super::seat::Seat;
use super::session::{Reaction, Session};
use super::shared::Shared;
use super::throttle::Throttle;
use super::workers::Workers;

/// Reads newline-terminated lines of bounded length from a stream.
pub(super) struct Lines<R> {
    stream: BufReader<R>,
    line: Vec<u8>,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    pub(super) fn new(stream: R) -> Self {
        Self {
            stream: BufReader::with_capacity(MAX_LINE, stream),
            line: Vec::new(),
        }
    }

    /// Returns the next line without its newline, or `None` at EOF. An unterminated last line is
    /// discarded. Cancel-safe.
    ///
    /// # Errors
    /// Returns stream errors, and [`io::ErrorKind::InvalidData`] if a line is too long.
    pub(super) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let read = self.stream.fill_buf().await?;
            if read.is_empty() {
                return Ok(None);
            }
            let end = read.iter().position(|byte| *byte == b'\n');
            let piece = &read[..end.unwrap_or(read.len())];
            if self.line.len() + piece.len() > MAX_LINE {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.line.extend_from_slice(piece);
            let used = piece.len() + usize::from(end.is_some());
            self.stream.consume(used);
            if end.is_some() {
                return Ok(Some(std::mem::take(&mut self.line)));
            }
        }
    }
}

/// Serves one connection until it closes.
pub(super) async fn run(
    stream: TcpStream,
    shared: Arc<Shared>,
    mut work: watch::Receiver<Option<Arc<Work>>>,
    seat: Arc<Seat>,
) {
    // Failing to set `TCP_NODELAY` only delays responses.
    let _ = stream.set_nodelay(true);
    let latest = work.borrow_and_update().clone();
    let mut counted = Counted::new(Arc::clone(&shared.workers), shared.session(latest));
    let reason = tokio::select! {
        () = seat.close.cancelled() => "evicted, or the node is shutting down",
        reason = talk(stream, &shared, &mut counted.session, &mut work, &seat) => reason,
    };
    tracing::debug!(reason, "Stratum connection closed");
}

/// A session that is counted in the statistics until it is dropped, including by a panic.
struct Counted {
    workers: Arc<Workers>,
    session: Session,
}

impl Counted {
    fn new(workers: Arc<Workers>, session: Session) -> Self {
        workers.connected();
        Self { workers, session }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.workers.disconnected(self.session.names());
    }
}

/// Runs the connection's event loop and returns the reason for closing.
async fn talk(
    stream: TcpStream,
    shared: &Shared,
    session: &mut Session,
    work: &mut watch::Receiver<Option<Arc<Work>>>,
    seat: &Seat,
) -> &'static str {
    let (reader, mut writer) = stream.into_split();
    let mut lines = Lines::new(reader);
    let mut throttle = Throttle::new(shared.now().uptime);
    let mut next_line = Instant::now();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let reaction = tokio::select! {
            // Handle new work before input: a share for the previous tip counts only if it is a
            // block.
            biased;
            changed = work.changed() => {
                let latest = work.borrow_and_update().clone();
                match changed {
                    Err(_) => return "the node is shutting down",
                    Ok(()) => session.on_work(latest, shared.now()),
                }
            }
            _ = ticks.tick() => session.on_tick(shared.now()),
            line = line_after(next_line, &mut lines) => match line {
                Ok(Some(line)) => {
                    let now = shared.now();
                    let reaction = session.on_line(&line, now);
                    if !reaction.was_worked_for() {
                        next_line = Instant::now() + throttle.take(now.uptime);
                    }
                    reaction
                }
                Ok(None) => return "the miner disconnected",
                Err(error) if error.kind() == io::ErrorKind::InvalidData => return "line too long",
                Err(_) => return "I/O error",
            },
        };
        if reaction.took_share() {
            seat.brought_share(shared.now().uptime);
        }
        let Reaction {
            block,
            event,
            lines: answers,
            close,
        } = reaction;
        if let Some((name, event)) = event {
            shared.workers.note(&name, event, shared.now());
        }
        if let Some(found) = block {
            shared.submit(found).await;
        }
        if !answers.is_empty() {
            let text = answers.join("\n") + "\n";
            match timeout(WRITE_PATIENCE, writer.write_all(text.as_bytes())).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return "I/O error",
                Err(_) => return "write timeout",
            }
        }
        if let Some(reason) = close {
            return reason;
        }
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
    use super::super::payout::Payouts;
    use super::super::session::{Event, Now};
    use super::*;
    use crate::consensus::ChainSpec;
    use crate::primitives::PubkeyHash;
    use std::net::SocketAddr;
    use std::time::Duration;

    // A panicked connection must not stay in the statistics for the node's lifetime.
    #[test]
    fn a_connection_that_ends_by_a_panic_is_counted_no_longer() {
        let workers = Arc::new(Workers::default());
        let now = Now {
            unix: 0,
            uptime: Duration::ZERO,
        };
        let payouts = Payouts {
            address_version: 0,
            node: Some(PubkeyHash::ZERO),
        };
        let counts = || {
            let info = workers.info(SocketAddr::from(([127, 0, 0, 1], 0)), Duration::ZERO);
            (info.connections, info.active_workers)
        };
        let held = Arc::clone(&workers);
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let spec = Arc::new(ChainSpec::regtest());
            let session = Session::new(spec, payouts, [0; 4], None, now);
            let mut counted = Counted::new(held, session);
            let line = br#"{"id":1,"method":"mining.authorize","params":["rig","x"]}"#;
            let (name, joined) = counted
                .session
                .on_line(line, now)
                .event
                .expect("the worker is authorized");
            assert!(matches!(joined, Event::Joined { .. }));
            counted.workers.note(&name, joined, now);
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
    async fn lines_are_cut_at_their_ends_and_bounded() {
        let some = |text: &str| Some(text.as_bytes().to_vec());
        assert_eq!(
            read(b"one\ntwo\r\n\nhalf").await,
            [some("one"), some("two\r"), some(""), None]
        );
        let longest = "x".repeat(MAX_LINE);
        assert_eq!(
            read(format!("{longest}\n").as_bytes()).await,
            [some(&longest), None]
        );
        let too_long = vec![b'x'; MAX_LINE + 1];
        let mut lines = Lines::new(&too_long[..]);
        let error = lines.next().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
