//! The wallet's coins of the chain, found by outpoint, by address and by height.
//!
//! # Invariants
//! Each coin is found once in each of the three ways: the indexes are changed together, here alone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{RangeFrom, RangeInclusive};

use itertools::Itertools;

use crate::primitives::{Amount, Coin, OutPoint, PubkeyHash, Txid};

/// Before and after all others.
const FIRST: OutPoint = OutPoint {
    txid: Txid::ZERO,
    vout: 0,
};
const LAST: OutPoint = OutPoint {
    txid: Txid::from_bytes([0xff; 32]),
    vout: u32::MAX,
};

/// See the description of its module.
#[derive(Debug, Clone, Default)]
pub(super) struct Coins {
    /// By outpoint, those that can pay something.
    of_value: BTreeMap<OutPoint, Coin>,
    /// By outpoint, the others: ever more rewards once the subsidy has ended, on regtest after 4,950 blocks.
    worthless: BTreeMap<OutPoint, Coin>,
    by_address: BTreeSet<(PubkeyHash, OutPoint)>,
    /// By height, those that were mined: the youngest may not be spent yet.
    mined: BTreeSet<(u32, OutPoint)>,
    /// By height, the others.
    paid: BTreeSet<(u32, OutPoint)>,
}

impl Coins {
    pub(super) fn insert(&mut self, point: OutPoint, coin: Coin) {
        // One that is here already may be of another height.
        self.remove(&point);
        self.by_address.insert((coin.pubkey_hash, point));
        self.by_height(&coin).insert((coin.height, point));
        match coin.value > Amount::ZERO {
            true => self.of_value.insert(point, coin),
            false => self.worthless.insert(point, coin),
        };
    }

    pub(super) fn remove(&mut self, point: &OutPoint) -> Option<Coin> {
        let coin = self.of_value.remove(point);
        let coin = coin.or_else(|| self.worthless.remove(point))?;
        self.by_address.remove(&(coin.pubkey_hash, *point));
        self.by_height(&coin).remove(&(coin.height, *point));
        Some(coin)
    }

    const fn by_height(&mut self, coin: &Coin) -> &mut BTreeSet<(u32, OutPoint)> {
        match coin.is_coinbase {
            true => &mut self.mined,
            false => &mut self.paid,
        }
    }

    pub(super) fn get(&self, point: &OutPoint) -> Option<Coin> {
        let found = self.of_value.get(point);
        found.or_else(|| self.worthless.get(point)).copied()
    }

    pub(super) fn contains(&self, point: &OutPoint) -> bool {
        self.get(point).is_some()
    }

    /// All, in the order of their outpoints.
    pub(super) fn iter(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        let all = self
            .of_value
            .iter()
            .merge_by(&self.worthless, |one, other| one.0 < other.0);
        all.map(|(point, coin)| (*point, *coin))
    }

    /// The same without those that are worth nothing.
    pub(super) fn of_value(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        self.of_value.iter().map(|(point, coin)| (*point, *coin))
    }

    /// Those of an address.
    pub(super) fn of_address(
        &self,
        hash: PubkeyHash,
    ) -> impl Iterator<Item = (OutPoint, Coin)> + use<'_> {
        let places = self.by_address.range((hash, FIRST)..=(hash, LAST));
        places.filter_map(|(_, point)| Some((*point, self.get(point)?)))
    }

    /// Those of these heights, the lowest first.
    pub(super) fn at_heights(
        &self,
        heights: RangeInclusive<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> + use<'_> {
        // A range from above to below is none, where a set would panic.
        let range =
            (!heights.is_empty()).then_some((*heights.start(), FIRST)..=(*heights.end(), LAST));
        let places = range.map(|range| {
            self.mined
                .range(range.clone())
                .merge(self.paid.range(range))
        });
        let places = places.into_iter().flatten();
        places.filter_map(|(_, point)| Some((*point, self.get(point)?)))
    }

    /// Those that were mined at these heights.
    pub(super) fn mined_at(
        &self,
        heights: RangeFrom<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> + use<'_> {
        let places = self.mined.range((heights.start, FIRST)..);
        places.filter_map(|(_, point)| Some((*point, self.get(point)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn point(number: u8) -> OutPoint {
        OutPoint {
            txid: Txid::from_bytes([number; 32]),
            vout: number.into(),
        }
    }

    fn coin(number: u8, height: u32) -> Coin {
        Coin {
            value: Amount::from_units(u64::from(number % 5)).expect("small"),
            pubkey_hash: PubkeyHash::from_bytes([number % 3; 20]),
            height,
            is_coinbase: number.is_multiple_of(2),
        }
    }

    proptest! {
        /// Whatever is put in and taken out, each index finds what a look at every coin finds.
        #[test]
        fn the_indexes_agree(steps in prop::collection::vec((0_u8..20, 0_u32..6, any::<bool>()), 0..60), low in 0_u32..6, high in 0_u32..6) {
            let mut coins = Coins::default();
            for (number, height, put) in steps {
                match put {
                    true => coins.insert(point(number), coin(number, height)),
                    false => { coins.remove(&point(number)); }
                }
            }
            let all: Vec<(OutPoint, Coin)> = coins.iter().collect();
            let sorted = |mut found: Vec<(OutPoint, Coin)>| {
                found.sort_by_key(|(point, _)| *point);
                found
            };
            let such = |takes: &dyn Fn(&Coin) -> bool| -> Vec<(OutPoint, Coin)> {
                all.iter().filter(|(_, coin)| takes(coin)).copied().collect()
            };
            for number in 0..4 {
                let hash = PubkeyHash::from_bytes([number; 20]);
                prop_assert_eq!(coins.of_address(hash).collect::<Vec<_>>(), such(&|coin| coin.pubkey_hash == hash));
            }
            let within = such(&|coin| (low..=high).contains(&coin.height));
            prop_assert_eq!(sorted(coins.at_heights(low..=high).collect()), within);
            prop_assert!(coins.at_heights(low..=high).is_sorted_by_key(|(_, coin)| coin.height));
            prop_assert_eq!(coins.of_value().collect::<Vec<_>>(), such(&|coin| coin.value > Amount::ZERO));
            let mined = such(&|coin| coin.is_coinbase && coin.height >= low);
            prop_assert_eq!(sorted(coins.mined_at(low..).collect()), mined);
            prop_assert!(all.iter().all(|(point, coin)| coins.get(point) == Some(*coin) && coins.contains(point)));
        }
    }
}
