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

pub(super) type Reply<T> = oneshot::Sender<Result<T, SubmitError>>;

/// A request to the chain thread.
pub(super) enum Command {
    /// A block, and whether it is one of a series that the chain may write in batches.
    Block(Box<PreparedBlock>, bool, Reply<BlockAccepted>),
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
/// The async methods are for tokio tasks. Their `…_blocking` variants are for OS threads.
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

macro_rules! command {
    ($(#[$doc:meta])* $name:ident, $blocking:ident, $argument:ident: $type:ty => $variant:ident -> $response:ty) => {
        $(#[$doc])*
        ///
        /// # Errors
        /// A [`SubmitError`] on rejection, storage failure or shutdown.
        pub async fn $name(&self, $argument: $type) -> Result<$response, SubmitError> {
            let (reply, response) = oneshot::channel();
            let command = Command::$variant($argument.into(), reply);
            self.commands.send(command).await.map_err(|_| SubmitError::Stopped)?;
            response.await.map_err(|_| SubmitError::Stopped)?
        }

        /// Blocking variant of the async method of the same name.
        ///
        /// # Errors
        /// A [`SubmitError`] on rejection, storage failure or shutdown.
        ///
        /// # Panics
        /// Panics if called from an async runtime.
        pub fn $blocking(&self, $argument: $type) -> Result<$response, SubmitError> {
            self.request_blocking(|reply| Command::$variant($argument.into(), reply))
        }
    };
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
        self.send_prepared(block, false).await?.wait().await
    }

    /// Submits a block that a running miner has found, and offers it as the [new
    /// block](Self::new_block). Returns before the fsync, so that the miner can go on.
    pub async fn submit_found(
        &self,
        mut block: PreparedBlock,
    ) -> Result<BlockAccepted, SubmitError> {
        block.fsync = Fsync::AfterResponse;
        self.shared.offer_new_block(&mut block, self.now());
        self.send_prepared(block, false).await?.wait().await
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
        self.request_blocking(|reply| Command::Block(Box::new(block), false, reply))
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

    /// Queues a block without waiting for its result. If `more` blocks follow, they may share a write.
    pub async fn send_prepared(
        &self,
        block: PreparedBlock,
        more: bool,
    ) -> Result<PendingBlockResult, SubmitError> {
        let (reply, response) = oneshot::channel();
        let command = Command::Block(Box::new(block), more, reply);
        let sent = self.commands.send(command).await;
        sent.map_err(|_| SubmitError::Stopped)?;
        Ok(PendingBlockResult(response))
    }

    /// Queues a prepared block that more will follow, without waiting for its result.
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
        let command = Command::Block(Box::new(block), true, reply);
        let sent = self.commands.blocking_send(command);
        sent.map_err(|_| SubmitError::Stopped)?;
        Ok(PendingBlockResult(response))
    }

    command! {
        /// Validates and stores headers in order. Each needs a known parent.
        submit_headers, submit_headers_blocking, headers: Vec<BlockHeader> => Headers -> HeadersAccepted
    }
    command! {
        /// Marks a block invalid (`invalidateblock`).
        invalidate_block, invalidate_block_blocking, hash: BlockHash => Invalidate -> ()
    }
    command! {
        /// Clears the invalid flag of a block, its ancestors and its descendants
        /// (`reconsiderblock`).
        reconsider_block, reconsider_block_blocking, hash: BlockHash => Reconsider -> ()
    }
    command! {
        /// Prefers a block to all others of equal work (`preciousblock`).
        prefer_block, prefer_block_blocking, hash: BlockHash => Prefer -> ()
    }

    /// Validates a header without storing it, to decide whether its block may be relayed. Does not
    /// wait for the chain thread.
    ///
    /// # Errors
    /// A [`SubmitError`] on rejection, storage failure or shutdown.
    pub fn check_header(&self, header: &BlockHeader) -> Result<(), SubmitError> {
        self.shared.check_header(header, self.now())
    }

    /// Watches the latest block that was submitted locally on top of the tip, from before the chain
    /// thread has it. Its inputs are not checked, so it may prove invalid.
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
