//! Logs a warning when the system clock jumps.
//!
//! Block timestamps are validated against the system clock. With a wrong clock, the node rejects
//! its peers' blocks or has its own rejected. This module only logs: validation recovers once the
//! clock is corrected. Peer times never adjust the clock. Bitcoin Core used them for that
//! until version 27, which let peers shift its clock (CVE-2024-52912).

use std::time::Instant;

use quarry_core::primitives::unix_now;
use quarry_core::util::log;

/// Largest clock adjustment between two checks, in seconds, that is not reported.
const TOLERANCE: u64 = 10;

/// Detects jumps of the system clock, by comparing it with the monotonic clock.
pub(super) struct ClockWatch {
    /// The system time at the previous check, in Unix seconds.
    wall: u64,
    /// The monotonic time at the previous check.
    monotonic: Instant,
}

impl ClockWatch {
    pub(super) fn start() -> Self {
        Self { wall: unix_now(), monotonic: Instant::now() }
    }

    /// Logs a warning if the system clock has jumped since the previous check.
    pub(super) fn check(&mut self) {
        if let Some(seconds) = self.jump(unix_now(), Instant::now()) {
            log::warn!(
                seconds,
                "the system clock jumped or the machine was suspended; block timestamps are \
                 validated against this clock"
            );
        }
    }

    /// Returns the seconds by which `wall` (Unix time) has moved relative to the monotonic clock
    /// since the previous check, because it was set or the machine was suspended.
    fn jump(&mut self, wall: u64, monotonic: Instant) -> Option<i64> {
        let elapsed = monotonic.saturating_duration_since(self.monotonic);
        let expected = self.wall.saturating_add(elapsed.as_secs());
        *self = Self { wall, monotonic };

        let saturated = if wall < expected { i64::MIN } else { i64::MAX };
        let jump = wall.checked_signed_diff(expected).unwrap_or(saturated);
        (jump.unsigned_abs() > TOLERANCE).then_some(jump)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const DAY: u64 = 86_400;

    /// H8: the clock jumps by a day and a year in both directions, to 0 and to `u64::MAX`. Each
    /// jump is reported once, and the normal passage of time is not reported.
    ///
    /// Covers scenario H8.
    #[test]
    fn clock_jumps_are_reported_once() {
        let (right, begun) = (1_700_000_000, Instant::now());
        let mut watch = ClockWatch { wall: right, monotonic: begun };
        let mut seconds = 0;
        let mut check = |wall: u64| {
            seconds += 5;
            let monotonic = begun + Duration::from_secs(seconds);
            watch.jump(wall.saturating_add(seconds), monotonic)
        };
        assert_eq!(check(right), None);
        assert_eq!(check(right + 9), None, "a small correction is not reported");
        assert_eq!(check(right), None);
        for ahead in [DAY, 365 * DAY] {
            let moved = i64::try_from(ahead).expect("the offset fits in i64");
            assert_eq!(check(right + ahead), Some(moved));
            assert_eq!(check(right + ahead), None);
            assert_eq!(check(right), Some(-moved));
            assert_eq!(check(right - ahead), Some(-moved));
            assert_eq!(check(right - ahead), None);
            assert_eq!(check(right), Some(moved));
        }
        assert!(matches!(check(0), Some(..0)));
        assert_eq!(check(u64::MAX), Some(i64::MAX));
        assert_eq!(check(0), Some(i64::MIN));
    }
}
