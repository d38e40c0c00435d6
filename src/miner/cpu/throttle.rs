//! Limits the hash rate with which a guest generates blocks on demand.
//!
//! A guest is a node that was invited to a network whose miners hash at a low, fixed rate. The
//! limit works like a token bucket: hashes become due as time passes, and a scan spends them.
//!
//! The guest has one rate in total. The CPU miner pauses while any call generates blocks, and
//! concurrent calls divide the rate equally.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_chain::ChainReader;
use quarry_core::primitives::BlockHeader;
use quarry_core::sha256d::{HASHES_PER_NONCE, NonceRange, NonceScanner};
use tokio::sync::Notify;

use super::config::HashRate;
use super::guest::GuestMining;
use super::guest_share::guest_share;
use super::shared_work::SharedWork;

/// How long a scan sleeps when too few hashes are due. The sleep also delays the reaction to a new
/// tip or a cancellation.
const PAUSE: Duration = Duration::from_millis(20);
/// How long a hash stays due. If this is too short, ordinary delays lower the rate. If it is too long,
/// a stall is followed by a burst of blocks.
const MAX_LAG: Duration = Duration::from_secs(1);

/// The hash rate limit of one call that generates blocks.
pub struct Throttle<'a> {
    limit: GuestMining,
    shared: &'a SharedWork,
    wake: &'a Notify,
    allowance: Allowance,
}

impl<'a> Throttle<'a> {
    /// Pauses the CPU miner and takes over its rate. `wake` notifies the miner's controller.
    pub(super) fn new(limit: GuestMining, shared: &'a SharedWork, wake: &'a Notify) -> Self {
        shared.add_generator();
        wake.notify_one();
        Self { limit, shared, wake, allowance: Allowance::new(Instant::now()) }
    }

    /// Returns the hashes per second for this call.
    fn rate(&self, chain: &ChainReader) -> f64 {
        let share = guest_share(chain.spec(), &chain.parent_context()).get();
        let total = if self.limit == GuestMining::Rate {
            let requested = self.shared.requested_rate().unwrap_or(HashRate::MAX);
            // A paused miner must not make the call wait forever.
            requested.get().max(share)
        } else {
            share
        };
        total / self.shared.generators() as f64
    }

    /// Scans as much of `range` as is due, which may be nothing. Returns the number of nonces tried,
    /// and any solution.
    pub(crate) fn scan(
        &mut self,
        scanner: &NonceScanner,
        range: NonceRange,
        chain: &ChainReader,
    ) -> (u32, Option<BlockHeader>) {
        let hashes_in_range = u64::from(range.count) * HASHES_PER_NONCE;
        if self.allowance.due() < hashes_in_range {
            sleep(PAUSE);
        }
        self.allowance.accrue(self.rate(chain), Instant::now());
        let due = self.allowance.due().min(hashes_in_range);
        if due == 0 {
            return (0, None);
        }

        let count = u32::try_from(due.div_ceil(HASHES_PER_NONCE)).unwrap_or(range.count);
        let range = NonceRange { count, ..range };
        // Each nonce stands for `HASHES_PER_NONCE` hashes, so rounding up may have scanned more
        // hashes than are due. A solution among those extra hashes is discarded.
        match scanner.first(range) {
            Some((hashes, header)) if hashes <= due => {
                self.allowance.spend(hashes);
                (range.tried(Some(&header)), Some(header))
            }
            _ => {
                self.allowance.spend(due);
                (count, None)
            }
        }
    }
}

impl Drop for Throttle<'_> {
    fn drop(&mut self) {
        self.shared.remove_generator();
        self.wake.notify_one();
    }
}

/// The hashes that are due. It starts empty, so that many short calls get no more than one long call.
struct Allowance {
    hashes: f64,
    updated: Instant,
}

impl Allowance {
    const fn new(now: Instant) -> Self {
        Self { hashes: 0.0, updated: now }
    }

    /// Adds the hashes that have fallen due at `rate` since the last call.
    fn accrue(&mut self, rate: f64, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated);
        // A rate below one hash per second must also reach a whole hash.
        let max_hashes = 1.0 + rate * MAX_LAG.as_secs_f64();
        self.hashes = (self.hashes + rate * elapsed.as_secs_f64()).min(max_hashes);
        self.updated = now;
    }

    const fn due(&self) -> u64 {
        self.hashes as u64
    }

    fn spend(&mut self, hashes: u64) {
        self.hashes -= hashes as f64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MinerConfig;
    use crate::testing::{Node, config, join, mine};

    #[test]
    fn allowance_yields_the_rate_even_below_one_hash_per_second() {
        for (rate, expected) in [(0.25, 25), (8.0, 800), (10_240.0, 1_024_000)] {
            let mut now = Instant::now();
            let mut allowance = Allowance::new(now);
            let mut total = 0;
            for _ in 0..800 {
                now += Duration::from_millis(125);
                allowance.accrue(rate, now);
                total += allowance.due();
                allowance.spend(allowance.due());
            }
            assert_eq!(total, expected);
        }
    }

    #[test]
    fn stall_is_not_followed_by_a_burst() {
        let start = Instant::now();
        let mut allowance = Allowance::new(start);
        assert_eq!(allowance.due(), 0);
        allowance.accrue(1000.0, start + Duration::from_secs(3600));
        assert_eq!(allowance.due(), 1001);
    }

    #[test]
    fn concurrent_calls_divide_the_rate_and_pause_the_cpu_miner() {
        let node = Node::new();
        let chain = node.chain.reader();
        let share = guest_share(chain.spec(), &chain.parent_context()).get();
        for (guest, requested, total) in [
            (GuestMining::Share, "500", share),
            (GuestMining::Rate, "500", 500.0),
            (GuestMining::Rate, "0", share),
        ] {
            let config = MinerConfig { guest: Some(guest), ..config(1) };
            let (miner, task) = mine(&node, config);
            miner.set_hash_rate(requested.parse().ok());
            let before = miner.target_hash_rate();
            let first = miner.throttle().unwrap().unwrap();
            assert_eq!(first.rate(chain), total);
            let second = miner.throttle().unwrap().unwrap();
            assert_eq!([first.rate(chain), second.rate(chain)], [total / 2.0; 2]);
            drop(first);
            assert_eq!(miner.target_hash_rate(), Some(HashRate::ZERO));
            drop(second);
            assert_eq!(miner.target_hash_rate(), before);
            miner.stop();
            join(task).unwrap();
        }
    }
}
