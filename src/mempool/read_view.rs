//! A shared copy of the txid index, for readers that cannot wait while the mempool thread spends
//! milliseconds on a batch.

use std::collections::HashSet;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use quarry_chain::events::MempoolEvent;
use quarry_core::primitives::{Transaction, Txid};

use super::difference::digest_term;
use super::graph::TxidMap;

/// The mempool's transactions as of the last published event. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub(super) struct ReadView(Arc<RwLock<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    transactions: TxidMap<Arc<Transaction>>,
    /// The wrapping sum of `digest_term` over all txids, by which peers compare mempools.
    digest: u64,
    /// Local transactions that have not been sent to any peer.
    unbroadcast: HashSet<Txid>,
}

impl ReadView {
    // Ignoring poison is safe: each insertion or removal leaves the contents usable.
    fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Contents> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, txid: &Txid) -> Option<Arc<Transaction>> {
        self.read().transactions.get(txid).cloned()
    }

    pub(super) fn digest(&self) -> u64 {
        self.read().digest
    }

    /// Calls `read`, under the read lock, with the local transactions not yet sent to any peer.
    pub(super) fn with_unbroadcast<T>(&self, read: impl FnOnce(&HashSet<Txid>) -> T) -> T {
        read(&self.read().unbroadcast)
    }

    /// Records that transactions were sent to a peer.
    pub(super) fn mark_broadcast(&self, txids: impl IntoIterator<Item = Txid>) {
        // The iterator may hash transactions. A node that only relays skips that work here.
        if self.read().unbroadcast.is_empty() {
            return;
        }
        let txids: Vec<Txid> = txids.into_iter().collect();
        let mut contents = self.write();
        for txid in &txids {
            contents.unbroadcast.remove(txid);
        }
    }

    /// Applies mempool events in order.
    pub(super) fn apply(&self, events: &[MempoolEvent]) {
        let mut contents = self.write();
        for event in events {
            match event {
                MempoolEvent::Added { tx, txid, local, relay, .. } => {
                    if contents.transactions.insert(*txid, Arc::clone(tx)).is_none() {
                        contents.digest = contents.digest.wrapping_add(digest_term(txid));
                    }
                    if *local && *relay {
                        contents.unbroadcast.insert(*txid);
                    }
                }
                MempoolEvent::Removed { txid, .. } => {
                    if contents.transactions.remove(txid).is_some() {
                        contents.digest = contents.digest.wrapping_sub(digest_term(txid));
                    }
                    contents.unbroadcast.remove(txid);
                }
            }
        }
    }
}
