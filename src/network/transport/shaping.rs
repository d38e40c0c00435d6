//! Link shaping: delays what this node sends to a peer, by latency, jitter and bandwidth.
//!
//! The delay is added between Noise and Yamux. The peer ID is known there, and all streams share
//! one ordered queue, as on a real link. The TCP and Noise handshakes are not delayed, and
//! neither slow start nor loss is modelled.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use libp2p::PeerId;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use crate::controls::{ControlError, LinkRule, Shape, check_length};

/// Maximum queued bytes per connection. This allows 40 MB/s at a latency of 200 ms.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// Bytes charged per queued chunk, so that tiny writes are bounded too.
const CHUNK_OVERHEAD: usize = 64;
/// Maximum chunk size, which is also the size of a full Yamux frame.
const MAX_CHUNK_BYTES: usize = 16 << 10;
/// With limited bandwidth, a chunk holds at most what the link sends in 1/50 s.
const CHUNKS_PER_SECOND: u64 = 50;
/// How much sending time may be queued beyond the link's delay. More would only hold up urgent
/// messages; less would let the link fall idle between wakeups.
const MAX_BACKLOG: Duration = Duration::from_millis(50);
/// Writes within this time share one jitter sample. A message takes several writes, and would
/// otherwise be delayed by the largest of several samples.
const JITTER_PERIOD: Duration = Duration::from_millis(1);

const BITS_PER_BYTE: u64 = 8;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The current link rules, and the seed from which the links draw their jitter.
#[derive(Debug, Default)]
struct Rules {
    list: Vec<LinkRule>,
    seed: u64,
}

impl Rules {
    /// The shape of the last rule for `peer`, or else of the last rule for all peers.
    fn shape_of(&self, peer: PeerId) -> Shape {
        let for_peer = self.list.iter().rfind(|rule| rule.peer == Some(peer));
        let rule = for_peer.or_else(|| self.list.iter().rfind(|rule| rule.peer.is_none()));
        rule.map(LinkRule::shape).unwrap_or_default()
    }
}

/// A node's link rules, shared between clones and with every connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shaper {
    rules: watch::Sender<Rules>,
    with_quic: bool,
}

impl Shaper {
    /// Starts without rules. A node with QUIC accepts none, since QUIC bypasses the shaper.
    pub(crate) fn new(with_quic: bool) -> Self {
        Self { rules: watch::Sender::default(), with_quic }
    }

    /// Replaces all rules. Data that is already queued keeps its delay. `seed` seeds the jitter,
    /// and is random if `None`. It does not make delays repeatable: a sample also depends on the
    /// peer ID and on the number of earlier writes.
    pub(crate) fn set(&self, list: Vec<LinkRule>, seed: Option<u64>) -> Result<(), ControlError> {
        check_length(&list)?;
        if self.with_quic && !list.is_empty() {
            return Err(ControlError::Quic);
        }
        let seed = seed.unwrap_or_else(|| getrandom::u64().unwrap_or_default());
        self.rules.send_replace(Rules { list, seed });
        Ok(())
    }

    pub(crate) fn rules(&self) -> Vec<LinkRule> {
        self.rules.borrow().list.clone()
    }

    /// Creates the link for a new connection to `peer`.
    pub(super) fn link(&self, peer: PeerId) -> Link {
        let mut rules = self.rules.subscribe();
        rules.mark_changed();
        let now = Instant::now();
        Link {
            peer,
            rules,
            shape: Shape::default(),
            seed: 0,
            samples: 0,
            delay: Duration::ZERO,
            delay_until: now,
            busy_until: now,
        }
    }
}

/// Computes when the data sent on one connection arrives.
#[derive(Debug, Clone)]
pub(super) struct Link {
    peer: PeerId,
    rules: watch::Receiver<Rules>,
    shape: Shape,
    seed: u64,
    /// Jitter samples drawn from `seed`.
    samples: u64,
    /// Latency with jitter, for writes before `delay_until`.
    delay: Duration,
    delay_until: Instant,
    /// When the bandwidth limit will have let all queued data through.
    busy_until: Instant,
}

impl Link {
    /// Applies changed rules, and returns whether the link is shaped.
    fn refresh(&mut self) -> bool {
        if self.rules.has_changed().unwrap_or(false) {
            let rules = self.rules.borrow_and_update();
            self.shape = rules.shape_of(self.peer);
            self.seed = rules.seed;
            self.samples = 0;
            self.delay_until = self.delay_until.min(Instant::now());
        }
        self.shape != Shape::default()
    }

