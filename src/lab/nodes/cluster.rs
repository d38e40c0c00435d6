//! The nodes of a lab, with its configuration and its log, and ways to wait for their observed state.
//!
//! The *observed state* is the state of the network according to the records of the log so far.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_core::util::build;
use quarry_core::util::sync::lock;
use quarry_node::DataDir;
use quarry_sim::error::LabError;
use quarry_sim::model::chain::SCENARIO_CHAIN;
use quarry_sim::model::config::LabConfig;
use quarry_sim::model::event::{Event, NodeState};
use quarry_sim::model::log::Log;
use quarry_sim::model::names;
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::values::NodeRef;
use tokio_util::sync::CancellationToken;

use super::attach::attachment::Attachment;
use super::client::NodeClient;
use super::node::Node;
use super::observer::Observer;
use super::traffic::keys;

/// How long the nodes may take to start and to connect, on a loaded machine.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Interval at which a wait checks whether the lab is stopping.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes of one lab, running or not, and what all threads that work with them share.
pub(super) struct Cluster {
    pub(super) config: LabConfig,
    pub(super) log: Log,
    /// Turns the nodes' event streams into records of `log`.
    pub(super) observer: Arc<Observer>,
    /// Cancelled when the lab stops.
    pub(super) stop: CancellationToken,
    /// Whether the nodes run without the lab.
    pub(super) is_attached: bool,
    /// Whether the lab plays a scenario, which must get exactly the blocks that it asks for.
    pub(super) has_scenario: bool,
    /// Whether the nodes find their own peers: they are attached, and the user has chosen no topology.
    pub(super) nodes_choose_peers: bool,
    /// The nodes in the order of their numbers, which start at 1.
    nodes: Mutex<Vec<Arc<Node>>>,
}

impl Cluster {
    /// Creates a cluster without nodes, and starts its log. `attachment` is `None` if the lab starts
    /// the nodes.
    pub(super) fn new(
        config: LabConfig,
        attachment: Option<&Attachment>,
        stop: CancellationToken,
    ) -> Self {
        let is_attached = attachment.is_some();
        let has_scenario = match attachment {
            Some(attachment) => attachment.is_scenario,
            None => config.chain.name == SCENARIO_CHAIN,
        };
        let nodes_choose_peers =
            !has_scenario && attachment.is_some_and(|attachment| attachment.has_default_topology);

        let log = Log::new();
        log.push(Event::Lab {
            chain: config.chain.name.clone(),
            block_time: config.interval().map(|interval| interval.as_secs_f64()),
            seed: config.seed,
            topology: config.topology.to_string(),
            started_at: log.started_at(),
            version: build::VERSION,
            attached: is_attached,
        });
        Self {
            config,
            observer: Arc::new(Observer::new(log.clone())),
            log,
            stop,
            is_attached,
            has_scenario,
            nodes_choose_peers,
            nodes: Mutex::default(),
        }
    }

    /// Adds the next node, whose process the caller starts.
    pub(super) fn add_process_node(&self, name: &str, datadir: DataDir) -> Arc<Node> {
        self.add_node(name, Some(datadir))
    }

    /// Adds the next node, which runs without the lab.
    pub(super) fn add_attached_node(&self, name: &str) -> Arc<Node> {
        self.add_node(name, None)
    }

    fn add_node(&self, name: &str, datadir: Option<DataDir>) -> Arc<Node> {
        let mut nodes = lock(&self.nodes);
        let number = nodes.len() + 1;
        let (_, address) = keys::derive(number, &self.config.chain);
        self.observer.add_traffic_address(address.to_string(), number);
        let node = Node::new(number, name.to_owned(), datadir, self.log.clone());
        Arc::clone(nodes.push_mut(Arc::new(node)))
    }

    pub(super) fn nodes(&self) -> Vec<Arc<Node>> {
        lock(&self.nodes).clone()
    }

    pub(super) fn count(&self) -> usize {
        lock(&self.nodes).len()
    }

