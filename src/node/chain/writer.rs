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
use super::engine::Engine;
use super::error::{ChainError, SubmitError};
use super::handle::{ChainHandle, Command, Reply};
use super::ibd::IbdPipeline;
use crate::events::EventLog;
use crate::storage::{StorageError, Store};

/// Capacity of the command queue. Senders wait when it is full.
const QUEUE_CAPACITY: usize = 64;

/// How long staged blocks wait for the next block, if the submitter announced one.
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
        Self {
            sync_writes: true,
            clock: system_clock(),
        }
    }
}

/// The storage error that terminated the chain thread.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WriterFailure(String);

/// The join handle of the chain thread.
#[must_use = "the chain thread must be joined, or its errors are lost"]
pub struct ChainWriter {
    thread: JoinHandle<Result<(), WriterFailure>>,
}

impl ChainWriter {
    /// Waits until the thread has exited and flushed the database.
    ///
    /// # Errors
    /// The storage error that terminated the thread, if any.
    ///
    /// # Panics
    /// Rethrows the thread's panic.
    pub fn join(self) -> Result<(), WriterFailure> {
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
    let now = (options.clock)();
    let engine = Engine::open(
        store,
        Arc::new(spec),
        EventLog::default(),
        options.sync_writes,
        now,
    )?;
    let shared = Arc::clone(engine.shared());
    let (commands, queue) = mpsc::channel(QUEUE_CAPACITY);
    let (failed, failure) = watch::channel(None);
    let clock = Arc::clone(&options.clock);
    let thread = Builder::new()
        .name("chain".into())
        .spawn(move || run(engine, queue, &clock, &failed))
        .map_err(ChainError::Thread)?;
    Ok((
        ChainHandle::new(shared, commands, failure, options.clock),
        ChainWriter { thread },
    ))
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
    ChainError::OtherNetwork {
        path: path.display().to_string(),
        differences,
    }
}

fn run(
    mut engine: Engine,
    receiver: mpsc::Receiver<Command>,
    clock: &Clock,
    failed: &watch::Sender<Option<String>>,
) -> Result<(), WriterFailure> {
    lower_priority(BACKGROUND_NICENESS);
    let shared = Arc::clone(engine.shared());
    let mut ibd = IbdPipeline::new(&shared);
    let mut queue = Queue {
        receiver,
        taken: Vec::new(),
        waker: Waker::from(Arc::new(Unpark(thread::current()))),
    };
    let mut more_follow = false;
    loop {
        let idle = ibd.is_empty();
        let next = queue.next(match (idle, more_follow) {
            (true, _) => engine.has_unsynced().then_some(SYNC_AFTER),
            (false, true) => Some(BATCH_TIMEOUT),
            (false, false) => Some(Duration::ZERO),
        });
        let now = clock();
        // Commit staged blocks before any command that is not staged, so that it sees the current
        // chain.
        let command = match next {
            Next::Command(Command::Block(block, more, reply)) => {
                more_follow = more;
                let staged = ibd.stage(&mut engine, *block, reply, now);
                match staged {
                    Ok(None) => continue,
                    Ok(Some((block, reply))) => Ok(Command::Block(Box::new(block), more, reply)),
                    Err(failure) => Err(failure),
                }
            }
            Next::Command(command) => Ok(command),
            Next::Timeout => {
                let done = if idle {
                    engine.sync().map_err(SubmitError::from)
                } else {
                    ibd.commit_all(&mut engine, now)
                };
                match done {
                    Ok(()) => continue,
                    Err(failure) => Err(failure),
                }
            }
            Next::Closed => Ok(Command::Stop),
        };
        let settled = command.and_then(|command| {
            ibd.commit_all(&mut engine, now)?;
            Ok(command)
        });
        let command = match settled {
            Ok(command) => command,
            Err(failure) => {
                let failure = match failure {
                    SubmitError::Storage(failure) => failure,
                    other => other.to_string(),
                };
                failed.send_replace(Some(failure.clone()));
                return Err(WriterFailure(failure));
            }
        };
        let failure = match command {
            Command::Block(block, _, reply) => respond(reply, engine.accept_block(*block, now)),
            Command::Headers(headers, reply) => {
                respond(reply, engine.accept_headers(&headers, now))
            }
            Command::Invalidate(hash, reply) => respond(reply, engine.invalidate(&hash, now)),
            Command::Reconsider(hash, reply) => respond(reply, engine.reconsider(&hash, now)),
            Command::Prefer(hash, reply) => respond(reply, engine.prefer(&hash, now)),
            Command::Sync(reply) => respond(reply, sync_if_needed(&mut engine)),
            #[cfg(test)]
            Command::Panic => panic!("boo in the chain"),
            #[cfg(test)]
            Command::HasUnsynced(reply) => respond(reply, Ok(engine.has_unsynced())),
            Command::Stop => break,
        };
        if let Some(failure) = failure {
            failed.send_replace(Some(failure.clone()));
            return Err(WriterFailure(failure));
        }
    }
    engine
        .flush()
        .map_err(|error| WriterFailure(error.to_string()))
}

/// Fsyncs if there are unsynced commits.
fn sync_if_needed(engine: &mut Engine) -> Result<(), SubmitError> {
    if engine.has_unsynced() {
        engine.sync().map_err(SubmitError::from)
    } else {
        Ok(())
    }
}

/// The result of waiting on the command queue.
enum Next {
    Command(Command),
    /// The timeout expired.
    Timeout,
    /// All senders were dropped.
    Closed,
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
    fn next(&mut self, timeout: Option<Duration>) -> Next {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        loop {
            if let Some(command) = self.taken.pop() {
                return Next::Command(command);
            }
            let mut context = Context::from_waker(&self.waker);
            match self
                .receiver
                .poll_recv_many(&mut context, &mut self.taken, QUEUE_CAPACITY)
            {
                Poll::Ready(0) => return Next::Closed,
                Poll::Ready(_) => self.taken.reverse(),
                Poll::Pending => match deadline.map(|at| at.checked_duration_since(Instant::now()))
                {
                    Some(Some(left)) => thread::park_timeout(left),
                    Some(None) => return Next::Timeout,
                    None => thread::park(),
                },
            }
        }
    }
}

/// Sends a response, ignoring a dropped receiver. Returns the message if the result is a storage
/// error.
fn respond<T>(reply: Reply<T>, result: Result<T, SubmitError>) -> Option<String> {
    let failure = match &result {
        Err(SubmitError::Storage(failure)) => Some(failure.clone()),
        _ => None,
    };
    let _ = reply.send(result);
    failure
}
