//! The facts that a rescan cannot recover, in the form in which they are saved and restored.
//!
//! The records go to the wallet's *history*, an append-only file. A transaction is *unsaved* while
//! the history lacks its latest record.

use std::borrow::Cow;
use std::sync::Arc;

use quarry_core::primitives::{BlockHash, OutPoint, PubkeyHash, Transaction, Txid};
use serde::{Deserialize, Serialize};

use super::{TxStatus, TxStore, WalletTx};

/// The most unsaved transactions that are read from disk at a time. This bounds memory when a
/// wallet's whole history is saved.
const MAX_UNSAVED_READ: usize = 1_000;

/// What the wallet remembers about a transaction. A later record replaces an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TxRecord {
    pub(crate) tx: Arc<Transaction>,
    /// Unix time when the transaction was first seen.
    pub(crate) seen: u64,
    /// Whether the wallet has given up rebroadcasting the transaction.
    pub(crate) abandoned: bool,
    /// The confirmed double spends of its non-wallet inputs, and of the inputs of its ancestors.
    pub(crate) conflicts: Vec<BlockConflict>,
}

/// A confirmed transaction, `spender`, that spends the output `txid:vout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockConflict {
    txid: Txid,
    vout: u32,
    pub(crate) spender: Txid,
    pub(crate) block: BlockHash,
    pub(crate) height: u32,
}

impl BlockConflict {
    pub(crate) const fn new(point: OutPoint, spender: Txid, block: (BlockHash, u32)) -> Self {
        let (block, height) = block;
        Self { txid: point.txid, vout: point.vout, spender, block, height }
    }

    pub(super) const fn outpoint(&self) -> OutPoint {
        OutPoint { txid: self.txid, vout: self.vout }
    }
}

impl TxStore {
    /// Applies the next saved record, after a rescan and before the mempool is loaded. Its
    /// conflicts must be limited to blocks of the store's chain.
    pub(crate) fn restore(&mut self, record: TxRecord, owns: &dyn Fn(&PubkeyHash) -> bool) {
        let txid = record.tx.txid();
        match self.confirmed.update(&record.tx, &txid, |view| view.seen = record.seen) {
            // The transaction has confirmed since it was abandoned, so its record is outdated.
            Some(_) if record.abandoned => {
                self.unsaved.insert(txid);
            }
            Some(status) => self.mark_saved(&txid, &status),
            None if self.touches(&record.tx, owns) => {
                let mut entry = self.take_or_new(&record.tx, txid, record.seen, owns);
                entry.view.seen = record.seen;
                entry.abandoned = record.abandoned;
                entry.conflicts = record.conflicts;
                self.put(entry);
                self.unsaved.remove(&txid);
            }
            // The wallet file may be older than its history, and lack some keys.
            None => {}
        }
    }

    /// Derives the statuses, once all records are restored. Doing so earlier would apply outdated
    /// records, and an abandonment that a descendant has inherited is permanent.
    pub(crate) fn finish_restore(&mut self) {
        self.update(self.unconfirmed_txids());
    }

    /// Returns the next transactions whose records must be saved: confirmed ones in chain order,
    /// then the rest in the order first seen.
    pub(crate) fn unsaved(&mut self) -> Vec<WalletTx> {
        let on_disk = self.confirmed.unsaved(MAX_UNSAVED_READ);
        if !on_disk.is_empty() {
            return on_disk;
        }

        // Iterating takes time linear in the set's capacity, which a rescan leaves large.
        self.unsaved.shrink_to_fit();
        let mut txids: Vec<Txid> = self.unsaved.iter().copied().collect();
        // A confirmed transaction has no `seen_order`, and `None` sorts first.
        txids.sort_by_cached_key(|txid| {
            let position = match self.confirmed.status(txid) {
                Some(TxStatus::Block { height, index, .. }) => Some((height, index)),
                _ => None,
            };
            let seen_order = self.unconfirmed.find(txid).map(|entry| entry.order());
            (seen_order, position)
        });
        txids.iter().filter_map(|txid| self.transaction(txid)).map(Cow::into_owned).collect()
    }

    /// Returns whether any record must be saved.
    pub(crate) fn has_unsaved(&mut self) -> bool {
        !self.unsaved.is_empty() || !self.confirmed.unsaved(1).is_empty()
    }

    /// Returns the txid of the tip's reward, if its record must be saved.
    pub(crate) fn unsaved_reward(&self) -> Option<Txid> {
        if self.unsaved.is_empty() {
            return None;
        }
        self.confirmed.reward_at(self.tip_height()).filter(|txid| self.unsaved.contains(txid))
    }

    /// Notes that the record of an [unsaved reward](Self::unsaved_reward) has been saved. Call this
    /// before the next checkpoint.
    pub(crate) fn mark_reward_saved(&mut self, txid: &Txid) {
        self.unsaved.remove(txid);
    }

    /// Notes that the record of a transaction has been saved.
    pub(crate) fn mark_saved(&mut self, txid: &Txid, status: &TxStatus) {
        self.unsaved.remove(txid);
        self.confirmed.remove_unsaved(status);
    }

    /// Returns a transaction's record. The store has no copy of a confirmed transaction, so `read`
    /// must supply it, given the hash and height of its block and its index there.
    pub(crate) fn record<E>(
        &self,
        view: &WalletTx,
        read: impl FnOnce((BlockHash, u32), u32) -> Result<Option<Transaction>, E>,
    ) -> Result<Option<TxRecord>, E> {
        if let TxStatus::Block { hash, height, index, .. } = view.status {
            return Ok(read((hash, height), index)?.map(|tx| TxRecord {
                tx: Arc::new(tx),
                seen: view.seen,
                abandoned: false,
                conflicts: Vec::new(),
            }));
        }
        Ok(self.unconfirmed.find(&view.txid).map(|entry| TxRecord {
            tx: Arc::clone(&entry.tx),
            seen: entry.view.seen,
            abandoned: entry.abandoned,
            conflicts: entry.conflicts.clone(),
        }))
    }
}
