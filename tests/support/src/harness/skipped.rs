//! Reports tests, or parts of tests, that cannot run on this machine.

use std::io::{self, Write};

/// Prints why something was skipped. Writes to stderr directly, because the test harness hides a
/// passing test's captured output.
pub fn skipped(what: &str, why: &str) {
    let line = format!("SKIPPED: {what}: {why}\n");
    // A failure to write to stderr cannot be reported.
    let _ = io::stderr().write_all(line.as_bytes());
}
