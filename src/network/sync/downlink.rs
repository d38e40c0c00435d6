//! Estimates the load on this node's own link, which all downloads share.
//!
//! A response that is slow because others fill our link says nothing about its peer, and requesting
//! a second copy would only add to the load. Sync therefore sends no more requests than the link
//! can carry, and extends their deadlines while the link is busy.

use std::time::Duration;

use crate::limits::{MinRate, STALL_TIMEOUT};

/// Block requests that are always allowed: one in transit, and one being served.
const MIN_REQUESTS: usize = 2;
/// One more concurrent request is allowed for each multiple of this download rate, in bytes per
/// second. With a lower value, responses would be so slow that they nearly stall. With a higher
/// one, peers with slow uploads would not be used in parallel.
const REQUEST_RATE: f64 = 32_000.0;
/// The time over which the rate is averaged.
const RATE_TIME: Duration = Duration::from_secs(2);
/// The time over which the peak rate is forgotten.
const PEAK_TIME: Duration = Duration::from_secs(60);
/// The rate at which responses keep the link busy.
const BUSY_RATE: MinRate = MinRate { kbit_per_second: 32 };
/// The bytes that may pass while TCP recovers from a loss: twice a router's usual queue.
const RECOVERY_BYTES: f64 = 256_000.0;
/// The longest time that is allowed for [`RECOVERY_BYTES`].
const MAX_RECOVERY_SECONDS: f64 = 10.0;
/// The link has spare capacity when its peak rate exceeds its current rate by this factor.
const SPARE_CAPACITY_FACTOR: f64 = 4.0;

/// The progress of trusted peers' responses to sync requests.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Arrivals {
    /// The responses that have begun to arrive, and are not complete.
    pub(crate) responses: u32,
    /// The bytes of those responses that have arrived since the last sample.
    pub(crate) new_bytes: usize,
}

/// The bytes that the node had received in total at some time.
#[derive(Debug, Clone, Copy)]
struct Sample {
    time: Duration,
    received: u64,
}

/// An estimate of our download rate, and of whether responses currently fill the link.
#[derive(Debug, Default)]
pub(super) struct Downlink {
    last_sample: Option<Sample>,
    /// Moving average of the received bytes per second.
    rate: f64,
    /// The highest recent `rate`.
    peak: f64,
    /// Until when the link counts as busy. Each received byte of a response postpones this.
    busy_until: Duration,
}

impl Downlink {
    /// Updates the estimate with the bytes that the node has `received` in total.
    pub(super) fn sample(&mut self, now: Duration, received: u64, arrivals: Arrivals) {
        let current = Sample { time: now, received };
        let previous = self.last_sample.replace(current).unwrap_or(current);
        let elapsed = now.saturating_sub(previous.time);
        let new_bytes = received.saturating_sub(previous.received) as f64;

        let decay = |time_constant| (-elapsed.div_duration_f64(time_constant)).exp();
        self.rate = self.rate * decay(RATE_TIME) + new_bytes / RATE_TIME.as_secs_f64();
        self.peak = self.rate.max(self.peak * decay(PEAK_TIME));

        let earned_time = BUSY_RATE.earned_by(arrivals.new_bytes);
        let recovery_seconds = (RECOVERY_BYTES / self.peak).min(MAX_RECOVERY_SECONDS);
        // Limit how far ahead the link counts as busy to the longest gap that we expect between
        // bytes. Responses take turns frame by frame, so that gap grows with their number.
        let longest_pause =
            2 * STALL_TIMEOUT * arrivals.responses + Duration::from_secs_f64(recovery_seconds);
        self.busy_until = (self.busy_until.max(now) + earned_time).min(now + longest_pause);
    }

    /// The block requests that may be in flight. There is no limit without samples.
    pub(super) fn max_requests(&self) -> usize {
        if self.last_sample.is_none() {
            return usize::MAX;
        }
        MIN_REQUESTS + (self.rate / REQUEST_RATE) as usize
    }

    /// Whether responses are arriving.
    pub(super) fn is_busy(&self, now: Duration) -> bool {
        now < self.busy_until
    }

    /// Whether the link has lately carried far more than it does now.
    pub(super) fn has_spare_capacity(&self) -> bool {
        self.rate < self.peak / SPARE_CAPACITY_FACTOR
    }
}
