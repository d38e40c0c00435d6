//! Wallet metadata: address labels, transaction records and locked coins.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use itertools::Itertools;
use quarry_core::primitives::{ChainId, OutPoint, PubkeyHash, Txid};

use super::error::WalletError;
use super::files::{check_mounts, names_of};
use super::payment_tag::PaymentTag;
use super::persist::format::LockedCoinRecord;
use super::persist::history::History;
use super::persist::io::WriteLock;
use super::persist::journal::{Journal, NextSearch};
use super::persist::outgoing::Outgoing;
use super::persist::payment_ids::{PaymentId, PaymentIds};
use super::tx_store::TxRecord;
use super::wallet::Wallet;

/// Maximum length of a label in bytes, which keeps labels from filling the wallet file.
pub(crate) const MAX_LABEL_BYTES: usize = 1_000;
/// Maximum length of a transaction comment in bytes.
pub(crate) const MAX_COMMENT_BYTES: usize = 1_000;

impl Wallet {
    /// Returns the label of an address, which need not belong to the wallet.
    #[must_use]
    pub fn label(&self, hash: &PubkeyHash) -> Option<&str> {
        self.file.labels.get(hash).map(String::as_str)
    }

    /// Returns all labels with their addresses.
    pub(crate) fn labels(&self) -> impl Iterator<Item = (&PubkeyHash, &str)> {
        let labels = self.file.labels.iter();
        labels.map(|(hash, label)| (hash, label.as_str()))
    }

    /// Sets the label of each address in `hashes`.
    ///
    /// # Errors
    /// [`WalletError::TextTooLong`], or an I/O error.
    pub fn set_label(&mut self, hashes: &[PubkeyHash], label: &str) -> Result<(), WalletError> {
        check_label(label)?;
        self.modify(|file, _| {
            for hash in hashes {
                file.labels.insert(*hash, label.to_owned());
            }
            Ok(())
        })
    }

    /// Returns the recorded outgoing transactions of a chain, oldest first: all that are not deeply
    /// confirmed, and any others that compaction has not yet pruned.
    pub fn outgoing(&self, chain: &ChainId) -> impl Iterator<Item = &Outgoing> {
        let all = self.journal.sent().iter();
        all.filter(move |(of, _)| of == chain).map(|(_, sent)| sent)
    }

    /// Returns a recorded outgoing transaction.
    #[must_use]
    pub fn outgoing_payment(&self, chain: &ChainId, txid: &Txid) -> Option<&Outgoing> {
        self.journal.sent().get(chain, txid)
    }

    pub(crate) const fn payment_ids(&self) -> &PaymentIds {
        self.journal.ids()
    }

    /// Returns the tag of an ID, or `None` if the wallet has no account for `coin_type`. The key is
    /// the account's xpub, which a locked wallet has and a stranger lacks.
    pub(crate) fn payment_tag(
        &self,
        coin_type: u32,
        chain: ChainId,
        id: &str,
    ) -> Option<PaymentTag> {
        let xpub = self.file.account(coin_type)?.public()?.to_text();
        Some(PaymentTag::derive(&xpub, chain, id))
    }

    /// Schedules the next wide search of a chain that is at `height`. The first call asks for such searches on
    /// all chains, as a wallet needs that was restored from its phrase. No node knows that it has the whole
    /// chain, so they are repeated at growing intervals.
    ///
    /// # Errors
    /// An I/O error.
    pub fn schedule_wide_search(&mut self, chain: ChainId, height: u32) -> Result<(), WalletError> {
        let last = self.journal.searches().get(&chain);
        let interval = last.map_or(1, |it| it.interval);
        let next = NextSearch {
            chain,
            height: height.saturating_add(interval),
            interval: if height == 0 { 1 } else { interval.saturating_mul(4) },
        };
        self.modify_journal(|journal, lock| journal.append_search(lock, next))
    }

    pub(crate) fn needs_wide_search(&self, chain: &ChainId, height: u32) -> bool {
        let searches = self.journal.searches();
        !searches.is_empty() && height >= searches.get(chain).map_or(1, |it| it.height)
    }

