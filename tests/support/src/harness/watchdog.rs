//! Kills hung child processes, so that their test fails and the remaining tests still run.

use std::io::{self, Write};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use super::command::kill_command;

/// Time limit for a child process. No test comes close to it, even on a busy machine.
const HOUR: Duration = Duration::from_secs(3_600);
/// Time limit if a numeric `QUARRY_TEST_*` variable, such as `QUARRY_TEST_SOAK_SECONDS`, requests a
/// long run.
const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Kills a child process that exceeds the time limit. Drop the watchdog once the process has
/// exited.
pub struct Watchdog {
    _cancel: Sender<()>,
}

impl Watchdog {
    pub fn over(pid: u32) -> Self {
        let limit = limit();
        let id = pid.to_string();
        let (cancel, cancelled) = channel::<()>();
        thread::spawn(move || {
            if cancelled.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
                let message = format!("killing process {id}: it has run for {limit:?}\n");
                // Bypass the harness's output capture, because the test may never finish.
                let _ = io::stderr().write_all(message.as_bytes());
                let _ = kill_command().args(["-KILL", &id]).status();
            }
        });
        Self { _cancel: cancel }
    }
}

fn limit() -> Duration {
    let mut variables = std::env::vars_os();
    let is_long_run = variables.any(|(name, value)| {
        let number = value.to_str().map(str::parse::<u64>);
        name.to_string_lossy().starts_with("QUARRY_TEST_") && matches!(number, Some(Ok(_)))
    });
    if is_long_run { WEEK } else { HOUR }
}
