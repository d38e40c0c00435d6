//! Transaction selection for block templates.
//!
//! It repeatedly takes the package (a transaction and its unselected ancestors) with the highest fee
//! rate that still fits, as Bitcoin Core's `addPackageTxs` does.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use quarry_core::primitives::{Amount, BlockHash, Transaction, Txid};

use super::entry::{Entry, Package, mining_rate};
use super::graph::TxGraph;
use super::rate::Rank;

/// Consecutive packages that do not fit, after which a block that is 99 % full counts as full.
/// Without this limit, every template would scan the whole mempool.
const MAX_FAILURES: usize = 1_000;

/// A transaction selected for a block template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateTx {
    /// The transaction.
    pub tx: Arc<Transaction>,
    /// The txid.
    pub txid: Txid,
    /// The base fee.
    pub fee: Amount,
    /// Number of signature operations.
    pub sigops: u64,
    /// Serialized size in bytes.
    pub size: u64,
}

/// Transactions that are valid, in this order, in a block built on `tip`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateTransactions {
    /// Hash of the block to build on.
    pub tip: BlockHash,
    /// The transactions, excluding the coinbase.
    pub transactions: Vec<TemplateTx>,
}

/// Implements [`Pool::template`](super::Pool::template).
pub(super) fn template(
    graph: &TxGraph,
    tip: BlockHash,
    max_bytes: u64,
    max_sigops: u64,
) -> TemplateTransactions {
    let chosen = select(graph, max_bytes, max_sigops);
    let transactions = chosen.into_iter().map(|entry| TemplateTx {
        tx: Arc::clone(&entry.tx),
        txid: entry.txid,
        fee: entry.fee,
        sigops: entry.sigops(),
        size: entry.size(),
    });
    TemplateTransactions { tip, transactions: transactions.collect() }
}

/// State of the selection.
#[derive(Default)]
struct Selection<'a> {
    chosen: Vec<&'a Entry>,
    /// Selected transactions that have in-mempool relatives. Others cannot be encountered twice.
    taken: HashSet<Txid>,
    /// Transactions whose package does not fit.
    too_large: HashSet<Txid>,
    /// Updated ancestor totals of transactions that have a selected ancestor (Core's
    /// `mapModifiedTx`). `order` ranks them.
    needed: HashMap<Txid, Package>,
    order: BTreeSet<Rank>,
    size: u64,
    sigops: u64,
}

/// Selects the best packages that fit, except those with a negative modified fee.
fn select(graph: &TxGraph, max_bytes: u64, max_sigops: u64) -> Vec<&Entry> {
    let mut failures = 0;
    let mut selection = Selection::default();
    let mut untouched = graph.by_ancestor_score().iter().rev().peekable();
    while failures < MAX_FAILURES {
        while untouched.next_if(|rank| selection.should_skip(&rank.txid)).is_some() {}
        let touched = selection.order.last();
        let Some(&best) = untouched.peek().copied().max(touched) else {
            break;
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
        let package = needed.copied().unwrap_or(entry.ancestors());
        let (bytes, sigops) = (max_bytes - selection.size, max_sigops - selection.sigops);
        if package.size > bytes || package.sigops > sigops {
            selection.too_large.insert(best.txid);
            failures += usize::from(bytes <= max_bytes / 100 || sigops <= max_sigops / 100);
            continue;
        }
        failures = 0;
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
        self.sigops += package.sigops;
        if entry.parents().is_empty() && entry.children().is_empty() {
            self.chosen.push(entry);
            return;
        }
        let ancestors = graph.ancestors_of(entry.parents());
        let mut group: Vec<&Entry> = ancestors
            .iter()
            .filter(|txid| !self.taken.contains(*txid))
            .filter_map(|txid| graph.get(txid))
            .collect();
        group.push(entry);
        group.sort_by_key(|entry| (entry.ancestors().count, entry.arrival));
        for entry in &group {
            self.taken.insert(entry.txid);
            if let Some(needed) = self.needed.remove(&entry.txid) {
                self.order.remove(&entry.rank(mining_rate(&entry.own(), &needed)));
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
            let needed = self.needed.entry(descendant).or_insert(entry.ancestors());
            self.order.remove(&entry.rank(mining_rate(&entry.own(), needed)));
            needed.subtract(&taken.own());
            self.order.insert(entry.rank(mining_rate(&entry.own(), needed)));
        }
    }
}
