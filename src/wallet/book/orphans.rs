//! Payments of the wallet that came into the book before what they spend.
//!
//! A book may be made while the best chain lacks the coin of a payment. When that coin comes back, the payment must hold it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::primitives::{Transaction, Txid};

/// By the id of a missing parent, and their own.
#[derive(Debug, Clone, Default)]
pub(super) struct Orphans(BTreeMap<(Txid, Txid), Arc<Transaction>>);

impl Orphans {
    /// Keeps a payment until its `missing` parents have come.
    pub(super) fn insert(&mut self, tx: &Transaction, txid: Txid, missing: Vec<Txid>) {
        let mut shared = None;
        for parent in missing {
            let tx = shared.get_or_insert_with(|| Arc::new(tx.clone()));
            self.0.insert((parent, txid), Arc::clone(tx));
        }
    }

    /// Forgets a payment that was mined: parents that are still missing are those of somebody else's coins.
    pub(super) fn remove(&mut self, tx: &Transaction, txid: Txid) {
        for input in &tx.inputs {
            self.0.remove(&(input.previous_output.txid, txid));
        }
    }

    /// Takes out one of those that wait for a parent.
    pub(super) fn pop_child(&mut self, parent: Txid) -> Option<(Txid, Arc<Transaction>)> {
        let (&key, _) = self.0.range((parent, Txid::ZERO)..).next()?;
        let (_, child) = Some(key).filter(|(of, _)| *of == parent)?;
        Some((child, self.0.remove(&key)?))
    }
}