    /// Returns the logged state of each node. Node 1 comes first.
    pub(super) fn node_states(&self) -> Vec<NodeState> {
        self.log.observed(|observed| observed.nodes.iter().map(|node| node.state).collect())
    }

    /// Returns the node with this number or name.
    pub(super) fn node(&self, node: &NodeRef) -> Result<Arc<Node>, LabError> {
        let nodes = lock(&self.nodes);
        // The lab itself refers to nodes by number, many times a second.
        let number = match node.0.parse::<usize>() {
            Ok(number) if (1..=nodes.len()).contains(&number) => number,
            _ => {
                let node_names: Vec<_> = nodes.iter().map(|node| node.name()).collect();
                names::resolve(node, node_names.iter().map(String::as_str))?
            }
        };
        Ok(Arc::clone(&nodes[number - 1]))
    }

    /// Returns the connection to a node, if that node is up.
    pub(super) fn client(&self, node: &NodeRef) -> Result<Arc<NodeClient>, LabError> {
        self.node(node)?.client()
    }

    /// Returns the connections to the running nodes.
    pub(super) fn clients(&self) -> Vec<Arc<NodeClient>> {
        self.nodes().iter().filter_map(|node| node.client().ok()).collect()
    }

    /// Returns true if attached nodes are up, and none has a miner whose hash rate the lab sets.
    pub(super) fn lacks_miners(&self) -> bool {
        let clients = self.clients();
        self.is_attached && !clients.is_empty() && clients.iter().all(|node| node.payout.is_none())
    }

    /// Fails if the lab is stopping.
    pub(super) fn check_running(&self) -> Result<(), LabError> {
        if self.stop.is_cancelled() {
            return Err(LabError::Stopping);
        }
        Ok(())
    }

    /// Waits until the observed state meets `condition`. Returns false on timeout.
    pub(super) fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(&ObservedState) -> bool,
    ) -> Result<bool, LabError> {
        let begin = Instant::now();
        let remaining = || timeout.saturating_sub(begin.elapsed());
        while !self.log.wait_until(remaining().min(STOP_CHECK_INTERVAL), &mut condition) {
            self.check_running()?;
            if remaining().is_zero() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lets `duration` pass. Fails if the lab stops meanwhile.
    pub(super) fn sleep(&self, duration: Duration) -> Result<(), LabError> {
        self.wait_until(duration, |_| false).map(drop)
    }

    /// Waits until the lab has brought up and linked its first nodes.
    pub(super) fn wait_until_started(&self) -> Result<(), LabError> {
        if !self.wait_until(START_TIMEOUT, |observed| observed.started)? {
            return Err(LabError::Timeout("the network to start".to_owned()));
        }
        Ok(())
    }

    /// Waits until a node has finished starting. Fails if it has exited instead, except that an
    /// attached node may have stopped.
    pub(super) fn wait_until_up(&self, node: &Node) -> Result<(), LabError> {
        let number = node.number;
        let state = |observed: &ObservedState| observed.node(number).map(|node| node.state);
        self.wait_until(START_TIMEOUT, |observed| state(observed) != Some(NodeState::Starting))?;
        match self.log.observed(state) {
            Some(NodeState::Up) => Ok(()),
            _ if self.stop.is_cancelled() => Err(LabError::Stopping),
            Some(NodeState::Starting) => Err(LabError::Timeout(format!("node {number} to start"))),
            // An attached node may come and go at any time.
            Some(NodeState::Stopped) if self.is_attached => Ok(()),
            _ => Err(node.exit_error()),
        }
    }

    pub(super) fn wait_until_all_up(&self) -> Result<(), LabError> {
        self.nodes().iter().try_for_each(|node| self.wait_until_up(node))
    }

    /// Replaces the RPC error of a node that is stopping, has exited or is frozen by one that says
    /// so.
    pub(super) fn explain_rpc_error(&self, error: LabError) -> LabError {
        let LabError::Rpc { node, .. } = error else {
            return error;
        };
        match self.node(&node.into()) {
            Ok(node) if !node.is_running() => node.client().err().unwrap_or(error),
            _ => error,
        }
    }
}
