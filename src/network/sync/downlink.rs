//! Estimates the load on this node's own link, which all downloads share.
//!
//! A response that starves beside others says nothing about its peer, and a second copy would only
//! add to the load. So sync sends no more requests than the link can feed, and waits while it is busy.

use std::time::Duration;

use crate::limits::{MinRate, STALL_TIMEOUT};

/// Block requests that are always allowed: one in transit, and one being served.
const MIN_REQUESTS: usize = 2;
/// Bytes per second that allow one more request. With less, a response would come near the rate at
/// which it stalls. With more, peers with slow uploads would not be used in parallel.
const REQUEST_RATE: f64 = 32_000.0;
/// The time over which the rate is averaged, and the time over which its peak is forgotten.
const RATE_TIME: Duration = Duration::from_secs(2);
const PEAK_TIME: Duration = Duration::from_secs(60);
/// The rate at which responses keep the link busy.
const BUSY_RATE: MinRate = MinRate { kbit_per_second: 32 };
/// The bytes that may pass while TCP repairs a loss, which is twice a router's usual queue, and the
/// most seconds that are allowed for them.
const RECOVERY_BYTES: f64 = 256_000.0;
const MAX_RECOVERY_SECONDS: f64 = 10.0;

/// The responses of trusted peers to sync, since the last sample.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Arrivals {
    /// The responses that have begun to arrive, and are not complete.
    pub(crate) responses: u32,
    pub(crate) new_bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Downlink {
    /// The time of the last sample, and the bytes that the node had received by then.
    sampled: Option<(Duration, u64)>,
    /// Bytes per second.
    rate: f64,
    peak: f64,
    busy_until: Duration,
}

impl Downlink {
    pub(super) fn sample(&mut self, now: Duration, received: u64, arrivals: Arrivals) {
        let (before, old) = self.sampled.replace((now, received)).unwrap_or((now, received));
        let decay = |time| (-now.saturating_sub(before).div_duration_f64(time)).exp();
        let new = received.saturating_sub(old) as f64;
        self.rate = self.rate * decay(RATE_TIME) + new / RATE_TIME.as_secs_f64();
        self.peak = self.rate.max(self.peak * decay(PEAK_TIME));
        let earned = BUSY_RATE.earned_by(arrivals.new_bytes);
        let recovery = (RECOVERY_BYTES / self.peak).min(MAX_RECOVERY_SECONDS);
        // Bytes appear a frame at a time, so the pauses grow with the number of responses.
        let longest_pause =
            2 * STALL_TIMEOUT * arrivals.responses + Duration::from_secs_f64(recovery);
        self.busy_until = (self.busy_until.max(now) + earned).min(now + longest_pause);
    }

    /// The block requests that may be in flight. There is no limit without samples.
    pub(super) fn max_requests(&self) -> usize {
        self.sampled.map_or(usize::MAX, |_| MIN_REQUESTS + (self.rate / REQUEST_RATE) as usize)
    }

    /// Whether responses are arriving.
    pub(super) fn is_busy(&self, now: Duration) -> bool {
        now < self.busy_until
    }

    /// Whether the link has lately carried far more than it does now.
    pub(super) fn has_spare_capacity(&self) -> bool {
        self.rate < self.peak / 4.0
    }
}
