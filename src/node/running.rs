//! A running node: status queries, task supervision and graceful shutdown.

use std::io;
use std::time::Duration;

use quarry_chain::{ChainHandle, SettableClock, Tip};
use quarry_core::primitives::{Amount, PubkeyHash};
use quarry_core::util::log;
use quarry_mempool::{MempoolHandle, MempoolStopped};
use quarry_miner::{MinerHandle, MinerStatus, StratumHandle, StratumInfo};
use quarry_network::{Condition, NetworkHandle, NetworkStatus, SyncProgress};
use quarry_rpc::{ClockChange, Restart};
use quarry_wallet::service::WalletService;
use tokio::sync::broadcast;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::activity::ActivityWatch;
use super::config::Endpoints;
use super::event_logger::ReorgNotice;
use super::funding;
use super::handover::{Frontend, Handover, PublishedFiles, RuntimeSettings};
use super::servers::Servers;
use super::tasks::{TaskError, TaskExit, Tasks};

/// Shutdown timeout. Tasks still running after it are abandoned, which is safe for the database.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(9);

/// How long a restore waits for the requests in flight before it cancels them.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The reported reason when a task returns `Ok` before shutdown was requested.
const UNEXPECTED_EXIT: &str = "it exited unexpectedly";

/// The node stopped abnormally. Its stored data is intact.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A task returned an error, panicked or exited unexpectedly.
    #[error("the node stopped because its task '{task}' failed: {}", describe_cause(.cause))]
    Task {
        /// The task's name.
        task: &'static str,
        /// The error or panic. `None` if the task exited without one.
        #[source]
        cause: Option<TaskError>,
    },
    /// Some tasks did not exit within the shutdown timeout.
    #[error("the node stopped, but these tasks did not exit within {seconds} s: {tasks}")]
    Stuck {
        /// The task names, separated by commas.
        tasks: String,
        /// The timeout in seconds.
        seconds: u64,
    },
}

fn describe_cause(cause: &Option<TaskError>) -> String {
    cause.as_ref().map_or(UNEXPECTED_EXIT.to_owned(), TaskError::to_string)
}

/// Why a node begins to shut down.
enum StopReason {
    /// The stop token was cancelled.
    Requested,
    /// The node restarts to restore a snapshot.
    Restore,
    Failed(NodeError),
}

/// Handles to the components of a started node.
pub(super) struct Parts {
    pub(super) view: NodeView,
    pub(super) servers: Servers,
    /// Signals that an RPC call has requested a restart to restore a snapshot.
    pub(super) restart: Restart,
    /// Removes `node.json` and the RPC cookie when dropped.
    pub(super) published: PublishedFiles,
}

/// A running node. It runs until [`RunningNode::supervise`] returns.
pub struct RunningNode {
    parts: Parts,
    tasks: Tasks,
    cancel: CancellationToken,
}

/// A snapshot of the node's state, for the status line.
#[derive(Debug, Clone)]
pub struct NodeStatus {
    /// The tip of the active chain.
    pub tip: Tip,
    /// Peer count and sync state.
    pub network: NetworkStatus,
    /// Number of transactions in the mempool.
    pub mempool: usize,
    /// Status of the CPU miner.
    pub miner: MinerStatus,
    /// Status of the Stratum server, if it is enabled.
    pub stratum: Option<StratumInfo>,
}

/// A cloneable handle for querying a node while [`RunningNode::supervise`] drives it.
#[derive(Clone)]
pub struct NodeView {
    pub(super) chain: ChainHandle,
    pub(super) mempool: MempoolHandle,
    pub(super) network: NetworkHandle,
    pub(super) miner: MinerHandle,
    pub(super) stratum: Option<StratumHandle>,
    pub(super) notices: broadcast::Sender<ReorgNotice>,
    pub(super) wallets: WalletService,
    pub(super) time: SettableClock,
}

