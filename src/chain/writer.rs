//! The `chain` thread, which owns the engine and processes commands in order.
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
    let (commands, queue) = mpsc::channel(QUEUE_CAPACITY);
    let (failed, failure) = watch::channel(None);
    let clock = Arc::clone(&options.clock);
    let thread = Builder::new()
        .name("chain".into())
        .spawn(move || run(engine, queue, &clock, &failed))
        .map_err(ChainError::Thread)?;
    Ok((ChainHandle::new(shared, commands, failure, options.clock), ChainWriter { thread }))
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

fn run(
    mut engine: Engine,
    receiver: mpsc::Receiver<Command>,
    clock: &Clock,
    failed: &watch::Sender<Option<StorageError>>,
) -> Result<(), StorageError> {
    lower_priority(BACKGROUND_NICENESS);
    let shared = Arc::clone(engine.shared());
    let mut ibd = IbdPipeline::new(&shared);
    let mut queue = Queue {
        receiver,
        taken: Vec::new(),
        waker: Waker::from(Arc::new(Unpark(thread::current()))),
    };
    // The queue closes only after the failure is published.
    process_commands(&mut engine, &mut ibd, &mut queue, clock).inspect_err(|failure| {
        failed.send_replace(Some(failure.clone()));
    })?;
    engine.flush()
}

fn process_commands(
    engine: &mut Engine,
    ibd: &mut IbdPipeline<'_>,
    queue: &mut Queue,
    clock: &Clock,
) -> Result<(), StorageError> {
    loop {
        let is_idle = ibd.is_empty();
        let sync_after = engine.has_unsynced().then_some(SYNC_AFTER);
        let next = queue.next((!is_idle).then_some(BATCH_TIMEOUT).or(sync_after));
        let now = clock();
        let command = match next {
            Some(Command::Block(block, true, reply)) => {
                match ibd.stage(engine, *block, reply, now)? {
                    Some((block, reply)) => Some(Command::Block(block.into(), true, reply)),
                    None => continue,
                }
            }
            other => other,
        };
        // A command that is not staged must see the current chain.
        ibd.commit_all(engine, now)?;
        let Some(command) = command else {
            if is_idle {
                engine.sync()?;
            }
            continue;
        };
        match command {
            Command::Block(block, _, reply) => accept_block(engine, *block, reply, now),
            Command::Headers(list, reply) => respond(reply, engine.accept_headers(&list, now)),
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

/// Accepts a block, and responds before or after the fsync, as the block says.
fn accept_block(
    engine: &mut Engine,
    block: PreparedBlock,
    reply: Reply<BlockAccepted>,
    now: u64,
) -> Result<(), StorageError> {
    let fsync = block.fsync;
    let accepted = engine.accept_block(block, now);
    let mut sync = || engine.sync();
    match fsync {
        Fsync::BeforeResponse => respond(reply, accepted.and_then(|it| Ok(sync().map(|()| it)?))),
        Fsync::AfterResponse => respond(reply, accepted).and_then(|()| sync()),
        Fsync::Deferred => respond(reply, accepted),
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
    /// Received commands, newest first. Receiving one at a time would wake a waiting sender for each.
    taken: Vec<Command>,
    waker: Waker,
}

impl Queue {
    /// Returns `None` after the timeout. The loss of all senders counts as [`Command::Stop`].
    fn next(&mut self, timeout: Option<Duration>) -> Option<Command> {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        loop {
            if let Some(command) = self.taken.pop() {
                return Some(command);
            }
            let mut context = Context::from_waker(&self.waker);
            match self.receiver.poll_recv_many(&mut context, &mut self.taken, QUEUE_CAPACITY) {
                Poll::Ready(0) => return Some(Command::Stop),
                Poll::Ready(_) => self.taken.reverse(),
                Poll::Pending => match deadline.map(|at| at.checked_duration_since(Instant::now()))
                {
                    Some(Some(left)) => thread::park_timeout(left),
                    Some(None) => return None,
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
