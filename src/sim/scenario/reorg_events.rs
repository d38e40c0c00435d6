//! Counts each reorg once, however many nodes take part in it.
//!
//! All reorgs of public nodes that fork at one height are one event, and the deepest of them gives its
//! depth. Each block of the main chain thus stands for at most one event.
//!
//! Public nodes are those without a mining strategy. For the confidence intervals, the events are
//! counted per cycle: the blocks between two moments at which all miners agree on the tip.

use std::collections::{BTreeMap, VecDeque};

/// The rate of events is measured for each of these minimum depths. Every run reports all of them,
/// even with a count of 0. Otherwise the combined rate of repeated runs would leave out the runs
/// without a deep event, and be too high.
const DEPTHS: [u32; 10] = [1, 2, 3, 4, 5, 6, 10, 20, 50, 100];

#[derive(Debug, Clone, Copy)]
struct ReorgEvent {
    fork_height: u32,
    depth: u32,
}

/// The reorg events of a run. An event is open, and can still deepen, until its cycle ends.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReorgEvents {
    /// The events whose cycle has not been added yet, the lowest first.
    open: VecDeque<ReorgEvent>,
    /// The number of closed events, by their depth.
    pub(crate) by_depth: BTreeMap<u32, usize>,
    /// For each of `DEPTHS`, a histogram of the cycles that have an event of at least that depth.
    /// The key is `[such events, main-chain blocks]` of a cycle, and the value counts those cycles.
    cycles: [BTreeMap<[usize; 2], u64>; DEPTHS.len()],
}

impl ReorgEvents {
    /// Adds the reorg of one node, which has disconnected `depth` blocks above `fork_height`.
    pub(super) fn add(&mut self, fork_height: u32, depth: u32) {
        let previous = self.open.iter().rposition(|event| event.fork_height <= fork_height);
        match previous.map(|index| &mut self.open[index]) {
            Some(event) if event.fork_height == fork_height => event.depth = event.depth.max(depth),
            _ => {
                let index = previous.map_or(0, |index| index + 1);
                self.open.insert(index, ReorgEvent { fork_height, depth });
            }
        }
    }

    /// Closes the events of a cycle that reaches the height `top`, with `main` blocks in the main chain.
    pub(super) fn end_cycle(&mut self, top: u32, main: usize) {
        let mut counts = [0; DEPTHS.len()];
        while let Some(event) = self.open.pop_front_if(|event| event.fork_height < top) {
            *self.by_depth.entry(event.depth).or_default() += 1;
            for (count, min_depth) in counts.iter_mut().zip(DEPTHS) {
                *count += usize::from(event.depth >= min_depth);
            }
        }
        let reached = counts.into_iter().take_while(|count| *count > 0);
        for (count, cycles) in reached.zip(&mut self.cycles) {
            // At the end of a run, a stale branch can be higher than the main chain.
            *cycles.entry([count.min(main), main]).or_default() += 1;
        }
    }

    /// Each of `DEPTHS` with its histogram of cycles, as the field `cycles` describes it.
    pub(super) fn cycles(&self) -> impl Iterator<Item = (u32, &BTreeMap<[usize; 2], u64>)> {
        DEPTHS.into_iter().zip(&self.cycles)
    }
}
