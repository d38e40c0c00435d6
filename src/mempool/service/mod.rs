//! The OS thread `mempool`: the one owner of the pool.
//!
//! It runs a small executor of its own, so that commands, events of the chain and verified batches wake it alike. Before each
//! command it takes in what the chain has published. Signatures are verified on threads of that executor, one a core
//! (`mempool-scripts`), while the thread goes on with other commands.

mod accept;
mod batch;
pub(super) mod handle;
mod load;
mod orphans;
mod package_rbf;

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::chain::{
    ChainEvent, ChainHandle, ChainReader, Clock, Event, EventReader, Lagged, PeerEvent,
    SignatureCache, Tip,
};
use crate::consensus::{RuleError, ScriptChecks};
use crate::mempool::admission::ChainView;
use crate::mempool::entry::Candidate;
use crate::mempool::error::MempoolError;
use crate::mempool::orphanage::Orphanage;
use crate::mempool::policy::Policy;
use crate::mempool::pool::Pool;
use crate::mempool::read_view::ReadView;
use crate::os::threads::{BUSY, yield_to_others};
use crate::primitives::{Coin, OutPoint, Txid};
use batch::Batch;
use handle::{Command, MempoolHandle};
use load::Restoring;

pub use load::corrupt_files;

/// Maximum batches in script verification at once. Further commands wait, which bounds memory while
/// keeping the cores busy.
const MAX_BATCHES_IN_FLIGHT: usize = 8;
/// Capacity of the command channel. Senders wait when it is full, which bounds memory if
/// transactions arrive faster than they are validated.
const COMMAND_QUEUE: usize = 64;
/// Number and length of the waits for chain events when the chain's tip is ahead of the mempool's.
const CATCH_UP_TRIES: u32 = 100;
const CATCH_UP_WAIT: Duration = Duration::from_millis(2);

