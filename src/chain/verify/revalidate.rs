//! Full revalidation: replays the active chain under all consensus rules and compares the result
//! with the database, entry by entry.

use std::path::Path;
use std::sync::Arc;

use quarry_core::primitives::{BlockHash, CoinStats};

use crate::error::ChainError;
use crate::reader::ChainReader;
use crate::reindex::{BlockSelection, Outcome, Progress, rebuild};
use crate::storage::{Difference, Store};

/// Maximum number of differences reported in detail.
const MAX_DIFFERENCES: usize = 20;

/// The result of revalidating the active chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revalidation {
    /// The stored tip.
    pub tip: BlockHash,
    /// UTXO set statistics after replaying the valid blocks.
    pub validated: CoinStats,
    /// Number of blocks that violate a consensus rule.
    pub invalid: u64,
    /// Number of blocks with a missing or corrupt body, plus their descendants.
    pub missing: u64,
    /// The first entries that differ from the replayed state.
    pub differences: Vec<Difference>,
    /// Total number of differing entries.
    pub difference_count: u64,
}

impl Revalidation {
    /// Whether every block is valid and every entry matches.
    pub fn is_consistent(&self) -> bool {
        self.tip == self.validated.tip
            && self.invalid == 0
            && self.missing == 0
            && self.difference_count == 0
    }
}

impl ChainReader {
    /// Rebuilds the active chain from the stored headers and bodies in the empty directory
    /// `scratch`, and compares the two databases. Returns `None` if `progress` cancelled. The
    /// caller removes the directory.
    ///
    /// # Errors
    /// Fails if the database cannot be read or written.
    pub fn revalidate(
        &self,
        scratch: &Path,
        progress: &mut Progress<'_>,
    ) -> Result<Option<Revalidation>, ChainError> {
        let spec = Arc::clone(self.spec());
        let target = Store::open(scratch, &spec.chain_id(), &spec.to_toml())?;
        let (outcome, engine) =
            rebuild(self.store(), target, &spec, BlockSelection::Active, progress)?;
        let Outcome::Done(replayed) = outcome else {
            return Ok(None);
        };
        let expected = &engine.shared().store;
        let (differences, difference_count) =
            self.store().differences(expected, MAX_DIFFERENCES)?;
        Ok(Some(Revalidation {
            tip: self.coin_stats()?.tip,
            validated: replayed.stats,
            invalid: replayed.invalid,
            missing: replayed.damaged + replayed.above_gap,
            differences,
            difference_count,
        }))
    }
}
