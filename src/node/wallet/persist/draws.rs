//! Which network has drawn which address, as replayed from the journal.
//!
//! All networks of a coin type share one sequence of addresses. To a search of one chain, those of the
//! other networks are a gap, at which it stops. A network therefore skips only a few of them, and then
//! draws the addresses that so far only others have drawn.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use quarry_core::primitives::ChainId;
use serde::{Deserialize, Serialize};

use crate::wallet::keychain::hd::Branch;

/// How many addresses of other networks a network skips. They shorten the run of its own unused
/// addresses that a search passes. With fewer, light use of two networks would share addresses.
const MAX_SKIPPED: usize = 100;

/// The indexes `first..=last` of a branch, which one network has drawn.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Draw {
    pub(crate) chain: ChainId,
    pub(crate) coin_type: u32,
    pub(crate) branch: Branch,
    pub(crate) first: u32,
    pub(crate) last: u32,
}

/// The drawn indexes of each branch, by network. An address that discovery or an earlier release has
/// revealed may be in use anywhere, so it is not here, and is never drawn again.
#[derive(Debug, Clone, Default)]
pub(crate) struct Draws(BTreeMap<(u32, Branch), BTreeMap<ChainId, BTreeSet<u32>>>);

impl Draws {
    pub(super) fn insert(&mut self, draw: Draw) {
        let networks = self.0.entry((draw.coin_type, draw.branch)).or_default();
        let indexes = networks.entry(draw.chain).or_default();
        indexes.extend(draw.first..=draw.last);
    }

    /// Returns the index that `chain` must draw instead of a new one, if any.
    pub(crate) fn shared_index(
        &self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
    ) -> Option<u32> {
        let networks = self.0.get(&(coin_type, branch))?;
        let drawn_here = networks.get(&chain);
        let others = networks.iter().filter(|(other, _)| **other != chain);
        let indexes = others
            .map(|(_, indexes)| indexes.iter().copied())
            .kmerge()
            .dedup();
        let mut skipped = indexes.filter(|index| !drawn_here.is_some_and(|it| it.contains(index)));
        skipped.nth(MAX_SKIPPED)
    }

    /// Returns the fewest draws that have all indexes.
    pub(super) fn iter(&self) -> impl Iterator<Item = Draw> {
        self.0.iter().flat_map(|(&(coin_type, branch), networks)| {
            networks.iter().flat_map(move |(&chain, indexes)| {
                let runs = indexes.iter().map(|&it| (it, it)).coalesce(|run, next| {
                    if run.1 + 1 == next.0 {
                        Ok((run.0, next.1))
                    } else {
                        Err((run, next))
                    }
                });
                runs.map(move |(first, last)| Draw {
                    chain,
                    coin_type,
                    branch,
                    first,
                    last,
                })
            })
        })
    }
}
