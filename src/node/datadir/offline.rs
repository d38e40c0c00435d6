//! Direct access to the chain database, for commands that run without a node.
//!
//! The database stays locked while it is open, so no node can start. [`OfflineChain::close`]
//! flushes it and reports errors. Dropping it loses nothing either, since every change is written
//! as one atomic batch.

use std::sync::atomic::AtomicBool;

use quarry_chain::storage::StorageError;
use quarry_chain::{
    Audit, BlockAccepted, ChainError, ChainHandle, ChainOptions, ChainReader, ChainWriter,
    PendingBlockResult, PreparedBlock, Revalidation, SettableClock, SubmitError, Tip,
};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, PubkeyHash};
use quarry_mempool::MempoolHandle;
use quarry_miner::{GenerateError, GenerateOptions};

use super::NetworkDir;
use super::open::{self, OpenError};
use super::reindex::{self, RebuildError};
use crate::mock_time;

/// An open chain database. Dropping it stops and joins the chain writer thread, because the process
/// must not exit while RocksDB is open.
pub struct OfflineChain {
    /// `None` once the chain is closed.
    open: Option<(ChainHandle, ChainWriter)>,
    /// The chain's clock, which has a mock time if the chain is dated in the future.
    pub(crate) time: SettableClock,
}

/// The result of submitting a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Submitted {
    /// The block was accepted, on the active chain or on a side branch.
    New,
    /// The block was already stored.
    Known,
    /// The block's parent is unknown.
    NoParent,
}

/// Revalidating the chain failed.
#[derive(Debug, thiserror::Error)]
pub enum RevalidateError {
    /// Reading the chain or writing the scratch database failed.
    #[error("{0}")]
    Chain(#[from] ChainError),
    /// The scratch directory cannot be removed, or there is not enough disk space for it.
    #[error(transparent)]
    Scratch(#[from] RebuildError),
}

/// A handle for the validation result of a submitted block.
#[derive(Debug)]
pub struct PendingBlock(PendingBlockResult);

impl PendingBlock {
    /// Blocks until the chain writer has processed the block.
    ///
    /// # Errors
    /// The reason for rejection. An unknown parent is reported as [`Submitted::NoParent`] instead.
    pub fn wait(self) -> Result<Submitted, SubmitError> {
        match self.0.wait_blocking() {
            Ok(BlockAccepted::NewTip { .. } | BlockAccepted::SideBranch { .. }) => {
                Ok(Submitted::New)
            }
            Ok(BlockAccepted::AlreadyKnown) => Ok(Submitted::Known),
            Err(SubmitError::UnknownParent(_)) => Ok(Submitted::NoParent),
            Err(error) => Err(error),
        }
    }
}

impl OfflineChain {
    /// Opens the chain database of a network, and creates it if necessary.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(dir: &NetworkDir, spec: &ChainSpec) -> Result<Self, OpenError> {
        let time = SettableClock::default();
        let options = ChainOptions { clock: time.clock(), ..ChainOptions::default() };
        let (chain, writer) = open::open(dir, spec, options)?;
        mock_time::resume(&time, chain.reader());
        Ok(Self { open: Some((chain, writer)), time })
    }

    /// Returns the mock time of a chain that is dated in the future, or 0 for the system clock.
    pub fn mock_time(&self) -> u64 {
        self.time.mock_time()
    }

    pub(crate) fn chain(&self) -> &ChainHandle {
        let (chain, _) = self.open.as_ref().expect("the chain stays open until close or drop");
        chain
    }

    /// Read access to the chain.
    pub fn reader(&self) -> &ChainReader {
        self.chain().reader()
    }

    /// Returns the tip of the active chain.
    pub fn tip(&self) -> Tip {
        self.reader().tip()
    }

    /// Returns the hash of the active chain's block at `height`.
    pub fn hash_at(&self, height: u32) -> Option<BlockHash> {
        self.reader().hash_at(height)
    }

    /// Returns a stored block.
    ///
    /// # Errors
    /// A database read error.
    pub fn block(&self, hash: &BlockHash) -> Result<Option<Block>, StorageError> {
        self.reader().block(hash)
    }

    /// Returns a stored block in serialized form.
    ///
    /// # Errors
    /// A database read error.
    pub fn raw_block(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        self.reader().raw_block(hash)
    }

    /// Returns true if the block's header is in the block index.
    pub fn has_header(&self, hash: &BlockHash) -> bool {
        self.reader().header_info(hash).is_some()
    }

    /// Queues a block for validation without waiting for the result. Blocks are processed in order.
    ///
    /// # Errors
    /// Fails if the chain writer has stopped.
    pub fn send(&self, block: PreparedBlock) -> Result<PendingBlock, SubmitError> {
        self.chain().send_block_blocking(block).map(PendingBlock)
    }

    /// Compares the stored UTXO set and indexes with values recomputed from the blocks. `progress`
    /// receives the height after each block.
    ///
    /// # Errors
    /// A database read error.
    pub fn audit(&self, progress: &mut dyn FnMut(u32)) -> Result<Audit, StorageError> {
        self.reader().audit(progress)
    }

    /// Revalidates the active chain in a scratch database inside the network directory, and
    /// compares the result with the stored data. `progress` receives the numbers of finished and
    /// total blocks.
    ///
    /// # Errors
    /// A database or file system error, or too little disk space for the scratch database.
    pub fn revalidate(
        &self,
        dir: &NetworkDir,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Revalidation, RevalidateError> {
        let scratch = dir.scratch();
        // Remove the scratch database of an interrupted run.
        reindex::remove_all(&scratch)?;
        reindex::check_space(dir, &scratch)?;
        let mut report = |done, total| {
            progress(done, total);
            true
        };
        let result = self.reader().revalidate(&scratch, &mut report);
        reindex::remove_all(&scratch)?;
        Ok(result?.expect("the progress callback never cancels"))
    }

    /// Mines up to `count` coinbase-only blocks that pay `payout`, and returns their hashes.
    /// `following_blocks` is the number of blocks that the caller will request afterwards.
    ///
    /// # Errors
    /// Fails only if no block was mined.
    pub fn mine(
        &self,
        payout: PubkeyHash,
        count: u32,
        following_blocks: u32,
    ) -> Result<Vec<BlockHash>, GenerateError> {
        self.mine_with_mempool(None, payout, count, following_blocks)
    }

    pub(super) fn mine_with_mempool(
        &self,
        mempool: Option<&MempoolHandle>,
        payout: PubkeyHash,
        count: u32,
        following_blocks: u32,
    ) -> Result<Vec<BlockHash>, GenerateError> {
        let never_cancelled = AtomicBool::new(false);
        let clock = self.time.clock();
        let options = GenerateOptions { following_blocks, ..GenerateOptions::new(payout, count) };
        quarry_miner::generate_blocking(self.chain(), mempool, &options, &clock, &never_cancelled)
    }

    /// Flushes and closes the database.
    ///
    /// # Errors
    /// The database error that stopped the chain writer or occurred during the flush.
    pub fn close(mut self) -> Result<(), StorageError> {
        self.stop_writer()
    }

    fn stop_writer(&mut self) -> Result<(), StorageError> {
        let Some((chain, writer)) = self.open.take() else {
            return Ok(());
        };
        chain.stop_blocking();
        drop(chain);
        writer.join()
    }
}

impl Drop for OfflineChain {
    fn drop(&mut self) {
        // A caller that drops the chain without closing it is already returning another error.
        let _ = self.stop_writer();
    }
}
