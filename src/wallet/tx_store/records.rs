//! The facts that a rescan cannot recover, in the form in which they are saved and restored.

use std::collections::HashSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{TxStatus, TxStore};
use crate::primitives::{BlockHash, OutPoint, PubkeyHash, Transaction, Txid};

/// What the wallet remembers about a transaction. A later record replaces an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TxRecord {
    pub(crate) tx: Arc<Transaction>,
    /// Unix time when the transaction was first seen.
    pub(crate) seen: u64,
    pub(crate) abandoned: bool,
    pub(crate) conflicts: Vec<BlockConflict>,
}

/// A confirmed transaction, `spender`, that spends the output `txid:vout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockConflict {
    txid: Txid,
    vout: u32,
    pub(super) spender: Txid,
    pub(crate) block: BlockHash,
    pub(crate) height: u32,
}

impl BlockConflict {
    pub(crate) const fn new(point: OutPoint, spender: Txid, block: (BlockHash, u32)) -> Self {
        Self {
            txid: point.txid,
            vout: point.vout,
            spender,
            block: block.0,
            height: block.1,
        }
    }

    pub(super) const fn outpoint(&self) -> OutPoint {
        OutPoint {
            txid: self.txid,
            vout: self.vout,
        }
    }
}

impl TxStore {
    /// Applies saved records, oldest first, after a rescan and before the mempool is loaded. Their
    /// conflicts must be limited to blocks of the store's chain.
    pub(crate) fn restore(
        &mut self,
        records: impl Iterator<Item = TxRecord>,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        for record in records {
            // The wallet file may be older than its history, and lack some keys.
            if !self.touches(&record.tx, owns) {
                continue;
            }
            let txid = record.tx.txid();
            if let Some(mut known) = self.confirmed.get(&txid) {
                known.seen = record.seen;
                self.confirmed.update_metadata(known);
            } else {
                let mut entry = self.take_or_new(&record.tx, txid, record.seen, owns);
                entry.view.seen = record.seen;
                (entry.abandoned, entry.conflicts) = (record.abandoned, record.conflicts);
                self.put(entry);
            }
            if record.abandoned && self.confirmed.contains(&txid) {
                self.unsaved.insert(txid);
            } else {
                self.unsaved.remove(&txid);
            }
        }
        // Derive nothing from outdated records, because abandonment is inherited for good.
        self.update(self.unconfirmed_txids());
    }

    /// Returns the transactions whose records must be saved: confirmed ones in chain order, then
    /// the rest in the order first seen.
    pub(crate) fn unsaved(&self) -> Vec<Txid> {
        let mut txids = Vec::from_iter(self.unsaved.iter().copied());
        txids.sort_by_cached_key(|txid| {
            let position = match self.confirmed.status(txid) {
                Some(TxStatus::Block { height, index, .. }) => Some((height, index)),
                _ => None,
            };
            (self.unconfirmed.get(txid).map(|it| it.order()), position)
        });
        txids
    }

    /// Notes that all records have been saved.
    pub(crate) fn mark_saved(&mut self) {
        // A new set, because iterating takes time linear in the capacity left by a rescan.
        self.unsaved = HashSet::new();
    }

    /// Returns a transaction's record. The store has no copy of a confirmed transaction, so `read`
    /// must supply it, given the hash of its block and its index there.
    pub(crate) fn record<E>(
        &self,
        txid: &Txid,
        read: impl FnOnce(BlockHash, u32) -> Result<Option<Transaction>, E>,
    ) -> Result<Option<TxRecord>, E> {
        if let Some(known) = self.confirmed.get(txid)
            && let TxStatus::Block { hash, index, .. } = known.place
        {
            return Ok(read(hash, index)?.map(|tx| TxRecord {
                tx: Arc::new(tx),
                seen: known.seen,
                abandoned: false,
                conflicts: Vec::new(),
            }));
        }
        Ok(self.unconfirmed.get(txid).map(|entry| TxRecord {
            tx: Arc::clone(&entry.tx),
            seen: entry.view.seen,
            abandoned: entry.abandoned,
            conflicts: entry.conflicts.clone(),
        }))
    }
}
