//! The wallet journal: an append-only file, `<wallet>.sent`, of changes too frequent to justify
//! rewriting the wallet file.
//!
//! Each line records one change: a transaction was sent, abandoned or rejected, or an address was
//! revealed. Replaying the lines in order rebuilds the state. A payment therefore has a constant
//! cost, and the wallet file does not grow with the transactions sent.
//!
//! The journal holds no private keys. Losing it loses the outgoing transactions recorded nowhere
//! else, their metadata, and the idempotency keys, of which only the tags remain. The newest
//! addresses are then revealed again unless they have received funds.
//!
//! # Invariants
//! - A line consists of a hex checksum, a space and an [`Entry`] in JSON. The checksum covers the
//!   wallet ID and the entry, so corrupt lines and another wallet's lines are skipped.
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
use quarry_core::primitives::{ChainId, Encode, PubkeyHash, Txid, sha256d};
use quarry_core::util::log;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::draws::{Draw, Draws};
use super::io::{self, WriteLock};
use super::outgoing::{Outgoing, OutgoingRecord, OutgoingSet};
use super::payment_ids::{PaymentId, PaymentIds};
use crate::error::WalletError;
use crate::keychain::hd::Branch;

/// Suffix appended to the wallet file's path.
const SUFFIX: &str = ".sent";
/// Length of a line's checksum in bytes, before hex encoding.
const CHECKSUM_BYTES: usize = 8;
/// Length of [`Journal::tail`]: more than the lines of one payment, which have their own checksums.
const TAIL_BYTES: u64 = 4096;
/// Minimum journal size for compaction, in bytes.
const MIN_COMPACT_BYTES: u64 = 1 << 20;

/// One change recorded in the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    /// Adds or updates an outgoing transaction.
    Sent(OutgoingRecord),
    /// Adds an idempotency key. A new payment is in the same line, so a crash leaves both or neither.
    Keyed {
        key: PaymentId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sent: Option<OutgoingRecord>,
    },
    /// A key that a reset of version 3 has freed. It counts as used, and is not written any more.
    Freed(PaymentId),
    /// Marks an outgoing transaction as abandoned.
    Abandoned { chain: ChainId, txid: Txid },
    /// Removes an outgoing transaction that the mempool rejected.
    #[serde(rename = "refused")]
    Rejected { chain: ChainId, txid: Txid },
    /// Reveals an address.
    #[serde(rename = "issued")]
    Revealed(RevealedAddress),
    /// Notes which network has drawn addresses.
    Drawn(Draw),
    /// Schedules the next wide search of a wallet that was restored from its phrase.
    Search(NextSearch),
}

/// When a chain is searched next, and how many blocks after that.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct NextSearch {
    pub(crate) chain: ChainId,
    pub(crate) height: u32,
    pub(crate) interval: u32,
}

/// An address revealed since the wallet file was last written.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct RevealedAddress {
    pub(crate) branch: Branch,
    pub(crate) coin_type: u32,
    pub(crate) index: u32,
    /// Unix time in seconds.
    pub(crate) created: u64,
}

/// An open journal file and the state obtained by replaying it.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    /// The wallet ID, which every line's checksum covers.
    wallet: PubkeyHash,
    /// Kept open so that another file cannot reuse its inode number.
    file: Option<File>,
    /// File offset after the last complete line replayed.
    read: u64,
    /// The bytes before that offset. They reveal a file that `cp` has overwritten in place.
    tail: Vec<u8>,
    /// The file size that triggers the next compaction.
    compact_from: u64,
    /// Set when revealing an address triggered a rewrite. That path cannot identify settled
    /// transactions, so the next outgoing transaction prunes them.
    prune_pending: bool,
    /// Number of lines skipped as invalid.
    corrupt_lines: u64,
    /// See [`Journal::take_has_replayed`].
    has_replayed: bool,
    state: JournalState,
}

/// The result of replaying the journal.
#[derive(Debug, Default)]
struct JournalState {
    sent: OutgoingSet,
    ids: PaymentIds,
    /// Revealed addresses, oldest first.
    revealed: Vec<RevealedAddress>,
    draws: Draws,
    /// Empty unless the wallet was restored from its phrase.
    searches: BTreeMap<ChainId, NextSearch>,
}

