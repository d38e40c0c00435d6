//! The monotonic clock of the network task, and periodic timers.

use std::time::{Duration, Instant};

use quarry_core::util::millis;

/// Measures the time since the network task started.
#[derive(Debug)]
pub(crate) struct Clock {
    started: Instant,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now() }
    }

    /// The time since startup, in whole milliseconds like the public APIs of sync and scoring.
    pub(crate) fn now(&self) -> Duration {
        Duration::from_millis(millis(self.started.elapsed()))
    }
}

/// Fires at most once per period, starting immediately.
#[derive(Debug)]
pub(crate) struct Timer {
    period: Duration,
    /// When the timer fires next, as a time of the `Clock`.
    due: Duration,
}

impl Timer {
    pub(crate) const fn new(period: Duration) -> Self {
        Self { period, due: Duration::ZERO }
    }

    /// Returns whether the timer is due, and if so starts the next period.
    pub(crate) fn fire(&mut self, now: Duration) -> bool {
        let is_due = now >= self.due;
        if is_due {
            self.due = now + self.period;
        }
        is_due
    }

    /// The time until the timer is due.
    pub(crate) const fn remaining(&self, now: Duration) -> Duration {
        self.due.saturating_sub(now)
    }

    /// Makes the timer due no later than `deadline`.
    pub(crate) fn advance_to(&mut self, deadline: Duration) {
        self.due = self.due.min(deadline);
    }
}
