//! Serialization of private database records, using `bincode` with a fixed configuration.
//!
//! Never used for consensus bytes or for anything that a peer sends.

use bincode::config::{Configuration, standard};
use bincode::error::DecodeError;
use serde::{Serialize, de::DeserializeOwned};

use super::error::StorageError;

/// Little-endian, variable-length integers.
const CONFIG: Configuration = standard();

/// Serializes a record.
pub(super) fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_into(record, &mut bytes);
    bytes
}

/// Appends a serialized record to `out`.
pub(super) fn encode_into<T: Serialize>(record: &T, out: &mut Vec<u8>) {
    bincode::serde::encode_into_std_write(record, out, CONFIG)
        .expect("records are plain data and encode into memory");
}

/// Deserializes a record, rejecting trailing bytes.
pub(super) fn decode<T: DeserializeOwned>(
    column: &'static str,
    key: &[u8],
    bytes: &[u8],
) -> Result<T, StorageError> {
    whole_record(column, key, bytes, bincode::serde::decode_from_slice(bytes, CONFIG))
}

/// Like [`decode`], but without `serde`, which reads a byte array one byte at a time.
pub(super) fn decode_fields<T: bincode::Decode<()>>(
    column: &'static str,
    key: &[u8],
    bytes: &[u8],
) -> Result<T, StorageError> {
    whole_record(column, key, bytes, bincode::decode_from_slice(bytes, CONFIG))
}

/// Returns the `decoded` record if it has used all of `bytes`.
fn whole_record<T>(
    column: &'static str,
    key: &[u8],
    bytes: &[u8],
    decoded: Result<(T, usize), DecodeError>,
) -> Result<T, StorageError> {
    match decoded {
        Ok((record, used)) if used == bytes.len() => Ok(record),
        Ok((_, used)) => {
            let reason = format!("{} trailing bytes after the record", bytes.len() - used);
            Err(StorageError::corrupt(column, key, reason))
        }
        Err(error) => Err(StorageError::corrupt(column, key, error.to_string())),
    }
}
