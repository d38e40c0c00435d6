//! Fee estimation for `estimatesmartfee`.
//!
//! This is a simplified version of Bitcoin Core's `policy/fees/block_policy_estimator.cpp`.
//! Transactions are grouped into fee rate buckets, and each bucket tracks the share confirmed
//! within each number of blocks, with exponential decay. The current mempool backlog is considered
//! too, because a recent burst of transactions is not yet in the statistics.

mod persist;

use std::collections::HashMap;

use quarry_core::primitives::Txid;

use super::difference::digest_term;
use super::graph::TxGraph;
use super::policy::Policy;

/// The highest confirmation target tracked, in blocks.
pub const MAX_TARGET: u32 = 48;
/// Upper bound of the first bucket, in sat/kvB. Lower fee rates are not distinguished.
const LOWEST_RATE: f64 = 100.0;
/// Ratio between the fee rates of consecutive buckets.
const SPACING: f64 = 1.1;
/// Number of buckets, enough to reach ten million sat/kvB.
const BUCKETS: usize = 122;
/// Per-block decay of the statistics (Bitcoin Core, `SHORT_DECAY`): a half-life of 18 blocks.
const DECAY: f64 = 0.962;
/// Minimum decayed transaction count for a group of buckets to be meaningful. Lower than in Bitcoin
/// Core, because private networks have less traffic.
const SUFFICIENT_TXS: f64 = 3.0;
/// Share of transactions that must confirm within the target (Bitcoin Core, `SUCCESS_PCT`).
const SUCCESS_THRESHOLD: f64 = 0.85;
/// After this many blocks, a lack of data is taken to mean that blocks are not full.
const WARM_UP_BLOCKS: u32 = 10;

/// An estimated fee rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeeEstimate {
    /// The fee rate in sat/kvB.
    pub rate: u64,
    /// The confirmation target that the estimate is valid for. It is higher than requested if no
    /// fee rate met the requested target.
    pub blocks: u32,
}

/// Decayed statistics for one range of fee rates.
#[derive(Debug, Clone)]
struct Bucket {
    /// Number of transactions confirmed within 1, 2, … blocks.
    confirmed: Vec<f64>,
    /// Number of transactions that left the mempool, confirmed or not.
    total: f64,
    /// Sum of the fee rates of the transactions that left the mempool.
    rate_sum: f64,
}

/// A mempool transaction whose confirmation time is being measured.
#[derive(Debug, Clone, Copy)]
struct TrackedTx {
    /// Index of the bucket for `rate`.
    bucket: u8,
    /// The fee rate in sat/kvB.
    rate: u64,
    /// Tip height at arrival.
    height: u32,
}

/// The summed statistics of adjacent buckets, for one confirmation target.
#[derive(Debug, Default)]
struct BucketGroup {
    /// Number of transactions confirmed within the target.
    confirmed: f64,
    /// Number of transactions that left the mempool, confirmed or not.
    total: f64,
    /// Number of mempool transactions that have already missed the target.
    overdue: f64,
    /// Sum of the fee rates of the transactions that left the mempool.
    rate_sum: f64,
}

/// The fee rates that met a confirmation target.
#[derive(Debug, Clone, Copy)]
enum TargetResult {
    /// This fee rate, in sat/kvB, and all higher ones met the target.
    MetFrom(u64),
    /// Even the highest fee rates missed the target.
    Missed,
    /// There is not enough data.
    Unknown,
}

/// Confirmation statistics by fee rate.
#[derive(Debug)]
pub(super) struct Estimator {
    buckets: Vec<Bucket>,
    /// The mempool transactions whose confirmation time is being measured. The key is the first 8
    /// bytes of the txid, which halves the map's size. A collision only loses a sample.
    tracked: HashMap<u64, TrackedTx>,
    /// Height of the highest block seen.
    height: u32,
    blocks_seen: u32,
}

impl Default for Estimator {
    fn default() -> Self {
        let bucket =
            Bucket { confirmed: vec![0.0; MAX_TARGET as usize], total: 0.0, rate_sum: 0.0 };
        Self { buckets: vec![bucket; BUCKETS], tracked: HashMap::new(), height: 0, blocks_seen: 0 }
    }
}

