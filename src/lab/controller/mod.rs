//! The controller: starts or attaches a lab's nodes, and applies actions to them.
//!
//! Every method blocks, and any thread may call it.

mod attached;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::action::{Action, LinkChange, Outcome};
use super::attach::{Attachment, Finder};
use super::event::{Event, LessonStatus, Level, NodeState};
use super::layout::{self, Layout};
use super::links::{self, Convergence};
use super::log::Log;
use super::member::Member;
use super::model::Model;
use super::observer::Observer;
use super::payments::History;
use super::plan::{self, Plan, SCENARIO_CHAIN, format_groups};
use super::process::{Launcher, Options};
use super::session::Session;
use super::topology::Topology;
use super::traffic::Traffic;
use super::values::{Bandwidth, Delay, NodeRef};
use super::wallets::Wallets;
use super::{Lab, LabError, background, directory, lock};
use crate::node::{DataDir, raise_fd_limit};
use crate::util::format;

/// How long the nodes may take to start and to connect, on a loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// How long the nodes may take to stop before they are killed. Each node enforces its own, shorter
/// shutdown timeout.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an action waits for its effect on connections and tips.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the start waits for the stored chains of the nodes to converge.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a wait checks the nodes, or whether the lab is stopping.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// File descriptors to ask for: a pipe and a few sockets per node, and the dashboard's connections.
const FILE_DESCRIPTORS: u64 = 4_096;
/// Expected hashes per block at difficulty 1: 2^48 / 0xffff.
const HASHES_PER_DIFFICULTY: f64 = 4_295_032_833.0;
/// Maximum total hash rate, about that of one core, whatever the chain's difficulty asks for.
const MAX_HASH_RATE: f64 = 50e6;
/// Interval between two checks of whether the nodes respond.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long `next` waits for the first caption of a lesson that has just started.
const FIRST_CAPTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the pages get to receive the caption that announces a restart.
const RESTART_NOTICE: Duration = Duration::from_millis(300);

/// Where a lab's nodes come from.
enum Source {
    Processes(Box<Launcher>),
    Attached(Box<Finder>),
}

/// A running lab.
pub(crate) struct Controller {
    plan: Plan,
    source: Source,
    log: Log,
    observer: Arc<Observer>,
    stop: CancellationToken,
    /// Node 1 comes first.
    members: Mutex<Vec<Arc<Member>>>,
    /// Held while the nodes are made to follow it, so that they receive changes in order.
    layout: Mutex<Layout>,
    /// The total hash rate that gives the planned block time.
    hash_rate: OnceLock<f64>,
    pub(super) traffic: Mutex<Traffic>,
    /// Held during a payment, so that two payments do not select the same coin.
    pub(super) payments: Mutex<History>,
    /// Whether a lesson waits for [`Action::Next`].
    is_waiting: AtomicBool,
    /// Whether a lesson has reached its first caption.
    has_waited: AtomicBool,
    /// Whether the lab stops because of [`Action::Restart`].
    is_restarting: AtomicBool,
}

