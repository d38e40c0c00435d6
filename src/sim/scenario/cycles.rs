//! Splits a run into cycles, each of which ends at a moment when all miners agree on the tip.
//!
//! The blocks of one fork share their fate, so they are not independent samples. What follows a
//! moment of agreement does not depend on what came before it, so the cycles are independent.
//!
//! A find is the event that a miner finds a block. An attacker is a node with a mining strategy,
//! which may withhold its blocks.

use std::cmp::Ordering;

use super::roster::Roster;
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// Who found a block, and when.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Find {
    pub(crate) block: BlockId,
    pub(crate) miner: usize,
    pub(crate) time: f64,
}

/// A find, and what has become of its block.
#[derive(Debug, Clone, Copy)]
pub struct Mined {
    pub block: BlockId,
    pub miner: usize,
    pub time: f64,
    pub parent: Option<BlockId>,
    pub height: u32,
    /// The expected hashes for this block. It is 0 if its parent is not known.
    pub(crate) work: u64,
    /// The block's position on its stale branch, from 1. It is 0 in the main chain.
    pub(crate) stale_depth: u32,
    /// Whether all miners agree on the tip after this find, which makes it the last of its cycle.
    pub(crate) ends_cycle: bool,
}

impl Mined {
    pub(crate) const fn is_stale(&self) -> bool {
        self.stale_depth > 0
    }
}

/// Determines which of the found blocks are stale, and where the cycles end, if `best` is the tip
/// of the main chain. `finds` must be in the order of their times.
pub(crate) fn classify(
    tree: &Tree,
    finds: &[Find],
    best: Option<BlockId>,
    roster: &Roster,
) -> Vec<Mined> {
    // Every block counts as stale until it is seen in the main chain.
    let mut stale_depths = tree.window_of(1);
    for block in best.into_iter().flat_map(|tip| tree.chain(tip)) {
        stale_depths[block] = 0;
    }

    let mut mined = Vec::with_capacity(finds.len());
    for &Find { block, miner, time } in finds {
        let parent = tree.parent(block);
        if stale_depths[block] > 0 {
            stale_depths[block] = parent.map_or(0, |parent| stale_depths[parent]) + 1;
        }
        mined.push(Mined {
            block,
            miner,
            time,
            parent,
            height: tree.height(block),
            work: parent.map_or(0, |parent| tree.work(block) - tree.work(parent)),
            stale_depth: stale_depths[block],
            ends_cycle: false,
        });
    }
    mark_cycle_ends(&mut mined, roster);
    mined
}

/// Sets `ends_cycle`. A cycle ends after a find if one block of the main chain is then higher than
/// all others, and every later block descends from it.
fn mark_cycle_ends(mined: &mut [Mined], roster: &Roster) {
    // For each find, the lowest height at which the ancestors of a later one join the main chain.
    let mut lowest_later = vec![u32::MAX; mined.len()];
    for (index, block) in mined.iter().enumerate().skip(1).rev() {
        // The height of the nearest ancestor in the main chain: the parent of a main-chain block,
        // or the fork point of a stale one.
        let join = block.height.saturating_sub(block.stale_depth.max(1));
        lowest_later[index - 1] = lowest_later[index].min(join);
    }

    // No cycle ends at or after the last honest find. Only a later honest block could show whether
    // an attacker's blocks were still private at that time.
    let last_public = mined.iter().rposition(|block| !roster.is_attacker(block.miner));
    let decided = &mut mined[..last_public.unwrap_or(0)];

    let mut highest = 0;
    let mut is_contested = true;
    for (block, lowest_later) in decided.iter_mut().zip(lowest_later) {
        match block.height.cmp(&highest) {
            Ordering::Greater => {
                highest = block.height;
                is_contested = block.is_stale();
            }
            Ordering::Equal => is_contested = true,
            Ordering::Less => {}
        }
        block.ends_cycle = !is_contested && lowest_later >= highest;
    }
}

/// Returns the cycles of `mined`. The last one may be unfinished.
pub(crate) fn cycles(mined: &[Mined]) -> impl Iterator<Item = &[Mined]> {
    mined.split_inclusive(|block| block.ends_cycle)
}
