//! The `mempool` OS thread, which alone changes the [`Pool`].
//!
//! It runs a single-threaded runtime that waits for commands, chain events and verified batches.
//! Published chain events are applied before each query or submission. Scripts are verified on the
//! runtime's blocking threads (`mempool-scripts`, one per core) while other commands proceed. An
//! idle mempool verifies a few signatures itself.

mod accept;
mod batch;
pub(super) mod handle;
mod load;
mod orphans;
mod shared_pool;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use accept::Acceptor;
use batch::{Batch, BatchItem, Origin, ScriptVerifier, fetch_coins, parents_first};
use handle::{BatchRequest, Command, MempoolHandle, Mode, TxSource};
use load::Loader;
pub use load::corrupt_files;
use orphans::OrphanProcessor;
use quarry_chain::events::{ChainEvent, Event, EventReader, Lagged, PeerEvent, Published};
use quarry_chain::{ChainHandle, ChainReader, Clock, Tip};
use quarry_core::os::threads::{BACKGROUND_NICENESS, lower_priority};
use quarry_core::primitives::{Coin, OutPoint};
use quarry_core::util::log;
use shared_pool::{SharedPool, view_if_current};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinError;

use crate::admission::ChainView;
use crate::entry::{AdmissionKind, Arrival, TxSubmission};
use crate::error::MempoolError;
use crate::policy::Policy;
use crate::pool::Pool;
use crate::read_view::ReadView;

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
type Step = fn(&mut Pool, &ChainView<'_>, u64);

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
    start(chain, policy, clock, Loader::default())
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
    start(chain, policy, clock, Loader::new(file, false))
}

/// Like [`spawn_with_file`], but does not save the mempool on shutdown.
pub fn spawn_read_only(
    chain: ChainHandle,
    clock: Clock,
    file: PathBuf,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    start(chain, Policy::default(), clock, Loader::new(file, true))
}

fn start(
    chain: ChainHandle,
    policy: Policy,
    clock: Clock,
    loader: Loader,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    let (commands, receiver) = mpsc::channel(COMMAND_QUEUE);
    let (changed, watch) = watch::channel(0);
    let (alive, ended) = oneshot::channel::<()>();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .max_blocking_threads(cores)
        .thread_name("mempool-scripts")
        .on_thread_start(|| lower_priority(BACKGROUND_NICENESS))
        .build()?;
    // Subscribe before reading the tip, so that a block in between is seen twice rather than
    // missed.
    let events = chain.events().subscribe();
    let read_view = ReadView::default();
    let pool = Pool::new(policy, chain.reader().tip().hash);
    let shared = Arc::new(SharedPool::new(pool, chain.clone()));
    let pool = Arc::downgrade(&shared);
    let task = Task {
        read_view: read_view.clone(),
        reader: chain.reader().clone(),
        chain,
        clock: Arc::clone(&clock),
        events,
        changed,
        loader,
        orphans: OrphanProcessor::default(),
        verifier: ScriptVerifier::new(cores),
        is_busy: false,
        revision: 0,
    };
    let thread = thread::Builder::new().name("mempool".into()).spawn(move || {
        let _alive = alive;
        runtime.block_on(task.run(shared, receiver))
    })?;
    let handle = MempoolHandle {
        commands,
        pool,
        changed: watch,
        clock,
        read_view,
        fixed_fee_estimate: Arc::default(),
    };
    Ok((handle, MempoolTask { thread, ended }))
}

/// What the mempool thread has woken up for.
enum Work {
    Events,
    Verified(Box<Result<Batch, JoinError>>),
    Command(Command),
    Background,
}

/// The state of the mempool thread, besides the pool.
struct Task {
    read_view: ReadView,
    chain: ChainHandle,
    reader: ChainReader,
    clock: Clock,
    events: EventReader,
    changed: watch::Sender<u64>,
    loader: Loader,
    orphans: OrphanProcessor,
    verifier: ScriptVerifier,
    /// Whether other commands were queued behind the latest one.
    is_busy: bool,
    /// Counts chain events. A batch's coins are read again if the count has changed.
    revision: u64,
}

