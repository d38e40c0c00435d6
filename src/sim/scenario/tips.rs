//! The tip of each node, and how many public nodes have each tip. The cost of an update, and of most
//! queries, does not grow with the size of the network.
//!
//! A public node is one without a mining strategy. The simulator can give a block to all running
//! nodes at once, which is called a spread. A spread is stored once, instead of at each node.

use std::cmp::Reverse;

use super::roster::Roster;
use crate::model::tree::Tree;
use crate::model::window::BlockId;

#[derive(Debug, Clone, Copy, Default)]
struct NodeTip {
    is_up: bool,
    tip: Option<BlockId>,
    /// The value of [`Tips::spread`] when `tip` was set. A later value replaces a running node's tip.
    spread: Option<BlockId>,
}

/// The public nodes that have one tip.
#[derive(Debug, Clone, Copy)]
struct Holders {
    tip: BlockId,
    running: usize,
    stopped: usize,
}

/// The current tips of all nodes.
#[derive(Debug, Default)]
pub(super) struct Tips {
    /// Indexed by node number.
    nodes: Vec<NodeTip>,
    /// The distinct tips of the public nodes, in no particular order.
    holders: Vec<Holders>,
    /// The last block that all running nodes got at once.
    spread: Option<BlockId>,
    /// A node that has a strategy is not public.
    roster: Roster,
}

impl Tips {
    pub(super) fn new(roster: Roster) -> Self {
        Self { roster, ..Self::default() }
    }

    pub(super) fn is_up(&self, node: usize) -> bool {
        self.nodes.get(node).is_some_and(|node| node.is_up)
    }

    /// The node's tip, or `None` if it has reported none.
    pub(super) fn of(&self, node: usize) -> Option<BlockId> {
        let node = self.nodes.get(node)?;
        // A spread since the node's last update has replaced its tip, unless the node was stopped.
        if node.is_up && node.spread != self.spread { self.spread } else { node.tip }
    }

    pub(super) fn set_up(&mut self, node: usize, is_up: bool) {
        self.change(node, is_up, self.of(node));
    }

    pub(super) fn set_tip(&mut self, node: usize, tip: BlockId) {
        self.change(node, self.is_up(node), Some(tip));
    }

    /// Gives all running nodes the same tip. Only a network without attackers does this.
    pub(super) fn spread(&mut self, tip: BlockId) {
        let mut running = 0;
        self.holders.retain_mut(|holders| {
            running += std::mem::take(&mut holders.running);
            holders.stopped > 0
        });
        self.holders.push(Holders { tip, running, stopped: 0 });
        self.spread = Some(tip);
    }

    /// Sets the state of a node, and moves it from the holders of its old tip to those of the new.
    fn change(&mut self, node: usize, is_up: bool, tip: Option<BlockId>) {
        if node >= self.nodes.len() {
            self.nodes.resize(node + 1, NodeTip::default());
        }
        if !self.roster.is_attacker(node) {
            if let Some(old) = self.of(node) {
                self.adjust_holders(old, self.nodes[node].is_up, -1);
            }
            if let Some(tip) = tip {
                self.adjust_holders(tip, is_up, 1);
            }
        }
        self.nodes[node] = NodeTip { is_up, tip, spread: self.spread };
    }

    /// Adds `change` to the number of running, or of stopped, nodes that have `tip`.
    fn adjust_holders(&mut self, tip: BlockId, is_up: bool, change: isize) {
        let index = match self.holders.iter().position(|holders| holders.tip == tip) {
            Some(index) => index,
            None => {
                self.holders.push(Holders { tip, running: 0, stopped: 0 });
                self.holders.len() - 1
            }
        };
        let holders = &mut self.holders[index];
        let count = if is_up { &mut holders.running } else { &mut holders.stopped };
        // A node is only subtracted from the count to which it was added, so this never wraps.
        *count = count.wrapping_add_signed(change);
        if holders.running + holders.stopped == 0 {
            self.holders.swap_remove(index);
        }
    }

    /// The distinct tips of the running public nodes.
    pub(super) fn running(&self) -> impl Iterator<Item = BlockId> {
        self.holders.iter().filter(|holders| holders.running > 0).map(|holders| holders.tip)
    }

    /// The height of the highest public tip.
    pub(super) fn best_height(&self, tree: &Tree) -> Option<u32> {
        self.holders.iter().map(|holders| tree.height(holders.tip)).max()
    }

    /// The public tip with the most work. In a tie, the one that most running nodes have, and then the
    /// earliest.
    pub(super) fn best(&self, tree: &Tree) -> Option<BlockId> {
        let rank =
            |holders: &&Holders| (tree.work(holders.tip), holders.running, Reverse(holders.tip));
        Some(self.holders.iter().max_by_key(rank)?.tip)
    }
}
