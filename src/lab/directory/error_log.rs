//! Finds the error with which a `quarry` process has exited in its log.

use std::fs;
use std::path::Path;

/// The prefix of the fatal error that a `quarry` process prints to standard error. The CLI writes
/// it, and the lab uses it to find that error in a log.
pub const ERROR_PREFIX: &str = "error: ";

/// Returns the fatal error in the log of a `quarry` process, without its prefix.
pub(crate) fn fatal_error(log: &Path) -> Option<String> {
    // The added newline lets the search match an error on the first line.
    let text = format!("\n{}", fs::read_to_string(log).ok()?);
    let (_, error) = text.rsplit_once(&format!("\n{ERROR_PREFIX}"))?;
    Some(error.trim().to_owned())
}
