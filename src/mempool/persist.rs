//! The format of `mempool.dat`, which preserves the mempool across restarts.
//!
//! The file starts with [`MAGIC`]. Each record then holds, little-endian:
//! 1. The transaction's length (u32).
//! 2. Its arrival time (u64, Unix seconds).
//! 3. Its fee delta (i64, satoshis). The lowest value marks a transaction that `reorg` dropped.
//! 4. Whether it was submitted locally (u8).
//! 5. The serialized transaction.
//! 6. The first 4 bytes of the SHA-256d of the preceding fields.
//!
//! The fee delta of a transaction that is not in the mempool is stored with a placeholder, which
//! has no outputs and one input that names the txid. Its arrival time is 0, so a reader that does
//! not know placeholders skips it as expired.
//!
//! The file is not trusted: every transaction is revalidated on load, and reading stops at the
//! first corrupt record.
//!
//! A dropped transaction is one that the regtest `reorg` command removed from the chain. It is
//! stored so that it also stays out of the mempool after a restart.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use quarry_core::os::files::{AtomicFile, Readers};
use quarry_core::primitives::{Decode, Encode, OutPoint, Script, Transaction, TxIn, Txid, sha256d};

/// File type and format version.
const MAGIC: &[u8; 16] = b"quarry mempool 2";
/// Length of the record fields that precede the transaction.
const RECORD_HEADER_LEN: usize = 4 + 8 + 8 + 1;
const CHECKSUM_LEN: usize = 4;
/// No valid transaction is larger, so a greater length indicates corruption.
const MAX_TX_BYTES: u32 = 4_000_000;
/// The fee delta that marks a transaction that `reorg` dropped.
const DROPPED_MARKER: i64 = i64::MIN;

/// A mempool transaction with the metadata that is persisted with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Saved {
    /// The transaction.
    pub tx: Arc<Transaction>,
    /// Arrival time in Unix seconds.
    pub time: u64,
    /// Fee delta from `prioritisetransaction`, in satoshis.
    pub priority: i64,
    /// Whether it was submitted locally (wallet or RPC).
    pub local: bool,
}

impl Saved {
    /// Returns the record of a transaction that must stay out of the mempool.
    pub(super) const fn dropped(tx: Arc<Transaction>, time: u64) -> Self {
        Self { tx, time, priority: DROPPED_MARKER, local: false }
    }

    /// Returns the record of a fee delta whose transaction is not in the mempool.
    pub(super) fn fee_delta(txid: Txid, delta: i64) -> Self {
        let placeholder = Transaction {
            version: 0,
            inputs: vec![TxIn {
                previous_output: OutPoint { txid, vout: 0 },
                script_sig: Script::default(),
                sequence: 0,
            }],
            outputs: Vec::new(),
            lock_time: 0,
        };
        Self { tx: Arc::new(placeholder), time: 0, priority: delta, local: false }
    }

    /// Returns the txid that this record names, if it is a placeholder from [`Self::fee_delta`].
    fn placeholder_txid(&self) -> Option<Txid> {
        match self.tx.inputs.as_slice() {
            [input] if self.tx.outputs.is_empty() => Some(input.previous_output.txid),
            _ => None,
        }
    }
}

/// The records of a mempool file, separated by kind.
#[derive(Default)]
pub(super) struct Contents {
    /// The transactions to validate. Their fee deltas are in `fee_deltas` instead of `priority`.
    pub(super) transactions: Vec<Saved>,
    /// The transactions that must stay out of the mempool.
    pub(super) dropped: Vec<Arc<Transaction>>,
    pub(super) fee_deltas: BTreeMap<Txid, i64>,
}

impl From<Vec<Saved>> for Contents {
    fn from(records: Vec<Saved>) -> Self {
        let mut contents = Self::default();
        for mut saved in records {
            let delta = std::mem::take(&mut saved.priority);
            if delta == DROPPED_MARKER {
                contents.dropped.push(saved.tx);
            } else if let Some(txid) = saved.placeholder_txid() {
                contents.fee_deltas.insert(txid, delta);
            } else {
                if delta != 0 {
                    contents.fee_deltas.insert(saved.tx.txid(), delta);
                }
                contents.transactions.push(saved);
            }
        }
        contents
    }
}

/// Why reading stopped before the end of the file.
enum ReadError {
    Corrupt(&'static str),
    Io(io::Error),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Writes the mempool file atomically.
///
/// # Errors
/// Returns any I/O error.
pub(super) fn save<'a>(path: &Path, saved: impl Iterator<Item = &'a Saved>) -> io::Result<()> {
    let mut out = BufWriter::new(AtomicFile::create(path, Readers::Umask)?);
    write_saved(&mut out, saved)?;
    out.into_inner()?.finish()
}

/// Serializes transactions in the `mempool.dat` format.
///
/// # Errors
/// Returns any error from `out`.
pub fn write_saved<'a>(
    out: &mut impl Write,
    saved: impl Iterator<Item = &'a Saved>,
) -> io::Result<()> {
    out.write_all(MAGIC)?;
    for Saved { tx, time, priority, local } in saved {
        let bytes = tx.to_bytes();
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let mut record = Vec::with_capacity(RECORD_HEADER_LEN + bytes.len() + CHECKSUM_LEN);
        record.extend_from_slice(&length.to_le_bytes());
        record.extend_from_slice(&time.to_le_bytes());
        record.extend_from_slice(&priority.to_le_bytes());
        record.push(u8::from(*local));
        record.extend_from_slice(&bytes);
        let checksum = sha256d(&record);
        record.extend_from_slice(&checksum[..CHECKSUM_LEN]);
        out.write_all(&record)?;
    }
    Ok(())
}