impl Estimator {
    /// Combines the history with the current backlog.
    /// See [`Pool::estimate_fees`](super::Pool::estimate_fees).
    pub(super) fn estimate<const N: usize>(
        &self,
        graph: &TxGraph,
        policy: &Policy,
        min_fee_rate: u64,
        targets: [u32; N],
        max_block_size: u32,
    ) -> [Option<FeeEstimate>; N] {
        let minimum = min_fee_rate.max(policy.min_relay_fee).max(policy.incremental_fee);
        let mut backlog_rate = backlog_rates(graph, policy);
        targets.map(|target| {
            let target = target.clamp(1, MAX_TARGET);
            let backlog = backlog_rate(u64::from(target) * u64::from(max_block_size));
            let history = self.estimate_from_history(target);
            // `None` orders below `Some`, so this is the higher of the rates that are known.
            let rate = history.map(|estimate| estimate.rate).max(backlog)?;
            let blocks = history.map_or(target, |estimate| estimate.blocks);
            Some(FeeEstimate { rate: rate.max(minimum), blocks })
        })
    }

    /// Lowers the loaded height to the tip's `height`, in case the chain is shorter than in the
    /// previous run.
    pub(super) fn resume_at(&mut self, height: u32) {
        self.height = self.height.min(height);
    }

    /// Starts tracking a new transaction that has no unconfirmed parents. `rate` is in sat/kvB.
    pub(super) fn track(&mut self, txid: Txid, rate: u64, height: u32) {
        let tracked = TrackedTx {
            bucket: u8::try_from(bucket_of(rate)).expect("there are few buckets"),
            rate,
            height,
        };
        self.tracked.insert(digest_term(&txid), tracked);
    }

    /// Decays the statistics for a new block; call [`Estimator::on_confirmed`] for its transactions
    /// afterwards. Heights already seen, as in a reorg, are ignored.
    pub(super) fn on_block(&mut self, height: u32) {
        if height <= self.height {
            return;
        }
        self.height = height;
        self.blocks_seen = self.blocks_seen.saturating_add(1);
        // Most buckets are empty, and during initial block download all are.
        for bucket in self.buckets.iter_mut().filter(|bucket| bucket.total > 0.0) {
            bucket.total *= DECAY;
            bucket.rate_sum *= DECAY;
            for count in &mut bucket.confirmed {
                *count *= DECAY;
            }
        }
    }

    /// Records that a transaction was confirmed at `height`.
    pub(super) fn on_confirmed(&mut self, txid: &Txid, height: u32) {
        let Some(tracked) = self.record_exit(txid) else {
            return;
        };
        let blocks_waited = height.saturating_sub(tracked.height).max(1);
        let bucket = &mut self.buckets[usize::from(tracked.bucket)];
        for (target, count) in (1..).zip(&mut bucket.confirmed) {
            if blocks_waited <= target {
                *count += 1.0;
            }
        }
    }

    /// Records that a transaction left the mempool unconfirmed. It counts as a failure for its fee
    /// rate if it missed at least one block.
    pub(super) fn on_dropped(&mut self, txid: &Txid) {
        match self.tracked.get(&digest_term(txid)) {
            Some(tracked) if tracked.height < self.height => {
                self.record_exit(txid);
            }
            _ => self.forget(txid),
        }
    }

    /// Stops tracking a transaction without recording an outcome.
    pub(super) fn forget(&mut self, txid: &Txid) {
        self.tracked.remove(&digest_term(txid));
    }

    /// Counts a transaction as having left the mempool, and stops tracking it.
    fn record_exit(&mut self, txid: &Txid) -> Option<TrackedTx> {
        let tracked = self.tracked.remove(&digest_term(txid))?;
        let bucket = &mut self.buckets[usize::from(tracked.bucket)];
        bucket.total += 1.0;
        bucket.rate_sum += tracked.rate as f64; // Exact: fee rates are far below 2^53.
        Some(tracked)
    }

    /// Returns the lowest fee rate at and above which transactions confirmed within `target`
    /// blocks, or within the nearest higher target that was met. The rate is 0 if the data rules
    /// out no fee rate. Returns `None` if there is not enough data.
    fn estimate_from_history(&self, target: u32) -> Option<FeeEstimate> {
        let mut has_missed_target = false;
        for blocks in target..=MAX_TARGET {
            match self.check_target(blocks) {
                TargetResult::MetFrom(rate) => return Some(FeeEstimate { rate, blocks }),
                // Fall back to the next higher target.
                TargetResult::Missed => has_missed_target = true,
                TargetResult::Unknown => break,
            }
        }
        // Hardly any transactions were delayed, so blocks are not full.
        let blocks_not_full = self.blocks_seen >= WARM_UP_BLOCKS && !has_missed_target;
        blocks_not_full.then_some(FeeEstimate { rate: 0, blocks: target })
    }

