//! A list of per-block values whose oldest entries can be dropped, so that a long run needs no more
//! memory than a short one.

use std::ops::{Index, IndexMut};

/// A block's number. The blocks of a run are numbered from 0, in the order in which they appear.
pub type BlockId = usize;

/// One value for each block from some block on. Indexing a dropped block panics.
#[derive(Debug, Clone)]
pub struct Window<T> {
    /// The number of the block whose value is `items[0]`.
    first: BlockId,
    items: Vec<T>,
}

impl<T> Default for Window<T> {
    fn default() -> Self {
        Self { first: 0, items: Vec::new() }
    }
}

impl<T> Window<T> {
    /// A window with the same value for each block of `other`.
    pub(crate) fn like<U>(other: &Window<U>, value: T) -> Self
    where
        T: Clone,
    {
        Self { first: other.first, items: vec![value; other.items.len()] }
    }

    /// Adds the value of the next block, and returns that block.
    #[inline]
    pub fn push(&mut self, item: T) -> BlockId {
        self.items.push(item);
        self.end() - 1
    }

    /// Returns a block's value, or `None` if the block has been dropped or has not been added yet.
    #[inline]
    pub fn get(&self, block: BlockId) -> Option<&T> {
        // For a dropped block the subtraction wraps to a huge index, so one bounds check covers
        // both ends. Indexing relies on this too.
        self.items.get(block.wrapping_sub(self.first))
    }

    /// The number of blocks so far, including the dropped ones.
    pub const fn end(&self) -> BlockId {
        self.first + self.items.len()
    }

    /// The number of blocks that have not been dropped.
    pub(crate) const fn len(&self) -> usize {
        self.items.len()
    }

    /// Drops the blocks before `block`.
    pub(crate) fn drop_before(&mut self, block: BlockId) {
        self.items.drain(..block - self.first);
        self.first = block;
    }
}

impl<T> Index<BlockId> for Window<T> {
    type Output = T;

    #[inline]
    fn index(&self, block: BlockId) -> &T {
        &self.items[block.wrapping_sub(self.first)]
    }
}

impl<T> IndexMut<BlockId> for Window<T> {
    #[inline]
    fn index_mut(&mut self, block: BlockId) -> &mut T {
        &mut self.items[block.wrapping_sub(self.first)]
    }
}