impl Task {
    async fn run(
        mut self,
        shared: Arc<SharedPool>,
        mut commands: mpsc::Receiver<Command>,
    ) -> Result<(), MempoolError> {
        let mut state = shared.write().await;
        self.loader.load(&mut state.pool, self.reader.tip().height);
        loop {
            let has_background_work = self.has_background_work(&state.pool);
            state.next_event = Some(self.events.position());
            drop(state);
            let work = tokio::select! {
                () = self.events.readable() => Work::Events,
                Some(batch) = self.verifier.join_next() => Work::Verified(batch.into()),
                command = commands.recv(), if self.verifier.batches_in_flight() < MAX_BATCHES_IN_FLIGHT => {
                    Work::Command(command.unwrap_or(Command::Stop))
                }
                () = std::future::ready(()), if has_background_work => Work::Background,
            };
            state = shared.write().await;
            // An error or a panic leaves the pool closed to other threads.
            state.next_event = None;
            let pool = &mut state.pool;
            match work {
                Work::Events => self.drain(pool)?,
                Work::Verified(batch) => self.on_verified(pool, *batch).await?,
                Work::Command(Command::Stop) => return self.stop(pool).await,
                Work::Command(command) => {
                    self.is_busy = !commands.is_empty();
                    self.on_command(pool, command).await?;
                }
                Work::Background => self.run_background_work(pool).await?,
            }
            self.publish(pool);
        }
    }

    async fn stop(&mut self, pool: &mut Pool) -> Result<(), MempoolError> {
        // Finish the batches in flight, so that every submitter gets a reply.
        while let Some(batch) = self.verifier.join_next().await {
            self.on_verified(pool, batch).await?;
        }
        // Apply the remaining chain events, so that the file includes transactions from a
        // last-moment reorg.
        self.catch_up(pool).await?;
        self.publish(pool);
        self.loader.save_on_shutdown(pool, &self.clock);
        Ok(())
    }

    /// Returns whether orphans or loaded transactions are ready for validation.
    fn has_background_work(&self, pool: &Pool) -> bool {
        self.orphans.is_ready() || self.loader.is_ready(pool)
    }

    async fn run_background_work(&mut self, pool: &mut Pool) -> Result<(), MempoolError> {
        if self.orphans.is_ready() {
            let items = self.orphans.next_batch((self.clock)());
            if !items.is_empty() {
                self.begin(pool, items, Mode::Each, Origin::Orphans).await?;
            }
        }
        if self.loader.is_ready(pool) {
            let items = self.loader.next_batch(pool, (self.clock)());
            if !items.is_empty() {
                self.begin(pool, items, Mode::Each, Origin::Restore).await?;
            }
        }
        Ok(())
    }

    async fn on_submission(
        &mut self,
        pool: &mut Pool,
        submission: BatchRequest,
    ) -> Result<(), MempoolError> {
        let BatchRequest { submissions, ages, source, mode, reply } = submission;
        let now = (self.clock)();
        let local = source == TxSource::Local;
        let max_age = pool.policy().max_download_age();
        let ages = ages.into_iter().chain(std::iter::repeat(0));
        let times = ages.map(|age| now.saturating_sub(max_age.min(age.into())));
        let to_item = |((txid, TxSubmission { tx, max_fee_rate }), time)| BatchItem {
            txid,
            tx,
            arrival: Arrival {
                time,
                local,
                relay: local,
                by_hand: local && mode != Mode::Rebroadcast,
                kind: AdmissionKind::New,
                max_fee_rate,
            },
        };
        let items = submissions.into_iter().zip(times).map(to_item).collect();
        self.begin(pool, items, mode, Origin::Submitted(source, reply)).await
    }

    /// Runs the first validation pass on a batch and starts verifying its scripts.
    /// [`Task::on_verified`] continues from there.
    async fn begin(
        &mut self,
        pool: &mut Pool,
        items: Vec<BatchItem>,
        mode: Mode,
        origin: Origin,
    ) -> Result<(), MempoolError> {
        self.finish_parents(pool, &items).await?;
        self.catch_up(pool).await?;
        let mut batch = Batch {
            order: parents_first(&items),
            scripts: vec![None; items.len()],
            items,
            mode,
            origin,
            coins: HashMap::new(),
            revision: self.revision,
        };
        batch.coins = fetch_coins(pool, &self.reader, &batch.items)?;
        let scripts = batch.first_pass(pool, &self.chain, (self.clock)());
        if scripts.is_empty() || !self.is_busy && self.verifier.prefers_inline(&scripts) {
            batch.verify_inline(&scripts, self.chain.signature_cache());
            return self.finish(pool, batch).await;
        }
        self.verifier.start(batch, scripts, self.chain.signature_cache());
        Ok(())
    }

