//! The model of chain selection: the least work that each node must reach.
//!
//! All regtest blocks have the same work, so heights stand for work. A node offers its peers only
//! its active chain. The invariant is therefore local, and ties may stay split.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::topology::NodeId;

/// Seconds by which a block's timestamp may be ahead of a regtest node's clock.
const MAX_FUTURE_DRIFT: u64 = 7_200;

pub struct Block {
    /// `None` for the genesis block.
    pub parent: Option<String>,
    pub height: u64,
    pub time: u64,
    pub size: u64,
}

/// The blocks that nodes have had, by hash. Each block's ancestors are present too.
#[derive(Default)]
pub struct BlockTree(pub HashMap<String, Block>);

impl BlockTree {
    pub fn height(&self, hash: &str) -> u64 {
        self.0[hash].height
    }

    /// The chain that ends at `tip`, highest block first.
    fn chain<'a>(&'a self, tip: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::successors(Some(tip), |hash| self.0[*hash].parent.as_deref())
    }

    /// Whether `hash` is `tip` or one of its ancestors.
    pub fn contains(&self, tip: &str, hash: &str) -> bool {
        let mut chain = self.chain(tip);
        chain.find(|at| self.height(at) <= self.height(hash)) == Some(hash)
    }

    /// The blocks of the chain of `tip` that the chain of `base` lacks, lowest first.
    fn branch<'a>(&'a self, tip: &'a str, base: &'a str) -> Vec<&'a str> {
        let mut base = self.chain(base).peekable();
        let is_missing = |hash: &&str| {
            let height = self.height(hash);
            while base.next_if(|at| self.height(at) > height).is_some() {}
            base.peek() != Some(hash)
        };
        let mut branch: Vec<_> = self.chain(tip).take_while(is_missing).collect();
        branch.reverse();
        branch
    }

    /// The bytes that a node at `base` downloads to reach `tip`.
    pub fn bytes_between(&self, base: &str, tip: &str) -> u64 {
        let branch = self.branch(tip, base);
        branch.iter().map(|hash| self.0[*hash].size).sum()
    }
}

/// What determines one node's choice of chain.
#[derive(Clone, Default)]
pub struct ChainView {
    pub tip: String,
    /// The nodes that it is connected to.
    pub peers: BTreeSet<NodeId>,
    /// Tips that it has had, whose chains it therefore stores.
    pub former_tips: BTreeSet<String>,
    /// The height of the best other chain that it reports as fully stored and not invalid.
    pub fork_height: u64,
    pub invalidated: Option<String>,
    /// Its clock, in Unix seconds.
    pub now: u64,
    /// The latest time that its clock has shown. Accepted blocks stay when a clock goes back.
    pub latest_now: u64,
}

impl ChainView {
    /// The height up to which the node can follow the chain of `tip`, if that is above its own tip.
    fn gain(&self, tree: &BlockTree, tip: &str, latest_time: u64) -> Option<u64> {
        let own = tree.height(&self.tip);
        if tree.height(tip) <= own {
            return None;
        }
        let is_valid = |hash: &&str| {
            self.invalidated.as_deref() != Some(hash) && tree.0[*hash].time <= latest_time
        };
        let valid = tree.branch(tip, &self.tip).into_iter().take_while(is_valid);
        let reached = tree.height(valid.last()?);
        (reached > own).then_some(reached)
    }
}

