//! Per-value checksums: a CRC-32 (IEEE 802.3) of the column family name, key and value, appended to
//! the value.
//!
//! RocksDB's checksums cover its table blocks and WAL records, so they detect disk errors. This one
//! is end-to-end: it also detects a value that was changed or moved to another key by any other
//! means. It does not protect against an attacker who recomputes it.

use super::error::StorageError;
use super::keys::{column, meta};

/// Length of a checksum in bytes.
const LEN: usize = size_of::<u32>();

/// Whether an entry has a checksum. Only the schema version has none, so that older programs can
/// read it.
fn has_checksum(column: &str, key: &[u8]) -> bool {
    column != column::META || key != meta::SCHEMA
}

fn checksum(column: &str, key: &[u8], value: &[u8]) -> [u8; LEN] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(column.as_bytes());
    // A zero byte separates the name, whose length varies, from the key.
    hasher.update(&[0]);
    hasher.update(key);
    hasher.update(value);
    hasher.finalize().to_le_bytes()
}

/// The checksum to append to `value`, if the entry has one.
pub(super) fn suffix(column: &'static str, key: &[u8], value: &[u8]) -> Option<[u8; LEN]> {
    has_checksum(column, key).then(|| checksum(column, key, value))
}

/// Verifies the checksum of a stored value and returns the value without it.
pub(super) fn verify<'v>(
    column: &'static str,
    key: &[u8],
    entry: &'v [u8],
) -> Result<&'v [u8], StorageError> {
    if !has_checksum(column, key) {
        return Ok(entry);
    }
    let Some((value, stored)) = entry.split_last_chunk::<LEN>() else {
        let reason = format!("the value is too short for a checksum ({} bytes)", entry.len());
        return Err(StorageError::corrupt(column, key, reason));
    };
    let computed = checksum(column, key, value);
    if *stored == computed {
        return Ok(value);
    }
    let reason = format!(
        "checksum mismatch: computed {}, stored {}",
        hex::encode(computed),
        hex::encode(stored)
    );
    Err(StorageError::corrupt(column, key, reason))
}