    /// Whether the bandwidth limit has enough data to stay busy until the next chunk arrives.
    fn is_saturated(&self, now: Instant) -> bool {
        self.busy_until > now + self.shape.latency + self.shape.jitter + MAX_BACKLOG
    }

    /// The most bytes that one queued chunk may hold at this link's bandwidth.
    fn max_chunk(&self) -> usize {
        let bytes_per_second = self.shape.bandwidth.unwrap_or(u64::MAX) / BITS_PER_BYTE;
        let bytes = usize::try_from(bytes_per_second / CHUNKS_PER_SECOND).unwrap_or(usize::MAX);
        bytes.clamp(1, MAX_CHUNK_BYTES)
    }

    /// Returns the arrival time of `bytes` written at `now`.
    fn schedule(&mut self, now: Instant, bytes: usize) -> Instant {
        let sending_time = self.shape.bandwidth.map_or(Duration::ZERO, |bits_per_second| {
            let bits = bytes as u64 * BITS_PER_BYTE;
            Duration::from_nanos(bits * NANOS_PER_SECOND / bits_per_second)
        });
        self.busy_until = self.busy_until.max(now) + sending_time;
        if now >= self.delay_until {
            self.delay = self.sample_delay();
            self.delay_until = now + JITTER_PERIOD;
        }
        self.busy_until + self.delay
    }

    /// Draws a delay uniformly from the latency plus or minus the jitter.
    fn sample_delay(&mut self) -> Duration {
        self.samples += 1;
        let mut hasher = DefaultHasher::new();
        (self.seed, self.peer, self.samples).hash(&mut hasher);
        let fraction = hasher.finish() as f64 / u64::MAX as f64;
        let Shape { latency, jitter, .. } = self.shape;
        (latency + jitter.mul_f64(2.0 * fraction)).saturating_sub(jitter)
    }
}

/// Written data that waits until it is `due`.
struct Chunk {
    due: Instant,
    bytes: Vec<u8>,
    /// How many of `bytes` have been passed on.
    written: usize,
}

/// A connection whose writes are delayed by a [`Link`]. Queued data advances only in `poll_write`
/// and `poll_flush`; Yamux calls the latter on every wakeup.
pub(crate) struct Shaped<C> {
    inner: C,
    link: Link,
    queue: VecDeque<Chunk>,
    /// Size of the queue, including [`CHUNK_OVERHEAD`].
    queued_bytes: usize,
    /// Wakes the task when the first chunk of the queue is due.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<C> Shaped<C> {
    pub(super) const fn new(inner: C, link: Link) -> Self {
        Self { inner, link, queue: VecDeque::new(), queued_bytes: 0, timer: None }
    }
}

impl<C: AsyncWrite + Unpin> Shaped<C> {
    /// Passes on the chunks that are due. Ready when the queue is empty.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(chunk) = self.queue.front_mut() {
            if chunk.due > Instant::now() {
                ready!(Pin::new(&mut self.inner).poll_flush(context))?;
                let timer = match &mut self.timer {
                    Some(timer) if timer.deadline() == chunk.due => timer,
                    slot => slot.insert(Box::pin(tokio::time::sleep_until(chunk.due))),
                };
                ready!(timer.as_mut().poll(context));
            }
            let rest = &chunk.bytes[chunk.written..];
            match ready!(Pin::new(&mut self.inner).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => chunk.written += count,
            }
            if chunk.written == chunk.bytes.len() {
                self.queued_bytes -= chunk.bytes.len() + CHUNK_OVERHEAD;
                self.queue.pop_front();
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Shaped<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Shaped<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let is_shaped = self.link.refresh();
        let is_empty = self.poll_drain(context)?.is_ready();
        if is_empty && !is_shaped {
            return Pin::new(&mut self.inner).poll_write(context, bytes);
        }

        let now = Instant::now();
        if !is_empty && (self.queued_bytes >= MAX_QUEUED_BYTES || self.link.is_saturated(now)) {
            // `poll_drain` has registered the waker.
            return Poll::Pending;
        }
        let count = bytes.len().min(self.link.max_chunk());
        if count > 0 {
            let chunk = Chunk {
                due: self.link.schedule(now, count),
                bytes: bytes[..count].to_vec(),
                written: 0,
            };
            self.queue.push_back(chunk);
            self.queued_bytes += count + CHUNK_OVERHEAD;
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.inner).poll_flush(context)
    }

