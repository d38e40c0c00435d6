//! Keeps a regtest chain usable after a test has moved its time ahead with `setmocktime`.
//!
//! The mock time is lost when the process exits, but the blocks keep their future timestamps. On
//! the system clock, the next block would be too far in the future, so none could be mined.

use quarry_chain::{ChainReader, SettableClock};

/// Sets the mock time to the tip's time, if this is a regtest chain that cannot be extended at the
/// clock's time. Returns the new mock time in Unix seconds, or `None` if the clock is unchanged.
pub(super) fn resume(clock: &SettableClock, chain: &ChainReader) -> Option<u32> {
    let spec = chain.spec();
    let median = chain.parent_context().median_time_past;
    let now = clock.clock();
    let latest_allowed = now().saturating_add(spec.max_future_drift.into());
    // The next block's time must be above the median time past, and at most `latest_allowed`.
    if !spec.is_regtest() || u64::from(median) < latest_allowed {
        return None;
    }
    let time = chain.tip().header.time.max(median);
    clock.set(time.into());
    Some(time)
}
