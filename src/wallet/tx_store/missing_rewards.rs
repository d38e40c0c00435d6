//! The wallet's *rewards* (coinbase transactions) that the active chain lacks: those of stale
//! branches, and those of blocks that the node has yet to download. There can be millions, so they
//! are in tables that can move to disk. A reward has no inputs, so its status depends on no other
//! transaction.

use std::collections::HashMap;

use quarry_chain::storage::{AnyTable, Order, Table};
use quarry_core::primitives::{Decode, Encode, PubkeyHash, Transaction, Txid};
use serde::{Deserialize, Serialize};

use super::entry::{Entry, SeenOrder};
use super::transaction::{TxStatus, WalletTx, credits};
use super::{Change, Total};

/// The most rewards that are read ahead.
const READ_AHEAD: usize = 64;
/// The span of first-seen times that is read ahead. It bounds the search among deleted rows.
const READ_AHEAD_SECONDS: u64 = 3_600;

/// A reward as it is stored.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct RewardRow {
    txid: [u8; 32],
    /// The serialized transaction.
    tx: Vec<u8>,
    /// The indexes of the outputs that pay the wallet, in ascending order.
    credits: Vec<u32>,
}

impl RewardRow {
    fn entry(&self, order: SeenOrder) -> Option<Entry> {
        let tx = Transaction::from_bytes(&self.tx).ok()?;
        let txid = Txid::from_bytes(self.txid);
        let any_address = |_: &PubkeyHash| true;
        let mut credits = credits(&tx, txid, &any_address);
        credits.retain(|credit| self.credits.binary_search(&credit.vout).is_ok());
        let mut view = WalletTx::new(&tx, txid, TxStatus::Abandoned, credits, Vec::new());
        view.seen = order.seen;
        Some(Entry::new(tx.into(), view, order.sequence))
    }
}

/// The missing rewards, by the order first seen and by txid.
#[derive(Debug, Clone, Default)]
pub(super) struct MissingRewards {
    /// The rewards by [`SeenOrder`].
    rows: Table<b'R', 16, RewardRow>,
    /// The key of each reward in `rows`, by txid.
    orders: Table<b'D', 32, SeenOrder>,
    pub(super) total: Total,
    /// A cache of the rows that follow a removed one, by txid. During a download, rewards confirm
    /// in the order of their rows, so one range read serves many removals.
    read_ahead: HashMap<[u8; 32], (SeenOrder, RewardRow)>,
}

impl MissingRewards {
    /// Whether a row can hold all the facts of an entry.
    pub(super) fn can_hold(entry: &Entry) -> bool {
        let has_more_facts = entry.abandoned || entry.view.is_own || !entry.conflicts.is_empty();
        entry.view.is_coinbase && entry.view.status == TxStatus::Abandoned && !has_more_facts
    }

    pub(super) fn tables(&mut self) -> [&mut dyn AnyTable; 2] {
        [&mut self.rows, &mut self.orders]
    }

    /// Adds a reward, which must not be stored already.
    pub(super) fn insert(&mut self, entry: &Entry) {
        let row = RewardRow {
            txid: entry.view.txid.to_bytes(),
            tx: entry.tx.to_bytes(),
            credits: entry.view.credits.iter().map(|credit| credit.vout).collect(),
        };
        self.rows.insert(entry.order().key(), row);
        self.orders.insert(entry.view.txid.to_bytes(), entry.order());
        self.total.apply(Change::Add, &entry.view.credits);
    }

    /// Removes and returns a reward, if it is stored.
    pub(super) fn remove(&mut self, txid: &Txid) -> Option<Entry> {
        if !self.read_ahead.contains_key(txid.as_bytes()) {
            let first = self.order(txid)?;
            self.read_ahead_from(first);
        }
        let (order, row) = self.read_ahead.remove(txid.as_bytes())?;
        let entry = row.entry(order)?;
        self.rows.remove(entry.order().key());
        self.orders.remove(*txid.as_bytes());
        self.total.apply(Change::Remove, &entry.view.credits);
        Some(entry)
    }

    fn read_ahead_from(&mut self, first: SeenOrder) {
        let last = SeenOrder { seen: first.seen.saturating_add(READ_AHEAD_SECONDS), ..first };
        let rows = self
            .rows
            .range(first.key()..=last.key(), Order::Ascending)
            .map(|(key, row)| (row.txid, (SeenOrder::from_key(key), row.into_owned())))
            .take(READ_AHEAD.min(self.total.count));
        self.read_ahead.clear();
        self.read_ahead.extend(rows);
    }

    pub(super) fn order(&self, txid: &Txid) -> Option<SeenOrder> {
        // Most wallets have no missing reward, and must not read the disk for each input of a
        // block.
        if self.total.count == 0 {
            return None;
        }
        self.orders.get(txid.as_bytes()).as_deref().copied()
    }

    pub(super) fn get(&self, txid: &Txid) -> Option<Entry> {
        let order = self.order(txid)?;
        self.rows.get(&order.key())?.entry(order)
    }

    pub(super) fn iter(&self, order: Order) -> impl Iterator<Item = Entry> {
        // Stopping at the last reward avoids a search among the deleted rows after it.
        let rows = self.rows.range(SeenOrder::ALL_KEYS, order).take(self.total.count);
        rows.filter_map(|(key, row)| row.entry(SeenOrder::from_key(key)))
    }
}
