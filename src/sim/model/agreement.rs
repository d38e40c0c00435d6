//! Compares the tips and the mempools of nodes, for the action `wait`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::Hash;
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::BlockHash;
use quarry_core::util::format;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::values::Delay;
use crate::error::LabError;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// The outcome of a wait that has succeeded.
pub const AGREED: &str = "the connected nodes agree on the tip and the mempool";

/// What a wait expects, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Wait {
    /// The real time after which the action fails. The default is 60 s.
    pub timeout: Option<Delay>,
    /// The number of nodes that must be running. The default is 1.
    pub nodes: Option<usize>,
}

/// One node's tip and mempool. `Tx` identifies a transaction.
pub struct NodeView<Tx> {
    pub node: usize,
    pub height: u32,
    pub tip: BlockHash,
    pub mempool: BTreeSet<Tx>,
}

impl Wait {
    pub fn timeout(self) -> Duration {
        self.timeout.map_or(DEFAULT_TIMEOUT, |delay| delay.0)
    }

    /// Returns the reason why the wait cannot end yet, or `None` if it can. Each of `sides` holds
    /// running nodes that can reach each other, and only those have to agree.
    pub fn obstacle<Tx: Ord + Hash>(self, sides: &[Vec<NodeView<Tx>>]) -> Option<String> {
        let running: usize = sides.iter().map(Vec::len).sum();
        let expected = self.nodes.unwrap_or(1);
        if running < expected {
            let running = format::count(running, "running node");
            return Some(format!("the lab has {running}, and expects {expected}"));
        }
        sides.iter().find_map(|side| difference(side))
    }

    /// The error for a wait that has run out of time, with the last result of `obstacle`.
    pub fn timed_out(self, obstacle: &str) -> LabError {
        let time = Delay(self.timeout());
        LabError::Timeout(format!("the nodes to agree within {time}: {obstacle}"))
    }
}

/// Describes the first node whose tip or mempool differs from the reference node's, if any does.
/// The reference is the first node with the greatest height and, at that height, the most common
/// view.
fn difference<Tx: Ord + Hash>(side: &[NodeView<Tx>]) -> Option<String> {
    let counts = side.iter().map(|view| (view.tip, &view.mempool)).counts();
    let usual = side
        .iter()
        .min_by_key(|view| Reverse((view.height, counts[&(view.tip, &view.mempool)])))?;
    let other = side.iter().find(|view| view.tip != usual.tip || view.mempool != usual.mempool)?;
    let node = other.node;
    let reference = usual.node;
    if other.tip == usual.tip {
        let lacking =
            format::count(usual.mempool.difference(&other.mempool).count(), "transaction");
        let extra = other.mempool.difference(&usual.mempool).count();
        return Some(format!(
            "the mempool of node {node} lacks {lacking} of node {reference}, and has {extra} that \
             node {reference} lacks"
        ));
    }
    let describe = |view: &NodeView<Tx>| {
        format!("tip {} at height {}", format::tail(&view.tip.to_string()), view.height)
    };
    let advice = if other.height == usual.height {
        "; if their branches have equal work, mine a block"
    } else {
        ""
    };
    Some(format!(
        "node {node} has {}, but node {reference} has {}{advice}",
        describe(other),
        describe(usual)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Wait = Wait { timeout: None, nodes: Some(3) };

    fn view(node: usize, height: u32, tip: u8, mempool: &[u8]) -> NodeView<u8> {
        let (tip, mempool) = (BlockHash::from_bytes([tip; 32]), mempool.iter().copied().collect());
        NodeView { node, height, tip, mempool }
    }

    #[test]
    fn sides_may_differ_from_each_other_but_all_expected_nodes_must_run() {
        let sides = [vec![view(1, 5, 1, &[7]), view(2, 5, 1, &[7])], vec![view(3, 9, 2, &[])]];
        assert_eq!(WAIT.obstacle(&sides), None);
        assert_eq!(
            WAIT.obstacle(&sides[..1]).unwrap(),
            "the lab has 2 running nodes, and expects 3"
        );
    }

    #[test]
    fn obstacle_names_the_node_that_differs() {
        for (first, start, end) in [
            (view(1, 4, 2, &[7]), "node 1 has tip", "at height 5"),
            (view(1, 5, 2, &[7]), "node 1 has tip", "mine a block"),
            (view(1, 5, 1, &[8]), "the mempool of node 1 lacks 1 ", "has 1 that node 2 lacks"),
        ] {
            let side = vec![first, view(2, 5, 1, &[7]), view(3, 5, 1, &[7])];
            let text = WAIT.obstacle(&[side]).unwrap();
            assert!(text.starts_with(start) && text.ends_with(end), "{text}");
        }
    }
}