/// [`Pool::revalidate`] or [`Pool::readmit`].
type Step = fn(&mut Pool, &ChainView<'_>, u64, &mut dyn FnMut(&Candidate) -> Result<(), RuleError>);

/// The join handle of the mempool thread.
#[derive(Debug)]
pub struct MempoolTask {
    thread: JoinHandle<Result<(), MempoolError>>,
    ended: oneshot::Receiver<()>,
}

impl MempoolTask {
    /// Waits until the thread exits, whether by request, error or panic. [`MempoolTask::join`] then
    /// reports which.
    pub async fn ended(&mut self) {
        // Nothing is ever sent: the thread drops the sender when it exits.
        let _ = (&mut self.ended).await;
    }

    /// Blocks until the thread exits.
    ///
    /// # Errors
    /// Returns the fatal error that stopped the thread. The node must then shut down.
    ///
    /// # Panics
    /// Resumes the thread's panic, if it panicked.
    pub fn join(self) -> Result<(), MempoolError> {
        match self.thread.join() {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

/// Starts the mempool thread for `chain`, with an empty mempool.
///
/// # Errors
/// Fails if the thread or its runtime cannot be created.
pub fn spawn(
    chain: ChainHandle,
    policy: Policy,
    clock: Clock,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    start(chain, policy, clock, None)
}

/// Starts the mempool thread for `chain`. The mempool is loaded from `file`, and saved to it on
/// shutdown. An unreadable file is logged and ignored.
///
/// # Errors
/// Fails if the thread or its runtime cannot be created.
pub fn spawn_with_file(
    chain: ChainHandle,
    policy: Policy,
    clock: Clock,
    file: PathBuf,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    start(chain, policy, clock, Some(file))
}

fn start(
    chain: ChainHandle,
    policy: Policy,
    clock: Clock,
    file: Option<PathBuf>,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    let (commands, receiver) = mpsc::channel(COMMAND_QUEUE);
    let (changed, watch) = watch::channel(0);
    let (alive, ended) = oneshot::channel::<()>();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .max_blocking_threads(cores)
        .thread_name("mempool-scripts")
        .on_thread_start(|| yield_to_others(BUSY))
        .build()?;
    // Subscribe before reading the tip, so that a block in between is seen twice rather than
    // missed.
    let events = chain.events().subscribe();
    let read_view = ReadView::default();
    let task = Task {
        read_view: read_view.clone(),
        pool: Pool::new(policy, chain.reader().tip().hash),
        reader: chain.reader().clone(),
        chain,
        clock: Arc::clone(&clock),
        events,
        changed,
        restoring: Restoring::default(),
        file,
        orphans: Orphanage::default(),
        adopting: false,
        verifying: JoinSet::new(),
        in_flight: HashSet::new(),
        revision: 0,
    };
    let thread = thread::Builder::new()
        .name("mempool".into())
        .spawn(move || {
            let _alive = alive;
            runtime.block_on(task.run(receiver))
        })?;
    let handle = MempoolHandle {
        commands,
        changed: watch,
        clock,
        read_view,
    };
    Ok((handle, MempoolTask { thread, ended }))
}

struct Task {
    pool: Pool,
    read_view: ReadView,
    chain: ChainHandle,
    reader: ChainReader,
    clock: Clock,
    events: EventReader,
    changed: watch::Sender<u64>,
    restoring: Restoring,
    file: Option<PathBuf>,
    orphans: Orphanage,
    /// Whether some of them are being judged again.
    adopting: bool,
    /// Batches whose scripts are being verified.
    verifying: JoinSet<Batch>,
    /// The transactions in these. What spends from one waits for the verdict on it.
    in_flight: HashSet<Txid>,
    /// A counter of the events of the chain: coins that were read at another count are read again.
    revision: u64,
}

impl Task {
    async fn run(mut self, mut commands: mpsc::Receiver<Command>) -> Result<(), MempoolError> {
        self.load();
        loop {
            tokio::select! {
                event = self.events.next() => {
                    self.on_event(event)?;
                    self.drain()?;
                }
                Some(batch) = self.verifying.join_next() => self.on_verified(batch).await?,
                command = commands.recv(), if self.verifying.len() < MAX_BATCHES_IN_FLIGHT => match command {
                    None | Some(Command::Stop) => break,
                    Some(command) => self.on_command(command).await?,
                },
                () = std::future::ready(()), if self.has_background_work() => self.run_background_work().await?,
            }
            self.publish();
        }
        // Finish the batches in flight, so that every submitter gets a reply.
        while let Some(batch) = self.verifying.join_next().await {
            self.on_verified(batch).await?;
        }
        // Apply the remaining chain events, so that the file includes transactions from a
        // last-moment reorg.
        self.catch_up().await?;
        self.publish();
        self.save_at_the_end();
        Ok(())
    }

    /// Returns whether orphans or loaded transactions are ready for validation.
    fn has_background_work(&self) -> bool {
        (!self.adopting && self.orphans.has_ready()) || self.may_restore()
    }

    async fn run_background_work(&mut self) -> Result<(), MempoolError> {
        if !self.adopting && self.orphans.has_ready() {
            self.adopt().await?;
        }
        if self.may_restore() {
            self.restore().await?;
        }
        Ok(())
    }

    async fn on_command(&mut self, command: Command) -> Result<(), MempoolError> {
        // Send errors are ignored, because the caller may have dropped the receiver.
        match command {
            Command::Submit(submission) => self.on_submission(submission).await?,
            Command::Query(query) => {
                self.catch_up().await?;
                // Publish first, so that a caller that has the reply also finds every event that
                // led to it.
                self.publish();
                query(&self.pool);
            }
            Command::Prioritise(txid, delta, reply) => {
                let result = self.pool.prioritise(txid, delta);
                // A fee delta can change the block template.
                self.notify_changed();
                let _ = reply.send(result);
            }
            Command::Restore(found, reply) => self.restore_also(found, reply),
            Command::Orphans(reply) => {
                let _ = reply.send(self.orphans.list());
            }
            Command::Save(reply) => {
                let _ = reply.send(self.save());
            }
            Command::Stop => {}
        }
        Ok(())
    }

    /// Applies all published chain events. If the chain's tip is still ahead, waits briefly for its
    /// events: a transaction validated against one tip but attributed to another could invalidate a
    /// block template.
    async fn catch_up(&mut self) -> Result<(), MempoolError> {
        for _ in 0..CATCH_UP_TRIES {
            self.drain()?;
            if self.pool.tip() == self.reader.tip().hash && !self.pool.needs_revalidation() {
                return Ok(());
            }
            if let Ok(event) = tokio::time::timeout(CATCH_UP_WAIT, self.events.next()).await {
                self.on_event(event)?;
            }
        }
        // Blocks are arriving faster than the mempool can follow, as in IBD, or a long reorg is in
        // progress. Anything validated now is corrected by later events, which cover every block
        // that was ever on the active chain.
        Ok(())
    }

    fn drain(&mut self) -> Result<(), MempoolError> {
        while let Some(event) = self.events.try_next() {
            self.on_event(event)?;
        }
        Ok(())
    }

    fn on_event(&mut self, event: Result<(u64, Arc<Event>), Lagged>) -> Result<(), MempoolError> {
        let event = match event {
            Ok((_, event)) => event,
            Err(lagged) => {
                tracing::debug!(
                    missed = lagged.missed,
                    "mempool missed chain events; revalidating all transactions"
                );
                self.orphans.clear();
                self.revision += 1;
                self.pool.request_full_revalidation();
                return self.revalidate();
            }
        };
        let event = match &*event {
            Event::Chain(event) => event,
            Event::Peer(PeerEvent::Disconnected { peer, .. }) => {
                self.orphans.remove_peer(peer);
                return Ok(());
            }
            Event::Peer(PeerEvent::Connected { .. }) | Event::Mempool(_) => return Ok(()),
        };
        self.revision += 1;
        match event {
            ChainEvent::Connected {
                hash,
                height,
                block,
            } => {
                self.pool.block_connected(*hash, *height, block);
                self.orphans_after_block(block);
            }
            ChainEvent::Disconnected { block, .. } => {
                self.pool
                    .block_disconnected(block.header.prev_block, Arc::clone(block));
            }
            ChainEvent::TipChanged { hash, .. } => {
                // Revalidate only at the latest tip. Otherwise the chain may be midway through
                // another reorg, and a transaction would be dropped for lacking a coin that later
                // blocks restore. Another `TipChanged` will follow.
                let is_latest = *hash == self.reader.tip().hash;
                if is_latest && self.pool.needs_revalidation() {
                    self.revalidate()?;
                } else if is_latest && self.pool.has_deferred() {
                    self.readmit()?;
                }
                let now = (self.clock)();
                self.pool.expire(now);
                self.orphans.expire(now);
            }
            ChainEvent::Reorg { .. }
            | ChainEvent::HeadersAdvanced { .. }
            | ChainEvent::Rejected { .. } => {}
        }
        Ok(())
    }

    fn revalidate(&mut self) -> Result<(), MempoolError> {
        let (moves, tip) = (self.reader.moves(), self.reader.tip());
        let spec = self.reader.spec();
        self.pool
            .prepare_revalidation(spec, tip.height, tip.median_time_past, (self.clock)());
        self.run_revalidation(moves, &tip, Pool::revalidate)
    }

    fn readmit(&mut self) -> Result<(), MempoolError> {
        let (moves, tip) = (self.reader.moves(), self.reader.tip());
        self.run_revalidation(moves, &tip, Pool::readmit)
    }

    /// Runs `step` against `tip`. `moves` is the chain's tip change counter, read before `tip`. If
    /// the tip changes while the coins are read, the transactions stay queued until that change's
    /// `TipChanged` event.
    fn run_revalidation(&mut self, moves: u64, tip: &Tip, step: Step) -> Result<(), MempoolError> {
        let wanted = self.pool.outpoints_for_revalidation();
        let coins = self.coins(wanted).map_err(MempoolError::Storage)?;
        // Check the database's tip first: it is updated before the block index, which holds the
        // counter.
        let stats = self.reader.coin_stats();
        let read = stats.map_err(|error| MempoolError::Storage(error.to_string()))?;
        if read.tip != tip.hash || self.reader.moves() != moves {
            return Ok(());
        }
        let (reader, cache) = (&self.reader, self.chain.signature_cache());
        let median_time_at = |height| reader.median_time_at(height);
        let view = view(reader, tip, &coins, &median_time_at);
        step(&mut self.pool, &view, (self.clock)(), &mut |candidate| {
            verify_once(cache, candidate.txid(), &candidate.script_checks())
        });
        Ok(())
    }

    fn coins(
        &self,
        wanted: impl IntoIterator<Item = OutPoint>,
    ) -> Result<HashMap<OutPoint, Coin>, String> {
        let wanted: Vec<OutPoint> = wanted.into_iter().collect();
        let coins = self
            .reader
            .coins(&wanted)
            .map_err(|error| error.to_string())?;
        Ok(wanted
            .into_iter()
            .zip(coins)
            .filter_map(|(outpoint, coin)| Some((outpoint, coin?)))
            .collect())
    }

    /// Calls `f` with a view of the current tip and the given coins.
    fn with_view<T>(
        &self,
        coins: &HashMap<OutPoint, Coin>,
        f: impl FnOnce(&ChainView<'_>) -> T,
    ) -> T {
        let tip = self.reader.tip();
        let median_time_at = |height| self.reader.median_time_at(height);
        f(&view(&self.reader, &tip, coins, &median_time_at))
    }

    fn publish(&mut self) {
        let events = self.pool.take_events();
        if events.is_empty() {
            return;
        }
        self.read_view.apply(&events);
        let events = events.into_iter().map(Event::Mempool);
        self.chain.events().publish_all(events, &mut self.events);
        self.notify_changed();
    }

    fn notify_changed(&self) {
        self.changed
            .send_modify(|count| *count = count.wrapping_add(1));
    }
}

fn view<'a>(
    reader: &'a ChainReader,
    tip: &Tip,
    coins: &'a HashMap<OutPoint, Coin>,
    median_time_at: &'a dyn Fn(u32) -> u32,
) -> ChainView<'a> {
    ChainView {
        spec: reader.spec(),
        tip: tip.hash,
        tip_height: tip.height,
        median_time_past: tip.median_time_past,
        median_time_at,
        coins,
    }
}

/// Verifies a transaction's scripts unless the signature cache, shared with block validation,
/// already has it. Caches a success.
fn verify_once(
    cache: &SignatureCache,
    txid: Txid,
    checks: &ScriptChecks<'_>,
) -> Result<(), RuleError> {
    if !cache.contains(&txid) {
        checks.verify()?;
        cache.insert(txid);
    }
    Ok(())
}
