//! Read-only inspection of a database. It works next to a running node and tolerates corruption.

use std::path::Path;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::CoinStats;

use super::startup::{check_links, check_tip};
use crate::error::ChainError;
use crate::storage::{SCHEMA_VERSION, Scan, StorageError, Store, UPGRADABLE_SCHEMA};
use crate::writer::to_chain_error;

/// The findings of [`inspect`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The UTXO set statistics, or `None` if a consistency check failed.
    pub stats: Option<CoinStats>,
    /// The error from the failed consistency check (database metadata, header links or the tip's
    /// records), or `None` if all checks passed.
    pub contradiction: Option<String>,
    /// The scan result for each column family that was scanned.
    pub columns: Vec<(&'static str, Scan)>,
}

impl Inspection {
    /// The column families that are partly unreadable.
    pub fn unreadable(&self) -> impl Iterator<Item = &(&'static str, Scan)> {
        self.columns.iter().filter(|(_, scan)| scan.unreadable > 0)
    }

    /// The fully readable column families whose entry count disagrees with the UTXO set statistics,
    /// as `(name, found, expected)`. Checksums cannot detect a lost entry.
    pub fn miscounted(&self) -> impl Iterator<Item = (&'static str, u64, u64)> {
        self.columns.iter().filter_map(|(column, scan)| {
            let stats = self.stats?;
            let expected = match *column {
                "coins" | "address_coins" => stats.coins,
                "heights" | "undo" => u64::from(stats.height) + 1,
                _ => return None,
            };
            let is_wrong = scan.unreadable == 0 && scan.rows != expected;
            is_wrong.then_some((*column, scan.rows, expected))
        })
    }
}

/// Opens the database in `path` read-only, and checks that it belongs to `spec` and that the tip's
/// records are consistent. With `read_all`, also checks the header links and every entry's
/// checksum, calling `progress` for each column family.
///
/// Returns `None` if no block was ever stored: the database is still being created, or its creation
/// was interrupted and resumes at the next startup.
///
/// # Errors
/// [`StorageError::Database`], a newer schema, or a database of another network.
pub fn inspect(
    path: &Path,
    spec: &ChainSpec,
    read_all: bool,
    progress: &mut dyn FnMut(&'static str),
) -> Result<Option<Inspection>, ChainError> {
    if Store::lacks_columns(path) {
        return Ok(None);
    }
    let store = Store::open_read_only(path)?;
    let genesis = spec.genesis_block().hash();
    // Corruption is a finding of the inspection. Any other error of the identity check ends it.
    let consistency = match check_identity(&store, path, spec) {
        Ok(()) if store.is_blank()? => return Ok(None),
        Ok(()) if read_all => {
            check_links(&store, &genesis).and_then(|()| check_tip(&store, &genesis))
        }
        Ok(()) => check_tip(&store, &genesis),
        Err(
            error @ (ChainError::Damaged(_) | ChainError::Storage(StorageError::Damaged { .. })),
        ) => Err(error),
        Err(error) => return Err(error),
    };

    let columns = if read_all { store.scan_all(progress) } else { Vec::new() };
    let (stats, contradiction) = match consistency {
        Ok(stats) => (Some(stats), None),
        Err(error) => (None, Some(error.to_string())),
    };
    Ok(Some(Inspection { stats, contradiction, columns }))
}

/// Returns the chain spec (TOML) stored in the database in `path`.
///
/// # Errors
/// Fails if the database cannot be opened or has no chain spec.
pub fn stored_spec(path: &Path) -> Result<String, ChainError> {
    let identity = Store::open_read_only(path)?.identity()?;
    identity.spec.ok_or_else(|| ChainError::Damaged("the chain spec is missing".into()))
}

/// Checks that the database has a supported schema version and belongs to the network of `spec`. A
/// database to which nothing was written yet passes.
fn check_identity(store: &Store, path: &Path, spec: &ChainSpec) -> Result<(), ChainError> {
    let identity = store.identity()?;
    match identity.schema {
        None if store.is_blank()? => Ok(()),
        None => Err(ChainError::Damaged("the schema version is missing".into())),
        Some(version) if version > SCHEMA_VERSION => {
            Err(ChainError::Storage(StorageError::NewerSchema {
                path: path.to_owned(),
                found: version,
                known: SCHEMA_VERSION,
            }))
        }
        Some(version) if version < UPGRADABLE_SCHEMA => {
            Err(ChainError::Damaged(format!("no release has written schema version {version}")))
        }
        Some(_) if identity.chain_id != Some(spec.chain_id()) => {
            let error = StorageError::OtherNetwork {
                path: path.to_owned(),
                stored_spec: identity.spec.unwrap_or_default(),
            };
            Err(to_chain_error(error, path, spec))
        }
        Some(_) => Ok(()),
    }
}
