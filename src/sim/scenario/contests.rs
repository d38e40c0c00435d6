//! Counts how a selfish miner's blocks competed with honest blocks.

use super::cycles::Mined;
use super::roster::Roster;
use crate::model::window::BlockId;
use crate::statistics::Sample;

/// The blocks of a cycle that have been found at one height so far.
#[derive(Debug, Clone, Copy, Default)]
struct AtHeight {
    has_honest: bool,
    /// The attacker's latest block.
    own: Option<BlockId>,
}

/// How the blocks of a selfish miner met those of the honest miners.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contests {
    /// Heights at which both had a block, and an honest miner found the next.
    pub(crate) ties: usize,
    /// The ties in which that block built on the selfish miner's.
    pub(crate) ties_won: usize,
    /// Blocks found at a height that already had an honest block.
    pub(crate) late_honest: usize,
    pub(crate) late_own: usize,
    /// Kept between cycles only to save its allocation.
    heights: Vec<AtHeight>,
}

impl Contests {
    pub(crate) const fn gamma(&self) -> Sample {
        Sample::proportion(self.ties_won, self.ties)
    }

    pub(super) fn add(&mut self, cycle: &[Mined], roster: &Roster) {
        let lowest = cycle.iter().map(|block| block.height).min().unwrap_or(0);
        self.heights.clear();
        for block in cycle {
            let index = (block.height - lowest) as usize + 1;
            if index >= self.heights.len() {
                self.heights.resize(index + 1, AtHeight::default());
            }
            let (below, here) = (self.heights[index - 1], &mut self.heights[index]);
            if roster.is_attacker(block.miner) {
                self.late_own += usize::from(here.has_honest);
                here.own = Some(block.block);
                continue;
            }
            self.late_honest += usize::from(here.has_honest);
            let is_first = !here.has_honest && here.own.is_none();
            if is_first && below.has_honest && below.own.is_some() {
                self.ties += 1;
                self.ties_won += usize::from(block.parent == below.own);
            }
            here.has_honest = true;
        }
    }
}
