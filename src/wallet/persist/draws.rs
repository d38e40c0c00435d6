//! Which network has drawn which address, as replayed from the journal.
//!
//! All networks of a coin type share one sequence of addresses. To a search of one chain, those of the
//! other networks are a gap, at which it stops. A network therefore skips only a few of them, and then
//! draws the addresses that so far only others have drawn.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use quarry_core::primitives::ChainId;
use serde::{Deserialize, Serialize};

use crate::keychain::hd::Branch;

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

    /// Returns the indexes that only other networks have drawn, in ascending order.
    pub(crate) fn skipped(
        &self,
        chain: ChainId,
        coin_type: u32,
        branch: Branch,
    ) -> impl Iterator<Item = u32> {
        let networks = self.0.get(&(coin_type, branch));
        let drawn_here = networks.and_then(|it| it.get(&chain));
        let others = networks.into_iter().flatten().filter(|(other, _)| **other != chain);
        let indexes = others.map(|(_, indexes)| indexes.iter().copied()).kmerge().dedup();
        indexes.filter(move |index| !drawn_here.is_some_and(|it| it.contains(index)))
    }

    /// Returns the fewest draws that have all indexes.
    pub(super) fn iter(&self) -> impl Iterator<Item = Draw> {
        self.0.iter().flat_map(|(&(coin_type, branch), networks)| {
            networks.iter().flat_map(move |(&chain, indexes)| {
                let runs = indexes.iter().map(|&it| (it, it)).coalesce(|run, next| {
                    if run.1 + 1 == next.0 { Ok((run.0, next.1)) } else { Err((run, next)) }
                });
                runs.map(move |(first, last)| Draw { chain, coin_type, branch, first, last })
            })
        })
    }
}
