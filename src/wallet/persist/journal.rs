//! The wallet journal: an append-only file, `<wallet>.sent`, of changes too frequent to justify
//! rewriting the wallet file.
//!
//! Each line records one change: a transaction was sent, abandoned or rejected, or an address was
//! revealed. Replaying the lines in order rebuilds the state. A payment therefore has a constant
//! cost, and the wallet file does not grow with the transactions sent.
//!
//! The journal also records *payment IDs* (the clients' idempotency keys), *draws* (on which
//! network an address was given out), and when a restored wallet next searches for addresses far
//! beyond its lookahead. A transaction is *settled* when the wallet no longer needs its journal
//! record, for example because it is deeply confirmed. The caller decides that.
//!
//! The journal holds no private keys. Losing it loses the outgoing transactions recorded nowhere
//! else, their metadata, and the payment IDs. A repeated payment ID can then be recognized only by
//! the tag in its transaction (see `payment_tag`). The newest addresses are revealed again unless
//! they have received funds.
//!
//! # Invariants
//! - Each [line](super::lines) holds one [`Entry`]. Corrupt lines and another wallet's lines are
//!   skipped.
//! - Lines are appended under the wallet's write lock and fsynced. The next writer terminates a
//!   line torn by a crash in a way that invalidates it.
//! - Once the journal has doubled in size, the next outgoing transaction compacts it: the file is
//!   rewritten atomically without the settled transactions. A node also compacts a large journal
//!   once a good part of it has settled.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use quarry_core::os::files::sync_data;
use quarry_core::primitives::{ChainId, Encode, PubkeyHash, Txid};
use quarry_core::util::log;

use super::draws::{Draw, Draws};
use super::io::{self, WriteLock};
use super::journal_state::{Entry, JournalState, NextSearch, RevealedAddress};
use super::lines::{parse_line, write_line};
use super::outgoing::{Outgoing, OutgoingRecord, OutgoingSet};
use super::payment_ids::{PaymentId, PaymentIds};
use crate::error::WalletError;

/// Suffix appended to the wallet file's path.
const SUFFIX: &str = ".sent";
/// Length of [`Journal::tail`]. It is longer than the lines of one payment, so it includes their
/// checksums.
const TAIL_BYTES: u64 = 4096;
/// Minimum journal size for compaction, in bytes.
const MIN_COMPACT_BYTES: u64 = 1 << 20;
/// Pruning is worth a rewrite once it frees the journal's size divided by this.
const PRUNE_DIVISOR: u64 = 4;

/// An open journal file and the state obtained by replaying it.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    /// The wallet ID, which every line's checksum covers.
    wallet: PubkeyHash,
    /// Kept open so that another file cannot reuse its inode number.
    file: Option<File>,
    /// File offset after the last complete line that `state` includes.
    offset: u64,
    /// The last bytes before `offset`, to detect that `cp` has overwritten the file in place.
    tail: Vec<u8>,
    /// The file size that triggers the next compaction.
    compact_from: u64,
    /// Whether the next outgoing transaction must drop the settled transactions. This is set when
    /// revealing an address compacted the journal, because that code cannot tell which transactions
    /// are settled.
    prune_pending: bool,
    /// Number of lines skipped as invalid.
    corrupt_lines: u64,
    /// Whether lines were replayed from the file since the last call of `take_has_replayed`.
    has_replayed: bool,
    state: JournalState,
}

impl Journal {
    /// Reads the journal of the wallet at `wallet_path`. It need not exist.
    pub(crate) fn open(wallet_path: &Path, wallet: PubkeyHash) -> Result<Self, WalletError> {
        let mut journal = Self {
            path: io::with_suffix(wallet_path, SUFFIX),
            wallet,
            file: None,
            offset: 0,
            tail: Vec::new(),
            compact_from: MIN_COMPACT_BYTES,
            prune_pending: false,
            corrupt_lines: 0,
            has_replayed: false,
            state: JournalState::default(),
        };
        journal.refresh()?;
        Ok(journal)
    }

    /// Returns the outgoing transactions.
    pub(crate) const fn sent(&self) -> &OutgoingSet {
        &self.state.sent
    }

    /// Returns the payment IDs of all chains.
    pub(crate) const fn ids(&self) -> &PaymentIds {
        &self.state.ids
    }

    /// Returns the number of lines skipped as invalid.
    pub(crate) const fn corrupt_lines(&self) -> u64 {
        self.corrupt_lines
    }

