//! The work that the next block needs on each branch, if the difficulty follows the hash rate.
//!
//! Miners on different branches can have different difficulties, and an emergency adjustment lowers
//! them as time passes. Finds, the events in which a miner finds a block, are therefore drawn at
//! the lowest difficulty that any miner can have. Each find is then kept with the probability
//! `lowest difficulty / its miner's difficulty`. This thinning of a Poisson process is exact.

use std::time::Duration;

use quarry_core::consensus::{ChainSpec, ParentContext, Retarget, required_bits};
use quarry_core::primitives::{BlockHash, CompactTarget};

use super::node_chain::Ranked;
use super::time::{Micros, NEVER};
use crate::model::chain::{BITCOIN_PERIOD, BLOCK_WORK, Retargeting, TARGET};
use crate::model::config::LabConfig;
use crate::model::window::{BlockId, Window};

/// The least work of a block. A real lab's easiest target needs the same work.
const MIN_WORK: u32 = 256;
/// The most work of a block. The chain work of the longest run then fits into 64 bits.
const MAX_WORK: u32 = 1 << 31;
/// The factor by which Bitcoin's difficulty can change at most.
const MAX_BITCOIN_STEP: f64 = 4.0;
const SECOND: Micros = 1_000_000;
/// The list of possible tips is cleaned at every find while it is shorter than this.
const SHORT_LIST: usize = 64;

/// What a block determines about the difficulty of its children.
#[derive(Debug, Clone, Copy)]
struct ChildDifficulty {
    /// The work of a child without an emergency adjustment.
    work: u32,
    /// For Quarry's rule, the target of a child without an emergency adjustment.
    base: CompactTarget,
    /// For Quarry's rule, when the block was found. For Bitcoin's rule, when the first block of its
    /// period was found.
    time: Micros,
}

/// A block on which a node mines, or may come to mine.
struct PossibleTip {
    chain_work: u64,
    child: ChildDifficulty,
}

/// The least work and the earliest time among the children of some tips.
#[derive(Clone, Copy)]
struct Easiest {
    work: u32,
    time: Micros,
}

impl Easiest {
    fn including(self, child: ChildDifficulty) -> Self {
        Self { work: self.work.min(child.work), time: self.time.min(child.time) }
    }
}

/// The timing of the emergency adjustment, in seconds.
struct Emergency {
    /// The wait for a block after which the adjustment begins.
    stall_after: u64,
    /// The time in which the adjustment doubles the target.
    doubling: u64,
}

/// The difficulty adjustment: Quarry's after every block, or Bitcoin's after each period of blocks.
enum Rule {
    Quarry(Box<ChainSpec>),
    Bitcoin { intended_period_micros: f64 },
}

/// A lower bound on the difficulty: until the time `until`, every miner's next block needs at least
/// `work` expected hashes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bound {
    pub(super) work: u32,
    pub(super) until: Micros,
}

/// Tracks the difficulty on every branch, and a lower bound over the branches that can be mined on.
pub(super) struct Difficulty {
    rule: Rule,
    /// For each block in memory, the difficulty of its children.
    children: Window<ChildDifficulty>,
    possible_tips: Vec<PossibleTip>,
    /// The length of `possible_tips` at which it is cleaned, unless it is short.
    clean_at: usize,
    /// The minimum over `possible_tips`.
    easiest: Easiest,
}

/// The expected hashes for a target, limited to the range that the simulator supports.
fn work_of(bits: CompactTarget) -> u32 {
    let work = bits.to_target().map_or(f64::MAX, |target| target.work().to_f64());
    (work as u32).clamp(MIN_WORK, MAX_WORK)
}

/// Computes a target with the real node's `required_bits`. `solve` is the parent's solve time and
/// `wait` the time since the parent, in whole seconds like timestamps.
///
/// The rule depends only on these differences, so the timestamps are made up to start at 0. They
/// therefore fit into 32 bits however long the run is.
fn quarry_bits(
    spec: &ChainSpec,
    base: CompactTarget,
    solve: Option<u64>,
    wait: u64,
) -> CompactTarget {
    // Cap both durations, so that their sum cannot overflow.
    let seconds = |time: u64| time.min((u32::MAX / 2).into()) as u32;
    let latest_time = solve.map_or(0, seconds);
    let parent = ParentContext {
        hash: BlockHash::ZERO,
        height: 0,
        latest_time,
        base,
        latest_time_before: solve.map(|_| 0),
        median_time_past: 0,
    };
    required_bits(spec, &parent, latest_time + seconds(wait)).bits
}

impl Difficulty {
    /// Returns `None` if the difficulty is fixed.
    pub(super) fn new(config: &LabConfig) -> Option<Self> {
        let rule = match config.retargeting {
            Retargeting::None => return None,
            Retargeting::Quarry => Rule::Quarry(Box::new(config.chain.clone())),
            Retargeting::Bitcoin => {
                let spacing = Duration::from_secs(config.chain.target_spacing.into());
                let interval = config.interval().unwrap_or(spacing);
                let intended_period_micros =
                    interval.as_micros() as f64 * f64::from(BITCOIN_PERIOD);
                Rule::Bitcoin { intended_period_micros }
            }
        };
        let genesis = ChildDifficulty { work: BLOCK_WORK as u32, base: TARGET, time: 0 };
        let mut children = Window::default();
        children.push(genesis);
        Some(Self {
            rule,
            children,
            possible_tips: vec![PossibleTip { chain_work: BLOCK_WORK, child: genesis }],
            clean_at: 0,
            easiest: Easiest { work: genesis.work, time: 0 },
        })
    }

