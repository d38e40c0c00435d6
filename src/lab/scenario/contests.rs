//! Counts how a selfish miner's blocks competed with honest blocks, and how they would have without
//! delays.

use super::cycles::Mined;
use crate::lab::model::window::BlockId;
use crate::lab::statistics::Sample;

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

    pub(super) fn add(&mut self, cycle: &[Mined], attacker: usize) {
        let lowest = cycle.iter().map(|block| block.height).min().unwrap_or(0);
        self.heights.clear();
        for block in cycle {
            let index = (block.height - lowest) as usize + 1;
            if index >= self.heights.len() {
                self.heights.resize(index + 1, AtHeight::default());
            }
            let (below, here) = (self.heights[index - 1], &mut self.heights[index]);
            if block.miner == attacker {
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

/// Eyal and Sirer's state machine, fed with a run's sequence of finds. It has the run's luck but none
/// of its delays.
#[derive(Debug, Clone, Default)]
pub(crate) struct Replay {
    lead: u32,
    is_tie: bool,
    /// The blocks of the main chain, without the attacker's lead.
    blocks: u64,
    /// Those that are the attacker's for certain, and those that are with probability γ.
    own: u64,
    tied: u64,
}

impl Replay {
    pub(crate) const fn add(&mut self, is_attacker: bool) {
        let (own, blocks);
        self.tied += (!is_attacker && self.is_tie) as u64;
        (self.lead, self.is_tie, own, blocks) = match (is_attacker, self.is_tie, self.lead) {
            (true, true, _) | (false, false, 2) => (0, false, 2, 2),
            (true, false, lead) => (lead + 1, false, 0, 0),
            (false, true, _) => (0, false, 0, 2),
            (false, false, 0) => (0, false, 0, 1),
            (false, false, 1) => (0, true, 0, 0),
            (false, false, lead) => (lead - 1, false, 1, 1),
        };
        self.own += own;
        self.blocks += blocks;
    }

    /// The attacker's fraction of the main chain, if it wins the fraction `gamma` of the ties.
    pub(crate) fn revenue(&self, gamma: f64) -> Option<f64> {
        let lead = u64::from(self.lead);
        let own = (self.own + lead) as f64 + gamma * self.tied as f64;
        (self.blocks + lead > 0).then(|| own / (self.blocks + lead) as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replay_counts_the_blocks_that_stay() {
        let revenue = |finders: &str, gamma| {
            let mut replay = Replay::default();
            finders.chars().for_each(|finder| replay.add(finder == 'A'));
            replay.revenue(gamma)
        };
        assert_eq!(revenue("", 0.0), None);
        assert_eq!(revenue("AHH", 0.0), Some(0.0));
        assert_eq!(revenue("AHH", 0.5), Some(0.25));
        assert_eq!(revenue("AHAHH", 0.0), Some(0.5));
        assert_eq!(revenue("AAAHHH", 0.0), Some(0.75));
    }
}
