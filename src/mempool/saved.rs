//! The format of `mempool.dat`, which preserves the mempool across restarts.
//!
//! The file starts with [`MAGIC`]. Each record then holds, little-endian:
//! 1. The transaction's length (u32).
//! 2. Its arrival time (u64, Unix seconds).
//! 3. Its fee delta (i64, satoshis).
//! 4. Whether it was submitted locally (u8).
//! 5. The serialized transaction.
//! 6. The first 4 bytes of the SHA-256d of the preceding fields.
//!
//! The file is not trusted: every transaction is revalidated on load, and reading stops at the
//! first corrupt record.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use crate::os::files::{NewFile, Readers};
use crate::primitives::{Decode, Encode, Transaction, sha256d};

/// File type and format version.
const HEAD: &[u8; 16] = b"quarry mempool 2";
/// Length of the record fields that precede the transaction.
const RECORD_HEAD: usize = 4 + 8 + 8 + 1;
const CHECKSUM: usize = 4;
/// No valid transaction is larger, so a greater length indicates corruption.
const MAX_TX_BYTES: u32 = 4_000_000;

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

/// Writes the mempool file atomically.
///
/// # Errors
/// Returns any I/O error.
pub(super) fn save<'a>(path: &Path, saved: impl Iterator<Item = &'a Saved>) -> io::Result<()> {
    let mut out = BufWriter::new(NewFile::create(path, Readers::AsUsual)?);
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
    out.write_all(HEAD)?;
    for Saved {
        tx,
        time,
        priority,
        local,
    } in saved
    {
        let bytes = tx.to_bytes();
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let mut record = Vec::with_capacity(RECORD_HEAD + bytes.len() + CHECKSUM);
        record.extend_from_slice(&length.to_le_bytes());
        record.extend_from_slice(&time.to_le_bytes());
        record.extend_from_slice(&priority.to_le_bytes());
        record.push(u8::from(*local));
        record.extend_from_slice(&bytes);
        let checksum = sha256d(&record);
        record.extend_from_slice(&checksum[..CHECKSUM]);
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
    let mut saved = Vec::new();
    let damage = loop {
        match next(input, saved.is_empty()) {
            Ok(Some(one)) => saved.push(one),
            Ok(None) => break None,
            Err(Unreadable::Damaged(what)) => break Some(what),
            Err(Unreadable::Disk(error)) if error.kind() == ErrorKind::UnexpectedEof => {
                break Some("unexpected end of file");
            }
            Err(Unreadable::Disk(error)) => return Err(error),
        }
    };
    Ok((saved, damage))
}

enum Unreadable {
    Damaged(&'static str),
    Disk(io::Error),
}

impl From<io::Error> for Unreadable {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

/// Reads the next record, or returns `None` at the end of the file.
fn next(input: &mut impl Read, is_first: bool) -> Result<Option<Saved>, Unreadable> {
    if is_first {
        let mut head = [0; HEAD.len()];
        input.read_exact(&mut head)?;
        if head != *HEAD {
            return Err(Unreadable::Damaged("invalid file header"));
        }
    }
    let mut record = vec![0; RECORD_HEAD];
    if input.read(&mut record[..1])? == 0 {
        return Ok(None);
    }
    input.read_exact(&mut record[1..])?;
    let (length, rest) = record
        .split_first_chunk()
        .expect("the record header has 21 bytes");
    let length = u32::from_le_bytes(*length);
    let (time, rest) = rest.split_first_chunk().expect("17 bytes are left");
    let (priority, local) = rest.split_first_chunk().expect("8 bytes and 1 are left");
    let (time, priority) = (u64::from_le_bytes(*time), i64::from_le_bytes(*priority));
    let local = match local {
        [0] => false,
        [1] => true,
        _ => return Err(Unreadable::Damaged("invalid local flag")),
    };
    if length > MAX_TX_BYTES {
        return Err(Unreadable::Damaged("transaction length out of range"));
    }
    let end = RECORD_HEAD + usize::try_from(length).expect("MAX_TX_BYTES fits in usize");
    record.resize(end + CHECKSUM, 0);
    input.read_exact(&mut record[RECORD_HEAD..])?;
    if sha256d(&record[..end])[..CHECKSUM] != record[end..] {
        return Err(Unreadable::Damaged("checksum mismatch"));
    }
    let tx = Transaction::from_bytes(&record[RECORD_HEAD..end])
        .map_err(|_| Unreadable::Damaged("malformed transaction"))?;
    Ok(Some(Saved {
        tx: Arc::new(tx),
        time,
        priority,
        local,
    }))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::tests::model::{first_coin, payment};
    use super::*;

    fn some() -> Vec<Saved> {
        (0..5)
            .map(|number| Saved {
                tx: Arc::new(payment(&[first_coin(number)], &[u64::from(number) + 1])),
                time: 1_000 + u64::from(number),
                priority: i64::from(number) - 2,
                local: number % 2 == 0,
            })
            .collect()
    }

    #[test]
    fn t13_what_was_saved_is_loaded() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mempool.dat");
        assert_eq!(load(&path).unwrap(), (Vec::new(), None));
        for saved in [some(), Vec::new()] {
            save(&path, saved.iter()).unwrap();
            assert_eq!(load(&path).unwrap(), (saved, None));
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn t13_a_damaged_file_gives_what_is_whole() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mempool.dat");
        let saved = some();
        save(&path, saved.iter()).unwrap();
        let good = fs::read(&path).unwrap();
        for at in 0..good.len() {
            fs::write(&path, &good[..at]).unwrap();
            let (cut, damage) = load(&path).unwrap();
            assert_eq!(cut, saved[..cut.len()], "cut at {at}");
            let whole = cut.len() == saved.len();
            let between = (good.len() - HEAD.len()) / saved.len();
            let is_boundary = at >= HEAD.len() && (at - HEAD.len()).is_multiple_of(between);
            assert!(!whole && damage.is_none() == is_boundary, "cut at {at}");

            let mut flipped = good.clone();
            flipped[at] ^= 1;
            fs::write(&path, &flipped).unwrap();
            let (kept, damage) = load(&path).unwrap();
            assert_eq!(kept, saved[..kept.len()], "flipped at {at}");
            assert!(
                damage.is_some() && kept.len() < saved.len(),
                "flipped at {at}"
            );
        }
    }
}
