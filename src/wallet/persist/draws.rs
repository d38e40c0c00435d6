//! Records which network has *drawn* which address, that is, on which network the wallet has given
//! the address out. The records are replayed from the wallet's journal.
//!
//! All networks of a coin type share one sequence of addresses. On one chain, the addresses of the
//! other networks look unused, and a long run of them would stop gap-limit discovery. A network
//! therefore skips only a limited number of them. After that, it draws addresses that so far only
//! other networks have drawn.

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

impl Draw {
    /// Creates the draw of one address.
    pub(crate) const fn single(chain: ChainId, coin_type: u32, branch: Branch, index: u32) -> Self {
        Self { chain, coin_type, branch, first: index, last: index }
    }

    /// Extends this draw by `next` if that follows it directly. Otherwise returns both draws.
    fn join(self, next: Self) -> Result<Self, (Self, Self)> {
        if self.last + 1 == next.first {
            Ok(Self { last: next.last, ..self })
        } else {
            Err((self, next))
        }
    }
}

/// The indexes that each network has drawn from one branch.
type IndexesByNetwork = BTreeMap<ChainId, BTreeSet<u32>>;

/// All draws of a wallet.
///
/// An address that was found by discovery, or revealed by a release that recorded no draws, may be
/// in use on any network. It is not listed here, so `skipped` never offers it to a network.
#[derive(Debug, Clone, Default)]
pub(crate) struct Draws {
    /// The key is the coin type and the branch.
    by_branch: BTreeMap<(u32, Branch), IndexesByNetwork>,
}

impl Draws {
    pub(super) fn insert(&mut self, draw: Draw) {
        let networks = self.by_branch.entry((draw.coin_type, draw.branch)).or_default();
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
        let networks = self.by_branch.get(&(coin_type, branch));
        let drawn_here = networks.and_then(|networks| networks.get(&chain));
        let other_networks = networks.into_iter().flatten().filter(|(other, _)| **other != chain);
        let drawn_elsewhere =
            other_networks.map(|(_, indexes)| indexes.iter().copied()).kmerge().dedup();
        drawn_elsewhere.filter(move |index| drawn_here.is_none_or(|drawn| !drawn.contains(index)))
    }

    /// Returns one draw for each run of consecutive indexes that a network has drawn.
    pub(super) fn iter(&self) -> impl Iterator<Item = Draw> {
        self.by_branch.iter().flat_map(|(&(coin_type, branch), networks)| {
            networks.iter().flat_map(move |(&chain, indexes)| {
                indexes
                    .iter()
                    .map(move |&index| Draw::single(chain, coin_type, branch, index))
                    .coalesce(Draw::join)
            })
        })
    }
}