    /// Finds the fee rates that confirmed within `target` blocks.
    fn check_target(&self, target: u32) -> TargetResult {
        let overdue = self.overdue(target);
        let mut result = TargetResult::Unknown;
        // From the highest fee rate down, buckets are grouped until a group has enough data.
        let mut group = BucketGroup::default();
        for (bucket, overdue) in self.buckets.iter().zip(&overdue).rev() {
            group.confirmed += bucket.confirmed[target as usize - 1];
            group.total += bucket.total;
            group.overdue += overdue;
            group.rate_sum += bucket.rate_sum;

            let samples = group.total + group.overdue;
            if samples < SUFFICIENT_TXS {
                continue;
            }
            if group.confirmed / samples < SUCCESS_THRESHOLD {
                return match result {
                    TargetResult::MetFrom(_) => result,
                    TargetResult::Missed | TargetResult::Unknown => TargetResult::Missed,
                };
            }
            // The group's mean fee rate, excluding overdue transactions.
            result = TargetResult::MetFrom((group.rate_sum / group.total) as u64);
            group = BucketGroup::default();
        }
        result
    }

    /// Counts, per bucket, the mempool transactions that have already missed `target` blocks.
    fn overdue(&self, target: u32) -> Vec<f64> {
        let mut counts = vec![0.0; BUCKETS];
        for tracked in self.tracked.values() {
            if self.height.saturating_sub(tracked.height) >= target {
                counts[usize::from(tracked.bucket)] += 1.0;
            }
        }
        counts
    }
}

/// Returns a function for the fee rate that outbids all but the best `capacity` bytes of the mempool,
/// or `None` if the whole mempool fits. Its calls share one pass, so `capacity` must not decrease.
fn backlog_rates(graph: &TxGraph, policy: &Policy) -> impl FnMut(u64) -> Option<u64> {
    let mut ranks = graph.by_ancestor_score().iter().rev();
    let mut size = 0;
    let mut rate = 0;
    move |capacity| {
        if graph.total().size <= capacity {
            return None;
        }
        while size <= capacity {
            let rank = ranks.next()?;
            size += graph.get(&rank.txid).map_or(0, |entry| entry.size());
            rate = rank.rate.per_kilobyte();
        }
        Some(rate.saturating_add(policy.incremental_fee))
    }
}

