//! Log lines that show the progress of work for which the user has to wait.

use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(2);

/// The log target of these lines.
pub const TARGET: &str = "quarry::util::progress";

/// Logs a line every two seconds. Shorter work logs nothing.
pub struct ProgressLog {
    /// The time of the last line, or of the start.
    last_logged: Instant,
}

impl ProgressLog {
    /// Starts the interval before the first line.
    pub fn start() -> Self {
        Self { last_logged: Instant::now() }
    }

    /// Logs which percentage of `total` is `done`, if a line is due. `work` names the task. The
    /// line is logged as a warning, because terminals and offline commands hide lower levels.
    pub fn log(&mut self, work: &str, done: u64, total: u64) {
        if self.last_logged.elapsed() >= INTERVAL {
            self.last_logged = Instant::now();
            // The work is still running, so never show 100 %.
            let percent = (done.saturating_mul(100) / total.max(1)).min(99);
            tracing::warn!(target: TARGET, "{work}: {percent} % done");
        }
    }
}
