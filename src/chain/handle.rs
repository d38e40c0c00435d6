//! [`ChainHandle`]: sends commands to the chain thread, each with a one-shot response channel.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quarry_core::consensus::{CheckedBlock, ParentContext};
use quarry_core::primitives::{Block, BlockHash, BlockHeader};
use tokio::sync::{mpsc, oneshot, watch};

use super::clock::Clock;
use super::engine::{BlockAccepted, HeadersAccepted};
use super::error::SubmitError;
use super::prepared::{Fsync, PreparedBlock};
use super::reader::ChainReader;
use super::signature_cache::SignatureCache;
use super::state::SharedState;
use crate::events::{EventLog, EventReader};
use crate::storage::StorageError;

/// The channel on which the chain thread responds to a command.
pub(super) type Reply<T> = oneshot::Sender<Result<T, SubmitError>>;

/// A request to the chain thread.
pub(super) enum Command {
    Block(Box<PreparedBlock>, Reply<BlockAccepted>),
    /// A block that more blocks will follow, as in a download. It may share their write batch.
    BatchedBlock(Box<PreparedBlock>, Reply<BlockAccepted>),
    Headers(Vec<BlockHeader>, Reply<HeadersAccepted>),
    Invalidate(BlockHash, Reply<()>),
    Reconsider(BlockHash, Reply<()>),
    Prefer(BlockHash, Reply<()>),
    Sync(Reply<()>),
    /// Panics the thread, to test failure handling.
    Panic,
    /// Queries whether any committed block is not fsynced yet, for tests.
    HasUnsynced(Reply<bool>),
    Stop,
}

/// A cloneable handle for submitting blocks and commands to the chain and reading its state.
///
/// The async methods are for tokio tasks. Their `…_blocking` variants are for OS threads, and panic
/// if called from an async runtime. A command fails with a [`SubmitError`] on rejection, storage
/// failure or shutdown.
#[derive(Clone)]
pub struct ChainHandle {
    reader: ChainReader,
    shared: Arc<SharedState>,
    commands: mpsc::Sender<Command>,
    failure: watch::Receiver<Option<StorageError>>,
    clock: Clock,
}

/// The future result of a block queued with [`ChainHandle::send_block_blocking`].
#[derive(Debug)]
pub struct PendingBlockResult(oneshot::Receiver<Result<BlockAccepted, SubmitError>>);

impl PendingBlockResult {
    /// Waits for the validation result.
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    pub async fn wait(self) -> Result<BlockAccepted, SubmitError> {
        self.0.await.map_err(|_| SubmitError::Stopped)?
    }

    /// Blocking variant of [`Self::wait`].
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    ///
    /// # Panics
    /// Panics if called from an async runtime.
    pub fn wait_blocking(self) -> Result<BlockAccepted, SubmitError> {
        self.0.blocking_recv().map_err(|_| SubmitError::Stopped)?
    }
}

impl ChainHandle {
    pub(super) fn new(
        shared: Arc<SharedState>,
        commands: mpsc::Sender<Command>,
        failure: watch::Receiver<Option<StorageError>>,
        clock: Clock,
    ) -> Self {
        Self { reader: ChainReader::new(Arc::clone(&shared)), shared, commands, failure, clock }
    }

    /// Sends a command and waits for its response.
    async fn request<T>(
        &self,
        command: impl FnOnce(Reply<T>) -> Command,
    ) -> Result<T, SubmitError> {
        let (reply, response) = oneshot::channel();
        self.commands.send(command(reply)).await.map_err(|_| SubmitError::Stopped)?;
        response.await.map_err(|_| SubmitError::Stopped)?
    }

    fn request_blocking<T>(
        &self,
        command: impl FnOnce(Reply<T>) -> Command,
    ) -> Result<T, SubmitError> {
        let (reply, response) = oneshot::channel();
        self.commands.blocking_send(command(reply)).map_err(|_| SubmitError::Stopped)?;
        response.blocking_recv().map_err(|_| SubmitError::Stopped)?
    }

