//! Connection slots with idle eviction: a connection keeps its slot as long as it submits shares.
//!
//! An attacker could otherwise lock miners out by opening many connections and sending an
//! occasional line on each. When all slots are in use, the server evicts the least useful
//! connection to admit a new one. Low-difficulty shares are cheap, so the number of slots held by
//! an IP group counts as well.

use std::sync::Mutex;
use std::time::Duration;

use quarry_core::util::sync::lock;
use tokio_util::sync::CancellationToken;

use super::limits::{FIRST_SHARE_TIMEOUT, SHARE_TIMEOUT};

/// One connection's slot, which tracks its share activity.
#[derive(Debug)]
pub(super) struct Slot {
    began: Duration,
    /// Ignoring poison is safe, because each update is a single assignment.
    last_share: Mutex<Option<Duration>>,
    /// Cancelled to close the connection.
    pub(super) close: CancellationToken,
}

impl Slot {
    pub(super) const fn new(now: Duration, close: CancellationToken) -> Self {
        Self { began: now, last_share: Mutex::new(None), close }
    }

    /// Records an accepted share.
    pub(super) fn record_share(&self, now: Duration) {
        *lock(&self.last_share) = Some(now);
    }

    /// Returns whether the connection has gone without a share long enough to be evictable.
    pub(super) fn is_idle(&self, now: Duration) -> bool {
        let (is_new, since) = self.idleness(now);
        since > if is_new { FIRST_SHARE_TIMEOUT } else { SHARE_TIMEOUT }
    }

    /// Returns the eviction rank, highest evicted first: whether the connection has never submitted
    /// a share, then the time since its last share (or since it connected).
    pub(super) fn idleness(&self, now: Duration) -> (bool, Duration) {
        let last = *lock(&self.last_share);
        let since = now.saturating_sub(last.unwrap_or(self.began));
        (last.is_none(), since)
    }
}
