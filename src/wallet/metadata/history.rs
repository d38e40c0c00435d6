//! The wallet's transaction history, and resetting it when a chain is rolled back or replaced.
//!
//! The *history* is the wallet's append-only file of all its transactions, in which a later record
//! of a transaction replaces an earlier one. The *journal* is a second file, with the outgoing
//! transactions and their idempotency keys. A reset must change both.

use std::collections::{BTreeMap, HashSet};

use itertools::Itertools;
use quarry_core::primitives::{ChainId, Txid};

use crate::error::WalletError;
use crate::persist::history::History;
use crate::persist::io::WriteLock;
use crate::tx_store::TxRecord;
use crate::wallet::Wallet;

impl Wallet {
    /// Returns a handle for the history file, without opening it.
    pub(crate) fn history_file(&self) -> History {
        History::new(&self.path, self.file.id)
    }

    /// Streams the records of a chain's transactions from byte `offset` of the history on, each
    /// with the offset at which it starts.
    pub(crate) fn history(
        &self,
        chain: ChainId,
        offset: u64,
    ) -> Result<impl Iterator<Item = Result<(u64, TxRecord), WalletError>>, WalletError> {
        let records = self
            .history_file()
            .lines_from(offset)?
            .filter_ok(move |(_, line)| line.chain == chain)
            .filter_map_ok(|(start, line)| Some((start, line.record()?)));
        Ok(records)
    }

    /// Appends records to the history.
    pub(crate) fn append_history(
        &self,
        chain: ChainId,
        records: &[TxRecord],
    ) -> Result<(), WalletError> {
        let lock = WriteLock::acquire(&self.path)?;
        self.history_file().append(&lock, chain, records)
    }

    /// Replaces the transactions and locked coins of a chain with those of the backup `saved`, or
    /// removes them if there is no backup of this wallet. No node may have the wallet loaded on that
    /// chain.
    ///
    /// Keys, addresses and labels are kept. The idempotency keys that the backup lacks are kept too,
    /// with their transactions abandoned, unless `forgets_ids` is set.
    pub fn roll_back(
        &mut self,
        chain: &ChainId,
        saved: Option<&Self>,
        forgets_ids: bool,
    ) -> Result<(), WalletError> {
        let saved = saved.filter(|saved| saved.file.id == self.file.id);
        self.roll_back_transactions(*chain, saved, forgets_ids)?;
        self.roll_back_locked_coins(*chain, saved)
    }

    /// Rolls back the history and the journal; see [`roll_back`](Self::roll_back).
    fn roll_back_transactions(
        &mut self,
        chain: ChainId,
        saved: Option<&Self>,
        forgets_ids: bool,
    ) -> Result<(), WalletError> {
        let saved_journal = saved.map(|saved| &saved.journal);
        let saved_history = saved.map(|saved| saved.history_file().lines()).transpose()?;
        let saved_lines = saved_history.into_iter().flatten().filter_ok(|line| line.chain == chain);

        let lock = WriteLock::acquire(&self.path)?;
        self.refresh_journal()?;

        // The history must retain the transactions of the idempotency keys that stay, because a
        // pruned journal no longer has them.
        let retained_txids: HashSet<Txid> = if forgets_ids {
            HashSet::new()
        } else {
            self.journal.ids_since(chain, saved_journal).map(|key| key.txid).collect()
        };
        let retained_lines = self.history_file().lines()?.filter_map_ok(|line| {
            if line.chain == chain { line.abandon_among(&retained_txids) } else { Some(line) }
        });
        self.history_file().replace(&lock, retained_lines.chain(saved_lines))?;
        self.journal.replace_chain(&lock, chain, saved_journal, forgets_ids)
    }

    /// Marks all transactions of a chain except coinbases as abandoned, so that the wallet does not
    /// rebroadcast them. One that confirms again counts as usual. No node may have the wallet
    /// loaded on that chain.
    pub fn abandon_all(&mut self, chain: ChainId) -> Result<(), WalletError> {
        let mut latest_records = BTreeMap::new();
        for entry in self.history(chain, 0)? {
            let (_, record) = entry?;
            if !record.tx.is_coinbase() {
                latest_records.insert(record.tx.txid(), record);
            }
        }
        let newly_abandoned: Vec<TxRecord> = latest_records
            .into_values()
            .filter(|record| !record.abandoned)
            .map(|record| TxRecord { abandoned: true, ..record })
            .collect();
        if !newly_abandoned.is_empty() {
            self.append_history(chain, &newly_abandoned)?;
        }

        let txids: Vec<Txid> =
            self.outgoing(&chain).filter(|sent| !sent.abandoned).map(|sent| sent.txid).collect();
        self.abandon(&chain, &txids)
    }
}
