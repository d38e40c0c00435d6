//! Preselection of the transactions to consider for a block. It repeatedly takes the package (a
//! transaction and its unselected ancestors) with the highest fee rate, as Bitcoin Core's
//! `addPackageTxs` does.

use std::collections::{BTreeSet, HashMap, HashSet};

use quarry_core::primitives::Txid;

use crate::mempool::entry::{Entry, Package, mining_rate};
use crate::mempool::graph::TxGraph;
use crate::mempool::rate::Rank;

/// Minimum number of transactions in the window, so that a small mempool is considered in full.
const MIN_TRANSACTIONS: usize = 1_000;

/// State of the preselection.
#[derive(Default)]
struct Selection<'a> {
    chosen: Vec<&'a Entry>,
    /// Selected transactions that have in-mempool relatives. Others cannot be encountered twice.
    taken: HashSet<Txid>,
    /// Transactions whose package can never fit.
    too_large: HashSet<Txid>,
    /// Updated ancestor totals of transactions that have a selected ancestor (Core's
    /// `mapModifiedTx`). `order` ranks them.
    needed: HashMap<Txid, Package>,
    order: BTreeSet<Rank>,
    size: u64,
}

/// Selects the best packages until they reach both `bytes` and [`MIN_TRANSACTIONS`], or the
/// mempool is exhausted. Packages larger than `max_package` bytes or with a negative modified
/// fee are excluded.
pub(super) fn window(graph: &TxGraph, bytes: u64, max_package: u64) -> Vec<&Entry> {
    let mut selection = Selection::default();
    let mut untouched = graph.by_ancestor_score().iter().rev().peekable();
    while selection.size < bytes || selection.chosen.len() < MIN_TRANSACTIONS {
        while untouched
            .next_if(|rank| selection.should_skip(&rank.txid))
            .is_some()
        {}
        let touched = selection.order.last();
        let best = match (untouched.peek(), touched) {
            (Some(first), Some(second)) => **first.max(&second),
            (Some(first), None) => **first,
            (None, Some(second)) => *second,
            (None, None) => break,
        };
        if best.rate.is_negative() {
            break;
        }
        if untouched.peek() == Some(&&best) {
            untouched.next();
        }
        let Some(entry) = graph.get(&best.txid) else {
            continue;
        };
        selection.order.remove(&best);
        let needed = selection.needed.get(&best.txid);
        let package = needed.copied().unwrap_or(entry.ancestors);
        if package.size > max_package {
            selection.too_large.insert(best.txid);
            continue;
        }
        selection.take(graph, entry, &package);
    }
    selection.chosen
}

impl<'a> Selection<'a> {
    /// Returns whether to skip a transaction in the mempool's own index, because it is selected,
    /// too large or has a modified score.
    fn should_skip(&self, txid: &Txid) -> bool {
        self.taken.contains(txid) || self.too_large.contains(txid) || self.needed.contains_key(txid)
    }

    /// Selects a package, parents first, and updates the scores of its descendants.
    fn take(&mut self, graph: &'a TxGraph, entry: &'a Entry, package: &Package) {
        self.size += package.size;
        if entry.parents.is_empty() && entry.children.is_empty() {
            self.chosen.push(entry);
            return;
        }
        let ancestors = graph.ancestors_of(&entry.parents);
        let mut group: Vec<&Entry> = ancestors
            .iter()
            .filter(|txid| !self.taken.contains(*txid))
            .filter_map(|txid| graph.get(txid))
            .collect();
        group.push(entry);
        group.sort_by_key(|entry| (entry.ancestors.count, entry.arrival));
        for entry in &group {
            self.taken.insert(entry.txid);
            if let Some(needed) = self.needed.remove(&entry.txid) {
                self.order
                    .remove(&entry.rank(mining_rate(&entry.own, &needed)));
            }
        }
        for entry in &group {
            self.release_descendants(graph, entry);
        }
        self.chosen.extend(group);
    }

    /// Subtracts a selected transaction from its descendants' ancestor totals.
    fn release_descendants(&mut self, graph: &'a TxGraph, taken: &Entry) {
        for descendant in graph.descendants_of(&taken.txid) {
            if self.taken.contains(&descendant) || self.too_large.contains(&descendant) {
                continue;
            }
            let Some(entry) = graph.get(&descendant) else {
                continue;
            };
            let needed = self.needed.entry(descendant).or_insert(entry.ancestors);
            self.order
                .remove(&entry.rank(mining_rate(&entry.own, needed)));
            needed.subtract(&taken.own);
            self.order
                .insert(entry.rank(mining_rate(&entry.own, needed)));
        }
    }
}
