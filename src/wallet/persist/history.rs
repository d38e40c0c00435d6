//! The wallet history: an append-only file, `<wallet>.history`, of every transaction that ever
//! concerned the wallet.
//!
//! The chain shows which transactions are confirmed now. The history adds those that have left the
//! chain or the mempool, even while the wallet was closed. Unlike the journal, it is never pruned,
//! so opening a wallet does not read it; a node streams it when it loads the wallet, from the last
//! checkpoint of the wallet's index on.
//!
//! # Invariants
//! - [Lines](super::lines) have the journal's format, and are appended under the wallet's write lock.
//! - The file is fsynced only when a transaction is abandoned, when a checkpoint or a client's
//!   cursor is about to refer to a position in it, and before the journal is pruned. Any other
//!   record that a power loss removes is written again, if the chain, the mempool or the journal
//!   still has its transaction.

use std::collections::{BTreeMap, HashSet};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use itertools::Itertools;
use quarry_core::os::files::{AtomicFile, Readers, needs_sync, sync_data, write_atomic};
use quarry_core::primitives::{ChainId, Decode, Encode, PubkeyHash, Transaction, Txid, sha256};
use quarry_core::util::log;
use serde::{Deserialize, Serialize};

use super::io::{self, WriteLock};
use super::lines::{parse_line, write_line};
use crate::error::WalletError;
use crate::tx_store::{BlockConflict, HistoryMark, TxRecord};

/// Suffix appended to the wallet file's path.
const SUFFIX: &str = ".history";
/// How much of the file a [`HistoryMark`] hashes: more than a hundred typical lines.
const MARKED_BYTES: u64 = 64 << 10;

/// The stored form of a [`TxRecord`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) chain: ChainId,
    /// The transaction in hex.
    tx: String,
    /// When the wallet first saw the transaction, in Unix seconds.
    seen: u64,
    /// Whether the wallet has given up rebroadcasting the transaction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    abandoned: bool,
    /// Confirmed double spends of the transaction's inputs, or of its ancestors' inputs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    conflicts: Vec<BlockConflict>,
}

impl Line {
    /// Returns the line marked as abandoned if its transaction is one of `txids`, and otherwise
    /// `None`.
    pub(crate) fn abandon_among(mut self, txids: &HashSet<Txid>) -> Option<Self> {
        // Avoid decoding the transaction.
        if txids.is_empty() {
            return None;
        }
        if !txids.contains(&self.transaction()?.txid()) {
            return None;
        }
        self.abandoned = true;
        Some(self)
    }

    /// Decodes the line. Returns `None` if the transaction is malformed.
    pub(crate) fn record(self) -> Option<TxRecord> {
        Some(TxRecord {
            tx: Arc::new(self.transaction()?),
            seen: self.seen,
            abandoned: self.abandoned,
            conflicts: self.conflicts,
        })
    }

    fn transaction(&self) -> Option<Transaction> {
        let bytes = hex::decode(&self.tx).ok()?;
        Transaction::from_bytes(&bytes).ok()
    }
}

/// The history file of one wallet, which need not exist yet.
#[derive(Debug)]
pub(crate) struct History {
    path: PathBuf,
    /// The wallet ID, which every line's checksum covers.
    wallet: PubkeyHash,
}

impl History {
    pub(crate) fn new(wallet_path: &Path, wallet: PubkeyHash) -> Self {
        Self { path: io::with_suffix(wallet_path, SUFFIX), wallet }
    }

    /// Streams the valid lines, oldest first.
    pub(crate) fn lines(
        self,
    ) -> Result<impl Iterator<Item = Result<Line, WalletError>>, WalletError> {
        Ok(self.lines_from(0)?.map_ok(|(_, line)| line))
    }

    /// Streams the valid lines from byte `offset` on, each with the offset at which it starts.
    pub(crate) fn lines_from(
        self,
        mut offset: u64,
    ) -> Result<impl Iterator<Item = Result<(u64, Line), WalletError>>, WalletError> {
        let file = self.open_at(offset)?;
        let raw_lines = file.into_iter().flat_map(|file| BufReader::new(file).split(b'\n'));
        let mut has_warned = false;
        Ok(raw_lines.filter_map(move |raw_line| {
            let bytes = match raw_line {
                Ok(bytes) => bytes,
                Err(source) => return Some(Err(io::io_error("read", &self.path, source))),
            };
            let start = offset;
            // `split` has removed the line's newline.
            offset += bytes.len() as u64 + 1;
            if let Some(line) = parse_line::<Line>(&self.wallet, &bytes) {
                return Some(Ok((start, line)));
            }
            if !has_warned {
                has_warned = true;
                log::warn!(
                    file = %self.path.display(),
                    "skipping wallet history lines that are corrupt or belong to another \
                     wallet; transactions outside the chain may be missing"
                );
            }
            None
        }))
    }

    /// Returns the latest record of each transaction that is abandoned, by its chain and txid.
    pub(crate) fn abandoned(self) -> Result<BTreeMap<(ChainId, Txid), TxRecord>, WalletError> {
        let mut abandoned = BTreeMap::new();
        for line in self.lines()? {
            let line = line?;
            let chain = line.chain;
            let Some(record) = line.record() else {
                continue;
            };
            let key = (chain, record.tx.txid());
            if record.abandoned {
                abandoned.insert(key, record);
            } else {
                abandoned.remove(&key);
            }
        }
        Ok(abandoned)
    }

