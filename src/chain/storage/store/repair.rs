//! Access to a possibly corrupt database: read-only opening, RocksDB repair, scans that skip
//! unreadable ranges, and entry-by-entry comparison.
//!
//! `crate::reindex` and `crate::verify` interpret the results.

use itertools::{EitherOrBoth, Itertools};
use quarry_core::primitives::{BlockHeader, HEADER_LEN};

use super::addresses::parse_history;
use super::*;

/// Prefix lengths of the last good key to seek past after a read error, from the smallest jump to
/// the largest. A corrupt SST block holds adjacent keys, so long prefixes are tried first.
const SKIP_PREFIXES: [usize; 6] = [8, 6, 4, 3, 2, 1];

/// Column families derived from the blocks of the active chain.
const DERIVED: [&str; 6] = [
    column::HEIGHTS,
    column::UNDO,
    column::COINS,
    column::ADDRESS_COINS,
    column::ADDRESS_HISTORY,
    column::TRANSACTIONS,
];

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

/// An entry that differs between two databases of the same chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// Name of the column family.
    pub column: &'static str,
    /// The key, in hexadecimal.
    pub key: String,
    /// How the entry differs: missing, unexpected, or with another value.
    pub what: &'static str,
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
        let columns = column_descriptors();
        let db = DB::open_cf_descriptors_read_only(&options, path, columns, false)?;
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
        let open = || {
            let columns = column_descriptors();
            DB::open_cf_descriptors(&options, path, columns)
        };
        // If the MANIFEST is intact and only `CURRENT` is lost, restoring that file loses no data.
        let db = match point_to_newest_manifest(path).map(|()| open()) {
            Some(Ok(db)) => db,
            Some(Err(_)) | None => {
                DB::repair(&options, path)?;
                open()?
            }
        };
        Ok(Self::from_db(db, path))
    }

    /// The database directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the identity records. For a newer schema, only the version is read.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn identity(&self) -> Result<Identity, StorageError> {
        let schema = self.get(column::META, meta::SCHEMA)?;
        let schema = schema.and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes);
        let read = |key| match schema {
            Some(found) if found > SCHEMA_VERSION => Ok(None),
            Some(_) | None => self.get(column::META, key),
        };
        let chain_id = read(meta::CHAIN_ID)?;
        let spec = read(meta::SPEC)?;
        Ok(Identity {
            schema,
            chain_id: chain_id.and_then(|bytes| bytes.try_into().ok()).map(ChainId::from_bytes),
            spec: spec.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
        })
    }

    /// Reads a header record.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn header(&self, hash: &BlockHash) -> Result<Option<HeaderRecord>, StorageError> {
        self.get(column::HEADERS, hash.as_bytes())?
            .map(|bytes| decode_header(hash.as_bytes(), &bytes))
            .transpose()
    }

    /// Looks up one UTXO in the address index.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn address_coin(
        &self,
        hash: &PubkeyHash,
        outpoint: &OutPoint,
    ) -> Result<Option<Coin>, StorageError> {
        let key = keys::address_coin(hash, outpoint);
        self.get(column::ADDRESS_COINS, &key)?
            .map(|bytes| codec::decode(column::ADDRESS_COINS, &key, &bytes))
            .transpose()
    }

    /// Whether an address's history has `txid` at the given height and index.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn has_history(
        &self,
        hash: &PubkeyHash,
        height: u32,
        index: u32,
        txid: &Txid,
    ) -> Result<bool, StorageError> {
        let key = keys::address_history(hash, height, index);
        let found = self.get(column::ADDRESS_HISTORY, &key)?;
        Ok(found.as_deref() == Some(&txid.as_bytes()[..]))
    }

    /// Whether the creation of the database in `path` was interrupted before all column families
    /// existed. Such a database holds no data.
    #[must_use]
    pub(crate) fn lacks_columns(path: &Path) -> bool {
        let Ok(existing) = DB::list_cf(&database_options(), path) else {
            return false;
        };
        let mut files = std::fs::read_dir(path).into_iter().flatten().flatten();
        let is_table = |path: PathBuf| path.extension().is_some_and(|extension| extension == "sst");
        let has_all = column::ALL.iter().all(|name| existing.iter().any(|found| found == name));
        !has_all && !files.any(|file| is_table(file.path()))
    }

    /// Whether no block was ever stored. An unreadable column family counts as non-empty.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn is_blank(&self) -> Result<bool, StorageError> {
        let is_empty = |name| {
            let mut entries = self.db.iterator_cf(self.column(name), IteratorMode::Start);
            entries.next().is_none()
        };
        // `meta` gets the identity records before the genesis block is stored.
        let mut others = column::ALL.into_iter().filter(|name| *name != column::META);
        Ok(others.all(is_empty) && self.coin_stats()?.is_none())
    }

    /// Iterates over the height index.
    pub(crate) fn all_heights(
        &self,
    ) -> impl Iterator<Item = Result<(u32, BlockHash), StorageError>> {
        self.parsed_entries(column::HEIGHTS, |key, value| {
            let height = u32::from_be_bytes(key.try_into().ok()?);
            Some(Ok((height, BlockHash::from_bytes(value.try_into().ok()?))))
        })
    }

    /// Iterates over the hashes of the blocks that have undo data.
    pub(crate) fn all_undo(&self) -> impl Iterator<Item = Result<BlockHash, StorageError>> {
        self.parsed_entries(column::UNDO, |key, _| keys::parse_block(key).map(Ok))
    }

    /// Iterates over the transaction index.
    pub(crate) fn all_transactions(
        &self,
    ) -> impl Iterator<Item = Result<(Txid, TransactionRecord), StorageError>> {
        self.parsed_entries(column::TRANSACTIONS, |key, value| {
            let record = TransactionRecord::parse(value)?;
            Some(Ok((Txid::from_bytes(key.try_into().ok()?), record)))
        })
    }

    /// Iterates over the history entries of all addresses.
    pub(crate) fn all_history(
        &self,
    ) -> impl Iterator<Item = Result<(PubkeyHash, HistoryEntry), StorageError>> {
        self.parsed_entries(column::ADDRESS_HISTORY, |key, value| {
            let owner = PubkeyHash::from_bytes(key.get(..20)?.try_into().ok()?);
            Some(Ok((owner, parse_history(key, value)?)))
        })
    }

    /// Iterates over the UTXO entries of all addresses.
    pub(crate) fn all_address_coins(
        &self,
    ) -> impl Iterator<Item = Result<(PubkeyHash, OutPoint, Coin), StorageError>> {
        self.parsed_entries(column::ADDRESS_COINS, |key, value| {
            let owner = PubkeyHash::from_bytes(key.get(..20)?.try_into().ok()?);
            let outpoint = keys::parse_outpoint(key.get(20..)?)?;
            let coin = codec::decode(column::ADDRESS_COINS, key, value);
            Some(coin.map(|coin| (owner, outpoint, coin)))
        })
    }

    /// Iterates over a column family. `parse` returns `None` for a malformed entry.
    fn parsed_entries<T>(
        &self,
        column: &'static str,
        parse: impl Fn(&[u8], &[u8]) -> Option<Result<T, StorageError>>,
    ) -> impl Iterator<Item = Result<T, StorageError>> {
        self.entries(column, IteratorMode::Start).map(move |entry| {
            let (key, value) = entry?;
            parse(&key, &value).unwrap_or_else(|| Err(StorageError::malformed(column, &key)))
        })
    }

    /// Visits every readable header in hash order, passing `None` for a corrupt record.
    pub(crate) fn scan_headers(
        &self,
        visit: &mut dyn FnMut(BlockHash, Option<HeaderRecord>),
    ) -> Scan {
        self.scan(column::HEADERS, &mut |key, entry| {
            let Ok(hash) = <[u8; 32]>::try_from(key) else {
                return;
            };
            let value = checksum::verify(column::HEADERS, key, entry).unwrap_or(entry);
            visit(BlockHash::from_bytes(hash), decode_header(key, value).ok());
        })
    }

    /// Visits every readable entry of the height index, lowest first.
    pub(crate) fn scan_heights(&self, visit: &mut dyn FnMut(u32, BlockHash)) -> Scan {
        self.scan(column::HEIGHTS, &mut |key, entry| {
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
        let columns = column::ALL.iter();
        columns
            .map(|name| {
                progress(name);
                let (mut changed, mut first) = (0, None);
                let mut scan = self.scan(name, &mut |key, entry| {
                    if let Err(error) = checksum::verify(name, key, entry) {
                        changed += 1;
                        first.get_or_insert_with(|| error.to_string());
                    }
                });
                scan.unreadable += changed;
                scan.first_error = scan.first_error.or(first);
                (*name, scan)
            })
            .collect()
    }

    /// Visits every readable entry of a column family in key order, skipping unreadable ranges.
    fn scan(&self, column: &'static str, visit: &mut dyn FnMut(&[u8], &[u8])) -> Scan {
        let mut scan = Scan::default();
        let mut entries = self.db.raw_iterator_cf(self.column(column));
        let mut at: Vec<u8> = Vec::new();
        entries.seek_to_first();
        loop {
            while let Some((key, value)) = entries.item() {
                scan.rows += 1;
                visit(key, value);
                at.clear();
                at.extend_from_slice(key);
                entries.next();
            }
            let Err(error) = entries.status() else {
                return scan;
            };
            scan.unreadable += 1;
            scan.first_error.get_or_insert_with(|| error.to_string());
            let mut moved = false;
            for keep in SKIP_PREFIXES {
                let Some(next) = after_prefix(&at, keep) else {
                    continue;
                };
                moved = true;
                entries.seek(&next);
                at = next;
                if entries.valid() || entries.status().is_ok() {
                    break;
                }
            }
            if !moved {
                return scan;
            }
        }
    }

    /// Compares the derived column families with those of `expected`, a database of the same chain.
    /// Returns up to `max` differences and their total number.
    ///
    /// # Errors
    /// Fails on the first unreadable entry, so both databases must be fully readable.
    pub(crate) fn differences(
        &self,
        expected: &Self,
        max: usize,
    ) -> Result<(Vec<Difference>, u64), StorageError> {
        let mut found = Vec::new();
        let mut total = 0;
        for name in DERIVED {
            let [actual, expected] = [self, expected]
                .map(|store| store.db.iterator_cf(store.column(name), IteratorMode::Start));
            // An error sorts first, so that it ends the comparison at once.
            let pairs = actual.merge_join_by(expected, |left, right| {
                let (left, right) = (left.as_ref().ok(), right.as_ref().ok());
                left.map(|it| &it.0).cmp(&right.map(|it| &it.0))
            });
            for pair in pairs {
                let (entry, what) = match pair {
                    EitherOrBoth::Left(left) => (left?, "should not be there"),
                    EitherOrBoth::Right(right) => (right?, "is missing"),
                    EitherOrBoth::Both(Ok(left), Ok(right)) if left == right => continue,
                    EitherOrBoth::Both(left, _) => (left?, "has another value"),
                };
                total += 1;
                if found.len() < max {
                    found.push(Difference { column: name, key: hex::encode(entry.0), what });
                }
            }
        }
        Ok((found, total))
    }

    pub(super) fn from_db(db: impl Into<Arc<DB>>, path: &Path) -> Self {
        Self {
            db: db.into(),
            snapshot: None,
            write_buffers: None,
            read_failure: OnceLock::new(),
            needs_sync: true,
            last_body: Default::default(),
            path: path.to_owned(),
        }
    }

    /// Deletes an entry, for corruption tests.
    #[cfg(test)]
    pub(crate) fn delete_raw(&self, column: &'static str, key: &[u8]) {
        self.db.delete_cf(self.column(column), key).unwrap();
    }
}

/// Rewrites `CURRENT` to name the newest MANIFEST. Returns `None` if there is none or the write
/// fails.
fn point_to_newest_manifest(path: &Path) -> Option<()> {
    let files = std::fs::read_dir(path).ok()?.flatten();
    let names = files.filter_map(|file| file.file_name().into_string().ok());
    // The numbers are zero-padded, so the names sort numerically.
    let newest = names.filter(|name| name.starts_with("MANIFEST-")).max()?;
    std::fs::write(path.join("CURRENT"), format!("{newest}\n")).ok()
}

/// The smallest key after all keys that share the first `keep` bytes of `key`, if there is one.
fn after_prefix(key: &[u8], keep: usize) -> Option<Vec<u8>> {
    let mut next = vec![0; keep];
    let kept = keep.min(key.len());
    next[..kept].copy_from_slice(&key[..kept]);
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
