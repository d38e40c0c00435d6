//! Checkpoints: a store moves its confirmed tables to a database, and writes the rest of its state
//! in the same batch. It can then resume from there without a rescan.

use std::collections::HashSet;

use quarry_core::primitives::{BlockHash, Decode, Encode, PubkeyHash, Transaction};
use serde::{Deserialize, Serialize};

use super::confirmed::Counters;
use super::{BlockConflict, TxRecord, TxStore};
use crate::storage::{AnyTable, DerivedBatch, StorageError, Table, TableDb};

/// Identifies the part of the wallet's history that a checkpoint includes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HistoryMark {
    /// The length of that part in bytes.
    pub(crate) length: u64,
    /// A hash of its end, which changes if the file is replaced.
    pub(crate) digest: [u8; 32],
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Checkpoint {
    tip: (BlockHash, u32),
    counters: Counters,
    history: HistoryMark,
    /// In the order first seen.
    unconfirmed: Vec<UnconfirmedRow>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct UnconfirmedRow {
    tx: Vec<u8>,
    seen: u64,
    abandoned: bool,
    conflicts: Vec<BlockConflict>,
    is_saved: bool,
}

/// A table with one row.
type CheckpointTable = Table<b'C', 0, Checkpoint>;

impl TxStore {
    /// Returns the number of rows that a checkpoint would move out of memory.
    pub(crate) fn rows_in_memory(&mut self) -> usize {
        self.confirmed.tables().iter().map(|it| it.changes()).sum()
    }

    /// Writes a checkpoint to `db`, which must be empty or hold the store's previous checkpoint.
    pub(crate) fn checkpoint(
        &mut self,
        db: &TableDb,
        history: HistoryMark,
    ) -> Result<(), StorageError> {
        self.unsaved
            .retain(|txid| !self.confirmed.add_unsaved(txid));
        let unconfirmed = self.unconfirmed.iter().map(|entry| UnconfirmedRow {
            tx: entry.tx.to_bytes(),
            seen: entry.view.seen,
            abandoned: entry.abandoned,
            conflicts: entry.conflicts.clone(),
            is_saved: !self.unsaved.contains(&entry.view.txid),
        });
        let checkpoint = Checkpoint {
            tip: self.tip,
            counters: self.confirmed.counters,
            history,
            unconfirmed: unconfirmed.collect(),
        };
        let (mut table, mut batch) = (CheckpointTable::default(), DerivedBatch::default());
        table.insert([], checkpoint);
        table.write(&mut batch);
        for table in self.confirmed.tables() {
            table.write(&mut batch);
        }
        db.commit(batch)?;
        self.attach(db);
        Ok(())
    }

    /// Loads the checkpoint of `db`, if it has one. The caller adds the later blocks and records,
    /// and then calls [`finish_restore`](Self::finish_restore).
    pub(crate) fn resume(
        db: &TableDb,
        maturity: u32,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) -> Option<(Self, HistoryMark)> {
        let mut table = CheckpointTable::default();
        table.attach(db);
        let checkpoint = table.get(&[])?.into_owned();
        let mut store = Self::new(checkpoint.tip.0, checkpoint.tip.1, maturity);
        store.attach(db);
        store.confirmed.counters = checkpoint.counters;
        store.free = store.confirmed.addresses().map(|(_, row)| row.units).sum();
        for row in checkpoint.unconfirmed {
            let tx = Transaction::from_bytes(&row.tx).ok()?;
            let txid = tx.txid();
            let record = TxRecord {
                tx: tx.into(),
                seen: row.seen,
                abandoned: row.abandoned,
                conflicts: row.conflicts,
            };
            store.restore_unconfirmed(txid, record, owns);
            if !row.is_saved {
                store.unsaved.insert(txid);
            }
        }
        Some((store, checkpoint.history))
    }

    fn attach(&mut self, db: &TableDb) {
        for table in self.confirmed.tables() {
            table.attach(db);
        }
    }

    /// Returns the addresses that have a confirmed transaction.
    pub(crate) fn used_addresses(&self) -> HashSet<PubkeyHash> {
        self.confirmed.addresses().map(|(hash, _)| hash).collect()
    }
}
