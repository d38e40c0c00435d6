//! Counts the heights at which a selfish miner's blocks competed with honest blocks.

use std::collections::HashMap;

use crate::lab::scenario::observations::Observations;
use crate::lab::scenario::tree::Find;
use crate::lab::statistics::Sample;

/// How the blocks of a selfish miner met those of the honest miners.
#[derive(Debug, Default)]
pub(super) struct Contests {
    /// Heights at which both had a block, and an honest miner found the next.
    pub(super) ties: usize,
    /// The ties in which that block built on the selfish miner's.
    pub(super) ties_won: usize,
    /// Blocks found at a height that already had an honest block.
    pub(super) late_honest: usize,
    pub(super) late_own: usize,
}

impl Contests {
    pub(super) const fn gamma(&self) -> Sample {
        Sample::proportion(self.ties_won, self.ties)
    }

    pub(super) fn count(seen: &Observations, attacker: usize) -> Self {
        let mut contests = Self::default();
        // Whether each height has had an honest block and a selfish block so far.
        let mut heights: HashMap<u32, [bool; 2]> = HashMap::new();
        for Find { block, miner, .. } in &seen.finds {
            let (height, is_own) = (seen.tree.height(*block), *miner == attacker);
            let below = heights.get(&height.saturating_sub(1)).copied();
            let here = heights.entry(height).or_default();
            if here[0] {
                *if is_own {
                    &mut contests.late_own
                } else {
                    &mut contests.late_honest
                } += 1;
            }
            if !is_own && *here == [false; 2] && below == Some([true; 2]) {
                let parent = seen
                    .tree
                    .parent(*block)
                    .and_then(|parent| seen.blocks[parent].find);
                contests.ties += 1;
                contests.ties_won += usize::from(parent.is_some_and(|find| find.miner == attacker));
            }
            here[usize::from(is_own)] = true;
        }
        contests
    }
}
