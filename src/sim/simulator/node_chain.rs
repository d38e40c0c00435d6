//! The blocks that one simulated node has, and its choice among them.

use quarry_core::consensus::min_relay_height;

use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// A block with its height and its chain work, which the hot path then need not look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ranked {
    pub block: BlockId,
    pub height: u32,
    pub(crate) work: u64,
}

impl Ranked {
    #[inline]
    pub fn new(tree: &Tree, block: BlockId) -> Self {
        Self { block, height: tree.height(block), work: tree.work(block) }
    }
}

/// The blocks that one node has stored. A node stores a block only with all its ancestors, so the
/// last block of each branch is enough to describe them.
#[derive(Debug, Clone)]
pub struct NodeChain {
    /// Of the blocks with the most work, the one that the node received first.
    pub best: Ranked,
    /// The ends of the node's other branches. It forgets the branches that it would no longer relay.
    sides: Vec<Ranked>,
    /// The result of `min_relay_work` before the last reorg, which keeps that limit from ever
    /// falling. A reorg to a shorter chain of harder blocks could otherwise lower it. The simulator
    /// relies on this when it omits a message about a block that is below the limit.
    earlier_relay_work: u64,
}

impl NodeChain {
    #[inline]
    pub const fn new(best: Ranked) -> Self {
        Self { best, sides: Vec::new(), earlier_relay_work: 0 }
    }

    /// Whether the node has stored `wanted`, on any of its branches.
    #[inline]
    pub fn has(&self, tree: &Tree, wanted: Ranked) -> bool {
        let contains = |end: &Ranked| {
            end.block == wanted.block
                || (end.height > wanted.height && tree.contains(end.block, wanted.block))
        };
        contains(&self.best) || (self.best.work >= wanted.work && self.sides.iter().any(contains))
    }

    /// The chain work that the parent of a block needs, for the block to be stored or relayed.
    fn min_relay_work(&self, tree: &Tree) -> u64 {
        let work = tree.work_at(self.best.block, min_relay_height(self.best.height));
        work.unwrap_or(0).max(self.earlier_relay_work)
    }

    /// Whether the children of `parent` fork off too far below the tip.
    #[inline]
    pub(crate) fn is_too_old(&self, tree: &Tree, parent: Ranked) -> bool {
        parent.work < self.best.work && parent.work < self.min_relay_work(tree)
    }

    /// Makes the end of another branch the best block.
    pub(crate) fn switch_to(&mut self, tree: &Tree, end: Ranked) {
        self.earlier_relay_work = self.min_relay_work(tree);
        self.sides.retain(|side| side.block != end.block);
        self.sides.push(std::mem::replace(&mut self.best, end));
    }

    /// Stores `end` with its ancestors above `base`, which is the highest that the node has. Returns
    /// true if `end` has become the best block.
    #[inline]
    pub fn store(&mut self, tree: &Tree, base: BlockId, end: Ranked) -> bool {
        let is_best = end.work > self.best.work;
        if !is_best {
            self.sides.push(end);
        } else if base == self.best.block {
            self.best = end;
        } else {
            self.switch_to(tree, end);
        }
        if !self.sides.is_empty() {
            let min_work = self.min_relay_work(tree);
            self.sides.retain(|side| side.block != base && side.work >= min_work);
        }
        is_best
    }
}
