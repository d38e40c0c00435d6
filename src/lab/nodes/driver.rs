//! Presents a lab of real nodes as a [`Backend`] to the *player*, the code that runs a scenario.
//!
//! The player begins one operation at a time, such as a step's action, and reads the log's records.
//! An operation blocks on RPC, so it runs on a second thread. Meanwhile the player keeps reading,
//! so that a mining strategy, such as selfish mining, can react to each block at once.

use std::mem;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quarry_core::primitives::BlockHash;
use quarry_rpc::requests;
use quarry_rpc::results::GetBlockCount;
use quarry_sim::error::LabError;
use quarry_sim::model::action::Action;
use quarry_sim::model::backend::{Backend, LiveNetwork, Operation, Update};
use quarry_sim::model::event::{Event, Level, NodeState, Record};
use quarry_sim::model::load::Load;
use quarry_sim::model::log::Reader;
use quarry_sim::model::observed::ObservedState;

use super::cluster::Cluster;
use super::controller::Controller;
use super::convergence::Convergence;
use super::maintenance::keeps_rate;

/// The longest wait for a record, and so the delay with which the end of an operation is noticed.
const TICK: Duration = Duration::from_millis(10);
/// Maximum records that the player reads between two checks of a condition.
const MAX_BATCH: usize = 1_000;
/// Interval at which one miner is asked whether it keeps its hash rate.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long the nodes may take to agree, and the log to show it, on a loaded machine.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The note that is logged when a scenario runs on nodes that the lab has not started.
const ATTACHED_NOTE: &str = "This run is on attached nodes and their existing chain. Times are \
    corrected for each node's clock offset, to within half an RPC round trip. Delays include the \
    real network.";

/// Runs a scenario's operations on real nodes, and measures whether the machine keeps up with them.
pub(crate) struct Driver {
    controller: Arc<Controller>,
    reader: Reader,
    /// The thread of the current operation.
    worker: Option<JoinHandle<Result<(), LabError>>>,
    /// Whether an operation has succeeded, but some of its records have not been returned yet.
    is_finishing: bool,
    /// Whether [`Event::Started`] has been returned.
    has_started: bool,
    /// The log time, in seconds, at which [`Backend::carry`] last finished copying a block between
    /// two nodes. The player reads no records during that call, which must not count as lag.
    carried_at: f64,
    /// The number of consecutive updates that have been records.
    batch_len: usize,
    /// When the last probe was due. A probe asks one miner whether it keeps its hash rate.
    last_probe: Instant,
    /// The thread of the latest probe. A busy miner responds late, and records must not wait for it.
    probe: Option<JoinHandle<Option<bool>>>,
    /// The number of probes so far, which selects the next miner.
    probe_count: usize,
    /// The signs of overload so far: records that were read late, and miners that fell behind.
    load: Load,
}

impl Driver {
    pub(crate) fn new(controller: &Arc<Controller>) -> Self {
        Self {
            controller: Arc::clone(controller),
            reader: controller.log().subscribe(),
            worker: None,
            is_finishing: false,
            has_started: false,
            carried_at: 0.0,
            batch_len: 0,
            last_probe: Instant::now(),
            probe: None,
            probe_count: 0,
            load: Load::default(),
        }
    }

    /// Waits for an operation that the player has abandoned, and returns the signs of overload.
    pub(crate) fn finish(mut self) -> Load {
        self.join_abandoned();
        self.load
    }

    /// Waits for the thread of an operation whose end the player has not awaited.
    fn join_abandoned(&mut self) {
        if let Some(worker) = self.worker.take() {
            // The player has left the operation because of another error, which it reports.
            let _ = join(worker);
        }
        self.is_finishing = false;
    }

    /// Measures how late a block's record is read.
    fn measure_lag(&mut self, record: &Record) {
        self.has_started |= record.event == Event::Started;
        if self.has_started && matches!(record.event, Event::BlockSeen { .. }) {
            // Waiting for a strategy's own transfers is no sign of load.
            self.load.add_lag(self.now() - record.t.max(self.carried_at));
        }
    }

    /// Collects the result of a probe that has ended, and starts the next probe when it is due.
    fn poll_probe(&mut self) {
        if let Some(probe) = self.probe.take_if(|probe| probe.is_finished())
            && let Some(keeps_rate) = join(probe)
        {
            self.load.add_probe(keeps_rate);
        }
        if self.probe.is_none() && self.last_probe.elapsed() >= PROBE_INTERVAL {
            self.last_probe = Instant::now();
            self.probe_miner();
        }
    }

    /// Asks the next miner whether it keeps its hash rate.
    fn probe_miner(&mut self) {
        let cluster = self.controller.cluster();
        let miners: Vec<usize> = cluster.log.observed(|observed| {
            (1..)
                .zip(&observed.shares)
                .filter(|(_, share)| observed.mining && **share > 0.0)
                .map(|(node, _)| node)
                .collect()
        });
        if miners.is_empty() {
            return;
        }
        self.probe_count += 1;
        let miner = miners[self.probe_count % miners.len()];
        let client = cluster.client(&miner.into());
        self.probe = Some(thread::spawn(move || keeps_rate(&*client.ok()?)));
    }
}