impl Journal {
    /// Reads the journal of the wallet at `wallet_path`. It need not exist.
    pub(crate) fn open(wallet_path: &Path, wallet: PubkeyHash) -> Result<Self, WalletError> {
        let mut journal = Self {
            path: io::with_suffix(wallet_path, SUFFIX),
            wallet,
            file: None,
            read: 0,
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

    pub(crate) const fn draws(&self) -> &Draws {
        &self.state.draws
    }

    pub(crate) const fn searches(&self) -> &BTreeMap<ChainId, NextSearch> {
        &self.state.searches
    }

    pub(crate) fn append_search(
        &mut self,
        lock: &WriteLock,
        next: NextSearch,
    ) -> Result<(), WalletError> {
        self.append(lock, vec![Entry::Search(next)])
    }

    /// Appends a drawn address. It comes with `revealed` unless the wallet has it already.
    pub(crate) fn append_drawn(
        &mut self,
        lock: &WriteLock,
        draw: Draw,
        revealed: Option<RevealedAddress>,
    ) -> Result<(), WalletError> {
        if self.read >= self.compact_from {
            self.rewrite(lock)?;
            self.prune_pending = true;
        }
        let entries = revealed.map(Entry::Revealed).into_iter();
        self.append(lock, entries.chain([Entry::Drawn(draw)]).collect())
    }

    /// Replays the lines appended by any process since the last call. If the file was replaced or
    /// removed, rebuilds the state from scratch.
    ///
    /// # Errors
    /// Fails if the file is accessible to other users, and on I/O errors.
    pub(crate) fn refresh(&mut self) -> Result<(), WalletError> {
        let on_disk = fs::symlink_metadata(&self.path).ok();
        let known = self.file.as_ref().and_then(|file| file.metadata().ok());
        let is_same = match (&known, &on_disk) {
            (None, None) => return Ok(()),
            (Some(known), Some(on_disk)) => {
                io::same_file(known, on_disk) && self.read_tail().is_some_and(|it| it == self.tail)
            }
            (Some(_), None) | (None, Some(_)) => false,
        };
        match on_disk {
            Some(on_disk) if is_same && on_disk.len() == self.read => return Ok(()),
            Some(_) if is_same => {}
            Some(_) => {
                let (file, seen) = io::open_checked(&self.path, OpenOptions::new().read(true))?;
                self.reset(Some(file));
                self.compact_from = seen.len().max(MIN_COMPACT_BYTES);
            }
            None => self.reset(None),
        }
        self.replay()
    }

    /// Reads the bytes before the end of the last line replayed. Returns `None` if the file lacks them.
    fn read_tail(&self) -> Option<Vec<u8>> {
        let start = self.read.saturating_sub(TAIL_BYTES);
        let mut tail = vec![0; usize::try_from(self.read - start).ok()?];
        self.file.as_ref()?.read_exact_at(&mut tail, start).ok()?;
        Some(tail)
    }

    /// Notes that the state now covers the file up to the offset `read`.
    fn advance_to(&mut self, read: u64) {
        self.read = read;
        self.tail = self.read_tail().unwrap_or_default();
    }

    fn reset(&mut self, file: Option<File>) {
        (self.file, self.read, self.state) = (file, 0, JournalState::default());
        self.corrupt_lines = 0;
    }

    fn replay(&mut self) -> Result<(), WalletError> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        let failed = |source| io::io_error("read", &self.path, source);
        let mut lines = BufReader::new(file);
        lines.seek(SeekFrom::Start(self.read)).map_err(failed)?;
        let mut line = Vec::new();
        let corrupt_lines = self.corrupt_lines;
        loop {
            line.clear();
            let count = lines.read_until(b'\n', &mut line).map_err(failed)?;
            if line.pop() != Some(b'\n') {
                // End of file, or an incomplete line.
                break;
            }
            self.read += count as u64;
            self.has_replayed = true;
            match parse_line(&self.wallet, &line) {
                Some(entry) => self.state.apply(entry),
                None => self.corrupt_lines += 1,
            }
        }
        self.advance_to(self.read);
        let lines = self.corrupt_lines - corrupt_lines;
        if lines > 0 {
            // Warn once, not per line: a journal left by another wallet may have thousands.
            log::warn!(
                file = %self.path.display(),
                lines,
                "skipped wallet journal lines that are corrupt or belong to another wallet; unconfirmed transactions or recent addresses may be missing"
            );
        }
        Ok(())
    }

    /// Appends outgoing transactions, and the `key` of one of them. If compaction is due, first drops
    /// those for which `is_settled` returns `true`.
    pub(crate) fn add(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        sent: &[Outgoing],
        mut key: Option<PaymentId>,
        mut is_settled: impl FnMut(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        if self.prune_pending || self.read >= self.compact_from {
            let settled = |(of, sent): &&(ChainId, Outgoing)| *of == chain && is_settled(sent);
            let settled = self.state.sent.iter().rev().filter(settled);
            let settled: Vec<Txid> = settled.map(|(_, sent)| sent.txid).collect();
            self.prune(lock, chain, &settled)?;
        }
        let record = |sent: &Outgoing| {
            let record = OutgoingRecord::of(chain, sent);
            match key.take_if(|key| key.txid == sent.txid) {
                Some(key) => Entry::Keyed { key, sent: Some(record) },
                None => Entry::Sent(record),
            }
        };
        self.append(lock, sent.iter().map(record).collect())
    }

    /// Returns the settled transactions if they are worth a rewrite: if the journal is large, and
    /// they take up a quarter of it.
    pub(crate) fn worth_pruning(
        &self,
        chain: ChainId,
        is_settled: impl Fn(&Outgoing) -> bool,
    ) -> Option<Vec<Txid>> {
        if self.read < MIN_COMPACT_BYTES {
            return None;
        }
        let (mut settled, mut hex_bytes) = (Vec::new(), 0);
        for (of, sent) in self.state.sent.iter().rev() {
            if *of == chain && is_settled(sent) {
                settled.push(sent.txid);
                hex_bytes += 2 * sent.tx.encoded_len() as u64;
            }
        }
        (hex_bytes >= self.read / 4).then_some(settled)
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
        let known = txids.iter().copied();
        let known = known.filter(|txid| self.state.sent.get(&chain, txid).is_some());
        let entries: Vec<Entry> = known.map(|txid| Entry::Abandoned { chain, txid }).collect();
        self.append(lock, entries)
    }

    /// Records transactions that another name of the wallet has abandoned, also those that are new here.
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
                None => Entry::Sent(OutgoingRecord {
                    abandoned: true,
                    ..OutgoingRecord::of(chain, sent)
                }),
            });
        }
        self.append(lock, entries)
    }

    /// Returns whether the journal has replayed lines since the last call. It does not replay those that
    /// it has appended itself.
    pub(crate) const fn take_has_replayed(&mut self) -> bool {
        std::mem::replace(&mut self.has_replayed, false)
    }

    /// Appends the key of a payment that was recognised by its tag.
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

    /// Returns the idempotency keys of a chain that `saved` lacks.
    pub(crate) fn ids_since(
        &self,
        chain: ChainId,
        saved: Option<&Self>,
    ) -> impl Iterator<Item = &PaymentId> {
        self.ids().iter().filter(move |key| {
            key.chain == chain && saved.is_none_or(|it| it.ids().get(chain, &key.id) != Some(key))
        })
    }

    /// Replaces the outgoing transactions and idempotency keys of a chain with those of `saved`. The later
    /// keys stay with their abandoned transactions, unless the caller `forgets_ids`.
    pub(crate) fn replace_chain(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        saved: Option<&Self>,
        forgets_ids: bool,
    ) -> Result<(), WalletError> {
        let mut kept = JournalState {
            revealed: self.state.revealed.clone(),
            draws: self.state.draws.clone(),
            searches: self.state.searches.clone(),
            ..JournalState::default()
        };
        for (source, is_saved) in [(&*self, false)].into_iter().chain(saved.zip(Some(true))) {
            let is_kept = |of: &ChainId| (*of == chain) == is_saved;
            for (of, sent) in source.sent().iter().filter(|(of, _)| is_kept(of)) {
                kept.sent.insert(*of, sent.clone());
            }
            for key in source.ids().iter().filter(|key| is_kept(&key.chain)) {
                kept.ids.insert(key.clone());
            }
        }
        for key in self.ids_since(chain, saved).filter(|_| !forgets_ids) {
            kept.ids.insert(key.clone());
            // With the transaction, the wallet also recognises a fee bump that returns.
            if let Some(sent) = self.sent().get(&chain, &key.txid) {
                let abandoned = Outgoing { abandoned: true, ..sent.clone() };
                kept.sent.insert(chain, abandoned);
            }
        }
        let before = std::mem::replace(&mut self.state, kept);
        self.rewrite(lock).inspect_err(|_| self.state = before)
    }

    fn append(&mut self, lock: &WriteLock, entries: Vec<Entry>) -> Result<(), WalletError> {
        if entries.is_empty() {
            return Ok(());
        }
        if self.file.is_none() {
            self.rewrite(lock)?;
        }
        let failed = |source| io::io_error("write", &self.path, source);
        let (mut file, seen) = io::open_checked(&self.path, OpenOptions::new().append(true))?;
        let mut bytes = Vec::new();
        if seen.len() > self.read {
            // Terminate a torn line. The `?` invalidates it even if only its newline was missing.
            bytes.extend(b"?\n");
        }
        for entry in &entries {
            write_line(&mut bytes, &self.wallet, entry);
        }
        let written = file.write_all(&bytes);
        if let Err(source) = written.and_then(|()| sync_data(&file, &self.path)) {
            // Truncate, so that a failed append is not replayed at the next start. If that fails
            // too, report the original error.
            let _ = file.set_len(seen.len());
            return Err(failed(source));
        }
        self.advance_to(seen.len() + bytes.len() as u64);
        for entry in entries {
            self.state.apply(entry);
        }
        Ok(())
    }

    /// Atomically rewrites the journal from the in-memory state.
    fn rewrite(&mut self, lock: &WriteLock) -> Result<(), WalletError> {
        let bytes = self.render();
        lock.replace_sibling(SUFFIX, &bytes)?;
        let (file, seen) = io::open_checked(&self.path, OpenOptions::new().read(true))?;
        self.file = Some(file);
        self.advance_to(seen.len());
        self.corrupt_lines = 0;
        self.compact_from = seen.len().saturating_mul(2).max(MIN_COMPACT_BYTES);
        Ok(())
    }

    /// Writes the in-memory state after a merge. Creates no empty file.
    pub(crate) fn save(&mut self, lock: &WriteLock) -> Result<(), WalletError> {
        if self.render().is_empty() {
            return Ok(());
        }
        self.rewrite(lock)
    }

    /// Returns the entry that gives this journal a key of `other`. The transaction comes with it, so that the
    /// wallet recognises a fee bump. It is abandoned, because only the wallet that has paid sends it again.
    fn adopted(&self, other: &Self, key: &PaymentId) -> Entry {
        let is_new = self.sent().get(&key.chain, &key.txid).is_none();
        let sent = other.sent().get(&key.chain, &key.txid).filter(|_| is_new);
        Entry::Keyed {
            key: key.clone(),
            sent: sent.map(|sent| OutgoingRecord {
                abandoned: true,
                ..OutgoingRecord::of(key.chain, sent)
            }),
        }
    }

    /// Appends the key `id`, if only `other` has it.
    pub(crate) fn adopt_id(
        &mut self,
        lock: &WriteLock,
        other: &Self,
        chain: ChainId,
        id: &str,
    ) -> Result<(), WalletError> {
        let is_new = self.ids().get(chain, id).is_none();
        let key = other.ids().get(chain, id).filter(|_| is_new);
        self.append(lock, Vec::from_iter(key.map(|it| self.adopted(other, it))))
    }

    /// Adds to the in-memory state the idempotency keys that only `other` has.
    pub(crate) fn merge_ids(&mut self, other: &Self) {
        for key in other.ids().iter() {
            let known = self.ids().get(key.chain, &key.id);
            if known.is_none_or(|it| it.id != key.id) {
                self.state.apply(self.adopted(other, key));
            }
        }
    }

    /// Adds to the in-memory state what only `other` has. Either journal may be the newer one, so a
    /// transaction that one has abandoned stays abandoned.
    pub(crate) fn merge(&mut self, other: &Self) {
        for draw in other.state.draws.iter() {
            self.state.draws.insert(draw);
        }
        for (chain, sent) in other.sent().iter() {
            if self.sent().get(chain, &sent.txid).is_none() {
                self.state.sent.insert(*chain, sent.clone());
            } else if sent.abandoned {
                self.state.sent.abandon(chain, &sent.txid);
            }
        }
        self.merge_ids(other);
    }

    fn render(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (chain, sent) in self.state.sent.iter() {
            let entry = Entry::Sent(OutgoingRecord::of(*chain, sent));
            write_line(&mut bytes, &self.wallet, &entry);
        }
        for key in self.state.ids.iter().cloned() {
            let entry = Entry::Keyed { key, sent: None };
            write_line(&mut bytes, &self.wallet, &entry);
        }
        for revealed in &self.state.revealed {
            write_line(&mut bytes, &self.wallet, &Entry::Revealed(*revealed));
        }
        for draw in self.state.draws.iter() {
            write_line(&mut bytes, &self.wallet, &Entry::Drawn(draw));
        }
        for next in self.state.searches.values() {
            write_line(&mut bytes, &self.wallet, &Entry::Search(*next));
        }
        bytes
    }
}

