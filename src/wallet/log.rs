//! The log of the payments that a wallet sent: a file beside the wallet's, `<wallet>.sent`, to which each payment adds a line,
//! and so does each new address.
//!
//! So a payment costs the same however many there were, and the file with the keys does not grow by what was sent. The log is no
//! part of the wallet: without it the keys, the coins and the history of the chain are whole; payments that wait nowhere but here are
//! lost, and the newest addresses are handed out again unless they were paid.
//!
//! # Invariants
//! - A line is the beginning of a hash, a space, and an [`Entry`] as JSON. The hash is of the wallet's id and the entry, so lines
//!   that are damaged or of another wallet do not fit and are passed over.
//! - Lines are added under the wallet's lock and synced. What a crash left of the last one is ended by the next writer, and fits
//!   nothing.
//! - What needs no more care leaves with the first payment after the log has doubled: it is then written anew, whole or not at all.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::primitives::{ChainId, PubkeyHash, Txid, sha256d};

use super::disk::{self, WriteLock};
use super::error::WalletError;
use super::hd::Branch;
use super::records::OutgoingRecord;
use super::sent::{Outgoing, Sent};

/// What the name of the wallet's file is followed by.
const ENDING: &str = ".sent";
/// Bytes of the hash before each entry.
const CHECK_BYTES: usize = 8;
/// A log of less bytes is never written anew.
const LEAST_TO_COMPACT: u64 = 1 << 20;

/// What a line says.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Entry {
    /// A payment as it is now.
    Sent(OutgoingRecord),
    /// It was given up.
    Abandoned { chain: ChainId, txid: Txid },
    /// It was refused, so it is none.
    Refused { chain: ChainId, txid: Txid },
    /// An address was handed out. Older programs noted those for change alone.
    #[serde(alias = "change")]
    Issued(Issued),
}

/// An address that was handed out since the wallet's file was written last.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Issued {
    #[serde(default = "change")]
    pub(super) branch: Branch,
    pub(super) coin_type: u32,
    pub(super) index: u32,
    /// Unix time in seconds.
    pub(super) created: u64,
}

const fn change() -> Branch {
    Branch::Change
}

/// See the description of its module.
#[derive(Debug)]
pub(super) struct SentLog {
    path: PathBuf,
    /// Whose it is.
    wallet: PubkeyHash,
    /// Held open so that no other file can take its identity.
    file: Option<File>,
    /// The end of the last whole line that was taken in.
    read: u64,
    /// The size from which on it is written anew.
    compact_from: u64,
    /// Whether it was written anew for an address, when nobody could say which payments are settled: the next payment asks.
    owes_pruning: bool,
    /// Lines that were passed over.
    damaged: u64,
    known: Known,
}

/// What the lines say together.
#[derive(Debug, Default)]
struct Known {
    sent: Sent,
    /// In the order of their making.
    issued: Vec<Issued>,
}

impl SentLog {
    /// Of the wallet in the file at `wallet_path`. Nothing is read before [`refresh`](Self::refresh).
    pub(super) fn new(wallet_path: &Path, wallet: PubkeyHash) -> Self {
        Self {
            path: disk::beside(wallet_path, ENDING),
            wallet,
            file: None,
            read: 0,
            compact_from: LEAST_TO_COMPACT,
            owes_pruning: false,
            damaged: 0,
            known: Known::default(),
        }
    }

    /// The payments.
    pub(super) const fn sent(&self) -> &Sent {
        &self.known.sent
    }

    /// How many lines were passed over.
    pub(super) const fn damaged(&self) -> u64 {
        self.damaged
    }

    /// The addresses that the wallet's file may lack, oldest first.
    pub(super) fn issued(&self) -> &[Issued] {
        &self.known.issued
    }

    /// Forgets those of them that the file has.
    pub(super) fn retain_issued(&mut self, is_missing: impl Fn(&Issued) -> bool) {
        self.known.issued.retain(is_missing);
    }