/// Returns the index of the bucket for `rate` sat/kvB.
fn bucket_of(rate: u64) -> usize {
    let steps = (rate as f64 / LOWEST_RATE).max(f64::MIN_POSITIVE).ln() / SPACING.ln();
    if steps < 0.0 {
        return 0;
    }
    (steps as usize + 1).min(BUCKETS - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txid(number: u32) -> Txid {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&number.to_le_bytes());
        Txid::from_bytes(bytes)
    }

    fn rate(estimator: &Estimator, target: u32) -> Option<u64> {
        estimator.estimate_from_history(target).map(|found| found.rate)
    }

    /// Simulates `blocks` blocks with ten new transactions per fee rate in each. `delay` maps a fee
    /// rate to the blocks it takes to confirm.
    pub(super) fn run(blocks: u32, rates: &[u64], delay: &dyn Fn(u64) -> u32) -> Estimator {
        let mut estimator = Estimator::default();
        let mut due: Vec<(u32, Txid)> = Vec::new();
        let mut number = 0;
        for height in 1..=blocks {
            estimator.on_block(height);
            due.retain(|(when, txid)| {
                if *when <= height {
                    estimator.on_confirmed(txid, height);
                }
                *when > height
            });
            for rate in rates {
                for _ in 0..10 {
                    estimator.track(txid(number), *rate, height);
                    due.push((height + delay(*rate), txid(number)));
                    number += 1;
                }
            }
        }
        estimator
    }

    #[test]
    fn estimate_is_the_lowest_rate_that_met_the_target() {
        let delay = |rate: u64| if rate < 5_000 { 6 } else { 1 };
        let estimator = run(40, &[1_000, 2_000, 5_000, 20_000], &delay);
        assert_eq!(rate(&estimator, 1), Some(5_000));
        assert_eq!(rate(&estimator, 5), Some(5_000));
        let economical = rate(&estimator, 7).unwrap();
        assert!(economical <= 1_000, "{economical}");
    }

    /// Once every late transaction has confirmed, none is overdue. That must not be read as "any
    /// fee rate meets the target".
    #[test]
    fn missed_target_falls_back_to_a_higher_target() {
        let estimator = run(40, &[20_000], &|_| 2);
        let found = estimator.estimate_from_history(2).unwrap();
        assert!(found.rate >= 19_999 && found.blocks == 2, "{found:?}");
        assert_eq!(estimator.estimate_from_history(1), Some(found));
    }

    // Estimates are available from the tenth block on, even without any transactions.
    #[test]
    fn estimates_are_available_after_warm_up() {
        let mut estimator = Estimator::default();
        assert_eq!(rate(&estimator, 1), None);
        for height in 1..=WARM_UP_BLOCKS {
            estimator.on_block(height);
        }
        assert_eq!(rate(&estimator, 1), Some(0));
        assert_eq!(rate(&run(10, &[3_000], &|_| 1), 2), Some(3_000));
    }

    /// A few unconfirmed transactions that are not yet overdue must not suppress the estimate.
    #[test]
    fn low_traffic_estimates_the_minimum_until_transactions_are_overdue() {
        let mut estimator = Estimator::default();
        for height in 1..=10_000 {
            estimator.on_block(height);
        }
        for number in 0..9 {
            estimator.track(txid(number), 1_000, 10_000);
            assert_eq!(rate(&estimator, 2), Some(0));
        }
        estimator.on_block(10_001);
        assert_eq!(rate(&estimator, 2), Some(0));
        estimator.on_block(10_002);
        assert_eq!(rate(&estimator, 2), None);
        assert_eq!(rate(&estimator, 3), Some(0));
    }

    #[test]
    fn unconfirmed_transactions_count_against_their_rate() {
        let never = |rate: u64| if rate < 5_000 { 1_000 } else { 1 };
        let estimator = run(30, &[1_000, 9_000], &never);
        assert_eq!(rate(&estimator, MAX_TARGET / 2), Some(9_000));
    }

    // Overdue transactions must not enter the group's mean as if they paid no fee.
    #[test]
    fn overdue_transactions_do_not_lower_the_estimate() {
        let mut estimator = run(12, &[1_000], &|_| 1);
        for number in 1_000..1_002 {
            estimator.track(txid(number), 9_000, 1);
        }
        let rate = rate(&estimator, 2).unwrap();
        assert!((999..=1_000).contains(&rate), "{rate}");
    }

    #[test]
    fn forgotten_transactions_do_not_affect_statistics() {
        let mut estimator = run(12, &[1_000], &|_| 1);
        let before = estimator.buckets[bucket_of(1_000)].total;
        for number in 1_000..1_010 {
            estimator.track(txid(number), 1_000, 11);
            estimator.forget(&txid(number));
            estimator.on_confirmed(&txid(number), 12);
            estimator.on_dropped(&txid(number));
        }
        assert!((estimator.buckets[bucket_of(1_000)].total - before).abs() < 1e-9);
    }

    #[test]
    fn repeated_heights_do_not_decay_statistics() {
        let mut estimator = run(12, &[1_000], &|_| 1);
        let before = estimator.buckets[bucket_of(1_000)].total;
        estimator.on_block(11);
        estimator.on_block(12);
        assert!((estimator.buckets[bucket_of(1_000)].total - before).abs() < 1e-9);
    }

    #[test]
    fn every_rate_has_a_bucket() {
        let rates = [0, 1, 99, 100, 109, 110, 1_000, 9_999_999, u64::MAX];
        let buckets: Vec<usize> = rates.iter().map(|rate| bucket_of(*rate)).collect();
        assert!(buckets.is_sorted(), "{buckets:?}");
        assert_eq!((buckets[0], buckets[8]), (0, BUCKETS - 1));
        assert_ne!(bucket_of(1_000), bucket_of(1_200));
    }
}