/// Checks that each node is on a chain that is valid for it, and that it can reach no better one.
pub fn check(tree: &BlockTree, nodes: &BTreeMap<NodeId, ChainView>) -> Result<(), String> {
    for (id, node) in nodes {
        let height = tree.height(&node.tip);
        let violation = |what: String| Err(format!("node {id} is at height {height}, {what}"));
        if let Some(hash) = &node.invalidated
            && tree.contains(&node.tip, hash)
        {
            return violation(format!("on block {hash}, which it invalidated"));
        }
        if tree.0[&node.tip].time > node.latest_now + MAX_FUTURE_DRIFT {
            return violation("on a block that is dated too far in its future".to_owned());
        }
        if node.fork_height > height {
            return violation(format!("but reports a stored fork up to {}", node.fork_height));
        }
        for tip in &node.former_tips {
            // The timestamp rule applies only when a block arrives.
            if let Some(best) = node.gain(tree, tip, u64::MAX) {
                return violation(format!("but stores a valid chain up to {best} ({tip})"));
            }
        }
        for peer in &node.peers {
            if let Some(best) = node.gain(tree, &nodes[peer].tip, node.now + MAX_FUTURE_DRIFT) {
                return violation(format!("but its peer {peer} has a valid chain up to {best}"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// ```text
    /// g ── a1 ── a2 ── a3 ── a4 ── a5     a5 is dated just too far after time 0
    ///       └─── b2 ── b3
    /// ```
    fn tree() -> BlockTree {
        let blocks = [
            ("g", None, 0, 0),
            ("a1", Some("g"), 1, 0),
            ("a2", Some("a1"), 2, 0),
            ("a3", Some("a2"), 3, 0),
            ("a4", Some("a3"), 4, MAX_FUTURE_DRIFT),
            ("a5", Some("a4"), 5, MAX_FUTURE_DRIFT + 1),
            ("b2", Some("a1"), 2, 0),
            ("b3", Some("b2"), 3, 0),
        ];
        let blocks = blocks.map(|(hash, parent, height, time)| {
            let block = Block { parent: parent.map(str::to_owned), height, time, size: 100 };
            (hash.to_owned(), block)
        });
        BlockTree(blocks.into())
    }

    /// Nodes 1, 2, … in a line, with clocks at which every block is valid.
    fn line(tips: &[&str]) -> BTreeMap<NodeId, ChainView> {
        let view = |(id, tip): (NodeId, &&str)| {
            let peers = (1..=tips.len()).filter(|peer| peer.abs_diff(id) == 1);
            let view = ChainView {
                tip: (*tip).to_owned(),
                peers: peers.collect(),
                now: 1,
                latest_now: 1,
                ..ChainView::default()
            };
            (id, view)
        };
        (1..).zip(tips).map(view).collect()
    }

    /// Checks a line after `change` has been applied to node 2.
    fn check_line(tips: &[&str], change: impl Fn(&mut ChainView)) -> Result<(), String> {
        let mut nodes = line(tips);
        change(nodes.get_mut(&2).expect("a line has two nodes"));
        check(&tree(), &nodes)
    }

    #[test]
    fn stalled_node_is_rejected() {
        assert_eq!(check_line(&["a5", "a5", "a5"], |_| {}), Ok(()));
        assert_eq!(
            check_line(&["a5", "a5", "a4", "a4"], |_| {}).unwrap_err(),
            "node 3 is at height 4, but its peer 2 has a valid chain up to 5"
        );
        assert!(check_line(&["a4", "b3"], |_| {}).is_err());
    }

    #[test]
    fn ties_and_partitions_may_stay_split() {
        assert_eq!(check_line(&["a3", "b3"], |_| {}), Ok(()));
        assert_eq!(check_line(&["a5", "a1"], |node| node.peers.clear()), Ok(()));
    }

    #[test]
    fn invalidating_node_must_take_the_best_other_chain() {
        let invalidate = |node: &mut ChainView| node.invalidated = Some("a2".to_owned());
        assert!(check_line(&["a5", "a5"], invalidate).is_err());
        assert!(check_line(&["a5", "a1", "b3"], invalidate).is_err());
        // Node 3 cannot learn of a5, because node 2 does not offer it.
        assert_eq!(check_line(&["a5", "b3", "b3"], invalidate), Ok(()));
    }

    #[test]
    fn node_must_follow_a_chain_up_to_its_first_future_block() {
        let lag = |node: &mut ChainView| (node.now, node.latest_now) = (0, 0);
        assert!(check_line(&["a5", "a3"], lag).is_err());
        assert_eq!(check_line(&["a5", "a4"], lag), Ok(()));
        assert!(check_line(&["a5", "a5"], lag).is_err());
        assert_eq!(check_line(&["a5", "a5"], |node| node.now = 0), Ok(()));
    }

    #[test]
    fn node_must_not_stay_below_a_stored_chain() {
        let store = |node: &mut ChainView| {
            node.former_tips.insert("a5".to_owned());
            node.invalidated = Some("a4".to_owned());
        };
        assert!(check_line(&["b2", "b2"], store).is_err());
        assert_eq!(check_line(&["b3", "b3"], store), Ok(()));
        assert!(check_line(&["b3", "b3"], |node| node.fork_height = 4).is_err());
    }

    #[test]
    fn download_size_counts_the_blocks_above_the_fork() {
        assert_eq!(tree().bytes_between("b3", "a5"), 400);
        assert_eq!(tree().bytes_between("a5", "b3"), 200);
        assert_eq!(tree().bytes_between("a5", "a2"), 0);
    }
}
