//! The statistics of a run's blocks, which are added up one cycle after another in bounded memory.

use super::contests::Contests;
use super::cycles::{Mined, cycles};
use super::excerpt::Excerpt;
use super::ideal::{IdealRace, IdealSelfish};
use crate::lab::statistics::{Histogram, Moments, Sample};

/// Maximum number of points of a [`Growth`]. It is even.
const GROWTH_POINTS: usize = 400;

/// The numbers of main-chain blocks and of stale blocks that had been found at some time.
pub(crate) type GrowthPoint = (f64, [u64; 2]);

/// The numbers of blocks over time, at evenly spaced finds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Growth {
    points: Vec<GrowthPoint>,
    last: GrowthPoint,
    /// One less than the finds from one point to the next, which are a power of two.
    mask: u64,
}

impl Growth {
    fn add(&mut self, block: &Mined) {
        let (time, counts) = &mut self.last;
        *time = block.time;
        counts[usize::from(block.is_stale())] += 1;
        if (counts[0] + counts[1]) & self.mask != 0 {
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

#[derive(Debug, Clone)]
pub(crate) struct Tally {
    attacker: Option<usize>,
    /// The fraction of the finds that are stale.
    pub(crate) stale_rate: Sample,
    /// The attacker's fraction of the main chain.
    pub(crate) revenue: Sample,
    /// The blocks of the main chain, by the number of their miner.
    by_miner: Vec<usize>,
    /// The time before each find, from the previous find or the start.
    pub(crate) intervals: Moments,
    pub(crate) interval_distribution: Histogram,
    /// The time of the last find, or of the start.
    pub(super) last_time: f64,
    pub(crate) contests: Contests,
    pub(crate) ideal_selfish: IdealSelfish,
    /// Set if the attacker races.
    pub(crate) ideal_race: Option<IdealRace>,
    pub(crate) growth: Growth,
    pub(crate) excerpt: Excerpt,
}

impl Tally {
    pub(super) fn new(attacker: Option<usize>) -> Self {
        Self {
            attacker,
            stale_rate: Sample::proportion(0, 0),
            revenue: Sample::proportion(0, 0),
            by_miner: Vec::new(),
            intervals: Moments::default(),
            interval_distribution: Histogram::default(),
            last_time: 0.0,
            contests: Contests::default(),
            ideal_selfish: IdealSelfish::default(),
            ideal_race: None,
            growth: Growth::default(),
            excerpt: Excerpt::default(),
        }
    }

    /// Adds whole cycles. Only the last call may end with an unfinished one.
    pub(super) fn add(&mut self, mined: &[Mined]) {
        cycles(mined).for_each(|cycle| self.add_cycle(cycle));
    }

    fn add_cycle(&mut self, cycle: &[Mined]) {
        let (mut main, mut own) = (0, 0);
        for block in cycle {
            let is_own = Some(block.miner) == self.attacker;
            if !block.is_stale() {
                if block.miner >= self.by_miner.len() {
                    self.by_miner.resize(block.miner + 1, 0);
                }
                self.by_miner[block.miner] += 1;
                main += 1;
                own += usize::from(is_own);
            }
            let interval = (block.time - self.last_time).max(0.0);
            self.last_time = block.time;
            self.intervals.add(interval);
            self.interval_distribution.add(interval);
            match &mut self.ideal_race {
                Some(race) => race.add(is_own),
                None => self.ideal_selfish.add(is_own),
            }
            self.growth.add(block);
        }
        self.stale_rate.add_cycle(cycle.len() - main, cycle.len());
        self.excerpt.add(cycle);
        if let Some(attacker) = self.attacker {
            self.revenue.add_cycle(own, main);
            self.contests.add(cycle, attacker);
        }
    }

    /// The blocks of the main chain that `miner` found or, without one, that any node found.
    pub(crate) fn main_chain_blocks(&self, miner: Option<usize>) -> usize {
        match miner {
            Some(miner) => self.by_miner.get(miner).copied().unwrap_or(0),
            None => self.growth.last.1[0] as usize,
        }
    }
}
