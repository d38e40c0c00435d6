//! The line format of a wallet's two append-only files, the journal and the history.
//!
//! A line consists of a hex checksum, a space and an entry in JSON. The checksum covers the wallet
//! ID and the entry, so readers recognize corrupt lines and another wallet's lines.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader};
use std::path::Path;

use quarry_core::primitives::{PubkeyHash, sha256d};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::io;
use crate::error::WalletError;

/// Length of a line's checksum in bytes, before hex encoding.
const CHECKSUM_BYTES: usize = 8;
/// Length of a line's checksum in hex digits.
const CHECKSUM_DIGITS: usize = 2 * CHECKSUM_BYTES;

/// Appends the line of `entry` to `bytes`, including its newline.
pub(crate) fn write_line(bytes: &mut Vec<u8>, wallet: &PubkeyHash, entry: &impl Serialize) {
    // Leave room for the checksum and the space, so that the JSON can be written in place.
    let checksum_start = bytes.len();
    let checksum_end = checksum_start + CHECKSUM_DIGITS;
    let json_start = checksum_end + 1;
    bytes.resize(json_start, b' ');
    serde_json::to_writer(&mut *bytes, entry)
        .expect("strings and numbers always serialize to JSON");

    let checksum = checksum(wallet, &bytes[json_start..]);
    bytes[checksum_start..checksum_end].copy_from_slice(&checksum);
    bytes.push(b'\n');
}

/// Parses a line without its newline. Returns `None` if it is corrupt or belongs to another wallet.
pub(super) fn parse_line<T: DeserializeOwned>(wallet: &PubkeyHash, line: &[u8]) -> Option<T> {
    let (stored_checksum, rest) = line.split_at_checked(CHECKSUM_DIGITS)?;
    let json = rest.strip_prefix(b" ")?;
    if checksum(wallet, json) != stored_checksum {
        return None;
    }
    serde_json::from_slice(json).ok()
}

/// Returns whether the journal or history at `path` has a line that this wallet has written.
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

/// Returns the start of the double SHA-256 of the wallet ID and `json`, in hex.
fn checksum(wallet: &PubkeyHash, json: &[u8]) -> [u8; CHECKSUM_DIGITS] {
    let hash = sha256d(&[wallet.as_bytes().as_slice(), json].concat());
    let mut digits = [0; CHECKSUM_DIGITS];
    hex::encode_to_slice(&hash[..CHECKSUM_BYTES], &mut digits).expect("a byte has two digits");
    digits
}
