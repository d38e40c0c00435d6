//! Storage for the wallet's unconfirmed transactions.

use std::collections::{BTreeMap, HashMap};

use super::transaction::WalletTx;
use crate::primitives::Txid;

/// Unconfirmed wallet transactions, indexed by txid and ordered by first insertion.
#[derive(Debug, Clone, Default)]
pub(super) struct Unconfirmed {
    in_order: BTreeMap<u64, WalletTx>,
    numbers: HashMap<Txid, u64>,
}

impl Unconfirmed {
    /// Appends a transaction, or replaces its existing entry without changing the order.
    pub(super) fn insert(&mut self, tx: WalletTx) {
        let last = self.in_order.keys().next_back();
        let next = last.map_or(0, |last| last + 1);
        let number = *self.numbers.entry(tx.txid).or_insert(next);
        self.in_order.insert(number, tx);
    }

    pub(super) fn remove(&mut self, txid: &Txid) -> Option<WalletTx> {
        self.in_order.remove(&self.numbers.remove(txid)?)
    }

    pub(super) fn get(&self, txid: &Txid) -> Option<&WalletTx> {
        self.in_order.get(self.numbers.get(txid)?)
    }

    pub(super) fn get_mut(&mut self, txid: &Txid) -> Option<&mut WalletTx> {
        self.in_order.get_mut(self.numbers.get(txid)?)
    }

    /// Iterates oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &WalletTx> {
        self.in_order.values()
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }
}
