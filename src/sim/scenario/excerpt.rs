//! Chooses the blocks that a report draws as a block tree. A short run is drawn whole. Of a long
//! run, the report draws the surroundings of the longest stale branch, or the start if no block is
//! stale.
//!
//! The blocks arrive one cycle at a time. A cycle consists of the blocks between two moments at
//! which all miners agree on the tip, so a fork never spans two cycles.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::cycles::Mined;

/// Maximum number of heights in an excerpt.
const MAX_HEIGHTS: u32 = 120;
/// Maximum number of blocks in an excerpt, for a network in which most blocks are stale.
const MAX_BLOCKS: usize = 2_000;
/// Number of heights that are drawn before the longest fork.
const LEAD_IN: u32 = 3;
/// Number of recent blocks that are kept, to provide the `LEAD_IN` heights of a later fork.
const RECENT_BLOCKS: usize = 16;

/// The blocks, main-chain and stale, of up to `MAX_HEIGHTS` consecutive heights.
#[derive(Debug, Clone)]
struct Heights {
    /// The lowest of the heights.
    first: u32,
    blocks: Vec<Mined>,
}

impl Heights {
    const fn starting_at(first: u32) -> Self {
        Self { first, blocks: Vec::new() }
    }

    /// Adds a block and returns true, unless it is outside these heights or `MAX_BLOCKS` is
    /// reached.
    fn add(&mut self, block: &Mined) -> bool {
        let is_in_range = block.height >= self.first && block.height - self.first < MAX_HEIGHTS;
        let fits = is_in_range && self.blocks.len() < MAX_BLOCKS;
        if fits {
            self.blocks.push(*block);
        }
        fits
    }
}

/// A stale branch, with the blocks that are drawn to show it.
#[derive(Debug, Clone)]
struct Fork {
    /// The number of blocks in the stale branch.
    length: u32,
    /// The blocks of all branches, from `LEAD_IN` heights below the first stale block.
    heights: Heights,
}

/// Collects the blocks to draw while a run is in progress. The length of the run is not known yet,
/// so it keeps two candidates: the start of the run, and the longest fork so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct Excerpt {
    /// The first heights of the run. It is `None` until the first cycle is added.
    start: Option<Heights>,
    /// Whether the run has a block that did not fit into `start`.
    is_long: bool,
    /// The longest stale branch so far. Of several with that length, it is the earliest.
    longest_fork: Option<Fork>,
    /// The latest blocks, oldest first. They provide the heights below a new longest fork.
    recent: VecDeque<Mined>,
}

impl Excerpt {
    /// Adds the blocks of the next cycle, which are in the order of their times.
    pub(super) fn add(&mut self, cycle: &[Mined]) {
        self.update_longest_fork(cycle);

        let start = self.start.get_or_insert_with(|| {
            Heights::starting_at(cycle.iter().map(|block| block.height).min().unwrap_or(0))
        });
        for block in cycle {
            let fits = start.add(block);
            self.is_long |= !fits;
            if let Some(fork) = &mut self.longest_fork {
                fork.heights.add(block);
            }
            if self.recent.len() == RECENT_BLOCKS {
                self.recent.pop_front();
            }
            self.recent.push_back(*block);
        }
    }

    /// Replaces `longest_fork` if `cycle` has a longer stale branch. The new fork gets only the
    /// blocks before the cycle; the caller adds those of the cycle.
    fn update_longest_fork(&mut self, cycle: &[Mined]) {
        let length_to_beat = self.longest_fork.as_ref().map_or(0, |fork| fork.length);
        // A block's `stale_depth` is its position on its stale branch, so the deepest block is the
        // tip of the longest branch. `min_by_key` returns the first of several equal ones.
        let stale_tip = cycle
            .iter()
            .filter(|block| block.stale_depth > length_to_beat)
            .min_by_key(|block| Reverse(block.stale_depth));
        let Some(stale_tip) = stale_tip else {
            return;
        };

        let length = stale_tip.stale_depth;
        let first_stale_height = (stale_tip.height + 1).saturating_sub(length);
        let mut heights = Heights::starting_at(first_stale_height.saturating_sub(LEAD_IN));
        for block in &self.recent {
            heights.add(block);
        }
        self.longest_fork = Some(Fork { length, heights });
    }

    /// The blocks to draw, in the order of their times.
    pub(crate) fn blocks(&self) -> &[Mined] {
        match (&self.longest_fork, &self.start) {
            (Some(fork), _) if self.is_long => &fork.heights.blocks,
            (_, Some(start)) => &start.blocks,
            (_, None) => &[],
        }
    }
}
