//! The shape of a run's block tree: parents and heights.

use std::iter;

/// A block's position in its [`Tree`]. Blocks are numbered from 0, in the order they were added.
pub(crate) type BlockId = usize;

/// Who found a block, and when.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Find {
    pub(crate) block: BlockId,
    pub(crate) miner: usize,
    pub(crate) time: f64,
}

#[derive(Debug, Default)]
pub(crate) struct Tree {
    /// The parent, if it is known, and the height of each block.
    blocks: Vec<(Option<BlockId>, u32)>,
}

impl Tree {
    pub(crate) fn add(&mut self, parent: Option<BlockId>, height: u32) -> BlockId {
        self.blocks.push((parent, height));
        self.blocks.len() - 1
    }

    /// Links a block to a parent that was added after it.
    pub(crate) fn set_parent(&mut self, block: BlockId, parent: BlockId) {
        self.blocks[block].0 = Some(parent);
    }

    pub(crate) fn parent(&self, block: BlockId) -> Option<BlockId> {
        self.blocks[block].0
    }

    pub(crate) fn height(&self, block: BlockId) -> u32 {
        self.blocks[block].1
    }

    /// `tip` and its known ancestors, highest first.
    pub(crate) fn chain(&self, tip: BlockId) -> impl Iterator<Item = BlockId> {
        iter::successors(Some(tip), |block| self.parent(*block))
    }

    /// The highest block of `tip`'s chain that is not above `height`.
    pub(crate) fn ancestor(&self, tip: BlockId, height: u32) -> Option<BlockId> {
        self.chain(tip).find(|block| self.height(*block) <= height)
    }

    /// Whether `block` is `tip` or one of its ancestors.
    pub(crate) fn contains(&self, tip: BlockId, block: BlockId) -> bool {
        self.ancestor(tip, self.height(block)) == Some(block)
    }

    /// The blocks of `tip`'s chain that `other`'s chain lacks, highest first.
    pub(crate) fn branch(&self, tip: BlockId, other: BlockId) -> impl Iterator<Item = BlockId> {
        let mut other = Some(other);
        self.chain(tip).take_while(move |block| {
            other = other.and_then(|other| self.ancestor(other, self.height(*block)));
            other != Some(*block)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn branch_ends_at_the_fork() {
        let mut tree = Tree::default();
        let root = tree.add(None, 7);
        let short = tree.add(Some(root), 8);
        let first = tree.add(Some(root), 8);
        let long = tree.add(Some(first), 9);
        assert_eq!(tree.branch(long, short).collect::<Vec<_>>(), [long, first]);
        assert_eq!(tree.branch(short, long).collect::<Vec<_>>(), [short]);
        assert_eq!(tree.branch(first, long).count(), 0);
        assert!(tree.contains(long, root) && tree.contains(long, long));
        assert!(!tree.contains(long, short) && !tree.contains(first, long));
    }
}
