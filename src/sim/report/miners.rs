//! The miners that a report lists: each group of equal nodes as one, and every other node by itself.

use std::ops::RangeInclusive;

use crate::model::config::LabConfig;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;

pub(super) struct Miner<'a> {
    pub(super) name: &'a str,
    /// The numbers of its nodes.
    pub(super) nodes: RangeInclusive<usize>,
}

impl Miner<'_> {
    /// Its fraction of the hash rate at the start, unless it was added later.
    pub(super) fn share(&self, config: &LabConfig) -> Option<f64> {
        let members = config.nodes.get(self.nodes.start() - 1..*self.nodes.end())?;
        // A product has a smaller rounding error than a long sum.
        let equal = members.chunk_by(|a, b| a.share == b.share);
        Some(equal.map(|nodes| nodes[0].share * nodes.len() as f64).sum())
    }

    pub(super) fn found(&self, seen: &Observations) -> usize {
        let nodes = self.nodes.clone().filter_map(|number| seen.node(number));
        nodes.map(|node| node.found).sum()
    }

    pub(super) fn main_chain_blocks(&self, tally: &Tally) -> usize {
        let blocks = |node| tally.main_chain_blocks(Some(node));
        self.nodes.clone().map(blocks).sum()
    }
}

/// Returns the miners in the order of their nodes.
pub(super) fn miners<'a>(
    config: &'a LabConfig,
    seen: &'a Observations,
) -> impl Iterator<Item = Miner<'a>> {
    seen.numbered().filter_map(|(number, node)| match config.group_of(number) {
        Some(group) => (*group.nodes.start() == number)
            .then(|| Miner { name: &group.name, nodes: group.nodes.clone() }),
        None => Some(Miner { name: &node.name, nodes: number..=number }),
    })
}
