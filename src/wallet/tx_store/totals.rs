//! Sums over the wallet's whole history, whose cost does not depend on the number of its rewards.
//!
//! A *reward* is a coinbase transaction, and a *credit* is an output that pays the wallet.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quarry_chain::storage::Order;
use quarry_core::primitives::{Amount, PubkeyHash, Txid};
use serde::{Deserialize, Serialize};

use super::queries::amount;
use super::{Payee, TxStore, WalletTx};

/// Whether an item enters or leaves a total or an index.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    Add,
    Remove,
}

impl Change {
    pub(super) const fn sign(self) -> i8 {
        match self {
            Self::Add => 1,
            Self::Remove => -1,
        }
    }

    pub(super) fn apply_to_count(self, count: usize) -> usize {
        count.saturating_add_signed(self.sign().into())
    }
}

/// A number of rewards or outputs, and their value in satoshis.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Total {
    /// The number of rewards or outputs.
    pub count: usize,
    /// Their value. Coins can be received again and again, so it can exceed the money supply.
    pub(super) units: u128,
}

impl Total {
    /// Adds or removes one item, which consists of `credits`.
    pub(super) fn apply(&mut self, change: Change, credits: &[Payee]) {
        let units: i128 = credits.iter().map(|credit| i128::from(credit.value.units())).sum();
        self.count = change.apply_to_count(self.count);
        self.units = self.units.saturating_add_signed(units * i128::from(change.sign()));
    }

    /// Returns the value, or the maximum amount if the value exceeds that.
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

/// How much of [`Received`] a caller needs. Each level takes more reads than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Only the sum.
    Units,
    /// The sum and the confirmations.
    Confirmations,
    /// The sum, the confirmations and the transactions.
    Txids,
}

/// Adds up what each address has received.
struct ReceivedTally<'a> {
    store: &'a TxStore,
    detail: Detail,
    by_address: BTreeMap<PubkeyHash, Received>,
}

impl ReceivedTally<'_> {
    fn add(&mut self, hash: PubkeyHash, units: u128, tx: &WalletTx) {
        let confirmations = self.store.confirmations(tx.status);
        let received = self
            .by_address
            .entry(hash)
            .or_insert_with(|| Received { confirmations, ..Received::default() });
        received.confirmations = received.confirmations.min(confirmations);
        received.units += units;
        if self.detail == Detail::Txids {
            received.txids.insert(tx.txid);
        }
    }

    /// Adds the credits of the transactions that have at least `min_confirmations`.
    ///
    /// `unread` starts as each address's stored total of all these transactions, and shrinks with
    /// each one that is read. Reading stops as soon as those totals can stand in for the rest.
    fn add_confirmed(
        &mut self,
        mut newest_first: impl Iterator<Item = WalletTx>,
        mut unread: HashMap<PubkeyHash, Total>,
        min_confirmations: i64,
    ) {
        unread.retain(|_, total| total.count > 0);
        while !unread.is_empty()
            && let Some(tx) = newest_first.next()
        {
            // If this transaction is deep enough, so are all the unread ones.
            let is_deep_enough = self.store.confirmations(tx.status) >= min_confirmations;
            if is_deep_enough && self.detail == Detail::Units {
                for (hash, total) in unread {
                    self.add(hash, total.units, &tx);
                }
                return;
            }
            for credit in &tx.credits {
                let Some(mut total) = unread.remove(&credit.hash) else {
                    continue;
                };
                if is_deep_enough && self.detail == Detail::Confirmations {
                    self.add(credit.hash, total.units, &tx);
                    continue;
                }
                if is_deep_enough {
                    self.add(credit.hash, credit.value.units().into(), &tx);
                }
                total.apply(Change::Remove, &[*credit]);
                if total.count > 0 {
                    unread.insert(credit.hash, total);
                }
            }
        }
    }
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
        let mut tally = ReceivedTally { store: self, detail, by_address: BTreeMap::new() };
        if min_confirmations <= 0 {
            for tx in self.unconfirmed.in_mempool() {
                for credit in tx.credits.iter().filter(|credit| addresses.contains(&credit.hash)) {
                    tally.add(credit.hash, credit.value.units().into(), tx);
                }
            }
        }

        let mut mined = HashMap::new();
        let mut paid = HashMap::new();
        for hash in addresses {
            if let Some(row) = self.confirmed.address(hash) {
                mined.insert(*hash, row.mined);
                paid.insert(*hash, row.paid);
            }
        }
        let maturity = if include_immature { 0 } else { self.maturity };
        tally.add_confirmed(
            self.confirmed.rewards(),
            mined,
            min_confirmations.max(maturity.into()),
        );
        tally.add_confirmed(self.confirmed.payments(0, Order::Descending), paid, min_confirmations);
        tally.by_address
    }

    /// Returns the trusted balance of each address that any transaction involves, in satoshis.
    pub(crate) fn trusted_by_address(&self) -> BTreeMap<PubkeyHash, u64> {
        let mut balances: BTreeMap<_, _> =
            self.confirmed.addresses().map(|(hash, row)| (hash, row.units)).collect();
        for tx in self.unconfirmed.views(Order::Ascending) {
            for credit in &tx.credits {
                balances.entry(credit.hash).or_default();
            }
        }

        let reserved = self.reserved.keys().filter_map(|point| self.confirmed.coin(point));
        let immature = self.list_unreserved(self.immature_coins()).map(|utxo| utxo.coin);
        for coin in reserved.chain(immature) {
            let units = balances.entry(coin.pubkey_hash).or_default();
            *units = units.saturating_sub(coin.value.units());
        }
        for utxo in self.mempool_coins().iter().filter(|utxo| utxo.is_trusted) {
            *balances.entry(utxo.coin.pubkey_hash).or_default() += utxo.coin.value.units();
        }
        balances
    }
}
