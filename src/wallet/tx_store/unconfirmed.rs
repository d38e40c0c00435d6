//! The wallet's unconfirmed transactions. *Dead* ones, which are abandoned or conflicted,
//! accumulate without limit, so each frequent query has an index. Rewards are in
//! [`MissingRewards`], and the others are in memory.
//!
//! A *reward* is a coinbase transaction. A transaction is *inactive* if it is neither in the
//! mempool nor dead. A *tag* is a hash of a payment's idempotency key, stored in the transaction's
//! lock time and sequence number.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use itertools::{Either, Itertools};
use quarry_chain::storage::{AnyTable, Order, Table};
use quarry_core::primitives::{Encode, OutPoint, Transaction, Txid};
use serde::{Deserialize, Serialize};

use super::entry::{Entry, SeenOrder};
use super::missing_rewards::MissingRewards;
use super::records::BlockConflict;
use super::transaction::{TxStatus, WalletTx, inputs};

/// The facts of an [`Entry`], from which a store resumes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct EntryRow {
    pub(super) tx: Vec<u8>,
    pub(super) abandoned: bool,
    pub(super) conflicts: Vec<BlockConflict>,
}

/// The unconfirmed transactions and their indexes, which `insert` and `remove` keep consistent.
#[derive(Debug, Clone, Default)]
pub(super) struct Unconfirmed {
    pub(super) rewards: MissingRewards,
    /// All the transactions that are not in `rewards`.
    entries: HashMap<Txid, Entry>,
    /// A copy of `entries` by [`SeenOrder`], so that a checkpoint writes only those that changed.
    pub(super) rows: Table<b'E', 16, EntryRow>,
    /// All of `entries`, in the order first seen. The next three maps are subsets of this one.
    all: BTreeMap<SeenOrder, Txid>,
    in_mempool: BTreeMap<SeenOrder, Txid>,
    inactive_outgoing: BTreeMap<SeenOrder, Txid>,
    /// The outgoing transactions that are abandoned or conflicted.
    dead_outgoing: BTreeMap<SeenOrder, Txid>,
    /// Every input, with the transaction that spends it.
    spends: BTreeSet<(OutPoint, Txid)>,
    /// The spender of each [`BlockConflict`], with the transaction that it conflicts with.
    double_spends: BTreeSet<(Txid, Txid)>,
    /// The transactions that may have a payment's tag, with their lock times.
    tagged: BTreeSet<(u32, Txid)>,
    /// The last sequence number given to an entry. It orders those first seen in the same second.
    pub(super) last_sequence: u64,
    /// The entries that were inserted or removed since this set was last taken, or `None` if it has
    /// never been taken.
    pub(super) changed: Option<HashSet<Txid>>,
}

impl Unconfirmed {
    pub(super) fn tables(&mut self) -> [&mut dyn AnyTable; 3] {
        let [rewards, orders] = self.rewards.tables();
        [rewards, orders, &mut self.rows]
    }

    pub(super) const fn next_sequence(&mut self) -> u64 {
        self.last_sequence += 1;
        self.last_sequence
    }

    pub(super) const fn new_entry(&mut self, tx: Arc<Transaction>, view: WalletTx) -> Entry {
        Entry::new(tx, view, self.next_sequence())
    }

    /// Adds a transaction, which must not be stored already.
    pub(super) fn insert(&mut self, entry: Entry) {
        if MissingRewards::can_hold(&entry) {
            return self.rewards.insert(&entry);
        }

        let txid = entry.view.txid;
        let order = entry.order();
        let row = EntryRow {
            tx: entry.tx.to_bytes(),
            abandoned: entry.abandoned,
            conflicts: entry.conflicts.clone(),
        };
        self.rows.insert(order.key(), row);

        self.all.insert(order, txid);
        if entry.view.status == TxStatus::Mempool {
            self.in_mempool.insert(order, txid);
        } else if entry.view.status == TxStatus::Sent && entry.view.is_outgoing() {
            self.inactive_outgoing.insert(order, txid);
        } else if entry.view.is_outgoing() {
            self.dead_outgoing.insert(order, txid);
        }
        self.spends.extend(inputs(&entry.tx).map(|point| (point, txid)));
        self.double_spends.extend(entry.conflicts.iter().map(|conflict| (conflict.spender, txid)));
        if let Some(lock_time) = entry.view.tagged_lock_time() {
            self.tagged.insert((lock_time, txid));
        }

        self.entries.insert(txid, entry);
        self.note_change(txid);
    }

    fn note_change(&mut self, txid: Txid) {
        if let Some(changed) = &mut self.changed {
            changed.insert(txid);
        }
    }

