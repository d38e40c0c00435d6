//! A rate limit for log lines that remote peers can trigger, so that they cannot fill the disk
//! (CVE-2025-54604, CVE-2025-54605).

use std::time::Duration;

use crate::util::log;

const WINDOW: Duration = Duration::from_secs(3_600);

/// Allows a fixed number of log lines per hour. The caller supplies the time.
#[derive(Debug)]
pub struct LogLimiter {
    subject: &'static str,
    /// Lines allowed per [`WINDOW`].
    max_lines: u32,
    window_end: Duration,
    /// Lines requested in the current window, including suppressed ones.
    requested_lines: u32,
}

impl LogLimiter {
    /// Allows `max_lines` lines per hour. `subject` names them in the warning about suppression.
    pub const fn new(subject: &'static str, max_lines: u32) -> Self {
        Self { subject, max_lines, window_end: Duration::ZERO, requested_lines: 0 }
    }

    /// Whether another line may be logged at `now`, in milliseconds since any fixed instant. Logs
    /// one warning per hour when suppression starts.
    pub fn allows(&mut self, now: u64) -> bool {
        let now = Duration::from_millis(now);
        if now >= self.window_end {
            self.window_end = now + WINDOW;
            self.requested_lines = 0;
        }
        self.requested_lines = self.requested_lines.saturating_add(1);
        if self.requested_lines == self.max_lines.saturating_add(1) {
            log::warn!(
                "logged {} lines about {} within an hour; suppressing more until the hour ends",
                self.max_lines,
                self.subject
            );
        }
        self.requested_lines <= self.max_lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::millis;

    /// Covers scenario P19.
    #[test]
    fn log_lines_are_limited_per_hour() {
        let mut limiter = LogLimiter::new("nothing", 60);
        let written = (0..1_000_000).filter(|_| limiter.allows(5)).count();
        assert_eq!(written, 60);
        assert!(!limiter.allows(5 + millis(WINDOW) - 1));
        assert!(limiter.allows(5 + millis(WINDOW)));
    }
}
