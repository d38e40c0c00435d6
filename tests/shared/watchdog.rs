//! Kills hung child processes, so that their test fails and the remaining tests still run.

use std::io::{self, Write};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

/// Time limit for a child process. No test comes close to it, even on a busy machine.
const HOUR: Duration = Duration::from_secs(3_600);
/// Time limit if a numeric `QUARRY_TEST_*` variable, such as `QUARRY_TEST_SOAK_SECONDS`, requests a
/// long run.
const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Kills a child process that exceeds the time limit. Drop the watchdog once the process has
/// exited.
pub struct Watchdog {
    _called_off: Sender<()>,
}

impl Watchdog {
    pub fn over(program: &Child) -> Self {
        let limit = limit();
        let id = program.id().to_string();
        let (called_off, listening) = channel::<()>();
        thread::spawn(move || {
            if listening.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
                let message = format!("killing process {id}: it has run for {limit:?}\n");
                // Bypass the harness's output capture, because the test may never finish.
                let _ = io::stderr().write_all(message.as_bytes());
                let _ = Command::new("kill").args(["-KILL", &id]).status();
            }
        });
        Self {
            _called_off: called_off,
        }
    }
}

fn limit() -> Duration {
    let mut variables = std::env::vars_os();
    let asks_for_more = variables.any(|(name, value)| {
        let number = value.to_str().map(str::parse::<u64>);
        name.to_string_lossy().starts_with("QUARRY_TEST_") && matches!(number, Some(Ok(_)))
    });
    if asks_for_more { WEEK } else { HOUR }
}

/// Runs a command under a watchdog with no standard input, and captures its output.
pub fn output_of(command: &mut Command) -> io::Result<Output> {
    let child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let _watchdog = Watchdog::over(&child);
    child.wait_with_output()
}
