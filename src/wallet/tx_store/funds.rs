//! The balance of a wallet or of one of its addresses, by what its owner can do with each part.

use std::collections::BTreeSet;

use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Txid};

use super::queries::amount;
use super::{TxStatus, TxStore};

/// A balance and its parts. The five amounts after `confirmed` add up to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Funds {
    pub confirmed: Amount,
    pub spendable: Amount,
    pub immature: Amount,
    /// Spent by mempool transactions.
    pub being_spent: Amount,
    /// Spent by the inactive transactions `reserved_by`.
    pub reserved: Amount,
    pub locked: Amount,
    /// The unspent outputs of mempool transactions.
    pub pending: Amount,
    /// What coin selection may spend: `spendable`, and the wallet's own unconfirmed change.
    pub available: Amount,
    pub reserved_by: BTreeSet<Txid>,
}

impl TxStore {
    /// Returns the funds of `address`, or of the whole wallet. The cost does not depend on the number
    /// of spendable coins.
    pub fn funds(&self, address: Option<PubkeyHash>, locks: &BTreeSet<OutPoint>) -> Funds {
        let counts = |coin: &Coin| address.is_none_or(|hash| hash == coin.pubkey_hash);
        let (mut being_spent, mut reserved, mut reserved_by) = (0, 0, BTreeSet::new());
        for point in self.reserved.keys() {
            let Some(coin) = self.confirmed.coin(point).filter(counts) else {
                continue;
            };
            if self.mempool_spends.contains_key(point) {
                being_spent += coin.value.units();
            } else {
                reserved += coin.value.units();
                let spenders = self.unconfirmed.spenders(*point);
                reserved_by.extend(spenders.filter(|it| self.status(it) == Some(TxStatus::Sent)));
            }
        }
        let young = self.height_below(self.maturity)..;
        let immature = self.confirmed.coins_mined_at(young);
        let immature = self.unreserved_value(immature.filter(|(_, coin)| counts(coin)));
        let locked = locks.iter().filter_map(|point| self.coin(point));
        let locked =
            locked.filter(|it| counts(&it.coin) && it.confirmations > 0 && !it.is_immature);
        let locked: u64 = locked.map(|it| it.coin.value.units()).sum();
        let (mut pending, mut change) = (0, 0);
        for it in self.mempool_coins().iter().filter(|it| counts(&it.coin)) {
            pending += it.coin.value.units();
            if it.is_trusted && !locks.contains(&it.outpoint) {
                change += it.coin.value.units();
            }
        }
        let confirmed = match address {
            Some(hash) => self.confirmed.address(&hash).map_or(0, |row| row.units),
            None => self.free + being_spent + reserved,
        };
        let spendable = confirmed.saturating_sub(immature + being_spent + reserved + locked);
        Funds {
            confirmed: amount(confirmed),
            spendable: amount(spendable),
            immature: amount(immature),
            being_spent: amount(being_spent),
            reserved: amount(reserved),
            locked: amount(locked),
            pending: amount(pending),
            available: amount(spendable + change),
            reserved_by,
        }
    }
}
