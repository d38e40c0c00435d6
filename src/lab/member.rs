//! One node of a lab: its process, its RPC connection, and the thread that follows both.

use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::event::{Event, Level, NodeState};
use super::links::Applied;
use super::log::Log;
use super::observer::Observer;
use super::plan::color;
use super::process::{Launcher, fatal_error, log_file};
use super::{LabError, lock};
use crate::node::{DataDir, NetworkDir};
use crate::rpc::{Client, ClientError};

/// Timeout of an RPC call, so that a frozen node cannot block the lab.
const RPC_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of the call that checks whether a node is running. A frozen node delays each action by
/// this much.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node may take from its first failed call to its exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a node that is starting or exiting is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(40);

/// The lab's connection to one run of a node.
pub(super) struct Session {
    pub(super) number: usize,
    /// Its wallet methods use the default wallet.
    pub(super) client: Client,
    /// The multiaddr at which other nodes dial it, with its peer ID.
    pub(super) address: String,
    pub(super) peer_id: String,
    /// The payout address of its miner, if it has one.
    pub(super) payout: Option<String>,
    /// The controls that this run has received.
    pub(super) applied: Mutex<Applied>,
    /// Whether its event stream is open. A node closes it as soon as it begins to shut down.
    is_streaming: AtomicBool,
}

impl Session {
    /// Connects to the node with process ID `pid`. Returns `None` if it is not ready yet.
    fn open(number: usize, dir: &NetworkDir, pid: u32) -> Option<Self> {
        let client = Client::find(dir.path()).ok()?.for_wallet("");
        // `node.json` may be left over from an earlier process.
        let node = Some(client.node()).filter(|node| node.pid == pid)?;
        let address = node.p2p.first()?.clone();
        let (_, peer_id) = address.rsplit_once("/p2p/")?;
        let miner = client.call_within("getminingstatus", json!([]), RPC_TIMEOUT);
        Some(Self {
            number,
            peer_id: peer_id.to_owned(),
            payout: miner
                .ok()
                .and_then(|miner| miner["address"].as_str().map(str::to_owned)),
            address,
            client,
            applied: Mutex::default(),
            is_streaming: AtomicBool::new(false),
        })
    }

    /// Calls an RPC method.
    pub(super) fn call(&self, method: &str, params: Value) -> Result<Value, LabError> {
        self.call_within(method, params, RPC_TIMEOUT)
    }

    pub(super) fn call_within(
        &self,
        method: &str,
        params: Value,
        timeout: Duration,
    ) -> Result<Value, LabError> {
        let result = self.client.call_within(method, params, timeout);
        result.map_err(|source| LabError::Rpc {
            node: self.number,
            source,
        })
    }

    /// Calls an RPC method and deserializes its result.
    pub(super) fn get<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, LabError> {
        self.parse(method, self.call(method, params)?)
    }

    pub(super) fn parse<T: DeserializeOwned>(
        &self,
        method: &str,
        result: Value,
    ) -> Result<T, LabError> {
        serde_json::from_value(result).map_err(|error| LabError::Rpc {
            node: self.number,
            source: ClientError::BadAnswer {
                address: self.client.node().rpc,
                reason: format!("{method}: {error}"),
            },
        })
    }

    /// Returns the URL of the node's explorer.
    pub(super) fn explorer(&self) -> Option<String> {
        let address = self.client.node().explorer?;
        Some(format!("http://{}/", super::remote::reachable(address)))
    }
}

#[derive(Default)]
struct Process {
    /// `None` once the exit has been reported.
    child: Option<Child>,
    /// Whether the lab has stopped or killed it.
    is_dismissed: bool,
    session: Option<Arc<Session>>,
}

/// A node, whether it is running or not.
pub(super) struct Member {
    pub(super) number: usize,
    pub(super) name: String,
    pub(super) datadir: DataDir,
    network: NetworkDir,
    process: Mutex<Process>,
    log: Log,
}

impl Member {
    pub(super) fn new(
        number: usize,
        name: String,
        datadir: DataDir,
        network: NetworkDir,
        log: Log,
    ) -> Self {
        Self {
            number,
            name,
            datadir,
            network,
            process: Mutex::default(),
            log,
        }
    }

    /// Returns the connection to the node, if it is up.
    pub(super) fn session(&self) -> Result<Arc<Session>, LabError> {
        lock(&self.process)
            .session
            .clone()
            .ok_or(LabError::NodeDown(self.number))
    }

    /// Returns true if the node is up and is not shutting down. For a node that is stopping or has
    /// just exited, first waits until the log shows it as down.
    pub(super) fn is_running(&self) -> bool {
        let begin = Instant::now();
        while let Ok(session) = self.session() {
            // A stopping node may return an error, reset or refuse the connection, or leave it in
            // the backlog.
            let is_alive = match session
                .client
                .call_within("uptime", json!([]), PROBE_TIMEOUT)
            {
                Ok(_) => true,
                Err(ClientError::Timeout(_)) => session.is_streaming.load(Ordering::SeqCst),
                Err(_) => false,
            };
            if is_alive || begin.elapsed() > EXIT_TIMEOUT {
                return true;
            }
            sleep(POLL_INTERVAL);
        }
        false
    }

