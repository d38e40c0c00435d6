//! The mempool's entries, their parent and child links, and the indexes over them.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::OnceLock;

use quarry_core::primitives::{CoinHasher, CoinMap, OutPoint, Transaction, Txid};

use super::addresses::AddressIndex;
use super::entry::{Candidate, Entry, Package};
use super::rate::Rank;

/// A map by txid with a fast hasher, which is safe because an attacker cannot choose the txids of
/// validated transactions.
pub(super) type TxidMap<V> = HashMap<Txid, V, CoinHasher>;

/// The transaction graph. It keeps its indexes and cached totals consistent, and applies no policy.
#[derive(Debug, Default)]
pub(super) struct TxGraph {
    /// The entries by txid. They are boxed, because up to half of a map's slots are empty.
    entries: TxidMap<Box<Entry>>,
    /// The entry that spends each outpoint (Bitcoin Core's `mapNextTx`).
    spends: CoinMap<Txid>,
    /// The mining order, best last.
    by_ancestor_score: BTreeSet<Rank>,
    /// The eviction order. It is built on first use, because few mempools ever fill up.
    by_descendant_score: OnceLock<BTreeSet<Rank>>,
    /// The index by address. It is built on first use, because only address queries need it.
    addresses: OnceLock<AddressIndex>,
    /// No entry arrived before this Unix time.
    earliest_time: u64,
    /// The arrival numbers assigned so far, which break ties between equal fee rates. New
    /// transactions extend the range upwards, and those re-added after a reorg downwards.
    arrivals: Range<i64>,
    /// The totals of all entries, using base fees.
    total: Package,
    /// Estimated memory use in bytes.
    usage: u64,
}

impl TxGraph {
    pub(super) fn get(&self, txid: &Txid) -> Option<&Entry> {
        self.entries.get(txid).map(Box::as_ref)
    }

    pub(super) fn contains(&self, txid: &Txid) -> bool {
        self.entries.contains_key(txid)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().map(Box::as_ref)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the entry that spends an outpoint.
    pub(super) fn spender(&self, outpoint: &OutPoint) -> Option<&Txid> {
        self.spends.get(outpoint)
    }

    #[cfg(test)]
    pub(super) const fn spends(&self) -> &CoinMap<Txid> {
        &self.spends
    }

    /// Returns all entries by txid.
    pub(super) const fn entries(&self) -> &TxidMap<Box<Entry>> {
        &self.entries
    }

    /// Returns the index by address.
    pub(super) fn addresses(&self) -> &AddressIndex {
        self.addresses.get_or_init(|| AddressIndex::new(self.iter()))
    }

    /// Returns the mining order, best last.
    pub(super) const fn by_ancestor_score(&self) -> &BTreeSet<Rank> {
        &self.by_ancestor_score
    }

    /// Returns the eviction order, first to be evicted first.
    pub(super) fn by_descendant_score(&self) -> &BTreeSet<Rank> {
        self.by_descendant_score.get_or_init(|| self.iter().map(Entry::eviction_rank).collect())
    }

    /// Returns the entries that arrived before the Unix time `cutoff`, which the caller must remove.
    /// Scans the entries only if one of them can be that old.
    pub(super) fn expired(&mut self, cutoff: u64) -> Vec<Txid> {
        if self.earliest_time >= cutoff {
            return Vec::new();
        }
        let mut expired = Vec::new();
        self.earliest_time = u64::MAX;
        for entry in self.entries.values() {
            if entry.time < cutoff {
                expired.push(entry.txid);
            } else {
                self.earliest_time = self.earliest_time.min(entry.time);
            }
        }
        expired
    }

    /// Returns the totals of all entries, using base fees.
    pub(super) const fn total(&self) -> Package {
        self.total
    }

    /// Returns the estimated memory use in bytes.
    pub(super) const fn usage(&self) -> u64 {
        self.usage
    }

    /// Reserves `count` arrival numbers that precede all others, and returns the lowest.
    pub(super) fn reserve_earliest(&mut self, count: usize) -> i64 {
        self.arrivals.start -= i64::try_from(count).expect("a transaction count fits in i64");
        self.arrivals.start
    }

    /// Changes an entry's fee delta from `before` to `after`, and updates its relatives' totals.
    pub(super) fn change_fee_delta(&mut self, txid: Txid, before: i64, after: i64) {
        let change = i128::from(after) - i128::from(before);
        let Some(entry) = self.entries.get(&txid) else {
            return;
        };
        for ancestor in self.ancestors_of(entry.parents()) {
            self.update(&ancestor, |entry| entry.family_mut().descendants.fee += change);
        }
        for descendant in self.descendants_of(&txid) {
            self.update(&descendant, |entry| entry.family_mut().ancestors.fee += change);
        }
        self.update(&txid, |entry| entry.fee_delta = after);
    }

    /// Adds a transaction as the latest arrival.
    pub(super) fn link(&mut self, candidate: Candidate) {
        let arrival_number = self.next_arrival_number();
        self.link_at(candidate, arrival_number);
    }

    /// Reserves an arrival number that follows all others.
    const fn next_arrival_number(&mut self) -> i64 {
        self.arrivals.end += 1;
        self.arrivals.end - 1
    }

    /// Adds a transaction at a given position in the arrival order.
    pub(super) fn link_at(&mut self, candidate: Candidate, arrival_number: i64) {
        let mut entry = Entry::new(candidate, arrival_number);
        let totals = entry.totals();
        for txid in self.ancestors_of(entry.parents()) {
            entry.family_mut().ancestors.add(&self.entries[&txid].totals());
            self.update(&txid, |ancestor| ancestor.family_mut().descendants.add(&totals));
        }
        for parent in entry.parents() {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.family_mut().children.insert(entry.txid);
            }
        }

        for outpoint in entry.spent_outpoints() {
            self.spends.insert(outpoint, entry.txid);
        }
        self.by_ancestor_score.insert(entry.mining_rank());
        if let Some(index) = self.by_descendant_score.get_mut() {
            index.insert(entry.eviction_rank());
        }
        if let Some(index) = self.addresses.get_mut() {
            index.insert(&entry);
        }

        self.earliest_time = self.earliest_time.min(entry.time);
        self.total.add(&entry.base_totals());
        self.usage += entry.usage();
        self.entries.insert(entry.txid, Box::new(entry));
    }

