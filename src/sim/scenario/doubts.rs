//! Finds what is ambiguous or has no effect in a scenario that is otherwise valid.
//!
//! Such a finding is called a doubt. An experiment rejects a scenario with a doubt, because its
//! results would mislead. A live lab still plays it.

use super::condition::Metric;
use super::definition::Scenario;
use super::strategy::Kind;
use crate::model::chain::Retargeting;

impl Scenario {
    /// Returns the first doubt: why the results would not be those that the scenario asks for, and
    /// the remedy.
    pub fn validity_warning(&self) -> Option<String> {
        self.inputs
            .doubts
            .first()
            .cloned()
            .or_else(|| self.distorted_reorgs())
            .or_else(|| self.step_after_end())
            .or_else(|| self.earlier_limit())
    }

    /// Finds a condition that counts reorgs although `gamma` decides the ties, which distorts them.
    fn distorted_reorgs(&self) -> Option<String> {
        (self.has_given_ties() && self.uses_metric(Metric::Reorgs)).then(|| {
            "a condition counts reorgs, but a given `gamma` causes other reorgs than a network \
             with that γ has; remove `gamma` or the condition"
                .to_owned()
        })
    }

    /// Finds a step that waits for more than `[end]` allows.
    fn step_after_end(&self) -> Option<String> {
        for (number, step) in (1_usize..).zip(&self.steps) {
            for until in &step.until {
                let metric = until.metric;
                if let Some(least) = until.min
                    && let Some((key, limit)) = self.limit_below(metric, least)
                {
                    return Some(format!(
                        "step {number} waits for {metric} = {least}, but the run ends at \
                         {key} = {limit}; let the step wait less, or the run last longer"
                    ));
                }
            }
        }
        None
    }

    /// Finds a limit of `[end]` that keeps `metric` below `value`.
    fn limit_below(&self, metric: Metric, value: f64) -> Option<(Metric, u32)> {
        self.end.counts.iter().copied().find(|&(key, limit)| {
            // The height cannot exceed the number of blocks.
            let is_bound = key == metric || (key == Metric::Blocks && metric == Metric::Height);
            is_bound && value > f64::from(limit)
        })
    }

    /// Finds a limit of the file's `[end]` that would end a run before a limit from `--set`.
    fn earlier_limit(&self) -> Option<String> {
        let limits = self.limits_in_blocks();
        let is_flag = |key: &String| self.inputs.limits_from_flags.contains(key);
        let (first, _) = limits.iter().min_by(|(key, blocks), (other_key, other_blocks)| {
            // Of two equal limits, the flag ends the run.
            blocks.total_cmp(other_blocks).then(is_flag(other_key).cmp(&is_flag(key)))
        })?;
        if is_flag(first) {
            return None;
        }
        let (wanted, _) = limits.iter().find(|(key, _)| is_flag(key))?;
        Some(format!(
            "a run ends at the first limit of [end], and the scenario's `{first}` would come \
             before the `{wanted}` of --set; raise it with --set end.{first}=VALUE"
        ))
    }

    /// Whether `other` differs in its block time, and that difference would have no effect if the
    /// times and miners of the blocks (the finds) came from a file.
    pub fn finds_hide_block_time(&self, other: &Self) -> bool {
        self.config.block_time != other.config.block_time
            && self.config.retargeting == Retargeting::None
    }

    /// Whether `other` differs in the nodes' shares of the hash rate, and that difference would
    /// have no effect if the finds came from a file. A strategy that reads its share is still
    /// affected.
    pub fn finds_hide_shares(&self, other: &Self) -> bool {
        let nodes = &self.config.nodes;
        let others = &other.config.nodes;
        let reads_share = |kind: &Kind| matches!(kind, Kind::Optimal { .. } | Kind::External(_));
        nodes.len() == others.len()
            && nodes.iter().zip(others).any(|(a, b)| a.name == b.name && a.share != b.share)
            && !self.attackers.iter().any(|role| reads_share(&role.kind))
    }

    /// Returns each key of `[end]` that comes from `--set`, and about how many blocks it allows.
    pub fn limits_from_flags(&self) -> Vec<(String, f64)> {
        let mut limits = self.limits_in_blocks();
        limits.retain(|(key, _)| self.inputs.limits_from_flags.contains(key));
        limits
    }
}
