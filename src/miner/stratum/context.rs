//! [`ServerContext`], from which each connection gets its session and the time.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use quarry_chain::Clock;
use quarry_core::consensus::ChainSpec;
use quarry_core::util::{LogLimiter, log, millis, sync::lock};

use super::jobs::{EXTRA_NONCE1_LEN, Work};
use super::payout::Payouts;
use super::session::{Now, Session};
use super::stats::Stats;

/// Maximum number of rejections logged per hour.
const LOGGED_REJECTIONS_PER_HOUR: u32 = 60;

/// Limits the log lines about rejected miners.
pub(super) struct RejectionLog {
    limiter: LogLimiter,
    /// The last logged address and reason. A miner that retries repeats its rejection.
    last_message: String,
}

impl Default for RejectionLog {
    fn default() -> Self {
        Self {
            limiter: LogLimiter::new("rejected miners", LOGGED_REJECTIONS_PER_HOUR),
            last_message: String::new(),
        }
    }
}

/// State shared by all connections: the clock, extra nonce allocation and statistics.
pub(super) struct ServerContext {
    pub(super) spec: Arc<ChainSpec>,
    pub(super) clock: Clock,
    pub(super) started: Instant,
    pub(super) payouts: Payouts,
    /// The number from which the next connection's `extranonce1` is derived.
    pub(super) next_extra_nonce: AtomicU32,
    pub(super) stats: Arc<Stats>,
    pub(super) rejections: Mutex<RejectionLog>,
}

impl ServerContext {
    pub(super) fn now(&self) -> Now {
        Now { unix: (self.clock)(), uptime: self.started.elapsed() }
    }

    /// Logs why a miner is rejected, because common miners do not show that.
    pub(super) fn log_rejection(&self, from: IpAddr, reason: &str) {
        let message = format!("{from} {reason}");
        let mut rejections = lock(&self.rejections);
        if rejections.last_message != message
            && rejections.limiter.allows(millis(self.started.elapsed()))
        {
            rejections.last_message = message;
            log::warn!(%from, reason, "rejected a Stratum miner or its request");
        }
    }

    /// Creates the session for a new connection, with a unique `extranonce1`.
    pub(super) fn session(&self, work: Option<Arc<Work>>) -> Session {
        let spec = Arc::clone(&self.spec);
        let number = self.next_extra_nonce.fetch_add(1, Ordering::Relaxed);
        Session::new(spec, self.payouts, extra_nonce1(number), work, self.now())
    }
}

/// Derives `extranonce1` from a connection number. The third byte is 0xff, which the CPU miner's
/// counters never reach, so external miners and CPU threads paying the same address hash different
/// headers.
const fn extra_nonce1(number: u32) -> [u8; EXTRA_NONCE1_LEN] {
    let [_, high, middle, low] = number.to_be_bytes();
    [high, middle, 0xff, low]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_nonces_are_unique_and_disjoint_from_cpu_miner() {
        let all: std::collections::HashSet<_> = (0..70_000).map(extra_nonce1).collect();
        assert_eq!(all.len(), 70_000);
        assert!(all.iter().all(|one| one[2] == 0xff));
    }
}
