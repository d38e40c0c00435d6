//! The balance of a wallet or of one of its addresses, by what its owner can do with each part.
//!
//! A transaction is *inactive* if it is neither confirmed nor in the mempool, but may still
//! confirm. It reserves its inputs, so that no other payment selects them.

use std::collections::BTreeSet;

use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Txid};

use super::queries::amount;
use super::{TxStatus, TxStore};

/// A balance and its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Funds {
    /// The sum of `spendable`, `immature`, `being_spent`, `reserved` and `locked`.
    pub confirmed: Amount,
    /// Confirmed coins that are mature, and neither spent, reserved nor locked.
    pub spendable: Amount,
    /// Coinbase outputs that have too few confirmations to be spent.
    pub immature: Amount,
    /// Spent by mempool transactions.
    pub being_spent: Amount,
    /// Spent by the inactive transactions `reserved_by`.
    pub reserved: Amount,
    /// Mature confirmed coins that the user has locked (`lockunspent`).
    pub locked: Amount,
    /// The unspent outputs of mempool transactions.
    pub pending: Amount,
    /// What coin selection may spend: `spendable`, and the wallet's own unconfirmed change.
    pub available: Amount,
    /// The inactive transactions that reserve confirmed coins.
    pub reserved_by: BTreeSet<Txid>,
}

impl TxStore {
    /// Returns the funds of `address`, or of the whole wallet. The cost does not depend on the
    /// number of spendable coins.
    pub fn funds(&self, address: Option<PubkeyHash>, locks: &BTreeSet<OutPoint>) -> Funds {
        let is_included = |coin: &Coin| address.is_none_or(|hash| hash == coin.pubkey_hash);

        let mut being_spent = 0;
        let mut reserved = 0;
        let mut reserved_by = BTreeSet::new();
        for point in self.reserved.keys() {
            let Some(coin) = self.confirmed.coin(point).filter(is_included) else {
                continue;
            };
            if self.mempool_spends.contains_key(point) {
                being_spent += coin.value.units();
            } else {
                reserved += coin.value.units();
                let spenders = self.unconfirmed.spenders(*point);
                reserved_by
                    .extend(spenders.filter(|txid| self.status(txid) == Some(TxStatus::Sent)));
            }
        }

        let immature =
            self.unreserved_value(self.immature_coins().filter(|(_, coin)| is_included(coin)));
        let locked: u64 = locks
            .iter()
            .filter_map(|point| self.coin(point))
            .filter(|utxo| is_included(&utxo.coin) && utxo.confirmations > 0 && !utxo.is_immature)
            .map(|utxo| utxo.coin.value.units())
            .sum();

        let mut pending = 0;
        let mut change = 0;
        for utxo in self.mempool_coins().iter().filter(|utxo| is_included(&utxo.coin)) {
            pending += utxo.coin.value.units();
            if utxo.is_trusted && !locks.contains(&utxo.outpoint) {
                change += utxo.coin.value.units();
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
