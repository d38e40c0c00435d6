//! The threads that follow one attached node, and notice when it has gone.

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
        let number = self.node.number;
        let mut state = lock(&self.state);
        let is_new = state.peer_id.replace(running.peer_id.clone()).is_none();
        state.rpc_port = running.rpc_address().port();
        if is_new {
            self.node.report(NodeState::Starting, None, None);
        }
        let client = Arc::new(NodeClient::attached(number, Arc::clone(&running)));
        let thread = || thread::Builder::new().name(format!("node-{number}"));
        let watched = Arc::clone(&client);
        // A host that vanishes leaves its event stream open.
        let heartbeat = move || {
            while !watched.is_closed() && running.is_alive() {
                watched.renew_lease();
                sleep(HEARTBEAT);
            }
            watched.close();
        };
        let (follower, followed, observer) =
            (Arc::clone(self), Arc::clone(&client), Arc::clone(observer));
        thread()
            .spawn(heartbeat)
            .and_then(|_| thread().spawn(move || follower.follow(&followed, &observer)))
            .inspect_err(|_| client.close())
            .map_err(LabError::io("start a thread"))?;
        state.client = Some(client);
        Ok(())
    }

    /// Follows the node, and reports it as down when its stream ends. The next search finds the
    /// node again if it is still running.
    fn follow(&self, client: &Arc<NodeClient>, observer: &Observer) {
        let node = &self.node;
        let result = node.stream(client, observer);
        client.close();
        observer.connections.forget_peers(client);
        let mut state = lock(&self.state);
        state.client = None;
        let was_up = node.disconnect();
        let reason = result.err().filter(|_| !was_up).map(|error| error.to_string());
        let new = if reason.is_some() { NodeState::Failed } else { NodeState::Stopped };
        let logged = node.log.observed(|observed| Some(observed.node(node.number)?.state));
        if logged != Some(new) {
            node.report(new, None, reason);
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

    pub(super) fn stop(&self) {
        if let Some(client) = &lock(&self.state).client {
            client.close();
        }
    }
}
