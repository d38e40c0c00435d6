//! The blocks that one simulated node has, and its choice among them.

use crate::lab::model::tree::Tree;
use crate::lab::model::window::BlockId;
use crate::network::sync::min_relay_height;

/// A block with its height, which the hot path then need not look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ranked {
    pub(super) block: BlockId,
    pub(super) height: u32,
}

impl Ranked {
    pub(super) fn new(tree: &Tree, block: BlockId) -> Self {
        let height = tree.height(block);
        Self { block, height }
    }
}

/// A node has a block only with all its ancestors, so the ends of its branches say what it has.
#[derive(Debug, Clone)]
pub(super) struct NodeChain {
    /// The first block that it has received with the most work. The difficulty is fixed, so that is
    /// the greatest height.
    pub(super) best: Ranked,
    /// The ends of its other branches. It forgets those that it would no longer relay.
    sides: Vec<Ranked>,
}

impl NodeChain {
    pub(super) const fn new(best: Ranked) -> Self {
        Self {
            best,
            sides: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn has(&self, tree: &Tree, wanted: Ranked) -> bool {
        let contains = |end: &Ranked| {
            end.block == wanted.block
                || end.height > wanted.height && tree.contains(end.block, wanted.block)
        };
        contains(&self.best) || self.best.height >= wanted.height && self.sides.iter().any(contains)
    }

    /// Whether a block at this height forks off too far below the tip to be stored or relayed.
    pub(super) const fn is_too_old(&self, height: u32) -> bool {
        height <= min_relay_height(self.best.height)
    }

    /// Stores `end` with its ancestors above `base`, which is the highest that the node has. Returns
    /// true if `end` has become the best block.
    pub(super) fn store(&mut self, base: BlockId, end: Ranked) -> bool {
        let is_best = end.height > self.best.height;
        if !is_best {
            self.sides.push(end);
        } else if base == self.best.block {
            self.best = end;
        } else {
            self.sides.push(std::mem::replace(&mut self.best, end));
        }
        if !self.sides.is_empty() {
            let lowest = min_relay_height(self.best.height);
            (self.sides).retain(|side| side.block != base && side.height >= lowest);
        }
        is_best
    }
}
