//! Decides whether a response is still arriving, from the bytes received so far.
//!
//! Each byte extends a deadline by the time that it takes at a minimum rate. A slow link therefore
//! keeps its download, while a peer that sends a few bytes now and then does not.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::limits::{MinRate, STALL_TIMEOUT};
use crate::sync::Progress;

/// The lowest rate at which a response counts as arriving. Below it, the download is also given to
/// another peer. With a lower rate, a peer could delay a block for less effort.
const SLOWEST_LINK: MinRate = MinRate { kbit_per_second: 64 };
/// How far received bytes can extend a deadline. A download that stops is noticed after this long.
const MAX_CREDIT: Duration = Duration::from_secs(4);
/// Longest round trip that is added to a deadline, since a peer can delay its pings at will. This
/// is also the longest that link shaping allows.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(4);
/// Longest time for which a download keeps other peers from being tried: 1 MB at 133 kbit/s.
const MAX_EXCLUSIVE: Duration = Duration::from_secs(60);
/// A response counts as carrying a payload once this many bytes have arrived.
const MIN_PAYLOAD: usize = 4 << 10;

/// The bytes of one response that have been received, shared between the codec and the event loop.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReceivedBytes(Arc<AtomicUsize>);

impl ReceivedBytes {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    fn total(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// Follows the response to one request.
#[derive(Debug)]
pub(crate) struct ResponseMeter {
    counter: ReceivedBytes,
    received: usize,
    requested_at: Duration,
    /// The deadline that the received bytes have earned, without the round trip.
    due: Duration,
}

impl ResponseMeter {
    pub(crate) fn new(now: Duration, counter: ReceivedBytes) -> Self {
        Self { counter, received: 0, requested_at: now, due: now + STALL_TIMEOUT }
    }

    /// The bytes that had arrived at the last [`Self::update`].
    pub(crate) const fn received(&self) -> usize {
        self.received
    }

    /// Accounts for the bytes that have arrived since the last call, and returns the new deadline,
    /// or `None` if the response is overdue. The deadline includes one `round_trip`, because flow
    /// control can pause a response for that long.
    pub(crate) fn update(&mut self, now: Duration, round_trip: Duration) -> Option<Progress> {
        let total = self.counter.total();
        let new_bytes = total - self.received;
        if new_bytes > 0 {
            // The length prefix arrives long before the first full frame does on a slow link.
            let base = if self.received == 0 { now + STALL_TIMEOUT } else { now };
            let extended = self.due.max(base) + SLOWEST_LINK.earned_by(new_bytes);
            self.due = extended.min(now + MAX_CREDIT);
        }
        self.received = total;

        let until = self.due + round_trip.min(MAX_ROUND_TRIP);
        let until = until.min(self.requested_at + MAX_EXCLUSIVE);
        (now < until).then_some(Progress { until, is_receiving: total >= MIN_PAYLOAD })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ms;

    /// The time in ms at which a response is first behind, if `arrives` gives the bytes of each tick.
    fn behind_at(round_trip: u64, arrives: impl Fn(u64) -> usize) -> Option<u64> {
        let counter = ReceivedBytes::default();
        let mut meter = ResponseMeter::new(ms(0), counter.clone());
        (0..1_000).map(|tick| tick * 100).find(|now| {
            counter.add(arrives(*now));
            meter.update(ms(*now), ms(round_trip)).is_none()
        })
    }

    #[test]
    fn silent_peer_is_behind_after_two_seconds_and_a_bounded_round_trip() {
        assert_eq!(behind_at(0, |_| 0), Some(2_000));
        assert_eq!(behind_at(4_000, |_| 0), Some(6_000));
        assert_eq!(behind_at(9_000, |_| 0), Some(6_000));
    }

    #[test]
    fn slow_link_is_in_time_for_a_minute() {
        // A Yamux frame every 1.3 s is 100 kbit/s.
        let frames = |now: u64| usize::from(now % 1_300 == 1_200) * (16 << 10);
        assert_eq!(behind_at(0, frames), Some(60_000));
    }

    /// Covers scenario P5.
    #[test]
    fn few_bytes_at_a_time_earn_nothing() {
        let trickle = |now: u64| usize::from(now.is_multiple_of(500)) * 100;
        assert_eq!(behind_at(0, trickle), Some(2_100));
    }

    /// Covers scenario P5.
    #[test]
    fn response_that_stops_is_behind_within_four_seconds() {
        let burst = |now: u64| usize::from(now == 100) * (1 << 20);
        assert_eq!(behind_at(0, burst), Some(4_100));
    }
}
