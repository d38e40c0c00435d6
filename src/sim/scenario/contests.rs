//! Counts how a selfish miner's blocks competed with honest blocks.
//!
//! The blocks arrive in cycles. A cycle consists of the blocks between two moments at which all
//! miners agree on the tip, so no contest spans two cycles.

use super::cycles::Mined;
use super::roster::Roster;
use crate::model::window::BlockId;
use crate::statistics::Sample;

/// The blocks of a cycle that have been found at one height so far.
#[derive(Debug, Clone, Copy, Default)]
struct AtHeight {
    has_honest: bool,
    /// The selfish miner's latest block.
    selfish: Option<BlockId>,
}

/// How the blocks of a selfish miner met those of the honest miners.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contests {
    /// The heights at which both sides had a block, and an honest miner found the next block.
    pub(crate) ties: usize,
    /// The ties in which that next block built on the selfish miner's.
    pub(crate) ties_won: usize,
    /// The honest blocks that were found at a height that already had an honest block.
    pub(crate) late_honest: usize,
    /// The selfish miner's blocks that were found at such a height.
    pub(crate) late_selfish: usize,
    /// Kept between cycles only to save its allocation.
    heights: Vec<AtHeight>,
}

impl Contests {
    /// The measured γ: the fraction of the ties in which the honest miner built on the selfish
    /// block.
    pub(crate) const fn gamma(&self) -> Sample {
        Sample::proportion(self.ties_won, self.ties)
    }

    /// Counts the contests of one cycle, whose blocks are in the order of their times.
    pub(super) fn add(&mut self, cycle: &[Mined], roster: &Roster) {
        let lowest = cycle.iter().map(|block| block.height).min().unwrap_or(0);
        self.heights.clear();
        for block in cycle {
            // Entry 0 stays empty, so that the lowest height also has an entry below it.
            let index = (block.height - lowest) as usize + 1;
            if index >= self.heights.len() {
                self.heights.resize(index + 1, AtHeight::default());
            }
            let below = self.heights[index - 1];
            let here = &mut self.heights[index];
            if roster.is_attacker(block.miner) {
                self.late_selfish += usize::from(here.has_honest);
                here.selfish = Some(block.block);
                continue;
            }
            self.late_honest += usize::from(here.has_honest);
            // The first block at this height decides a tie at the height below.
            let is_first = !here.has_honest && here.selfish.is_none();
            if is_first && below.has_honest && below.selfish.is_some() {
                self.ties += 1;
                self.ties_won += usize::from(block.parent == below.selfish);
            }
            here.has_honest = true;
        }
    }
}
