//! The wallet's outgoing transactions and their idempotency keys (payment IDs), which keep a
//! repeated request from paying twice. Both are recorded in the *journal*, an append-only file
//! beside the wallet file.
//!
//! One wallet can be restored under several names in a data directory. Each name has its own
//! journal, so idempotency keys and abandoned transactions are copied between them.

use std::path::{Path, PathBuf};

use quarry_core::primitives::{ChainId, Txid};

use super::check_length;
use crate::error::WalletError;
use crate::files::{check_mounts, paths_of_wallet};
use crate::payment_tag::PaymentTag;
use crate::persist::io::WriteLock;
use crate::persist::journal::Journal;
use crate::persist::outgoing::Outgoing;
use crate::persist::payment_ids::{PaymentId, PaymentIds};
use crate::wallet::Wallet;

/// Maximum length of a transaction comment in bytes.
const MAX_COMMENT_BYTES: usize = 1_000;

impl Wallet {
    /// Returns the recorded outgoing transactions of a chain, oldest first: all that are not deeply
    /// confirmed, and any others that compaction has not yet pruned.
    pub fn outgoing(&self, chain: &ChainId) -> impl Iterator<Item = &Outgoing> {
        self.journal.sent().of_chain(*chain)
    }

    /// Returns a recorded outgoing transaction.
    #[must_use]
    pub fn outgoing_payment(&self, chain: &ChainId, txid: &Txid) -> Option<&Outgoing> {
        self.journal.sent().get(chain, txid)
    }

    /// Returns the idempotency keys of all chains.
    pub(crate) const fn payment_ids(&self) -> &PaymentIds {
        self.journal.ids()
    }

    /// Returns the tag of a payment ID, or `None` if the wallet has no account for `coin_type`. The
    /// hash is keyed with the account's xpub, which even a locked wallet has, but third parties lack.
    pub(crate) fn payment_tag(
        &self,
        coin_type: u32,
        chain: ChainId,
        id: &str,
    ) -> Option<PaymentTag> {
        let xpub = self.file.account(coin_type)?.public()?.to_text();
        Some(PaymentTag::derive(&xpub, chain, id))
    }

    /// Counts the idempotency keys of a chain that the backup `saved` lacks.
    pub(crate) fn count_ids_since(&self, chain: ChainId, saved: Option<&Self>) -> usize {
        self.journal.ids_since(chain, saved.map(|saved| &saved.journal)).count()
    }

    /// Records the idempotency key of a payment that is already in the wallet.
    pub(crate) fn record_id(&mut self, key: PaymentId) -> Result<(), WalletError> {
        self.modify_journal(|journal, lock| journal.add_id(lock, key))
    }

    /// Records outgoing transactions in the journal, either before broadcast or after they were
    /// sent by other means. When the journal is compacted, `is_settled` is called on each recorded
    /// transaction, newest first, and those for which it returns `true` are dropped. `key` is the
    /// idempotency key of one of the transactions.
    ///
    /// # Errors
    /// [`WalletError::TextTooLong`], or an I/O error.
    pub fn record_outgoing(
        &mut self,
        chain: ChainId,
        sent: &[Outgoing],
        key: Option<PaymentId>,
        is_settled: impl FnMut(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        for sent in sent {
            check_length("comment", &sent.comment, MAX_COMMENT_BYTES)?;
            check_length("comment", &sent.to, MAX_COMMENT_BYTES)?;
        }
        check_mounts(&self.path)?;
        self.modify_journal(|journal, lock| journal.add(lock, chain, sent, key, is_settled))
    }

    /// Drops the transactions for which `is_settled` returns `true` from the journal, if there are
    /// enough to justify a rewrite. The caller must have appended them to the wallet's history
    /// file, which is fsynced first.
    pub(crate) fn prune_outgoing(
        &mut self,
        chain: ChainId,
        is_settled: impl Fn(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        let Some(settled) = self.journal.worth_pruning(chain, is_settled) else {
            return Ok(());
        };
        self.history_file().sync()?;
        self.modify_journal(|journal, lock| journal.prune(lock, chain, &settled))
    }

    /// Removes the record of an outgoing transaction that the mempool rejected.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub(crate) fn forget_outgoing(
        &mut self,
        chain: ChainId,
        txid: Txid,
    ) -> Result<(), WalletError> {
        self.modify_journal(|journal, lock| journal.reject(lock, chain, txid))
    }

    /// Abandons outgoing transactions, so that their inputs can be spent again.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub(crate) fn abandon(&mut self, chain: &ChainId, txids: &[Txid]) -> Result<(), WalletError> {
        self.modify_journal(|journal, lock| journal.abandon(lock, *chain, txids))
    }

    /// Copies the idempotency key `id` between the journals of this wallet and of its other names in
    /// `data_dir`, from a journal that has the key to one that lacks it.
    pub(crate) fn share_id(
        &mut self,
        data_dir: &Path,
        chain: ChainId,
        id: &str,
    ) -> Result<(), WalletError> {
        for path in self.other_paths(data_dir) {
            let mut other = Journal::open(&path, self.file.id)?;
            self.modify_journal(|journal, lock| journal.adopt_id(lock, &other, chain, id))?;
            let lock = WriteLock::acquire(&path)?;
            other.refresh()?;
            other.adopt_id(&lock, &self.journal, chain, id)?;
        }
        Ok(())
    }

    /// Abandons outgoing transactions in the journals of this wallet's other names in `data_dir`.
    pub(crate) fn share_abandoned(
        &self,
        data_dir: &Path,
        chain: ChainId,
        abandoned: &[Outgoing],
    ) -> Result<(), WalletError> {
        for path in self.other_paths(data_dir) {
            let lock = WriteLock::acquire(&path)?;
            Journal::open(&path, self.file.id)?.adopt_abandoned(&lock, chain, abandoned)?;
        }
        Ok(())
    }

    /// Returns the paths of this wallet under its other names in `data_dir`.
    fn other_paths(&self, data_dir: &Path) -> Vec<PathBuf> {
        let mut paths = paths_of_wallet(data_dir, self.file.id);
        paths.retain(|path| *path != self.path);
        paths
    }

    /// Returns whether another name of the wallet, or another process, has written to the journal since
    /// the last call.
    pub(crate) const fn take_has_foreign_entries(&mut self) -> bool {
        self.journal.take_has_replayed()
    }
}
