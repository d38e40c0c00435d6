//! Conversions between `Duration` and the integer milliseconds of public APIs.

use std::time::Duration;

/// The whole milliseconds in `duration`, saturating at `u64::MAX`.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
