//! Reads the active chain in order of height, which is several times faster than a lookup per block.

use std::ops::Range;

use quarry_core::primitives::BlockHash;
use rocksdb::IteratorMode;

use super::Store;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column};

/// A serialized block.
pub struct StoredBlock {
    pub hash: BlockHash,
    pub body: Vec<u8>,
    /// Its signature hints, which are empty if it has none or if they cannot be read.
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
        // Bodies are never deleted, so the later iterator sees all that the earlier one names.
        let bodies = self.entries_within(column::BODIES, range, IteratorMode::Start);
        let mut bodies = bodies.peekable();
        hashes.zip(heights).map(move |(entry, height)| {
            let (key, hash) = entry?;
            let malformed = |_| StorageError::corrupt(column::HEIGHTS, &key, "not a hash".into());
            let hash = BlockHash::from_bytes(hash.try_into().map_err(malformed)?);
            // An unreadable entry may be another block's, so only the lookup below reports it.
            let mut find = |wanted: &[u8]| {
                while let Some(entry) =
                    bodies.next_if(|it| !matches!(it, Ok((key, _)) if **key > *wanted))
                {
                    if let Ok((key, value)) = entry
                        && *key == *wanted
                    {
                        return Some(value);
                    }
                }
                None
            };
            let key = keys::block(height, &hash);
            let missing =
                || StorageError::corrupt(column::BODIES, &key, "the body is missing".into());
            let body = match find(&key) {
                Some(body) => body,
                None => self.get(column::BODIES, &key)?.ok_or_else(missing)?,
            };
            let hints = find(&keys::hints(height, &hash)).unwrap_or_default();
            Ok(StoredBlock { hash, body, hints })
        })
    }
}
