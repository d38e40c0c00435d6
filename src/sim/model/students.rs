//! Which nodes belong to students, and how their browsers share the hash rate with the other nodes.
//!
//! In a class, each student has a node and mines in a browser. A "share" is a node's fraction of
//! the total hash rate, and a slice of shares begins with that of node 1.

use std::collections::BTreeMap;

use super::event::Event;
use crate::error::LabError;

/// A factor this close to 1 counts as 1.
const SCALE_TOLERANCE: f64 = 1e-9;

/// The state of one student's node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StudentNode {
    /// Whether the node has left the network.
    pub is_away: bool,
    /// Whether the teacher has removed the student from the class.
    pub is_removed: bool,
    /// Whether the student's browser mines.
    pub is_mining: bool,
}

/// The students' nodes, by their numbers. All other nodes are the teacher's.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Students {
    pub nodes: BTreeMap<usize, StudentNode>,
    /// The combined hash rate of the teacher's honest nodes, as a multiple of one browser's. With
    /// `None`, each such node that mines counts as one browser.
    weight: Option<f64>,
    /// The nodes that follow a mining strategy. They keep their shares, however many browsers mine.
    pub(super) attackers: Vec<usize>,
}

impl Students {
    pub fn contains(&self, node: usize) -> bool {
        self.nodes.contains_key(&node)
    }