    /// Discards the queue, as cutting a real link loses the data in transit.
    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.queue.clear();
        self.queued_bytes = 0;
        Pin::new(&mut self.inner).poll_close(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncWriteExt, FutureExt};

    use super::*;
    use crate::testing::ms;

    fn shaper(rules: &[&str]) -> Shaper {
        let shaper = Shaper::new(false);
        let rules = rules.iter().map(|rule| rule.parse().unwrap());
        shaper.set(rules.collect(), Some(7)).unwrap();
        shaper
    }

    fn link(shaper: &Shaper, peer: PeerId) -> Link {
        let mut link = shaper.link(peer);
        link.refresh();
        link
    }

    #[test]
    fn rule_for_a_peer_overrides_the_rule_for_all() {
        let (near, far) = (PeerId::random(), PeerId::random());
        let shaper = shaper(&[&format!("{near},latency=5ms"), "*,latency=200ms"]);
        assert_eq!(link(&shaper, near).shape.latency, ms(5));
        assert_eq!(link(&shaper, far).shape.latency, ms(200));
    }

    #[test]
    fn arrival_time_is_sending_time_plus_latency() {
        let shaper = shaper(&["*,latency=200ms,bandwidth=1mbit"]);
        let mut link = link(&shaper, PeerId::random());
        let now = Instant::now();
        assert_eq!(link.schedule(now, 1_250) - now, ms(210));
        assert_eq!(link.schedule(now, 2_500) - now, ms(230));
        assert!(!link.is_saturated(now));
        assert_eq!(link.schedule(now, 50_000) - now, ms(630));
        assert!(link.is_saturated(now) && !link.is_saturated(now + ms(180)));
        let later = now + ms(10_000);
        assert_eq!(link.schedule(later, 125) - later, ms(201), "idle time earns no credit");
    }

    #[test]
    fn jitter_is_centered_on_the_latency_and_repeats_for_one_seed_and_peer() {
        let peer = PeerId::random();
        let delays = || {
            let mut link = link(&shaper(&["*,latency=100ms,jitter=20ms"]), peer);
            (0..10_000).map(|_| link.sample_delay()).collect::<Vec<_>>()
        };
        let all = delays();
        assert_eq!(all, delays());
        let (least, most) = (all.iter().min().unwrap(), all.iter().max().unwrap());
        assert!((ms(80)..ms(81)).contains(least) && (ms(119)..=ms(120)).contains(most));
        let mean = all.iter().sum::<Duration>() / 10_000;
        assert!((ms(99)..ms(101)).contains(&mean), "{mean:?}");
    }

    #[tokio::test]
    async fn data_stays_in_order_when_the_rules_change() {
        let shaper = shaper(&["*,latency=30ms,jitter=30ms"]);
        let mut shaped = Shaped::new(Vec::new(), shaper.link(PeerId::random()));
        let data: Vec<u8> = (0..=250).cycle().take(100_000).collect();
        shaped.write_all(&data[..60_000]).await.unwrap();
        shaper.set(Vec::new(), None).unwrap();
        shaped.write_all(&data[60_000..]).await.unwrap();
        shaped.flush().await.unwrap();
        assert_eq!(shaped.inner, data);
        shaped.write_all(&[1]).await.unwrap();
        assert_eq!(shaped.inner.len(), data.len() + 1, "an unshaped link queues nothing");
    }

    #[tokio::test]
    async fn queue_is_bounded_and_discarded_on_close() {
        let shaper = shaper(&["*,latency=2s"]);
        let mut shaped = Shaped::new(futures::io::sink(), shaper.link(PeerId::random()));
        let data = vec![0; 4 * MAX_QUEUED_BYTES];
        assert!(shaped.write_all(&data).now_or_never().is_none());
        let bound = MAX_QUEUED_BYTES + MAX_CHUNK_BYTES + CHUNK_OVERHEAD;
        assert!((MAX_QUEUED_BYTES..bound).contains(&shaped.queued_bytes));
        assert!(shaped.close().now_or_never().is_some());
    }

    #[test]
    fn rules_are_rejected_with_quic() {
        let shaper = Shaper::new(true);
        let rule = "*,latency=1ms".parse().unwrap();
        assert_eq!(shaper.set(vec![rule], None), Err(ControlError::Quic));
        assert_eq!(shaper.set(Vec::new(), None), Ok(()));
    }
}
