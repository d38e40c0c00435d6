//! Reads the active chain in order of height, which is several times faster than a lookup per
//! block.

use std::iter::Peekable;
use std::ops::Range;

use quarry_core::primitives::BlockHash;
use rocksdb::IteratorMode;

use super::blocks::parse_hash;
use super::{Entry, Store};
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column};

/// A serialized block.
pub struct StoredBlock {
    /// The block hash.
    pub hash: BlockHash,
    /// The consensus serialization.
    pub body: Vec<u8>,
    /// The hints that speed up the verification of the block's signatures. Empty if the block has
    /// none or if they cannot be read.
    pub hints: Vec<u8>,
}

impl Store {
    /// Iterates over the blocks within `heights` of the chain that is active during this call.
    pub(crate) fn active_blocks(
        &self,
        heights: Range<u32>,
    ) -> impl Iterator<Item = Result<StoredBlock, StorageError>> {
        let range = heights.start.to_be_bytes()..heights.end.to_be_bytes();
        let hashes = self.entries_within(column::HEIGHTS, range.clone(), IteratorMode::Start);
        // Bodies are never deleted, so this later iterator sees every block that `hashes` names.
        let mut bodies = self.entries_within(column::BODIES, range, IteratorMode::Start).peekable();
        hashes.zip(heights).map(move |(entry, height)| {
            let (height_key, value) = entry?;
            let hash = parse_hash(column::HEIGHTS, &height_key, &value)?;

            let body_key = keys::block(height, &hash);
            let body = match advance_to(&mut bodies, &body_key) {
                Some(body) => body,
                None => self.get(column::BODIES, &body_key)?.ok_or_else(|| {
                    StorageError::corrupt(column::BODIES, &body_key, "the body is missing".into())
                })?,
            };
            let hints = advance_to(&mut bodies, &keys::hints(height, &hash)).unwrap_or_default();
            Ok(StoredBlock { hash, body, hints })
        })
    }
}

/// Consumes the ascending `entries` up to the key `wanted`, and returns its value if it is there.
///
/// An unreadable entry is skipped, because it may belong to another block. If it is the wanted one,
/// a lookup of the key reports the error.
fn advance_to(
    entries: &mut Peekable<impl Iterator<Item = Result<Entry, StorageError>>>,
    wanted: &[u8],
) -> Option<Vec<u8>> {
    loop {
        if let Ok((key, _)) = entries.peek()?
            && **key > *wanted
        {
            return None;
        }
        if let Ok((key, value)) = entries.next()?
            && *key == *wanted
        {
            return Some(value);
        }
    }
}
