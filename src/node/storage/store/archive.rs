//! The entries that let a node start without reading the old headers of its active chain.
//!
//! The lowest blocks of the active chain are *archived*: each has a [`BlockSummary`], and the block
//! index reads it on demand. All other headers are found at startup through two lists.
//!
//! # Invariants
//! - Every stored header is in the list by height.
//! - The side list has every header at an archived height that is not on the active chain, and no
//!   archived block.
//! - The batch that disconnects an archived block also lowers the number of archived blocks.

use std::ops::Range;

use itertools::Itertools;
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;
use quarry_core::util::progress::ProgressLog;
use rocksdb::IteratorMode;

use super::{Durability, SCHEMA_VERSION, Store};
use crate::storage::codec;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column, meta};
use crate::storage::records::{BlockSummary, HeaderRecord, ListedHeader};

/// Headers per write batch of the upgrade from schema 3.
const UPGRADE_BATCH: usize = if cfg!(test) { 7 } else { 10_000 };

impl Store {
    /// Reads the number of archived blocks, which is also the lowest height that is not archived.
    pub(crate) fn archived_count(&self) -> Result<u32, StorageError> {
        let bytes = self.get(column::META, meta::ARCHIVED)?;
        bytes.map_or(Ok(0), |it| codec::decode(column::META, meta::ARCHIVED, &it))
    }

    /// Reads the summary of an archived block.
    pub(crate) fn summary(&self, height: u32) -> Result<BlockSummary, StorageError> {
        let key = keys::list_start(meta::SUMMARIES, height);
        let bytes = self.get(column::META, &key)?;
        let missing = || StorageError::corrupt(column::META, &key, "the entry is missing".into());
        codec::decode(column::META, &key, &bytes.ok_or_else(missing)?)
    }

    /// Iterates over the headers of all branches within `heights`, lowest first.
    pub(crate) fn headers_at(
        &self,
        heights: Range<u32>,
    ) -> impl Iterator<Item = Result<ListedHeader, StorageError>> {
        self.list(meta::BY_HEIGHT, heights).map(|entry| {
            let (height, hash, value) = entry?;
            let (time, tx_count) = codec::decode(column::META, hash.as_bytes(), &value)?;
            Ok(ListedHeader {
                hash,
                height,
                time,
                tx_count,
            })
        })
    }

    /// Reads all headers except those of archived blocks, lowest first.
    pub(crate) fn unarchived_headers(
        &self,
    ) -> Result<Vec<(BlockHash, HeaderRecord)>, StorageError> {
        let count = self.archived_count()?;
        let side = self.list(meta::SIDE, 0..count);
        let listed = side.chain(self.list(meta::BY_HEIGHT, count..u32::MAX));
        let records = listed.map(|entry| {
            let (_, hash, _) = entry?;
            let record = self.header(&hash)?.ok_or_else(|| {
                let reason = "the header is missing".to_owned();
                StorageError::corrupt(column::HEADERS, hash.as_bytes(), reason)
            })?;
            Ok((hash, record))
        });
        records.collect()
    }

    fn list(
        &self,
        list: u8,
        heights: Range<u32>,
    ) -> impl Iterator<Item = Result<(u32, BlockHash, Vec<u8>), StorageError>> {
        let range = keys::list_start(list, heights.start)..keys::list_start(list, heights.end);
        let entries = self.entries_within(column::META, range, IteratorMode::Start);
        entries.map(|entry| {
            let (key, value) = entry?;
            let malformed = || StorageError::corrupt(column::META, &key, "malformed key".into());
            let (height, hash) = keys::parse_listed(&key).ok_or_else(malformed)?;
            Ok((height, hash, value))
        })
    }

    /// Upgrades schema 3, which lacks the list by height. Entries are only added, and the version
    /// changes last, so an interrupted upgrade leaves a valid database of schema 3.
    pub(super) fn upgrade(&self) -> Result<(), StorageError> {
        let total = self.coin_stats()?.map_or(0, |stats| stats.height);
        let (mut progress, mut done) = (ProgressLog::start(), 0);
        for headers in &self.headers().chunks(UPGRADE_BATCH) {
            let mut batch = self.batch();
            for header in headers {
                let (hash, record) = header?;
                batch.list_header(&hash, &record);
                done += 1;
            }
            self.commit(batch, Durability::Buffered)?;
            progress.log("upgrading the chain database", done, total.into());
        }
        // The old files have no Bloom filters, so each lookup would read all those of level 0.
        self.compact(column::HEADERS);
        let mut batch = self.batch();
        batch.put(column::META, meta::SCHEMA, &SCHEMA_VERSION.to_be_bytes());
        self.commit(batch, Durability::Synced)?;
        log::warn!("upgraded the chain database to schema 4, which earlier releases cannot open");
        Ok(())
    }

    /// Removes what schema 4 has added, for tests of the upgrade.
    #[cfg(test)]
    pub(crate) fn downgrade(&self) {
        let lists = [meta::BY_HEIGHT, meta::SIDE, meta::SUMMARIES];
        for (name, key, _) in self.dump() {
            if name == column::META && (lists.contains(&key[0]) || key == meta::ARCHIVED) {
                self.delete_raw(name, &key);
            }
        }
        self.put_raw(column::META, meta::SCHEMA, &3_u32.to_be_bytes());
    }
}