    /// Returns the size of the file in bytes, or 0 if it is missing or cannot be examined.
    pub(crate) fn size(&self) -> u64 {
        self.path.metadata().map_or(0, |metadata| metadata.len())
    }

    /// Fsyncs the file, and returns a size that will survive a power loss.
    pub(crate) fn sync(&self) -> Result<u64, WalletError> {
        let Some(file) = self.open_at(0)? else {
            return Ok(0);
        };
        let failed = |source| io::io_error("write", &self.path, source);
        let size = file.metadata().map_err(failed)?.len();
        sync_data(&file, &self.path).map_err(failed)?;
        Ok(size)
    }

    /// Returns a fingerprint of the file's first `length` bytes, by which a reader can later tell
    /// whether the file was replaced. It hashes the wallet ID and the last `MARKED_BYTES` of that
    /// part.
    pub(crate) fn mark(&self, length: u64) -> Result<HistoryMark, WalletError> {
        let start = length.saturating_sub(MARKED_BYTES);
        let mut bytes = self.wallet.as_bytes().to_vec();
        if let Some(file) = self.open_at(start)? {
            file.take(length - start)
                .read_to_end(&mut bytes)
                .map_err(|source| io::io_error("read", &self.path, source))?;
        }
        Ok(HistoryMark { length, digest: sha256(&bytes) })
    }

    /// Opens the file for reading from `offset`. Returns `None` if it does not exist.
    fn open_at(&self, offset: u64) -> Result<Option<File>, WalletError> {
        let Some(mut file) = self.open(OpenOptions::new().read(true))? else {
            return Ok(None);
        };
        file.seek(SeekFrom::Start(offset))
            .map_err(|source| io::io_error("read", &self.path, source))?;
        Ok(Some(file))
    }

    /// Appends the records of a chain, creating the file if needed. An existing file is fsynced
    /// only if one of the transactions is abandoned, which the chain and the mempool could not tell
    /// again.
    pub(crate) fn append(
        &self,
        _: &WriteLock,
        chain: ChainId,
        records: &[TxRecord],
    ) -> Result<(), WalletError> {
        let mut bytes = Vec::new();
        for record in records {
            let line = Line {
                chain,
                tx: hex::encode(record.tx.to_bytes()),
                seen: record.seen,
                abandoned: record.abandoned,
                conflicts: record.conflicts.clone(),
            };
            write_line(&mut bytes, &self.wallet, &line);
        }

        let failed = |source| io::io_error("write", &self.path, source);
        let Some(mut file) = self.open(OpenOptions::new().read(true).append(true))? else {
            return write_atomic(&self.path, &bytes, Readers::Owner).map_err(failed);
        };
        let must_sync = records.iter().any(|record| record.abandoned) && needs_sync(&self.path);
        append_lines(&mut file, &bytes).map_err(failed)?;
        if must_sync {
            file.sync_data().map_err(failed)?;
        }
        Ok(())
    }

    /// Atomically replaces the content. Creates no empty file.
    pub(crate) fn replace(
        &self,
        _: &WriteLock,
        lines: impl Iterator<Item = Result<Line, WalletError>>,
    ) -> Result<(), WalletError> {
        let old_content = None;
        self.write(lines, old_content)
    }

    /// Atomically inserts lines before the content.
    pub(crate) fn prepend(
        &self,
        _: &WriteLock,
        lines: impl Iterator<Item = Result<Line, WalletError>>,
    ) -> Result<(), WalletError> {
        let old_content = self.open(OpenOptions::new().read(true))?;
        self.write(lines, old_content)
    }

    /// Atomically replaces the file with `lines`, followed by `old_content`.
    fn write(
        &self,
        lines: impl Iterator<Item = Result<Line, WalletError>>,
        old_content: Option<File>,
    ) -> Result<(), WalletError> {
        let mut lines = lines.peekable();
        if lines.peek().is_none() && !self.path.exists() {
            return Ok(());
        }
        let failed = |source| io::io_error("write", &self.path, source);
        let file = AtomicFile::create(&self.path, Readers::Owner).map_err(failed)?;
        let mut writer = BufWriter::new(file);
        let mut bytes = Vec::new();
        for line in lines {
            bytes.clear();
            write_line(&mut bytes, &self.wallet, &line?);
            writer.write_all(&bytes).map_err(failed)?;
        }
        if let Some(mut old_content) = old_content {
            std::io::copy(&mut old_content, &mut writer).map_err(failed)?;
        }
        let file = writer.into_inner().map_err(|error| failed(error.into_error()))?;
        file.finish().map_err(failed)
    }

    fn open(&self, options: &OpenOptions) -> Result<Option<File>, WalletError> {
        match io::open_checked(&self.path, options) {
            Ok((file, _)) => Ok(Some(file)),
            Err(WalletError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Appends lines, after terminating a line that a crash or a full disk has torn.
fn append_lines(file: &mut File, lines: &[u8]) -> std::io::Result<()> {
    let old_len = file.metadata()?.len();
    if old_len > 0 {
        let mut last_byte = [0];
        file.seek(SeekFrom::Start(old_len - 1))?;
        file.read_exact(&mut last_byte)?;
        if last_byte != [b'\n'] {
            file.write_all(b"\n")?;
        }
    }
    let result = file.write_all(lines);
    if result.is_err() {
        // Truncate: the caller writes all lines again, so any that did fit would be duplicates.
        let _ = file.set_len(old_len);
    }
    result
}
