//! Counts each reorg once, however many nodes take part in it.
//!
//! All reorgs of public nodes that fork at one height are one event, and the deepest of them gives its
//! depth. Each block of the main chain thus stands for at most one event.

use std::collections::{BTreeMap, VecDeque};

/// The depths from which on the rate of events is measured. Every run has the same ones, or pooling
/// would leave out the repeats without a deep event.
const DEPTHS: [u32; 10] = [1, 2, 3, 4, 5, 6, 10, 20, 50, 100];

#[derive(Debug, Clone, Default)]
pub(crate) struct ReorgEvents {
    /// The fork height and the depth of each event whose cycle has not been added, the lowest first.
    open: VecDeque<(u32, u32)>,
    /// The number of the other events, by their depth.
    pub(crate) by_depth: BTreeMap<u32, usize>,
    /// For each of [`DEPTHS`]: the number of cycles, by their events and their main-chain blocks.
    cycles: [BTreeMap<[usize; 2], u64>; DEPTHS.len()],
}

impl ReorgEvents {
    /// Adds the reorg of one node.
    pub(super) fn add(&mut self, fork_height: u32, depth: u32) {
        let below = self.open.iter().rposition(|(height, _)| *height <= fork_height);
        match below.map(|index| &mut self.open[index]) {
            Some((height, deepest)) if *height == fork_height => *deepest = depth.max(*deepest),
            _ => self.open.insert(below.map_or(0, |index| index + 1), (fork_height, depth)),
        }
    }

    /// Closes the events of a cycle that reaches the height `top`, with `main` blocks in the main chain.
    pub(super) fn end_cycle(&mut self, top: u32, main: usize) {
        let mut counts = [0; DEPTHS.len()];
        while let Some((_, depth)) = self.open.pop_front_if(|(height, _)| *height < top) {
            *self.by_depth.entry(depth).or_default() += 1;
            for (count, least) in counts.iter_mut().zip(DEPTHS) {
                *count += usize::from(depth >= least);
            }
        }
        let reached = counts.into_iter().take_while(|count| *count > 0);
        for (count, cycles) in reached.zip(&mut self.cycles) {
            // At the end of a run, a stale branch can be higher than the main chain.
            *cycles.entry([count.min(main), main]).or_default() += 1;
        }
    }

    /// Each of [`DEPTHS`] with the cycles that have such an event.
    pub(super) fn cycles(&self) -> impl Iterator<Item = (u32, &BTreeMap<[usize; 2], u64>)> {
        DEPTHS.into_iter().zip(&self.cycles)
    }
}