    /// Notes one more.
    pub(super) fn issue(&mut self, lock: &WriteLock, issued: Issued) -> Result<(), WalletError> {
        if self.read >= self.compact_from {
            self.write_anew(lock)?;
            self.owes_pruning = true;
        }
        self.append(lock, vec![Entry::Issued(issued)])
    }

    /// Takes in a payment that a wallet's file of an older version holds; what the log says of it counts more.
    pub(super) fn take_over(&mut self, record: &OutgoingRecord) {
        let sent = record.outgoing();
        let sent = sent.filter(|sent| self.known.sent.get(&record.chain, &sent.txid).is_none());
        if let Some(sent) = sent {
            self.known.sent.insert(record.chain, sent);
        }
    }

    /// Takes in what was added, by this process or another; `true` if all was read anew.
    ///
    /// # Errors
    /// A file that others may use, or a failure of the disk.
    pub(super) fn refresh(&mut self) -> Result<bool, WalletError> {
        let there = fs::symlink_metadata(&self.path).ok();
        let known = match &self.file {
            Some(file) => file.metadata().ok(),
            None => None,
        };
        let is_same = match (&known, &there) {
            (None, None) => return Ok(false),
            (Some(known), Some(there)) => disk::same_file(known, there) && there.len() >= self.read,
            (Some(_), None) | (None, Some(_)) => false,
        };
        match there {
            Some(there) if is_same && there.len() == self.read => return Ok(false),
            Some(_) if is_same => {}
            Some(_) => {
                let (file, seen) = disk::open_plain(&self.path, OpenOptions::new().read(true))?;
                self.begin(Some(file));
                self.compact_from = seen.len().max(LEAST_TO_COMPACT);
            }
            None => self.begin(None),
        }
        self.read_on()?;
        Ok(!is_same)
    }

    fn begin(&mut self, file: Option<File>) {
        (self.file, self.read, self.known) = (file, 0, Known::default());
        self.damaged = 0;
    }

