//! What a valid scenario leaves open, or asks for in vain. An experiment rejects such a scenario.

use super::condition::Metric;
use super::definition::Scenario;
use super::strategy::Kind;
use crate::model::chain::Retargeting;

impl Scenario {
    /// Says why the results would not be those that the scenario asks for, with the remedy.
    pub fn doubt(&self) -> Option<String> {
        let of_file = self.inputs.doubts.first().cloned();
        of_file
            .or_else(|| self.distorted_reorgs())
            .or_else(|| self.step_after_end())
            .or_else(|| self.earlier_limit())
    }

    fn distorted_reorgs(&self) -> Option<String> {
        (self.has_given_ties() && self.tests(Metric::Reorgs)).then(|| {
            "a condition counts reorgs, but a given `gamma` causes other reorgs than a network \
             with that γ has; remove `gamma` or the condition"
                .to_owned()
        })
    }

    fn step_after_end(&self) -> Option<String> {
        let mut conditions = (1..).zip(&self.steps).flat_map(|(number, step): (usize, _)| {
            step.until.iter().map(move |until| (number, until))
        });
        conditions.find_map(|(number, until)| {
            let (metric, least) = (until.metric, until.min?);
            let (key, limit) = self.end.counts.iter().find(|(key, limit)| {
                let is_bound = *key == metric || (*key, metric) == (Metric::Blocks, Metric::Height);
                is_bound && least > f64::from(*limit)
            })?;
            Some(format!(
                "step {number} waits for {metric} = {least}, but the run ends at {key} = {limit}; \
                 let the step wait less, or the run last longer"
            ))
        })
    }

    /// Finds a limit of the file's `[end]` that would end a run before a limit from `--set`.
    fn earlier_limit(&self) -> Option<String> {
        let limits = self.limits_in_blocks();
        let is_flag = |key: &String| self.inputs.limits_from_flags.contains(key);
        let (first, _) = limits.iter().min_by(|a, b| {
            // Of two equal limits, the flag ends the run.
            (a.1.total_cmp(&b.1)).then(is_flag(&b.0).cmp(&is_flag(&a.0)))
        })?;
        let (wanted, _) = limits.iter().find(|(key, _)| is_flag(key))?;
        (!is_flag(first)).then(|| {
            format!(
                "a run ends at the first limit of [end], and the scenario's `{first}` would come \
                 before the `{wanted}` of --set; raise it with --set end.{first}=VALUE"
            )
        })
    }

    /// Whether given finds would replace a difference from the block time of `other`.
    pub fn finds_hide_block_time(&self, other: &Self) -> bool {
        self.config.block_time != other.config.block_time
            && self.config.retargeting == Retargeting::None
    }

    /// The same for the shares.
    pub fn finds_hide_shares(&self, other: &Self) -> bool {
        let (nodes, others) = (&self.config.nodes, &other.config.nodes);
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
