//! The mempool's entries, their parent and child links, and the indexes over them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::OnceLock;

use quarry_core::primitives::{CoinHasher, CoinMap, OutPoint, Transaction, Txid};

use super::addresses::AddressIndex;
use super::entry::{Candidate, Entry, Package};
use super::rate::Rank;

/// A map whose keys are the txids of validated transactions, which nobody can choose.
pub(super) type TxidMap<V> = HashMap<Txid, V, CoinHasher>;

/// The transaction graph. It keeps its indexes and cached totals consistent, and applies no policy.
#[derive(Debug, Default)]
pub(super) struct TxGraph {
    /// Boxed, because up to half of a map's slots are empty.
    entries: TxidMap<Box<Entry>>,
    /// The entry that spends each outpoint (Bitcoin Core's `mapNextTx`).
    spends: CoinMap<Txid>,
    by_ancestor_score: BTreeSet<Rank>,
    /// Built on first use, because few mempools ever fill up.
    by_descendant_score: OnceLock<BTreeSet<Rank>>,
    /// Built on first use, because only queries about an address need it.
    addresses: OnceLock<AddressIndex>,
    /// No entry arrived before this Unix time.
    earliest_time: u64,
    /// The arrival numbers assigned so far. Reorgs extend the range downwards.
    arrivals: Range<i64>,
    total: Package,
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

    /// Returns the entries that arrived before the Unix time `limit`, which the caller must remove.
    /// Reads no entry unless one can be that old.
    pub(super) fn expired(&mut self, limit: u64) -> Vec<Txid> {
        let mut expired = Vec::new();
        if self.earliest_time < limit {
            self.earliest_time = u64::MAX;
            for entry in self.entries.values() {
                if entry.time < limit {
                    expired.push(entry.txid);
                } else {
                    self.earliest_time = self.earliest_time.min(entry.time);
                }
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
        let ancestors = self.ancestors_of(entry.parents());
        for ancestor in ancestors {
            self.update(&ancestor, |entry| entry.family_mut().descendants.fee += change);
        }
        for descendant in self.descendants_of(&txid) {
            self.update(&descendant, |entry| entry.family_mut().ancestors.fee += change);
        }
        self.update(&txid, |entry| entry.priority = after);
    }

    /// Adds a transaction as the latest arrival.
    pub(super) fn link(&mut self, candidate: Candidate) {
        let number = self.next_arrival();
        self.link_at(candidate, number);
    }

    pub(super) const fn next_arrival(&mut self) -> i64 {
        self.arrivals.end += 1;
        self.arrivals.end - 1
    }

    /// Adds a transaction at a given position in the arrival order.
    pub(super) fn link_at(&mut self, candidate: Candidate, arrival: i64) {
        let mut entry = Entry::new(candidate, arrival);
        let own = entry.own();
        for ancestor in self.ancestors_of(entry.parents()) {
            entry.family_mut().ancestors.add(&self.entries[&ancestor].own());
            self.update(&ancestor, |it| it.family_mut().descendants.add(&own));
        }
        for parent in entry.parents() {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.family_mut().children.insert(entry.txid);
            }
        }
        for outpoint in entry.outpoints() {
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
        let own = entry.own();
        for ancestor in self.ancestors_of(entry.parents()) {
            self.update(&ancestor, |it| it.family_mut().descendants.subtract(&own));
        }
        for descendant in self.traverse(entry.children(), Entry::children) {
            self.update(&descendant, |it| it.family_mut().ancestors.subtract(&own));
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
        for outpoint in entry.outpoints() {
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
        let mut all = self.descendants_of(txid);
        all.push(*txid);
        // A child has more ancestors than its parent, so this removes children first.
        all.sort_by_key(|txid| {
            std::cmp::Reverse(self.entries.get(txid).map(|entry| entry.ancestors().count))
        });
        all.retain(|txid| self.unlink(txid).is_some());

        all
    }

    /// Applies `change` to an entry's totals and repositions the entry in both score indexes.
    fn update(&mut self, txid: &Txid, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(txid) else {
            return;
        };
        let before = (entry.mining_rank(), entry.eviction_rank());
        change(entry);
        let after = (entry.mining_rank(), entry.eviction_rank());
        let by_descendant_score = self.by_descendant_score.get_mut();
        for (index, before, after) in [
            (Some(&mut self.by_ancestor_score), before.0, after.0),
            (by_descendant_score, before.1, after.1),
        ] {
            if let Some(index) = index.filter(|_| before != after) {
                index.remove(&before);
                index.insert(after);
            }
        }
    }

    /// Returns `parents` and all their in-mempool ancestors.
    pub(super) fn ancestors_of(&self, parents: &BTreeSet<Txid>) -> Vec<Txid> {
        self.traverse(parents, Entry::parents)
    }

    /// Returns a transaction's in-mempool descendants, excluding itself.
    pub(super) fn descendants_of(&self, txid: &Txid) -> Vec<Txid> {
        let children = self.get(txid).map(Entry::children);
        children.map_or_else(Vec::new, |children| self.traverse(children, Entry::children))
    }

    fn traverse(
        &self,
        start: &BTreeSet<Txid>,
        next: impl Fn(&Entry) -> &BTreeSet<Txid>,
    ) -> Vec<Txid> {
        if start.is_empty() {
            return Vec::new();
        }
        let mut found: Vec<Txid> = start.iter().copied().collect();
        let mut seen: HashSet<Txid, CoinHasher> = start.iter().copied().collect();
        let mut at = 0;
        while let Some(txid) = found.get(at) {
            at += 1;
            let Some(entry) = self.entries.get(txid) else {
                continue;
            };
            let new = next(entry).iter().filter(|txid| seen.insert(**txid));
            found.extend(new.copied().collect::<Vec<_>>());
        }
        found
    }

    /// Returns the entries for `txids`, parents before children, with ties in arrival order.
    pub(super) fn in_order<'a>(&self, txids: impl Iterator<Item = &'a Txid>) -> Vec<&Entry> {
        parents_first(txids.filter_map(|txid| self.get(txid)))
    }

    /// Returns the totals for a set of mempool transactions.
    pub(super) fn sums(&self, txids: &[Txid]) -> Package {
        let entries = txids.iter().filter_map(|txid| self.entries.get(txid));
        entries.fold(Package::default(), |mut sums, entry| {
            sums.add(&entry.own());
            sums
        })
    }

    /// Returns all entries, parents before children, with ties in arrival order.
    pub(super) fn parents_first(&self) -> impl Iterator<Item = &Entry> {
        parents_first(self.iter()).into_iter()
    }

    /// Returns a transaction and its in-mempool ancestors, parents before children.
    pub(super) fn with_ancestors(&self, txid: &Txid) -> Vec<&Entry> {
        let parents = self.get(txid).map(Entry::parents);
        let mut package = parents.map_or_else(Vec::new, |parents| self.ancestors_of(parents));
        package.push(*txid);
        self.in_order(package.iter())
    }

    pub(super) fn parents_of(&self, tx: &Transaction) -> BTreeSet<Txid> {
        let sources = tx.inputs.iter().map(|input| input.previous_output.txid);
        sources.filter(|txid| self.entries.contains_key(txid)).collect()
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

    pub(super) fn rebuild_ordered_indexes(&mut self) {
        self.by_ancestor_score = self.iter().map(Entry::mining_rank).collect();
        // Its next user must not find a large mempool without it.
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
    entries.sort_by_cached_key(|entry| (entry.ancestors().count, entry.arrival));
    entries
}
