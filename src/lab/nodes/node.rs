//! One node of a lab, whether it is running or not: its connection, and its state in the log.

use std::mem;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::util::sync::lock;
use quarry_node::DataDir;
use quarry_rpc::ClientError;
use quarry_rpc::results::GetNetworkInfo;
use quarry_sim::error::LabError;
use quarry_sim::model::event::{Event, Level, NodeState};
use quarry_sim::model::log::Log;
use quarry_sim::model::names::color;
use serde_json::json;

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
        let old = mem::replace(&mut *lock(&self.name), name.clone());
        // Without this lock, the record could undo that of a node that has just come up.
        let _connection = lock(&self.connection);
        self.log.rename_node(self.number, &old, &name);
        let seen = (self.log).observed(|observed| observed.node(self.number).cloned());
        if let Some(seen) = seen {
            self.report(seen.state, seen.explorer, seen.reason);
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

    /// Finds out whether the node has frozen, or responds again. An event saves the call.
    pub(super) fn check_responsiveness(&self) {
        let client = lock(&self.connection).client.clone();
        if let Some(client) = client
            && (!client.has_sent_event.swap(false, Ordering::Relaxed) || self.is_unresponsive())
        {
            self.probe(&client);
        }
    }

    /// Returns true if the node responds, and logs a change of that. An attached node has a
    /// heartbeat of its own.
    fn probe(&self, client: &Arc<NodeClient>) -> bool {
        let result = client.rpc.call_within("uptime", json!([]), PROBE_TIMEOUT);
        let is_frozen = match result {
            Ok(_) => false,
            Err(ClientError::Timeout(_)) if client.is_streaming.load(Ordering::SeqCst) => true,
            Err(_) => return false,
        };
        let mut connection = lock(&self.connection);
        let is_current = (connection.client.as_ref()).is_some_and(|own| Arc::ptr_eq(own, client));
        if is_current && client.attached.is_none() && connection.is_unresponsive != is_frozen {
            connection.is_unresponsive = is_frozen;
            if is_frozen {
                let reason = format!("no response for {} s", PROBE_TIMEOUT.as_secs());
                self.report(NodeState::Unresponsive, None, Some(reason));
                let (number, name) = (self.number, self.name());
                let text = format!(
                    "node {number} ({name}) is not responding; the lab goes on without it until \
                     it does"
                );
                self.log.note(Level::Warning, text);
            } else {
                self.report(NodeState::Up, client.explorer(), None);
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

    /// Logs the node's state.
    pub(super) fn report(
        &self,
        state: NodeState,
        explorer: Option<String>,
        reason: Option<String>,
    ) {
        let (node, name) = (self.number, self.name());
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
            client.is_streaming.store(true, Ordering::SeqCst);
            let mut connection = lock(&self.connection);
            if connection.client.replace(Arc::clone(client)).is_none() {
                self.report(NodeState::Up, client.explorer(), None);
            }
        });
        client.is_streaming.store(false, Ordering::SeqCst);
        result
    }

    /// Returns the error for a node that has exited.
    pub(super) fn exit_error(&self) -> LabError {
        let reason = self.log.observed(|observed| observed.node(self.number)?.reason.clone());
        let (number, reason) = (self.number, reason.unwrap_or_else(|| "it was stopped".to_owned()));
        match &self.datadir {
            Some(datadir) => LabError::NodeExited { number, reason, log: datadir.lab_log_file() },
            None => LabError::invalid(format!("node {number}: {reason}")),
        }
    }
}

/// Logs the version of a node that is coming up. The conditions of its earlier run end.
fn log_version(log: &Log, client: &NodeClient) {
    let info = client.get::<GetNetworkInfo>("getnetworkinfo", json!([]));
    log.push(Event::Diagnosis {
        node: client.number,
        version: info.ok().and_then(|info| info.quarry_version()),
        conditions: Vec::new(),
    });
}
