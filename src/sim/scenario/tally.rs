//! The statistics of a run's blocks, which are added up in bounded memory.
//!
//! A find is the event that a miner finds a block, whether or not that block later becomes stale.
//! The finds are added one cycle at a time. A cycle ends when all miners agree on the tip, which
//! makes the cycles independent samples. An attacker is a node with a mining strategy.

use super::contests::Contests;
use super::cycles::{Mined, cycles};
use super::earnings::{Earnings, Phase};
use super::excerpt::Excerpt;
use super::ideal::{IdealRace, IdealSelfish};
use super::reorg_events::ReorgEvents;
use super::roster::Roster;
use crate::statistics::{Histogram, Moments, Sample};

/// Maximum number of points of a `Growth`. It must be even, so that halving keeps the last point.
const GROWTH_POINTS: usize = 400;
/// After this many finds, the histogram of the intervals takes one in [`INTERVAL_STRIDE`], because the
/// logarithm is slow. Only a plot uses the histogram.
const UNSAMPLED_INTERVALS: u64 = 1 << 16;
const INTERVAL_STRIDE: u64 = 16;
/// 2^64 divided by the golden ratio, which mixes the bits of the checksum.
const CHECKSUM_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The numbers of blocks that had been found by `time`, which is in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct GrowthPoint {
    pub(crate) time: f64,
    pub(crate) main_blocks: u64,
    pub(crate) stale_blocks: u64,
    /// The attackers' blocks in the main chain.
    pub(crate) attacker_blocks: u64,
    /// The expected hashes for the latest block of the main chain.
    pub(crate) work: u64,
}

/// The numbers of blocks over time, at evenly spaced finds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Growth {
    points: Vec<GrowthPoint>,
    /// The totals after the latest find.
    last: GrowthPoint,
    /// The number of finds from one point to the next, minus one. That number is a power of two.
    stride_mask: u64,
}

impl Growth {
    fn add(&mut self, block: &Mined, is_attacker: bool) {
        self.last.time = block.time;
        if block.is_stale() {
            self.last.stale_blocks += 1;
        } else {
            self.last.main_blocks += 1;
            self.last.attacker_blocks += u64::from(is_attacker);
            self.last.work = block.work;
        }
        // Keep a point only if the number of finds is a multiple of the stride.
        if self.found() & self.stride_mask != 0 {
            return;
        }

        self.points.push(self.last);
        if self.points.len() == GROWTH_POINTS {
            // Drop every other point, and double the stride.
            self.points = self.points.iter().copied().skip(1).step_by(2).collect();
            self.stride_mask = 2 * self.stride_mask + 1;
        }
    }

    const fn found(&self) -> u64 {
        self.last.main_blocks + self.last.stale_blocks
    }

    /// The evenly spaced points, followed by the last find if that is not one of them.
    pub(crate) fn points(&self) -> impl Iterator<Item = GrowthPoint> {
        let lacks_last = self.points.last().is_some_and(|point| *point != self.last);
        self.points.iter().copied().chain(lacks_last.then_some(self.last))
    }
}

/// The numbers of blocks in one cycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CycleSummary {
    found: usize,
    main: usize,
    /// The attackers' blocks in the main chain.
    attacker_main: usize,
}

impl CycleSummary {
    /// One honest block in the main chain.
    const PLAIN: Self = Self { found: 1, main: 1, attacker_main: 0 };
}

/// All statistics of the blocks that have been added so far.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    roster: Roster,
    /// The fraction of the finds that are stale.
    pub(crate) stale_rate: Sample,
    /// The attackers' fraction of the main chain.
    pub(crate) revenue: Sample,
    earnings: Earnings,
    /// The blocks of the main chain, by the number of their miner.
    by_miner: Vec<usize>,
    /// The time before each find, from the previous find or the start.
    pub(crate) intervals: Moments,
    pub(crate) interval_distribution: Histogram,
    /// The time of the last find, or of the start.
    pub(super) last_time: f64,
    pub(crate) contests: Contests,
    pub(crate) reorg_events: ReorgEvents,
    /// What a selfish miner would have earned from the same finds without network delays.
    pub(crate) ideal_selfish: IdealSelfish,
    /// The same for double-spend attempts. If the only attacker has the `race` strategy, this is
    /// set and is updated in place of `ideal_selfish`.
    pub(crate) ideal_race: Option<IdealRace>,
    pub(crate) growth: Growth,
    /// The blocks that the report draws.
    pub(crate) excerpt: Excerpt,
    /// A checksum of the time, the miner and the parent of every block.
    pub checksum: u64,
}

impl Tally {
    pub(super) fn new(roster: Roster) -> Self {
        Self { roster, ..Self::default() }
    }

