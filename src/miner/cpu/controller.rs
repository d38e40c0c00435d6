//! The controller thread (`miner`), which publishes templates to the mining threads and submits
//! their blocks to the chain.
//!
//! It publishes a new template when the tip changes, when the mempool changes (polled up to twice a
//! second), and every second to update the timestamp. On chains with an emergency difficulty
//! adjustment, a new timestamp can also change the target.
//!
//! The controller never blocks on the mempool. While transaction selection is pending, it still
//! submits solved blocks and reacts to further tip changes.
//!
//! The same thread runs the timer of regtest's automatic blocks.
//!
//! A paced miner hashes at a fixed rate, its pace, rather than at full speed. A guest is a node
//! that was invited to a network of paced miners, and whose own rate is limited.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quarry_chain::{BlockAccepted, ChainHandle, ChainReader, Clock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, BlockHeader, PubkeyHash};
use quarry_core::util::log;
use quarry_mempool::MempoolHandle;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;

use super::config::{HashRate, MinerConfig};
use super::guest::GuestMining;
use super::guest_share::guest_share;
use super::handle::MinerHandle;
use super::hash_rate::HashRateAverage;
use super::shared_work::SharedWork;
use super::workers::{self, Report};
use crate::template::Template;
use crate::template_updater::{Miners, TemplateUpdater};

/// Interval at which the mempool and the clock are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Poll interval of a paced miner that finds blocks rarely. A large lab has hundreds of such miners,
/// and their polling would otherwise cost more than their hashing.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Expected block time above which a paced miner polls at [`SLOW_POLL_INTERVAL`].
const RARE_BLOCK_TIME: Duration = Duration::from_secs(100);

/// A fatal miner failure. The node must shut down.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MinerError {
    /// A mining thread panicked, which indicates a bug.
    #[error("a mining thread panicked")]
    WorkerPanicked,
    /// The controller thread panicked, which indicates a bug.
    #[error("the mining controller thread panicked")]
    Panicked,
}

/// Join handle of the controller thread, which in turn joins the mining threads.
#[derive(Debug)]
pub struct MinerTask {
    thread: JoinHandle<Result<(), MinerError>>,
    ended: oneshot::Receiver<()>,
}

impl MinerTask {
    /// Waits until the controller thread exits, whether by request, error or panic.
    /// [`MinerTask::join`] then returns the outcome.
    pub async fn ended(&mut self) {
        // No value is ever sent: the sender is dropped when the thread exits.
        let _ = (&mut self.ended).await;
    }

    /// Blocks until all miner threads have exited.
    ///
    /// # Errors
    /// Returns [`MinerError`] if a thread panicked; the node must then shut down.
    pub fn join(self) -> Result<(), MinerError> {
        self.thread.join().unwrap_or(Err(MinerError::Panicked))
    }
}

