//! What each miner has earned and lost, with the cycles as independent samples.

use std::collections::BTreeMap;

use super::cycles::Mined;
use super::roster::Roster;
use crate::model::chain::BITCOIN_PERIOD;
use crate::statistics::{Flow, Moments, Sample};

/// The part of a run before Bitcoin's first retarget, and the rest. A cycle belongs where it begins.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Phase {
    BeforeRetarget,
    AfterRetarget,
}

#[derive(Debug, Clone, Default)]
struct Account {
    /// The cycles that consist of one main-chain block of this miner, which most cycles are.
    single: u64,
    /// The other cycles with a block of this miner, by its stale blocks, its main-chain blocks, and
    /// all main-chain blocks.
    others: BTreeMap<[usize; 3], u64>,
    flows: [Flow; 2],
    /// Its stale and its main-chain blocks in the cycle that is being added.
    pending: [usize; 2],
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Earnings {
    /// By [`Roster::miner`].
    accounts: Vec<Account>,
    single: u64,
    /// The number of the other cycles, by their main-chain blocks.
    others: BTreeMap<usize, u64>,
    /// The seconds that the cycles of each phase took.
    durations: [Moments; 2],
}

impl Earnings {
    fn account(&mut self, miner: usize) -> &mut Account {
        if miner >= self.accounts.len() {
            self.accounts.resize_with(miner + 1, Account::default);
        }
        &mut self.accounts[miner]
    }

    /// Adds a cycle that has `main` blocks in the main chain.
    #[inline]
    pub(super) fn add(&mut self, cycle: &[Mined], main: usize, seconds: f64, roster: &Roster) {
        let phase = usize::from(cycle[0].height >= BITCOIN_PERIOD);
        self.durations[phase].add(seconds);
        if let ([block], 1) = (cycle, main) {
            self.single += 1;
            let account = self.account(roster.miner(block.miner));
            account.single += 1;
            return account.flows[phase].add(1, seconds);
        }
        *self.others.entry(main).or_default() += 1;
        for block in cycle {
            self.account(roster.miner(block.miner)).pending[usize::from(!block.is_stale())] += 1;
        }
        for block in cycle {
            let account = self.account(roster.miner(block.miner));
            let [stale, own] = std::mem::take(&mut account.pending);
            if stale + own > 0 {
                *account.others.entry([stale, own, main]).or_default() += 1;
                account.flows[phase].add(own, seconds);
            }
        }
    }

    /// Adds a time without a find to the last phase.
    pub(super) fn add_unfinished(&mut self, seconds: f64) {
        let phase = usize::from(self.durations[1].mean().is_some());
        self.durations[phase].add_unfinished(seconds);
    }

    /// The cycles with a block of the miner, as in [`Account::others`].
    fn cycles(&self, miner: usize) -> impl Iterator<Item = ([usize; 3], u64)> {
        self.accounts.get(miner).into_iter().flat_map(|account| {
            let others = account.others.iter().map(|(cycle, times)| (*cycle, *times));
            others.chain([([0, 1, 1], account.single)])
        })
    }

    /// The fraction of the miner's blocks that are stale.
    pub(super) fn stale_rate(&self, miner: usize) -> Sample {
        let mut sample = Sample::proportion(0, 0);
        for ([stale, own, _], times) in self.cycles(miner) {
            sample.add_cycles(stale, stale + own, times);
        }
        sample
    }

    /// The miner's fraction of the main chain.
    pub(super) fn revenue(&self, miner: usize) -> Sample {
        self.per_main_block(self.cycles(miner).map(|([_, own, main], times)| ([own, main], times)))
    }

    /// A proportion of the main chain. `cycles` counts those that have hits, by their hits and their
    /// main-chain blocks.
    pub(super) fn per_main_block(&self, cycles: impl Iterator<Item = ([usize; 2], u64)>) -> Sample {
        let (mut sample, mut without) = (Sample::proportion(0, 0), self.others.clone());
        *without.entry(1).or_default() += self.single;
        for ([hits, main], times) in cycles {
            sample.add_cycles(hits, main, times);
            *without.entry(main).or_default() -= times;
        }
        for (main, times) in without {
            sample.add_cycles(0, main, times);
        }
        sample
    }

    /// The miner's main-chain blocks per hour, in one phase or in the whole run.
    pub(super) fn per_hour(&self, miner: usize, phase: Option<Phase>) -> Sample {
        let of_phase = |phase: Phase| Sample::PerHour {
            flow: (self.accounts.get(miner))
                .map_or_else(Flow::default, |account| account.flows[phase as usize]),
            durations: self.durations[phase as usize],
        };
        phase.map_or_else(
            || {
                let mut all = of_phase(Phase::BeforeRetarget);
                all.merge(&of_phase(Phase::AfterRetarget));
                all
            },
            of_phase,
        )
    }
}
