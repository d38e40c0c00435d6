//! Reads of single confirmed transactions.
//!
//! The transaction index names a block and a position in it, and the block is one value of up to
//! megabytes. The first lookup in a block verifies its checksum and records where its transactions
//! start. Later lookups touch only the bytes near their transaction, and verify its txid instead.

use std::collections::HashMap;
use std::sync::Arc;

use itertools::Either;
use quarry_core::primitives::{BlockHash, Decode, Transaction, TxOffsets, Txid};
use quarry_core::util::limits::small_in_unit_tests;
use quarry_core::util::sync::lock;
use rocksdb::{DBPinnableSlice, IteratorMode, PrefixRange};

use super::Store;
use crate::storage::checksum;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column};
use crate::storage::records::TransactionRecord;

/// Consecutive lookups in one block after which its body is copied. With fewer, random lookups
/// would often pay for a copy that they never use.
const LOOKUPS_BEFORE_COPY: usize = 4;

/// Maximum number of cached layouts. That of a full 1 MB block of ordinary transactions takes 2 KB.
fn max_layouts() -> usize {
    small_in_unit_tests(256, 4)
}

/// The blocks in which transactions were recently looked up. A block's hash determines its height
/// and its body, so nothing here becomes stale.
#[derive(Default)]
pub(super) struct RecentBlocks {
    layouts: HashMap<BlockHash, Arc<Layout>>,
    last: LastBlock,
}

/// Where a block's transactions are stored.
struct Layout {
    height: u32,
    offsets: TxOffsets,
}

/// The block of the latest lookup. Indexers read a block's transactions one after another, and
/// RocksDB copies the whole body each time, unless the body is in its block cache.
#[derive(Default)]
struct LastBlock {
    hash: BlockHash,
    /// Number of consecutive lookups in the block.
    lookups: usize,
    /// A copy of the block's [`BodyEntry`].
    entry: Option<Arc<[u8]>>,
}

/// A serialized block, followed by its checksum.
type BodyEntry<'db> = Either<Arc<[u8]>, DBPinnableSlice<'db>>;

impl Store {
    /// Returns up to `count` IDs of confirmed transactions that are displayed with `tail` at the end.
    pub(crate) fn txids_ending_in(
        &self,
        tail: &[u8],
        count: usize,
    ) -> Result<Vec<Txid>, StorageError> {
        // A txid is displayed in reverse, so the tail is the start of the key.
        let prefix = PrefixRange(tail.iter().rev().copied().collect::<Vec<_>>());
        self.entries_within(column::TRANSACTIONS, prefix, IteratorMode::Start)
            .take(count)
            .map(|entry| {
                let (key, _) = entry?;
                <Txid as Decode>::from_bytes(&key)
                    .map_err(|_| StorageError::malformed(column::TRANSACTIONS, &key))
            })
            .collect()
    }

