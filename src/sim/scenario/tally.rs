//! The statistics of a run's blocks, which are added up one cycle after another in bounded memory.

use super::contests::Contests;
use super::cycles::{Mined, cycles};
use super::earnings::{Earnings, Phase};
use super::excerpt::Excerpt;
use super::ideal::{IdealRace, IdealSelfish};
use super::reorg_events::ReorgEvents;
use super::roster::Roster;
use crate::statistics::{Histogram, Moments, Sample};

/// Maximum number of points of a [`Growth`]. It is even.
const GROWTH_POINTS: usize = 400;
/// After this many finds, the histogram of the intervals takes one in [`INTERVAL_STRIDE`], because the
/// logarithm is slow. Only a plot uses it.
const ALL_INTERVALS: u64 = 1 << 16;
const INTERVAL_STRIDE: u64 = 16;

/// The blocks that had been found at some time.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct GrowthPoint {
    pub(crate) time: f64,
    /// Those of the main chain, and the stale ones.
    pub(crate) counts: [u64; 2],
    /// The attackers' blocks in the main chain.
    pub(crate) own: u64,
    /// The expected hashes for the latest block of the main chain.
    pub(crate) work: u64,
}

/// The numbers of blocks over time, at evenly spaced finds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Growth {
    points: Vec<GrowthPoint>,
    last: GrowthPoint,
    /// One less than the finds from one point to the next, which are a power of two.
    mask: u64,
}

impl Growth {
    fn add(&mut self, block: &Mined, is_own: bool) {
        let last = &mut self.last;
        last.time = block.time;
        if !block.is_stale() {
            last.own += u64::from(is_own);
            last.work = block.work;
        }
        last.counts[usize::from(block.is_stale())] += 1;
        if (last.counts[0] + last.counts[1]) & self.mask != 0 {
            return;
        }
        self.points.push(self.last);
        if self.points.len() == GROWTH_POINTS {
            self.points = self.points.iter().copied().skip(1).step_by(2).collect();
            self.mask = 2 * self.mask + 1;
        }
    }

    pub(crate) fn points(&self) -> impl Iterator<Item = GrowthPoint> {
        let last = Some(self.last).filter(|last| self.points.last().is_some_and(|at| at != last));
        self.points.iter().copied().chain(last)
    }
}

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
    pub(crate) ideal_selfish: IdealSelfish,
    /// Set if the only attacker races.
    pub(crate) ideal_race: Option<IdealRace>,
    pub(crate) growth: Growth,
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
        // Most cycles are one honest block of the main chain, and these are added to the samples at once.
        let mut plain = 0;
        for cycle in cycles(mined) {
            match self.add_cycle(cycle) {
                (1, 0) if cycle.len() == 1 => plain += 1,
                (main, own) => self.add_to_samples(cycle.len(), main, own, 1),
            }
        }
        self.add_to_samples(1, 1, 0, plain);
    }

    /// Adds the time from the last find to the end of mining. Without it, runs that end by time would
    /// seem to find their blocks faster.
    pub(super) fn end_at(&mut self, time: f64) {
        let seconds = (time - self.last_time).max(0.0);
        self.intervals.add_unfinished(seconds);
        self.earnings.add_unfinished(seconds);
    }

    fn add_to_samples(&mut self, found: usize, main: usize, own: usize, times: u64) {
        self.stale_rate.add_cycles(found - main, found, times);
        if self.roster.has_attackers() {
            self.revenue.add_cycles(own, main, times);
        }
    }

    /// Returns the blocks that the cycle has in the main chain, and the attackers' among them.
    fn add_cycle(&mut self, cycle: &[Mined]) -> (usize, usize) {
        let (mut main, mut own, began) = (0, 0, self.last_time);
        for block in cycle {
            let is_own = self.roster.is_attacker(block.miner);
            if !block.is_stale() {
                if block.miner >= self.by_miner.len() {
                    self.by_miner.resize(block.miner + 1, 0);
                }
                self.by_miner[block.miner] += 1;
                main += 1;
                own += usize::from(is_own);
            }
            let origin = (block.miner as u64) << 32 | block.parent.unwrap_or(0) as u64;
            let bits = self.checksum.rotate_left(23) ^ block.time.to_bits() ^ origin;
            self.checksum = bits.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let interval = (block.time - self.last_time).max(0.0);
            self.last_time = block.time;
            self.intervals.add(interval);
            match self.growth.last.counts.iter().sum() {
                ..ALL_INTERVALS => self.interval_distribution.add(interval),
                found if found % INTERVAL_STRIDE == 0 => {
                    self.interval_distribution.add_times(interval, INTERVAL_STRIDE)
                }
                _ => {}
            }
            match &mut self.ideal_race {
                Some(race) => race.add(is_own),
                None => self.ideal_selfish.add(is_own),
            }
            self.growth.add(block, is_own);
        }
        if main < cycle.len() {
            let top = cycle.iter().map(|block| block.height).max();
            self.reorg_events.end_cycle(top.unwrap_or(0), main);
        }
        self.excerpt.add(cycle);
        (self.earnings).add(cycle, main, (self.last_time - began).max(0.0), &self.roster);
        if self.roster.has_attackers() {
            self.contests.add(cycle, &self.roster);
        }
        (main, own)
    }

    /// The fraction of the blocks that are stale, of a node or of the group that it belongs to.
    pub(crate) fn stale_rate_of(&self, node: usize) -> Sample {
        self.earnings.stale_rate(self.roster.miner(node))
    }

    /// The fraction of the main chain that such a miner has found.
    pub(crate) fn revenue_of(&self, node: usize) -> Sample {
        self.earnings.revenue(self.roster.miner(node))
    }

    /// The main-chain blocks per hour of such a miner, in one phase or in the whole run.
    pub(crate) fn revenue_per_hour(&self, node: usize, phase: Option<Phase>) -> Sample {
        self.earnings.per_hour(self.roster.miner(node), phase)
    }

    /// The reorg events per main-chain block, from each of some depths on.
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
            None => self.growth.last.counts[0] as usize,
        }
    }
}