impl NodeView {
    /// Returns the node's current status.
    pub async fn status(&self) -> Result<NodeStatus, MempoolStopped> {
        let info = self.mempool.info().await?;
        Ok(NodeStatus {
            tip: self.chain.reader().tip(),
            network: self.network.status().borrow().clone(),
            mempool: info.count,
            miner: self.miner.status(),
            stratum: self.stratum.as_ref().map(StratumHandle::info),
        })
    }

    /// Returns the value of an address's confirmed and mature coins. Blocking.
    pub fn spendable(&self, hash: &PubkeyHash) -> io::Result<Amount> {
        funding::spendable(self.chain.reader(), hash)
    }

    /// Returns how far the node is behind its peers.
    pub fn sync_progress(&self) -> SyncProgress {
        self.network.sync_progress(self.chain.reader())
    }

    /// Returns the node's current conditions: the problems that keep it from working as usual.
    pub fn conditions(&self) -> Vec<Condition> {
        self.network.conditions(self.chain.reader())
    }

    /// Returns the mock time, if one is set.
    pub fn mock_time(&self) -> Option<u64> {
        let time = self.time.mock_time();
        (time != 0).then_some(time)
    }

    /// Returns the handle of the P2P network.
    pub const fn network(&self) -> &NetworkHandle {
        &self.network
    }

    /// Starts to watch the node's activity for its operator, who owns the wallets and `payout`.
    /// Unless `is_polled` is set, the watch reports only reorgs.
    pub fn watch_activity(&self, payout: Option<PubkeyHash>, is_polled: bool) -> ActivityWatch {
        ActivityWatch::new(
            self.chain.clone(),
            self.wallets.clone(),
            self.network.clone(),
            self.notices.clone(),
            payout,
            is_polled,
        )
    }

    /// Returns the multiaddrs at which other nodes can dial this one. Waits up to `timeout` for the
    /// first to be known.
    pub async fn peer_addresses(&self, timeout: Duration) -> Vec<String> {
        let mut status = self.network.status();
        let known = status.wait_for(|status| !status.listening.is_empty());
        // After a timeout, return the addresses known so far.
        let _ = tokio::time::timeout(timeout, known).await;
        self.network.listen_addresses()
    }
}

impl RunningNode {
    pub(super) const fn new(parts: Parts, tasks: Tasks, cancel: CancellationToken) -> Self {
        Self { parts, tasks, cancel }
    }

    /// Returns the addresses that the node listens on.
    pub const fn endpoints(&self) -> &Endpoints {
        &self.parts.servers.endpoints
    }

    /// Returns the token that stops the node. It is also cancelled by a task failure and by the
    /// `stop` RPC.
    pub fn stop_token(&self) -> CancellationToken {
        self.cancel.clone()
    }

    /// Returns a handle for status queries.
    pub fn view(&self) -> NodeView {
        self.parts.view.clone()
    }

    /// Runs until the stop token is cancelled or a task fails, then shuts down gracefully: first
    /// the tasks that submit work, then the mempool, and finally the chain. Shutdown takes less
    /// than ten seconds.
    ///
    /// If the node stopped to restore a snapshot, returns the state with which to start it again.
    pub async fn supervise(mut self) -> Result<Option<Handover>, NodeError> {
        let (is_restarting, mut failure) = match self.wait_for_stop().await {
            StopReason::Requested => (false, None),
            StopReason::Restore => (true, None),
            StopReason::Failed(error) => {
                log::error!(%error, "stopping");
                (false, Some(error))
            }
        };

        self.cancel.cancel();
        let runtime_settings = is_restarting.then(|| self.runtime_settings());
        self.parts.view.chain.begin_shutdown();
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        let shut_down = self.shut_down(is_restarting, &mut failure);
        // A task that hangs at any shutdown step must not keep the process alive.
        if timeout_at(deadline, shut_down).await.is_err() {
            let error = NodeError::Stuck {
                tasks: self.tasks.running().join(", "),
                seconds: SHUTDOWN_TIMEOUT.as_secs(),
            };
            failure.get_or_insert(error);
        }
        if let Some(error) = failure {
            return Err(error);
        }

        let Some(runtime_settings) = runtime_settings else {
            log::info!("node stopped");
            return Ok(None);
        };
        // The clock is set only after the shutdown, so that the old state never sees the snapshot's
        // time.
        if let ClockChange::Set(time) = self.parts.restart.clock() {
            runtime_settings.time.set(time);
        }
        let frontend = Frontend { servers: self.parts.servers, published: self.parts.published };
        Ok(Some(Handover { frontend, runtime_settings }))
    }

