//! The wallet's transactions that are not in the chain, in the order in which they were seen and by their ids.

use std::collections::{BTreeMap, HashMap};

use super::transaction::WalletTx;
use crate::primitives::Txid;

/// See the description of its module.
#[derive(Debug, Clone, Default)]
pub(super) struct Unconfirmed {
    in_order: BTreeMap<u64, WalletTx>,
    numbers: HashMap<Txid, u64>,
}

impl Unconfirmed {
    /// Puts a transaction in place of what was known of it, or else at the end.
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

    /// All, the oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &WalletTx> {
        self.in_order.values()
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }
}
