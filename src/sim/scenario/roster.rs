//! Says which nodes are attackers, that is, have a mining strategy, and which nodes the results
//! count as one miner. All nodes of a group are one miner, and every other node is a miner of its
//! own.

use std::sync::Arc;

use crate::model::config::NodeGroup;

/// Lookup tables by node number, which are cheap to clone. Nodes are numbered from 1.
#[derive(Debug, Clone, Default)]
pub(crate) struct Roster {
    /// Indexed by node number, up to the last attacker.
    is_attacker: Arc<[bool]>,
    /// The result of [`Self::miner`], indexed by node number, up to the end of the last group.
    miners: Arc<[u32]>,
}

impl Roster {
    /// `attackers` holds node numbers. `groups` must be in the order of their nodes, and not
    /// overlap.
    pub(crate) fn new(attackers: &[usize], groups: &[NodeGroup]) -> Self {
        let mut is_attacker = vec![false; attackers.iter().max().map_or(0, |last| last + 1)];
        for node in attackers {
            is_attacker[*node] = true;
        }

        let mut miners: Vec<u32> = Vec::new();
        for group in groups {
            // Each node up to the group's first member is a new miner.
            let next_miner = miners.last().map_or(0, |last| last + 1);
            let new_miners = group.nodes.start() + 1 - miners.len();
            miners.extend((next_miner..).take(new_miners));

            let group_miner = miners[*group.nodes.start()];
            miners.resize(group.nodes.end() + 1, group_miner);
        }
        Self { is_attacker: is_attacker.into(), miners: miners.into() }
    }

    pub(crate) fn has_attackers(&self) -> bool {
        !self.is_attacker.is_empty()
    }

    #[inline]
    pub(crate) fn is_attacker(&self, node: usize) -> bool {
        self.is_attacker.get(node) == Some(&true)
    }

    /// Returns the index of the node's miner. The nodes of a group share one index.
    #[inline]
    pub(super) fn miner(&self, node: usize) -> usize {
        match (self.miners.get(node), self.miners.last()) {
            (Some(miner), _) => *miner as usize,
            // Each node after the last group is a miner of its own.
            (None, Some(last)) => *last as usize + 1 + node - self.miners.len(),
            (None, None) => node,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_nodes_of_a_group_share_a_miner() {
        let groups = [2..=4, 5..=5, 7..=8].map(|nodes| NodeGroup { name: String::new(), nodes });
        let roster = Roster::new(&[6], &groups);
        let miners = Vec::from_iter((1..=10).map(|node| roster.miner(node)));
        assert_eq!(miners, [1, 2, 2, 2, 3, 4, 5, 5, 6, 7]);
        assert!(roster.is_attacker(6) && !roster.is_attacker(5) && !roster.is_attacker(7));
    }
}
