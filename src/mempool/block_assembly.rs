//! Transaction selection for block templates.
//!
//! The selection repeatedly adds the package (a transaction and its unselected ancestors) with the
//! highest fee rate that still fits, as Bitcoin Core's `addPackageTxs` does.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use quarry_core::primitives::{Amount, BlockHash, Transaction, Txid};

use super::entry::{Entry, Package};
use super::graph::TxGraph;
use super::rate::Rank;

/// Consecutive packages that do not fit, after which a block that is 99 % full counts as full.
/// Without this limit, every template would scan the whole mempool.
const MAX_CONSECUTIVE_FAILURES: usize = 1_000;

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
    let transactions = select(graph, max_bytes, max_sigops).into_iter().map(|entry| TemplateTx {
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
    /// The selected entries, in block order.
    selected: Vec<&'a Entry>,
    /// Selected transactions that have in-mempool relatives. Others cannot be encountered twice.
    in_block: HashSet<Txid>,
    /// Transactions whose package does not fit.
    too_large: HashSet<Txid>,
    /// Updated ancestor totals of transactions that have a selected ancestor (Core's
    /// `mapModifiedTx`).
    modified: HashMap<Txid, Package>,
    /// The ancestor scores of the transactions in `modified`, best last.
    modified_ranks: BTreeSet<Rank>,
    /// Total serialized size of `selected`, in bytes.
    size: u64,
    sigops: u64,
}

/// Selects the best packages that fit, except those with a negative modified fee.
fn select(graph: &TxGraph, max_bytes: u64, max_sigops: u64) -> Vec<&Entry> {
    let mut failures = 0;
    let mut selection = Selection::default();
    let mut unmodified = graph.by_ancestor_score().iter().rev().peekable();
    while failures < MAX_CONSECUTIVE_FAILURES {
        // Find the best package of the mempool's index and the modified scores.
        while unmodified.next_if(|rank| selection.should_skip(&rank.txid)).is_some() {}
        let best_unmodified = unmodified.peek().copied();
        let best_modified = selection.modified_ranks.last();
        let Some(&best) = best_unmodified.max(best_modified) else {
            break;
        };
        if best.rate.is_negative() {
            break;
        }
        if best_unmodified == Some(&best) {
            unmodified.next();
        }
        let Some(entry) = graph.get(&best.txid) else {
            continue;
        };
        selection.modified_ranks.remove(&best);
        let package = selection.modified.get(&best.txid).copied().unwrap_or(entry.ancestors());

        let bytes_left = max_bytes - selection.size;
        let sigops_left = max_sigops - selection.sigops;
        if package.size > bytes_left || package.sigops > sigops_left {
            selection.too_large.insert(best.txid);
            let is_nearly_full = bytes_left <= max_bytes / 100 || sigops_left <= max_sigops / 100;
            if is_nearly_full {
                failures += 1;
            }
            continue;
        }

        failures = 0;
        selection.add_package(graph, entry, &package);
    }
    selection.selected
}

impl<'a> Selection<'a> {
    /// Returns whether to skip a transaction in the mempool's own index, because it is selected,
    /// too large or has a modified score.
    fn should_skip(&self, txid: &Txid) -> bool {
        self.in_block.contains(txid)
            || self.too_large.contains(txid)
            || self.modified.contains_key(txid)
    }

    /// Selects a package, parents first, and updates the scores of its descendants.
    fn add_package(&mut self, graph: &'a TxGraph, entry: &'a Entry, package: &Package) {
        self.size += package.size;
        self.sigops += package.sigops;
        if entry.parents().is_empty() && entry.children().is_empty() {
            self.selected.push(entry);
            return;
        }

        let mut members: Vec<&Entry> = graph
            .ancestors_of(entry.parents())
            .iter()
            .filter(|txid| !self.in_block.contains(*txid))
            .filter_map(|txid| graph.get(txid))
            .collect();
        members.push(entry);
        members.sort_by_key(|member| (member.ancestors().count, member.arrival_number));

        for member in &members {
            self.in_block.insert(member.txid);
            if let Some(totals) = self.modified.remove(&member.txid) {
                self.modified_ranks.remove(&member.mining_rank_in(&totals));
            }
        }
        for member in &members {
            self.update_descendants(graph, member);
        }
        self.selected.extend(members);
    }

    /// Subtracts a selected transaction from its descendants' ancestor totals.
    fn update_descendants(&mut self, graph: &'a TxGraph, selected: &Entry) {
        for txid in graph.descendants_of(&selected.txid) {
            if self.in_block.contains(&txid) || self.too_large.contains(&txid) {
                continue;
            }
            let Some(descendant) = graph.get(&txid) else {
                continue;
            };
            let package = self.modified.entry(txid).or_insert(descendant.ancestors());
            self.modified_ranks.remove(&descendant.mining_rank_in(package));
            package.subtract(&selected.totals());
            self.modified_ranks.insert(descendant.mining_rank_in(package));
        }
    }
}