    fn read_on(&mut self) -> Result<(), WalletError> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        let failed = |source| disk::io_error("read", &self.path, source);
        let mut lines = BufReader::new(file);
        lines.seek(SeekFrom::Start(self.read)).map_err(failed)?;
        let mut line = Vec::new();
        let damaged = self.damaged;
        loop {
            line.clear();
            let count = lines.read_until(b'\n', &mut line).map_err(failed)?;
            if line.pop() != Some(b'\n') {
                // The end, or a line that is being written.
                break;
            }
            self.read += count as u64;
            match parse(&self.wallet, &line) {
                Some(entry) => self.known.take_in(entry),
                None => self.damaged += 1,
            }
        }
        let lines = self.damaged - damaged;
        if lines > 0 {
            // Once for all: of a wallet that was moved away there may be thousands.
            tracing::warn!(
                file = %self.path.display(),
                lines,
                "lines are damaged or of another wallet: payments that wait, or new addresses, may be missing"
            );
        }
        Ok(())
    }

    /// Adds payments. Where the log has become long, those that `is_settled` says need no more care leave it.
    pub(super) fn add(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        sent: &[Outgoing],
        mut is_settled: impl FnMut(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        if self.owes_pruning || self.read >= self.compact_from {
            let settled = |(of, sent): &&(ChainId, Outgoing)| *of == chain && is_settled(sent);
            let settled = self.known.sent.iter().rev().filter(settled);
            let settled: Vec<Txid> = settled.map(|(_, sent)| sent.txid).collect();
            for txid in &settled {
                self.known.sent.remove(&chain, txid);
            }
            self.write_anew(lock)?;
            self.owes_pruning = false;
        }
        let record = |sent| Entry::Sent(OutgoingRecord::of(chain, sent));
        self.append(lock, sent.iter().map(record).collect())
    }

    /// Marks payments as given up.
    pub(super) fn abandon(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        txids: &[Txid],
    ) -> Result<(), WalletError> {
        let known = txids.iter().copied();
        let known = known.filter(|txid| self.known.sent.get(&chain, txid).is_some());
        let entries: Vec<Entry> = known.map(|txid| Entry::Abandoned { chain, txid }).collect();
        self.append(lock, entries)
    }

    /// Takes back a payment that nobody took.
    pub(super) fn refuse(
        &mut self,
        lock: &WriteLock,
        chain: ChainId,
        txid: Txid,
    ) -> Result<(), WalletError> {
        self.append(lock, vec![Entry::Refused { chain, txid }])
    }

    fn append(&mut self, lock: &WriteLock, entries: Vec<Entry>) -> Result<(), WalletError> {
        if entries.is_empty() {
            return Ok(());
        }
        if self.file.is_none() {
            self.write_anew(lock)?;
        }
        let failed = |source| disk::io_error("write", &self.path, source);
        let (mut file, seen) = disk::open_plain(&self.path, OpenOptions::new().append(true))?;
        let mut bytes = Vec::new();
        if seen.len() > self.read {
            // Ends what a crash left unfinished, so that it does not fit even if only its end is missing.
            bytes.extend(b"?\n");
        }
        for entry in &entries {
            write_line(&mut bytes, &self.wallet, entry);
        }
        let written = file.write_all(&bytes).and_then(|()| file.sync_data());
        if let Err(source) = written {
            // What fails must not come back at the next start. Where this fails, too, the first error is the one to tell.
            let _ = file.set_len(seen.len());
            return Err(failed(source));
        }
        self.read = seen.len() + bytes.len() as u64;
        for entry in entries {
            self.known.take_in(entry);
        }
        Ok(())
    }

    /// Writes what is known, and nothing else.
    pub(super) fn write_anew(&mut self, lock: &WriteLock) -> Result<(), WalletError> {
        let bytes = self.render();
        lock.replace_beside(ENDING, &bytes)?;
        let (file, seen) = disk::open_plain(&self.path, OpenOptions::new().read(true))?;
        self.file = Some(file);
        self.read = seen.len();
        self.damaged = 0;
        self.compact_from = seen.len().saturating_mul(2).max(LEAST_TO_COMPACT);
        Ok(())
    }

    /// Writes what is known beside a copy of the wallet's file.
    pub(super) fn copy_to(&self, lock: &WriteLock) -> Result<(), WalletError> {
        lock.replace_beside(ENDING, &self.render())
    }

    fn render(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (chain, sent) in self.known.sent.iter() {
            let entry = Entry::Sent(OutgoingRecord::of(*chain, sent));
            write_line(&mut bytes, &self.wallet, &entry);
        }
        for issued in &self.known.issued {
            write_line(&mut bytes, &self.wallet, &Entry::Issued(*issued));
        }
        bytes
    }
}

impl Known {
    fn take_in(&mut self, entry: Entry) {
        match entry {
            Entry::Sent(record) => {
                if let Some(payment) = record.outgoing() {
                    self.sent.insert(record.chain, payment);
                }
            }
            Entry::Abandoned { chain, txid } => self.sent.abandon(&chain, &txid),
            Entry::Refused { chain, txid } => self.sent.remove(&chain, &txid),
            Entry::Issued(issued) => self.issued.push(issued),
        }
    }
}

fn check(wallet: &PubkeyHash, entry: &[u8]) -> String {
    let hash = sha256d(&[wallet.as_bytes().as_slice(), entry].concat());
    hex::encode(&hash[..CHECK_BYTES])
}

fn write_line(bytes: &mut Vec<u8>, wallet: &PubkeyHash, entry: &Entry) {
    let entry = serde_json::to_vec(entry).expect("texts and numbers always have a JSON form");
    bytes.extend(check(wallet, &entry).bytes());
    bytes.push(b' ');
    bytes.extend(entry);
    bytes.push(b'\n');
}

fn parse(wallet: &PubkeyHash, line: &[u8]) -> Option<Entry> {
    let (found, entry) = line.split_at_checked(2 * CHECK_BYTES)?;
    let entry = entry.strip_prefix(b" ")?;
    let fits = check(wallet, entry).as_bytes() == found;
    fits.then(|| serde_json::from_slice(entry).ok()).flatten()
}
