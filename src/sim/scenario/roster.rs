//! Which nodes have a strategy, and which nodes the results count as one miner.

use std::sync::Arc;

use crate::model::config::NodeGroup;

#[derive(Debug, Clone, Default)]
pub(crate) struct Roster {
    /// By the nodes' numbers, up to the last attacker.
    is_attacker: Arc<[bool]>,
    /// By the nodes' numbers, up to the end of the last group.
    miners: Arc<[u32]>,
}

impl Roster {
    pub(crate) fn new(attackers: &[usize], groups: &[NodeGroup]) -> Self {
        let mut is_attacker = vec![false; attackers.iter().max().map_or(0, |last| last + 1)];
        attackers.iter().for_each(|node| is_attacker[*node] = true);
        let mut miners: Vec<u32> = Vec::new();
        for group in groups {
            let next = miners.last().map_or(0, |last| last + 1);
            miners.extend((next..).take(group.nodes.start() + 1 - miners.len()));
            miners.resize(group.nodes.end() + 1, miners[miners.len() - 1]);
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

    /// A small number that the nodes of a group share, and that no other node has.
    #[inline]
    pub(super) fn miner(&self, node: usize) -> usize {
        match (self.miners.get(node), self.miners.last()) {
            (Some(miner), _) => *miner as usize,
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
