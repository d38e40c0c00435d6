//! The system clock. Validation code takes the time as an argument instead of reading it.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the current Unix time in seconds, or 0 if the system clock is before 1970.
#[must_use]
pub fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