    /// Returns the process ID, if there is a process.
    pub(super) fn pid(&self) -> Option<u32> {
        lock(&self.process).child.as_ref().map(Child::id)
    }

    /// Returns true if the lab, rather than a signal or an error, has ended the node.
    pub(super) fn is_dismissed(&self) -> bool {
        lock(&self.process).is_dismissed
    }

    /// Starts the process and the thread that follows it, without waiting until the node is up.
    pub(super) fn start(
        self: &Arc<Self>,
        launcher: &Launcher,
        observer: &Arc<Observer>,
    ) -> Result<(), LabError> {
        let mut process = lock(&self.process);
        if process.child.is_some() {
            return Err(LabError::invalid(format!(
                "node {} is already running",
                self.number
            )));
        }
        let started = launcher
            .spawn(self.number, &self.name)
            .and_then(|(child, ignored)| {
                let (member, observer, pid) = (Arc::clone(self), Arc::clone(observer), child.id());
                let thread = thread::Builder::new().name(format!("node-{}", self.number));
                let spawned = thread.spawn(move || member.follow(&observer, pid));
                // On an error, dropping the child closes its pipe, which stops it.
                spawned
                    .map_err(LabError::io("start a thread"))
                    .map(|_| (child, ignored))
            });
        let (child, ignored) = started
            .inspect_err(|error| self.report(NodeState::Failed, None, Some(error.to_string())))?;
        *process = Process {
            child: Some(child),
            ..Process::default()
        };
        self.report(NodeState::Starting, None, None);
        for key in ignored {
            let file = self.datadir.settings_file();
            let text = format!(
                "'{key}' in {} has no effect: the lab sets the links and hash rates",
                file.display()
            );
            self.log.note(Level::Warning, text);
        }
        Ok(())
    }

    /// Starts a graceful shutdown of the node, or kills it. Does not wait.
    pub(super) fn dismiss(&self, kill: bool) -> Result<(), LabError> {
        let mut process = lock(&self.process);
        let child = process
            .child
            .as_mut()
            .ok_or(LabError::NodeDown(self.number))?;
        if kill {
            child
                .kill()
                .map_err(LabError::io(format!("kill node {}", self.number)))?;
        }
        drop(child.stdin.take());
        process.is_dismissed = true;
        Ok(())
    }

    fn report(&self, state: NodeState, explorer: Option<String>, reason: Option<String>) {
        let (node, name) = (self.number, self.name.clone());
        self.log.push(Event::Node {
            node,
            name,
            color: color(node),
            state,
            explorer,
            reason,
        });
    }

    /// Returns the exit status once the process has exited.
    fn exit_status(&self) -> Option<ExitStatus> {
        lock(&self.process)
            .child
            .as_mut()?
            .try_wait()
            .ok()
            .flatten()
    }

    /// Connects to the node, passes its events to the observer, and reports its exit.
    fn follow(&self, observer: &Observer, pid: u32) {
        let mut session = None;
        let status = loop {
            if let Some(status) = self.exit_status() {
                break status;
            }
            session =
                session.or_else(|| Session::open(self.number, &self.network, pid).map(Arc::new));
            if let Some(session) = &session {
                // The node is up once the lab knows its tip and misses none of its events.
                let up = || {
                    session.is_streaming.store(true, Ordering::SeqCst);
                    let mut process = lock(&self.process);
                    if process.session.replace(Arc::clone(session)).is_none() {
                        self.report(NodeState::Up, session.explorer(), None);
                    }
                };
                // The stream ends when the node shuts down, and is reopened in any other case.
                if let Err(error) = observer.follow(session, up) {
                    tracing::debug!(node = self.number, %error, "the event stream has ended");
                }
                session.is_streaming.store(false, Ordering::SeqCst);
            }
            sleep(POLL_INTERVAL);
        };
        observer.forget_peers(self.number);
        let error = fatal_error(&log_file(&self.datadir));
        let mut process = lock(&self.process);
        (process.child, process.session) = (None, None);
        if status.success() || process.is_dismissed {
            self.report(NodeState::Stopped, None, None);
        } else {
            self.report(
                NodeState::Failed,
                None,
                error.or_else(|| Some(status.to_string())),
            );
        }
    }

    /// Returns the error for a node that has exited.
    pub(super) fn exit_error(&self) -> LabError {
        let reason = self
            .log
            .model(|model| model.node(self.number)?.reason.clone());
        LabError::NodeExited {
            number: self.number,
            reason: reason.unwrap_or_else(|| "it was stopped".to_owned()),
            log: log_file(&self.datadir),
        }
    }
}
