//! Estimates how many blocks a scenario will find, before it runs.

use super::attacker::Role;
use super::condition::Metric;
use super::definition::Scenario;
use super::observations::MAX_BLOCKS;
use super::strategy::Kind;
use crate::model::action::Action;
use crate::model::chain::Retargeting;
use crate::model::values::Factor;

/// The number of blocks assumed for a step whose condition does not say how long it will wait.
const UNKNOWN_WAIT: f64 = 20.0;
/// Maximum number of blocks in a simulated run. A block's number has 32 bits.
const MAX_SIMULATED_BLOCKS: u64 = 4_000_000_000;
/// A simulated run without an `[end]` may find this many times the expected blocks.
const OVERRUN_FACTOR: u64 = 10;

impl Scenario {
    /// The number of blocks at which a simulated run fails. Without an `[end]`, a step may be waiting
    /// for something that never happens, so the limit is low.
    pub fn max_simulated_blocks(&self) -> u64 {
        if self.end.is_set() {
            return MAX_SIMULATED_BLOCKS;
        }
        let limit = self.expected_blocks().saturating_mul(OVERRUN_FACTOR);
        limit.clamp(MAX_BLOCKS as u64, MAX_SIMULATED_BLOCKS)
    }

    /// The number of blocks that a run will probably find. It errs on the high side, unless most
    /// blocks are stale or a step waits for a rare event.
    pub fn expected_blocks(&self) -> u64 {
        let continuous = self.blocks_until_end().unwrap_or_else(|| self.blocks_until_last_step());
        (continuous + self.blocks_mined_by_steps()).ceil() as u64
    }

    /// The blocks that the miners find until the first limit of `[end]`, if there is one.
    fn blocks_until_end(&self) -> Option<f64> {
        let by_count = self
            .end
            .counts
            .iter()
            .filter_map(|&(metric, limit)| self.blocks_for(metric, limit.into()));
        let by_time = self.end.time.map(|time| time.as_secs_f64() * self.blocks_per_second());
        by_count.chain(by_time).reduce(f64::min)
    }

    /// The blocks that the miners find while the steps wait.
    fn blocks_until_last_step(&self) -> f64 {
        let per_second = self.blocks_per_second();
        let mut total = 0.0_f64;
        for step in &self.steps {
            total += step.after.as_secs_f64() * per_second;
            total = total.max(step.at.as_secs_f64() * per_second);
            for condition in &step.until {
                total = match self.blocks_for(condition.metric, condition.min.unwrap_or(0.0)) {
                    Some(blocks) => total.max(blocks),
                    None => total + UNKNOWN_WAIT,
                };
            }
        }
        total
    }

    /// The blocks that the `mine` and `fund` actions add.
    fn blocks_mined_by_steps(&self) -> f64 {
        let blocks = |action: &Action| match action {
            Action::Mine { count, .. } => count.get(),
            Action::Fund { .. } => self.config.chain.wallet_maturity(),
            _ => 0,
        };
        self.actions().map(blocks).map(f64::from).sum()
    }

    /// The key of each limit in `[end]`, and the blocks after which a run will probably reach it.
    pub(super) fn limits_in_blocks(&self) -> Vec<(String, f64)> {
        let mut limits = Vec::new();
        for &(metric, limit) in &self.end.counts {
            if let Some(blocks) = self.blocks_for(metric, limit.into()) {
                limits.push((metric.to_string(), blocks));
            }
        }
        if let Some(time) = self.end.time
            && let Some(block_time) = self.config.block_time
        {
            limits.push(("time".to_owned(), time.div_duration_f64(block_time)));
        }
        limits
    }

    /// The blocks that it takes for a metric to reach a value, if that can be estimated.
    fn blocks_for(&self, metric: Metric, value: f64) -> Option<f64> {
        let per_block = match metric {
            Metric::Blocks => 1.0,
            // At worst, none of the attackers' blocks adds to the height.
            Metric::Height => 1.0 - self.attackers.iter().map(|role| self.share(role)).sum::<f64>(),
            Metric::Trials => self.attackers.iter().map(|role| self.trials_per_block(role)).sum(),
            _ => return None,
        };
        Some(1.0 / per_block * value)
    }

    /// The attacker's fraction of the hash rate.
    fn share(&self, role: &Role) -> f64 {
        self.config.nodes[role.node - 1].share
    }

    /// The double-spend attempts (trials) that an attacker finishes for each block of the network.
    /// Only the `race` strategy has trials.
    fn trials_per_block(&self, role: &Role) -> f64 {
        let Kind::Race { confirmations, give_up } = role.kind else {
            return 0.0;
        };
        let share = self.share(role);
        let depth = f64::from(give_up);

        // A trial has three parts: the pre-mined block, the confirmations, and a random walk until
        // the attacker wins or gives up.
        let premining = 1.0 / share;
        let confirming = f64::from(confirmations) / (1.0 - share);
        // The walk lasts about its distance divided by its drift. With little drift, the square of
        // the distance is the better estimate.
        let walk = (depth / (1.0 - 2.0 * share).abs()).min(depth * depth);
        1.0 / (premining + confirming + walk)
    }

    /// The most blocks per second that the scenario's hash rates and its difficulty allow.
    fn blocks_per_second(&self) -> f64 {
        let Some(block_time) = self.config.block_time else {
            return 0.0;
        };
        let speedup = match self.config.retargeting {
            Retargeting::None => self.peak_hash_rate(),
            _ => 1.0,
        };
        speedup / block_time.as_secs_f64()
    }

    /// The highest hash rate that the steps set, as a multiple of that at the start.
    fn peak_hash_rate(&self) -> f64 {
        let mut hash_rate = 1.0;
        let mut peak = 1.0_f64;
        for action in self.actions() {
            if let Action::HashRate { factor: Factor(factor), .. } = action {
                hash_rate *= factor;
                peak = peak.max(hash_rate);
            }
        }
        peak
    }
}
