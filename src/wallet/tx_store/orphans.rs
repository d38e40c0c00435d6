//! Outgoing transactions whose parents are not in the transaction store.
//!
//! The store may be built while the active chain lacks a transaction's parent. If a reorg brings
//! the parent back, the transaction must reserve the outputs that it spends.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::primitives::{Transaction, Txid};

/// Orphan transactions, keyed by (missing parent's txid, own txid).
#[derive(Debug, Clone, Default)]
pub(super) struct Orphans(BTreeMap<(Txid, Txid), Arc<Transaction>>);

impl Orphans {
    /// Keeps a transaction until its `missing` parents arrive.
    pub(super) fn insert(&mut self, tx: &Transaction, txid: Txid, missing: Vec<Txid>) {
        let mut shared = None;
        for parent in missing {
            let tx = shared.get_or_insert_with(|| Arc::new(tx.clone()));
            self.0.insert((parent, txid), Arc::clone(tx));
        }
    }

    /// Removes a transaction that has confirmed. Any parents still missing do not pay the wallet.
    pub(super) fn remove(&mut self, tx: &Transaction, txid: Txid) {
        for input in &tx.inputs {
            self.0.remove(&(input.previous_output.txid, txid));
        }
    }

    /// Removes and returns one orphan that is waiting for `parent`.
    pub(super) fn pop_child(&mut self, parent: Txid) -> Option<(Txid, Arc<Transaction>)> {
        let (&key, _) = self.0.range((parent, Txid::ZERO)..).next()?;
        let (_, child) = Some(key).filter(|(of, _)| *of == parent)?;
        Some((child, self.0.remove(&key)?))
    }
}
