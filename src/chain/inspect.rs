//! A look at a database that changes nothing, works beside a running node, and goes on where things are broken.

use std::path::Path;

use super::consistency::{check_tip, linked_headers};
use super::error::ChainError;
use super::writer::explain;
use crate::consensus::ChainSpec;
use crate::primitives::CoinStats;
use crate::storage::{SCHEMA_VERSION, Scan, StorageError, Store};

/// What a look at a database showed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The coins at the tip, if the records of the tip agree.
    pub stats: Option<CoinStats>,
    /// How they do not.
    pub contradiction: Option<String>,
    /// The columns that were read through, with what was found.
    pub columns: Vec<(&'static str, Scan)>,
}

impl Inspection {
    /// Columns of which a part cannot be read.
    pub fn unreadable(&self) -> impl Iterator<Item = &(&'static str, Scan)> {
        self.columns.iter().filter(|(_, scan)| scan.unreadable > 0)
    }

    /// Columns that were read whole and have another number of rows than the record of the coins asks for: name, found, expected.
    /// A row that is lost has no checksum to tell of it.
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

/// Opens the database in `path` for reading and checks that it is of `spec`, that the records of its tip agree, and, with
/// `read_all`, that headers are linked and every row is what was written; `progress` is told each column. None where there was
/// never a block: whoever makes the database is still at it, or was killed, and opening it goes on.
///
/// # Errors
/// Why it cannot be opened: [`StorageError::Database`], a newer or older schema, or another network.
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
    let contradiction = match check_identity(&store, path, spec) {
        Ok(()) if store.is_blank()? => return Ok(None),
        Ok(()) if read_all => {
            linked_headers(&store, &genesis).and_then(|_| check_tip(&store, &genesis))
        }
        Ok(()) => check_tip(&store, &genesis),
        Err(
            error @ (ChainError::Damaged(_) | ChainError::Storage(StorageError::Damaged { .. })),
        ) => Err(error),
        Err(error) => return Err(error),
    };
    let columns = match read_all {
        true => store.scan_all(progress),
        false => Vec::new(),
    };
    let (stats, contradiction) = match contradiction {
        Ok(stats) => (Some(stats), None),
        Err(error) => (None, Some(error.to_string())),
    };
    Ok(Some(Inspection {
        stats,
        contradiction,
        columns,
    }))
}

/// The spec, as TOML, of the network that the database in `path` is of.
///
/// # Errors
/// Why it cannot be opened, or that it does not say.
pub fn stored_spec(path: &Path) -> Result<String, ChainError> {
    let identity = Store::open_read_only(path)?.identity()?;
    identity
        .spec
        .ok_or_else(|| ChainError::Damaged("it does not say of which network it is".into()))
}

fn check_identity(store: &Store, path: &Path, spec: &ChainSpec) -> Result<(), ChainError> {
    let identity = store.identity()?;
    let (path_buf, known) = (path.to_owned(), SCHEMA_VERSION);
    match identity.schema {
        None if store.is_blank()? => Ok(()),
        None => Err(ChainError::Damaged(
            "it does not say which schema it has".into(),
        )),
        Some(found) if found > known => Err(ChainError::Storage(StorageError::NewerSchema {
            path: path_buf,
            found,
            known,
        })),
        Some(found) if found < known => Err(ChainError::Storage(StorageError::OlderSchema {
            path: path_buf,
            found,
            known,
        })),
        Some(_) if identity.chain_id != Some(spec.chain_id()) => {
            let error = StorageError::OtherNetwork {
                path: path_buf,
                stored_spec: identity.spec.unwrap_or_default(),
            };
            Err(explain(error, path, spec))
        }
        Some(_) => Ok(()),
    }
}
