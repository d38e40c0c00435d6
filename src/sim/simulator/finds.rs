//! Decides when the next block is found, and by which node. Such an event is called a find.
//!
//! If the difficulty varies, finds are drawn at a lower bound of all miners' difficulties.
//! `Finds::is_enough_for` then discards some of them, so that each miner finds blocks at its own
//! rate. This is the thinning of a Poisson process.

use std::sync::Arc;
use std::time::Duration;

use super::difficulty::Bound;
use super::time::{LATEST, Micros, NEVER};
use crate::model::chain::BLOCK_WORK;
use crate::model::random::{keyed, to_fraction};

/// The random streams for the time until a find, for its miner, and for thinning. A stream is the
/// second argument of `keyed`. These count down from the maximum, because link jitter uses low
/// values.
const INTERVALS: u64 = u64::MAX - 1;
const MINERS: u64 = u64::MAX - 2;
const THINNING: u64 = u64::MAX - 3;
/// With fewer miners than this, independent comparisons are faster than a binary search.
const SHORT_LIST: usize = 16;

/// A find that the caller dictates, instead of a random one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GivenFind {
    /// The time since the start.
    pub time: Duration,
    /// The node's number.
    pub miner: usize,
}

/// A node that mines.
#[derive(PartialEq)]
struct Miner {
    node: usize,
    /// The hash rate of this miner and of those before it in the list.
    cumulative_share: f64,
}

/// The source of finds: a Poisson process, or a list that the caller has given.
pub(super) struct Finds {
    given: Option<Arc<[GivenFind]>>,
    seed: u64,
    /// The position in the given list, or else the index of the next random draw.
    count: u64,
    /// The mean interval at the start, in microseconds.
    block_time: f64,
    /// The difficulty at which finds are drawn, and the time until which it is a valid lower bound.
    bound: Bound,
    miners: Vec<Miner>,
    /// The time of the next find, or the end of `bound` if that comes first.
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
        let mut miners = Vec::new();
        let mut cumulative_share = 0.0;
        for (node, share) in shares.filter(|(_, share)| *share > 0.0) {
            cumulative_share += share;
            miners.push(Miner { node, cumulative_share });
        }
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

    /// Whether the find that was just taken yields a block, if that block needs `work`. This is
    /// true with the probability `bound.work / work`, and always for a given find.
    pub(super) fn is_enough_for(&self, work: u32) -> bool {
        let draw = to_fraction(keyed(self.seed, THINNING, self.count));
        self.given.is_some() || draw * f64::from(work) < f64::from(self.bound.work)
    }

    /// Returns the index of the node that makes the next find, and schedules the one after it. Returns
    /// `None` if the bound ends before that find.
    pub(super) fn take(&mut self) -> Option<usize> {
        if self.next_time >= self.bound.until {
            return None;
        }
        let miner = match &self.given {
            Some(given) => given[self.count as usize].miner - 1,
            None => self.draw_miner(),
        };
        self.count += 1;
        self.schedule(self.next_time);
        Some(miner)
    }

    /// Draws a node in proportion to its hash rate.
    #[inline]
    fn draw_miner(&self) -> usize {
        let (last, others) = self.miners.split_last().expect("a find is scheduled");
        let point = to_fraction(keyed(self.seed, MINERS, self.count)) * last.cumulative_share;
        let is_before = |miner: &Miner| miner.cumulative_share <= point;
        let index = if others.len() < SHORT_LIST {
            others.iter().filter(|miner| is_before(miner)).count()
        } else {
            others.partition_point(is_before)
        };
        self.miners[index].node
    }

    fn schedule(&mut self, now: Micros) {
        self.next_time = match &self.given {
            Some(given) => given
                .get(self.count as usize)
                .map_or(NEVER, |find| find.time.as_micros().min(LATEST.into()) as Micros),
            None => self.draw_time(now),
        };
    }

    /// Draws the time of the next find, after an exponential interval.
    #[inline]
    fn draw_time(&self, now: Micros) -> Micros {
        let Some(last) = self.miners.last() else {
            return NEVER;
        };
        let hash_rate = last.cumulative_share;
        // This is in (0, 1], so its logarithm is finite.
        let draw = 1.0 - to_fraction(keyed(self.seed, INTERVALS, self.count));
        let difficulty = f64::from(self.bound.work) / BLOCK_WORK as f64;
        let interval = -libm::log(draw) * self.block_time / hash_rate * difficulty;
        let rounded = ((interval + 0.5) as Micros).max(1);
        now.saturating_add(rounded).min(LATEST.min(self.bound.until))
    }
}
