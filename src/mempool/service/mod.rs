//! The `mempool` OS thread, which alone changes the [`Pool`].
//!
//! It runs a single-threaded runtime that waits for commands, chain events and verified batches.
//! Published chain events are applied before each query or submission. Scripts are verified on the
//! runtime's blocking threads (`mempool-scripts`, one per core) while other commands proceed. An
//! idle mempool verifies a few signatures itself.

mod accept;
mod batch;
pub(super) mod command;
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
use command::{BatchRequest, Command, Mode, TxSource};
use handle::MempoolHandle;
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
const COMMAND_QUEUE_CAPACITY: usize = 64;
/// Maximum number of waits for chain events when the chain's tip is ahead of the mempool's.
const MAX_EVENT_WAITS: u32 = 100;
/// Timeout of each of those waits.
const EVENT_TIMEOUT: Duration = Duration::from_millis(2);

/// [`Pool::revalidate`] or [`Pool::readmit`].
type RevalidationStep = fn(&mut Pool, &ChainView<'_>, u64);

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
    start(chain, policy, clock, Loader::new(file))
}

/// Like [`spawn_with_file`], but does not save the mempool on shutdown.
pub fn spawn_read_only(
    chain: ChainHandle,
    clock: Clock,
    file: PathBuf,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    start(chain, Policy::default(), clock, Loader::read_only(file))
}

/// Spawns the mempool thread. `loader` decides whether the mempool is loaded and saved.
fn start(
    chain: ChainHandle,
    policy: Policy,
    clock: Clock,
    loader: Loader,
) -> std::io::Result<(MempoolHandle, MempoolTask)> {
    let (commands, command_receiver) = mpsc::channel(COMMAND_QUEUE_CAPACITY);
    let (changed_sender, changed) = watch::channel(0);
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
        changed: changed_sender,
        loader,
        orphans: OrphanProcessor::default(),
        verifier: ScriptVerifier::new(cores),
        is_busy: false,
        revision: 0,
    };

    let thread = thread::Builder::new().name("mempool".into()).spawn(move || {
        let _alive = alive;
        runtime.block_on(task.run(shared, command_receiver))
    })?;

    let handle = MempoolHandle {
        commands,
        pool,
        changed,
        clock,
        read_view,
        fixed_fee_estimate: Arc::default(),
    };
    Ok((handle, MempoolTask { thread, ended }))
}

/// What the mempool thread has woken up for.
enum Work {
    /// Chain or peer events have been published.
    Events,
    /// The scripts of a batch have been verified.
    Verified(Box<Result<Batch, JoinError>>),
    Command(Command),
    /// Orphans or loaded transactions are ready for validation.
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
    /// Whether other commands were queued behind the latest one. If so, this thread leaves even a
    /// few signatures to the script threads.
    is_busy: bool,
    /// Counts chain events. A batch's coins are read again if the count has changed.
    revision: u64,
}

impl Task {
    /// Loads the saved mempool, then handles one `Work` item at a time until it is stopped. The
    /// pool's write lock is held except while waiting for the next item.
    async fn run(
        mut self,
        shared: Arc<SharedPool>,
        mut commands: mpsc::Receiver<Command>,
    ) -> Result<(), MempoolError> {
        let mut state = shared.write().await;
        self.loader.load(&mut state.pool, self.reader.tip().height);
        loop {
            let has_background_work = self.has_background_work(&state.pool);
            // While this thread is idle, other threads may query the pool directly.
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
            // After an error or a panic this stays `None`, so no other thread reads the pool again.
            state.next_event = None;
            let pool = &mut state.pool;
            match work {
                Work::Events => self.apply_published_events(pool)?,
                Work::Verified(batch) => self.on_verified(pool, *batch).await?,
                Work::Command(Command::Stop) => return self.stop(pool).await,
                Work::Command(command) => {
                    self.is_busy = !commands.is_empty();
                    self.on_command(pool, command).await?;
                }
                Work::Background => self.run_background_work(pool).await?,
            }
            self.publish_events(pool);
        }
    }

