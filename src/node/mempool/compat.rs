//! Released items that the product does not use, and deprecated aliases for renamed ones.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{
    Accepted, AddressDelta, Candidate, ChainView, Cursor, ImportOptions, MempoolHandle, Page, Pool,
    RejectError, TxSource, TxSubmission, short_ids,
};
use quarry_core::consensus::{ChainSpec, CheckedBlock, RuleError};
use quarry_core::primitives::{Block, BlockHash, OutPoint, ShortId, ShortIdKey, Transaction, Txid};

#[doc(hidden)]
#[deprecated(note = "renamed to `PackageResult`")]
pub use super::PackageResult as PackageAnswer;
#[doc(hidden)]
#[deprecated(note = "renamed to `Page`")]
pub use super::Page as Portion;
#[doc(hidden)]
#[deprecated(note = "renamed to `TxSubmission`")]
pub use super::TxSubmission as Offer;
#[doc(hidden)]
#[deprecated(note = "renamed to `corrupt_files`")]
pub use super::corrupt_files as damaged_files;

impl AddressDelta {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MAX_TXIDS`")]
    pub const MOST: usize = Self::MAX_TXIDS;
}

impl RejectError {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_misbehavior`")]
    pub fn is_senders_fault(&self) -> bool {
        self.is_misbehavior()
    }
}

impl MempoolHandle {
    /// Writes the mempool file now, as at shutdown, and returns its path.
    ///
    /// # Errors
    /// Returns a message if no file is configured, the write fails or the mempool has stopped.
    pub fn save_blocking(&self) -> Result<PathBuf, String> {
        self.save_with_warning_blocking().map(|(path, _)| path)
    }

    /// Imports a file written by [`Self::save_blocking`], and returns once all its transactions are
    /// processed. If `as_new` is set, the current time replaces the stored arrival times. Stored
    /// fee deltas are ignored.
    ///
    /// # Errors
    /// Returns a message if the file is missing, unreadable or corrupt, or the mempool has stopped.
    pub fn import_blocking(&self, path: &Path, as_new: bool) -> Result<(), String> {
        let options = ImportOptions {
            use_current_time: as_new,
            apply_fee_deltas: false,
            keep_local: true,
        };
        self.import_with_blocking(path, options).map(drop)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `get_cached`")]
    pub fn glimpse(&self, txid: &Txid) -> Option<Arc<Transaction>> {
        self.get_cached(txid)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `page`")]
    pub async fn portion(&self, after: Option<Cursor>, max_bytes: u64) -> Page {
        self.page(after, max_bytes).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `page_blocking`")]
    pub fn portion_blocking(&self, after: Option<Cursor>, max_bytes: u64) -> Page {
        self.page_blocking(after, max_bytes)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `local_transactions`")]
    pub async fn own_transactions(&self) -> Vec<Arc<Transaction>> {
        self.local_transactions().await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `local_transactions_blocking`")]
    pub fn own_transactions_blocking(&self) -> Vec<Arc<Transaction>> {
        self.local_transactions_blocking()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `fits_chain_limits`")]
    pub async fn has_room_below(&self, parents: BTreeSet<Txid>, size: u64) -> bool {
        self.fits_chain_limits(parents, size).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `fits_chain_limits_blocking`")]
    pub fn has_room_below_blocking(&self, parents: BTreeSet<Txid>, size: u64) -> bool {
        self.fits_chain_limits_blocking(parents, size)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `submit_with_fee_limits_blocking`")]
    pub fn offer_blocking(
        &self,
        submissions: Vec<TxSubmission>,
        source: TxSource,
    ) -> Vec<Result<Accepted, RejectError>> {
        self.submit_with_fee_limits_blocking(submissions, source)
    }
}

impl Pool {
    /// Removes the transactions that a newly connected block confirms or conflicts with.
    pub fn block_connected(&mut self, hash: BlockHash, height: u32, block: &Block) {
        self.remove_for_block(
            height,
            &CheckedBlock::trusted(Arc::new(block.clone()), hash),
        );
    }

    /// Returns the transaction for each short ID under `key`, or `None` if no transaction or
    /// several match it. Takes one pass over the mempool, regardless of the number of IDs.
    pub fn by_short_ids(&self, key: &ShortIdKey, ids: &[ShortId]) -> Vec<Option<Arc<Transaction>>> {
        let matches = short_ids::lookup(self.graph(), key, ids).into_iter();
        matches.map(|found| found.map(|(_, tx)| tx)).collect()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `page`")]
    pub fn portion(&self, after: Option<Cursor>, max_bytes: u64) -> Page {
        self.page(after, max_bytes)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `local_transactions`")]
    pub fn own_transactions(&self) -> Vec<Arc<Transaction>> {
        self.local_transactions()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `fits_chain_limits`")]
    pub fn has_room_below(&self, parents: &BTreeSet<Txid>, size: u64) -> bool {
        self.fits_chain_limits(parents, size)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `required_outpoints`")]
    pub fn wanted_coins(tx: &Transaction, txid: Txid) -> impl Iterator<Item = OutPoint> {
        Self::required_outpoints(tx, txid)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `outpoints_for_revalidation`")]
    pub fn wanted_coins_to_return(&self) -> HashSet<OutPoint> {
        self.outpoints_for_revalidation()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `needs_revalidation`")]
    pub const fn is_unsettled(&self) -> bool {
        self.needs_revalidation()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `has_deferred`")]
    pub fn has_more_to_return(&self) -> bool {
        self.has_deferred()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `prepare_revalidation`")]
    pub fn doubt(&mut self, spec: &ChainSpec, tip_height: u32, median_time_past: u32, now: u64) {
        self.prepare_revalidation(spec, tip_height, median_time_past, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `revalidate`")]
    pub fn settle(
        &mut self,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) {
        self.revalidate(view, now, verify)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `request_full_revalidation`")]
    pub fn unsettle(&mut self) {
        self.request_full_revalidation()
    }
}