impl Backend for Driver {
    fn now(&self) -> f64 {
        self.controller.log().now()
    }

    fn next(&mut self, deadline: f64) -> Result<Update, LabError> {
        self.controller.cluster().check_running()?;
        if let Some(worker) = self.worker.take_if(|worker| worker.is_finished()) {
            join(worker)?;
            self.is_finishing = true;
        }
        self.poll_probe();

        let batch_len = mem::take(&mut self.batch_len);
        if batch_len == MAX_BATCH {
            return Ok(Update::Idle);
        }
        let timeout = if self.is_finishing {
            Duration::ZERO
        } else {
            Duration::from_secs_f64((deadline - self.now()).clamp(0.0, TICK.as_secs_f64()))
        };
        match self.reader.recv_timeout(timeout) {
            Some(record) => {
                self.batch_len = batch_len + 1;
                self.measure_lag(&record);
                Ok(Update::Record(record))
            }
            None if self.is_finishing => {
                self.is_finishing = false;
                Ok(Update::Finished)
            }
            None => Ok(Update::Idle),
        }
    }

    fn begin(&mut self, operation: Operation) {
        self.join_abandoned();
        let controller = Arc::clone(&self.controller);
        self.worker = Some(thread::spawn(move || perform(&controller, &operation)));
    }

    fn carry(&mut self, block: BlockHash, from: usize, to: usize) -> Result<(), LabError> {
        let cluster = self.controller.cluster();
        let data = cluster.client(&from.into())?.raw_block(block)?;
        let rejection = cluster.client(&to.into())?.submit_block(&data)?;
        self.carried_at = self.now();
        match rejection.as_deref() {
            // BIP22: "inconclusive" means that the block is stored on a side branch.
            None | Some("duplicate" | "inconclusive") => Ok(()),
            Some(reason) => Err(LabError::invalid(format!(
                "node {to} rejected block {block} from node {from}: {reason}"
            ))),
        }
    }

    fn is_stopping(&self) -> bool {
        self.controller.stop_token().is_cancelled()
    }

    fn emit(&mut self, event: Event) {
        self.controller.log().push(event);
    }

    fn follow_balances(&mut self) {
        let cluster = self.controller.cluster();
        cluster.observer.follow_balances(&cluster.clients());
    }

    fn check(&mut self) -> Result<(), LabError> {
        let cluster = self.controller.cluster();
        if !cluster.is_attached {
            return Ok(());
        }
        cluster.log.note(Level::Info, ATTACHED_NOTE);
        // Without a miner the run would wait for its blocks for ever.
        let config = &cluster.config;
        for (number, node) in (1..).zip(&config.nodes) {
            let must_mine = config.block_time.is_some() && node.share > 0.0;
            if must_mine && cluster.client(&number.into())?.payout.is_none() {
                let name = &node.name;
                return Err(LabError::invalid(format!(
                    "node {number} ({name}) has no miner; start it with --hash-rate instead of \
                     --no-mine"
                )));
            }
        }
        Ok(())
    }
}

/// Returns a thread's result, or continues its panic.
fn join<T>(thread: JoinHandle<T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

/// Performs an operation, and waits until the log shows the blocks that it has moved.
fn perform(controller: &Controller, operation: &Operation) -> Result<(), LabError> {
    match operation {
        Operation::Apply(action) => {
            match controller.apply(action) {
                // The step has restored the links. How the nodes respond is the scenario's result.
                Err(LabError::NotConverged(text)) => {
                    // The other lines quote conditions, which have records of their own.
                    let first_line = text.lines().next().unwrap_or_default();
                    controller.log().note(Level::Warning, first_line);
                }
                Err(error) => return Err(error),
                Ok(outcome) => {
                    let moves_blocks =
                        !outcome.blocks.is_empty() || matches!(action, Action::Heal { .. });
                    if !moves_blocks {
                        return Ok(());
                    }
                }
            }
        }
        Operation::Settle => {
            if controller.reconciler.wait_for_convergence(SETTLE_TIMEOUT)? == Convergence::Pending {
                return Err(LabError::Timeout("the last blocks to arrive".to_owned()));
            }
        }
    }
    wait_for_logged_tips(controller.cluster())
}

/// Waits until the log shows each running node at the height that it has now, or higher.
fn wait_for_logged_tips(cluster: &Cluster) -> Result<(), LabError> {
    let begin = Instant::now();
    for client in cluster.clients() {
        let number = client.number;
        let Ok(GetBlockCount(height)) = client.get(&requests::getblockcount()) else {
            continue;
        };
        let is_logged = |observed: &ObservedState| {
            observed
                .node(number)
                .is_none_or(|node| node.state != NodeState::Up || node.height >= height)
        };
        if !cluster.wait_until(SETTLE_TIMEOUT.saturating_sub(begin.elapsed()), is_logged)? {
            return Err(LabError::Timeout(format!("the events of node {number}")));
        }
    }
    Ok(())
}