    /// Removes one transaction and updates its relatives' totals. Its descendants stay.
    ///
    /// The transaction must not have both ancestors and descendants left, or their totals become
    /// wrong. Callers therefore remove descendants first, or, for a confirmed transaction,
    /// ancestors first.
    pub(super) fn unlink(&mut self, txid: &Txid) -> Option<Box<Entry>> {
        let entry = self.entries.remove(txid)?;
        let totals = entry.totals();
        for ancestor in self.ancestors_of(entry.parents()) {
            self.update(&ancestor, |entry| entry.family_mut().descendants.subtract(&totals));
        }
        for descendant in self.traverse(entry.children(), Entry::children) {
            self.update(&descendant, |entry| entry.family_mut().ancestors.subtract(&totals));
        }
        for parent in entry.parents() {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.family_mut().children.remove(txid);
            }
        }
        for child in entry.children() {
            if let Some(child) = self.entries.get_mut(child) {
                child.family_mut().parents.remove(txid);
            }
        }

        for outpoint in entry.spent_outpoints() {
            self.spends.remove(&outpoint);
        }
        self.by_ancestor_score.remove(&entry.mining_rank());
        if let Some(index) = self.by_descendant_score.get_mut() {
            index.remove(&entry.eviction_rank());
        }
        if let Some(index) = self.addresses.get_mut() {
            index.remove(&entry);
        }

