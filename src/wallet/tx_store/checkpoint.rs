//! Checkpoints: a store moves its tables to a database, and writes the rest of its state
//! in the same batch. It can then resume from there without a rescan.
//!
//! The *history* is the wallet's append-only file of transaction records. A checkpoint notes how
//! much of it the store includes, so that only the later records are read again.

use std::collections::HashSet;

use quarry_chain::storage::{AnyTable, DerivedBatch, Order, StorageError, Table, TableDb};
use quarry_core::primitives::{BlockHash, Decode, PubkeyHash, Transaction, Txid};
use serde::{Deserialize, Serialize};

use super::confirmed::Counters;
use super::entry::SeenOrder;
use super::{Total, TxStore};

/// Identifies the part of the wallet's history that a checkpoint includes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HistoryMark {
    /// The length of that part in bytes.
    pub(crate) length: u64,
    /// A hash of the end of that part. It changes if the file is replaced.
    pub(crate) digest: [u8; 32],
}

/// The state of a store that is not in its tables.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Checkpoint {
    tip: (BlockHash, u32),
    counters: Counters,
    history: HistoryMark,
    /// The number and value of the wallet's coinbase transactions that the active chain lacks.
    missing_rewards: Total,
    /// The last sequence number given to an unconfirmed transaction.
    last_sequence: u64,
    /// The unconfirmed transactions whose latest records the history lacks.
    unsaved: HashSet<Txid>,
}

/// A table with one row.
type CheckpointTable = Table<b'C', 0, Checkpoint>;

impl TxStore {
    /// Returns the number of rows that a checkpoint would move out of memory.
    pub(crate) fn rows_in_memory(&mut self) -> usize {
        self.tables().map(|table| table.changes()).sum()
    }

    /// Writes a checkpoint to `db`, which must be empty or hold the store's previous checkpoint.
    pub(crate) fn checkpoint(
        &mut self,
        db: &TableDb,
        history: HistoryMark,
    ) -> Result<(), StorageError> {
        // Move the confirmed ones among the unsaved transactions to their table. The rest stay
        // here.
        self.unsaved.retain(|txid| !self.confirmed.add_unsaved(txid));
        let checkpoint = Checkpoint {
            tip: self.tip,
            counters: self.confirmed.counters,
            history,
            missing_rewards: self.unconfirmed.rewards.total,
            last_sequence: self.unconfirmed.last_sequence,
            unsaved: self.unsaved.clone(),
        };
        let mut checkpoint_table = CheckpointTable::default();
        checkpoint_table.insert([], checkpoint);

        let mut batch = DerivedBatch::default();
        checkpoint_table.write(&mut batch);
        for table in self.tables() {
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

        let (tip, height) = checkpoint.tip;
        let mut store = Self::new(tip, height, maturity);
        store.attach(db);
        store.confirmed.counters = checkpoint.counters;
        store.free = store.confirmed.addresses().map(|(_, row)| row.units).sum();
        store.unconfirmed.rewards.total = checkpoint.missing_rewards;

        let rows = store.unconfirmed.rows.clone();
        for (key, row) in rows.range(SeenOrder::ALL_KEYS, Order::Ascending) {
            let order = SeenOrder::from_key(key);
            let row = row.into_owned();
            let tx = Transaction::from_bytes(&row.tx).ok()?;
            let mut entry = store.take_or_new(&tx, tx.txid(), order.seen, owns);
            entry.sequence = order.sequence;
            entry.abandoned = row.abandoned;
            entry.conflicts = row.conflicts;
            store.put(entry);
        }

        // `put` has added those rows to the table again. Attaching drops these copies from memory.
        store.attach(db);
        store.unconfirmed.last_sequence = checkpoint.last_sequence;
        store.unsaved = checkpoint.unsaved;
        Some((store, checkpoint.history))
    }

    fn tables(&mut self) -> impl Iterator<Item = &mut dyn AnyTable> {
        self.confirmed.tables().into_iter().chain(self.unconfirmed.tables())
    }

    /// Makes each table read from `db`, and drops the rows that it has in memory.
    fn attach(&mut self, db: &TableDb) {
        for table in self.tables() {
            table.attach(db);
        }
    }

    /// Returns the addresses that have a confirmed transaction.
    pub(crate) fn used_addresses(&self) -> HashSet<PubkeyHash> {
        self.confirmed.addresses().map(|(hash, _)| hash).collect()
    }
}