    /// Adds whole cycles. Only the last call may end with an unfinished one.
    pub(super) fn add(&mut self, mined: &[Mined]) {
        // Most cycles are plain, and it is faster to add them to the samples together.
        let mut plain_cycles = 0;
        for cycle in cycles(mined) {
            let summary = self.add_cycle(cycle);
            if summary == CycleSummary::PLAIN {
                plain_cycles += 1;
            } else {
                self.add_to_samples(summary, 1);
            }
        }
        self.add_to_samples(CycleSummary::PLAIN, plain_cycles);
    }

    /// Adds the time from the last find to the end of mining. Without it, runs that end by time would
    /// seem to find their blocks faster.
    pub(super) fn end_at(&mut self, time: f64) {
        let seconds = (time - self.last_time).max(0.0);
        self.intervals.add_unfinished(seconds);
        self.earnings.add_unfinished(seconds);
    }

    /// Adds `times` cycles like `cycle` to `stale_rate` and `revenue`.
    fn add_to_samples(&mut self, cycle: CycleSummary, times: u64) {
        self.stale_rate.add_cycles(cycle.found - cycle.main, cycle.found, times);
        if self.roster.has_attackers() {
            self.revenue.add_cycles(cycle.attacker_main, cycle.main, times);
        }
    }

    /// Adds a cycle to everything except `stale_rate` and `revenue`.
    fn add_cycle(&mut self, cycle: &[Mined]) -> CycleSummary {
        let began = self.last_time;
        let mut summary = CycleSummary { found: cycle.len(), main: 0, attacker_main: 0 };
        for block in cycle {
            let is_attacker = self.roster.is_attacker(block.miner);
            if !block.is_stale() {
                self.credit(block.miner);
                summary.main += 1;
                summary.attacker_main += usize::from(is_attacker);
            }
            self.update_checksum(block);
            self.add_interval(block.time);
            match &mut self.ideal_race {
                Some(race) => race.add(is_attacker),
                None => self.ideal_selfish.add(is_attacker),
            }
            self.growth.add(block, is_attacker);
        }

        if summary.main < summary.found {
            let top = cycle.iter().map(|block| block.height).max();
            self.reorg_events.end_cycle(top.unwrap_or(0), summary.main);
        }
        self.excerpt.add(cycle);
        let duration = (self.last_time - began).max(0.0);
        self.earnings.add(cycle, summary.main, duration, &self.roster);
        if self.roster.has_attackers() {
            self.contests.add(cycle, &self.roster);
        }
        summary
    }

    /// Counts a main-chain block for its miner.
    fn credit(&mut self, miner: usize) {
        if miner >= self.by_miner.len() {
            self.by_miner.resize(miner + 1, 0);
        }
        self.by_miner[miner] += 1;
    }

    fn update_checksum(&mut self, block: &Mined) {
        let origin = ((block.miner as u64) << 32) | block.parent.unwrap_or(0) as u64;
        let bits = self.checksum.rotate_left(23) ^ block.time.to_bits() ^ origin;
        self.checksum = bits.wrapping_mul(CHECKSUM_MULTIPLIER);
    }

    /// Adds the interval before a find at `time`, which `growth` does not include yet.
    fn add_interval(&mut self, time: f64) {
        let interval = (time - self.last_time).max(0.0);
        self.last_time = time;
        self.intervals.add(interval);

        let found = self.growth.found();
        if found < UNSAMPLED_INTERVALS {
            self.interval_distribution.add(interval);
        } else if found.is_multiple_of(INTERVAL_STRIDE) {
            self.interval_distribution.add_times(interval, INTERVAL_STRIDE);
        }
    }

    /// The fraction of the blocks that are stale, of a node or of the group that it belongs to.
    pub(crate) fn stale_rate_of(&self, node: usize) -> Sample {
        self.earnings.stale_rate(self.roster.miner(node))
    }

    /// The fraction of the main chain that a node, or the group that it belongs to, has found.
    pub(crate) fn revenue_of(&self, node: usize) -> Sample {
        self.earnings.revenue(self.roster.miner(node))
    }

    /// The main-chain blocks per hour of a node or its group, in one phase or in the whole run.
    pub(crate) fn revenue_per_hour(&self, node: usize, phase: Option<Phase>) -> Sample {
        self.earnings.per_hour(self.roster.miner(node), phase)
    }

    /// The reorg events per main-chain block, for each of several minimum depths.
    pub(crate) fn reorg_rates(&self) -> impl Iterator<Item = (u32, Sample)> {
        self.reorg_events.cycles().map(|(depth, cycles)| {
            let cycles = cycles.iter().map(|(cycle, times)| (*cycle, *times));
            (depth, self.earnings.per_main_block(cycles))
        })
    }

    /// The blocks of the main chain that `miner` found or, without one, that any node found.
    pub(crate) fn main_chain_blocks(&self, miner: Option<usize>) -> usize {
        match miner {
            Some(miner) => self.by_miner.get(miner).copied().unwrap_or(0),
            None => self.growth.last.main_blocks as usize,
        }
    }
}
