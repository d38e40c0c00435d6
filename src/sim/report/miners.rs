//! The miners that a report lists: each group of equal nodes as one, and every other node by
//! itself.

use std::ops::RangeInclusive;

use crate::model::config::LabConfig;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;

/// One row in a report's list of miners: a single node, or a group of nodes.
pub(super) struct Miner<'a> {
    pub(super) name: &'a str,
    /// The numbers of its nodes.
    pub(super) nodes: RangeInclusive<usize>,
}

impl Miner<'_> {
    /// The miner's fraction of the hash rate at the start, unless it was added later.
    pub(super) fn share(&self, config: &LabConfig) -> Option<f64> {
        let members = config.nodes.get(self.nodes.start() - 1..*self.nodes.end())?;
        // Multiply each run of equal shares by its length, which has a smaller rounding error than
        // a long sum.
        let equal = members.chunk_by(|a, b| a.share == b.share);
        Some(equal.map(|nodes| nodes[0].share * nodes.len() as f64).sum())
    }

    /// The name of the miner's region, if all its nodes are in the same one.
    pub(super) fn region<'a>(&self, config: &'a LabConfig) -> Option<&'a str> {
        let placement = config.placement.as_ref()?;
        let first = *self.nodes.start();
        let is_shared =
            self.nodes.clone().all(|node| placement.index(node) == placement.index(first));
        is_shared.then(|| placement.region(first).name.as_str())
    }

    pub(super) fn blocks_found(&self, seen: &Observations) -> usize {
        self.nodes.clone().filter_map(|number| seen.node(number)).map(|node| node.found).sum()
    }

    pub(super) fn main_chain_blocks(&self, tally: &Tally) -> usize {
        self.nodes.clone().map(|node| tally.main_chain_blocks(Some(node))).sum()
    }
}

/// Returns the miners in the order of their nodes.
pub(super) fn miners<'a>(
    config: &'a LabConfig,
    seen: &'a Observations,
) -> impl Iterator<Item = Miner<'a>> {
    seen.numbered().filter_map(|(number, node)| match config.group_of(number) {
        Some(group) if *group.nodes.start() == number => {
            Some(Miner { name: &group.name, nodes: group.nodes.clone() })
        }
        Some(_) => None,
        None => Some(Miner { name: &node.name, nodes: number..=number }),
    })
}
