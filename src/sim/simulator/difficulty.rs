//! The work that the next block needs on each branch, if the difficulty follows the hash rate.
//!
//! Miners on different branches can have different difficulties, and an emergency adjustment lowers
//! them as time passes. Finds are therefore drawn at the lowest difficulty that any miner can have,
//! and each is kept with the ratio of that to its miner's difficulty. This is the thinning of a Poisson
//! process, and is exact.

use std::time::Duration;

use quarry_core::consensus::{ChainSpec, ParentContext, Retarget, required_bits};
use quarry_core::primitives::{BlockHash, CompactTarget};

use super::node_chain::Ranked;
use super::time::{Micros, NEVER};
use crate::model::chain::{BITCOIN_PERIOD, BLOCK_WORK, Retargeting, TARGET};
use crate::model::config::LabConfig;
use crate::model::window::{BlockId, Window};

/// The least work of a block, which a real lab's easiest target has too.
const MIN_WORK: u32 = 256;
/// The most work of a block. The chain work of the longest run then fits into 64 bits.
const MAX_WORK: u32 = 1 << 31;
/// The factor by which Bitcoin's difficulty can change at most.
const MAX_BITCOIN_STEP: f64 = 4.0;
const SECOND: Micros = 1_000_000;
/// The list of possible tips is cleaned at every find while it is shorter than this.
const SHORT_LIST: usize = 64;

/// What a block determines about its children.
#[derive(Debug, Clone, Copy)]
struct Next {
    /// Their work without an emergency adjustment.
    work: u32,
    /// Their target in that case, for Quarry's rule.
    base: CompactTarget,
    /// When this block was found, for Quarry's rule. For Bitcoin's, when the first block of its period
    /// was.
    time: Micros,
}

enum Rule {
    Quarry(Box<ChainSpec>),
    /// With the intended duration of a period, in microseconds.
    Bitcoin(f64),
}

/// No miner's next block needs less than `work` before the time `until`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bound {
    pub(super) work: u32,
    pub(super) until: Micros,
}

pub(super) struct Difficulty {
    rule: Rule,
    next: Window<Next>,
    /// The blocks on which a node mines or may come to mine, with their chain work.
    possible_tips: Vec<(u64, Next)>,
    /// The length of that list at which it is cleaned, unless it is short.
    clean_at: usize,
    /// The least work and the earliest time in that list.
    easiest: (u32, Micros),
}

fn work_of(bits: CompactTarget) -> u32 {
    let work = (bits.to_target()).map_or(f64::MAX, |target| target.work().to_f64());
    (work as u32).clamp(MIN_WORK, MAX_WORK)
}

/// Applies the node's own rule. `solve` is the parent's solve time and `wait` the time since the
/// parent, in whole seconds like timestamps. Only these differences matter, so no run is too long.
fn quarry_bits(
    spec: &ChainSpec,
    base: CompactTarget,
    solve: Option<u64>,
    wait: u64,
) -> CompactTarget {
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
                Rule::Bitcoin(interval.as_micros() as f64 * f64::from(BITCOIN_PERIOD))
            }
        };
        let genesis = Next { work: BLOCK_WORK as u32, base: TARGET, time: 0 };
        let mut next = Window::default();
        next.push(genesis);
        Some(Self {
            rule,
            next,
            possible_tips: vec![(BLOCK_WORK, genesis)],
            clean_at: 0,
            easiest: (genesis.work, 0),
        })
    }

    /// The seconds before the emergency adjustment begins, and between its steps.
    fn emergency(&self) -> Option<(u64, u64)> {
        let Rule::Quarry(spec) = &self.rule else {
            return None;
        };
        match spec.retarget {
            Retarget::Exponential { stall_after, stall_doubling, .. } => {
                Some((stall_after.into(), stall_doubling.into()))
            }
            Retarget::Fixed => None,
        }
    }

    /// The work of a child of `parent` that is found at `now`.
    pub(super) fn work(&self, parent: BlockId, now: Micros) -> u32 {
        let next = self.next[parent];
        let wait = now / SECOND - next.time / SECOND;
        match (&self.rule, self.emergency()) {
            (Rule::Quarry(spec), Some((stall_after, _))) if wait > stall_after => {
                work_of(quarry_bits(spec, next.base, None, wait))
            }
            _ => next.work,
        }
    }

    /// Adds the next block, which is a child of `parent`.
    pub(super) fn add(&mut self, block: Ranked, parent: BlockId, now: Micros) {
        let mut next = self.next[parent];
        match &self.rule {
            Rule::Quarry(spec) => {
                let solve = now / SECOND - next.time / SECOND;
                next.base = quarry_bits(spec, next.base, Some(solve), 0);
                (next.work, next.time) = (work_of(next.base), now);
            }
            // As in Bitcoin, the time of a period leaves out the interval before its first block.
            Rule::Bitcoin(intended) => match block.height % BITCOIN_PERIOD {
                0 => next.time = now,
                last if last == BITCOIN_PERIOD - 1 => {
                    let step = intended / (now - next.time) as f64;
                    let step = step.clamp(1.0 / MAX_BITCOIN_STEP, MAX_BITCOIN_STEP);
                    let work = (f64::from(next.work) * step).round() as u32;
                    next.work = work.clamp(MIN_WORK, MAX_WORK);
                }
                _ => {}
            },
        }
        self.next.push(next);
        self.add_possible_tip(block.work, next);
    }

    fn add_possible_tip(&mut self, chain_work: u64, next: Next) {
        self.possible_tips.push((chain_work, next));
        self.easiest = (self.easiest.0.min(next.work), self.easiest.1.min(next.time));
    }

    /// Lists the possible tips again, because a node with an old tip may have begun to mine.
    pub(super) fn reset_tips(&mut self, blocks: impl Iterator<Item = Ranked>) {
        self.possible_tips.clear();
        (self.easiest, self.clean_at) = ((MAX_WORK, NEVER), 0);
        for block in blocks {
            self.add_possible_tip(block.work, self.next[block.block]);
        }
    }

    /// Returns the bound from `now` on. `lowest_tip` is the least chain work on which a node mines; a
    /// node never moves to a tip with less.
    pub(super) fn bound(&mut self, now: Micros, lowest_tip: u64) -> Bound {
        if !(SHORT_LIST..self.clean_at).contains(&self.possible_tips.len()) {
            self.possible_tips.retain(|(work, _)| *work >= lowest_tip);
            self.clean_at = 2 * self.possible_tips.len();
            let lower = |(work, time): (u32, Micros), (_, next): &(u64, Next)| {
                (work.min(next.work), time.min(next.time))
            };
            self.easiest = self.possible_tips.iter().fold((MAX_WORK, now), lower);
        }
        let (work, since) = (self.easiest.0, self.easiest.1.min(now) / SECOND);
        let Some((stall_after, step)) = self.emergency() else {
            return Bound { work, until: NEVER };
        };
        let doublings = (now / SECOND - since).saturating_sub(stall_after) / step;
        let work = (work >> doublings.min(31)).max(MIN_WORK);
        let until = match work {
            MIN_WORK => NEVER,
            _ => (since + stall_after + (doublings + 1) * step) * SECOND,
        };
        Bound { work, until }
    }

    pub(super) fn drop_before(&mut self, block: BlockId) {
        self.next.drop_before(block);
    }
}