    /// Returns `None` if the rule has no emergency adjustment.
    fn emergency(&self) -> Option<Emergency> {
        let Rule::Quarry(spec) = &self.rule else {
            return None;
        };
        match spec.retarget {
            Retarget::Exponential { stall_after, stall_doubling, .. } => {
                Some(Emergency { stall_after: stall_after.into(), doubling: stall_doubling.into() })
            }
            Retarget::Fixed => None,
        }
    }

    /// The work of a child of `parent` that is found at `now`.
    pub(super) fn work(&self, parent: BlockId, now: Micros) -> u32 {
        let child = self.children[parent];
        let wait = now / SECOND - child.time / SECOND;
        match (&self.rule, self.emergency()) {
            (Rule::Quarry(spec), Some(emergency)) if wait > emergency.stall_after => {
                // `child.base` accounts for the parent's solve time already.
                let solve = None;
                work_of(quarry_bits(spec, child.base, solve, wait))
            }
            _ => child.work,
        }
    }

    /// Adds the next block, which is a child of `parent`.
    pub(super) fn add(&mut self, block: Ranked, parent: BlockId, now: Micros) {
        let mut child = self.children[parent];
        match &self.rule {
            Rule::Quarry(spec) => {
                let solve = now / SECOND - child.time / SECOND;
                let wait = 0;
                child.base = quarry_bits(spec, child.base, Some(solve), wait);
                child.work = work_of(child.base);
                child.time = now;
            }
            // As in Bitcoin, the time of a period leaves out the interval before its first block.
            Rule::Bitcoin { intended_period_micros } => {
                let position = block.height % BITCOIN_PERIOD;
                if position == 0 {
                    child.time = now;
                } else if position == BITCOIN_PERIOD - 1 {
                    let speedup = intended_period_micros / (now - child.time) as f64;
                    let step = speedup.clamp(1.0 / MAX_BITCOIN_STEP, MAX_BITCOIN_STEP);
                    let work = (f64::from(child.work) * step).round() as u32;
                    child.work = work.clamp(MIN_WORK, MAX_WORK);
                }
            }
        }
        self.children.push(child);
        self.add_possible_tip(block.work, child);
    }

    fn add_possible_tip(&mut self, chain_work: u64, child: ChildDifficulty) {
        self.possible_tips.push(PossibleTip { chain_work, child });
        self.easiest = self.easiest.including(child);
    }

    /// Lists the possible tips again, because a node with an old tip may have begun to mine.
    pub(super) fn reset_tips(&mut self, blocks: impl Iterator<Item = Ranked>) {
        self.possible_tips.clear();
        self.easiest = Easiest { work: MAX_WORK, time: NEVER };
        self.clean_at = 0;
        for block in blocks {
            self.add_possible_tip(block.work, self.children[block.block]);
        }
    }

    /// Returns a lower bound on the difficulty from `now` on. `lowest_tip_work` is the least chain
    /// work on which a node mines. A node never moves to a tip with less.
    pub(super) fn bound(&mut self, now: Micros, lowest_tip_work: u64) -> Bound {
        let tip_count = self.possible_tips.len();
        if tip_count < SHORT_LIST || tip_count >= self.clean_at {
            self.clean_possible_tips(now, lowest_tip_work);
        }
        let Some(Emergency { stall_after, doubling }) = self.emergency() else {
            return Bound { work: self.easiest.work, until: NEVER };
        };

        // The emergency adjustment halves the work in each doubling period after the stall begins.
        // Assume the end of the current period, which gives a bound that holds until then.
        let since = self.easiest.time.min(now) / SECOND;
        let doublings = (now / SECOND - since).saturating_sub(stall_after) / doubling;
        let shift = doublings.min(u64::from(u32::BITS - 1));
        let work = (self.easiest.work >> shift).max(MIN_WORK);
        let until = match work {
            MIN_WORK => NEVER,
            _ => (since + stall_after + (doublings + 1) * doubling) * SECOND,
        };
        Bound { work, until }
    }

    /// Removes the tips that no node can move to any more.
    fn clean_possible_tips(&mut self, now: Micros, lowest_tip_work: u64) {
        self.possible_tips.retain(|tip| tip.chain_work >= lowest_tip_work);
        self.clean_at = 2 * self.possible_tips.len();
        let hardest = Easiest { work: MAX_WORK, time: now };
        self.easiest =
            self.possible_tips.iter().fold(hardest, |easiest, tip| easiest.including(tip.child));
    }

    pub(super) fn drop_before(&mut self, block: BlockId) {
        self.children.drop_before(block);
    }
}
