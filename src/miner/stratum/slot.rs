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

/// How long a connection has gone without a share. The fields are compared in order, and the highest
/// value is evicted first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Idleness {
    /// Whether the connection has never submitted a share.
    is_new: bool,
    /// Time since the last share, or else since the connection was opened.
    duration: Duration,
}

/// One connection's slot, which tracks its share activity.
#[derive(Debug)]
pub(super) struct Slot {
    /// Server uptime when the connection was opened.
    connected_at: Duration,
    /// Server uptime at the last accepted share. Ignoring poison is safe, because each update is a
    /// single assignment.
    last_share: Mutex<Option<Duration>>,
    /// Cancelled to close the connection.
    pub(super) close: CancellationToken,
}

impl Slot {
    pub(super) const fn new(now: Duration, close: CancellationToken) -> Self {
        Self { connected_at: now, last_share: Mutex::new(None), close }
    }

    /// Records an accepted share.
    pub(super) fn record_share(&self, now: Duration) {
        *lock(&self.last_share) = Some(now);
    }

    /// Returns whether the connection has gone without a share long enough to be evictable.
    pub(super) fn is_idle(&self, now: Duration) -> bool {
        let Idleness { is_new, duration } = self.idleness(now);
        let timeout = if is_new { FIRST_SHARE_TIMEOUT } else { SHARE_TIMEOUT };
        duration > timeout
    }

    pub(super) fn idleness(&self, now: Duration) -> Idleness {
        let last_share = *lock(&self.last_share);
        Idleness {
            is_new: last_share.is_none(),
            duration: now.saturating_sub(last_share.unwrap_or(self.connected_at)),
        }
    }
}
