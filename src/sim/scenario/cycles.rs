//! Splits a run into cycles, each of which ends at a moment when all miners agree on the tip.
//!
//! The blocks of one fork share their fate, so they are not independent samples. What follows a
//! moment of agreement does not depend on what came before it, so the cycles are.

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
    pub(crate) ends_cycle: bool,
}

impl Mined {
    pub(crate) const fn is_stale(&self) -> bool {
        self.stale_depth > 0
    }
}

/// Returns the finds as they stand if `best` is the best tip. A cycle ends after a find if one block
/// of the main chain is then higher than all others, and every later block descends from it.
pub(crate) fn classify(
    tree: &Tree,
    finds: &[Find],
    best: Option<BlockId>,
    roster: &Roster,
) -> Vec<Mined> {
    let mut depths = tree.each(1);
    for block in best.into_iter().flat_map(|tip| tree.chain(tip)) {
        depths[block] = 0;
    }
    let mined = finds.iter().map(|&Find { block, miner, time }| {
        let parent = tree.parent(block);
        if depths[block] > 0 {
            depths[block] = parent.map_or(0, |parent| depths[parent]) + 1;
        }
        Mined {
            block,
            miner,
            time,
            parent,
            height: tree.height(block),
            work: parent.map_or(0, |parent| tree.work(block) - tree.work(parent)),
            stale_depth: depths[block],
            ends_cycle: false,
        }
    });
    let mut mined = Vec::from_iter(mined);
    // For each find, the lowest height at which the ancestors of a later one join the main chain.
    let mut lowest_later = vec![u32::MAX; mined.len()];
    for (index, block) in mined.iter().enumerate().skip(1).rev() {
        let join = block.height.saturating_sub(block.stale_depth.max(1));
        lowest_later[index - 1] = lowest_later[index].min(join);
    }
    // From the last public find on, nothing shows whether an attacker's blocks were private.
    let last_public = finds.iter().rposition(|find| !roster.is_attacker(find.miner));
    let (mut highest, mut is_contested) = (0, true);
    let decided = &mut mined[..last_public.unwrap_or(0)];
    for (block, lowest_later) in decided.iter_mut().zip(lowest_later) {
        match block.height.cmp(&highest) {
            Ordering::Greater => (highest, is_contested) = (block.height, block.is_stale()),
            Ordering::Equal => is_contested = true,
            Ordering::Less => {}
        }
        block.ends_cycle = !is_contested && lowest_later >= highest;
    }
    mined
}

/// Returns the cycles of `mined`. The last one may be unfinished.
pub(crate) fn cycles(mined: &[Mined]) -> impl Iterator<Item = &[Mined]> {
    mined.split_inclusive(|block| block.ends_cycle)
}