    async fn on_verified(
        &mut self,
        pool: &mut Pool,
        batch: Result<Batch, JoinError>,
    ) -> Result<(), MempoolError> {
        let batch = self.verifier.complete(batch);
        self.finish(pool, batch).await
    }

    /// Finishes any in-flight batches that contain a parent of `items`, which would otherwise be
    /// rejected for missing inputs.
    async fn finish_parents(
        &mut self,
        pool: &mut Pool,
        items: &[BatchItem],
    ) -> Result<(), MempoolError> {
        while self.verifier.has_parent_of(items)
            && let Some(batch) = self.verifier.join_next().await
        {
            self.on_verified(pool, batch).await?;
        }
        Ok(())
    }

    /// Runs the second validation pass on a batch, accepts the valid transactions and delivers the
    /// results.
    async fn finish(&mut self, pool: &mut Pool, mut batch: Batch) -> Result<(), MempoolError> {
        self.catch_up(pool).await?;
        if self.revision != batch.revision {
            batch.coins = fetch_coins(pool, &self.reader, &batch.items)?;
        }
        let mut acceptor = Acceptor { pool, chain: &self.chain, clock: &self.clock };
        let outcome = match batch.mode {
            Mode::Each | Mode::Rebroadcast => acceptor.accept_each(&batch),
            Mode::Package => acceptor.accept_package(&batch),
            Mode::DryRun => acceptor.test_accept(&batch),
        };
        // Bitcoin Core checks for expiry whenever it accepts a transaction.
        if batch.mode != Mode::DryRun && outcome.answers.iter().any(Result::is_ok) {
            pool.expire((self.clock)());
        }
        self.orphans.after_batch(&batch, &outcome.answers, &self.clock);
        self.publish(pool);
        match batch.origin {
            Origin::Submitted(_, reply) => {
                // The caller may have dropped the receiver.
                let _ = reply.send(outcome);
            }
            Origin::Restore => self.loader.batch_done(),
            Origin::Orphans => self.orphans.batch_done(),
        }
        Ok(())
    }

    async fn on_command(&mut self, pool: &mut Pool, command: Command) -> Result<(), MempoolError> {
        // Send errors are ignored, because the caller may have dropped the receiver.
        match command {
            Command::Submit(submission) => self.on_submission(pool, submission).await?,
            Command::Query(query) => {
                self.catch_up(pool).await?;
                // Publish first, so that a caller that has the reply also finds every event that
                // led to it.
                self.publish(pool);
                query(pool);
            }
            Command::QueryWithView(query) => {
                let view = self.catch_up(pool).await?;
                self.publish(pool);
                query(pool, view);
            }
            Command::Prioritise(txid, delta, reply) => {
                self.catch_up(pool).await?;
                let result = pool.prioritise(txid, delta);
                // A fee delta can change the block template.
                self.notify_changed();
                let _ = reply.send(result);
            }
            Command::Update(update) => {
                self.catch_up(pool).await?;
                update(pool);
            }
            Command::Restore(found, reply) => self.loader.import(found, reply),
            Command::Orphans(reply) => {
                let _ = reply.send(self.orphans.orphanage.list());
            }
            Command::Save(reply) => {
                self.catch_up(pool).await?;
                let _ = reply.send(self.loader.save(pool, &self.clock));
            }
            Command::Stop => {}
        }
        Ok(())
    }

    /// Applies all published chain events. If the chain's tip is still ahead, waits briefly for its
    /// events: a transaction validated against one tip but attributed to another could invalidate a
    /// block template. Returns the chain at the tip that the mempool has reached.
    async fn catch_up(&mut self, pool: &mut Pool) -> Result<ChainReader, MempoolError> {
        for _ in 0..CATCH_UP_TRIES {
            self.drain(pool)?;
            if let Some(view) = view_if_current(pool, &self.reader) {
                return Ok(view);
            }
            if let Ok(event) = tokio::time::timeout(CATCH_UP_WAIT, self.events.next()).await {
                self.on_event(pool, event)?;
            }
        }
        // Blocks are arriving faster than the mempool can follow, as in IBD, or a long reorg is in
        // progress. Anything validated now is corrected by later events, which cover every block
        // that was ever on the active chain.
        Ok(self.reader.view())
    }

