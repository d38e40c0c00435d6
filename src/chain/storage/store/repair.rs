//! Access to a possibly corrupt database: read-only opening, RocksDB repair, and scans that skip
//! unreadable ranges.
//!
//! `crate::reindex` and `crate::verify` interpret the results.

use std::path::Path;

use quarry_core::primitives::{BlockHash, BlockHeader, ChainId, Decode, HEADER_LEN};
use rocksdb::{DB, DBRawIterator, IteratorMode};

use super::{SCHEMA_VERSION, Store};
use crate::storage::checksum;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column, meta};
use crate::storage::options::{column_descriptors, database_options};
use crate::storage::records::{HeaderRecord, decode_header};

/// Prefix lengths of the last good key to seek past after a read error, from the smallest jump to
/// the largest. A corrupt SST block holds adjacent keys, so long prefixes are tried first.
const SKIP_PREFIXES: [usize; 6] = [8, 6, 4, 3, 2, 1];

/// The identity records of a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The schema version. `None` if the database was never written.
    pub schema: Option<u32>,
    /// The chain ID, if stored.
    pub chain_id: Option<ChainId>,
    /// The chain spec as TOML, if stored.
    pub spec: Option<String>,
}

/// The result of a scan that skips unreadable ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scan {
    /// Number of entries read.
    pub rows: u64,
    /// Number of read failures, each of which loses an unknown number of entries. Includes checksum
    /// mismatches if the scan verifies checksums.
    pub unreadable: u64,
    /// The message of the first failure.
    pub first_error: Option<String>,
}

impl Store {
    /// Opens a database read-only, without locking it or checking its identity. It sees a snapshot:
    /// a running node's later writes do not appear.
    ///
    /// # Errors
    /// RocksDB's error if the database cannot be opened.
    pub(crate) fn open_read_only(path: &Path) -> Result<Self, StorageError> {
        let mut options = database_options();
        options.create_if_missing(false);
        options.create_missing_column_families(false);
        let fail_if_wal_exists = false;
        let db = DB::open_cf_descriptors_read_only(
            &options,
            path,
            column_descriptors(),
            fail_if_wal_exists,
        )?;
        Ok(Self::from_db(db, path))
    }

    /// Repairs the database in `path` with RocksDB and opens it. Entries may be missing and deleted
    /// entries may reappear, so use only headers and bodies, which their hashes verify.
    ///
    /// This modifies the directory, so pass a copy.
    ///
    /// # Errors
    /// RocksDB's error if the repair fails.
    pub(crate) fn open_repaired(path: &Path) -> Result<Self, StorageError> {
        let options = database_options();
        let open = || DB::open_cf_descriptors(&options, path, column_descriptors());
        // If the MANIFEST is intact and only `CURRENT` is lost, restoring that file loses no data.
        let has_restored_current = point_to_newest_manifest(path).is_some();
        if has_restored_current && let Ok(db) = open() {
            return Ok(Self::from_db(db, path));
        }
        DB::repair(&options, path)?;
        Ok(Self::from_db(open()?, path))
    }

