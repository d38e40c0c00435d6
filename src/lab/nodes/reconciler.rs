//! Owns the desired state, and makes the running nodes follow it.
//!
//! The *desired state* is the topology, partition and hash shares that the user has asked for. The
//! nodes receive it as *controls*: RPC calls that set their peers, link shapes and hash rate. An
//! *attached* lab connects to running nodes instead of starting its own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::consensus::{ChainSpec, Retarget};
use quarry_core::util::sync::lock;
use quarry_rpc::requests;
use quarry_sim::error::LabError;
use quarry_sim::model::chain::Retargeting;
use quarry_sim::model::desired::DesiredState;
use quarry_sim::model::event::{Event, NodeState};

use super::attach::scenario_lock::AttachedLabLocks;
use super::client::NodeClient;
use super::cluster::Cluster;
use super::controls;
use super::convergence::{self, Convergence};

/// How long an action waits for its effect on connections and tips.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a wait checks the nodes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Expected hashes per block at difficulty 1: 2^48 / 0xffff.
const HASHES_PER_DIFFICULTY: f64 = 4_295_032_833.0;
/// Maximum total hash rate, about that of one core, whatever the chain's difficulty asks for.
const MAX_HASH_RATE: f64 = 50e6;
/// The factor by which rounding up may have raised a configured hash rate.
const ROUNDING_TOLERANCE: f64 = 1.01;

/// Keeps the nodes of `cluster` in line with the desired state. Actions modify that state through
/// `change`, and wait for the effect with the `wait_for` methods.
pub(super) struct Reconciler {
    pub(super) cluster: Cluster,
    /// Set for an attached lab, whose nodes a scenario in another process can take over.
    pub(super) locks: Option<Arc<AttachedLabLocks>>,
    desired: Mutex<DesiredState>,
    /// The total hash rate that gives the configured block time.
    hash_rate: OnceLock<f64>,
}

impl Reconciler {
    pub(super) const fn new(
        cluster: Cluster,
        desired: DesiredState,
        locks: Option<Arc<AttachedLabLocks>>,
    ) -> Self {
        Self { cluster, locks, desired: Mutex::new(desired), hash_rate: OnceLock::new() }
    }