    fn drain(&mut self, pool: &mut Pool) -> Result<(), MempoolError> {
        while let Some(event) = self.events.try_next() {
            self.on_event(pool, event)?;
        }
        Ok(())
    }

    fn on_event(
        &mut self,
        pool: &mut Pool,
        event: Result<Published, Lagged>,
    ) -> Result<(), MempoolError> {
        let event = match event {
            Ok(published) => published.event,
            Err(lagged) => {
                log::debug!(
                    missed = lagged.missed,
                    "mempool missed chain events; revalidating all transactions"
                );
                self.orphans.orphanage.clear();
                self.revision += 1;
                pool.reorg.request_full_revalidation();
                return self.revalidate(pool, &self.reader.view());
            }
        };
        let event = match &*event {
            Event::Chain(event) => event,
            Event::Peer(PeerEvent::Disconnected { peer, .. }) => {
                self.orphans.orphanage.remove_peer(peer);
                return Ok(());
            }
            _ => return Ok(()),
        };
        self.revision += 1;
        match event {
            ChainEvent::Connected { height, block } => {
                pool.remove_for_block(*height, block);
                self.orphans.after_block(block.txids());
            }
            ChainEvent::Disconnected { block, .. } => {
                pool.block_disconnected(block.header.prev_block, Arc::clone(block));
                self.orphans.after_disconnect(block);
            }
            ChainEvent::TipChanged { hash, .. } => {
                // Revalidate only at the latest tip. Otherwise another `TipChanged` will follow.
                let view = self.reader.view();
                let is_latest = *hash == view.tip().hash;
                if is_latest && pool.needs_revalidation() {
                    self.revalidate(pool, &view)?;
                } else if is_latest && pool.reorg.has_deferred() {
                    self.run_revalidation(pool, &view, Pool::readmit)?;
                }
                let now = (self.clock)();
                pool.expire(now);
                self.orphans.orphanage.expire(now);
            }
            ChainEvent::Reorg { .. }
            | ChainEvent::HeadersAdvanced { .. }
            | ChainEvent::Rejected { .. } => {}
        }
        Ok(())
    }

    fn revalidate(&mut self, pool: &mut Pool, view: &ChainReader) -> Result<(), MempoolError> {
        let (spec, tip) = (view.spec(), view.tip());
        pool.prepare_revalidation(spec, tip.height, tip.median_time_past, (self.clock)());
        self.run_revalidation(pool, view, Pool::revalidate)
    }

    fn run_revalidation(
        &mut self,
        pool: &mut Pool,
        reader: &ChainReader,
        step: Step,
    ) -> Result<(), MempoolError> {
        let wanted = pool.reorg.outpoints_for_revalidation();
        let coins = read_coins(reader, wanted)?;
        let median_time_at = |height| reader.median_time_at(height);
        let view = view(reader, &reader.tip(), &coins, &median_time_at);
        step(pool, &view, (self.clock)());
        Ok(())
    }

    fn publish(&mut self, pool: &mut Pool) {
        let events = pool.take_events();
        if events.is_empty() {
            return;
        }
        self.read_view.apply(&events);
        let events = events.into_iter().map(Event::Mempool);
        self.chain.events().publish_all(events, &mut self.events);
        self.notify_changed();
    }

    fn notify_changed(&self) {
        self.changed.send_modify(|count| *count = count.wrapping_add(1));
    }
}

/// Looks up outpoints in the UTXO set, omitting those that are not in it.
fn read_coins(
    reader: &ChainReader,
    wanted: impl IntoIterator<Item = OutPoint>,
) -> Result<HashMap<OutPoint, Coin>, MempoolError> {
    let wanted: Vec<OutPoint> = wanted.into_iter().collect();
    let coins = reader.coins(&wanted)?;
    Ok(wanted
        .into_iter()
        .zip(coins)
        .filter_map(|(outpoint, coin)| Some((outpoint, coin?)))
        .collect())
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
