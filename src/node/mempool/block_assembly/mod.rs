//! Transaction selection for block templates.
//!
//! If the whole mempool fits, all of it is selected. Otherwise selection is a knapsack problem with
//! dependencies. It is solved in four steps, each exact for a small mempool and bounded in time for
//! a large one:
//! 1. `window`: preselect twice the block size by ancestor score (Bitcoin Core, `addPackageTxs`),
//!    or all of a small mempool.
//! 2. `chunks`: split each cluster of related transactions into chunks of decreasing fee rate,
//!    using the costs from `items`. Clusters of up to 64 transactions are linearized optimally
//!    (`closure`), so that siblings can jointly pay for a parent.
//! 3. Add chunks by fee rate until one does not fit, then fill the remaining space with smaller
//!    ones.
//! 4. `search`: if the unused space could earn significant fees, reselect the transactions near the
//!    cutoff by branch and bound.

mod chunks;
mod closure;
mod items;
mod search;
mod window;

use std::sync::Arc;

use chunks::{fill, take};
use items::{Capacity, CostModel};
use quarry_core::primitives::{Amount, BlockHash, Transaction, Txid};

use super::entry::Entry;
use super::graph::TxGraph;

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
    let capacity = Capacity {
        bytes: max_bytes,
        sigops: max_sigops,
    };
    let window = window::window(graph, max_bytes.saturating_mul(2), max_bytes);
    let chosen = choose(window, capacity);
    let transactions = chosen.into_iter().map(|entry| TemplateTx {
        tx: Arc::clone(&entry.tx),
        txid: entry.txid,
        fee: entry.fee,
        sigops: entry.own.sigops,
        size: entry.own.size,
    });
    TemplateTransactions {
        tip,
        transactions: transactions.collect(),
    }
}

/// Selects the most profitable transactions of `window` that fit, parents before children.
fn choose(window: Vec<&Entry>, capacity: Capacity) -> Vec<&Entry> {
    let whole = window.iter().fold(Capacity::default(), |used, entry| {
        used.with(entry.own.size, entry.own.sigops)
    });
    if whole.fits_in(capacity) {
        return window;
    }
    let cost_model = CostModel::new(whole, capacity);
    let items = items::of(&window, &cost_model);
    let chunks = chunks::by_rate(&items);
    let mut taken = vec![false; items.len()];
    let mut used = Capacity::default();
    let mut cutoff = chunks.len();
    for (index, chunk) in chunks.iter().enumerate() {
        if !used.with(chunk.bytes, chunk.sigops).fits_in(capacity) {
            cutoff = index;
            break;
        }
        take(chunk, &mut taken, &mut used);
    }
    let prefix = (taken.clone(), used);
    fill(&chunks[cutoff..], &items, &mut taken, &mut used, capacity);
    let better = search::improve(&search::GreedySelection {
        items: &items,
        chunks: &chunks,
        cutoff,
        capacity,
        cost_model: &cost_model,
        filled: &taken,
        prefix,
    });
    let taken = better.unwrap_or(taken);
    let order = chunks.iter().flat_map(|chunk| &chunk.items);
    order
        .filter(|item| taken[**item])
        .map(|item| window[*item])
        .collect()
}
