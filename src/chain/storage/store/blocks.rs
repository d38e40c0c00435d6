//! Reads of single blocks: their headers, bodies, undo data and signature hints.

use quarry_core::primitives::{Block, BlockHash, BlockUndo, Decode, Txid};
use rocksdb::{IteratorMode, PrefixRange};

use super::{Durability, Store};
use crate::storage::codec;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column};
use crate::storage::records::{HeaderRecord, decode_header};

/// A decoded block with its txids and its serialized size.
pub(crate) struct HashedBody {
    pub block: Block,
    pub txids: Vec<Txid>,
    pub encoded_len: usize,
}

impl Store {
    /// Reads a header record.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn header(&self, hash: &BlockHash) -> Result<Option<HeaderRecord>, StorageError> {
        self.get(column::HEADERS, hash.as_bytes())?
            .map(|bytes| decode_header(hash.as_bytes(), &bytes))
            .transpose()
    }

    /// Iterates over all header records, in unspecified order.
    pub fn headers(&self) -> impl Iterator<Item = Result<(BlockHash, HeaderRecord), StorageError>> {
        self.entries(column::HEADERS, IteratorMode::Start).map(|entry| {
            let (key, value) = entry?;
            let hash = parse_hash(column::HEADERS, &key, &key)?;
            Ok((hash, decode_header(&key, &value)?))
        })
    }

    /// Returns up to `count` hashes of known headers that are displayed with `tail` at the end.
    pub(crate) fn hashes_ending_in(
        &self,
        tail: &[u8],
        count: usize,
    ) -> Result<Vec<BlockHash>, StorageError> {
        // Hashes are displayed in reverse, so the tail is the start of the key.
        let prefix = PrefixRange(tail.iter().rev().copied().collect::<Vec<_>>());
        self.entries_within(column::HEADERS, prefix, IteratorMode::Start)
            .take(count)
            .map(|entry| {
                let (key, value) = entry?;
                Ok(decode_header(&key, &value)?.header.hash())
            })
            .collect()
    }

    /// The hash of the active chain's block at a height.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn hash_at(&self, height: u32) -> Result<Option<BlockHash>, StorageError> {
        let key = height.to_be_bytes();
        self.get(column::HEIGHTS, &key)?
            .map(|bytes| parse_hash(column::HEIGHTS, &key, &bytes))
            .transpose()
    }

    /// Reads a block's entry from a column family keyed by height and hash.
    fn get_by_block(
        &self,
        column: &'static str,
        hash: &BlockHash,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        match self.header(hash)? {
            Some(record) => self.get(column, &keys::block(record.height, hash)),
            None => Ok(None),
        }
    }

    /// Reads a block's consensus serialization.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn raw_body(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        self.get_by_block(column::BODIES, hash)
    }

    /// Reads a block.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn body(&self, hash: &BlockHash) -> Result<Option<Block>, StorageError> {
        match self.header(hash)? {
            Some(record) => self.body_at(hash, record.height),
            None => Ok(None),
        }
    }

    /// Like [`Self::body`], but saves the lookup of the height.
    pub(crate) fn body_at(
        &self,
        hash: &BlockHash,
        height: u32,
    ) -> Result<Option<Block>, StorageError> {
        let Some(bytes) = self.get(column::BODIES, &keys::block(height, hash))? else {
            return Ok(None);
        };
        let block = Block::from_bytes(&bytes)
            .map_err(|error| StorageError::undecodable(column::BODIES, hash.as_bytes(), &error))?;
        Ok(Some(block))
    }

    /// Reads a block with its txids and serialized size.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn body_hashed(&self, hash: &BlockHash) -> Result<Option<HashedBody>, StorageError> {
        let Some(bytes) = self.raw_body(hash)? else {
            return Ok(None);
        };
        let (block, txids) = Block::from_bytes_hashed(&bytes)
            .map_err(|error| StorageError::undecodable(column::BODIES, hash.as_bytes(), &error))?;
        Ok(Some(HashedBody { block, txids, encoded_len: bytes.len() }))
    }

    /// Reads the undo data of an active-chain block.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn undo(&self, hash: &BlockHash) -> Result<Option<BlockUndo>, StorageError> {
        self.get_by_block(column::UNDO, hash)?
            .map(|bytes| codec::decode(column::UNDO, hash.as_bytes(), &bytes))
            .transpose()
    }

    /// Reads a block's signature hints. `None` if the block was stored without them.
    pub(crate) fn hints(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        match self.header(hash)? {
            Some(record) => self.get(column::BODIES, &keys::hints(record.height, hash)),
            None => Ok(None),
        }
    }

    /// Replaces the hints of every block by `change(hints)`, or deletes them if that is empty, and
    /// returns the number of blocks that had hints. Benchmarks and tests use it to make a peer that
    /// serves wrong hints or none.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn rewrite_hints(
        &self,
        change: impl Fn(Vec<u8>) -> Vec<u8>,
    ) -> Result<usize, StorageError> {
        let mut count = 0;
        for entry in self.entries(column::BODIES, IteratorMode::Start) {
            let (key, value) = entry?;
            if !keys::is_hints(&key) {
                continue;
            }
            let mut batch = self.batch();
            match &change(value)[..] {
                [] => batch.delete(column::BODIES, &key),
                hints => batch.put(column::BODIES, &key, hints),
            }
            self.commit(batch, Durability::Buffered)?;
            count += 1;
        }
        self.flush()?;
        Ok(count)
    }
}

/// Parses a block hash that is the key or the value of the entry `key` in `column`.
pub(super) fn parse_hash(
    column: &'static str,
    key: &[u8],
    bytes: &[u8],
) -> Result<BlockHash, StorageError> {
    let bytes =
        bytes.try_into().map_err(|_| StorageError::corrupt(column, key, "not a hash".into()))?;
    Ok(BlockHash::from_bytes(bytes))
}
