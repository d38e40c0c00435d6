//! Divides the process's file descriptors among its indexes.
//!
//! The explorer and each loaded wallet have an index, which is a RocksDB database of its own. Their
//! number is not known at startup, so each reserves its descriptors when it is opened.

use std::io;
use std::sync::Mutex;

use quarry_core::util::sync::lock;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors that the rest of a node needs if every server has all its connections.
const NODE_DESCRIPTORS: u64 = 2048;
/// Open files of one index. With fewer, a large index reopens files for its lookups.
const WANTED_PER_INDEX: u8 = 64;
/// Open files of one index under a low hard limit. RocksDB accepts no less.
const MIN_PER_INDEX: u8 = 20;

/// The sum of all reservations.
static RESERVED: Mutex<u64> = Mutex::new(0);

/// The descriptors of one open index.
pub(super) struct Reservation {
    count: u8,
}

impl Reservation {
    /// Raises the soft limit for one more index. Fails if that index could take descriptors which
    /// the chain database needs.
    pub(super) fn acquire() -> io::Result<Self> {
        let mut reserved = lock(&RESERVED);
        let limit = raise_fd_limit(NODE_DESCRIPTORS + *reserved + u64::from(WANTED_PER_INDEX));
        let count = grant(limit, *reserved)?;
        *reserved += u64::from(count);
        Ok(Self { count })
    }

    pub(super) fn max_open_files(&self) -> i32 {
        self.count.into()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        *lock(&RESERVED) -= u64::from(self.count);
    }
}

/// Returns the number of descriptors for the next index, given the process's `limit` and the number
/// that other indexes have `reserved`.
fn grant(limit: u64, reserved: u64) -> io::Result<u8> {
    // Under a low limit, the indexes share an eighth of it, but the explorer and one wallet always
    // fit.
    let low_limit_share = (limit / 8).max(2 * u64::from(MIN_PER_INDEX));
    if NODE_DESCRIPTORS + reserved + u64::from(WANTED_PER_INDEX) <= limit {
        Ok(WANTED_PER_INDEX)
    } else if reserved + u64::from(MIN_PER_INDEX) <= low_limit_share {
        Ok(MIN_PER_INDEX)
    } else {
        Err(io::Error::other(format!(
            "Too many open files: the limit of {limit} leaves none for another index; raise \
             `ulimit -Hn`, or unload a wallet"
        )))
    }
}

/// Raises the soft limit to `wanted`, or to the hard limit if that is lower. Returns the new limit.
pub fn raise_fd_limit(wanted: u64) -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` means unlimited.
    let Some(current) = current else {
        return wanted;
    };
    let wanted = maximum.map_or(wanted, |maximum| maximum.min(wanted));
    let raised = Rlimit { current: Some(wanted), maximum };
    if current < wanted && setrlimit(Resource::Nofile, raised).is_ok() { wanted } else { current }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mentions_disk_failure;

    #[test]
    fn indexes_stay_within_their_share_of_the_limit() {
        for (limit, indexes) in [(192, 2), (1024, 6), (4096, 32)] {
            let add = |reserved, _| reserved + u64::from(grant(limit, reserved).unwrap());
            let error = grant(limit, (0..indexes).fold(0, add)).unwrap_err();
            // A wallet deletes an index that fails to open for any other reason.
            assert!(mentions_disk_failure(&error.to_string()));
        }
    }
}
