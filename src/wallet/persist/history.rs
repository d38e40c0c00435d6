//! The wallet history: an append-only file, `<wallet>.history`, of every transaction that ever
//! concerned the wallet.
//!
//! The chain shows which transactions are confirmed now. The history adds those that have left the
//! chain or the mempool, even while the wallet was closed. Unlike the journal, it is never pruned,
//! so opening a wallet does not read it; a node streams it when it loads the wallet, from the last
//! checkpoint of the wallet's index on.
//!
//! # Invariants
//! - Lines have the journal's format, and are appended under the wallet's write lock.
//! - Only an abandonment, a checkpoint, a client's cursor and pruning the journal cause an fsync.
//!   Whatever else a power loss removes is recorded again from the
//!   chain, the mempool or the journal, if it is still there.

use std::collections::{BTreeMap, HashSet};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use itertools::Itertools;
use quarry_core::os::files::{AtomicFile, Readers, needs_sync, sync_data};
use quarry_core::primitives::{ChainId, Decode, Encode, PubkeyHash, Transaction, Txid, sha256};
use quarry_core::util::log;
use serde::{Deserialize, Serialize};

use super::io::{self, WriteLock};
use super::journal::{parse_line, write_line};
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
    seen: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    abandoned: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    conflicts: Vec<BlockConflict>,
}

impl Line {
    /// Returns the line as abandoned if its transaction is one of `txids`.
    pub(crate) fn abandon_among(mut self, txids: &HashSet<Txid>) -> Option<Self> {
        if txids.is_empty() {
            return None;
        }
        let tx = Transaction::from_bytes(&hex::decode(&self.tx).ok()?).ok()?;
        self.abandoned = true;
        txids.contains(&tx.txid()).then_some(self)
    }

    /// Decodes the line. Returns `None` if the transaction is malformed.
    pub(crate) fn record(self) -> Option<TxRecord> {
        Some(TxRecord {
            tx: Arc::new(Transaction::from_bytes(&hex::decode(self.tx).ok()?).ok()?),
            seen: self.seen,
            abandoned: self.abandoned,
            conflicts: self.conflicts,
        })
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
        let lines = self.open_at(offset)?.into_iter();
        let lines = lines.flat_map(|file| BufReader::new(file).split(b'\n'));
        let mut has_warned = false;
        Ok(lines.filter_map(move |line| {
            let line = line.map(|line| {
                let start = offset;
                offset += line.len() as u64 + 1;
                Some((start, parse_line(&self.wallet, &line)?))
            });
            if matches!(line, Ok(None)) && !std::mem::replace(&mut has_warned, true) {
                log::warn!(
                    file = %self.path.display(),
                    "skipping wallet history lines that are corrupt or belong to another \
                     wallet; transactions outside the chain may be missing"
                );
            }
            line.map_err(|source| io::io_error("read", &self.path, source)).transpose()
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

    /// Returns the size of the file in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.path.metadata().map_or(0, |found| found.len())
    }

    /// Fsyncs the file, and returns a size that will survive a power loss.
    pub(crate) fn sync(&self) -> Result<u64, WalletError> {
        let synced = self.open_at(0)?.map_or(Ok(0), |file| {
            let size = file.metadata()?.len();
            sync_data(&file, &self.path).map(|()| size)
        });
        synced.map_err(|source| io::io_error("write", &self.path, source))
    }

    /// Returns the mark of the first `length` bytes. It also depends on the wallet's ID.
    pub(crate) fn mark(&self, length: u64) -> Result<HistoryMark, WalletError> {
        let start = length.saturating_sub(MARKED_BYTES);
        let mut bytes = self.wallet.as_bytes().to_vec();
        if let Some(file) = self.open_at(start)? {
            let read = file.take(length - start).read_to_end(&mut bytes);
            read.map_err(|source| io::io_error("read", &self.path, source))?;
        }
        Ok(HistoryMark { length, digest: sha256(&bytes) })
    }

    fn open_at(&self, offset: u64) -> Result<Option<File>, WalletError> {
        let file = self.open(OpenOptions::new().read(true))?;
        let moved = file.map(|mut file| file.seek(SeekFrom::Start(offset)).map(|_| file));
        moved.transpose().map_err(|source| io::io_error("read", &self.path, source))
    }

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
        let written = match self.open(OpenOptions::new().read(true).append(true))? {
            Some(file) => {
                let fsync = records.iter().any(|it| it.abandoned) && needs_sync(&self.path);
                append_to(file, &bytes, fsync)
            }
            None => quarry_core::os::files::write_atomic(&self.path, &bytes, Readers::Owner),
        };
        written.map_err(|source| io::io_error("write", &self.path, source))
    }

    /// Atomically replaces the content. Creates no empty file.
    pub(crate) fn replace(
        &self,
        _: &WriteLock,
        lines: impl Iterator<Item = Result<Line, WalletError>>,
    ) -> Result<(), WalletError> {
        self.write(lines, None)
    }

    /// Atomically inserts lines before the content.
    pub(crate) fn prepend(
        &self,
        _: &WriteLock,
        lines: impl Iterator<Item = Result<Line, WalletError>>,
    ) -> Result<(), WalletError> {
        self.write(lines, self.open(OpenOptions::new().read(true))?)
    }

    fn write(
        &self,
        lines: impl Iterator<Item = Result<Line, WalletError>>,
        rest: Option<File>,
    ) -> Result<(), WalletError> {
        let mut lines = lines.peekable();
        if lines.peek().is_none() && !self.path.exists() {
            return Ok(());
        }
        let failed = |source| io::io_error("write", &self.path, source);
        let file = AtomicFile::create(&self.path, Readers::Owner).map_err(failed)?;
        let (mut file, mut bytes) = (BufWriter::new(file), Vec::new());
        for line in lines {
            bytes.clear();
            write_line(&mut bytes, &self.wallet, &line?);
            file.write_all(&bytes).map_err(failed)?;
        }
        if let Some(mut rest) = rest {
            std::io::copy(&mut rest, &mut file).map_err(failed)?;
        }
        let file = file.into_inner().map_err(|it| failed(it.into_error()))?;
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
fn append_to(mut file: File, lines: &[u8], fsync: bool) -> std::io::Result<()> {
    let (mut last, size) = ([b'\n'], file.metadata()?.len());
    if let Some(position) = size.checked_sub(1) {
        file.seek(SeekFrom::Start(position))?;
        file.read_exact(&mut last)?;
    }
    if last != [b'\n'] {
        file.write_all(b"\n")?;
    }
    // The caller writes all lines again, so those that did fit would be duplicates.
    file.write_all(lines).inspect_err(|_| drop(file.set_len(size)))?;
    if fsync { file.sync_data() } else { Ok(()) }
}
