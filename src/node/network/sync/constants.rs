//! Timeouts, backoff schedules and the relay depth of chain sync.

use std::time::Duration;

use crate::network::limits::STALL_TIMEOUT;

/// Each stall doubles the timeout, up to 2 s × 2^5 = 64 s.
const MAX_DOUBLINGS: u32 = 5;
/// Base delay before requesting a block again that no peer had. It is short because a peer that
/// relays an announcement has the block moments later.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A peer that delivers no requested block for this long, which exceeds the request timeout, is
/// withholding its chain. That chain is then not chosen as the sync target.
pub(super) const WITHHOLD_TIMEOUT: Duration = Duration::from_secs(40);

/// [`STALL_TIMEOUT`] doubled `times` times, up to the limit.
pub(super) fn stall_timeout(times: u32) -> Duration {
    STALL_TIMEOUT * (1 << times.min(MAX_DOUBLINGS))
}

/// [`RETRY_DELAY`] doubled `times` times, up to 3.2 s.
pub(super) fn retry_after(times: u32) -> Duration {
    RETRY_DELAY * (1 << times.min(6))
}
