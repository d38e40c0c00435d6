//! The wallet's rewards that the active chain lacks: those of lost branches, and those of blocks
//! that the node has yet to download. There can be millions, so they are in tables that can move to
//! disk. A reward has no inputs, so its status depends on no other transaction.

use quarry_core::primitives::{Decode, Encode, Transaction, Txid};
use serde::{Deserialize, Serialize};

use super::transaction::{TxStatus, WalletTx, credits};
use super::unconfirmed::{Entry, SeenOrder};
use crate::storage::{AnyTable, Order, Table};

#[derive(Debug, Clone, Serialize, Deserialize)]
struct RewardRow {
    tx: Vec<u8>,
    /// The indexes of the outputs that pay the wallet, in ascending order.
    credits: Vec<u32>,
}

impl RewardRow {
    fn entry(&self, order: SeenOrder) -> Option<Entry> {
        let tx = Transaction::from_bytes(&self.tx).ok()?;
        let txid = tx.txid();
        let mut credits = credits(&tx, txid, &|_| true);
        credits.retain(|it| self.credits.binary_search(&it.vout).is_ok());
        let mut view = WalletTx::new(&tx, txid, TxStatus::Abandoned, credits, Vec::new());
        view.seen = order.seen;
        Some(Entry::new(tx.into(), view, order.sequence))
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct MissingRewards {
    /// By [`SeenOrder`].
    rows: Table<b'R', 16, RewardRow>,
    /// By txid.
    orders: Table<b'D', 32, SeenOrder>,
    pub(super) count: usize,
}

impl MissingRewards {
    /// Whether a row can hold all the facts of an entry. Only a user of the library can record
    /// further facts about a reward.
    pub(super) fn can_hold(entry: &Entry) -> bool {
        let has_more_facts = entry.abandoned || entry.view.is_own || !entry.conflicts.is_empty();
        entry.view.is_coinbase && entry.view.place == TxStatus::Abandoned && !has_more_facts
    }

    pub(super) fn tables(&mut self) -> [&mut dyn AnyTable; 2] {
        [&mut self.rows, &mut self.orders]
    }

    /// Adds a reward, which must not be stored already.
    pub(super) fn insert(&mut self, entry: &Entry) {
        let row = RewardRow {
            tx: entry.tx.to_bytes(),
            credits: entry.view.credits.iter().map(|it| it.vout).collect(),
        };
        self.rows.insert(entry.order().key(), row);
        self.orders
            .insert(entry.view.txid.to_bytes(), entry.order());
        self.count += 1;
    }

    pub(super) fn remove(&mut self, txid: &Txid) -> Option<Entry> {
        let entry = self.get(txid)?;
        self.rows.remove(entry.order().key());
        self.orders.remove(*txid.as_bytes());
        self.count -= 1;
        Some(entry)
    }

    pub(super) fn order(&self, txid: &Txid) -> Option<SeenOrder> {
        // Most wallets have no such reward, and would read the disk for each input of a block.
        if self.count == 0 {
            return None;
        }
        self.orders.get(txid.as_bytes()).as_deref().copied()
    }

    pub(super) fn get(&self, txid: &Txid) -> Option<Entry> {
        let order = self.order(txid)?;
        self.rows.get(&order.key())?.entry(order)
    }

    pub(super) fn iter(&self, order: Order) -> impl Iterator<Item = Entry> {
        // The limit spares a search among deleted rows.
        let rows = self.rows.range(SeenOrder::ALL_KEYS, order).take(self.count);
        rows.filter_map(|(key, row)| row.entry(SeenOrder::from_key(key)))
    }
}
