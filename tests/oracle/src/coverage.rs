//! Coverage statistics of a differential test run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Counters that are summed over chains and processes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Coverage {
    /// Chains.
    pub chains: u64,
    /// Distinct blocks that all implementations accepted, including side branches.
    pub blocks: u64,
    /// Non-coinbase transactions in those blocks.
    pub transactions: u64,
    /// Inputs of those transactions.
    pub inputs: u64,
    /// Blocks and headers submitted, including rejected and duplicate ones.
    pub steps: u64,
    /// Headers submitted ahead of their blocks.
    pub headers: u64,
    /// Restarts of the implementations.
    pub reopened: u64,
    /// Full-state comparisons.
    pub whole: u64,
    /// Reorg counts by depth.
    pub reorgs: BTreeMap<usize, u64>,
    /// Rejected block counts by rule.
    pub rejected: BTreeMap<String, u64>,
    /// Blocks that Bitcoin Core accepted and a deliberate restriction of Quarry rejected.
    pub restricted: u64,
    /// Mutations applied.
    pub mutations: u64,
}

impl Coverage {
    /// Adds another set of counters to this one.
    pub fn add(&mut self, other: &Self) {
        self.chains += other.chains;
        self.blocks += other.blocks;
        self.transactions += other.transactions;
        self.inputs += other.inputs;
        self.steps += other.steps;
        self.headers += other.headers;
        self.reopened += other.reopened;
        self.whole += other.whole;
        self.restricted += other.restricted;
        self.mutations += other.mutations;
        for (depth, count) in &other.reorgs {
            *self.reorgs.entry(*depth).or_default() += count;
        }
        for (rule, count) in &other.rejected {
            *self.rejected.entry(rule.clone()).or_default() += count;
        }
    }

    /// Formats the counters as a human-readable table.
    pub fn table(&self) -> String {
        let mut lines = vec![
            format!("chains                {:>12}", self.chains),
            format!("blocks accepted       {:>12}", self.blocks),
            format!("transactions          {:>12}", self.transactions),
            format!("inputs                {:>12}", self.inputs),
            format!("submissions           {:>12}", self.steps),
            format!("  headers among them  {:>12}", self.headers),
            format!("mutations             {:>12}", self.mutations),
            format!("restrictions met      {:>12}", self.restricted),
            format!("restarts              {:>12}", self.reopened),
            format!("full comparisons      {:>12}", self.whole),
            format!("reorgs                {:>12}", self.reorgs.values().sum::<u64>()),
        ];
        for range in [1..=1, 2..=5, 6..=10, 11..=20, 21..=30] {
            let count: u64 = self.reorgs.range(range.clone()).map(|(_, count)| count).sum();
            let label = format!("  {} to {} blocks deep", range.start(), range.end());
            lines.push(format!("{label:<22}{count:>12}"));
        }
        lines.push("rejected, by rule".into());
        for (rule, count) in &self.rejected {
            lines.push(format!("  {rule:<26}{count:>6}"));
        }
        lines.join("\n")
    }
}