/// Stops the mining threads when the controller thread exits, even by a panic.
struct StopOnDrop(Arc<SharedWork>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Starts the CPU miner: the controller thread `miner` and the mining threads `miner-0`, `miner-1`,
/// … and `miner-paced`.
///
/// Stop them with [`MinerHandle::stop`], then join them with [`MinerTask::join`].
///
/// # Errors
/// Fails if the OS cannot provide a thread, a timer or a random number.
pub fn spawn(
    config: MinerConfig,
    chain: ChainHandle,
    mempool: MempoolHandle,
    clock: Clock,
) -> std::io::Result<(MinerHandle, MinerTask)> {
    // The paced thread comes in addition to the configured ones.
    let thread_count = config.threads.get().get() + 1;
    let shared = Arc::new(SharedWork::new(config.enabled));
    let wake = Arc::new(Notify::new());
    let (alive, ended) = oneshot::channel::<()>();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;

    let stop_workers = StopOnDrop(Arc::clone(&shared));
    // Capacity for one solved block and one exit report per thread.
    let (sender, reports) = mpsc::channel(2 * thread_count);
    let salt = getrandom::u32().map_err(std::io::Error::other)?;
    let workers = (0..=u16::MAX)
        .take(thread_count)
        .map(|index| workers::start(index, salt, &config, Arc::clone(&shared), sender.clone()))
        .collect::<std::io::Result<Vec<_>>>()?;

    let handle = MinerHandle {
        config,
        shared: Arc::clone(&shared),
        wake: Arc::clone(&wake),
        regtest: Arc::default(),
    };
    let regtest = handle.regtest(&chain, &mempool);
    let controller = Controller::new(&config, chain, mempool, clock, shared, wake);

    let thread = thread::Builder::new().name("miner".into()).spawn(move || {
        // On a panic these drop in reverse order: the workers are stopped, then the exit is reported.
        let _alive = alive;
        let stop_workers = stop_workers;
        let result = runtime.block_on(async {
            tokio::select! {
                result = controller.run(reports) => result,
                never = regtest.run() => match never {},
            }
        });
        drop(stop_workers);
        // `count` joins every thread, whereas `any` would stop at the first panic.
        let panicked = workers.into_iter().map(JoinHandle::join).filter(Result::is_err).count();
        if panicked > 0 { Err(MinerError::WorkerPanicked) } else { result }
    })?;
    // Only the mining threads may keep the report channel open.
    drop(sender);
    Ok((handle, MinerTask { thread, ended }))
}

/// The mining threads, as the receivers of templates.
struct MiningThreads {
    shared: Arc<SharedWork>,
    chain: ChainReader,
    payout: Option<PubkeyHash>,
    guest: Option<GuestMining>,
}

impl MiningThreads {
    /// Adjusts a guest's share to the difficulty at the tip.
    fn update_share(&self) {
        if self.guest == Some(GuestMining::Share) {
            let share = guest_share(self.chain.spec(), &self.chain.parent_context());
            self.shared.set_share(share);
        }
    }
}

impl Miners for MiningThreads {
    const NAME: &'static str = "the CPU miner";

    fn fee_interval(_spec: &ChainSpec) -> Duration {
        Duration::ZERO
    }

    fn payout(&self) -> Option<PubkeyHash> {
        self.payout.filter(|_| self.shared.wants_work())
    }

    fn hash_rate(&self) -> f64 {
        let measured = self.shared.measured_rate();
        self.shared.pace().map_or(measured, HashRate::get)
    }

    fn wants_new_time(_age: Duration, has_time_changed: bool) -> bool {
        has_time_changed
    }

    fn publish(&self, template: Arc<Template>, _is_urgent: bool) {
        self.update_share();
        self.shared.publish(template);
    }

    fn withdraw(&self) {
        self.shared.clear();
    }

    /// A paced miner loses nothing by waiting, because it makes the missed attempts afterwards.
    fn can_wait(&self) -> bool {
        self.shared.pace().is_some()
    }
}

/// The state of the controller thread.
struct Controller {
    chain: ChainHandle,
    templates: TemplateUpdater<MiningThreads>,
    payout: Option<PubkeyHash>,
    shared: Arc<SharedWork>,
    /// Notified when mining is enabled, disabled or stopped, or when its pace changes.
    wake: Arc<Notify>,
    tip_changes: watch::Receiver<()>,
    /// Parent of this miner's most recent block that became the tip.
    last_mined_parent: Option<BlockHash>,
    rate: HashRateAverage,
    /// Time and total hash count of the last hash rate sample.
    last_sample: (Instant, u64),
    /// The pace at the last hash rate sample.
    pace: Option<HashRate>,
}

impl Controller {
    fn new(
        config: &MinerConfig,
        chain: ChainHandle,
        mempool: MempoolHandle,
        clock: Clock,
        shared: Arc<SharedWork>,
        wake: Arc<Notify>,
    ) -> Self {
        let threads = MiningThreads {
            shared: Arc::clone(&shared),
            chain: chain.reader().clone(),
            payout: config.payout,
            guest: config.guest,
        };
        threads.update_share();
        Self {
            tip_changes: chain.events().tip_changes(),
            templates: TemplateUpdater::new(threads, chain.reader().clone(), mempool, clock),
            chain,
            payout: config.payout,
            shared,
            wake,
            last_mined_parent: None,
            rate: HashRateAverage::default(),
            last_sample: (Instant::now(), 0),
            pace: None,
        }
    }

    /// Submits solved blocks and keeps the template current, until the miner is stopped or a mining
    /// thread panics.
    async fn run(mut self, mut reports: mpsc::Receiver<Report>) -> Result<(), MinerError> {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Whether the report channel can still yield a report. `reports.is_closed()` cannot replace
        // this flag: it is already true while the last reports are still queued.
        let mut has_workers = true;
        loop {
            tokio::select! {
                report = reports.recv(), if has_workers => match report {
                    Some(Report::Solved { template, extra_nonce, header }) => {
                        self.on_solved(&template, extra_nonce, header).await;
                        self.shared.in_flight.fetch_sub(1, Ordering::SeqCst);
                    }
                    Some(Report::Ended) if !self.shared.is_stopped() => return Err(MinerError::WorkerPanicked),
                    Some(Report::Ended) => {}
                    // All mining threads have exited.
                    None => has_workers = false,
                },
                _ = self.tip_changes.changed(), if !self.is_idle() => self.templates.follow_tip(),
                () = self.templates.complete_selection() => {}
                _ = ticks.tick(), if !self.is_idle() => {
                    self.sample_hash_rate();
                    self.templates.refresh();
                    if self.finds_blocks_rarely() {
                        ticks.reset_after(SLOW_POLL_INTERVAL);
                    }
                }
                () = self.wake.notified() => {
                    if self.shared.is_stopped() {
                        return Ok(());
                    }
                    self.sample_hash_rate();
                    self.templates.request();
                    if self.rate.is_empty() {
                        // The first sample is not smoothed, so it must span a whole interval.
                        ticks.reset();
                    }
                }
            }
        }
    }

    /// Returns whether there is nothing to poll for: no mining, and no hash rate left to report.
    fn is_idle(&self) -> bool {
        let is_mining = self.payout.is_some() && self.shared.wants_work();
        !is_mining && self.shared.measured_rate() == 0.0
    }

    /// Returns whether the miner is paced so slowly that it expects to need more than
    /// `RARE_BLOCK_TIME` for a block.
    fn finds_blocks_rarely(&self) -> bool {
        let hashes_per_block = self.shared.hashes_per_block();
        self.pace.is_some_and(|pace| hashes_per_block > pace.get() * RARE_BLOCK_TIME.as_secs_f64())
    }

    /// Submits a solved block to the chain.
    ///
    /// A stale block is submitted too, so that the fork is visible. The exception is a sibling of
    /// this miner's own last block, which is only a race between its threads. It is dropped unless
    /// that block has been disconnected.
    ///
    /// After a rejection, mining resumes on the next tick, so that a persistent error cannot cause
    /// a busy loop.
    async fn on_solved(&mut self, template: &Template, extra_nonce: u64, header: BlockHeader) {
        let parent = template.parent();
        if self.last_mined_parent == Some(parent) && parent != self.chain.reader().tip().hash {
            return self.on_stale(template);
        }
        let block = template.solved(extra_nonce, header);
        let hash = block.hash();
        match self.chain.submit_found(block).await {
            Ok(BlockAccepted::NewTip { height }) => {
                self.last_mined_parent = Some(parent);
                self.shared.blocks_found.fetch_add(1, Ordering::Relaxed);
                log::info!(height, %hash, reward = %template.reward(), "mined a block");
                self.templates.request();
            }
            Ok(BlockAccepted::SideBranch { .. }) => self.on_stale(template),
            Ok(BlockAccepted::AlreadyKnown) => self.templates.request(),
            Err(_) if parent != self.chain.reader().tip().hash => self.on_stale(template),
            Err(error) if error.blames_block() => {
                log::error!(%error, %hash, "mined block was rejected as invalid; mining empty blocks until the tip changes");
                self.templates.on_rejected(parent);
            }
            Err(error) => {
                // The chain writer thread reports its own failure to the node.
                log::debug!(%error, "cannot submit mined block");
                self.templates.withdraw();
            }
        }
    }

    /// Counts a mined block whose parent is no longer the tip.
    fn on_stale(&mut self, template: &Template) {
        self.shared.stale_blocks.fetch_add(1, Ordering::Relaxed);
        log::info!(height = template.height(), "mined a stale block");
        self.templates.follow_tip();
    }

    /// Adds the hashes computed since the last sample to the moving average.
    fn sample_hash_rate(&mut self) {
        let now = Instant::now();
        let hashes = self.shared.total_hashes();
        let pace = self.shared.pace();
        let (last_time, last_hashes) = self.last_sample;
        self.last_sample = (now, hashes);

        if self.pace != pace {
            self.pace = pace;
            // Samples at the old rate would distort the average for many seconds.
            self.rate.reset();
            if self.shared.wants_work() {
                return;
            }
        }

        let is_mining = self.templates.has_work() || hashes > last_hashes;
        let rate = if is_mining && self.shared.wants_work() {
            self.rate.add(hashes.saturating_sub(last_hashes), now.duration_since(last_time))
        } else {
            self.rate.reset();
            0.0
        };
        self.shared.set_measured_rate(rate);
    }
}
