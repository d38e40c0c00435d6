//! The wallet's coins of the chain, found by outpoint, by address and by height. Every list is in the order of the chain.

use std::collections::BTreeSet;
use std::ops::{RangeFrom, RangeInclusive};

use itertools::Itertools;

use super::{Confirmed, CreditRow, number};
use crate::primitives::{Amount, Coin, OutPoint, PubkeyHash};

/// Indexes of the wallet's confirmed UTXOs. Entries are positions in `credits`, so they sort in
/// chain order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Coins {
    /// UTXOs with a nonzero value.
    nonzero: BTreeSet<u32>,
    /// Zero-value UTXOs. Coinbase outputs accumulate here once the subsidy ends (after 4,950 blocks
    /// on regtest).
    zero_value: BTreeSet<u32>,
    by_address: BTreeSet<(PubkeyHash, u32)>,
    /// Coinbase UTXOs, of which the newest may be immature.
    mined: BTreeSet<u32>,
}

impl Coins {
    pub(super) fn insert(&mut self, credit: u32, coin: &Coin) {
        self.by_value(coin).insert(credit);
        self.by_address.insert((coin.pubkey_hash, credit));
        if coin.is_coinbase {
            self.mined.insert(credit);
        }
    }

    pub(super) fn remove(&mut self, credit: u32, coin: &Coin) {
        self.by_value(coin).remove(&credit);
        self.by_address.remove(&(coin.pubkey_hash, credit));
        self.mined.remove(&credit);
    }

    fn by_value(&mut self, coin: &Coin) -> &mut BTreeSet<u32> {
        if coin.value > Amount::ZERO {
            &mut self.nonzero
        } else {
            &mut self.zero_value
        }
    }
}

impl Confirmed {
    /// Returns a wallet output that no confirmed transaction spends.
    pub fn coin(&self, point: &OutPoint) -> Option<Coin> {
        let credit = self.find(point)?;
        let is_unspent = self.credits[credit as usize].spender.is_none();
        is_unspent.then(|| self.credit(credit).1)
    }

    /// Returns the UTXOs created in a range of heights.
    pub fn coins_at(&self, heights: RangeInclusive<u32>) -> impl Iterator<Item = (OutPoint, Coin)> {
        let first = self.credits_below(*heights.start());
        let nonzero = self.coins.nonzero.range(first..);
        let all = nonzero.merge(self.coins.zero_value.range(first..));
        all.map(|credit| self.credit(*credit))
            .take_while(move |(_, coin)| coin.height <= *heights.end())
    }

    /// Returns the UTXOs with a nonzero value.
    pub fn nonzero_coins(&self) -> impl Iterator<Item = (OutPoint, Coin)> {
        let credits = self.coins.nonzero.iter();
        credits.map(|credit| self.credit(*credit))
    }

    /// Returns the UTXOs of an address.
    pub fn coins_of(&self, hash: PubkeyHash) -> impl Iterator<Item = (OutPoint, Coin)> {
        let credits = self.coins.by_address.range((hash, 0)..=(hash, u32::MAX));
        credits.map(|(_, credit)| self.credit(*credit))
    }

    /// Returns the coinbase UTXOs created in a range of heights.
    pub fn coins_mined_at(
        &self,
        heights: RangeFrom<u32>,
    ) -> impl Iterator<Item = (OutPoint, Coin)> {
        let credits = self.coins.mined.range(self.credits_below(heights.start)..);
        credits.map(|credit| self.credit(*credit))
    }

    fn credits_below(&self, height: u32) -> u32 {
        let is_below = |credit: &CreditRow| self.height_of(self.row(credit.tx).1) < height;
        number(self.credits.partition_point(is_below))
    }
}