/// Reads the mempool file with [`read_saved`]. A missing file is treated as empty.
///
/// # Errors
/// Returns any other I/O error.
pub(super) fn load(path: &Path) -> io::Result<(Vec<Saved>, Option<&'static str>)> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok((Vec::new(), None)),
        Err(error) => return Err(error),
    };
    read_saved(&mut BufReader::new(file))
}

/// Parses the `mempool.dat` format. Returns the records before the first corruption, and a
/// description of the corruption if there is any.
///
/// # Errors
/// Returns any error from `input` except an unexpected end of file, which counts as corruption.
pub fn read_saved(input: &mut impl Read) -> io::Result<(Vec<Saved>, Option<&'static str>)> {
    let mut records = Vec::new();
    let corruption = match read_records(input, &mut records) {
        Ok(()) => None,
        Err(ReadError::Corrupt(description)) => Some(description),
        Err(ReadError::Io(error)) if error.kind() == ErrorKind::UnexpectedEof => {
            Some("unexpected end of file")
        }
        Err(ReadError::Io(error)) => return Err(error),
    };
    Ok((records, corruption))
}

/// Checks the file header, then appends to `records` until the end of the file or the first error.
fn read_records(input: &mut impl Read, records: &mut Vec<Saved>) -> Result<(), ReadError> {
    let mut magic = [0; MAGIC.len()];
    input.read_exact(&mut magic)?;
    if magic != *MAGIC {
        return Err(ReadError::Corrupt("invalid file header"));
    }
    while let Some(record) = read_record(input)? {
        records.push(record);
    }
    Ok(())
}

/// Reads the next record, or returns `None` at the end of the file.
fn read_record(input: &mut impl Read) -> Result<Option<Saved>, ReadError> {
    // The first byte is read alone, to distinguish the end of the file from a truncated record.
    let mut record = vec![0; RECORD_HEADER_LEN];
    if input.read(&mut record[..1])? == 0 {
        return Ok(None);
    }
    input.read_exact(&mut record[1..])?;

    let (length, rest) = record.split_first_chunk().expect("the record header has 21 bytes");
    let (time, rest) = rest.split_first_chunk().expect("17 bytes are left");
    let (priority, local) = rest.split_first_chunk().expect("8 bytes and 1 are left");
    let length = u32::from_le_bytes(*length);
    let time = u64::from_le_bytes(*time);
    let priority = i64::from_le_bytes(*priority);
    let local = match local {
        [0] => false,
        [1] => true,
        _ => return Err(ReadError::Corrupt("invalid local flag")),
    };
    if length > MAX_TX_BYTES {
        return Err(ReadError::Corrupt("transaction length out of range"));
    }

    let end = RECORD_HEADER_LEN + usize::try_from(length).expect("MAX_TX_BYTES fits in usize");
    record.resize(end + CHECKSUM_LEN, 0);
    input.read_exact(&mut record[RECORD_HEADER_LEN..])?;
    if sha256d(&record[..end])[..CHECKSUM_LEN] != record[end..] {
        return Err(ReadError::Corrupt("checksum mismatch"));
    }
    let tx = Transaction::from_bytes(&record[RECORD_HEADER_LEN..end])
        .map_err(|_| ReadError::Corrupt("malformed transaction"))?;
    Ok(Some(Saved { tx: Arc::new(tx), time, priority, local }))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::tests::model::{initial_coin, make_tx};
    use super::*;

    fn sample() -> Vec<Saved> {
        (0..5)
            .map(|number| Saved {
                tx: Arc::new(make_tx(&[initial_coin(number)], &[u64::from(number) + 1])),
                time: 1_000 + u64::from(number),
                priority: i64::from(number) - 2,
                local: number % 2 == 0,
            })
            .collect()
    }

    /// Covers scenario T13.
    #[test]
    fn mempool_file_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mempool.dat");
        assert_eq!(load(&path).unwrap(), (Vec::new(), None));
        for saved in [sample(), Vec::new()] {
            save(&path, saved.iter()).unwrap();
            assert_eq!(load(&path).unwrap(), (saved, None));
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    /// Covers scenario T13.
    #[test]
    fn corrupt_file_yields_the_intact_records() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mempool.dat");
        let saved = sample();
        save(&path, saved.iter()).unwrap();
        let good = fs::read(&path).unwrap();
        for at in 0..good.len() {
            fs::write(&path, &good[..at]).unwrap();
            let (cut, corruption) = load(&path).unwrap();
            assert_eq!(cut, saved[..cut.len()], "cut at {at}");
            let whole = cut.len() == saved.len();
            let between = (good.len() - MAGIC.len()) / saved.len();
            let is_boundary = at >= MAGIC.len() && (at - MAGIC.len()).is_multiple_of(between);
            assert!(!whole && corruption.is_none() == is_boundary, "cut at {at}");

            let mut flipped = good.clone();
            flipped[at] ^= 1;
            fs::write(&path, &flipped).unwrap();
            let (kept, corruption) = load(&path).unwrap();
            assert_eq!(kept, saved[..kept.len()], "flipped at {at}");
            assert!(corruption.is_some() && kept.len() < saved.len(), "flipped at {at}");
        }
    }
}