    /// Looks up the location of a confirmed transaction.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn transaction(&self, txid: &Txid) -> Result<Option<TransactionRecord>, StorageError> {
        let malformed = || StorageError::malformed(column::TRANSACTIONS, txid.as_bytes());
        self.get(column::TRANSACTIONS, txid.as_bytes())?
            .map(|entry| TransactionRecord::parse(&entry).ok_or_else(malformed))
            .transpose()
    }

    /// Reads the transaction `txid` at its location, and returns it with the height of its block.
    /// `None` if the block is not stored.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn body_transaction(
        &self,
        txid: &Txid,
        location: &TransactionRecord,
    ) -> Result<Option<(Transaction, u32)>, StorageError> {
        let hash = &location.block;
        let cached_layout = lock(&self.recent_blocks).layouts.get(hash).cloned();
        let height = match &cached_layout {
            Some(layout) => layout.height,
            None => match self.header(hash)? {
                Some(record) => record.height,
                None => return Ok(None),
            },
        };
        let key = keys::block(height, hash);
        let Some(entry) = self.body_entry(hash, &key)? else {
            return Ok(None);
        };
        let verified_body = || checksum::verify(column::BODIES, &key, &entry);
        let layout = match cached_layout {
            Some(layout) => layout,
            None => self.cache_layout(hash, height, verified_body()?)?,
        };

        if let Ok(Some(tx)) = layout.offsets.transaction(&entry, location.index as usize)
            && tx.txid() == *txid
        {
            return Ok(Some((tx, height)));
        }
        // Either the body or the index is corrupt.
        verified_body()?;
        let reason =
            format!("block {hash} does not have the transaction at index {}", location.index);
        Err(StorageError::corrupt(column::TRANSACTIONS, txid.as_bytes(), reason))
    }

    /// Reads the entry `key` of the block `hash`, from the last block's copy if possible.
    fn body_entry(
        &self,
        hash: &BlockHash,
        key: &[u8],
    ) -> Result<Option<BodyEntry<'_>>, StorageError> {
        let mut recent = lock(&self.recent_blocks);
        if recent.last.hash != *hash {
            recent.last = LastBlock { hash: *hash, lookups: 0, entry: None };
        }
        if let Some(entry) = &recent.last.entry {
            return Ok(Some(Either::Left(Arc::clone(entry))));
        }
        recent.last.lookups += 1;
        let lookups = recent.last.lookups;
        drop(recent);

        let Some(entry) = self.get_unverified(column::BODIES, key)? else {
            return Ok(None);
        };
        if lookups >= LOOKUPS_BEFORE_COPY {
            checksum::verify(column::BODIES, key, &entry)?;
            let copy = Some(Arc::from(&*entry));
            lock(&self.recent_blocks).last = LastBlock { hash: *hash, lookups, entry: copy };
        }
        Ok(Some(Either::Right(entry)))
    }

    /// Locates the transactions in a verified `body`, and caches the result.
    fn cache_layout(
        &self,
        hash: &BlockHash,
        height: u32,
        body: &[u8],
    ) -> Result<Arc<Layout>, StorageError> {
        let offsets = TxOffsets::of(body)
            .map_err(|error| StorageError::undecodable(column::BODIES, hash.as_bytes(), &error))?;
        let layout = Arc::new(Layout { height, offsets });
        let layouts = &mut lock(&self.recent_blocks).layouts;
        if layouts.len() >= max_layouts() {
            layouts.clear();
        }
        layouts.insert(*hash, Arc::clone(&layout));
        Ok(layout)
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::ChainSpec;
    use quarry_core::primitives::{Block, BlockUndo, ChainId, Encode, HEADER_LEN, Work};
    use tempfile::TempDir;

    use super::*;
    use crate::storage::{BodyState, Durability, HeaderRecord};

    const TRANSACTIONS_PER_BLOCK: u32 = 20;

    /// A database whose block at each height is the one at that index in the returned list.
    fn store_with_blocks(count: usize) -> (TempDir, Store, Vec<Block>) {
        let dir = TempDir::new().unwrap();
        let store = Store::open(dir.path(), &ChainId::ZERO, "spec").unwrap();
        let genesis = ChainSpec::regtest().genesis_block();
        let mut blocks = Vec::new();
        let mut batch = store.batch();
        for height in (0..).take(count) {
            let mut block = Block { header: genesis.header, transactions: Vec::new() };
            block.header.nonce = height;
            for index in 0..TRANSACTIONS_PER_BLOCK {
                let lock_time = height * TRANSACTIONS_PER_BLOCK + index;
                block
                    .transactions
                    .push(Transaction { lock_time, ..genesis.transactions[0].clone() });
            }
            let record = HeaderRecord {
                header: block.header,
                height,
                chainwork: Work::ZERO,
                base: block.header.bits,
                latest_time: block.header.time,
                state: BodyState::Connected,
                received: Some(0),
                tx_count: Some(TRANSACTIONS_PER_BLOCK),
            };
            let txids: Vec<_> = block.transactions.iter().map(Transaction::txid).collect();
            batch.put_header(&block.hash(), &record);
            batch.put_body(&block.hash(), height, &block.to_bytes());
            batch.put_active(&block.hash(), height, &BlockUndo::default(), &txids);
            blocks.push(block);
        }
        store.commit(batch, Durability::Buffered).unwrap();
        (dir, store, blocks)
    }

    fn look_up(store: &Store, tx: &Transaction) -> Result<(Transaction, u32), StorageError> {
        let location = store.transaction(&tx.txid())?.unwrap();
        Ok(store.body_transaction(&tx.txid(), &location)?.unwrap())
    }

    fn corrupt_column<T: std::fmt::Debug>(result: Result<T, StorageError>) -> &'static str {
        match result {
            Err(StorageError::Damaged { column, .. }) => column,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the key and the entry of the block at height 0.
    fn first_body(store: &Store, blocks: &[Block]) -> (Vec<u8>, Vec<u8>) {
        let key = keys::block(0, &blocks[0].hash());
        (key.to_vec(), store.get_unverified(column::BODIES, &key).unwrap().unwrap().to_vec())
    }

    #[test]
    fn lookups_in_more_blocks_than_the_cache_holds_are_right() {
        let (_dir, store, blocks) = store_with_blocks(max_layouts() + 1);
        for index in 0..TRANSACTIONS_PER_BLOCK as usize {
            for (height, block) in (0..).zip(&blocks) {
                let tx = &block.transactions[index];
                assert_eq!(look_up(&store, tx).unwrap(), (tx.clone(), height));
                let recent = lock(&store.recent_blocks);
                assert!((1..=max_layouts()).contains(&recent.layouts.len()));
                assert!(recent.last.entry.is_none());
            }
        }
    }

    #[test]
    fn consecutive_lookups_in_a_block_stop_reading_it() {
        let (_dir, store, blocks) = store_with_blocks(2);
        for (height, block) in (0..).zip(&blocks) {
            for (index, tx) in block.transactions.iter().enumerate() {
                if index == LOOKUPS_BEFORE_COPY {
                    store.delete_raw(column::HEADERS, block.hash().as_bytes());
                    store.delete_raw(column::BODIES, &keys::block(height, &block.hash()));
                }
                assert_eq!(look_up(&store, tx).unwrap(), (tx.clone(), height));
            }
        }
    }

    #[test]
    fn corruption_elsewhere_in_a_block_fails_its_first_lookup_and_is_not_cached() {
        let (_dir, store, blocks) = store_with_blocks(1);
        let (key, entry) = first_body(&store, &blocks);
        let mut changed = entry.clone();
        changed[entry.len() / 2] ^= 0x10;
        store.put_raw(column::BODIES, &key, &changed);
        for _ in 0..=LOOKUPS_BEFORE_COPY {
            assert_eq!(corrupt_column(look_up(&store, &blocks[0].transactions[0])), column::BODIES);
        }
        store.put_raw(column::BODIES, &key, &entry);
        for tx in &blocks[0].transactions {
            assert_eq!(look_up(&store, tx).unwrap().0, *tx);
        }
    }

    #[test]
    fn corruption_of_a_transaction_is_detected_with_a_cached_layout() {
        let (_dir, store, blocks) = store_with_blocks(2);
        let (key, entry) = first_body(&store, &blocks);
        let tx = &blocks[0].transactions[0];
        look_up(&store, tx).unwrap();
        let start = HEADER_LEN + 1;
        for at in start..start + tx.encoded_len() {
            let mut changed = entry.clone();
            changed[at] ^= 0x10;
            store.put_raw(column::BODIES, &key, &changed);
            assert_eq!(corrupt_column(look_up(&store, tx)), column::BODIES, "byte {at}");
            // Consecutive lookups would verify the checksum for the copy.
            look_up(&store, &blocks[1].transactions[0]).unwrap();
        }
        store.put_raw(column::BODIES, &key, &entry[..3]);
        assert_eq!(corrupt_column(look_up(&store, tx)), column::BODIES);
    }

    #[test]
    fn wrong_index_entry_is_reported_as_corruption() {
        let (_dir, store, blocks) = store_with_blocks(1);
        let txid = blocks[0].transactions[0].txid();
        for index in [1, TRANSACTIONS_PER_BLOCK] {
            let location = TransactionRecord { block: blocks[0].hash(), index };
            assert_eq!(
                corrupt_column(store.body_transaction(&txid, &location)),
                column::TRANSACTIONS
            );
        }
    }
}
