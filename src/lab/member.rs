//! One node of a lab: its process if the lab has started it, and the thread that follows it.

use std::process::{Child, ExitStatus};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use serde_json::json;

use super::attach::Contact;
use super::event::{Event, Level, NodeState};
use super::log::Log;
use super::observer::Observer;
use super::plan::color;
use super::process::{Launcher, fatal_error, log_file};
use super::session::Session;
use super::{LabError, lock};
use crate::node::{DataDir, NetworkDir};
use crate::rpc::ClientError;

/// Interval at which an attached node is asked whether it is still there.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// A node that takes longer than this for a trivial call counts as frozen. With less, a loaded
/// machine would lose nodes; with more, the first action after a freeze would wait longer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node may take from its first failed call to its exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a node that is starting or exiting is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(40);

#[derive(Default)]
struct Process {
    /// `None` once the exit has been reported.
    child: Option<Child>,
    /// Whether the lab has stopped or killed it.
    is_dismissed: bool,
    /// Whether the process has not responded to the last probe.
    is_unresponsive: bool,
    /// Set while the node is up or unresponsive.
    session: Option<Arc<Session>>,
    /// An attached node's connection, from the first contact until it has been reported as down.
    attached: Option<Arc<Session>>,
    /// An attached node's latest peer ID.
    peer_id: Option<String>,
}

/// A node, whether it is running or not.
pub(super) struct Member {
    pub(super) number: usize,
    pub(super) name: String,
    process: Mutex<Process>,
    log: Log,
}

impl Member {
    pub(super) fn new(number: usize, name: String, log: Log) -> Self {
        Self {
            number,
            name,
            process: Mutex::default(),
            log,
        }
    }

    /// Returns the connection to the node, if it is up.
    pub(super) fn session(&self) -> Result<Arc<Session>, LabError> {
        let process = lock(&self.process);
        match &process.session {
            Some(_) if process.is_unresponsive => Err(LabError::NodeUnresponsive(self.number)),
            Some(session) => Ok(Arc::clone(session)),
            None => Err(LabError::NodeDown(self.number)),
        }
    }

    /// Returns true if the node is up and is not shutting down. For a node that is stopping, has
    /// just exited or is frozen, first waits until the log shows that.
    pub(super) fn is_running(&self) -> bool {
        let begin = Instant::now();
        while let Ok(session) = self.session() {
            // A stopping node may return an error, reset or refuse the connection, or leave it in
            // the backlog.
            if self.probe(&session) || begin.elapsed() > EXIT_TIMEOUT {
                return true;
            }
            sleep(POLL_INTERVAL);
        }
        false
    }

    /// Finds out whether the node has frozen, or responds again.
    pub(super) fn check_responsiveness(&self) {
        let session = lock(&self.process).session.clone();
        if let Some(session) = session {
            self.probe(&session);
        }
    }

    /// Returns true if the node responds, and logs a change of that. An attached node has a
    /// heartbeat of its own.
    fn probe(&self, session: &Arc<Session>) -> bool {
        let result = (session.client).call_within("uptime", json!([]), PROBE_TIMEOUT);
        let is_frozen = match result {
            Ok(_) => false,
            Err(ClientError::Timeout(_)) if session.is_streaming.load(Ordering::SeqCst) => true,
            Err(_) => return false,
        };
        let mut process = lock(&self.process);
        let is_current = (process.session.as_ref()).is_some_and(|own| Arc::ptr_eq(own, session));
        if is_current && process.child.is_some() && process.is_unresponsive != is_frozen {
            process.is_unresponsive = is_frozen;
            if is_frozen {
                let reason = format!("no response for {} s", PROBE_TIMEOUT.as_secs());
                self.report(NodeState::Unresponsive, None, Some(reason));
                let (number, name) = (self.number, &self.name);
                let text = format!(
                    "node {number} ({name}) is not responding; the lab goes on without it until it does"
                );
                self.log.note(Level::Warning, text);
            } else {
                self.report(NodeState::Up, session.explorer(), None);
            }
        }
        !is_frozen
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
            let state = if process.is_unresponsive {
                "is not responding; kill it first"
            } else {
                "is already running"
            };
            return Err(LabError::invalid(format!("node {} {state}", self.number)));
        }
        let datadir = launcher.datadir(self.number);
        let dirs = (datadir.clone(), launcher.network_dir(self.number));
        let started = launcher
            .spawn(self.number, &self.name)
            .and_then(|(child, ignored)| {
                let (member, observer, pid) = (Arc::clone(self), Arc::clone(observer), child.id());
                let thread = thread::Builder::new().name(format!("node-{}", self.number));
                let spawned = thread.spawn(move || member.follow(&observer, pid, &dirs.0, &dirs.1));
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
            let file = datadir.settings_file();
            let text = format!(
                "'{key}' in {} has no effect: the lab sets the links and hash rates",
                file.display()
            );
            self.log.note(Level::Warning, text);
        }
        Ok(())
    }

