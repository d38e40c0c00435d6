//! One node of a lab, whether it is running or not: its connection, and its state in the log.

use std::mem;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::util::sync::lock;
use quarry_node::DataDir;
use quarry_rpc::{ClientError, requests};
use quarry_sim::error::LabError;
use quarry_sim::model::event::{Event, Level, NodeState};
use quarry_sim::model::log::Log;
use quarry_sim::model::names::color;

use super::client::NodeClient;
use super::observer::Observer;

/// A node that takes longer than this for a trivial call counts as frozen. With less, a loaded
/// machine would lose nodes; with more, the first action after a freeze would wait longer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node may take from its first failed call to its exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a node that is exiting is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(40);

#[derive(Default)]
struct Connection {
    /// Set while the node is up or unresponsive.
    client: Option<Arc<NodeClient>>,
    /// Whether the node has not responded to the last probe.
    is_unresponsive: bool,
}

/// A node of the lab. It keeps its number across restarts, and each restart gives it a new
/// connection. The `report` methods write its state to the log.
pub(super) struct Node {
    pub(super) number: usize,
    name: Mutex<String>,
    /// `None` for an attached node.
    pub(super) datadir: Option<DataDir>,
    pub(super) log: Log,
    connection: Mutex<Connection>,
}

impl Node {
    pub(super) fn new(number: usize, name: String, datadir: Option<DataDir>, log: Log) -> Self {
        Self { number, name: Mutex::new(name), datadir, log, connection: Mutex::default() }
    }

    pub(super) fn name(&self) -> String {
        lock(&self.name).clone()
    }

    /// Changes the node's name, and logs it.
    pub(super) fn rename(&self, name: String) {
        let old_name = mem::replace(&mut *lock(&self.name), name.clone());
        // Without this lock, the record could undo that of a node that has just come up.
        let _connection = lock(&self.connection);
        self.log.rename_node(self.number, &old_name, &name);
        let logged = self.log.observed(|observed| observed.node(self.number).cloned());
        if let Some(logged) = logged {
            self.log_state(logged.state, logged.explorer, logged.reason);
        }
    }

    /// Returns the connection to the node, if it is up.
    pub(super) fn client(&self) -> Result<Arc<NodeClient>, LabError> {
        let connection = lock(&self.connection);
        match &connection.client {
            Some(_) if connection.is_unresponsive => Err(LabError::NodeUnresponsive(self.number)),
            Some(client) => Ok(Arc::clone(client)),
            None => Err(LabError::NodeDown(self.number)),
        }
    }

    /// Returns true if the node is up and is not shutting down. For a node that is stopping, has
    /// just exited or is frozen, first waits until the log shows that.
    pub(super) fn is_running(&self) -> bool {
        let begin = Instant::now();
        while let Ok(client) = self.client() {
            // A stopping node may return an error, reset or refuse the connection, or leave it in
            // the backlog.
            if self.probe(&client) || begin.elapsed() > EXIT_TIMEOUT {
                return true;
            }
            sleep(POLL_INTERVAL);
        }
        false
    }

    /// Finds out whether the node has frozen, or responds again. A recent event shows that a node
    /// has not frozen, which saves the call.
    pub(super) fn check_responsiveness(&self) {
        let Some(client) = lock(&self.connection).client.clone() else {
            return;
        };
        let has_sent_event = client.events.take_activity();
        if !has_sent_event || self.is_unresponsive() {
            self.probe(&client);
        }
    }

    /// Calls `uptime`, and returns true if the node responds. Logs it if the node has frozen or
    /// recovered, except for a node that the lab has not started: a heartbeat thread watches those.
    fn probe(&self, client: &Arc<NodeClient>) -> bool {
        let is_frozen = match client.rpc.get_within(&requests::uptime(), PROBE_TIMEOUT) {
            Ok(_) => false,
            Err(ClientError::Timeout(_)) if client.events.is_streaming() => true,
            Err(_) => return false,
        };

        let mut connection = lock(&self.connection);
        let is_current =
            connection.client.as_ref().is_some_and(|current| Arc::ptr_eq(current, client));
        if is_current && client.attached.is_none() && connection.is_unresponsive != is_frozen {
            connection.is_unresponsive = is_frozen;
            if is_frozen {
                self.report_unresponsive();
            } else {
                self.report_up(client);
            }
        }
        !is_frozen
    }

    pub(super) fn is_unresponsive(&self) -> bool {
        lock(&self.connection).is_unresponsive
    }

    /// Drops the connection to a node that has gone. Returns true if the node was up.
    pub(super) fn disconnect(&self) -> bool {
        mem::take(&mut *lock(&self.connection)).client.is_some()
    }

    /// Logs a state that needs neither a reason nor an explorer.
    pub(super) fn report(&self, state: NodeState) {
        self.log_state(state, None, None);
    }

    pub(super) fn report_failure(&self, reason: String) {
        self.log_state(NodeState::Failed, None, Some(reason));
    }

    fn report_up(&self, client: &NodeClient) {
        self.log_state(NodeState::Up, client.explorer_url(), None);
    }

    fn report_unresponsive(&self) {
        let reason = format!("no response for {} s", PROBE_TIMEOUT.as_secs());
        self.log_state(NodeState::Unresponsive, None, Some(reason));
        let text = format!(
            "node {} ({}) is not responding; the lab goes on without it until it does",
            self.number,
            self.name()
        );
        self.log.note(Level::Warning, text);
    }

    fn log_state(&self, state: NodeState, explorer: Option<String>, reason: Option<String>) {
        let node = self.number;
        let name = self.name();
        self.log.push(Event::Node { node, name, color: color(node), state, explorer, reason });
    }

    /// Passes the node's events to the observer until its stream ends.
    pub(super) fn stream(
        &self,
        client: &Arc<NodeClient>,
        observer: &Observer,
    ) -> Result<(), LabError> {
        // The node is up once the lab knows its tip and misses none of its events.
        let result = observer.follow(client, || {
            log_version(&self.log, client);
            client.events.set_streaming(true);
            let mut connection = lock(&self.connection);
            if connection.client.replace(Arc::clone(client)).is_none() {
                self.report_up(client);
            }
        });
        client.events.set_streaming(false);
        result
    }

    /// Returns the error for a node that has exited.
    pub(super) fn exit_error(&self) -> LabError {
        let number = self.number;
        let reason = self
            .log
            .observed(|observed| observed.node(number)?.reason.clone())
            .unwrap_or_else(|| "it was stopped".to_owned());
        match &self.datadir {
            Some(datadir) => LabError::NodeExited { number, reason, log: datadir.lab_log_file() },
            None => LabError::invalid(format!("node {number}: {reason}")),
        }
    }
}

/// Logs the version of a node that is coming up. The same record clears the problems that the node
/// reported before its restart.
fn log_version(log: &Log, client: &NodeClient) {
    let info = client.get(&requests::getnetworkinfo());
    log.push(Event::Diagnosis {
        node: client.number,
        version: info.ok().and_then(|info| info.quarry_version()),
        conditions: Vec::new(),
    });
}
