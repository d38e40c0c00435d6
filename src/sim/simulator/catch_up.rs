//! Tracks whether the nodes have synced. Some scenario steps, such as healing a partition, end only
//! when they have.

use super::links::Links;
use super::node::Node;

/// Counts the nodes that have yet to reach the work that the best node in their part of the network
/// had when the count began.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The chain work that each node must reach.
    targets: Vec<u64>,
    nodes_behind: usize,
}

impl CatchUp {
    /// Starts the count. Each node's target is the most chain work in its connected component. An
    /// attacker with links may withhold blocks, so it neither connects other nodes nor has a
    /// target.
    pub(super) fn begin(nodes: &[Node], links: &Links) -> Self {
        let components = links.components(|node| !nodes[node].is_linked_attacker());
        let mut best_work = vec![0; nodes.len()];
        for (node, &component) in nodes.iter().zip(&components) {
            if !node.is_linked_attacker() {
                best_work[component] = node.chain.best.work.max(best_work[component]);
            }
        }

        let targets: Vec<u64> = components.iter().map(|component| best_work[*component]).collect();
        let nodes_behind =
            nodes.iter().zip(&targets).filter(|(node, target)| node.tip.work < **target).count();
        Self { targets, nodes_behind }
    }

    #[inline]
    pub(super) const fn is_complete(&self) -> bool {
        self.nodes_behind == 0
    }

    /// Notes that a node has moved to a tip with `new_work`.
    #[inline]
    pub(super) fn on_tip(&mut self, node: usize, old_work: u64, new_work: u64) {
        if self.is_complete() {
            return;
        }
        let target = self.targets[node];
        if old_work < target && target <= new_work {
            self.nodes_behind -= 1;
        }
    }
}
