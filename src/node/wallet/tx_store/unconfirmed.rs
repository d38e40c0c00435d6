//! The wallet's unconfirmed transactions. Dead ones accumulate without limit, so each frequent
//! query has an index.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use quarry_core::primitives::{OutPoint, Transaction, Txid};

use super::records::BlockConflict;
use super::transaction::{TxStatus, WalletTx, inputs};

/// An unconfirmed transaction and the facts about it.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) tx: Arc<Transaction>,
    /// Holds the derived status and debits.
    pub(super) view: WalletTx,
    /// Orders transactions that were first seen in the same second.
    pub(super) sequence: u64,
    /// Cleared when the transaction enters the mempool or a block.
    pub(super) abandoned: bool,
    /// The active chain's double spends of its non-wallet inputs.
    pub(super) conflicts: Vec<BlockConflict>,
    /// Derived, like the status.
    pub(super) missing: Option<MissingAncestor>,
}

/// A reward or a receipt that a transaction descends from, and that is neither confirmed nor in the
/// mempool. A reorg may have removed it, or the node may not have downloaded its block yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MissingAncestor {
    pub(crate) is_reward: bool,
    /// Unix time when the wallet first saw it.
    pub(crate) seen: u64,
}

/// Sorts transactions in the order first seen.
type Order = (u64, u64);

impl Entry {
    pub(super) const fn order(&self) -> Order {
        (self.view.seen, self.sequence)
    }

    pub(super) fn reserved_inputs(&self) -> impl Iterator<Item = OutPoint> {
        inputs(&self.tx).filter(|_| self.view.place.reserves_inputs())
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Unconfirmed {
    entries: HashMap<Txid, Entry>,
    all: BTreeMap<Order, Txid>,
    in_mempool: BTreeMap<Order, Txid>,
    inactive_outgoing: BTreeMap<Order, Txid>,
    /// The outgoing transactions that are abandoned or conflicted.
    dead_outgoing: BTreeMap<Order, Txid>,
    /// Every input, with the transaction that spends it.
    spends: BTreeSet<(OutPoint, Txid)>,
    /// The spender of each [`BlockConflict`], with the transaction that it conflicts with.
    double_spends: BTreeSet<(Txid, Txid)>,
    last_sequence: u64,
}

impl Unconfirmed {
    pub(super) const fn next_sequence(&mut self) -> u64 {
        self.last_sequence += 1;
        self.last_sequence
    }

    pub(super) const fn new_entry(&mut self, tx: Arc<Transaction>, view: WalletTx) -> Entry {
        Entry {
            tx,
            view,
            sequence: self.next_sequence(),
            abandoned: false,
            conflicts: Vec::new(),
            missing: None,
        }
    }

    /// Adds a transaction, which must not be stored already.
    pub(super) fn insert(&mut self, entry: Entry) {
        let (txid, order) = (entry.view.txid, entry.order());
        self.all.insert(order, txid);
        if entry.view.place == TxStatus::Mempool {
            self.in_mempool.insert(order, txid);
        } else if entry.view.place == TxStatus::Sent && entry.view.is_outgoing() {
            self.inactive_outgoing.insert(order, txid);
        } else if entry.view.is_outgoing() {
            self.dead_outgoing.insert(order, txid);
        }
        self.spends
            .extend(inputs(&entry.tx).map(|point| (point, txid)));
        let conflicts = entry.conflicts.iter();
        self.double_spends
            .extend(conflicts.map(|conflict| (conflict.spender, txid)));
        self.entries.insert(txid, entry);
    }

    pub(super) fn remove(&mut self, txid: &Txid) -> Option<Entry> {
        let entry = self.entries.remove(txid)?;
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
        Some(entry)
    }

    pub(super) fn get(&self, txid: &Txid) -> Option<&Entry> {
        self.entries.get(txid)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Iterates oldest first, as do the next three methods.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.all.values().map(|txid| &self.entries[txid])
    }

    pub(super) fn in_mempool(&self) -> impl DoubleEndedIterator<Item = &WalletTx> {
        self.in_mempool.values().map(|id| &self.entries[id].view)
    }

    pub(super) fn inactive_outgoing(&self) -> impl Iterator<Item = &Entry> {
        self.inactive_outgoing.values().map(|id| &self.entries[id])
    }

    pub(super) fn dead_outgoing(&self) -> impl Iterator<Item = &Entry> {
        self.dead_outgoing.values().map(|id| &self.entries[id])
    }

    /// Returns the transactions, in any status, that spend `point`.
    pub(super) fn spenders(&self, point: OutPoint) -> impl Iterator<Item = &Txid> {
        let spends = self.spends.range((point, Txid::ZERO)..);
        spends.map_while(move |(spent, txid)| (*spent == point).then_some(txid))
    }

    /// Returns the spender of each output of `txid`, so a transaction may appear more than once.
    pub(super) fn children(&self, txid: Txid) -> impl Iterator<Item = Txid> {
        let spends = self
            .spends
            .range((OutPoint { txid, vout: 0 }, Txid::ZERO)..);
        spends.map_while(move |(spent, child)| (spent.txid == txid).then_some(*child))
    }

    pub(super) fn parents(&self, entry: &Entry) -> impl Iterator<Item = &Entry> {
        inputs(&entry.tx).filter_map(|point| self.get(&point.txid))
    }

    /// Returns the transactions whose non-wallet inputs the confirmed transaction `txid` spends.
    pub(super) fn double_spent_by(&self, txid: Txid) -> impl Iterator<Item = &Txid> {
        let pairs = self.double_spends.range((txid, Txid::ZERO)..);
        pairs.map_while(move |(spender, loser)| (*spender == txid).then_some(loser))
    }
}
