//! The shape of a run's block tree: parents, heights and work.

use std::iter;

use super::window::{BlockId, Window};

/// Stands for a parent that is not known. No run has this many blocks.
const UNKNOWN: u32 = u32::MAX;

/// One block of the tree. Block numbers are stored in 32 bits, to keep it small.
#[derive(Debug, Clone, Copy)]
struct Entry {
    parent: u32,
    height: u32,
    /// An earlier ancestor, like Bitcoin Core's `pskip`. The distances form a skew-binary number, so
    /// adding a block takes constant time, and finding an ancestor logarithmic time.
    skip: u32,
    skip_height: u32,
    /// The expected hashes for this block and its ancestors.
    work: u64,
}

/// The blocks of a run on all branches, numbered in the order in which they were added. Old blocks
/// can be dropped, so a block's parent may be unknown.
#[derive(Debug, Default)]
pub struct Tree {
    blocks: Window<Entry>,
    /// The least and the most work that a single block has added to its parent's. They are equal at
    /// a fixed difficulty.
    block_work_range: Option<(u64, u64)>,
}

impl Tree {
    /// Adds the next block, which has the chain work `work`, and returns its number.
    pub fn add(&mut self, parent: Option<BlockId>, height: u32, work: u64) -> BlockId {
        let (skip, skip_height) = parent.map_or((UNKNOWN, 0), |parent| self.skip_above(parent));
        if let Some(parent) = parent {
            let step = work.saturating_sub(self.work(parent));
            let (least, most) = self.block_work_range.unwrap_or((step, step));
            self.block_work_range = Some((least.min(step), most.max(step)));
        }
        self.blocks.push(Entry {
            parent: parent.map_or(UNKNOWN, |parent| parent as u32),
            height,
            skip,
            skip_height,
            work,
        })
    }

    /// Adds a child of `parent` that has `work` of its own.
    pub fn extend(&mut self, parent: BlockId, work: u64) -> BlockId {
        let entry = self.blocks[parent];
        self.add(Some(parent), entry.height + 1, entry.work + work)
    }

    /// Returns the skip pointer for a child of `parent`, with its height. If the next two skips
    /// from `parent` cover equal distances, the child skips over both. Otherwise it points to
    /// `parent`.
    fn skip_above(&self, parent: BlockId) -> (u32, u32) {
        let near = self.blocks[parent];
        match self.blocks.get(near.skip as BlockId) {
            Some(far)
                if self.has(far.skip as BlockId)
                    && near.height - far.height == far.height - far.skip_height =>
            {
                (far.skip, far.skip_height)
            }
            _ => (parent as u32, near.height),
        }
    }

    /// Links a block to a parent that was added after it.
    pub(crate) fn set_parent(&mut self, block: BlockId, parent: BlockId) {
        self.blocks[block].parent = parent as u32;
    }

    /// Whether `block` has been added, and has not been dropped.
    pub fn has(&self, block: BlockId) -> bool {
        self.blocks.get(block).is_some()
    }

    /// Drops the blocks that were added before `block`. Their children then have no known parent.
    pub(crate) fn drop_before(&mut self, block: BlockId) {
        self.blocks.drop_before(block);
    }

    /// Returns a window that holds `value` for each block that the tree has.
    pub(crate) fn window_of<T: Clone>(&self, value: T) -> Window<T> {
        Window::like(&self.blocks, value)
    }

    #[inline]
    pub fn parent(&self, block: BlockId) -> Option<BlockId> {
        let parent = self.blocks[block].parent as BlockId;
        self.has(parent).then_some(parent)
    }

    #[inline]
    pub fn height(&self, block: BlockId) -> u32 {
        self.blocks[block].height
    }

    /// The chain work, by which nodes choose their tips.
    #[inline]
    pub fn work(&self, block: BlockId) -> u64 {
        self.blocks[block].work
    }

    /// The chain work of the ancestor of `tip` at `height`. At a fixed difficulty, it needs no search.
    #[inline]
    pub(crate) fn work_at(&self, tip: BlockId, height: u32) -> Option<u64> {
        match self.block_work_range {
            Some((step, most)) if step == most => {
                Some(self.work(tip) - u64::from(self.height(tip) - height) * step)
            }
            _ => self.ancestor(tip, height).map(|block| self.work(block)),
        }
    }

    /// `tip` and its known ancestors, highest first.
    pub fn chain(&self, tip: BlockId) -> impl Iterator<Item = BlockId> {
        iter::successors(Some(tip), |block| self.parent(*block))
    }

