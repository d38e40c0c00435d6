//! Consistent reads: retries a multi-step read until the chain tip did not change during it.

use std::thread::sleep;
use std::time::Duration;

use crate::chain::{ChainReader, Tip};
use crate::rpc::error::{RpcError, db_read};

/// Maximum read attempts. During IBD the tip changes constantly and any result is already outdated,
/// so the last attempt is returned as is.
const MAX_ATTEMPTS: u32 = 20;

/// Runs `read` between two samples of `state`, retrying up to [`MAX_ATTEMPTS`] times while the
/// samples differ. Returns the result and the last state.
pub(crate) fn read_consistent<S: PartialEq, T>(
    mut state: impl FnMut() -> Result<S, RpcError>,
    mut read: impl FnMut() -> Result<T, RpcError>,
) -> Result<(T, S), RpcError> {
    let mut before = state()?;
    for _ in 1..MAX_ATTEMPTS {
        // Errors are retried too: a concurrent reorg may have removed part of the data.
        let found = read();
        let after = state()?;
        if before == after {
            return Ok((found?, after));
        }
        before = after;
    }
    Ok((read()?, before))
}

/// Polling interval while the database and the block index disagree about the tip.
const POLL_INTERVAL: Duration = Duration::from_micros(200);

/// Runs `read` with the current tip, retrying if the tip changes meanwhile.
pub(crate) fn read_at_tip<T>(
    reader: &ChainReader,
    mut read: impl FnMut(&Tip) -> Result<T, RpcError>,
) -> Result<T, RpcError> {
    // The database is updated just before the in-memory block index, so wait until they agree. Also
    // compare the tip change counter, because the chain may have reorged away and back.
    let state = || {
        for _ in 0..MAX_ATTEMPTS {
            let (moves, tip) = (reader.tip_change_count(), reader.tip());
            if tip.hash == db_read(reader.coin_stats())?.tip {
                return Ok((moves, tip));
            }
            sleep(POLL_INTERVAL);
        }
        Ok((reader.tip_change_count(), reader.tip()))
    };
    let (found, _) = read_consistent(state, || read(&reader.tip()))?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates one new block per read until height `last`. Returns the read count and the height.
    fn reads_until(last: u32) -> (u32, u32) {
        let height = std::cell::Cell::new(0);
        let mut reads = 0;
        let found = read_consistent(
            || Ok(height.get()),
            || {
                reads += 1;
                let seen = height.get();
                height.set(last.min(seen + 1));
                Ok(seen)
            },
        );
        let (seen, state) = found.expect("nothing fails");
        assert_eq!(seen, state);
        (reads, seen)
    }

    #[test]
    fn read_is_retried_a_bounded_number_of_times() {
        assert_eq!(reads_until(0), (1, 0));
        assert_eq!(reads_until(2), (3, 2));
        assert_eq!(reads_until(u32::MAX).0, MAX_ATTEMPTS);
    }
}