    /// Starts a graceful shutdown of the node, or kills it. Does not wait. Returns true if it
    /// has killed the node, which it also does if that is unresponsive.
    pub(super) fn dismiss(&self, kill: bool) -> Result<bool, LabError> {
        let mut process = lock(&self.process);
        let kill = kill || process.is_unresponsive;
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
        Ok(kill)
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
    fn follow(&self, observer: &Observer, pid: u32, datadir: &DataDir, network: &NetworkDir) {
        let mut session = None;
        let status = loop {
            if let Some(status) = self.exit_status() {
                break status;
            }
            session = session.or_else(|| Session::open(self.number, network, pid).map(Arc::new));
            // The stream ends when the node shuts down, and is reopened in any other case.
            if let Some(session) = &session
                && let Err(error) = self.stream(session, observer)
            {
                tracing::debug!(node = self.number, %error, "the event stream has ended");
            }
            sleep(POLL_INTERVAL);
        };
        if let Some(session) = &session {
            observer.forget_peers(session);
        }
        let error = fatal_error(&log_file(datadir));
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

    /// Passes the node's events to the observer until its stream ends.
    fn stream(&self, session: &Arc<Session>, observer: &Observer) -> Result<(), LabError> {
        // The node is up once the lab knows its tip and misses none of its events.
        let result = observer.follow(session, || {
            session.is_streaming.store(true, Ordering::SeqCst);
            let mut process = lock(&self.process);
            if process.session.replace(Arc::clone(session)).is_none() {
                self.report(NodeState::Up, session.explorer(), None);
            }
        });
        session.is_streaming.store(false, Ordering::SeqCst);
        result
    }

    /// Starts to follow a node that runs without the lab. Does not wait until it is up.
    pub(super) fn attach(
        self: &Arc<Self>,
        contact: Arc<Contact>,
        observer: &Arc<Observer>,
    ) -> Result<(), LabError> {
        let mut process = lock(&self.process);
        let is_new = process.peer_id.replace(contact.peer_id.clone()).is_none();
        if is_new {
            self.report(NodeState::Starting, None, None);
        }
        let session = Arc::new(Session::attached(self.number, Arc::clone(&contact)));
        let thread = || thread::Builder::new().name(format!("node-{}", self.number));
        let watched = Arc::clone(&session);
        // A host that vanishes leaves its event stream open.
        let heartbeat = move || {
            while !watched.is_closed() && contact.is_alive() {
                sleep(HEARTBEAT);
            }
            watched.close();
        };
        let (member, followed, observer) =
            (Arc::clone(self), Arc::clone(&session), Arc::clone(observer));
        thread()
            .spawn(heartbeat)
            .and_then(|_| thread().spawn(move || member.follow_attached(&followed, &observer)))
            .inspect_err(|_| session.close())
            .map_err(LabError::io("start a thread"))?;
        process.attached = Some(session);
        Ok(())
    }

    /// Follows an attached node, and reports it as down when its stream ends. The next search finds
    /// it again if it is still running.
    fn follow_attached(&self, session: &Arc<Session>, observer: &Observer) {
        let result = self.stream(session, observer);
        session.close();
        observer.forget_peers(session);
        let mut process = lock(&self.process);
        process.attached = None;
        let was_up = process.session.take().is_some();
        let reason = result
            .err()
            .filter(|_| !was_up)
            .map(|error| error.to_string());
        let state = if reason.is_some() {
            NodeState::Failed
        } else {
            NodeState::Stopped
        };
        if self
            .log
            .model(|model| model.node(self.number).map(|node| node.state))
            != Some(state)
        {
            self.report(state, None, reason);
        }
    }

    /// Returns the contact with an attached node, unless the node is down.
    pub(super) fn contact(&self) -> Option<Arc<Contact>> {
        lock(&self.process).attached.as_ref()?.contact.clone()
    }

    /// Returns true if this is the attached node that had this peer ID last.
    pub(super) fn has_peer_id(&self, id: &str) -> bool {
        lock(&self.process).peer_id.as_deref() == Some(id)
    }

    /// Stops following an attached node.
    pub(super) fn detach(&self) {
        if let Some(session) = &lock(&self.process).attached {
            session.close();
        }
    }

    /// Returns the error for a node that has exited. An attached node has no `datadir`.
    pub(super) fn exit_error(&self, datadir: Option<DataDir>) -> LabError {
        let reason = self
            .log
            .model(|model| model.node(self.number)?.reason.clone());
        let (number, reason) = (
            self.number,
            reason.unwrap_or_else(|| "it was stopped".to_owned()),
        );
        match datadir {
            Some(datadir) => LabError::NodeExited {
                number,
                reason,
                log: log_file(&datadir),
            },
            None => LabError::invalid(format!("node {number}: {reason}")),
        }
    }
}
