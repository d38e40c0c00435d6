//! Chooses the blocks that a report draws: all of a short run, and the longest fork of a long one.

use std::collections::VecDeque;

use super::cycles::Mined;

/// Maximum number of heights in an excerpt.
const MAX_HEIGHTS: u32 = 120;
/// Maximum number of blocks in an excerpt, for a network in which most blocks are stale.
const MAX_BLOCKS: usize = 2_000;
/// Number of heights that are drawn before the longest fork.
const LEAD_IN: u32 = 3;
/// Number of blocks that are kept for those heights.
const RECENT: usize = 16;

/// The blocks from one height on.
#[derive(Debug, Clone)]
struct Heights {
    first: u32,
    blocks: Vec<Mined>,
}

impl Heights {
    const fn from(first: u32) -> Self {
        Self { first, blocks: Vec::new() }
    }

    /// Returns false if the block does not belong to these heights.
    fn add(&mut self, block: &Mined) -> bool {
        let fits = block.height.wrapping_sub(self.first) < MAX_HEIGHTS;
        let fits = fits && self.blocks.len() < MAX_BLOCKS;
        if fits {
            self.blocks.push(*block);
        }
        fits
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Excerpt {
    start: Option<Heights>,
    /// Whether `start` lacks a block.
    is_long: bool,
    /// The length of the longest stale branch, and the heights around its start.
    fork: Option<(u32, Heights)>,
    recent: VecDeque<Mined>,
}

impl Excerpt {
    pub(super) fn add(&mut self, cycle: &[Mined]) {
        let longest = self.fork.as_ref().map_or(0, |(length, _)| *length);
        let longer = cycle.iter().filter(|block| block.stale_depth > longest);
        if let Some(end) = longer.rev().max_by_key(|block| block.stale_depth) {
            let mut heights =
                Heights::from((end.height + 1).saturating_sub(end.stale_depth + LEAD_IN));
            for block in &self.recent {
                heights.add(block);
            }
            self.fork = Some((end.stale_depth, heights));
        }
        let start = self.start.get_or_insert_with(|| {
            Heights::from(cycle.iter().map(|block| block.height).min().unwrap_or(0))
        });
        for block in cycle {
            self.is_long |= !start.add(block);
            if let Some((_, heights)) = &mut self.fork {
                heights.add(block);
            }
            if self.recent.len() == RECENT {
                self.recent.pop_front();
            }
            self.recent.push_back(*block);
        }
    }

    /// The blocks to draw, in the order of their times.
    pub(crate) fn blocks(&self) -> &[Mined] {
        let fork = self.fork.as_ref().filter(|_| self.is_long);
        let heights = fork.map(|(_, heights)| heights).or(self.start.as_ref());
        heights.map_or(&[], |heights| &heights.blocks)
    }
}