    /// Returns the revealed addresses that the wallet file may lack, oldest first.
    pub(crate) fn revealed(&self) -> &[RevealedAddress] {
        &self.state.revealed
    }

    /// Keeps in memory only the revealed addresses that are still missing from the wallet file.
    pub(crate) fn retain_revealed(&mut self, is_missing: impl Fn(&RevealedAddress) -> bool) {
        self.state.revealed.retain(is_missing);
    }

    /// Returns the record of which network has given out which addresses.
    pub(crate) const fn draws(&self) -> &Draws {
        &self.state.draws
    }

    /// Returns when each chain's next wide search for addresses is due.
    pub(crate) const fn searches(&self) -> &BTreeMap<ChainId, NextSearch> {
        &self.state.searches
    }

    /// Records when a chain's next wide search for addresses is due.
    pub(crate) fn append_search(
        &mut self,
        lock: &WriteLock,
        next: NextSearch,
    ) -> Result<(), WalletError> {
        self.append(lock, vec![Entry::Search(next)])
    }

    /// Records that a network has drawn an address that the wallet has already revealed.
    pub(crate) fn append_drawn(&mut self, lock: &WriteLock, draw: Draw) -> Result<(), WalletError> {
        self.compact_if_due(lock)?;
        self.append(lock, vec![Entry::Drawn(draw)])
    }

    /// Records a newly revealed address, and which network has drawn it.
    pub(crate) fn append_revealed(
        &mut self,
        lock: &WriteLock,
        revealed: RevealedAddress,
        draw: Draw,
    ) -> Result<(), WalletError> {
        self.compact_if_due(lock)?;
        self.append(lock, vec![Entry::Revealed(revealed), Entry::Drawn(draw)])
    }

    /// Rewrites the journal if compaction is due. This keeps the settled transactions, and leaves
    /// it to the next outgoing transaction to drop them.
    fn compact_if_due(&mut self, lock: &WriteLock) -> Result<(), WalletError> {
        if self.offset >= self.compact_from {
            self.rewrite(lock)?;
            self.prune_pending = true;
        }
        Ok(())
    }

    /// Replays the lines appended by any process since the last call. If the file was replaced or
    /// removed, rebuilds the state from scratch.
    ///
    /// # Errors
    /// Fails if the file is accessible to other users, and on I/O errors.
    pub(crate) fn refresh(&mut self) -> Result<(), WalletError> {
        let on_disk = fs::symlink_metadata(&self.path).ok();
        let opened = self.file.as_ref().and_then(|file| file.metadata().ok());
        let is_same_file = match (&opened, &on_disk) {
            (None, None) => return Ok(()),
            (Some(opened), Some(on_disk)) => {
                io::same_file(opened, on_disk) && self.read_tail().as_ref() == Some(&self.tail)
            }
            (Some(_), None) | (None, Some(_)) => false,
        };
        match on_disk {
            Some(on_disk) if is_same_file && on_disk.len() == self.offset => return Ok(()),
            // Another writer has appended to the file.
            Some(_) if is_same_file => {}
            // The file is new, or was replaced or overwritten.
            Some(_) => {
                let (file, metadata) = io::open_checked(&self.path, OpenOptions::new().read(true))?;
                self.reset();
                self.file = Some(file);
                self.compact_from = metadata.len().max(MIN_COMPACT_BYTES);
            }
            None => self.reset(),
        }
        self.replay()
    }

    /// Reads the last bytes before `offset`. Returns `None` if the file lacks them.
    fn read_tail(&self) -> Option<Vec<u8>> {
        let start = self.offset.saturating_sub(TAIL_BYTES);
        let mut tail = vec![0; usize::try_from(self.offset - start).ok()?];
        self.file.as_ref()?.read_exact_at(&mut tail, start).ok()?;
        Some(tail)
    }

    /// Records that the state now covers the file up to `offset`.
    fn advance_to(&mut self, offset: u64) {
        self.offset = offset;
        // If the tail cannot be read, the next `refresh` sees a mismatch and replays the whole
        // file.
        self.tail = self.read_tail().unwrap_or_default();
    }

    /// Closes the file, and forgets everything that was replayed from it.
    fn reset(&mut self) {
        self.file = None;
        self.offset = 0;
        self.state = JournalState::default();
        self.corrupt_lines = 0;
    }

