//! Keeps a regtest chain usable after a test has moved its time ahead.
//!
//! The mock time ends with its process, but the blocks that it dated stay. On the system clock, no
//! further block could be mined until that date.

use quarry_chain::{ChainReader, SettableClock};

/// Sets the mock time to that of the tip, if a regtest chain cannot be extended at the clock's time.
/// Returns the time that it has set.
pub(super) fn resume(clock: &SettableClock, chain: &ChainReader) -> Option<u32> {
    let spec = chain.spec();
    let median = chain.parent_context().median_time_past;
    let now = clock.clock();
    let latest_allowed = now().saturating_add(spec.max_future_drift.into());
    if !spec.is_regtest() || u64::from(median) < latest_allowed {
        return None;
    }
    let time = chain.tip().header.time.max(median);
    clock.set(time.into());
    Some(time)
}