    /// Locks the desired state. No controls are sent while the lock is held, so the nodes receive
    /// changes in order.
    pub(super) fn desired(&self) -> MutexGuard<'_, DesiredState> {
        lock(&self.desired)
    }

    /// Returns true while a scenario in another process controls the nodes.
    pub(super) fn is_scenario_running(&self) -> bool {
        let attempt = self.locks.as_deref().map(AttachedLabLocks::exclude_scenarios);
        matches!(attempt, Some(Err(LabError::ScenarioRunning)))
    }

    /// Returns the sets of running nodes that the links let reach each other.
    pub(super) fn sides(&self) -> Vec<Vec<usize>> {
        let running = self.cluster.clients();
        self.desired().components(running.iter().map(|client| client.number))
    }

    /// Changes the desired state, and logs the difference.
    fn edit<T>(
        &self,
        desired: &mut DesiredState,
        change: impl FnOnce(&mut DesiredState) -> Result<T, LabError>,
    ) -> Result<T, LabError> {
        let before = desired.clone();
        let result = change(desired);
        for event in desired.events_since(Some(&before)) {
            self.cluster.log.push(event);
        }
        result
    }

    /// Like [`Self::change`], but the nodes follow only with the next change.
    pub(super) fn change_later<T>(
        &self,
        change: impl FnOnce(&mut DesiredState) -> Result<T, LabError>,
    ) -> Result<T, LabError> {
        self.edit(&mut self.desired(), change)
    }

    /// Returns the total hash rate at the start. It is 0 if the nodes have no miners.
    pub(super) fn hash_rate(&self) -> f64 {
        self.hash_rate.get().copied().unwrap_or(0.0)
    }

    /// Changes the desired state, logs the difference, and makes the running nodes follow.
    pub(super) fn change<T>(
        &self,
        change: impl FnOnce(&mut DesiredState) -> Result<T, LabError>,
    ) -> Result<T, LabError> {
        let cluster = &self.cluster;
        let mut desired = self.desired();
        let result = self.edit(&mut desired, change)?;

        // A lab that is stopping restores its attached nodes, and no control may undo that.
        cluster.check_running()?;
        let locks = self.locks.as_deref();
        let _scenario_guard = match locks.map(AttachedLabLocks::exclude_scenarios).transpose() {
            Err(LabError::ScenarioRunning) => return Ok(result),
            guard => guard?,
        };
        if locks.is_some_and(AttachedLabLocks::has_scenario_run) {
            self.forget_controls();
        }

        let shares = self.shares_in_effect(&desired);
        let errors = controls::follow(cluster, &desired, &shares, self.hash_rate());
        for error in errors {
            match cluster.explain_rpc_error(error) {
                // A node that has gone gets its controls when it returns.
                LabError::NodeDown(_) | LabError::NodeUnresponsive(_) => {}
                error => return Err(error),
            }
        }
        Ok(result)
    }

    /// Returns each node's fraction of the hash rate, and logs the fractions if they have changed.
    ///
    /// An attached lab cannot tell a failed node from a removed one. Outside a scenario, it
    /// therefore divides the share of a node that is down among the others until that node returns.
    fn shares_in_effect(&self, desired: &DesiredState) -> Vec<f64> {
        let cluster = &self.cluster;
        let mut shares = desired.shares.clone();
        if !cluster.is_attached || cluster.has_scenario {
            return shares;
        }

        let logged = cluster.log.observed(|observed| {
            for (share, node) in shares.iter_mut().zip(&observed.nodes) {
                if matches!(node.state, NodeState::Stopped | NodeState::Failed) {
                    *share = 0.0;
                }
            }
            observed.shares.clone()
        });
        let remaining: f64 = shares.iter().sum();
        if remaining > 0.0 && shares != desired.shares {
            for share in &mut shares {
                *share /= remaining;
            }
        } else {
            shares.clone_from(&desired.shares);
        }
        if shares != logged {
            cluster.log.push(Event::Shares { shares: shares.clone(), mining: desired.mining });
        }
        shares
    }

    /// Sends the running nodes the controls that they lack.
    pub(super) fn send_controls(&self) -> Result<(), LabError> {
        self.change(|_| Ok(()))
    }

    /// Makes the next change send every control again.
    pub(super) fn forget_controls(&self) {
        for client in self.cluster.clients() {
            client.forget_controls();
        }
    }

    /// Derives the total hash rate from the chain's difficulty, logs [`Event::Started`], and starts
    /// the miners if the configuration says so.
    pub(super) fn start_mining(&self) -> Result<(), LabError> {
        let cluster = &self.cluster;
        let first_number = cluster.clients().first().map_or(1, |client| client.number);
        let first_node = cluster.client(&first_number.into())?;
        let mut work = self.difficulty(&first_node)? * HASHES_PER_DIFFICULTY;
        if cluster.config.chain.retarget != Retarget::Fixed {
            cluster.log.push(Event::Difficulty { work: work as u64 });
        }
        // If attached nodes were started for the genesis difficulty, a higher one has another cause,
        // such as a guest's miner. The lab's hash rate must not sustain that difficulty.
        let configured_rate =
            first_node.attached.as_ref().and_then(|node| node.configured_hash_rate());
        if configured_rate.is_some_and(|rate| is_paced_for_genesis(&cluster.config.chain, rate)) {
            work = cluster.config.chain.initial_work();
        }

        let rate = cluster.config.interval().map_or(0.0, |interval| work / interval.as_secs_f64());
        // Attached nodes have reached their difficulty with cores of their own.
        let rate = if cluster.is_attached { rate } else { rate.min(MAX_HASH_RATE) };
        self.hash_rate.get_or_init(|| rate);

        self.change(|desired| {
            desired.mining = cluster.config.mining;
            cluster.log.push(Event::Started);
            Ok(())
        })
    }

    /// Returns the difficulty at which the miners will work.
    fn difficulty(&self, node: &NodeClient) -> Result<f64, LabError> {
        // The tip of a new chain that retargets has the emergency difficulty.
        if self.cluster.config.retargeting == Retargeting::Quarry {
            let mining = node.get(&requests::getmininginfo())?;
            Ok(mining.next.difficulty)
        } else {
            let chain = node.get(&requests::getblockchaininfo())?;
            Ok(chain.difficulty)
        }
    }

    /// Polls until the nodes have the desired connections and `check` returns a value. Returns
    /// `None` on timeout.
    pub(super) fn poll<T>(
        &self,
        timeout: Duration,
        mut check: impl FnMut(&DesiredState) -> Option<T>,
    ) -> Result<Option<T>, LabError> {
        let begin = Instant::now();
        loop {
            self.cluster.check_running()?;
            let desired = self.desired().clone();
            let is_linked = self
                .cluster
                .log
                .observed(|observed| controls::is_followed(&self.cluster, &desired, observed));
            if is_linked && let Some(value) = check(&desired) {
                return Ok(Some(value));
            }
            if begin.elapsed() > timeout {
                return Ok(None);
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the nodes have the desired connections.
    pub(super) fn wait_for_links(&self, timeout: Duration) -> Result<(), LabError> {
        let linked = self.poll(timeout, |_| Some(()))?;
        linked.ok_or_else(|| LabError::Timeout("the nodes to change their connections".to_owned()))
    }

    /// Waits until the nodes have the desired connections, and no node has less work than one that
    /// it can reach. Returns [`Convergence::Pending`] on timeout.
    pub(super) fn wait_for_convergence(&self, timeout: Duration) -> Result<Convergence, LabError> {
        let mut targets = BTreeMap::new();
        let reached = self.poll(timeout, |desired| {
            let clients = self.cluster.clients();
            let components = desired.components(clients.iter().map(|client| client.number));
            let targets = desired.mining.then_some(&mut targets);
            let chains = convergence::query(&clients);
            let state = convergence::compare(&chains, &components, targets);
            (state != Convergence::Pending).then_some(state)
        })?;
        Ok(reached.unwrap_or(Convergence::Pending))
    }
}

/// Whether `rate`, which may have been rounded up, is at most what the genesis difficulty needs.
fn is_paced_for_genesis(chain: &ChainSpec, rate: f64) -> bool {
    rate * f64::from(chain.target_spacing) <= ROUNDING_TOLERANCE * chain.initial_work()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_with_a_higher_rate_keeps_the_current_difficulty() {
        let paced = [0.0, 209_716.0, 2e6].map(|rate| is_paced_for_genesis(&ChainSpec::dev(), rate));
        assert_eq!(paced, [true, true, false]);
    }
}
