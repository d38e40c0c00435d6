//! Logs a warning when the system clock jumps or falls behind the chain tip.
//!
//! Block timestamps are validated against the system clock. With a wrong clock, the node rejects
//! its peers' blocks or has its own rejected, with no other hint at the cause. This task only logs:
//! validation recovers once the clock is corrected. Peer times are not used; Bitcoin Core used them
//! until version 27, which let peers shift its clock (CVE-2024-52912).

use std::convert::Infallible;
use std::time::{Duration, Instant};

use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::chain::{ChainReader, SettableClock};
use crate::primitives::unix_now;

/// Interval between clock checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Largest clock adjustment between two checks, in seconds, that is not reported.
const TOLERANCE: u64 = 10;

/// A clock anomaly, or the end of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// The wall clock moved by this many seconds relative to the monotonic clock, because it was
    /// set or the machine was suspended.
    Jumped(i64),
    /// The clock is this many seconds behind the tip's timestamp, which exceeds the allowed future
    /// drift.
    BehindTip(u64),
    /// The clock is no longer behind the tip.
    Recovered,
}

/// The wall and monotonic times of the previous check.
struct ClockWatch {
    wall: u64,
    monotonic: Instant,
    behind: bool,
}

impl ClockWatch {
    const fn new(wall: u64, monotonic: Instant) -> Self {
        Self {
            wall,
            monotonic,
            behind: false,
        }
    }

    /// Compares `wall` (Unix time in seconds) with the monotonic clock, and with the tip's
    /// timestamp, which may be up to `drift` seconds ahead. Returns only what changed since the
    /// previous check.
    fn check(&mut self, wall: u64, monotonic: Instant, tip: u32, drift: u32) -> Vec<Finding> {
        let mut found = Vec::new();
        let passed = monotonic
            .saturating_duration_since(self.monotonic)
            .as_secs();
        let expected = self.wall.saturating_add(passed);
        if wall.abs_diff(expected) > TOLERANCE {
            let moved = i128::from(wall) - i128::from(expected);
            let bound = if moved < 0 { i64::MIN } else { i64::MAX };
            found.push(Finding::Jumped(i64::try_from(moved).unwrap_or(bound)));
        }
        (self.wall, self.monotonic) = (wall, monotonic);
        let behind = u64::from(tip).saturating_sub(wall.saturating_add(drift.into()));
        match (behind > 0, self.behind) {
            (true, false) => found.push(Finding::BehindTip(u64::from(tip).saturating_sub(wall))),
            (false, true) => found.push(Finding::Recovered),
            (true, true) | (false, false) => {}
        }
        self.behind = behind > 0;
        found
    }
}

/// Checks the clock periodically until `cancel` is cancelled.
pub(super) async fn watch(
    chain: ChainReader,
    time: SettableClock,
    cancel: CancellationToken,
) -> Result<(), Infallible> {
    let mut watch = ClockWatch::new(unix_now(), Instant::now());
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            _ = ticks.tick() => {}
        }
        // Under a mock time, blocks are not validated against the system clock.
        let tip = if time.is_mocked() {
            0
        } else {
            chain.tip().header.time
        };
        let drift = chain.spec().max_future_drift;
        for finding in watch.check(unix_now(), Instant::now(), tip, drift) {
            log_finding(finding);
        }
    }
}

fn log_finding(finding: Finding) {
    match finding {
        Finding::Jumped(seconds) => tracing::warn!(
            seconds,
            "the system clock jumped or the machine was suspended; block timestamps are validated against this clock"
        ),
        Finding::BehindTip(seconds) => tracing::warn!(
            seconds,
            "the system clock is behind the chain tip; new blocks are rejected as too far in the future until the clock is corrected"
        ),
        Finding::Recovered => tracing::info!("the system clock is no longer behind the chain tip"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;
    const TIP: u32 = 1_700_000_000;
    const DRIFT: u32 = 7_200;

    /// H8: the clock jumps by a day and a year in both directions, to 0 and to `u64::MAX`. Each
    /// jump is reported once, and the normal passage of time is not reported.
    ///
    /// Covers scenario H8.
    #[test]
    fn clock_jumps_are_reported_once() {
        let begun = Instant::now();
        let right = u64::from(TIP) + 100;
        let mut watch = ClockWatch::new(right, begun);
        let mut seconds = 0;
        let mut check = |wall: u64| {
            seconds += 5;
            let monotonic = begun + Duration::from_secs(seconds);
            watch.check(wall.saturating_add(seconds), monotonic, TIP, DRIFT)
        };
        assert_eq!(check(right), []);
        assert_eq!(check(right + 9), [], "a small correction is not reported");
        assert_eq!(check(right), []);
        for ahead in [DAY, 365 * DAY] {
            let moved = i64::try_from(ahead).expect("the offset fits in i64");
            assert_eq!(check(right + ahead), [Finding::Jumped(moved)]);
            assert_eq!(check(right + ahead), []);
            assert_eq!(check(right), [Finding::Jumped(-moved)]);
            let behind = check(right - ahead);
            assert_eq!(behind[0], Finding::Jumped(-moved));
            assert!(matches!(behind[1..], [Finding::BehindTip(_)]), "{behind:?}");
            assert_eq!(check(right - ahead), []);
            assert_eq!(check(right), [Finding::Jumped(moved), Finding::Recovered]);
        }
        assert!(matches!(
            check(0)[..],
            [Finding::Jumped(..0), Finding::BehindTip(_)]
        ));
        assert!(matches!(
            check(u64::MAX)[..],
            [Finding::Jumped(i64::MAX), Finding::Recovered]
        ));
        assert!(matches!(
            check(0)[..],
            [Finding::Jumped(i64::MIN), Finding::BehindTip(_)]
        ));
    }
}
