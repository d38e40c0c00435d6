//! The threads that follow one attached node, which is a node that the lab has not started. One
//! thread reads the node's events, and one checks that it still responds. A *run* lasts from a
//! start of the node's process to its exit.

use std::io;
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::Duration;

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::event::NodeState;

use super::running_node::RunningNode;
use crate::nodes::client::NodeClient;
use crate::nodes::node::Node;
use crate::nodes::observer::Observer;

/// Interval at which an attached node is asked whether it is still there.
const HEARTBEAT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct State {
    /// The connection, from its first call until the node has been reported as down.
    client: Option<Arc<NodeClient>>,
    /// The node's latest peer ID.
    peer_id: Option<String>,
    /// The node's latest RPC port.
    rpc_port: u16,
}

/// An attached node, across all of its runs.
pub(super) struct Follower {
    pub(super) node: Arc<Node>,
    state: Mutex<State>,
}

impl Follower {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, state: Mutex::default() }
    }

    /// Starts to follow a run of the node. Does not wait until the node is up.
    pub(super) fn start(
        self: &Arc<Self>,
        running: Arc<RunningNode>,
        observer: &Arc<Observer>,
    ) -> Result<(), LabError> {
        let mut state = lock(&self.state);
        let is_first_run = state.peer_id.is_none();
        state.peer_id = Some(running.peer_id.clone());
        state.rpc_port = running.rpc_address().port();
        if is_first_run {
            self.node.report(NodeState::Starting);
        }

        let client = Arc::new(NodeClient::attached(self.node.number, Arc::clone(&running)));
        if let Err(error) = self.spawn_threads(&client, running, Arc::clone(observer)) {
            client.events.close();
            return Err(LabError::io("start a thread")(error));
        }
        state.client = Some(client);
        Ok(())
    }

    /// Starts the heartbeat, and the thread that reads the node's events.
    fn spawn_threads(
        self: &Arc<Self>,
        client: &Arc<NodeClient>,
        running: Arc<RunningNode>,
        observer: Arc<Observer>,
    ) -> io::Result<()> {
        let builder = || thread::Builder::new().name(format!("node-{}", self.node.number));

        let heartbeat_client = Arc::clone(client);
        builder().spawn(move || run_heartbeat(&heartbeat_client, &running))?;

        let follower = Arc::clone(self);
        let stream_client = Arc::clone(client);
        builder().spawn(move || follower.follow(&stream_client, &observer))?;
        Ok(())
    }

    /// Follows the node, and reports it as down when its stream ends. The next search finds the
    /// node again if it is still running.
    fn follow(&self, client: &Arc<NodeClient>, observer: &Observer) {
        let node = &self.node;
        let result = node.stream(client, observer);
        client.events.close();
        observer.connections.forget_peers(client);

        let mut state = lock(&self.state);
        state.client = None;
        let was_up = node.disconnect();
        let logged =
            node.log.observed(|observed| observed.node(node.number).map(|node| node.state));
        if !was_up && let Err(error) = result {
            if logged != Some(NodeState::Failed) {
                node.report_failure(error.to_string());
            }
        } else if logged != Some(NodeState::Stopped) {
            node.report(NodeState::Stopped);
        }
    }

    /// Returns the run that is being followed, unless the node is down.
    pub(super) fn running(&self) -> Option<Arc<RunningNode>> {
        lock(&self.state).client.as_ref()?.attached.clone()
    }

    /// Returns true if the node's latest run had this peer ID.
    pub(super) fn has_peer_id(&self, id: &str) -> bool {
        lock(&self.state).peer_id.as_deref() == Some(id)
    }

    pub(super) fn rpc_port(&self) -> u16 {
        lock(&self.state).rpc_port
    }

    /// Closes the event stream, which ends both threads. The node keeps running.
    pub(super) fn stop(&self) {
        if let Some(client) = &lock(&self.state).client {
            client.events.close();
        }
    }
}

/// Renews the lease on the node's list of allowed peers for as long as the node responds. Then
/// closes the event stream, which would otherwise stay open if the node's host has vanished.
fn run_heartbeat(client: &NodeClient, running: &RunningNode) {
    while !client.events.is_closed() && running.is_alive() {
        client.renew_lease();
        sleep(HEARTBEAT);
    }
    client.events.close();
}