    pub(super) fn remove(&mut self, txid: &Txid) -> Option<Entry> {
        let Some(entry) = self.entries.remove(txid) else {
            return self.rewards.remove(txid);
        };
        self.note_change(*txid);
        self.rows.remove(entry.order().key());
        self.all.remove(&entry.order());
        self.in_mempool.remove(&entry.order());
        self.inactive_outgoing.remove(&entry.order());
        self.dead_outgoing.remove(&entry.order());
        for point in inputs(&entry.tx) {
            self.spends.remove(&(point, *txid));
        }
        for conflict in &entry.conflicts {
            self.double_spends.remove(&(conflict.spender, *txid));
        }
        self.tagged.remove(&(entry.view.lock_time, *txid));
        Some(entry)
    }

    /// Returns a transaction other than a reward.
    pub(super) fn get(&self, txid: &Txid) -> Option<&Entry> {
        self.entries.get(txid)
    }

    /// Returns any transaction, which may read the disk.
    pub(super) fn find(&self, txid: &Txid) -> Option<Cow<'_, Entry>> {
        self.get(txid).map(Cow::Borrowed).or_else(|| self.rewards.get(txid).map(Cow::Owned))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len() + self.rewards.total.count
    }

    /// Gives the outputs of `reward` a new height in the debits of its children, and returns the
    /// children whose status must be derived again: all but those that `is_unaffected` accepts.
    ///
    /// A transaction can merge hundreds of rewards. If its status were derived again for each,
    /// every reward would cause a lookup of all the others.
    pub(super) fn move_reward(
        &mut self,
        reward: Txid,
        height: u32,
        is_unaffected: impl Fn(&Entry) -> bool,
    ) -> Vec<Txid> {
        let children: Vec<Txid> = self.children(reward).unique().collect();
        let mut affected = Vec::new();
        for txid in children {
            let Some(child) = self.entries.get_mut(&txid).filter(|child| is_unaffected(child))
            else {
                affected.push(txid);
                continue;
            };
            for (point, coin) in &mut child.view.debits {
                if point.txid == reward {
                    coin.height = height;
                }
            }
        }
        affected
    }

    /// Iterates over all transactions by the time first seen.
    pub(super) fn views(&self, order: Order) -> impl Iterator<Item = Cow<'_, WalletTx>> {
        let entries = match order {
            Order::Ascending => Either::Left(self.iter()),
            Order::Descending => Either::Right(self.iter().rev()),
        };
        let payments = entries.map(|entry| (entry.order(), Cow::Borrowed(&entry.view)));
        let rewards = self.rewards.iter(order).map(|entry| (entry.order(), Cow::Owned(entry.view)));
        order.merge(payments, rewards).map(|(_, view)| view)
    }

    /// Iterates over all transactions except rewards, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.all.values().map(|txid| &self.entries[txid])
    }

    /// Iterates over the transactions in the mempool, oldest first.
    pub(super) fn in_mempool(&self) -> impl DoubleEndedIterator<Item = &WalletTx> {
        self.in_mempool.values().map(|txid| &self.entries[txid].view)
    }

    /// Iterates over the inactive outgoing transactions, oldest first.
    pub(super) fn inactive_outgoing(&self) -> impl Iterator<Item = &Entry> {
        self.inactive_outgoing.values().map(|txid| &self.entries[txid])
    }

    /// Iterates over the abandoned and the conflicted outgoing transactions, oldest first.
    pub(super) fn dead_outgoing(&self) -> impl Iterator<Item = &Entry> {
        self.dead_outgoing.values().map(|txid| &self.entries[txid])
    }

    /// Returns the transactions, in any status, that have the lock time of a payment's tag.
    pub(super) fn tagged(&self, lock_time: u32) -> impl Iterator<Item = &WalletTx> {
        self.tagged
            .range((lock_time, Txid::ZERO)..)
            .take_while(move |(tx_lock_time, _)| *tx_lock_time == lock_time)
            .map(|(_, txid)| &self.entries[txid].view)
    }

    /// Returns the transactions, in any status, that spend `point`.
    pub(super) fn spenders(&self, point: OutPoint) -> impl Iterator<Item = &Txid> {
        let spends = self.spends.range((point, Txid::ZERO)..);
        spends.map_while(move |(spent, txid)| (*spent == point).then_some(txid))
    }

    /// Returns the spender of each output of `txid`, so a transaction may appear more than once.
    pub(super) fn children(&self, txid: Txid) -> impl Iterator<Item = Txid> {
        let spends = self.spends.range((OutPoint { txid, vout: 0 }, Txid::ZERO)..);
        spends.map_while(move |(spent, child)| (spent.txid == txid).then_some(*child))
    }

    /// Returns the unconfirmed parents other than rewards.
    pub(super) fn parents(&self, entry: &Entry) -> impl Iterator<Item = &Entry> {
        inputs(&entry.tx).filter_map(|point| self.get(&point.txid))
    }

    /// Returns the transactions that have a [`BlockConflict`] with the confirmed transaction
    /// `txid`.
    pub(super) fn double_spent_by(&self, txid: Txid) -> impl Iterator<Item = &Txid> {
        let pairs = self.double_spends.range((txid, Txid::ZERO)..);
        pairs.map_while(move |(spender, loser)| (*spender == txid).then_some(loser))
    }
}