        self.total.subtract(&entry.base_totals());
        self.usage -= entry.usage();
        Some(entry)
    }

    /// Removes a transaction and its descendants, and returns their txids.
    pub(super) fn unlink_with_descendants(&mut self, txid: &Txid) -> Vec<Txid> {
        let mut txids = self.descendants_of(txid);
        txids.push(*txid);
        // A child has more ancestors than its parent, so this removes children first.
        txids.sort_by_key(|txid| Reverse(self.get(txid).map(|entry| entry.ancestors().count)));
        txids.retain(|txid| self.unlink(txid).is_some());
        txids
    }

    /// Applies `change` to an entry's totals and repositions the entry in both score indexes.
    fn update(&mut self, txid: &Txid, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(txid) else {
            return;
        };
        let old_mining_rank = entry.mining_rank();
        let old_eviction_rank = entry.eviction_rank();
        change(entry);
        reposition(&mut self.by_ancestor_score, old_mining_rank, entry.mining_rank());
        if let Some(index) = self.by_descendant_score.get_mut() {
            reposition(index, old_eviction_rank, entry.eviction_rank());
        }
    }

    /// Returns `parents` and all their in-mempool ancestors.
    pub(super) fn ancestors_of(&self, parents: &BTreeSet<Txid>) -> Vec<Txid> {
        self.traverse(parents, Entry::parents)
    }

    /// Returns a transaction's in-mempool descendants, excluding itself.
    pub(super) fn descendants_of(&self, txid: &Txid) -> Vec<Txid> {
        match self.get(txid) {
            Some(entry) => self.traverse(entry.children(), Entry::children),
            None => Vec::new(),
        }
    }

    /// Returns `start` and every transaction reachable from it through `links`, breadth first.
    fn traverse(
        &self,
        start: &BTreeSet<Txid>,
        links: impl Fn(&Entry) -> &BTreeSet<Txid>,
    ) -> Vec<Txid> {
        if start.is_empty() {
            return Vec::new();
        }
        let mut reached: Vec<Txid> = start.iter().copied().collect();
        let mut seen: HashSet<Txid, CoinHasher> = start.iter().copied().collect();
        let mut position = 0;
        while let Some(txid) = reached.get(position) {
            position += 1;
            let Some(entry) = self.entries.get(txid) else {
                continue;
            };
            for &relative in links(entry) {
                if seen.insert(relative) {
                    reached.push(relative);
                }
            }
        }
        reached
    }

    /// Returns the entries for `txids`, parents before children, with ties in arrival order.
    pub(super) fn in_order<'a>(&self, txids: impl Iterator<Item = &'a Txid>) -> Vec<&Entry> {
        parents_first(txids.filter_map(|txid| self.get(txid)))
    }

    /// Returns the totals for a set of mempool transactions.
    pub(super) fn totals_of(&self, txids: &[Txid]) -> Package {
        let mut totals = Package::default();
        for entry in txids.iter().filter_map(|txid| self.get(txid)) {
            totals.add(&entry.totals());
        }
        totals
    }

    /// Returns all entries, parents before children, with ties in arrival order.
    pub(super) fn parents_first(&self) -> impl Iterator<Item = &Entry> {
        parents_first(self.iter()).into_iter()
    }

    /// Returns a transaction and its in-mempool ancestors, parents before children.
    pub(super) fn with_ancestors(&self, txid: &Txid) -> Vec<&Entry> {
        let Some(entry) = self.get(txid) else {
            return Vec::new();
        };
        let mut package = self.ancestors_of(entry.parents());
        package.push(*txid);
        self.in_order(package.iter())
    }

    /// Returns the mempool transactions that `tx` spends from.
    pub(super) fn parents_of(&self, tx: &Transaction) -> BTreeSet<Txid> {
        tx.inputs
            .iter()
            .map(|input| input.previous_output.txid)
            .filter(|txid| self.contains(txid))
            .collect()
    }

    /// Empties the ordered indexes, which are most of the cost of a removal. Nothing may read them
    /// until [`Self::rebuild_ordered_indexes`].
    pub(super) fn clear_ordered_indexes(&mut self) {
        self.by_ancestor_score.clear();
        self.by_descendant_score.take();
        if let Some(index) = self.addresses.get_mut() {
            *index = AddressIndex::default();
        }
    }

    /// Restores the indexes that `clear_ordered_indexes` emptied. The eviction order is left to be
    /// built on its next use.
    pub(super) fn rebuild_ordered_indexes(&mut self) {
        self.by_ancestor_score = self.iter().map(Entry::mining_rank).collect();
        // An address index that is in use is rebuilt now. Left to the next query, it might have to
        // be built when the mempool is large again.
        if self.addresses.take().is_some() {
            self.addresses();
        }
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.spends.clear();
        self.clear_ordered_indexes();
        self.total = Package::default();
        self.usage = 0;
    }
}

/// Sorts entries topologically, using the fact that a child has more ancestors than its parent.
pub(super) fn parents_first<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<&'a Entry> {
    let mut entries: Vec<&Entry> = entries.collect();
    entries.sort_by_cached_key(|entry| (entry.ancestors().count, entry.arrival_number));
    entries
}

/// Moves an entry within a score index, if its rank has changed.
fn reposition(index: &mut BTreeSet<Rank>, old_rank: Rank, new_rank: Rank) {
    if old_rank != new_rank {
        index.remove(&old_rank);
        index.insert(new_rank);
    }
}
