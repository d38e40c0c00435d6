//! The mempool's entries, their parent and child links, and the indexes over them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use quarry_core::primitives::{OutPoint, Transaction, Txid};

use super::addresses::AddressIndex;
use super::entry::{Candidate, Entry, Package};
use super::rate::Rank;

/// The transaction graph. It keeps its indexes and cached totals consistent, and applies no policy.
#[derive(Debug, Default)]
pub(super) struct TxGraph {
    entries: HashMap<Txid, Entry>,
    /// The entry that spends each outpoint (Bitcoin Core's `mapNextTx`).
    spends: HashMap<OutPoint, Txid>,
    addresses: AddressIndex,
    by_ancestor_score: BTreeSet<Rank>,
    by_descendant_score: BTreeSet<Rank>,
    /// The arrival numbers assigned so far. Reorgs extend the range downwards.
    arrivals: Range<i64>,
    total: Package,
    usage: u64,
}

impl TxGraph {
    pub(super) fn get(&self, txid: &Txid) -> Option<&Entry> {
        self.entries.get(txid)
    }

    pub(super) fn contains(&self, txid: &Txid) -> bool {
        self.entries.contains_key(txid)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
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
    pub(super) const fn spends(&self) -> &HashMap<OutPoint, Txid> {
        &self.spends
    }

    /// Returns all entries by txid.
    pub(super) const fn entries(&self) -> &HashMap<Txid, Entry> {
        &self.entries
    }

    /// Returns the index by address.
    pub(super) const fn addresses(&self) -> &AddressIndex {
        &self.addresses
    }

    /// Returns the mining order, best last.
    pub(super) const fn by_ancestor_score(&self) -> &BTreeSet<Rank> {
        &self.by_ancestor_score
    }

    /// Returns the eviction order, first to be evicted first.
    pub(super) const fn by_descendant_score(&self) -> &BTreeSet<Rank> {
        &self.by_descendant_score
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
        let ancestors = self.ancestors_of(&entry.parents);
        for ancestor in ancestors {
            self.update(&ancestor, |entry| entry.descendants.fee += change);
        }
        for descendant in self.descendants_of(&txid) {
            self.update(&descendant, |entry| entry.ancestors.fee += change);
        }
        self.update(&txid, |entry| {
            entry.priority = after;
            for sums in [&mut entry.own, &mut entry.ancestors, &mut entry.descendants] {
                sums.fee += change;
            }
        });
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
        let ancestors = self.ancestors_of(&entry.parents);
        for ancestor in &ancestors {
            let own = self.entries[ancestor].own;
            entry.ancestors.add(&own);
            self.update(ancestor, |ancestor| ancestor.descendants.add(&entry.own));
        }
        for parent in &entry.parents {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.children.insert(entry.txid);
            }
        }
        for outpoint in entry.outpoints() {
            self.spends.insert(outpoint, entry.txid);
        }
        self.addresses.insert(&entry);
        self.by_ancestor_score.insert(entry.mining_rank());
        self.by_descendant_score.insert(entry.eviction_rank());
        self.total.add(&entry.base_totals());
        self.usage += entry.usage();
        self.entries.insert(entry.txid, entry);
    }

    /// Removes one transaction and updates its relatives' totals. Its descendants stay.
    ///
    /// The transaction must not have both ancestors and descendants left, or their totals become
    /// wrong. Callers therefore remove descendants first, or, for a confirmed transaction,
    /// ancestors first.
    pub(super) fn unlink(&mut self, txid: &Txid) -> Option<Entry> {
        let descendants = self.descendants_of(txid);
        let entry = self.entries.remove(txid)?;
        self.by_ancestor_score.remove(&entry.mining_rank());
        self.by_descendant_score.remove(&entry.eviction_rank());
        for ancestor in self.ancestors_of(&entry.parents) {
            self.update(&ancestor, |ancestor| {
                ancestor.descendants.subtract(&entry.own)
            });
        }
        for descendant in descendants {
            self.update(&descendant, |descendant| {
                descendant.ancestors.subtract(&entry.own)
            });
        }
        for parent in &entry.parents {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.children.remove(txid);
            }
        }
        for child in &entry.children {
            if let Some(child) = self.entries.get_mut(child) {
                child.parents.remove(txid);
            }
        }
        for outpoint in entry.outpoints() {
            self.spends.remove(&outpoint);
        }
        self.addresses.remove(&entry);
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
            std::cmp::Reverse(self.entries.get(txid).map(|entry| entry.ancestors.count))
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
        self.by_ancestor_score.remove(&before.0);
        self.by_ancestor_score.insert(after.0);
        self.by_descendant_score.remove(&before.1);
        self.by_descendant_score.insert(after.1);
    }

    /// Returns `parents` and all their in-mempool ancestors.
    pub(super) fn ancestors_of(&self, parents: &BTreeSet<Txid>) -> Vec<Txid> {
        self.traverse(parents, |entry| &entry.parents)
    }

    /// Returns a transaction's in-mempool descendants, excluding itself.
    pub(super) fn descendants_of(&self, txid: &Txid) -> Vec<Txid> {
        let children = self.entries.get(txid).map(|entry| &entry.children);
        children.map_or_else(Vec::new, |children| {
            self.traverse(children, |entry| &entry.children)
        })
    }

    fn traverse(
        &self,
        start: &BTreeSet<Txid>,
        next: impl Fn(&Entry) -> &BTreeSet<Txid>,
    ) -> Vec<Txid> {
        let mut found: Vec<Txid> = start.iter().copied().collect();
        let mut seen: HashSet<Txid> = start.iter().copied().collect();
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
        parents_first(txids.filter_map(|txid| self.entries.get(txid)))
    }

    /// Returns the totals for a set of mempool transactions.
    pub(super) fn sums(&self, txids: &[Txid]) -> Package {
        let entries = txids.iter().filter_map(|txid| self.entries.get(txid));
        entries.fold(Package::default(), |mut sums, entry| {
            sums.add(&entry.own);
            sums
        })
    }

    /// Returns all entries, parents before children, with ties in arrival order.
    pub(super) fn parents_first(&self) -> impl Iterator<Item = &Entry> {
        parents_first(self.entries.values()).into_iter()
    }

    /// Returns a transaction and its in-mempool ancestors, parents before children.
    pub(super) fn with_ancestors(&self, txid: &Txid) -> Vec<&Entry> {
        let parents = self.entries.get(txid).map(|entry| &entry.parents);
        let mut package = parents.map_or_else(Vec::new, |parents| self.ancestors_of(parents));
        package.push(*txid);
        self.in_order(package.iter())
    }

    pub(super) fn parents_of(&self, tx: &Transaction) -> BTreeSet<Txid> {
        let sources = tx.inputs.iter().map(|input| input.previous_output.txid);
        sources
            .filter(|txid| self.entries.contains_key(txid))
            .collect()
    }

    /// Empties the ordered indexes, which are most of the cost of a removal. Nothing may read them
    /// until [`Self::rebuild_ordered_indexes`].
    pub(super) fn clear_ordered_indexes(&mut self) {
        self.addresses.clear();
        self.by_ancestor_score.clear();
        self.by_descendant_score.clear();
    }

    pub(super) fn rebuild_ordered_indexes(&mut self) {
        self.clear_ordered_indexes();
        for entry in self.entries.values() {
            self.addresses.insert(entry);
            self.by_ancestor_score.insert(entry.mining_rank());
            self.by_descendant_score.insert(entry.eviction_rank());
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
    entries.sort_unstable_by_key(|entry| (entry.ancestors.count, entry.arrival));
    entries
}
