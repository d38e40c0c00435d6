//! The `chain` thread, which owns the engine and processes commands in order.
//!
//! During a download, blocks are *staged*: the IBD (initial block download) pipeline connects them
//! in memory, and commits many in one write batch.
//!
//! [`open`] spawns it. It exits after [`ChainHandle::stop`], when the last handle is dropped, or on
//! the first storage error. Writes are never retried, because only a restart reveals whether a
//! failed write reached the disk.

use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Builder, JoinHandle, Thread};
use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::threads::{BACKGROUND_NICENESS, lower_priority};
use tokio::sync::{mpsc, watch};

use super::clock::{Clock, system_clock};
use super::engine::{BlockAccepted, Engine};
use super::error::{ChainError, SubmitError};
use super::handle::{ChainHandle, Command, Reply};
use super::ibd::IbdPipeline;
use super::prepared::{Fsync, PreparedBlock};
use crate::events::EventLog;
use crate::storage::{StorageError, Store};

/// Capacity of the command queue. Senders wait when it is full.
const QUEUE_CAPACITY: usize = 64;

/// How long staged blocks wait for the next block.
const BATCH_TIMEOUT: Duration = Duration::from_millis(20);
/// Idle time after which unsynced commits are fsynced. Bounds how long an idle node can lose them
/// to a power failure.
const SYNC_AFTER: Duration = Duration::from_millis(200);

/// Options for [`open`].
#[derive(Clone)]
pub struct ChainOptions {
    /// Whether commits at the tip are fsynced. Disable only in tests.
    pub sync_writes: bool,
    /// The time source for validation.
    pub clock: Clock,
}

impl Default for ChainOptions {
    fn default() -> Self {
        Self { sync_writes: true, clock: system_clock() }
    }
}

/// The join handle of the chain thread.
#[must_use = "the chain thread must be joined, or its errors are lost"]
pub struct ChainWriter {
    thread: JoinHandle<Result<(), StorageError>>,
}

