//! Composes the parts of the back end, brings them up, and passes each action to the part that
//! applies it.
//!
//! Every method blocks, and any thread may call it.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use quarry_core::primitives::Amount;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::chain::Retargeting;
use quarry_sim::model::config::LabConfig;
use quarry_sim::model::desired::DesiredState;
use quarry_sim::model::details::{Details, Query};
use quarry_sim::model::event::Level;
use quarry_sim::model::limits::check_action;
use quarry_sim::model::log::Log;
use quarry_sim::model::payments::History;
use quarry_sim::model::status::Status;
use quarry_sim::model::topology::Topology;
use tokio_util::sync::CancellationToken;

use super::attach::attachment::Attachment;
use super::attach::scenario_lock::AttachedLabLocks;
use super::attach::supervisor::AttachSupervisor;
use super::cluster::{Cluster, START_TIMEOUT};
use super::convergence::Convergence;
use super::network_actions::Presence;
use super::node::Node;
use super::parallel::for_each;
use super::payments::inspection::{inspect, inspector, tamper};
use super::payments::mining::Mining;
use super::payments::paying::{Approval, Shortfall, pay};
use super::payments::reorg::reorg;
use super::process::child::Termination;
use super::process::launcher::{Launcher, ProcessOptions};
use super::process::supervisor::ProcessSupervisor;
use super::reconciler::Reconciler;
use super::traffic::pacing::Traffic;
use super::{
    agreement, details, diagnosis, fd_limit, healing, maintenance, network_actions, status,
};
use crate::directory::Lab;

/// How long the start waits for the stored chains of the nodes to converge.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Where a lab's nodes come from.
pub enum NodeSource {
    /// The lab starts them in its directory.
    Processes(ProcessOptions),
    /// They are running already.
    Attached(Attachment),
}

/// The part that provides the nodes: it either starts their processes, or finds running ones.
enum Supervisor {
    Processes(Box<ProcessSupervisor>),
    Attached(Box<AttachSupervisor>),
}

/// A lab of real nodes. Create it with `open` or `attach`, start it with `bring_up`, and end it
/// with `shutdown`.
pub(crate) struct Controller {
    pub(super) reconciler: Reconciler,
    supervisor: Supervisor,
    /// The random background payments.
    traffic: Traffic,
    /// The payments made on request, to which a double spend or an inspection can refer.
    pub(super) payments: Mutex<History>,
}

