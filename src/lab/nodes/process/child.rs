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

/// How a node's process is ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Termination {
    Graceful,
    Kill,
}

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
        let node = &self.node;
        let mut state = lock(&self.state);
        if state.child.is_some() {
            let problem = if node.is_unresponsive() {
                "is not responding; kill it first"
            } else {
                "is already running"
            };
            return Err(LabError::invalid(format!("node {} {problem}", node.number)));
        }

        let (child, ignored_keys) = self
            .spawn(launcher, observer)
            .inspect_err(|error| node.report_failure(error.to_string()))?;
        *state = State { child: Some(child), is_terminated: false };
        node.report(NodeState::Starting);

        for key in ignored_keys {
            let file = launcher.datadir(self.owner).settings_file();
            let text = format!(
                "'{key}' in {} has no effect: the lab sets the links and hash rates",
                file.display()
            );
            node.log.note(Level::Warning, text);
        }
        Ok(())
    }

    /// Spawns the process and its thread. Also returns the keys in the node's `quarry.toml` that
    /// have no effect.
    fn spawn(
        self: &Arc<Self>,
        launcher: &Launcher,
        observer: &Arc<Observer>,
    ) -> Result<(Child, Vec<&'static str>), LabError> {
        let number = self.node.number;
        let (child, ignored_keys) = launcher.spawn(number, self.owner, &self.node.name())?;

        let process = Arc::clone(self);
        let observer = Arc::clone(observer);
        let pid = child.id();
        let datadir = launcher.datadir(self.owner);
        let network = launcher.network_dir(self.owner);
        // On an error, dropping the child closes its pipe, which stops it.
        thread::Builder::new()
            .name(format!("node-{number}"))
            .spawn(move || process.follow(&observer, pid, &datadir, &network))
            .map_err(LabError::io("start a thread"))?;
        Ok((child, ignored_keys))
    }

    /// Begins to end the process, without waiting for its exit. Returns how it does so: an
    /// unresponsive node is always killed.
    pub(super) fn terminate(&self, requested: Termination) -> Result<Termination, LabError> {
        let number = self.node.number;
        let mut state = lock(&self.state);
        let termination = match requested {
            Termination::Graceful if self.node.is_unresponsive() => Termination::Kill,
            _ => requested,
        };
        let child = state.child.as_mut().ok_or(LabError::NodeDown(number))?;
        if termination == Termination::Kill {
            child.kill().map_err(LabError::io(format!("kill node {number}")))?;
        }
        // A node shuts down when its standard input closes.
        drop(child.stdin.take());
        state.is_terminated = true;
        Ok(termination)
    }

    /// Returns the exit status once the process has exited.
    fn exit_status(&self) -> Option<ExitStatus> {
        // If the status cannot be read, the process counts as running, and the caller polls again.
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
            node.report(NodeState::Stopped);
        } else {
            node.report_failure(error.unwrap_or_else(|| status.to_string()));
        }
    }
}
