//! Estimates how many blocks a scenario will find, before it runs.

use super::attacker::Role;
use super::condition::Metric;
use super::definition::Scenario;
use super::observations::MAX_BLOCKS;
use super::strategy::Kind;
use crate::model::action::Action;
use crate::model::chain::Retargeting;

/// The blocks that are assumed for a wait whose length does not follow from its condition.
const UNKNOWN_WAIT: f64 = 20.0;
/// Maximum number of blocks in a simulated run. A block's number has 32 bits.
const MAX_SIMULATED_BLOCKS: u64 = 4_000_000_000;

impl Scenario {
    /// The number of blocks at which a simulated run fails. Without an `[end]`, a step may be waiting
    /// for something that never happens, so the limit is low.
    pub fn max_simulated_blocks(&self) -> u64 {
        if self.end.is_set() {
            return MAX_SIMULATED_BLOCKS;
        }
        (self.expected_blocks().saturating_mul(10)).clamp(MAX_BLOCKS as u64, MAX_SIMULATED_BLOCKS)
    }

    /// The number of blocks that a run will probably find. It errs on the high side, unless most
    /// blocks are stale or a step waits for a rare event.
    pub fn expected_blocks(&self) -> u64 {
        let per_second = self.blocks_per_second();
        let (mut total, mut mined) = (0.0_f64, 0.0);
        for step in &self.steps {
            total += step.after.as_secs_f64() * per_second;
            total = total.max(step.at.as_secs_f64() * per_second);
            for condition in &step.until {
                let blocks = self.blocks_for(condition.metric, condition.min.unwrap_or(0.0));
                total = blocks.map_or(total + UNKNOWN_WAIT, |blocks| total.max(blocks));
            }
            mined += f64::from(match &step.action {
                Some(Action::Mine { count, .. }) => count.get(),
                Some(Action::Fund { .. }) => self.config.chain.wallet_maturity(),
                _ => 0,
            });
        }
        let counts = self.end.counts.iter();
        let counts = counts.filter_map(|(metric, limit)| self.blocks_for(*metric, (*limit).into()));
        let time = self.end.time.map(|time| time.as_secs_f64() * per_second);
        (counts.chain(time).reduce(f64::min).unwrap_or(total) + mined).ceil() as u64
    }

    /// The key of each limit in `[end]`, and the blocks after which a run will probably reach it.
    pub(super) fn limits_in_blocks(&self) -> Vec<(String, f64)> {
        let counts = self.end.counts.iter().filter_map(|(metric, limit)| {
            Some((metric.to_string(), self.blocks_for(*metric, (*limit).into())?))
        });
        let time = (self.end.time.zip(self.config.block_time))
            .map(|(time, interval)| ("time".to_owned(), time.div_duration_f64(interval)));
        counts.chain(time).collect()
    }

    /// The blocks that it takes for a metric to reach a value, if that can be estimated.
    fn blocks_for(&self, metric: Metric, value: f64) -> Option<f64> {
        let share = |role: &Role| self.config.nodes[role.node - 1].share;
        let trials_per_block = |role: &Role| {
            let Kind::Race { confirmations, give_up } = role.kind else {
                return 0.0;
            };
            let share = share(role);
            // The pre-mined block, the confirmations, and a random walk to either bound.
            let depth = f64::from(give_up);
            let walk = (depth / (1.0 - 2.0 * share).abs()).min(depth * depth);
            1.0 / (1.0 / share + f64::from(confirmations) / (1.0 - share) + walk)
        };
        let per_block = match metric {
            Metric::Blocks => 1.0,
            Metric::Height => 1.0 - self.attackers.iter().map(share).sum::<f64>(),
            Metric::Trials => self.attackers.iter().map(trials_per_block).sum(),
            _ => return None,
        };
        Some(1.0 / per_block * value)
    }

    /// The most blocks per second that the scenario's hash rates and its difficulty allow.
    fn blocks_per_second(&self) -> f64 {
        let factors = self.actions().filter_map(|action| match action {
            Action::HashRate { factor, .. } => Some(factor.0),
            _ => None,
        });
        let grow = |(total, most): (f64, f64), factor| (total * factor, most.max(total * factor));
        let most = match self.config.retargeting {
            Retargeting::None => factors.fold((1.0, 1.0), grow).1,
            _ => 1.0,
        };
        (self.config.block_time).map_or(0.0, |time| most / time.as_secs_f64())
    }
}