impl Controller {
    /// Validates the configuration and locks the lab. [`Self::bring_up`] starts the nodes. The
    /// caller must call [`Self::shutdown`], at the latest when `stop` is cancelled.
    pub(crate) fn open(
        lab: &Lab,
        config: LabConfig,
        source: NodeSource,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, LabError> {
        match source {
            NodeSource::Processes(options) => {
                let mut desired = DesiredState::initial(&config)?;
                // This comes first, because the launcher may delete the data of an earlier lab.
                fd_limit::require(desired.names.len())?;
                let supervisor = ProcessSupervisor::new(Launcher::new(lab, &config, &options)?);
                supervisor.include_added_nodes(&mut desired);
                let supervisor = Supervisor::Processes(Box::new(supervisor));
                // Only an attached lab shares its nodes with scenarios in other processes.
                let locks = None;
                Ok(Self::new(config, desired, supervisor, locks, stop))
            }
            NodeSource::Attached(attachment) => Self::attach(Some(lab), config, attachment, stop),
        }
    }

    /// Like [`Self::open`], for attached nodes. Without `lab`, nothing is locked, and the caller
    /// must hold a [`ScenarioLock`](super::ScenarioLock).
    pub(crate) fn attach(
        lab: Option<&Lab>,
        config: LabConfig,
        attachment: Attachment,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, LabError> {
        // The supervisor replaces this placeholder of one unnamed node once it has found the nodes.
        let desired = DesiredState::for_found_nodes(&config, &[None], Topology::Mesh)?;
        let locks = lab.map(AttachedLabLocks::new).transpose()?.map(Arc::new);
        let supervisor = Supervisor::Attached(Box::new(AttachSupervisor::new(attachment)));
        Ok(Self::new(config, desired, supervisor, locks, stop))
    }

    /// Returns the lab that follows this one, which has been shut down. The lab's directory stays
    /// locked in between.
    pub(crate) fn successor(
        &self,
        config: LabConfig,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, LabError> {
        let mut desired = DesiredState::initial(&config)?;
        let supervisor = match &self.supervisor {
            Supervisor::Processes(old) => {
                let supervisor = ProcessSupervisor::new(old.launcher.successor(&config)?);
                supervisor.include_added_nodes(&mut desired);
                Supervisor::Processes(Box::new(supervisor))
            }
            Supervisor::Attached(old) => {
                Supervisor::Attached(Box::new(AttachSupervisor::new(old.attachment().clone())))
            }
        };
        let locks = self.reconciler.locks.clone();
        Ok(Self::new(config, desired, supervisor, locks, stop))
    }

    fn new(
        config: LabConfig,
        desired: DesiredState,
        supervisor: Supervisor,
        locks: Option<Arc<AttachedLabLocks>>,
        stop: CancellationToken,
    ) -> Arc<Self> {
        fd_limit::raise();
        let attachment = match &supervisor {
            Supervisor::Processes(_) => None,
            Supervisor::Attached(attached) => Some(attached.attachment()),
        };
        let traffic = Traffic::new(&config);
        let cluster = Cluster::new(config, attachment, stop);
        Arc::new(Self {
            reconciler: Reconciler::new(cluster, desired, locks),
            supervisor,
            traffic,
            payments: Mutex::default(),
        })
    }

    pub(super) const fn cluster(&self) -> &Cluster {
        &self.reconciler.cluster
    }

    /// Returns the number of background payments that nodes have accepted.
    pub(crate) fn payments_sent(&self) -> u64 {
        self.traffic.sent()
    }

    /// Starts or finds the nodes, links them, funds the traffic and starts mining. Before that,
    /// node 1 mines until it has the coins in `reserve`.
    pub(crate) fn bring_up(self: &Arc<Self>, reserve: Option<Amount>) -> Result<(), LabError> {
        let reconciler = &self.reconciler;
        let cluster = self.cluster();
        match &self.supervisor {
            Supervisor::Processes(processes) => processes.start_all(reconciler)?,
            Supervisor::Attached(attached) => attached.attach_first_nodes(reconciler)?,
        }
        for event in reconciler.desired().events_since(None) {
            cluster.log.push(event);
        }
        cluster.wait_until_all_up()?;

        reconciler.send_controls()?;
        reconciler.wait_for_links(START_TIMEOUT)?;
        // A node may have a stored reason to stay behind, such as an invalidated block.
        if reconciler.wait_for_convergence(INITIAL_SYNC_TIMEOUT)? == Convergence::Pending {
            let text = "some nodes have less work than others: they are still syncing, \
                        or reject the best chain";
            cluster.log.note(Level::Warning, text);
        }

        if cluster.config.retargeting == Retargeting::Quarry {
            self.mine_first_block()?;
        }
        if let Some(amount) = reserve {
            let first_node = cluster.client(&1.into())?;
            Mining::new(reconciler).reserve(&first_node, amount)?;
            reconciler.wait_for_convergence(INITIAL_SYNC_TIMEOUT)?;
        }
        self.traffic.set_rate(reconciler, cluster.config.traffic)?;
        reconciler.start_mining()?;

        self.spawn("maintenance", |lab| maintenance::run(&lab.reconciler))?;
        self.spawn("diagnosis", |lab| diagnosis::run(&lab.reconciler))?;
        self.spawn("traffic", |lab| lab.traffic.run(&lab.reconciler))?;
        self.spawn("supervisor", |lab| match &lab.supervisor {
            Supervisor::Processes(_) => ProcessSupervisor::watch(lab.cluster()),
            Supervisor::Attached(attached) => attached.watch(&lab.reconciler),
        })
    }

    /// Mines one block with the current time, and submits it to every node, even one without links.
    /// Otherwise the miners would start on the genesis block, whose age triggers the emergency
    /// difficulty adjustment.
    fn mine_first_block(&self) -> Result<(), LabError> {
        let miner = self.cluster().client(&1.into())?;
        for block in Mining::new(&self.reconciler).mine(&miner, 1)?.blocks {
            let data = miner.raw_block(block)?;
            for client in self.cluster().clients() {
                client.submit_block(&data)?;
            }
        }
        Ok(())
    }

    /// Starts a thread that works until the lab stops.
    fn spawn(self: &Arc<Self>, name: &str, work: fn(&Self)) -> Result<(), LabError> {
        let controller = Arc::clone(self);
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || work(&controller))
            .map_err(LabError::io("start a thread"))?;
        Ok(())
    }

    /// Ends all node processes. Attached nodes get their own settings back instead, and keep running.
    pub(crate) fn shutdown(&self, termination: Termination) -> Result<(), LabError> {
        self.cluster().stop.cancel();
        match &self.supervisor {
            Supervisor::Processes(processes) => processes.shutdown(self.cluster(), termination),
            Supervisor::Attached(attached) => {
                attached.shutdown(&self.reconciler);
                Ok(())
            }
        }
    }

    /// If every node process has exited without an action of the lab, returns the first node's
    /// failure, or `Ok` if all were shut down.
    pub(crate) fn has_ended(&self) -> Option<Result<(), LabError>> {
        self.processes()?.has_ended(self.cluster())
    }

    pub(super) fn processes(&self) -> Option<&ProcessSupervisor> {
        match &self.supervisor {
            Supervisor::Processes(processes) => Some(processes),
            Supervisor::Attached(_) => None,
        }
    }

    /// Waits until the lab can take an action, or says why it cannot.
    pub(crate) fn wait_until_ready(&self) -> Result<(), LabError> {
        let cluster = self.cluster();
        if self.reconciler.is_scenario_running() {
            return Err(LabError::ScenarioRunning);
        }
        if cluster.is_attached && cluster.count() == 0 {
            return Err(LabError::invalid("the lab is still waiting for its nodes"));
        }
        cluster.wait_until_started()?;
        // `is_running` waits until the log shows a node that is exiting as down. The action then
        // does not rely on a node that received `stop` just before it.
        for_each(&cluster.nodes(), Node::is_running);
        Ok(())
    }

    /// Checks an action against the lab's limits, and passes it to the part that applies it.
    fn dispatch(&self, action: &Action) -> Result<Outcome, LabError> {
        let reconciler = &self.reconciler;
        let cluster = self.cluster();
        check_action(action, cluster.config.backend)?;
        let mining = Mining::new(reconciler);
        let processes = |verb| self.processes().ok_or(LabError::Unavailable(verb));
        match action {
            Action::Cut { groups, fund } => network_actions::cut(reconciler, groups, *fund),
            Action::Heal { students } => {
                let with_students = students.unwrap_or(true);
                healing::heal(reconciler, with_students)
            }
            Action::Wait(wait) => agreement::wait(reconciler, *wait),
            Action::Link(change) => network_actions::link(reconciler, change),
            Action::Shares { shares } => network_actions::set_shares(reconciler, shares),
            Action::HashRate { factor, node } => {
                network_actions::scale_hash_rate(reconciler, factor.0, node.as_ref())
            }
            Action::Mining { on } => network_actions::set_mining(reconciler, *on),
            Action::Traffic { rate } => {
                self.traffic.set_rate(reconciler, rate.0)?;
                Ok(Outcome::traffic(*rate))
            }
            Action::Mine { node, count } => {
                mining.mine_and_report(&*cluster.client(node)?, count.get())
            }
            Action::Reorg(request) => reorg(reconciler, request, &self.payments),
            Action::Fund { node } => mining.fund(&*cluster.client(node)?),
            Action::Pay(payment) => {
                let always_approve: Approval<'_> = &|_| Ok(());
                pay(reconciler, payment, &self.payments, Shortfall::Mine, always_approve)
            }
            Action::Inspect { payment } => {
                inspect(cluster, &inspector(cluster, &self.payments, payment)?)
            }
            Action::Tamper { payment, what, amount, via } => {
                let inspector = inspector(cluster, &self.payments, payment)?;
                tamper(cluster, &inspector, *what, amount.0, via)
            }
            Action::Leave { node } => {
                network_actions::set_presence(reconciler, node, Presence::Away)
            }
            Action::Return { node } => {
                network_actions::set_presence(reconciler, node, Presence::Connected)
            }
            Action::Add {} => processes("add")?.add(reconciler),
            Action::Start { node } => processes("start")?.start(reconciler, node),
            Action::Stop { node } => processes("stop")?.stop(cluster, node, Termination::Graceful),
            Action::Kill { node } => processes("kill")?.stop(cluster, node, Termination::Kill),
            // A session handles these itself, if it has a scenario or a class.
            Action::Class(_) | Action::Student(_) => Err(LabError::no_class()),
            Action::Lesson { .. } => Err(LabError::Unavailable("lesson")),
            Action::Next {} => Err(LabError::no_lesson_waiting()),
            Action::Restart {} => Err(LabError::no_lesson_to_restart()),
            Action::Speed { .. } => Err(LabError::invalid(
                "real nodes run in real time; start the network with --simulate to pause its time \
                 or change its speed",
            )),
            Action::Down {} => {
                cluster.stop.cancel();
                Ok(Outcome::done(if cluster.is_attached {
                    "the lab has stopped; the nodes keep running"
                } else {
                    "the network has stopped"
                }))
            }
        }
    }
}

impl LiveNetwork for Controller {
    fn log(&self) -> &Log {
        &self.cluster().log
    }

    fn stop_token(&self) -> &CancellationToken {
        &self.cluster().stop
    }

    fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        let cluster = self.cluster();
        if cluster.is_attached
            && let Some(verb) = action.process_verb()
        {
            return Err(LabError::Unavailable(verb));
        }
        if !matches!(action, Action::Down {} | Action::Restart {} | Action::Wait(_)) {
            self.wait_until_ready()?;
        }
        self.dispatch(action).map_err(|error| cluster.explain_rpc_error(error))
    }

    fn status(&self, dashboard: &str) -> Status {
        let connect_url = match &self.supervisor {
            Supervisor::Processes(_) => None,
            Supervisor::Attached(attached) => attached.attachment().connect_url.clone(),
        };
        let pid = |number| self.processes()?.pid(number);
        status::snapshot(self.cluster(), dashboard, connect_url, pid)
    }

    fn has_removed_stopped_nodes(&self) -> bool {
        matches!(&self.supervisor, Supervisor::Attached(attached) if attached.has_all_targets())
    }

    fn details(&self, query: &Query) -> Result<Details, LabError> {
        match query {
            Query::Node(node) => details::node(self.cluster(), node),
            Query::Block(hash) => details::block(self.cluster(), *hash),
            Query::Transaction(txid) => Ok(details::transaction(self.cluster(), *txid)),
        }
    }

    fn explorer(&self, node: usize) -> Result<SocketAddr, LabError> {
        Ok(self.cluster().client(&node.into())?.explorer)
    }
}