    /// The highest block of `tip`'s chain that is not above `height`.
    pub(crate) fn ancestor(&self, tip: BlockId, height: u32) -> Option<BlockId> {
        let mut block = tip;
        loop {
            let entry = self.blocks.get(block)?;
            if entry.height <= height {
                return Some(block);
            }
            let can_skip = entry.skip_height >= height && self.has(entry.skip as BlockId);
            block = if can_skip { entry.skip } else { entry.parent } as BlockId;
        }
    }

    /// The highest block of `tip`'s chain that has at most this chain work.
    pub(crate) fn ancestor_with_work(&self, tip: BlockId, work: u64) -> Option<BlockId> {
        let mut block = tip;
        loop {
            let entry = self.blocks.get(block)?;
            if entry.work <= work {
                return Some(block);
            }
            let skip = self.blocks.get(entry.skip as BlockId);
            let can_skip = skip.is_some_and(|skip| skip.work >= work);
            block = if can_skip { entry.skip } else { entry.parent } as BlockId;
        }
    }

    /// Whether `block` is `tip` or one of its ancestors.
    #[inline]
    pub fn contains(&self, tip: BlockId, block: BlockId) -> bool {
        self.blocks.get(block).is_some_and(|entry| self.ancestor(tip, entry.height) == Some(block))
    }

    /// The highest block that the chains of `a` and `b` share, if it is known.
    pub(crate) fn fork(&self, a: BlockId, b: BlockId) -> Option<BlockId> {
        let height = self.blocks.get(a)?.height.min(self.blocks.get(b)?.height);
        let mut a = self.ancestor(a, height)?;
        let mut b = self.ancestor(b, height)?;
        while a != b {
            let entry_a = self.blocks.get(a)?;
            let entry_b = self.blocks.get(b)?;
            let skip_a = entry_a.skip as BlockId;
            let skip_b = entry_b.skip as BlockId;
            let stays_above_fork = entry_a.skip_height == entry_b.skip_height && skip_a != skip_b;
            if stays_above_fork && self.has(skip_a) && self.has(skip_b) {
                a = skip_a;
                b = skip_b;
            } else {
                a = entry_a.parent as BlockId;
                b = entry_b.parent as BlockId;
            }
        }
        self.has(a).then_some(a)
    }

    /// The number of known blocks in `tip`'s chain that `other`'s chain lacks.
    pub(crate) fn branch_length(&self, tip: BlockId, other: BlockId) -> usize {
        if self.parent(tip) == Some(other) {
            return 1;
        }
        match self.fork(tip, other) {
            Some(fork) => (self.height(tip) - self.height(fork)) as usize,
            None => self.chain(tip).count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::random::Random;

    #[test]
    fn branch_ends_at_the_fork() {
        let mut tree = Tree::default();
        let root = tree.add(None, 7, 0);
        let short = tree.extend(root, 1);
        let first = tree.extend(root, 1);
        let long = tree.extend(first, 1);
        assert_eq!(tree.branch_length(long, short), 2);
        assert_eq!(tree.branch_length(short, long), 1);
        assert_eq!(tree.branch_length(first, long), 0);
        assert!(tree.contains(long, root) && tree.contains(long, long));
        assert!(!tree.contains(long, short) && !tree.contains(first, long));
    }

    #[test]
    fn skip_pointers_find_what_a_walk_finds_while_old_blocks_are_dropped() {
        let (mut tree, mut random) = (Tree::default(), Random::new(1, "tree"));
        let (mut first, mut last) = (0, tree.add(None, 0, 0));
        for round in 1..=3_000 {
            let parent = last - random.below(3).min(last - first);
            last = tree.extend(parent, 1 + random.below(9) as u64);
            if round % 700 == 0 {
                first = last - 300;
                tree.drop_before(first);
            }
            let other = first + random.below(last - first);
            let height = tree.height(other);
            let walked = tree.chain(last).find(|block| tree.height(*block) <= height);
            assert_eq!(tree.ancestor(last, height), walked);
            let work = tree.work(other);
            let walked = tree.chain(last).find(|block| tree.work(*block) <= work);
            assert_eq!(tree.ancestor_with_work(last, work), walked);
            let chain = Vec::from_iter(tree.chain(other));
            let shared = tree.chain(last).find(|block| chain.contains(block));
            assert_eq!(tree.fork(last, other), shared);
        }
    }
}