    /// Waits until shutdown is requested, a task exits, or a restore is ready to begin.
    async fn wait_for_stop(&mut self) -> StopReason {
        let Parts { restart, servers, .. } = &self.parts;
        let ready_to_restart = async {
            restart.requested().await;
            if timeout(DRAIN_TIMEOUT, servers.drained()).await.is_err() {
                log::warn!("the restore cancels the requests that are still running");
            }
        };
        tokio::select! {
            // Check cancellation first, so that a task exiting on request is not mistaken for a
            // failure.
            biased;
            () = self.cancel.cancelled() => StopReason::Requested,
            exit = self.tasks.next() => {
                let is_stopping = self.cancel.is_cancelled();
                let failure = exit.and_then(|exit| failure_of(exit, is_stopping));
                failure.map_or(StopReason::Requested, StopReason::Failed)
            }
            () = ready_to_restart => StopReason::Restore,
        }
    }

    /// Collects the settings that must survive a restart.
    fn runtime_settings(&self) -> RuntimeSettings {
        let view = &self.parts.view;
        let wallets = view.wallets.names();
        // If the wallets cannot be listed, the restart merely loads all startup wallets again.
        let mut unloaded_wallets = view.wallets.names_on_disk().unwrap_or_default();
        unloaded_wallets.retain(|name| !wallets.contains(name));
        RuntimeSettings {
            time: view.time.clone(),
            controls: view.network.controls(),
            hash_rate: view.miner.requested_hash_rate(),
            auto_mining: view.miner.auto_mining(),
            fee_estimate: view.mempool.fixed_fee_estimate(),
            wallets,
            unloaded_wallets,
        }
    }

    /// Joins all other tasks before stopping the mempool and the chain, which those tasks still
    /// need.
    async fn shut_down(&mut self, is_restarting: bool, failure: &mut Option<NodeError>) {
        if is_restarting {
            self.parts.servers.drained().await;
        } else {
            self.parts.servers.close().await;
        }
        let is_dependent = |name: &&str| !matches!(*name, "chain" | "mempool");
        while self.tasks.running().iter().any(is_dependent) {
            self.join_next(failure).await;
        }
        self.parts.view.mempool.stop().await;
        self.parts.view.chain.stop().await;
        while !self.tasks.running().is_empty() {
            self.join_next(failure).await;
        }
    }

    /// Waits for one task to exit during shutdown, and records its error in `failure`.
    async fn join_next(&mut self, failure: &mut Option<NodeError>) {
        let is_stopping = true;
        if let Some(exit) = self.tasks.next().await
            && let Some(error) = failure_of(exit, is_stopping)
        {
            log::error!(%error, "a task failed during shutdown");
            // A task that exited without an error may only be a symptom. Prefer a later error,
            // which is the likely cause.
            if !matches!(failure, Some(NodeError::Task { cause: Some(_), .. })) {
                *failure = Some(error);
            }
        }
    }
}