    async fn stop(&mut self, pool: &mut Pool) -> Result<(), MempoolError> {
        // Finish the batches in flight, so that every submitter gets a reply.
        while let Some(batch) = self.verifier.join_next().await {
            self.on_verified(pool, batch).await?;
        }
        // Apply the remaining chain events, so that the file includes transactions from a
        // last-moment reorg.
        self.sync_with_chain(pool).await?;
        self.publish_events(pool);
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
                self.start_batch(pool, items, Mode::Each, Origin::Orphans).await?;
            }
        }
        if self.loader.is_ready(pool) {
            let items = self.loader.next_batch(pool, (self.clock)());
            if !items.is_empty() {
                self.start_batch(pool, items, Mode::Each, Origin::Restore).await?;
            }
        }
        Ok(())
    }

    /// Starts validating submitted transactions. The arrival time of each is backdated by the age
    /// that the peer reported, so that it expires when the peer's copy does.
    async fn on_submission(
        &mut self,
        pool: &mut Pool,
        request: BatchRequest,
    ) -> Result<(), MempoolError> {
        let BatchRequest { submissions, ages, source, mode, reply } = request;
        let now = (self.clock)();
        let local = source == TxSource::Local;
        let max_age = pool.policy().max_download_age();

        let mut items = Vec::with_capacity(submissions.len());
        for (index, (txid, TxSubmission { tx, max_fee_rate })) in
            submissions.into_iter().enumerate()
        {
            let age = ages.get(index).copied().unwrap_or(0);
            let arrival = Arrival {
                time: now.saturating_sub(max_age.min(age.into())),
                local,
                relay: local,
                is_manual: local && mode != Mode::Rebroadcast,
                kind: AdmissionKind::New,
                max_fee_rate,
            };
            items.push(BatchItem { txid, tx, arrival });
        }
        self.start_batch(pool, items, mode, Origin::Submitted(source, reply)).await
    }

    /// Runs the first validation pass on a batch and starts verifying its scripts.
    /// [`Task::on_verified`] continues from there.
    async fn start_batch(
        &mut self,
        pool: &mut Pool,
        items: Vec<BatchItem>,
        mode: Mode,
        origin: Origin,
    ) -> Result<(), MempoolError> {
        self.finish_parents(pool, &items).await?;
        self.sync_with_chain(pool).await?;

        let mut batch = Batch {
            order: parents_first(&items),
            scripts: vec![None; items.len()],
            coins: fetch_coins(pool, &self.reader, &items)?,
            revision: self.revision,
            items,
            mode,
            origin,
        };
        let scripts = batch.first_pass(pool, &self.chain, (self.clock)());

        if scripts.is_empty() || (!self.is_busy && self.verifier.prefers_inline(&scripts)) {
            batch.verify_inline(&scripts, self.chain.signature_cache());
            return self.finish_batch(pool, batch).await;
        }
        self.verifier.start(batch, scripts, self.chain.signature_cache());
        Ok(())
    }

    /// Finishes a batch whose scripts the script threads have verified.
    async fn on_verified(
        &mut self,
        pool: &mut Pool,
        batch: Result<Batch, JoinError>,
    ) -> Result<(), MempoolError> {
        let batch = self.verifier.complete(batch);
        self.finish_batch(pool, batch).await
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
    async fn finish_batch(
        &mut self,
        pool: &mut Pool,
        mut batch: Batch,
    ) -> Result<(), MempoolError> {
        self.sync_with_chain(pool).await?;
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
        if batch.mode != Mode::DryRun && outcome.results.iter().any(Result::is_ok) {
            pool.expire((self.clock)());
        }

        self.orphans.after_batch(&batch, &outcome.results, &self.clock);
        self.publish_events(pool);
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
            Command::Submit(request) => self.on_submission(pool, request).await?,
            Command::Query(query) => {
                self.sync_with_chain(pool).await?;
                // Publish first, so that a caller that has the reply also finds every event that
                // led to it.
                self.publish_events(pool);
                query(pool);
            }
            Command::QueryWithView(query) => {
                let view = self.sync_with_chain(pool).await?;
                self.publish_events(pool);
                query(pool, view);
            }
            Command::Prioritise(txid, delta, reply) => {
                self.sync_with_chain(pool).await?;
                let result = pool.prioritise(txid, delta);
                // A fee delta can change the block template.
                self.notify_changed();
                let _ = reply.send(result);
            }
            Command::Update(update) => {
                self.sync_with_chain(pool).await?;
                update(pool);
            }
            Command::Restore(transactions, reply) => self.loader.import(transactions, reply),
            Command::Orphans(reply) => {
                let _ = reply.send(self.orphans.orphanage.list());
            }
            Command::Save(reply) => {
                self.sync_with_chain(pool).await?;
                let _ = reply.send(self.loader.save(pool, &self.clock));
            }
            // `run` handles this command itself.
            Command::Stop => {}
        }
        Ok(())
    }

    /// Applies all published chain events. If the chain's tip is still ahead, waits briefly for its
    /// events: a transaction validated against one tip but attributed to another could invalidate a
    /// block template. Returns the chain at the tip that the mempool has reached.
    async fn sync_with_chain(&mut self, pool: &mut Pool) -> Result<ChainReader, MempoolError> {
        for _ in 0..MAX_EVENT_WAITS {
            self.apply_published_events(pool)?;
            if let Some(view) = view_if_current(pool, &self.reader) {
                return Ok(view);
            }
            if let Ok(event) = tokio::time::timeout(EVENT_TIMEOUT, self.events.next()).await {
                self.on_event(pool, event)?;
            }
        }
        // Blocks are arriving faster than the mempool can follow, as in IBD, or a long reorg is in
        // progress. Anything validated now is corrected by later events, which cover every block
        // that was ever on the active chain.
        Ok(self.reader.view())
    }

    fn apply_published_events(&mut self, pool: &mut Pool) -> Result<(), MempoolError> {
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
        let published = match event {
            Ok(published) => published,
            Err(lagged) => return self.on_missed_events(pool, &lagged),
        };
        match &*published.event {
            Event::Chain(event) => self.on_chain_event(pool, event)?,
            Event::Peer(PeerEvent::Disconnected { peer, .. }) => {
                self.orphans.orphanage.remove_peer(peer);
            }
            _ => {}
        }
        Ok(())
    }

    /// Recovers after this thread fell behind the event queue. Any block or peer disconnect may
    /// have been missed, so it revalidates the whole mempool and discards all orphans.
    fn on_missed_events(&mut self, pool: &mut Pool, lagged: &Lagged) -> Result<(), MempoolError> {
        log::debug!(
            missed = lagged.missed,
            "mempool missed chain events; revalidating all transactions"
        );
        self.orphans.orphanage.clear();
        self.revision += 1;
        pool.reorg.request_full_revalidation();
        self.revalidate(pool, &self.reader.view())
    }

    fn on_chain_event(&mut self, pool: &mut Pool, event: &ChainEvent) -> Result<(), MempoolError> {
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
        let tip = view.tip();
        pool.prepare_revalidation(view.spec(), tip.height, tip.median_time_past, (self.clock)());
        self.run_revalidation(pool, view, Pool::revalidate)
    }

    /// Fetches the UTXOs that the reorg queue needs, and runs `step` with them.
    fn run_revalidation(
        &mut self,
        pool: &mut Pool,
        reader: &ChainReader,
        step: RevalidationStep,
    ) -> Result<(), MempoolError> {
        let coins = read_coins(reader, pool.reorg.outpoints_for_revalidation())?;
        let median_time_at = |height| reader.median_time_at(height);
        let view = chain_view(reader, &reader.tip(), &coins, &median_time_at);
        step(pool, &view, (self.clock)());
        Ok(())
    }

    /// Applies the pool's new events to the read view, and publishes them to the rest of the node.
    fn publish_events(&mut self, pool: &mut Pool) {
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
    outpoints: impl IntoIterator<Item = OutPoint>,
) -> Result<HashMap<OutPoint, Coin>, MempoolError> {
    let outpoints: Vec<OutPoint> = outpoints.into_iter().collect();
    let coins = reader.coins(&outpoints)?;
    Ok(outpoints
        .into_iter()
        .zip(coins)
        .filter_map(|(outpoint, coin)| Some((outpoint, coin?)))
        .collect())
}

fn chain_view<'a>(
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
