//! Helpers that check list counts, fixed lengths and consensus-serialized fields.

use prost::encoding::{DecodeContext, decode_key, skip_field};
use quarry_core::primitives::Decode;

use super::error::WireError;

/// Rejects a message in which the repeated field `tag` occurs more than `limit` times.
///
/// prost would build the whole list first. An empty entry takes two bytes on the wire but 24 in
/// memory, so an 8 MiB response could use 100 MB. This check allocates nothing.
pub(super) fn check_count(
    mut bytes: &[u8],
    tag: u32,
    field: &'static str,
    limit: usize,
) -> Result<(), WireError> {
    let mut count = 0;
    while !bytes.is_empty() {
        let (key, wire_type) = decode_key(&mut bytes)?;
        skip_field(wire_type, key, &mut bytes, DecodeContext::default())?;
        if key == tag {
            count += 1;
            check_limit(field, count, limit)?;
        }
    }
    Ok(())
}

/// Checks that `size`, in entries or bytes, does not exceed `limit`.
pub(super) fn check_limit(field: &'static str, size: usize, limit: usize) -> Result<(), WireError> {
    if size > limit {
        return Err(WireError::TooLarge { field, limit, found: size });
    }
    Ok(())
}

/// Checks that a field, such as a hash, has exactly 32 bytes.
pub(super) fn array32(field: &'static str, bytes: &[u8]) -> Result<[u8; 32], WireError> {
    bytes.try_into().map_err(|_| WireError::Length { field, expected: 32, found: bytes.len() })
}

/// Concatenates items of `N` bytes into one field.
pub(super) fn join<T: Copy, const N: usize>(items: &[T], encode: fn(T) -> [u8; N]) -> Vec<u8> {
    items.iter().copied().flat_map(encode).collect()
}

/// Splits a field into at most `limit` items of `N` bytes.
pub(super) fn split<T, const N: usize>(
    field: &'static str,
    bytes: &[u8],
    limit: usize,
    decode: fn([u8; N]) -> T,
) -> Result<Vec<T>, WireError> {
    check_limit(field, bytes.len() / N, limit)?;
    Ok(chunks(field, bytes)?.iter().copied().map(decode).collect())
}

/// Divides a field into items of `N` bytes. Fails if the last one is incomplete.
pub(super) fn chunks<'a, const N: usize>(
    field: &'static str,
    bytes: &'a [u8],
) -> Result<&'a [[u8; N]], WireError> {
    match bytes.as_chunks() {
        (items, []) => Ok(items),
        (_, rest) => Err(WireError::Length { field, expected: N, found: rest.len() }),
    }
}

/// Deserializes a consensus type that must occupy all of `bytes`.
pub(super) fn consensus<T: Decode>(what: &'static str, bytes: &[u8]) -> Result<T, WireError> {
    T::from_bytes(bytes).map_err(|source| WireError::Consensus { what, source })
}
