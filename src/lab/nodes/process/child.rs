//! The process of one node, and the thread that follows it from its start to its exit.

use std::process::{Child, ExitStatus};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::Duration;

use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_node::{DataDir, NetworkDir};
use quarry_sim::error::LabError;
use quarry_sim::model::event::{Level, NodeState};

use super::launcher::{Launcher, Owner};
use crate::directory::fatal_error;
use crate::nodes::client::NodeClient;
use crate::nodes::node::Node;
use crate::nodes::observer::Observer;

/// Interval at which a node that is starting or exiting is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(40);

#[derive(Default)]
struct State {
    /// `None` once the exit has been reported.
    child: Option<Child>,
    /// Whether the lab has stopped or killed the process.
    is_terminated: bool,
}

/// A node that the lab starts, across all of its runs.
pub(super) struct NodeProcess {
    pub(super) node: Arc<Node>,
    pub(super) owner: Owner,
    /// Held while a start or an exit is logged, so that the log has them in order.
    state: Mutex<State>,
}

impl NodeProcess {
    pub(super) fn new(node: Arc<Node>, owner: Owner) -> Self {
        Self { node, owner, state: Mutex::default() }
    }

    /// Returns the process ID, if there is a process.
    pub(super) fn pid(&self) -> Option<u32> {
        lock(&self.state).child.as_ref().map(Child::id)
    }

    /// Returns true if the lab, rather than a signal or an error, has ended the node.
    pub(super) fn is_terminated(&self) -> bool {
        lock(&self.state).is_terminated
    }

    /// Starts the process and the thread that follows it, without waiting until the node is up.
    pub(super) fn start(
        self: &Arc<Self>,
        launcher: &Launcher,
        observer: &Arc<Observer>,
    ) -> Result<(), LabError> {
        let (node, number) = (&self.node, self.node.number);
        let mut state = lock(&self.state);
        if state.child.is_some() {
            let problem = if node.is_unresponsive() {
                "is not responding; kill it first"
            } else {
                "is already running"
            };
            return Err(LabError::invalid(format!("node {number} {problem}")));
        }
        let datadir = launcher.datadir(self.owner);
        let spawn = || -> Result<_, LabError> {
            let (child, ignored) = launcher.spawn(number, self.owner, &node.name())?;
            let (process, observer, pid) = (Arc::clone(self), Arc::clone(observer), child.id());
            let (datadir, network) = (datadir.clone(), launcher.network_dir(self.owner));
            let thread = thread::Builder::new().name(format!("node-{number}"));
            let spawned = thread.spawn(move || process.follow(&observer, pid, &datadir, &network));
            // On an error, dropping the child closes its pipe, which stops it.
            spawned.map_err(LabError::io("start a thread"))?;
            Ok((child, ignored))
        };
        let (child, ignored) = spawn()
            .inspect_err(|error| node.report(NodeState::Failed, None, Some(error.to_string())))?;
        *state = State { child: Some(child), is_terminated: false };
        node.report(NodeState::Starting, None, None);
        for key in ignored {
            let file = datadir.settings_file();
            let text = format!(
                "'{key}' in {} has no effect: the lab sets the links and hash rates",
                file.display()
            );
            node.log.note(Level::Warning, text);
        }
        Ok(())
    }

    /// Starts a graceful shutdown of the node, or kills it. Does not wait. Returns true if it has
    /// killed the node, which it also does if the node is unresponsive.
    pub(super) fn terminate(&self, kill: bool) -> Result<bool, LabError> {
        let number = self.node.number;
        let mut state = lock(&self.state);
        let kill = kill || self.node.is_unresponsive();
        let child = state.child.as_mut().ok_or(LabError::NodeDown(number))?;
        if kill {
            child.kill().map_err(LabError::io(format!("kill node {number}")))?;
        }
        drop(child.stdin.take());
        state.is_terminated = true;
        Ok(kill)
    }

    /// Returns the exit status once the process has exited.
    fn exit_status(&self) -> Option<ExitStatus> {
        lock(&self.state).child.as_mut()?.try_wait().ok().flatten()
    }

    /// Connects to the node, passes its events to the observer, and reports its exit.
    fn follow(&self, observer: &Observer, pid: u32, datadir: &DataDir, network: &NetworkDir) {
        let node = &self.node;
        let mut client = None;
        let status = loop {
            if let Some(status) = self.exit_status() {
                break status;
            }
            client = client.or_else(|| NodeClient::open(node.number, network, pid).map(Arc::new));
            // The stream ends when the node shuts down, and is reopened in any other case.
            if let Some(client) = &client
                && let Err(error) = node.stream(client, observer)
            {
                log::debug!(node = node.number, %error, "the event stream has ended");
            }
            sleep(POLL_INTERVAL);
        };
        if let Some(client) = &client {
            observer.connections.forget_peers(client);
        }
        let error = fatal_error(&datadir.lab_log_file());
        let mut state = lock(&self.state);
        state.child = None;
        node.disconnect();
        if status.success() || state.is_terminated {
            node.report(NodeState::Stopped, None, None);
        } else {
            let reason = error.unwrap_or_else(|| status.to_string());
            node.report(NodeState::Failed, None, Some(reason));
        }
    }
}
