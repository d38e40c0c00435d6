//! What each miner has earned and lost: its main-chain blocks and its stale blocks.
//!
//! The blocks are counted per cycle. A cycle consists of the blocks between two moments at which
//! all miners agree on the tip. Cycles are independent, so they serve as the samples for confidence
//! intervals. To bound the memory, cycles with the same numbers of blocks share one counter.

use std::collections::BTreeMap;
use std::mem::take;

use super::cycles::Mined;
use super::roster::Roster;
use crate::model::chain::BITCOIN_PERIOD;
use crate::statistics::{Flow, Moments, Sample};

/// The part of a run before Bitcoin's first retarget, or the rest. A cycle belongs to the phase of
/// its first block.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Phase {
    BeforeRetarget,
    AfterRetarget,
}

impl Phase {
    const fn at(height: u32) -> Self {
        if height < BITCOIN_PERIOD { Self::BeforeRetarget } else { Self::AfterRetarget }
    }
}

/// The blocks of one cycle, from one miner's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CycleBlocks {
    miner_stale: usize,
    miner_main: usize,
    /// The main-chain blocks of all miners.
    all_main: usize,
}

impl CycleBlocks {
    /// A cycle that consists of one main-chain block of the miner, as most of its cycles do.
    const SINGLE: Self = Self { miner_stale: 0, miner_main: 1, all_main: 1 };
}

/// The cycles in which one miner has a block.
#[derive(Debug, Clone, Default)]
struct Account {
    /// The number of cycles like [`CycleBlocks::SINGLE`].
    single_cycles: u64,
    /// How often each other kind of cycle has occurred.
    other_cycles: BTreeMap<CycleBlocks, u64>,
    /// The miner's main-chain blocks over time, indexed by [`Phase`].
    flows: [Flow; 2],
    /// The miner's stale and main-chain blocks in the cycle that is being added.
    pending_stale: usize,
    pending_main: usize,
}

/// The accounts of all miners, and the totals of all cycles.
#[derive(Debug, Clone, Default)]
pub(crate) struct Earnings {
    /// Indexed by [`Roster::miner`].
    accounts: Vec<Account>,
    /// The number of cycles that consist of one main-chain block.
    single_cycles: u64,
    /// The number of the other cycles, by their main-chain blocks.
    other_cycles: BTreeMap<usize, u64>,
    /// The seconds that the cycles took, indexed by [`Phase`].
    durations: [Moments; 2],
}

impl Earnings {
    /// Returns the miner's account, which is created on first use.
    fn account(&mut self, miner: usize) -> &mut Account {
        if miner >= self.accounts.len() {
            self.accounts.resize_with(miner + 1, Account::default);
        }
        &mut self.accounts[miner]
    }

    /// Adds a cycle that has `main` blocks in the main chain.
    #[inline]
    pub(super) fn add(&mut self, cycle: &[Mined], main: usize, seconds: f64, roster: &Roster) {
        let phase = Phase::at(cycle[0].height) as usize;
        self.durations[phase].add(seconds);
        if let [block] = cycle
            && main == 1
        {
            self.single_cycles += 1;
            let account = self.account(roster.miner(block.miner));
            account.single_cycles += 1;
            account.flows[phase].add(1, seconds);
            return;
        }

        *self.other_cycles.entry(main).or_default() += 1;
        for block in cycle {
            let account = self.account(roster.miner(block.miner));
            if block.is_stale() {
                account.pending_stale += 1;
            } else {
                account.pending_main += 1;
            }
        }
        // A miner's first block takes its pending counts, so the cycle counts once for each miner.
        for block in cycle {
            let account = self.account(roster.miner(block.miner));
            let blocks = CycleBlocks {
                miner_stale: take(&mut account.pending_stale),
                miner_main: take(&mut account.pending_main),
                all_main: main,
            };
            if blocks.miner_stale + blocks.miner_main > 0 {
                *account.other_cycles.entry(blocks).or_default() += 1;
                account.flows[phase].add(blocks.miner_main, seconds);
            }
        }
    }

    /// Adds the seconds between the last block and the end of mining to the run's last phase.
    pub(super) fn add_unfinished(&mut self, seconds: f64) {
        let has_retargeted = self.durations[Phase::AfterRetarget as usize].mean().is_some();
        let phase = if has_retargeted { Phase::AfterRetarget } else { Phase::BeforeRetarget };
        self.durations[phase as usize].add_unfinished(seconds);
    }

    /// Each kind of cycle with a block of the miner, and how often it has occurred.
    fn cycles(&self, miner: usize) -> impl Iterator<Item = (CycleBlocks, u64)> {
        self.accounts.get(miner).into_iter().flat_map(|account| {
            let others = account.other_cycles.iter().map(|(blocks, times)| (*blocks, *times));
            others.chain([(CycleBlocks::SINGLE, account.single_cycles)])
        })
    }

    /// The fraction of the miner's blocks that are stale.
    pub(super) fn stale_rate(&self, miner: usize) -> Sample {
        let mut sample = Sample::default();
        for (blocks, times) in self.cycles(miner) {
            sample.add_cycles(blocks.miner_stale, blocks.miner_stale + blocks.miner_main, times);
        }
        sample
    }

    /// The miner's fraction of the main chain.
    pub(super) fn revenue(&self, miner: usize) -> Sample {
        let cycles = self.cycles(miner);
        self.per_main_block(
            cycles.map(|(blocks, times)| ([blocks.miner_main, blocks.all_main], times)),
        )
    }

    /// Returns the rate of some event (a hit) per main-chain block. Each item of `cycles` is
    /// `([hits, main-chain blocks], number of such cycles)`. The run's other cycles are added with
    /// no hits.
    pub(super) fn per_main_block(&self, cycles: impl Iterator<Item = ([usize; 2], u64)>) -> Sample {
        let mut omitted = self.other_cycles.clone();
        *omitted.entry(1).or_default() += self.single_cycles;

        let mut sample = Sample::default();
        for ([hits, main], times) in cycles {
            sample.add_cycles(hits, main, times);
            *omitted.entry(main).or_default() -= times;
        }
        for (main, times) in omitted {
            sample.add_cycles(0, main, times);
        }
        sample
    }

    /// The miner's main-chain blocks per hour, in one phase or in the whole run.
    pub(super) fn per_hour(&self, miner: usize, phase: Option<Phase>) -> Sample {
        let flows = self.accounts.get(miner).map(|account| account.flows).unwrap_or_default();
        let in_phase = |phase: Phase| Sample::PerHour {
            flow: flows[phase as usize],
            durations: self.durations[phase as usize],
        };
        if let Some(phase) = phase {
            return in_phase(phase);
        }
        let mut whole_run = in_phase(Phase::BeforeRetarget);
        whole_run.merge(&in_phase(Phase::AfterRetarget));
        whole_run
    }
}
