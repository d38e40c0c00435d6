//! When a request counts as stalled, and how long sync waits before it tries again.

use std::time::Duration;

use crate::limits::STALL_TIMEOUT;

/// Each stall doubles the timeout, up to 2 s × 2^5 = 64 s.
const MAX_STALL_DOUBLINGS: u32 = 5;
/// Base delay before requesting a block again that no peer had. It is short because a peer that
/// relays an announcement has the block moments later.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Each retry doubles the delay, up to 50 ms × 2^6 = 3.2 s.
const MAX_RETRY_DOUBLINGS: u32 = 6;
/// A peer that delivers no requested block for this long, which exceeds the request timeout, is
/// withholding its chain. That chain is then not chosen as the sync target.
pub(super) const WITHHOLD_TIMEOUT: Duration = Duration::from_secs(40);

/// A response that is arriving in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// When the request counts as stalled, unless more of the response arrives.
    pub(crate) until: Duration,
    /// Whether a payload has begun to arrive. Otherwise the request is only within its round trip.
    pub(crate) is_receiving: bool,
}

/// The time at which a request is overdue. A stalled request stays open, and a late response is
/// accepted, but other peers are tried too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Deadline {
    /// The request stalls at this time.
    At(Duration),
    Stalled,
}

impl Deadline {
    /// Postpones the deadline to `until`, unless it is later already or the request has stalled.
    pub(super) fn extend_to(&mut self, until: Duration) {
        if let Self::At(at) = self {
            *at = until.max(*at);
        }
    }

    /// Marks an overdue request as stalled. Returns whether it has stalled just now.
    pub(super) fn expire(&mut self, now: Duration) -> bool {
        let is_overdue = matches!(*self, Self::At(at) if now >= at);
        if is_overdue {
            *self = Self::Stalled;
        }
        is_overdue
    }
}

/// The timeout for a peer after this many consecutive `stalls`.
pub(super) fn stall_timeout(stalls: u32) -> Duration {
    STALL_TIMEOUT * (1 << stalls.min(MAX_STALL_DOUBLINGS))
}

/// The delay before a block is requested again, after this many earlier `retries`.
pub(super) fn retry_delay(retries: u32) -> Duration {
    RETRY_DELAY * (1 << retries.min(MAX_RETRY_DOUBLINGS))
}