    /// Whether a node is that of a student who has left or was removed, and so must have no connection.
    pub(crate) fn is_absent(&self, node: usize) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.is_away || node.is_removed)
    }

    /// The number of browsers that mine.
    fn miners(&self) -> f64 {
        self.nodes.values().filter(|node| node.is_mining).count() as f64
    }

    /// The shares of the teacher's nodes that are above zero.
    pub(super) fn teacher_shares<'a>(&'a self, shares: &'a [f64]) -> impl Iterator<Item = f64> {
        (1..)
            .zip(shares)
            .filter(|(node, _)| !self.contains(*node))
            .map(|(_, share)| *share)
            .filter(|share| *share > 0.0)
    }

    /// Like [`Self::teacher_shares`], without the nodes that follow a strategy.
    fn honest_shares<'a>(&'a self, shares: &'a [f64]) -> impl Iterator<Item = f64> {
        let is_honest = |node: usize| !self.contains(node) && !self.attackers.contains(&node);
        (1..)
            .zip(shares)
            .filter(move |(node, _)| is_honest(*node))
            .map(|(_, share)| *share)
            .filter(|share| *share > 0.0)
    }

    fn weight(&self, shares: &[f64]) -> f64 {
        self.weight.unwrap_or_else(|| self.honest_shares(shares).count() as f64)
    }

    /// The share of one browser, if `browsers` of them mine.
    fn share_among(&self, browsers: f64, shares: &[f64]) -> f64 {
        let attacker_total: f64 = self.attackers.iter().map(|node| shares[node - 1]).sum();
        (1.0 - attacker_total) / (self.weight(shares) + browsers)
    }

    /// The number of browsers that mine, counting the browser of `node`.
    pub fn miners_with(&self, node: usize) -> f64 {
        let is_counted = self.nodes.get(&node).is_some_and(|node| node.is_mining);
        self.miners() + f64::from(!is_counted)
    }

    /// The share that the browser of this node has while it mines.
    pub fn browser_share(&self, node: usize, shares: &[f64]) -> f64 {
        self.share_among(self.miners_with(node), shares)
    }

    /// Gives each mining browser the same share, and the rest to the teacher's honest nodes in their
    /// present proportions. The total, and so the block time, stays the same.
    pub(super) fn rebalance(&self, shares: &mut [f64]) {
        if self.nodes.is_empty() {
            return;
        }
        let honest_total: f64 = self.honest_shares(shares).sum();
        let browser = self.share_among(self.miners(), shares);
        let exact_scale = self.weight(shares) * browser / honest_total;
        // Scaling by almost 1 would change the last bits, and so log the shares again.
        let scale = if (exact_scale - 1.0).abs() > SCALE_TOLERANCE { exact_scale } else { 1.0 };
        for (node, share) in (1..).zip(shares) {
            *share = match self.nodes.get(&node) {
                Some(student) => f64::from(student.is_mining) * browser,
                None if self.attackers.contains(&node) => *share,
                None => *share * scale,
            };
        }
    }

    /// If none of the teacher's honest nodes has a share, treats the attackers as honest nodes.
    /// They would otherwise keep the whole hash rate, and leave nothing for the browsers.
    pub(super) fn release_sole_attackers(&mut self, shares: &[f64]) {
        if self.honest_shares(shares).next().is_none() {
            self.attackers.clear();
        }
    }

    /// Takes over shares that the teacher has chosen. The total that they give to the mining
    /// browsers is kept, but `shares` is changed to divide it equally. Fails if no node of the
    /// teacher has a share.
    pub(super) fn adopt(&mut self, shares: &mut [f64]) -> Result<(), LabError> {
        self.release_sole_attackers(shares);
        let honest_total: f64 = self.honest_shares(shares).sum();
        if honest_total == 0.0 {
            return Err(LabError::invalid(
                "one of the teacher's nodes needs a share, to keep the chain moving",
            ));
        }
        let miners = self.nodes.iter().filter(|(_, node)| node.is_mining);
        let browsers: f64 = miners.map(|(node, _)| shares[node - 1]).sum();
        if browsers > 0.0 {
            self.weight = Some(self.miners() * honest_total / browsers);
        }
        self.rebalance(shares);
        Ok(())
    }

    /// Returns the events that lead from `before` to this state, or that describe all of it.
    pub(super) fn events_since(&self, before: Option<&Self>) -> impl Iterator<Item = Event> {
        let event = |node: usize, state: &StudentNode| Event::Student {
            node,
            away: state.is_away,
            removed: state.is_removed,
        };
        self.nodes.iter().filter_map(move |(node, state)| {
            let old = before.and_then(|before| before.nodes.get(node)).map(|old| event(*node, old));
            let new = event(*node, state);
            (old.as_ref() != Some(&new)).then_some(new)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn students(mining: &[bool]) -> Students {
        let node =
            |is_mining: &bool| StudentNode { is_mining: *is_mining, ..StudentNode::default() };
        Students { nodes: (3..).zip(mining.iter().map(node)).collect(), ..Students::default() }
    }

    fn percents(shares: &[f64]) -> Vec<f64> {
        Vec::from_iter(shares.iter().map(|share| (share * 1e4).round() / 100.0))
    }

    #[test]
    fn browsers_get_equal_shares_and_the_teacher_the_rest() {
        let mut shares = [0.75, 0.25, 0.0, 0.0, 0.0];
        let class = students(&[true, false, true]);
        class.rebalance(&mut shares);
        assert_eq!(percents(&shares), [37.5, 12.5, 25.0, 0.0, 25.0]);
        assert_eq!(class.browser_share(3, &shares), 0.25);
        assert_eq!(class.browser_share(4, &shares), 0.2);

        students(&[false; 3]).rebalance(&mut shares);
        assert_eq!(percents(&shares), [75.0, 25.0, 0.0, 0.0, 0.0]);
    }

    #[test]
    fn attacker_keeps_its_share_unless_it_is_the_only_miner() {
        let (mut class, mut shares) = (students(&[true, true]), [0.6, 0.4, 0.0, 0.0]);
        class.attackers = vec![2];
        class.rebalance(&mut shares);
        assert_eq!(percents(&shares), [20.0, 40.0, 20.0, 20.0]);
        let mut shares = [0.0, 1.0, 0.0, 0.0];
        class.adopt(&mut shares).unwrap();
        assert_eq!(percents(&shares), [0.0, 33.33, 33.33, 33.33]);
    }

    #[test]
    fn teacher_chooses_the_part_of_all_browsers_but_not_of_one() {
        let mut class = students(&[true, true]);
        let mut shares = [0.6, 0.0, 0.3, 0.1];
        class.adopt(&mut shares).unwrap();
        assert_eq!(percents(&shares), [60.0, 0.0, 20.0, 20.0]);
        let error = class.adopt(&mut [0.0, 0.0, 0.5, 0.5]).unwrap_err();
        assert!(error.to_string().contains("needs a share"), "{error}");
    }
}