impl ChainWriter {
    /// Waits until the thread has exited and flushed the database.
    ///
    /// # Errors
    /// The storage error that terminated the thread, if any.
    ///
    /// # Panics
    /// Rethrows the thread's panic.
    pub fn join(self) -> Result<(), StorageError> {
        match self.thread.join() {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

/// Opens or creates the chain database in the directory `path` and spawns the chain thread.
///
/// # Errors
/// Fails if the database is locked, is corrupt, or has another schema or network.
pub fn open(
    path: &Path,
    spec: ChainSpec,
    options: ChainOptions,
) -> Result<(ChainHandle, ChainWriter), ChainError> {
    let store = Store::open(path, &spec.chain_id(), &spec.to_toml())
        .map_err(|error| to_chain_error(error, path, &spec))?;
    let engine = Engine::open(store, Arc::new(spec), EventLog::default(), options.sync_writes)?;
    let shared = Arc::clone(engine.shared());

    let (command_sender, command_receiver) = mpsc::channel(QUEUE_CAPACITY);
    let (failure_sender, failure_receiver) = watch::channel(None);
    let clock = Arc::clone(&options.clock);
    let thread = Builder::new()
        .name("chain".into())
        .spawn(move || run(engine, command_receiver, &clock, &failure_sender))
        .map_err(ChainError::Thread)?;
    let handle = ChainHandle::new(shared, command_sender, failure_receiver, options.clock);
    Ok((handle, ChainWriter { thread }))
}

/// Converts a storage error, adding the differing chain spec fields to a network mismatch.
pub(super) fn to_chain_error(error: StorageError, path: &Path, spec: &ChainSpec) -> ChainError {
    let StorageError::OtherNetwork { stored_spec, .. } = &error else {
        return ChainError::Storage(error);
    };
    let differences = match ChainSpec::from_toml(stored_spec) {
        Ok(stored) => stored.differences(spec),
        Err(unreadable) => vec![format!("cannot parse the stored chain spec: {unreadable}")],
    };
    ChainError::OtherNetwork { path: path.display().to_string(), differences }
}

/// The body of the chain thread. Reports a storage error to `failure_sender` as well as returning
/// it.
fn run(
    mut engine: Engine,
    receiver: mpsc::Receiver<Command>,
    clock: &Clock,
    failure_sender: &watch::Sender<Option<StorageError>>,
) -> Result<(), StorageError> {
    lower_priority(BACKGROUND_NICENESS);
    let shared = Arc::clone(engine.shared());
    let mut ibd = IbdPipeline::new(&shared);
    let mut queue = Queue::new(receiver);
    if let Err(failure) = process_commands(&mut engine, &mut ibd, &mut queue, clock) {
        // Publish the failure before `queue` is dropped, which closes the command channel.
        failure_sender.send_replace(Some(failure.clone()));
        return Err(failure);
    }
    engine.flush()
}

/// Executes commands until it is told to stop, or until a storage error. A pause in the commands
/// first commits the staged blocks, and a further pause fsyncs them.
fn process_commands(
    engine: &mut Engine,
    ibd: &mut IbdPipeline<'_>,
    queue: &mut Queue,
    clock: &Clock,
) -> Result<(), StorageError> {
    loop {
        let has_staged_blocks = !ibd.is_empty();
        let timeout = if has_staged_blocks {
            Some(BATCH_TIMEOUT)
        } else if engine.has_unsynced() {
            Some(SYNC_AFTER)
        } else {
            None
        };
        let command = queue.next(timeout);
        let now = clock();

        // A timeout ends the series of staged blocks, and other commands must see the current
        // chain.
        if !matches!(command, Some(Command::BatchedBlock(..))) {
            ibd.commit_all(engine, now)?;
        }
        let Some(command) = command else {
            if !has_staged_blocks {
                engine.sync()?;
            }
            continue;
        };
        match command {
            Command::Block(block, reply) => accept_block(engine, *block, reply, now),
            Command::BatchedBlock(block, reply) => stage_block(engine, ibd, *block, reply, now),
            Command::Headers(headers, reply) => {
                respond(reply, engine.accept_headers(&headers, now))
            }
            Command::Invalidate(hash, reply) => respond(reply, engine.invalidate(&hash)),
            Command::Reconsider(hash, reply) => respond(reply, engine.reconsider(&hash)),
            Command::Prefer(hash, reply) => respond(reply, engine.prefer(&hash)),
            Command::Sync(reply) => respond(reply, engine.sync().map_err(SubmitError::from)),
            Command::Panic => panic!("boo in the chain"),
            Command::HasUnsynced(reply) => respond(reply, Ok(engine.has_unsynced())),
            Command::Stop => return Ok(()),
        }?;
    }
}

/// Stages a block of a series. If it needs the single-block path, commits the staged blocks and
/// then accepts it.
fn stage_block(
    engine: &mut Engine,
    ibd: &mut IbdPipeline<'_>,
    block: PreparedBlock,
    reply: Reply<BlockAccepted>,
    now: u64,
) -> Result<(), StorageError> {
    let Some((block, reply)) = ibd.stage(engine, block, reply, now)? else {
        return Ok(());
    };
    ibd.commit_all(engine, now)?;
    accept_block(engine, block, reply, now)
}

/// Accepts a block, and responds before or after the fsync, according to the block's [`Fsync`].
fn accept_block(
    engine: &mut Engine,
    block: PreparedBlock,
    reply: Reply<BlockAccepted>,
    now: u64,
) -> Result<(), StorageError> {
    let fsync = block.fsync;
    let result = engine.accept_block(block, now);
    match fsync {
        Fsync::BeforeResponse => {
            if result.is_ok()
                && let Err(error) = engine.sync()
            {
                return respond(reply, Err(error.into()));
            }
            respond(reply, result)
        }
        Fsync::AfterResponse => {
            respond(reply, result)?;
            engine.sync()
        }
        Fsync::Deferred => respond(reply, result),
    }
}

/// A waker that unparks a thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The receiving end of the command queue, with a timeout, which tokio's channel does not offer
/// outside a runtime.
struct Queue {
    receiver: mpsc::Receiver<Command>,
    /// Received commands, newest first. Receiving one at a time would wake a waiting sender for
    /// each.
    received: Vec<Command>,
    waker: Waker,
}

impl Queue {
    /// Creates a queue for the current thread.
    fn new(receiver: mpsc::Receiver<Command>) -> Self {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        Self { receiver, received: Vec::new(), waker }
    }

    /// Waits for the next command. Returns `None` after the timeout. The loss of all senders counts
    /// as [`Command::Stop`].
    fn next(&mut self, timeout: Option<Duration>) -> Option<Command> {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        loop {
            if let Some(command) = self.received.pop() {
                return Some(command);
            }
            let mut context = Context::from_waker(&self.waker);
            match self.receiver.poll_recv_many(&mut context, &mut self.received, QUEUE_CAPACITY) {
                Poll::Ready(0) => return Some(Command::Stop),
                Poll::Ready(_) => self.received.reverse(),
                Poll::Pending => match deadline {
                    Some(deadline) => {
                        let time_left = deadline.checked_duration_since(Instant::now())?;
                        thread::park_timeout(time_left);
                    }
                    None => thread::park(),
                },
            }
        }
    }
}

/// Sends a response, ignoring a dropped receiver. Fails if the result is a storage error.
fn respond<T>(reply: Reply<T>, result: Result<T, SubmitError>) -> Result<(), StorageError> {
    let outcome = match &result {
        Err(SubmitError::Storage(failure)) => Err(failure.clone()),
        _ => Ok(()),
    };
    let _ = reply.send(result);
    outcome
}