/// Converts a task's exit into a node failure. An exit without an error is also a failure, unless
/// the node `is_stopping`.
fn failure_of(exit: TaskExit, is_stopping: bool) -> Option<NodeError> {
    match exit.result {
        Ok(()) if is_stopping => None,
        Ok(()) => Some(NodeError::Task { task: exit.name, cause: None }),
        Err(error) => Some(NodeError::Task { task: exit.name, cause: Some(error) }),
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

    use quarry_core::consensus::ChainSpec;
    use tokio::runtime::Builder;

    use super::super::config::settings::NodeSettings;
    use super::super::config::{Config, StratumSettings};
    use super::super::datadir::DataDir;
    use super::super::datadir::offline::OfflineChain;
    use super::super::mining::{StopOnDrop, gate};
    use super::super::start::start;
    use super::*;

    async fn start_on_loopback(dir: &DataDir) -> RunningNode {
        let loopback = "127.0.0.1:0".parse().expect("valid address");
        let config = Config {
            listen: vec![loopback],
            rpc_listen: loopback,
            explorer_listen: loopback,
            stratum: Some(StratumSettings { listen: loopback, payout: None }),
            ..Config::new(dir.clone(), ChainSpec::regtest(), NodeSettings::default())
        };
        let node = start(&config, None, CancellationToken::new()).await;
        node.expect("startup succeeds")
    }

    async fn run_until_failure(node: RunningNode) -> NodeError {
        let failure = node.supervise().await.err();
        failure.expect("the node fails")
    }

    /// Injects a panic into the named task, on the thread that does its work.
    async fn break_task(node: &RunningNode, name: &'static str) {
        match name {
            "chain" => node.parts.view.chain.panic_on_its_thread().await,
            "mempool" => node.parts.view.mempool.panic_on_its_thread().await,
            "miner" => {
                let (miner, chain) = (node.parts.view.miner.clone(), node.parts.view.chain.clone());
                let searched = move || miner.panic_on_its_threads(chain.reader());
                tokio::task::spawn_blocking(searched).await.expect("inject the panic");
            }
            "network" => node.parts.view.network.panic_in_its_task().await,
            _ => node.tasks.panic_in(name),
        }
    }

    /// Runs an async test with a bounded runtime shutdown, so that a leaked node thread cannot hang
    /// the test.
    fn run_bounded(test: impl Future<Output = ()>) {
        let runtime = Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(test)));
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        result.unwrap_or_else(|panic| resume_unwind(panic));
    }

    /// Covers scenario S2.
    #[test]
    fn dropping_an_unpolled_gate_stops_the_miner() {
        run_bounded(async {
            let tmp = tempfile::tempdir().expect("create a directory");
            let node = start_on_loopback(&DataDir::new(tmp.path())).await;
            let miner = StopOnDrop(node.parts.view.miner.clone());
            let network = node.parts.view.network.clone();
            let chain = node.parts.view.chain.reader().clone();
            drop(gate(miner, None, network, chain, node.stop_token()));
            let error = run_until_failure(node).await;
            let NodeError::Task { task, cause } = &error else {
                panic!("{error}");
            };
            let reason = describe_cause(cause);
            assert_eq!((*task, reason.as_str()), ("miner", "it exited unexpectedly"));
        });
    }

    /// Covers scenario S2.
    #[test]
    fn panic_in_any_task_is_reported_and_leaves_the_database_consistent() {
        run_bounded(break_each_task());
    }

    async fn break_each_task() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let first = start_on_loopback(&dir).await;
        let names = first.tasks.running();
        assert!(names.len() > 5, "{names:?}");
        first.stop_token().cancel();
        first.supervise().await.expect("graceful shutdown");
        for name in names {
            let node = start_on_loopback(&dir).await;
            break_task(&node, name).await;
            let begun = Instant::now();
            let error = run_until_failure(node).await;
            assert!(begun.elapsed() < SHUTDOWN_TIMEOUT, "{name} took too long");
            let NodeError::Task { task, cause } = &error else {
                panic!("{error}");
            };
            let reason = describe_cause(cause);
            assert_eq!(*task, name, "{reason}");
            assert!(reason.contains("panicked"), "{name}: {reason}");
        }
        let network = dir.network(&ChainSpec::regtest());
        assert!(!network.node_file().exists(), "node.json must be removed");
        let audit = tokio::task::spawn_blocking(move || {
            let chain = OfflineChain::open(&network, &ChainSpec::regtest())
                .expect("the database is unlocked");
            chain.audit(&mut |_| {}).expect("read the database")
        });
        assert!(audit.await.expect("no panic").is_consistent());
    }
}