    /// Applies the complete lines after `offset` to the state, and counts the invalid ones.
    fn replay(&mut self) -> Result<(), WalletError> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        let failed = |source| io::io_error("read", &self.path, source);
        let mut reader = BufReader::new(file);
        reader.seek(SeekFrom::Start(self.offset)).map_err(failed)?;
        let mut line = Vec::new();
        let old_corrupt_lines = self.corrupt_lines;
        loop {
            line.clear();
            let count = reader.read_until(b'\n', &mut line).map_err(failed)?;
            if line.pop() != Some(b'\n') {
                // End of file, or an incomplete line.
                break;
            }
            self.offset += count as u64;
            self.has_replayed = true;
            match parse_line(&self.wallet, &line) {
                Some(entry) => self.state.apply(entry),
                None => self.corrupt_lines += 1,
            }
        }
        self.advance_to(self.offset);

        let skipped = self.corrupt_lines - old_corrupt_lines;
        if skipped > 0 {
            // Warn once, not per line: a journal left by another wallet may have thousands.
            log::warn!(
                file = %self.path.display(),
                lines = skipped,
                "skipped wallet journal lines that are corrupt or belong to another wallet; \
                 unconfirmed transactions or recent addresses may be missing"
            );
        }
        Ok(())
    }

    /// Appends outgoing transactions, and the idempotency key of one of them. If compaction is due,
    /// first drops the recorded transactions for which `is_settled` returns `true`.
    pub(crate) fn add(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        sent: &[Outgoing],
        mut key: Option<PaymentId>,
        mut is_settled: impl FnMut(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        if self.prune_pending || self.offset >= self.compact_from {
            let newest_first = self.state.sent.of_chain(chain).rev();
            let settled: Vec<Txid> =
                newest_first.filter(|sent| is_settled(sent)).map(|sent| sent.txid).collect();
            self.prune(lock, chain, &settled)?;
        }

        let mut entries = Vec::with_capacity(sent.len());
        for sent in sent {
            let record = OutgoingRecord::of(chain, sent);
            entries.push(match key.take_if(|key| key.txid == sent.txid) {
                Some(key) => Entry::Keyed { key, sent: Some(record) },
                None => Entry::Sent(record),
            });
        }
        self.append(lock, entries)
    }

    /// Returns the settled transactions if dropping them is worth a rewrite: if the journal is
    /// large, and they take up a quarter of it.
    pub(crate) fn worth_pruning(
        &self,
        chain: ChainId,
        is_settled: impl Fn(&Outgoing) -> bool,
    ) -> Option<Vec<Txid>> {
        if self.offset < MIN_COMPACT_BYTES {
            return None;
        }
        let mut settled = Vec::new();
        let mut hex_bytes = 0;
        for sent in self.state.sent.of_chain(chain).rev() {
            if is_settled(sent) {
                settled.push(sent.txid);
                hex_bytes += 2 * sent.tx.encoded_len() as u64;
            }
        }
        (hex_bytes >= self.offset / PRUNE_DIVISOR).then_some(settled)
    }

    /// Rewrites the journal without the transactions `settled`.
    pub(crate) fn prune(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        settled: &[Txid],
    ) -> Result<(), WalletError> {
        for txid in settled {
            self.state.sent.remove(&chain, txid);
        }
        self.rewrite(lock)?;
        self.prune_pending = false;
        Ok(())
    }

    /// Marks outgoing transactions as abandoned.
    pub(crate) fn abandon(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        txids: &[Txid],
    ) -> Result<(), WalletError> {
        let entries = txids
            .iter()
            .filter(|txid| self.state.sent.get(&chain, txid).is_some())
            .map(|&txid| Entry::Abandoned { chain, txid })
            .collect();
        self.append(lock, entries)
    }

    /// Marks transactions as abandoned because the same wallet has abandoned them under another
    /// name. Transactions that this journal lacks are added.
    pub(crate) fn adopt_abandoned(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        abandoned: &[Outgoing],
    ) -> Result<(), WalletError> {
        let mut entries = Vec::new();
        for sent in abandoned {
            let txid = sent.txid;
            entries.push(match self.sent().get(&chain, &txid) {
                Some(_) => Entry::Abandoned { chain, txid },
                None => Entry::Sent(OutgoingRecord::abandoned(chain, sent)),
            });
        }
        self.append(lock, entries)
    }

    /// Returns whether the journal has replayed lines since the last call. The lines that this
    /// handle appends are not replayed.
    pub(crate) const fn take_has_replayed(&mut self) -> bool {
        std::mem::replace(&mut self.has_replayed, false)
    }

    /// Appends a payment ID whose transaction already exists, and was recognized by its tag.
    pub(crate) fn add_id(&mut self, lock: &WriteLock, key: PaymentId) -> Result<(), WalletError> {
        self.append(lock, vec![Entry::Keyed { key, sent: None }])
    }

    /// Removes an outgoing transaction that the mempool rejected.
    pub(crate) fn reject(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        txid: Txid,
    ) -> Result<(), WalletError> {
        self.append(lock, vec![Entry::Rejected { chain, txid }])
    }

    /// Returns the idempotency keys of a chain that the backup `saved` lacks.
    pub(crate) fn ids_since(
        &self,
        chain: ChainId,
        saved: Option<&Self>,
    ) -> impl Iterator<Item = &PaymentId> {
        self.state.ids_since(chain, saved.map(|saved| &saved.state))
    }

    /// Replaces the outgoing transactions and idempotency keys of a chain with those of the backup
    /// `saved`; see [`JournalState::rolled_back`].
    pub(crate) fn replace_chain(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        saved: Option<&Self>,
        forgets_ids: bool,
    ) -> Result<(), WalletError> {
        let new_state = self.state.rolled_back(chain, saved.map(|saved| &saved.state), forgets_ids);
        let old_state = std::mem::replace(&mut self.state, new_state);
        let result = self.rewrite(lock);
        if result.is_err() {
            self.state = old_state;
        }
        result
    }

    /// Writes and fsyncs `entries`, then applies them to the state. The caller must have refreshed
    /// the journal under `lock`: any bytes after `offset` are taken for a torn line.
    fn append(&mut self, lock: &WriteLock, entries: Vec<Entry>) -> Result<(), WalletError> {
        if entries.is_empty() {
            return Ok(());
        }
        if self.file.is_none() {
            self.rewrite(lock)?;
        }
        let (mut file, metadata) = io::open_checked(&self.path, OpenOptions::new().append(true))?;
        let old_len = metadata.len();

        let mut bytes = Vec::new();
        if old_len > self.offset {
            // Terminate a torn line. The `?` invalidates it even if only its newline was missing.
            bytes.extend(b"?\n");
        }
        for entry in &entries {
            write_line(&mut bytes, &self.wallet, entry);
        }
        if let Err(source) = file.write_all(&bytes).and_then(|()| sync_data(&file, &self.path)) {
            // Truncate, so that a failed append is not replayed at the next start. If that fails
            // too, report the original error.
            let _ = file.set_len(old_len);
            return Err(io::io_error("write", &self.path, source));
        }

        self.advance_to(old_len + bytes.len() as u64);
        for entry in entries {
            self.state.apply(entry);
        }
        Ok(())
    }

    /// Atomically rewrites the journal from the in-memory state.
    fn rewrite(&mut self, lock: &WriteLock) -> Result<(), WalletError> {
        let bytes = self.state.render(&self.wallet);
        lock.replace_sibling(SUFFIX, &bytes)?;
        let (file, metadata) = io::open_checked(&self.path, OpenOptions::new().read(true))?;
        self.file = Some(file);
        self.advance_to(metadata.len());
        self.corrupt_lines = 0;
        self.compact_from = metadata.len().saturating_mul(2).max(MIN_COMPACT_BYTES);
        Ok(())
    }

    /// Writes the in-memory state after a merge. Creates no empty file.
    pub(crate) fn save(&mut self, lock: &WriteLock) -> Result<(), WalletError> {
        if self.state.render(&self.wallet).is_empty() {
            return Ok(());
        }
        self.rewrite(lock)
    }

    /// Copies the payment ID `id` from the journal `other`, if that has it and this one does not.
    pub(crate) fn adopt_id(
        &mut self,
        lock: &WriteLock,
        other: &Self,
        chain: ChainId,
        id: &str,
    ) -> Result<(), WalletError> {
        if self.ids().get(chain, id).is_some() {
            return Ok(());
        }
        let Some(key) = other.ids().get(chain, id) else {
            return Ok(());
        };
        let entry = self.state.entry_to_adopt(&other.state, key);
        self.append(lock, vec![entry])
    }

    /// Adds the idempotency keys that only `other` has, in memory until [`save`](Self::save).
    pub(crate) fn merge_ids(&mut self, other: &Self) {
        self.state.merge_ids(&other.state);
    }

    /// [Merges](JournalState::merge) `other` into this journal, in memory until [`save`](Self::save).
    pub(crate) fn merge(&mut self, other: &Self) {
        self.state.merge(&other.state);
    }
}
