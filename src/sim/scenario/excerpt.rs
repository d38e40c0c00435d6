//! Chooses the blocks that a report draws: all of a short run, and the longest fork of a long one.

use std::collections::VecDeque;

use super::cycles::Mined;

/// Maximum number of heights in an excerpt.
const MAX_HEIGHTS: u32 = 120;
/// Maximum number of blocks in an excerpt, for a network in which most blocks are stale.
const MAX_BLOCKS: usize = 2_000;
/// Number of heights that are drawn before the longest fork.
const LEAD_IN: u32 = 3;
/// Number of recent blocks that are kept, from which those heights are filled.
const RECENT_BLOCKS: usize = 16;

/// The blocks from one height on.
#[derive(Debug, Clone)]
struct Heights {
    first: u32,
    blocks: Vec<Mined>,
}

impl Heights {
    const fn starting_at(first: u32) -> Self {
        Self { first, blocks: Vec::new() }
    }

    /// Returns false if the block is outside these heights, or the excerpt is full.
    fn add(&mut self, block: &Mined) -> bool {
        let is_in_range = block.height.wrapping_sub(self.first) < MAX_HEIGHTS;
        let fits = is_in_range && self.blocks.len() < MAX_BLOCKS;
        if fits {
            self.blocks.push(*block);
        }
        fits
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Excerpt {
    /// The first heights of the run.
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
            let first = (end.height + 1).saturating_sub(end.stale_depth + LEAD_IN);
            let mut heights = Heights::starting_at(first);
            for block in &self.recent {
                heights.add(block);
            }
            self.fork = Some((end.stale_depth, heights));
        }

        let start = self.start.get_or_insert_with(|| {
            Heights::starting_at(cycle.iter().map(|block| block.height).min().unwrap_or(0))
        });
        for block in cycle {
            self.is_long |= !start.add(block);
            if let Some((_, heights)) = &mut self.fork {
                heights.add(block);
            }
            if self.recent.len() == RECENT_BLOCKS {
                self.recent.pop_front();
            }
            self.recent.push_back(*block);
        }
    }

    /// The blocks to draw, in the order of their times.
    pub(crate) fn blocks(&self) -> &[Mined] {
        match (&self.fork, &self.start) {
            (Some((_, fork)), _) if self.is_long => &fork.blocks,
            (_, Some(start)) => &start.blocks,
            (_, None) => &[],
        }
    }
}