impl JournalState {
    fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Sent(record) => {
                if let Some(payment) = record.outgoing() {
                    self.sent.insert(record.chain, payment);
                }
            }
            Entry::Abandoned { chain, txid } => self.sent.abandon(&chain, &txid),
            Entry::Keyed { key, sent } => {
                self.ids.insert(key);
                if let Some(record) = sent {
                    self.apply(Entry::Sent(record));
                }
            }
            Entry::Freed(key) => self.ids.insert(key),
            Entry::Rejected { chain, txid } => {
                self.sent.remove(&chain, &txid);
                self.ids.remove(chain, txid);
            }
            Entry::Revealed(revealed) => self.revealed.push(revealed),
            Entry::Drawn(draw) => self.draws.insert(draw),
            Entry::Search(next) => drop(self.searches.insert(next.chain, next)),
        }
    }
}

/// Returns whether a journal or a history has a line that this wallet has written.
pub(crate) fn has_line_of(path: &Path, wallet: &PubkeyHash) -> Result<bool, WalletError> {
    let (file, _) = io::open_checked(path, OpenOptions::new().read(true))?;
    for line in BufReader::new(file).split(b'\n') {
        let line = line.map_err(|source| io::io_error("read", path, source))?;
        if parse_line::<IgnoredAny>(wallet, &line).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn checksum(wallet: &PubkeyHash, entry: &[u8]) -> [u8; 2 * CHECKSUM_BYTES] {
    let hash = sha256d(&[wallet.as_bytes().as_slice(), entry].concat());
    let mut digits = [0; 2 * CHECKSUM_BYTES];
    hex::encode_to_slice(&hash[..CHECKSUM_BYTES], &mut digits).expect("a byte has two digits");
    digits
}

pub(crate) fn write_line(bytes: &mut Vec<u8>, wallet: &PubkeyHash, entry: &impl Serialize) {
    let (start, json) = (bytes.len(), bytes.len() + 2 * CHECKSUM_BYTES + 1);
    bytes.resize(json, b' ');
    serde_json::to_writer(&mut *bytes, entry)
        .expect("strings and numbers always serialize to JSON");
    let checksum = checksum(wallet, &bytes[json..]);
    bytes[start..json - 1].copy_from_slice(&checksum);
    bytes.push(b'\n');
}

pub(super) fn parse_line<T: DeserializeOwned>(wallet: &PubkeyHash, line: &[u8]) -> Option<T> {
    let (found, entry) = line.split_at_checked(2 * CHECKSUM_BYTES)?;
    let entry = entry.strip_prefix(b" ")?;
    let fits = checksum(wallet, entry) == found;
    fits.then(|| serde_json::from_slice(entry).ok()).flatten()
}
