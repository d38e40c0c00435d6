//! The loop that waits for a condition.

use std::thread::sleep;
use std::time::{Duration, Instant};

/// The default time limit of a wait. It is far above the node's own timeouts, to allow for a loaded
/// machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The default pause between two attempts.
const INTERVAL: Duration = Duration::from_millis(50);

/// Calls `attempt` every `interval` until it returns a value. Returns `None` after `limit`.
pub fn poll<T>(
    limit: Duration,
    interval: Duration,
    mut attempt: impl FnMut() -> Option<T>,
) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = attempt();
        if found.is_some() || start.elapsed() > limit {
            return found;
        }
        sleep(interval);
    }
}

/// Waits until `condition` holds. Returns false after `limit`.
#[must_use]
pub fn holds_within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    poll(limit, INTERVAL, || condition().then_some(())).is_some()
}

/// Waits until `condition` holds. Panics with `what` after [`TIMEOUT`].
#[track_caller]
pub fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    let holds = holds_within(TIMEOUT, condition);
    assert!(holds, "timed out waiting until {what}");
}