    /// Validates and stores a block whose parent header is known.
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    pub async fn submit_block(
        &self,
        block: impl Into<Arc<Block>> + Send,
    ) -> Result<BlockAccepted, SubmitError> {
        let block = PreparedBlock::received(block.into());
        self.request(|reply| Command::Block(Box::new(block), reply)).await
    }

    /// Submits a block that a running miner has found, and offers it as the [new
    /// block](Self::new_block). Returns before the fsync, so that the miner can go on.
    pub async fn submit_found(
        &self,
        mut block: PreparedBlock,
    ) -> Result<BlockAccepted, SubmitError> {
        block.fsync = Fsync::AfterResponse;
        self.shared.offer_new_block(&mut block, self.now());
        self.request(|reply| Command::Block(Box::new(block), reply)).await
    }

    /// Blocking variant of [`Self::submit_block`].
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    ///
    /// # Panics
    /// Panics if called from an async runtime.
    pub fn submit_block_blocking(
        &self,
        block: impl Into<Arc<Block>>,
    ) -> Result<BlockAccepted, SubmitError> {
        self.submit_prepared_blocking(PreparedBlock::received(block.into()))
    }

    /// Like [`Self::submit_block_blocking`], for a prepared block. Offers it as the [new
    /// block](Self::new_block).
    pub fn submit_prepared_blocking(
        &self,
        mut block: PreparedBlock,
    ) -> Result<BlockAccepted, SubmitError> {
        self.shared.offer_new_block(&mut block, self.now());
        self.request_blocking(|reply| Command::Block(Box::new(block), reply))
    }

    /// Fsyncs all accepted blocks. Needed if a series of blocks with
    /// [`PreparedBlock::defer_sync`] does not end with a normal submission.
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    ///
    /// # Panics
    /// Panics if called from an async runtime.
    pub fn sync_blocking(&self) -> Result<(), SubmitError> {
        self.request_blocking(Command::Sync)
    }

    /// Queues a block without waiting for its result. With `more_follow`, it may share a write
    /// batch with the next blocks.
    pub async fn send_prepared(
        &self,
        block: PreparedBlock,
        more_follow: bool,
    ) -> Result<PendingBlockResult, SubmitError> {
        let (reply, response) = oneshot::channel();
        let command = if more_follow {
            Command::BatchedBlock(Box::new(block), reply)
        } else {
            Command::Block(Box::new(block), reply)
        };
        self.commands.send(command).await.map_err(|_| SubmitError::Stopped)?;
        Ok(PendingBlockResult(response))
    }

    /// Queues one of a series of prepared blocks, without waiting for its result.
    ///
    /// # Errors
    /// [`SubmitError::Stopped`].
    ///
    /// # Panics
    /// Panics if called from an async runtime.
    pub fn send_block_blocking(
        &self,
        block: PreparedBlock,
    ) -> Result<PendingBlockResult, SubmitError> {
        let (reply, response) = oneshot::channel();
        let command = Command::BatchedBlock(Box::new(block), reply);
        self.commands.blocking_send(command).map_err(|_| SubmitError::Stopped)?;
        Ok(PendingBlockResult(response))
    }

    /// Validates and stores headers in order. Each needs a known parent.
    pub async fn submit_headers(
        &self,
        headers: Vec<BlockHeader>,
    ) -> Result<HeadersAccepted, SubmitError> {
        self.request(|reply| Command::Headers(headers, reply)).await
    }

    /// Blocking variant of [`Self::submit_headers`].
    pub fn submit_headers_blocking(
        &self,
        headers: Vec<BlockHeader>,
    ) -> Result<HeadersAccepted, SubmitError> {
        self.request_blocking(|reply| Command::Headers(headers, reply))
    }

    /// Marks a block invalid (`invalidateblock`).
    pub async fn invalidate_block(&self, hash: BlockHash) -> Result<(), SubmitError> {
        self.request(|reply| Command::Invalidate(hash, reply)).await
    }