impl Controller {
    /// Validates the plan and locks the lab. [`Self::bring_up`] starts the nodes. The caller must
    /// call [`Self::shutdown`], at the latest when `stop` is cancelled.
    pub(crate) fn start(
        lab: &Lab,
        plan: Plan,
        options: &Options,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, LabError> {
        let mut layout = plan.layout()?;
        let launcher = Launcher::new(lab, &plan, options)?;
        let is_added = |number| directory::is_added(&launcher.network_dir(number));
        while is_added(layout.names.len() + 1) && layout.add_node(None).is_ok() {}
        let source = Source::Processes(Box::new(launcher));
        Ok(Self::new(plan, layout, source, stop))
    }

    /// Like [`Self::start`], for nodes that run without the lab. Without `lab`, nothing is locked,
    /// and the caller must hold a [`Lease`](super::attach::Lease).
    pub(crate) fn attach(
        lab: Option<&Lab>,
        plan: Plan,
        attachment: Attachment,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, LabError> {
        let layout = plan.layout_for(&[None], Topology::Mesh)?;
        let source = Source::Attached(Box::new(Finder::new(attachment, lab)?));
        Ok(Self::new(plan, layout, source, stop))
    }

    /// If this lab has been shut down for [`Action::Restart`], returns the one that replaces it.
    /// The lab's directory stays locked in between.
    pub(crate) fn successor(&self, stop: CancellationToken) -> Result<Option<Arc<Self>>, LabError> {
        if !self.is_restarting.load(Ordering::SeqCst) || stop.is_cancelled() {
            return Ok(None);
        }
        let source = match &self.source {
            Source::Processes(launcher) => {
                launcher.prepare(false)?;
                Source::Processes(launcher.clone())
            }
            Source::Attached(finder) => Source::Attached(Box::new(finder.successor())),
        };
        let layout = self.plan.layout()?;
        Ok(Some(Self::new(self.plan.clone(), layout, source, stop)))
    }

    fn new(plan: Plan, layout: Layout, source: Source, stop: CancellationToken) -> Arc<Self> {
        raise_fd_limit(FILE_DESCRIPTORS);
        let log = Log::new();
        log.push(Event::Lab {
            chain: plan.chain.name.clone(),
            block_time: plan.interval().map(|interval| interval.as_secs_f64()),
            seed: plan.seed,
            topology: plan.topology.to_string(),
            started_at: log.started_at(),
            version: env!("CARGO_PKG_VERSION"),
            attached: matches!(source, Source::Attached(_)),
        });
        Arc::new(Self {
            source,
            observer: Arc::new(Observer::new(log.clone())),
            log,
            stop,
            members: Mutex::default(),
            layout: Mutex::new(layout),
            hash_rate: OnceLock::new(),
            traffic: Mutex::new(Traffic::new(plan.chain.clone(), plan.seed)),
            payments: Mutex::default(),
            is_waiting: AtomicBool::new(false),
            has_waited: AtomicBool::new(false),
            is_restarting: AtomicBool::new(false),
            plan,
        })
    }

    /// Starts or finds the nodes, links them, funds the traffic and starts mining.
    pub(crate) fn bring_up(self: &Arc<Self>) -> Result<(), LabError> {
        match self.finder() {
            Some(finder) => self.attach_first_nodes(finder)?,
            None => {
                let names = lock(&self.layout).names.clone();
                self.report_earlier_nodes(names.len());
                for name in &names {
                    self.start_member(&self.add_member(name))?;
                }
            }
        }
        for event in lock(&self.layout).events_since(None) {
            self.log.push(event);
        }
        self.wait_until_all_up()?;
        self.send_controls()?;
        self.wait_for_links(START_TIMEOUT)?;
        // A node may have a stored reason to stay behind, such as an invalidated block.
        if self.wait_for_convergence(INITIAL_SYNC_TIMEOUT)? == Convergence::Pending {
            self.log.note(Level::Warning, "some nodes have less work than others: they are still syncing, or reject the best chain");
        }
        self.set_traffic(self.plan.traffic)?;
        let first = self.sessions().first().map_or(1, |session| session.number);
        let chain = self.rpc(first, "getblockchaininfo", json!([]))?;
        let work = chain["difficulty"].as_f64().unwrap_or(0.0) * HASHES_PER_DIFFICULTY;
        let rate = self
            .plan
            .interval()
            .map_or(0.0, |interval| work / interval.as_secs_f64());
        // Attached nodes have reached their difficulty with cores of their own.
        let limit = if self.is_attached() {
            rate
        } else {
            MAX_HASH_RATE
        };
        self.hash_rate.get_or_init(|| rate.min(limit));
        self.change(|layout| {
            layout.mining = self.plan.mining;
            self.log.push(Event::Started);
            Ok(())
        })?;
        for (name, work) in [
            ("maintenance", background::maintain as fn(&Self)),
            ("traffic", background::send_traffic),
            ("search", background::find_nodes),
            ("probes", Self::watch_responsiveness),
        ] {
            let controller = Arc::clone(self);
            let spawned = thread::Builder::new()
                .name(name.to_owned())
                .spawn(move || work(&controller));
            spawned.map_err(LabError::io("start a thread"))?;
        }
        Ok(())
    }

    /// Says which nodes that an earlier lab added are among the `count` that start, and which not.
    fn report_earlier_nodes(&self, count: usize) {
        let Source::Processes(launcher) = &self.source else {
            return;
        };
        let beyond_plan = self.plan.nodes.len() + 1..=*super::NODES.end() as usize;
        let (returned, absent): (Vec<_>, Vec<_>) = beyond_plan
            .filter(|number| directory::is_added(&launcher.network_dir(*number)))
            .partition(|number| *number <= count);
        if !returned.is_empty() {
            let nodes = format_groups(&[returned]);
            let text = format!("nodes that were added earlier start too: {nodes}");
            self.log.note(Level::Info, text);
        }
        if let Some(&last) = absent.last() {
            let nodes = format_groups(&[absent]);
            let text =
                format!("nodes that were added earlier start only with --nodes {last}: {nodes}");
            self.log.note(Level::Info, text);
        }
    }

    fn watch_responsiveness(&self) {
        while !self.is_attached() && self.wait_until(PROBE_INTERVAL, |_| false).is_ok() {
            links::for_each(&self.members(), Member::check_responsiveness);
        }
    }

    /// Shuts down all nodes gracefully, and kills those that miss the timeout. Attached nodes get
    /// their own settings back instead, and keep running.
    pub(crate) fn shutdown(&self) -> Result<(), LabError> {
        self.stop.cancel();
        if let Some(finder) = self.finder() {
            // Under this lock no controls are being sent.
            let _layout = lock(&self.layout);
            let members = self.members();
            // A scenario that has borrowed the nodes restores them when it ends.
            if !self.is_lent() {
                finder.release(
                    members
                        .iter()
                        .filter_map(|member| member.contact())
                        .collect(),
                );
            }
            members.iter().for_each(|member| member.detach());
            return Ok(());
        }
        let end_all = |kill| {
            // Under this lock no node is being started.
            for member in lock(&self.members).iter() {
                // An error means that the node has exited already.
                let _ = member.dismiss(kill);
            }
            self.log.wait_until(STOP_TIMEOUT, |model| {
                model.nodes.iter().all(|node| node.state.is_down())
            })
        };
        // The nodes of a lesson that restarts are deleted, so they need no graceful shutdown.
        if end_all(self.is_restarting.load(Ordering::SeqCst)) {
            return Ok(());
        }
        end_all(true);
        Err(LabError::Killed {
            seconds: STOP_TIMEOUT.as_secs(),
        })
    }

    pub(crate) const fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(crate) const fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the token that is cancelled when the lab stops.
    pub(crate) const fn stop_token(&self) -> &CancellationToken {
        &self.stop
    }

    /// Returns a node's data directory, unless the node is attached.
    pub(crate) fn datadir(&self, number: usize) -> Option<DataDir> {
        match &self.source {
            Source::Processes(launcher) => Some(launcher.datadir(number)),
            Source::Attached(_) => None,
        }
    }

    pub(super) fn finder(&self) -> Option<&Finder> {
        match &self.source {
            Source::Processes(_) => None,
            Source::Attached(finder) => Some(finder),
        }
    }

    /// Returns true if the nodes run without the lab.
    pub(crate) fn is_attached(&self) -> bool {
        self.finder().is_some()
    }

    /// Returns true if the lab plays a scenario, which must get exactly the blocks that it asks for.
    pub(super) fn has_scenario(&self) -> bool {
        self.finder()
            .map_or(self.plan.chain.name == SCENARIO_CHAIN, |finder| {
                finder.attachment.is_scenario
            })
    }

    /// Returns the sets of running nodes that the links let reach each other.
    pub(super) fn sides(&self) -> Vec<Vec<usize>> {
        let running = self.sessions();
        lock(&self.layout).components(running.iter().map(|session| session.number))
    }

    /// Returns true while a scenario in another process controls the nodes.
    pub(super) fn is_lent(&self) -> bool {
        matches!(self.finder().map(Finder::hold), Some(Err(LabError::Lent)))
    }

    pub(super) fn observer(&self) -> &Observer {
        &self.observer
    }

    pub(super) fn members(&self) -> Vec<Arc<Member>> {
        lock(&self.members).clone()
    }

    /// Returns the connections to the running nodes.
    pub(super) fn sessions(&self) -> Vec<Arc<Session>> {
        self.members()
            .iter()
            .filter_map(|member| member.session().ok())
            .collect()
    }

    pub(super) fn member(&self, node: &NodeRef) -> Result<Arc<Member>, LabError> {
        let members = lock(&self.members);
        let number = layout::resolve(node, members.iter().map(|member| member.name.as_str()))?;
        Ok(Arc::clone(&members[number - 1]))
    }

    /// Calls an RPC method of a node.
    pub(crate) fn rpc(&self, node: usize, method: &str, params: Value) -> Result<Value, LabError> {
        self.member(&node.into())?.session()?.call(method, params)
    }

    /// If every node has exited without an action of the lab, returns the first node's failure, or
    /// `Ok` if all were shut down.
    pub(crate) fn has_ended(&self) -> Option<Result<(), LabError>> {
        let states: Vec<_> = self
            .log
            .model(|model| model.nodes.iter().map(|node| node.state).collect());
        let members = self.members();
        if self.is_attached()
            || !states.iter().all(|state| state.is_down())
            || members.iter().any(|member| member.is_dismissed())
        {
            return None;
        }
        let failed = members
            .iter()
            .zip(states)
            .find(|(_, state)| *state == NodeState::Failed);
        Some(failed.map_or(Ok(()), |(member, _)| {
            Err(member.exit_error(self.datadir(member.number)))
        }))
    }

    /// Waits until the state meets `condition`. Returns false on timeout.
    pub(super) fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(&Model) -> bool,
    ) -> Result<bool, LabError> {
        let begin = Instant::now();
        let left = || timeout.saturating_sub(begin.elapsed());
        while !self
            .log
            .wait_until(left().min(4 * POLL_INTERVAL), &mut condition)
        {
            if self.stop.is_cancelled() {
                return Err(LabError::Stopping);
            }
            if left().is_zero() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn wait_until_up(&self, member: &Member) -> Result<(), LabError> {
        let state = |model: &Model| model.node(member.number).map(|node| node.state);
        self.wait_until(START_TIMEOUT, |model| {
            state(model) != Some(NodeState::Starting)
        })?;
        match self.log.model(state) {
            Some(NodeState::Up) => Ok(()),
            _ if self.stop.is_cancelled() => Err(LabError::Stopping),
            Some(NodeState::Starting) => Err(LabError::Timeout(format!(
                "node {} to start",
                member.number
            ))),
            // An attached node may come and go at any time.
            Some(NodeState::Stopped) if self.is_attached() => Ok(()),
            _ => Err(member.exit_error(self.datadir(member.number))),
        }
    }

    fn wait_until_all_up(&self) -> Result<(), LabError> {
        let members = self.members();
        members
            .iter()
            .try_for_each(|member| self.wait_until_up(member))
    }

    /// Polls `check` until it returns a value. Returns `None` on timeout.
    fn poll<T>(
        &self,
        timeout: Duration,
        mut check: impl FnMut(&Layout) -> Option<T>,
    ) -> Result<Option<T>, LabError> {
        let begin = Instant::now();
        while !self.stop.is_cancelled() {
            let layout = lock(&self.layout).clone();
            let is_linked = self.log.model(|model| links::is_followed(&layout, model));
            let found = is_linked.then(|| check(&layout)).flatten();
            if found.is_some() || begin.elapsed() > timeout {
                return Ok(found);
            }
            sleep(POLL_INTERVAL);
        }
        Err(LabError::Stopping)
    }

    /// Waits until the nodes have exactly the intended connections.
    fn wait_for_links(&self, timeout: Duration) -> Result<(), LabError> {
        let linked = self.poll(timeout, |_| Some(()))?;
        linked.ok_or_else(|| LabError::Timeout("the nodes to change their connections".to_owned()))
    }

    /// Waits until the nodes have the intended connections, and no node has less work than one that
    /// it can reach. Returns [`Convergence::Pending`] on timeout.
    pub(crate) fn wait_for_convergence(&self, timeout: Duration) -> Result<Convergence, LabError> {
        let mut goals = BTreeMap::new();
        let found = self.poll(timeout, |layout| {
            let sessions = self.sessions();
            let components = layout.components(sessions.iter().map(|session| session.number));
            Some(links::convergence(
                &sessions,
                &components,
                layout.mining.then_some(&mut goals),
            ))
            .filter(|found| *found != Convergence::Pending)
        })?;
        Ok(found.unwrap_or(Convergence::Pending))
    }

    /// Enables [`Action::Next`], once.
    pub(super) fn expect_next(&self) {
        self.is_waiting.store(true, Ordering::SeqCst);
        self.has_waited.store(true, Ordering::SeqCst);
    }

    /// Returns true from [`Self::expect_next`] until that action arrives.
    pub(super) fn is_waiting_for_next(&self) -> bool {
        self.is_waiting.load(Ordering::SeqCst)
    }

    fn next(&self) -> Result<Outcome, LabError> {
        if self.has_scenario() {
            // A script can be faster than the steps before the first caption.
            self.wait_until(FIRST_CAPTION_TIMEOUT, |_| {
                self.has_waited.load(Ordering::SeqCst)
            })?;
        }
        if self.is_waiting.swap(false, Ordering::SeqCst) {
            Ok(Outcome::done("next step"))
        } else {
            Err(LabError::invalid("no lesson is waiting for its next step"))
        }
    }

    fn restart(&self) -> Result<Outcome, LabError> {
        if !self.has_scenario() {
            return Err(LabError::invalid(
                "there is no lesson to restart: the network was started without --scenario",
            ));
        }
        if !self.is_restarting.swap(true, Ordering::SeqCst) {
            self.log.push(Event::Caption {
                title: "The lesson starts again".to_owned(),
                text: "The lab is setting its nodes up for the first step.".to_owned(),
                step: 0,
                steps: 0,
                waiting: false,
                focus: None,
                status: Some(LessonStatus::Restarting),
            });
            sleep(RESTART_NOTICE);
            self.stop.cancel();
        }
        Ok(Outcome::done("the lesson starts again"))
    }

    /// Changes the layout, logs the difference, and makes the running nodes follow.
    fn change<T>(
        &self,
        change: impl FnOnce(&mut Layout) -> Result<T, LabError>,
    ) -> Result<T, LabError> {
        let mut layout = lock(&self.layout);
        let before = layout.clone();
        let result = change(&mut layout);
        for event in layout.events_since(Some(&before)) {
            self.log.push(event);
        }
        let result = result?;
        // Nothing may follow the calls that restore an attached node.
        if self.stop.is_cancelled() {
            return Err(LabError::Stopping);
        }
        let _hold = match self.finder().map(Finder::hold).transpose() {
            Err(LabError::Lent) => return Ok(result),
            hold => hold?,
        };
        if self.finder().is_some_and(Finder::has_lent) {
            self.forget_controls();
        }
        let hash_rate = self.hash_rate.get().copied().unwrap_or(0.0);
        let errors = links::follow(&layout, &self.sessions(), hash_rate, self.plan.seed);
        // A node that has gone gets its controls when it returns.
        errors
            .into_iter()
            .map(|error| self.notice_exit(error))
            .find(|error| !matches!(error, LabError::NodeDown(_) | LabError::NodeUnresponsive(_)))
            .map_or(Ok(result), Err)
    }

    /// Replaces the RPC error of a node that is stopping, has exited or is frozen by one that says
    /// so.
    fn notice_exit(&self, error: LabError) -> LabError {
        let LabError::Rpc { node, .. } = error else {
            return error;
        };
        let member = self.member(&node.into()).ok();
        let gone = member.filter(|member| !member.is_running());
        gone.and_then(|member| member.session().err())
            .unwrap_or(error)
    }

    /// Sends the running nodes the controls that they lack.
    pub(super) fn send_controls(&self) -> Result<(), LabError> {
        self.change(|_| Ok(()))
    }

    /// Makes the next change send every control again.
    fn forget_controls(&self) {
        for session in self.sessions() {
            lock(&session.applied).clear();
        }
    }

    /// Adds the next node, which the caller starts or attaches.
    fn add_member(&self, name: &str) -> Arc<Member> {
        let address = lock(&self.traffic).add_wallet();
        let mut members = lock(&self.members);
        let number = members.len() + 1;
        self.observer.add_address(address.to_string(), number, true);
        let member = Arc::new(Member::new(number, name.to_owned(), self.log.clone()));
        members.push(Arc::clone(&member));
        member
    }

    fn start_member(&self, member: &Arc<Member>) -> Result<(), LabError> {
        // `shutdown` takes this lock too, so it either sees the process or prevents it.
        let _members = lock(&self.members);
        if self.stop.is_cancelled() {
            return Err(LabError::Stopping);
        }
        match &self.source {
            Source::Processes(launcher) => member.start(launcher, &self.observer),
            Source::Attached(_) => Err(LabError::Unavailable("start")),
        }
    }

    /// Applies an action, and returns once it has taken effect.
    pub(crate) fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        if let Some(verb) = action.process_verb().filter(|_| self.is_attached()) {
            return Err(LabError::Unavailable(verb));
        }
        if !matches!(action, Action::Down {} | Action::Restart {}) {
            if self.is_lent() {
                return Err(LabError::Lent);
            }
            if self.is_attached() && self.members().is_empty() {
                return Err(LabError::invalid("the lab is still waiting for its nodes"));
            }
            if !self.wait_until(START_TIMEOUT, |model| model.started)? {
                return Err(LabError::Timeout("the network to start".to_owned()));
            }
            // The action must not rely on a node that received `stop` just before it.
            links::for_each(&self.members(), Member::is_running);
        }
        self.perform(action)
            .map_err(|error| self.notice_exit(error))
    }

    fn perform(&self, action: &Action) -> Result<Outcome, LabError> {
        let wallets = Wallets::new(self);
        match action {
            Action::Cut { groups, fund } => self.cut(groups, *fund),
            Action::Heal {} => self.heal(),
            Action::Link(change) => self.link(change),
            Action::Shares { shares } => {
                self.require_miners()?;
                let fractions = self.change(|layout| {
                    layout.shares = plan::fractions(shares, layout.names.len())?;
                    Ok(layout.shares.clone())
                })?;
                let percent = |fraction: &f64| format!("{} %", (fraction * 1e4).round() / 100.0);
                let shares: Vec<_> = fractions.iter().map(percent).collect();
                Ok(Outcome::done(format!("hash shares: {}", shares.join(", "))))
            }
            Action::Mining { on } => {
                self.require_miners()?;
                self.change(|layout| {
                    layout.mining = *on;
                    Ok(Outcome::done(if *on {
                        "mining is on"
                    } else {
                        "mining is paused"
                    }))
                })
            }
            Action::Traffic { rate } => {
                self.set_traffic(rate.0)?;
                Ok(Outcome::done(format!(
                    "traffic: {} per second",
                    format::count(rate, "transaction")
                )))
            }
            Action::Mine { node, count } => {
                wallets.mine(&*self.member(node)?.session()?, count.get())
            }
            Action::Fund { node } => wallets.fund(&*self.member(node)?.session()?),
            Action::Pay(payment) => wallets.pay(payment),
            Action::Add {} => {
                let member = self.change(|layout| {
                    let number = layout.add_node(None)?;
                    let member = self.add_member(&layout.names[number - 1]);
                    self.start_member(&member).map(|()| member)
                })?;
                if let Source::Processes(launcher) = &self.source
                    && !self.has_scenario()
                {
                    directory::mark_added(&launcher.network_dir(member.number))?;
                }
                self.join(&member, "added")
            }
            Action::Start { node } => {
                let member = self.member(node)?;
                self.start_member(&member)?;
                self.join(&member, "started")
            }
            Action::Stop { node } => self.end(node, false),
            Action::Kill { node } => self.end(node, true),
            Action::Next {} => self.next(),
            Action::Restart {} => self.restart(),
            Action::Down {} => {
                self.is_restarting.store(false, Ordering::SeqCst);
                self.stop.cancel();
                Ok(Outcome::done(if self.is_attached() {
                    "the lab has stopped; the nodes keep running"
                } else {
                    "the network has stopped"
                }))
            }
        }
    }

    /// Returns true if attached nodes are up, and none has a miner that the lab paces.
    pub(super) fn lacks_miners(&self) -> bool {
        let sessions = self.sessions();
        self.is_attached()
            && !sessions.is_empty()
            && sessions.iter().all(|node| node.payout.is_none())
    }

    fn require_miners(&self) -> Result<(), LabError> {
        if self.lacks_miners() && self.plan.interval().is_some() {
            return Err(LabError::invalid(
                "no node has a miner; start the nodes with --hash-rate instead of --no-mine",
            ));
        }
        self.plan.interval().map(drop).ok_or_else(|| {
            LabError::invalid("these nodes mine only on request; start the network with --block-time to give them miners")
        })
    }

    fn cut(&self, groups: &[Vec<NodeRef>], fund: Option<bool>) -> Result<Outcome, LabError> {
        let running: Vec<_> = self
            .sessions()
            .iter()
            .map(|session| session.number)
            .collect();
        let partition = |layout: &mut Layout| {
            if !groups.is_empty() {
                layout.cut(groups)?;
            } else if running.len() > 1 {
                let half = running[..running.len().div_ceil(2)].iter();
                layout.cut(&[half.map(|node| NodeRef::from(*node)).collect()])?;
            } else {
                let stopped =
                    Vec::from_iter((1..=layout.names.len()).filter(|node| !running.contains(node)));
                let detail = match &stopped[..] {
                    [] => String::new(),
                    [other] => format!(": node {other} is stopped"),
                    _ => format!(": nodes {} are stopped", format_groups(&[stopped])),
                };
                let count = if running.is_empty() { "no" } else { "only one" };
                return Err(LabError::invalid(format!(
                    "cannot partition a network with {count} running node{detail}"
                )));
            }
            Ok(layout.groups.clone())
        };
        // A partition that is impossible must not mine anything.
        let mut trial = lock(&self.layout).clone();
        partition(&mut trial)?;
        let funded = if fund.unwrap_or(trial.mining && !self.has_scenario()) {
            Wallets::new(self).fund_before_split()?
        } else {
            Vec::new()
        };
        let mut groups = self.change(partition)?;
        self.wait_for_links(SETTLE_TIMEOUT)?;
        for group in groups
            .iter_mut()
            .filter(|group| group.iter().any(|node| running.contains(node)))
        {
            group.retain(|node| running.contains(node));
        }
        if !funded.is_empty() {
            let nodes = format_groups(&[funded]);
            let text = format!(
                "before the split, each node without coins mined a block, so that every side knows its reward: {nodes}"
            );
            self.log.note(Level::Info, text);
        }
        Ok(Outcome::done(format!(
            "cut: nodes {}",
            format_groups(&groups)
        )))
    }

    /// Waits until the nodes converge, so that the user's next command sees the reorg.
    fn heal(&self) -> Result<Outcome, LabError> {
        // Send every control again, which also undoes what the user has changed over RPC.
        self.forget_controls();
        let outcome = if self.change(|layout| Ok(layout.heal()))? {
            "healed"
        } else {
            "not cut"
        };
        let convergence = self.wait_for_convergence(SETTLE_TIMEOUT)?;
        let state = match (convergence, &self.log.model(Model::components)[..]) {
            (_, []) => "no node is running".to_owned(),
            (Convergence::Pending, _) => "the nodes are still connecting or syncing".to_owned(),
            (_, parts @ [_, _, ..]) => format!("no running node or link joins nodes {}", format_groups(parts)),
            (Convergence::Tie, _) => "all nodes are connected, and their branches have equal work: the next block decides".to_owned(),
            (Convergence::CaughtUp, _) => "all nodes are connected and have caught up".to_owned(),
            (Convergence::Agreed, _) => "all nodes are connected and have the same tip".to_owned(),
        };
        Ok(Outcome::done(format!("{outcome}: {state}")))
    }

    fn link(&self, change: &LinkChange) -> Result<Outcome, LabError> {
        let ((a, b), link) = self.change(|layout| layout.change_link(change))?;
        self.wait_for_links(SETTLE_TIMEOUT)?;
        Ok(Outcome::done(format!(
            "link {a}-{b}: {}, latency {}, jitter {}, bandwidth {}",
            if link.up { "up" } else { "down" },
            Delay(link.shape.latency),
            Delay(link.shape.jitter),
            Bandwidth(link.shape.bandwidth)
        )))
    }

    /// Links a node that is starting, and waits until it has synced.
    fn join(&self, member: &Member, verb: &str) -> Result<Outcome, LabError> {
        self.wait_until_up(member)?;
        self.send_controls()?;
        self.wait_for_convergence(SETTLE_TIMEOUT)?;
        let done = format!("{verb} node {} ({})", member.number, member.name);
        Ok(Outcome {
            node: Some(member.number),
            ..Outcome::done(done)
        })
    }

    fn end(&self, node: &NodeRef, kill: bool) -> Result<Outcome, LabError> {
        let member = self.member(node)?;
        let is_killed = member.dismiss(kill)?;
        let is_down = |model: &Model| {
            model
                .node(member.number)
                .is_some_and(|node| node.state.is_down())
        };
        if !self.wait_until(STOP_TIMEOUT, is_down)? {
            return Err(LabError::Timeout(format!("node {} to exit", member.number)));
        }
        let verb = if is_killed { "killed" } else { "stopped" };
        Ok(Outcome::done(format!(
            "{verb} node {} ({})",
            member.number, member.name
        )))
    }

    fn set_traffic(&self, rate: f64) -> Result<(), LabError> {
        if rate > 0.0 {
            let sessions = self.sessions();
            let funder = sessions.first().ok_or(LabError::NodeDown(1))?;
            lock(&self.traffic).fund(funder)?;
            self.wait_for_convergence(SETTLE_TIMEOUT)?;
        }
        self.log.push(Event::Traffic { rate });
        Ok(())
    }
}
