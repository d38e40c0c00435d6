//! Sums over the wallet's whole history, whose cost does not depend on the number of its rewards.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quarry_chain::storage::Order;
use quarry_core::primitives::{Amount, PubkeyHash, Txid};
use serde::{Deserialize, Serialize};

use super::queries::amount;
use super::{Payee, TxStore, WalletTx};

/// A number of rewards or outputs, and their value in satoshis.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Total {
    /// The number of rewards or outputs.
    pub count: usize,
    /// Coins can be received again and again, so this can exceed the money supply.
    pub(super) units: u128,
}

impl Total {
    /// Adds one item that consists of `credits` with a `sign` of 1, and removes it with -1.
    pub(super) fn add(&mut self, sign: i8, credits: &[Payee]) {
        let units: i128 = credits.iter().map(|it| i128::from(it.value.units())).sum();
        self.count = self.count.saturating_add_signed(sign.into());
        self.units = self.units.saturating_add_signed(units * i128::from(sign));
    }

    /// Their value.
    pub fn amount(&self) -> Amount {
        amount(self.units.try_into().unwrap_or(u64::MAX))
    }
}

/// What one address has received.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// The sum in satoshis.
    pub units: u128,
    /// Confirmations of the most recent transaction.
    pub confirmations: i64,
    /// The transactions that have paid the address.
    pub txids: BTreeSet<Txid>,
}

/// The last field of [`Received`] that a caller needs. Each takes more reads than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Only the sum.
    Units,
    /// The confirmations too.
    Confirmations,
    /// The transactions too.
    Txids,
}

impl TxStore {
    /// Returns the rewards that the active chain has, and those that it lacks.
    pub const fn reward_totals(&self) -> [Total; 2] {
        [self.confirmed.counters.rewards, self.unconfirmed.rewards.total]
    }

    /// Returns what each of `addresses` has received in confirmed and mempool transactions with at
    /// least `min_confirmations`.
    pub fn received(
        &self,
        addresses: &HashSet<PubkeyHash>,
        min_confirmations: i64,
        include_immature: bool,
        detail: Detail,
    ) -> BTreeMap<PubkeyHash, Received> {
        let mut all: BTreeMap<PubkeyHash, Received> = BTreeMap::new();
        let mut add = |hash, units, tx: &WalletTx| {
            let confirmations = self.confirmations(tx.place);
            let sum = all
                .entry(hash)
                .or_insert_with(|| Received { confirmations, ..Received::default() });
            sum.confirmations = sum.confirmations.min(confirmations);
            sum.units += units;
            sum.txids.extend((detail == Detail::Txids).then_some(tx.txid));
        };
        for tx in self.unconfirmed.in_mempool().filter(|_| min_confirmations <= 0) {
            for credit in tx.credits.iter().filter(|it| addresses.contains(&it.hash)) {
                add(credit.hash, credit.value.units().into(), tx);
            }
        }
        // Reads the newest transactions only until the stored totals `left` account for the others.
        let mut read =
            |newest: &mut dyn Iterator<Item = WalletTx>, mut left: HashMap<_, Total>, least| {
                left.retain(|_, total| total.count > 0);
                while !left.is_empty()
                    && let Some(tx) = newest.next()
                {
                    let counts = self.confirmations(tx.place) >= least;
                    if counts && detail == Detail::Units {
                        left.drain().for_each(|(hash, total)| add(hash, total.units, &tx));
                    }
                    for credit in &tx.credits {
                        let Some(mut total) = left.remove(&credit.hash) else {
                            continue;
                        };
                        if counts && detail == Detail::Confirmations {
                            add(credit.hash, total.units, &tx);
                            continue;
                        }
                        if counts {
                            add(credit.hash, credit.value.units().into(), &tx);
                        }
                        total.add(-1, &[*credit]);
                        left.extend((total.count > 0).then_some((credit.hash, total)));
                    }
                }
            };
        let rows = addresses.iter().filter_map(|it| Some((*it, self.confirmed.address(it)?)));
        let (mined, paid) = rows.map(|(hash, row)| ((hash, row.mined), (hash, row.paid))).unzip();
        let maturity = if include_immature { 0 } else { self.maturity };
        read(&mut self.confirmed.rewards(), mined, min_confirmations.max(maturity.into()));
        read(&mut self.confirmed.payments(0, Order::Descending), paid, min_confirmations);
        all
    }

    /// Returns the trusted balance of each address that any transaction involves, in satoshis.
    pub(crate) fn trusted_by_address(&self) -> BTreeMap<PubkeyHash, u64> {
        let mut all: BTreeMap<_, _> =
            self.confirmed.addresses().map(|(hash, row)| (hash, row.units)).collect();
        for tx in self.unconfirmed.views(Order::Ascending) {
            for credit in &tx.credits {
                all.entry(credit.hash).or_default();
            }
        }
        let reserved = self.reserved.keys().filter_map(|it| self.confirmed.coin(it));
        let immature = self.confirmed.coins_mined_at(self.height_below(self.maturity)..);
        for coin in reserved.chain(self.listed_all(immature).map(|it| it.coin)) {
            let units = all.entry(coin.pubkey_hash).or_default();
            *units = units.saturating_sub(coin.value.units());
        }
        for it in self.mempool_coins().iter().filter(|it| it.is_trusted) {
            *all.entry(it.coin.pubkey_hash).or_default() += it.coin.value.units();
        }
        all
    }
}