    /// Blocking variant of [`Self::invalidate_block`].
    pub fn invalidate_block_blocking(&self, hash: BlockHash) -> Result<(), SubmitError> {
        self.request_blocking(|reply| Command::Invalidate(hash, reply))
    }

    /// Clears the invalid flag of a block, its ancestors and its descendants (`reconsiderblock`).
    pub async fn reconsider_block(&self, hash: BlockHash) -> Result<(), SubmitError> {
        self.request(|reply| Command::Reconsider(hash, reply)).await
    }

    /// Blocking variant of [`Self::reconsider_block`].
    pub fn reconsider_block_blocking(&self, hash: BlockHash) -> Result<(), SubmitError> {
        self.request_blocking(|reply| Command::Reconsider(hash, reply))
    }

    /// Prefers a block to all others of equal work (`preciousblock`).
    pub async fn prefer_block(&self, hash: BlockHash) -> Result<(), SubmitError> {
        self.request(|reply| Command::Prefer(hash, reply)).await
    }

    /// Blocking variant of [`Self::prefer_block`].
    pub fn prefer_block_blocking(&self, hash: BlockHash) -> Result<(), SubmitError> {
        self.request_blocking(|reply| Command::Prefer(hash, reply))
    }

    /// Validates a header without storing it, to decide whether its block may be relayed. Does not
    /// wait for the chain thread.
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    pub fn check_header(&self, header: &BlockHeader) -> Result<(), SubmitError> {
        self.shared.check_header(header, self.now())
    }

    /// Watches the latest block that was submitted locally on top of the tip. The block appears
    /// here before the chain thread has it. Its inputs are not checked, so it may prove invalid.
    pub fn new_block(&self) -> watch::Receiver<Option<Arc<CheckedBlock>>> {
        self.shared.new_block.subscribe()
    }

    /// The context for validating a child of a known header, on any branch.
    pub fn parent_context(&self, hash: &BlockHash) -> Option<ParentContext> {
        self.shared.block_index().parent_context(hash)
    }

    /// The Unix time used for validation, in seconds.
    pub fn now(&self) -> u64 {
        (self.clock)()
    }

    /// Read access to the chain.
    pub const fn reader(&self) -> &ChainReader {
        &self.reader
    }

    /// The node-wide event log.
    pub fn events(&self) -> &EventLog {
        &self.shared.events
    }

    /// Subscribes to all future events.
    pub fn subscribe(&self) -> EventReader {
        self.shared.events.subscribe()
    }

    /// The cache of transactions whose scripts have been verified.
    pub fn signature_cache(&self) -> &Arc<SignatureCache> {
        &self.shared.signatures
    }

    /// A watch channel that receives the error if the chain thread fails. The node must
    /// then shut down.
    pub fn failure(&self) -> watch::Receiver<Option<StorageError>> {
        self.failure.clone()
    }

    /// Panics the chain thread, to test failure handling.
    #[doc(hidden)]
    pub async fn panic_on_its_thread(&self) {
        let _ = self.commands.send(Command::Panic).await;
    }

    /// Whether any accepted block is not fsynced yet.
    #[doc(hidden)]
    pub fn has_unsynced_blocking(&self) -> bool {
        self.request_blocking(Command::HasUnsynced).expect("the chain thread is running")
    }

    /// Signals that the node is shutting down. Work in progress is completed, except reorgs and
    /// other multi-block tip changes: they could outlast the shutdown, so the next startup
    /// completes them.
    pub fn begin_shutdown(&self) {
        self.shared.is_shutting_down.store(true, Ordering::Relaxed);
    }

    /// Asks the chain thread to finish its queued work and exit.
    pub async fn stop(&self) {
        // An error means that the thread has already exited.
        let _ = self.commands.send(Command::Stop).await;
    }

    /// Blocking variant of [`Self::stop`].
    ///
    /// # Panics
    /// Panics if called from an async runtime.
    pub fn stop_blocking(&self) {
        let _ = self.commands.blocking_send(Command::Stop);
    }
}
