//! The entries that let a node start without reading its old headers.
//!
//! The lowest blocks of the active chain are *archived*: each has a [`BlockSummary`], and the block
//! index reads it on demand. The lowest headers of side branches are archived too, each with a
//! [`SideSummary`]. All other headers are found at startup through two lists in the `meta`
//! column family: the *list by height* and the *side list*.
//!
//! # Invariants
//! - Every stored header is in the list by height.
//! - The side list has every header at an archived height that is not on the active chain, and no
//!   archived block.
//! - The batch that disconnects an archived block also lowers the number of archived blocks.
//! - [`ArchivedSides`] is lowered before any write that would outdate a [`SideSummary`] below it.

use std::ops::Range;

use itertools::Itertools;
use quarry_core::primitives::BlockHash;
use quarry_core::util::limits::small_in_unit_tests;
use quarry_core::util::log;
use quarry_core::util::progress::ProgressLog;
use rocksdb::IteratorMode;
use serde::de::DeserializeOwned;

use super::{Durability, SCHEMA_VERSION, Store, UPGRADABLE_SCHEMA};
use crate::storage::codec;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column, meta};
use crate::storage::records::{
    ArchivedSides, BlockSummary, HeaderRecord, ListedHeader, ListedSide, SideSummary,
};

/// An entry of one of the lists of headers in the `meta` column family.
struct ListEntry {
    height: u32,
    hash: BlockHash,
    value: Vec<u8>,
}

/// Headers per write batch of the upgrade from schema 3.
fn upgrade_batch_len() -> usize {
    small_in_unit_tests(10_000, 7)
}

impl Store {
    /// Reads the number of archived blocks, which is also the lowest height that is not archived.
    pub(crate) fn archived_count(&self) -> Result<u32, StorageError> {
        Ok(self.meta_record(meta::ARCHIVED)?.unwrap_or(0))
    }

    /// Reads the summary of an archived block.
    pub(crate) fn summary(&self, height: u32) -> Result<BlockSummary, StorageError> {
        self.required_meta_record(&keys::list_start(meta::SUMMARIES, height))
    }

    /// Reads which headers of side branches are archived. Without a record, none are.
    pub(crate) fn archived_sides(&self) -> Result<ArchivedSides, StorageError> {
        Ok(self.meta_record(meta::ARCHIVED_SIDES)?.unwrap_or_default())
    }

    /// Reads the summary of an archived header of a side branch.
    pub(crate) fn side_summary(
        &self,
        hash: &BlockHash,
        height: u32,
    ) -> Result<SideSummary, StorageError> {
        self.required_meta_record(&keys::listed(meta::SIDE, height, hash))
    }

    fn meta_record<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StorageError> {
        self.get(column::META, key)?
            .map(|bytes| codec::decode(column::META, key, &bytes))
            .transpose()
    }

    fn required_meta_record<T: DeserializeOwned>(&self, key: &[u8]) -> Result<T, StorageError> {
        self.meta_record(key)?
            .ok_or_else(|| StorageError::corrupt(column::META, key, "the entry is missing".into()))
    }

    /// Iterates over the headers of side branches within `heights`, lowest first. They must all be
    /// archived.
    pub(crate) fn side_summaries(
        &self,
        heights: Range<u32>,
    ) -> impl Iterator<Item = Result<ListedSide, StorageError>> {
        self.list(meta::SIDE, heights).map(|entry| {
            let ListEntry { height, hash, value } = entry?;
            let summary = codec::decode(column::META, hash.as_bytes(), &value)?;
            Ok(ListedSide { hash, height, summary })
        })
    }

    /// Iterates over the headers within `heights`, lowest first, except for the archived blocks of
    /// the active chain.
    pub(crate) fn side_and_recent_headers(
        &self,
        heights: Range<u32>,
    ) -> Result<impl Iterator<Item = Result<(u32, BlockHash), StorageError>>, StorageError> {
        let first_recent = self.archived_count()?.clamp(heights.start, heights.end);
        let side = self.list(meta::SIDE, heights.start..first_recent);
        let recent = self.list(meta::BY_HEIGHT, first_recent..heights.end);
        Ok(side.chain(recent).map_ok(|entry| (entry.height, entry.hash)))
    }

