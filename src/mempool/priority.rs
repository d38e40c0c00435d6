//! Fee deltas set by `prioritisetransaction`.
//!
//! A delta changes the fee that this node assumes for admission, eviction and mining. It is never
//! paid or relayed. A delta can be set before its transaction arrives, and is removed when the
//! transaction confirms.

use std::collections::BTreeMap;

use quarry_core::primitives::{Amount, Txid};

use super::graph::TxGraph;

/// Maximum number of fee deltas, about a megabyte. Only the operator can add them, by RPC.
const MAX_PRIORITIES: usize = 10_000;

/// The limit on the number of fee deltas has been reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{MAX_PRIORITIES} transactions already have a fee delta; clear one by applying the opposite \
     delta"
)]
pub(crate) struct TooManyPriorities;

/// A transaction's fee delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Priority {
    /// The txid.
    pub txid: Txid,
    /// The delta in satoshis.
    pub delta: i64,
    /// The base fee, if the transaction is in the mempool.
    pub fee: Option<Amount>,
}

/// The nonzero fee deltas by txid (Bitcoin Core's `mapDeltas`).
#[derive(Debug, Default)]
pub(super) struct FeeDeltas {
    deltas: BTreeMap<Txid, i64>,
}

impl FeeDeltas {
    /// Adds to a transaction's delta, and returns its old and new value.
    pub(super) fn add(&mut self, txid: Txid, delta: i64) -> Result<(i64, i64), TooManyPriorities> {
        let before = self.get(&txid);
        // Stay above `i64::MIN`, which `mempool.dat` reserves as a marker in its fee delta field.
        let after = before.saturating_add(delta).max(-i64::MAX);
        if after == 0 {
            self.deltas.remove(&txid);
        } else if before == 0 && self.deltas.len() >= MAX_PRIORITIES {
            return Err(TooManyPriorities);
        } else {
            self.deltas.insert(txid, after);
        }
        Ok((before, after))
    }

    /// Returns a transaction's delta, or 0 if it has none.
    pub(super) fn get(&self, txid: &Txid) -> i64 {
        self.deltas.get(txid).copied().unwrap_or(0)
    }

    pub(super) fn remove(&mut self, txid: &Txid) {
        self.deltas.remove(txid);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.deltas.is_empty()
    }

    pub(super) fn list(&self, graph: &TxGraph) -> Vec<Priority> {
        self.deltas
            .iter()
            .map(|(&txid, &delta)| Priority {
                txid,
                delta,
                fee: graph.get(&txid).map(|entry| entry.fee),
            })
            .collect()
    }
}