    /// Copies the idempotency key `id` between this wallet and its other names in `data_dir`, whichever has it.
    pub(crate) fn share_id(
        &mut self,
        data_dir: &Path,
        chain: ChainId,
        id: &str,
    ) -> Result<(), WalletError> {
        for path in self.other_names(data_dir) {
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
        for path in self.other_names(data_dir) {
            let lock = WriteLock::acquire(&path)?;
            Journal::open(&path, self.file.id)?.adopt_abandoned(&lock, chain, abandoned)?;
        }
        Ok(())
    }

    fn other_names(&self, data_dir: &Path) -> Vec<PathBuf> {
        let mut paths = names_of(data_dir, self.file.id);
        paths.retain(|path| *path != self.path);
        paths
    }

    /// Returns whether another name of the wallet, or another process, has written to the journal since
    /// the last call.
    pub(crate) const fn take_has_foreign_entries(&mut self) -> bool {
        self.journal.take_has_replayed()
    }

    /// Records the idempotency key of a payment that the wallet has already.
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

    /// Drops the settled transactions from the journal, if there are enough to justify a rewrite.
    /// The history must have them.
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

    pub(super) fn modify_journal(
        &mut self,
        change: impl FnOnce(&mut Journal, &WriteLock) -> Result<(), WalletError>,
    ) -> Result<(), WalletError> {
        let lock = WriteLock::acquire(&self.path)?;
        self.refresh_journal()?;
        change(&mut self.journal, &lock)
    }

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
        let lines = self.history_file().lines_from(offset)?;
        let lines = lines.filter_ok(move |(_, line)| line.chain == chain);
        Ok(lines.filter_map_ok(|(start, line)| Some((start, line.record()?))))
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

    /// Counts the idempotency keys of a chain that the backup `saved` lacks.
    pub(crate) fn count_ids_since(&self, chain: ChainId, saved: Option<&Self>) -> usize {
        self.journal.ids_since(chain, saved.map(|it| &it.journal)).count()
    }

    /// Replaces the transactions and locked coins of a chain with those of the backup `saved`, or
    /// removes them if there is no backup of this wallet. Keys, addresses and labels are kept, and so
    /// are the idempotency keys unless the caller `forgets_ids`. No node may have the wallet loaded on that chain.
    pub fn roll_back(
        &mut self,
        chain: &ChainId,
        saved: Option<&Self>,
        forgets_ids: bool,
    ) -> Result<(), WalletError> {
        let saved = saved.filter(|saved| saved.file.id == self.file.id);
        let history = self.history_file();
        let lines = saved.map(|it| it.history_file().lines()).transpose()?;
        let lines = lines.into_iter().flatten();
        let lines = lines.filter_ok(|line| line.chain == *chain);
        let (path, id) = (self.path.clone(), self.file.id);
        self.modify_journal(|journal, lock| {
            let saved = saved.map(|it| &it.journal);
            let later = journal.ids_since(*chain, saved).filter(|_| !forgets_ids);
            // A pruned journal no longer has the transactions of the IDs that stay.
            let later: HashSet<_> = later.map(|key| key.txid).collect();
            let kept = History::new(&path, id).lines()?.filter_map_ok(|line| {
                if line.chain == *chain { line.abandon_among(&later) } else { Some(line) }
            });
            history.replace(lock, kept.chain(lines))?;
            journal.replace_chain(lock, *chain, saved, forgets_ids)
        })?;
        // The file may not be replaceable, as when a container mounts it by itself.
        let has_locks = |it: &Self| it.locked_coins(chain).next().is_some();
        if !has_locks(self) && !saved.is_some_and(has_locks) {
            return Ok(());
        }
        self.modify(|file, _| {
            let locked = saved.iter().flat_map(|saved| &saved.file.locked_coins);
            file.locked_coins.retain(|locked| locked.chain != *chain);
            file.locked_coins.extend(locked.filter(|locked| locked.chain == *chain));
            Ok(())
        })
    }

    /// Abandons every payment on a chain, until it confirms again. No node may have the wallet loaded
    /// on that chain.
    pub fn abandon_all(&mut self, chain: ChainId) -> Result<(), WalletError> {
        let mut latest = BTreeMap::new();
        for line in self.history(chain, 0)?.filter_ok(|(_, it)| !it.tx.is_coinbase()) {
            let (_, record) = line?;
            latest.insert(record.tx.txid(), record);
        }
        let records = latest.into_values().filter(|it| !it.abandoned);
        let records = records.map(|it| TxRecord { abandoned: true, ..it }).collect_vec();
        if !records.is_empty() {
            self.append_history(chain, &records)?;
        }
        let sent = self.outgoing(&chain).filter(|it| !it.abandoned);
        self.abandon(&chain, &sent.map(|it| it.txid).collect_vec())
    }

    /// Returns a chain's locked coins, which automatic coin selection skips.
    pub(crate) fn locked_coins(&self, chain: &ChainId) -> impl Iterator<Item = OutPoint> {
        let locked = self.file.locked_coins.iter();
        locked.filter(move |locked| locked.chain == *chain).map(LockedCoinRecord::outpoint)
    }

    /// Locks coins persistently, until [`Wallet::unlock_coins`].
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn lock_coins(
        &mut self,
        chain: ChainId,
        points: &[OutPoint],
    ) -> Result<(), WalletError> {
        self.modify(|file, _| {
            let locked = file.locked_coins.iter().filter(|locked| locked.chain == chain);
            let mut known: HashSet<OutPoint> = locked.map(LockedCoinRecord::outpoint).collect();
            for point in points {
                let (txid, vout) = (point.txid, point.vout);
                if known.insert(*point) {
                    file.locked_coins.push(LockedCoinRecord { chain, txid, vout });
                }
            }
            Ok(())
        })
    }

    /// Unlocks the given coins, or all coins of the chain if `points` is `None`. Writes nothing if
    /// none of them is locked.
    ///
    /// # Errors
    /// Fails if the wallet file cannot be written.
    pub(crate) fn unlock_coins(
        &mut self,
        chain: &ChainId,
        points: Option<&[OutPoint]>,
    ) -> Result<(), WalletError> {
        let wanted: Option<HashSet<&OutPoint>> = points.map(|points| points.iter().collect());
        let matches =
            |point: &OutPoint| wanted.as_ref().is_none_or(|wanted| wanted.contains(point));
        if !self.locked_coins(chain).any(|point| matches(&point)) {
            return Ok(());
        }
        self.modify(|file, _| {
            file.locked_coins
                .retain(|locked| locked.chain != *chain || !matches(&locked.outpoint()));
            Ok(())
        })
    }

    /// Abandons outgoing transactions, so that their inputs can be spent again.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub(crate) fn abandon(&mut self, chain: &ChainId, txids: &[Txid]) -> Result<(), WalletError> {
        self.modify_journal(|journal, lock| journal.abandon(lock, *chain, txids))
    }
}

/// Validates a label, so that a caller can fail early, before making other changes.
///
/// # Errors
/// [`WalletError::TextTooLong`].
pub fn check_label(label: &str) -> Result<(), WalletError> {
    check_length("label", label, MAX_LABEL_BYTES)
}

fn check_length(what: &'static str, text: &str, max: usize) -> Result<(), WalletError> {
    match text.len() {
        found if found > max => Err(WalletError::TextTooLong { what, found, max }),
        _ => Ok(()),
    }
}
