//! Token bucket that limits the rate of lines read from a Stratum connection.

use std::time::Duration;

use super::limits::{LINE_BURST, LINES_PER_SECOND};

/// One connection's token bucket.
#[derive(Debug)]
pub(super) struct Throttle {
    permits: f64,
    at: Duration,
}

impl Throttle {
    /// Creates a full bucket.
    pub(super) const fn new(now: Duration) -> Self {
        Self {
            permits: LINE_BURST,
            at: now,
        }
    }

    /// Consumes one token and returns how long to wait before reading the next line.
    pub(super) fn take(&mut self, now: Duration) -> Duration {
        let filled = now.saturating_sub(self.at).as_secs_f64() * LINES_PER_SECOND;
        self.at = now;
        self.permits = (self.permits + filled).min(LINE_BURST) - 1.0;
        Duration::from_secs_f64((-self.permits).max(0.0) / LINES_PER_SECOND)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_is_allowed_and_flood_is_delayed() {
        let mut throttle = Throttle::new(Duration::ZERO);
        let mut now = Duration::ZERO;
        for _ in 0..LINE_BURST as u32 {
            assert_eq!(throttle.take(now), Duration::ZERO);
        }
        for _ in 0..1000 {
            now += throttle.take(now);
        }
        let rate = 1000.0 / now.as_secs_f64();
        assert!((rate - LINES_PER_SECOND).abs() < 0.1, "{rate}");
        assert_eq!(throttle.take(now + Duration::from_secs(60)), Duration::ZERO);
    }
}
