//! A shared copy of the txid index, for readers that cannot wait while the mempool thread spends
//! milliseconds on a batch.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use crate::events::MempoolEvent;
use crate::primitives::{Transaction, Txid};

/// The mempool's transactions as of the last published event. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub(super) struct ReadView(Arc<RwLock<HashMap<Txid, Arc<Transaction>>>>);

impl ReadView {
    pub(super) fn get(&self, txid: &Txid) -> Option<Arc<Transaction>> {
        // Ignoring poison is safe: each insertion or removal leaves the map consistent.
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.get(txid).cloned()
    }

    /// Applies mempool events in order.
    pub(super) fn apply(&self, events: &[MempoolEvent]) {
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        for event in events {
            match event {
                MempoolEvent::Added { tx, txid, .. } => {
                    all.insert(*txid, Arc::clone(tx));
                }
                MempoolEvent::Removed { txid, .. } => {
                    all.remove(txid);
                }
            }
        }
    }
}