    /// Reads the identity records. For a newer schema, only the version is read.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn identity(&self) -> Result<Identity, StorageError> {
        let schema = self
            .get(column::META, meta::SCHEMA)?
            .and_then(|bytes| bytes.try_into().ok())
            .map(u32::from_be_bytes);
        if schema.is_some_and(|version| version > SCHEMA_VERSION) {
            return Ok(Identity { schema, chain_id: None, spec: None });
        }
        let chain_id = self.get(column::META, meta::CHAIN_ID)?;
        let spec = self.get(column::META, meta::SPEC)?;
        Ok(Identity {
            schema,
            chain_id: chain_id.and_then(|bytes| bytes.try_into().ok()).map(ChainId::from_bytes),
            spec: spec.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
        })
    }

    /// Whether the creation of the database in `path` was interrupted before all column families
    /// existed. Such a database holds no data.
    #[must_use]
    pub(crate) fn lacks_columns(path: &Path) -> bool {
        let Ok(existing) = DB::list_cf(&database_options(), path) else {
            return false;
        };
        let has_all_columns =
            column::ALL.iter().all(|name| existing.iter().any(|column| column == name));
        !has_all_columns && !has_sst_file(path)
    }

    /// Whether no block was ever stored. An unreadable column family counts as non-empty.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn is_blank(&self) -> Result<bool, StorageError> {
        // `meta` gets the identity records before the genesis block is stored.
        for name in column::ALL.into_iter().filter(|name| *name != column::META) {
            if self.db.iterator_cf(self.column(name), IteratorMode::Start).next().is_some() {
                return Ok(false);
            }
        }
        Ok(self.coin_stats()?.is_none())
    }

    /// Visits every readable header in hash order, passing `None` for a corrupt record.
    pub(crate) fn scan_headers(
        &self,
        visit: &mut dyn FnMut(BlockHash, Option<HeaderRecord>),
    ) -> Scan {
        self.scan(column::HEADERS, &mut |key, entry| {
            let Ok(hash) = key.try_into() else {
                return;
            };
            // If the checksum does not match, try the entry as a value that has none. The decoder
            // checks the header against its hash.
            let value = checksum::verify(column::HEADERS, key, entry).unwrap_or(entry);
            visit(BlockHash::from_bytes(hash), decode_header(key, value).ok());
        })
    }

    /// Visits every readable entry of the height index, lowest first.
    pub(crate) fn scan_heights(&self, visit: &mut dyn FnMut(u32, BlockHash)) -> Scan {
        self.scan(column::HEIGHTS, &mut |key, entry| {
            // If the checksum does not match, try the entry as a value that has none. It is used
            // only if it has the length of a hash.
            let value = checksum::verify(column::HEIGHTS, key, entry).unwrap_or(entry);
            if let (Ok(height), Ok(hash)) = (key.try_into(), value.try_into()) {
                visit(u32::from_be_bytes(height), BlockHash::from_bytes(hash));
            }
        })
    }

    /// Visits the height and hash of every readable body, which requires reading them all.
    pub(crate) fn scan_bodies(&self, visit: &mut dyn FnMut(u32, BlockHash)) {
        self.scan(column::BODIES, &mut |key, _| {
            let height = key.first_chunk().map(|height| u32::from_be_bytes(*height));
            if let (Some(height), Some(hash)) = (height, keys::parse_block(key)) {
                visit(height, hash);
            }
        });
    }

    /// Returns a serialized block if it is readable and starts with the header of `hash`. The
    /// caller must validate the rest.
    pub(crate) fn salvage_body(&self, height: u32, hash: &BlockHash) -> Option<Vec<u8>> {
        let key = keys::block(height, hash);
        let entry = self.db.get_cf(self.column(column::BODIES), key).ok()??;
        // If the checksum does not match, try the entry as a value that has none.
        let value = checksum::verify(column::BODIES, &key, &entry).unwrap_or(&entry);
        let header = BlockHeader::from_bytes(value.get(..HEADER_LEN)?).ok()?;
        (header.hash() == *hash).then(|| value.to_vec())
    }

    /// Scans every column family, verifying both RocksDB's checksums and the per-value ones, and
    /// returns the result for each. Calls `progress` before each column family.
    pub(crate) fn scan_all(
        &self,
        progress: &mut dyn FnMut(&'static str),
    ) -> Vec<(&'static str, Scan)> {
        let mut scans = Vec::new();
        for name in column::ALL {
            progress(name);
            scans.push((name, self.scan_checksums(name)));
        }
        scans
    }

    /// Scans a column family, counting each checksum mismatch as a read failure.
    fn scan_checksums(&self, column: &'static str) -> Scan {
        let mut mismatches = 0;
        let mut first_mismatch = None;
        let mut scan = self.scan(column, &mut |key, entry| {
            if let Err(error) = checksum::verify(column, key, entry) {
                mismatches += 1;
                first_mismatch.get_or_insert_with(|| error.to_string());
            }
        });
        scan.unreadable += mismatches;
        scan.first_error = scan.first_error.or(first_mismatch);
        scan
    }

    /// Visits every readable entry of a column family in key order, skipping unreadable ranges.
    fn scan(&self, column: &'static str, visit: &mut dyn FnMut(&[u8], &[u8])) -> Scan {
        let mut scan = Scan::default();
        let mut entries = self.db.raw_iterator_cf(self.column(column));
        let mut last_key: Vec<u8> = Vec::new();
        entries.seek_to_first();
        loop {
            while let Some((key, value)) = entries.item() {
                scan.rows += 1;
                visit(key, value);
                last_key.clear();
                last_key.extend_from_slice(key);
                entries.next();
            }
            let Err(error) = entries.status() else {
                return scan;
            };
            scan.unreadable += 1;
            scan.first_error.get_or_insert_with(|| error.to_string());
            if !seek_past_error(&mut entries, &mut last_key) {
                return scan;
            }
        }
    }
}

/// Whether a directory has an SST file. An unreadable directory has none.
fn has_sst_file(path: &Path) -> bool {
    let Ok(files) = std::fs::read_dir(path) else {
        return false;
    };
    files.flatten().any(|file| file.path().extension().is_some_and(|extension| extension == "sst"))
}

/// After a read error, seeks ever further past `last_key` until a seek succeeds, and sets
/// `last_key` to the last key sought. Returns `false` if there was no later key to seek.
fn seek_past_error(entries: &mut DBRawIterator<'_>, last_key: &mut Vec<u8>) -> bool {
    let mut has_moved = false;
    for prefix_len in SKIP_PREFIXES {
        let Some(next_key) = after_prefix(last_key, prefix_len) else {
            continue;
        };
        has_moved = true;
        entries.seek(&next_key);
        *last_key = next_key;
        if entries.valid() || entries.status().is_ok() {
            break;
        }
    }
    has_moved
}

/// Rewrites `CURRENT` to name the newest MANIFEST. Returns `None` if there is none or the write
/// fails.
fn point_to_newest_manifest(path: &Path) -> Option<()> {
    // The numbers are zero-padded, so the names sort numerically.
    let newest = std::fs::read_dir(path)
        .ok()?
        .flatten()
        .filter_map(|file| file.file_name().into_string().ok())
        .filter(|name| name.starts_with("MANIFEST-"))
        .max()?;
    std::fs::write(path.join("CURRENT"), format!("{newest}\n")).ok()
}

/// The smallest key after all keys that share the first `prefix_len` bytes of `key`, if there is
/// one.
fn after_prefix(key: &[u8], prefix_len: usize) -> Option<Vec<u8>> {
    let mut next = vec![0; prefix_len];
    let copied = prefix_len.min(key.len());
    next[..copied].copy_from_slice(&key[..copied]);
    // Add one to the prefix, as a big-endian number.
    for byte in next.iter_mut().rev() {
        let (sum, overflow) = byte.overflowing_add(1);
        *byte = sum;
        if !overflow {
            return Some(next);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_prefix_skips_all_keys_with_the_prefix() {
        assert_eq!(after_prefix(&[1, 2, 3], 2), Some(vec![1, 3]));
        assert_eq!(after_prefix(&[1, 0xff, 3], 2), Some(vec![2, 0]));
        assert_eq!(after_prefix(&[], 2), Some(vec![0, 1]));
        assert_eq!(after_prefix(&[0xff, 0xff, 3], 2), None);
    }
}
