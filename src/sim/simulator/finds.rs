//! When the next block is found, and by which node.

use std::sync::Arc;
use std::time::Duration;

use super::difficulty::Bound;
use super::time::{LATEST, Micros, NEVER};
use crate::model::chain::BLOCK_WORK;
use crate::model::random::{keyed, to_fraction};

/// The streams of random numbers. Jitter uses the numbers of blocks, which are lower.
const INTERVALS: u64 = u64::MAX - 1;
const MINERS: u64 = u64::MAX - 2;
const THINNING: u64 = u64::MAX - 3;
const SHORT_LIST: usize = 16;

/// A find that does not come from chance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GivenFind {
    /// From the start.
    pub time: Duration,
    /// The node's number.
    pub miner: usize,
}

/// A Poisson process, or a list of given finds.
pub(super) struct Finds {
    given: Option<Arc<[GivenFind]>>,
    seed: u64,
    /// The number of finds that have been taken from the list, or drawn.
    count: u64,
    /// The mean interval at the start, in microseconds.
    block_time: f64,
    /// The difficulty at which finds are drawn.
    bound: Bound,
    /// The nodes that mine, and the running total of their hash rates.
    miners: Vec<(usize, f64)>,
    next_time: Micros,
}

impl Finds {
    pub(super) fn new(given: Option<Arc<[GivenFind]>>, seed: u64, block_time: Duration) -> Self {
        let mut finds = Self {
            given,
            seed,
            count: 0,
            block_time: block_time.as_secs_f64() * 1e6,
            bound: Bound { work: BLOCK_WORK as u32, until: NEVER },
            miners: Vec::new(),
            next_time: NEVER,
        };
        finds.schedule(0);
        finds
    }

    pub(super) const fn next_time(&self) -> Micros {
        self.next_time
    }

    /// Sets the hash rate of each node that mines now, as a fraction of the total at the start.
    pub(super) fn set_miners(&mut self, now: Micros, shares: impl Iterator<Item = (usize, f64)>) {
        let mining = shares.filter(|(_, share)| *share > 0.0);
        let miners = Vec::from_iter(mining.scan(0.0, |total, (node, share)| {
            *total += share;
            Some((node, *total))
        }));
        if miners != self.miners && self.given.is_none() {
            // The process has no memory, so the next find can be drawn again.
            self.miners = miners;
            self.count += 1;
            self.schedule(now);
        }
    }

    /// Draws the next find again, at another difficulty.
    pub(super) fn set_bound(&mut self, now: Micros, bound: Bound) {
        if self.given.is_none() {
            self.bound = bound;
            self.count += 1;
            self.schedule(now);
        }
    }

    /// Whether the find that was just taken also holds for a block that needs `work`.
    pub(super) fn is_enough_for(&self, work: u32) -> bool {
        let chance = to_fraction(keyed(self.seed, THINNING, self.count));
        self.given.is_some() || chance * f64::from(work) < f64::from(self.bound.work)
    }

    /// Returns the index of the node that makes the next find, and schedules the one after it. Returns
    /// `None` if the bound ends before that find.
    pub(super) fn take(&mut self) -> Option<usize> {
        if self.next_time >= self.bound.until {
            return None;
        }
        let miner = if let Some(given) = &self.given {
            given[self.count as usize].miner - 1
        } else {
            let (last, others) = self.miners.split_last().expect("a find is scheduled");
            let point = to_fraction(keyed(self.seed, MINERS, self.count)) * last.1;
            let is_before = |(_, total): &(usize, f64)| *total <= point;
            // Independent comparisons are faster than a short binary search.
            let index = match others.len() {
                ..SHORT_LIST => others.iter().filter(|miner| is_before(miner)).count(),
                _ => others.partition_point(is_before),
            };
            self.miners[index].0
        };
        self.count += 1;
        self.schedule(self.next_time);
        Some(miner)
    }

    fn schedule(&mut self, now: Micros) {
        let time = if let Some(given) = &self.given {
            let find = given.get(self.count as usize);
            find.map(|find| find.time.as_micros().min(LATEST.into()) as Micros)
        } else {
            self.miners.last().map(|(_, total)| {
                let chance = 1.0 - to_fraction(keyed(self.seed, INTERVALS, self.count));
                let difficulty = f64::from(self.bound.work) / BLOCK_WORK as f64;
                let interval = -libm::log(chance) * self.block_time / total * difficulty;
                now.saturating_add(((interval + 0.5) as Micros).max(1))
                    .min(LATEST.min(self.bound.until))
            })
        };
        self.next_time = time.unwrap_or(NEVER);
    }
}
