//! Splits a run into cycles, each of which ends at a moment when all miners agree on the tip.
//!
//! The blocks of one fork share their fate, so they are not independent samples. What follows a
//! moment of agreement does not depend on what came before it, so the cycles are.

use std::cmp::Ordering;

use super::tree::{Find, Tree};
use crate::lab::statistics::Sample;

/// The finds of a run, in cycles.
#[derive(Debug)]
pub(crate) struct Cycles<'a> {
    cycles: Vec<&'a [Find]>,
    /// Indexed by block.
    is_stale: Vec<bool>,
}

impl<'a> Cycles<'a> {
    /// A cycle ends after a find if one block of the main chain is then higher than all others,
    /// and every later block descends from it.
    pub(crate) fn new(
        tree: &Tree,
        finds: &'a [Find],
        is_stale: Vec<bool>,
        attacker: Option<usize>,
    ) -> Self {
        // For each find, the height at which its ancestors join the main chain.
        let mut joins = vec![0; is_stale.len()];
        for Find { block, .. } in finds {
            joins[*block] = match tree.parent(*block) {
                Some(parent) if is_stale[parent] => joins[parent],
                _ => tree.height(*block).saturating_sub(1),
            };
        }
        let mut lowest_later = vec![u32::MAX; finds.len()];
        for index in (1..finds.len()).rev() {
            lowest_later[index - 1] = lowest_later[index].min(joins[finds[index].block]);
        }
        // From the last public find on, nothing shows whether the attacker's blocks were private.
        let last_public = finds.iter().rposition(|find| Some(find.miner) != attacker);
        let (mut cycles, mut start) = (Vec::new(), 0);
        let (mut highest, mut is_contested) = (0, true);
        for (index, Find { block, .. }) in finds[..last_public.unwrap_or(0)].iter().enumerate() {
            match tree.height(*block).cmp(&highest) {
                Ordering::Greater => {
                    (highest, is_contested) = (tree.height(*block), is_stale[*block]);
                }
                Ordering::Equal => is_contested = true,
                Ordering::Less => {}
            }
            if !is_contested && lowest_later[index] >= highest {
                cycles.push(&finds[start..=index]);
                start = index + 1;
            }
        }
        cycles.extend(Some(&finds[start..]).filter(|rest| !rest.is_empty()));
        Self { cycles, is_stale }
    }

    /// Each find with the number of its cycle, from 1, and whether it is stale.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = (usize, &Find, bool)> {
        (1..).zip(&self.cycles).flat_map(move |(number, cycle)| {
            (cycle.iter()).map(move |find| (number, find, self.is_stale[find.block]))
        })
    }

    /// The fraction of the finds that are stale.
    pub(crate) fn stale_rate(&self) -> Sample {
        Sample::in_cycles(self.cycles.iter().map(|cycle| {
            let stale = cycle.iter().filter(|find| self.is_stale[find.block]);
            (stale.count(), cycle.len())
        }))
    }

    /// A node's fraction of the main chain.
    pub(crate) fn revenue(&self, node: usize) -> Sample {
        Sample::in_cycles(self.cycles.iter().map(|cycle| {
            let main = cycle.iter().filter(|find| !self.is_stale[find.block]);
            let own = main.clone().filter(|find| find.miner == node);
            (own.count(), main.count())
        }))
    }
}