    /// Iterates over the headers of all branches within `heights`, lowest first.
    pub(crate) fn headers_at(
        &self,
        heights: Range<u32>,
    ) -> impl Iterator<Item = Result<ListedHeader, StorageError>> {
        self.list(meta::BY_HEIGHT, heights).map(|entry| {
            let ListEntry { height, hash, value } = entry?;
            let (time, tx_count) = codec::decode(column::META, hash.as_bytes(), &value)?;
            Ok(ListedHeader { hash, height, time, tx_count })
        })
    }

    /// Reads all headers that are not archived, lowest first.
    pub(crate) fn unarchived_headers(
        &self,
    ) -> Result<Vec<(BlockHash, HeaderRecord)>, StorageError> {
        let min_height = self.archived_sides()?.below;
        let mut headers = Vec::new();
        for listed in self.side_and_recent_headers(min_height..u32::MAX)? {
            let (_, hash) = listed?;
            headers.push((hash, self.known_header(&hash)?));
        }
        Ok(headers)
    }

    /// Reads a header that must be stored. A missing header is reported as corruption.
    pub(crate) fn known_header(&self, hash: &BlockHash) -> Result<HeaderRecord, StorageError> {
        self.header(hash)?.ok_or_else(|| {
            let reason = "the header is missing".to_owned();
            StorageError::corrupt(column::HEADERS, hash.as_bytes(), reason)
        })
    }

    /// Iterates over the entries within `heights` of the list whose keys start with the byte
    /// `list`.
    fn list(
        &self,
        list: u8,
        heights: Range<u32>,
    ) -> impl Iterator<Item = Result<ListEntry, StorageError>> {
        let range = keys::list_start(list, heights.start)..keys::list_start(list, heights.end);
        self.entries_within(column::META, range, IteratorMode::Start).map(|entry| {
            let (key, value) = entry?;
            let malformed = || StorageError::corrupt(column::META, &key, "malformed key".into());
            let (height, hash) = keys::parse_listed(&key).ok_or_else(malformed)?;
            Ok(ListEntry { height, hash, value })
        })
    }

    /// Upgrades schema 3, which lacks the list by height, or schema 4, which has archived no side
    /// branch. Entries are only added, and the version changes last, so an interrupted upgrade
    /// leaves a valid database of the old schema.
    pub(super) fn upgrade(&self, from: u32) -> Result<(), StorageError> {
        if from == UPGRADABLE_SCHEMA {
            self.list_all_headers()?;
        }
        let mut batch = self.batch();
        batch.put(column::META, meta::SCHEMA, &SCHEMA_VERSION.to_be_bytes());
        self.commit(batch, Durability::Synced)?;
        log::warn!(
            "upgraded the chain database to schema {SCHEMA_VERSION}, which earlier releases \
             cannot open"
        );
        Ok(())
    }

    /// Adds every stored header to the list by height.
    fn list_all_headers(&self) -> Result<(), StorageError> {
        let total = self.coin_stats()?.map_or(0, |stats| stats.height);
        let mut progress = ProgressLog::start();
        let mut done = 0;
        for headers in &self.headers().chunks(upgrade_batch_len()) {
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
        Ok(())
    }

    /// Removes what later schemas have added, for tests of the upgrade.
    #[cfg(test)]
    pub(crate) fn downgrade(&self, schema: u32) {
        let lists = [meta::BY_HEIGHT, meta::SIDE, meta::SUMMARIES];
        let mut batch = self.batch();
        for (name, key, _) in self.dump().into_iter().filter(|(name, _, _)| *name == column::META) {
            if schema == 3 && (lists.contains(&key[0]) || key == meta::ARCHIVED) {
                batch.delete(name, &key);
            } else if key[0] == meta::SIDE {
                batch.put(name, &key, &[]);
            }
        }
        batch.delete(column::META, meta::ARCHIVED_SIDES);
        batch.put(column::META, meta::SCHEMA, &schema.to_be_bytes());
        self.commit(batch, Durability::Buffered).unwrap();
    }
}
