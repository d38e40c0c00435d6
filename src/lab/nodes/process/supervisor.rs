//! Starts, watches and stops the node processes of a lab.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::action::Outcome;
use quarry_sim::model::config::NODES;
use quarry_sim::model::desired::DesiredState;
use quarry_sim::model::event::{Level, NodeState};
use quarry_sim::model::names::format_groups;
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::values::NodeRef;

use super::child::{NodeProcess, Termination};
use super::datadirs;
use super::launcher::{Launcher, Owner};
use crate::nodes::cluster::Cluster;
use crate::nodes::fd_limit;
use crate::nodes::node::Node;
use crate::nodes::parallel::for_each;
use crate::nodes::reconciler::{Reconciler, SETTLE_TIMEOUT};

/// How long the nodes may take to stop before they are killed. Each node enforces its own, shorter
/// shutdown timeout.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between two checks of whether the nodes respond.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// In a large lab, the interval is this long per node.
const PROBE_INTERVAL_PER_NODE: Duration = Duration::from_millis(30);

/// Owns the node processes of one lab.
pub(crate) struct ProcessSupervisor {
    pub(crate) launcher: Launcher,
    /// The processes, in the order of the node numbers. The lock is held while a process starts, so
    /// that a shutdown either sees that process or prevents it.
    processes: Mutex<Vec<Arc<NodeProcess>>>,
}

impl ProcessSupervisor {
    pub(crate) fn new(launcher: Launcher) -> Self {
        Self { launcher, processes: Mutex::default() }
    }

    /// Returns true if an earlier lab created this node with the action `add`.
    fn is_added(&self, number: usize) -> bool {
        datadirs::is_added(&self.launcher.network_dir(Owner::Lab(number)))
    }

    /// Extends `desired` by the nodes that `add` created in an earlier lab.
    pub(crate) fn include_added_nodes(&self, desired: &mut DesiredState) {
        while self.is_added(desired.names.len() + 1) {
            if desired.add_node(None).is_err() {
                break;
            }
        }
    }

    /// Starts the first nodes, without waiting until they are up.
    pub(crate) fn start_all(&self, reconciler: &Reconciler) -> Result<(), LabError> {
        let cluster = &reconciler.cluster;
        let names = reconciler.desired().names.clone();
        fd_limit::require(names.len())?;
        self.report_added_nodes(cluster, names.len());
        for name in names.iter() {
            self.start_lab_node(cluster, name)?;
        }
        Ok(())
    }

    /// Logs which of the nodes that an earlier lab added start again, and which do not. `count` is the
    /// number of nodes that start.
    fn report_added_nodes(&self, cluster: &Cluster, count: usize) {
        let beyond_config = cluster.config.nodes.len() + 1..=*NODES.end() as usize;
        let (returned, absent): (Vec<_>, Vec<_>) = beyond_config
            .filter(|number| self.is_added(*number))
            .partition(|number| *number <= count);
        if !returned.is_empty() {
            let nodes = format_groups(&[returned]);
            let text = format!("nodes that were added earlier start too: {nodes}");
            cluster.log.note(Level::Info, text);
        }
        if let Some(&last) = absent.last() {
            let nodes = format_groups(&[absent]);
            let text =
                format!("nodes that were added earlier start only with --nodes {last}: {nodes}");
            cluster.log.note(Level::Info, text);
        }
    }

    /// Starts a new node that belongs to no student.
    fn start_lab_node(&self, cluster: &Cluster, name: &str) -> Result<Arc<NodeProcess>, LabError> {
        self.start_new(cluster, name, None)
    }

    /// Adds a node to the cluster, and starts its process. `student` is the ID of the node's student.
    fn start_new(
        &self,
        cluster: &Cluster,
        name: &str,
        student: Option<usize>,
    ) -> Result<Arc<NodeProcess>, LabError> {
        let mut processes = lock(&self.processes);
        let lab_nodes = processes.iter().filter(|process| matches!(process.owner, Owner::Lab(_)));
        let owner = match student {
            Some(id) => Owner::Student(id),
            None => Owner::Lab(lab_nodes.count() + 1),
        };
        let node = cluster.add_process_node(name, self.launcher.datadir(owner));
        let process = processes.push_mut(Arc::new(NodeProcess::new(node, owner)));
        cluster.check_running()?;
        process.start(&self.launcher, &cluster.observer)?;
        Ok(Arc::clone(process))
    }

    /// Starts the node of the student with this ID, and returns its number. The log shows whether it
    /// comes up.
    pub(crate) fn add_student(
        &self,
        reconciler: &Reconciler,
        id: usize,
        name: &str,
    ) -> Result<usize, LabError> {
        // The other nodes get their controls once this one is up.
        reconciler.change_later(|desired| {
            fd_limit::require(desired.names.len() + 1)?;
            let number = desired.add_student(name)?;
            let name = &desired.names[number - 1];
            if let Err(error) = self.start_new(&reconciler.cluster, name, Some(id)) {
                log::debug!(%error, node = number, "cannot start a student's node");
            }
            Ok(number)
        })
    }

    fn process(&self, cluster: &Cluster, node: &NodeRef) -> Result<Arc<NodeProcess>, LabError> {
        let number = cluster.node(node)?.number;
        Ok(Arc::clone(&lock(&self.processes)[number - 1]))
    }

    /// Returns the ID of a node's process, if it has one.
    pub(crate) fn pid(&self, number: usize) -> Option<u32> {
        lock(&self.processes).get(number - 1)?.pid()
    }

    /// Adds a node to the running lab.
    pub(crate) fn add(&self, reconciler: &Reconciler) -> Result<Outcome, LabError> {
        let cluster = &reconciler.cluster;
        let process = reconciler.change(|desired| {
            fd_limit::require(desired.names.len() + 1)?;
            let number = desired.add_node(None)?;
            self.start_lab_node(cluster, &desired.names[number - 1])
        })?;
        if !cluster.has_scenario {
            datadirs::mark_added(&self.launcher.network_dir(process.owner))?;
        }
        link_and_sync(reconciler, &process.node, "added")
    }

    /// Restarts a node that is down.
    pub(crate) fn start(
        &self,
        reconciler: &Reconciler,
        node: &NodeRef,
    ) -> Result<Outcome, LabError> {
        let cluster = &reconciler.cluster;
        let process = self.process(cluster, node)?;
        let processes = lock(&self.processes);
        cluster.check_running()?;
        process.start(&self.launcher, &cluster.observer)?;
        drop(processes);
        link_and_sync(reconciler, &process.node, "started")
    }

    /// Shuts a node down or kills it, and waits until it has exited.
    pub(crate) fn stop(
        &self,
        cluster: &Cluster,
        node: &NodeRef,
        termination: Termination,
    ) -> Result<Outcome, LabError> {
        let process = self.process(cluster, node)?;
        let number = process.node.number;
        let name = process.node.name();
        let verb = match process.terminate(termination)? {
            Termination::Graceful => "stopped",
            Termination::Kill => "killed",
        };
        let is_down = |observed: &ObservedState| {
            observed.node(number).is_some_and(|node| node.state.is_down())
        };
        if !cluster.wait_until(STOP_TIMEOUT, is_down)? {
            return Err(LabError::Timeout(format!("node {number} to exit")));
        }
        Ok(Outcome::done(format!("{verb} node {number} ({name})")))
    }

    /// Reports nodes that freeze or respond again, until the lab stops.
    pub(crate) fn watch(cluster: &Cluster) {
        let interval =
            || PROBE_INTERVAL.max(PROBE_INTERVAL_PER_NODE.mul_f64(cluster.count() as f64));
        while cluster.sleep(interval()).is_ok() {
            for_each(&cluster.nodes(), Node::check_responsiveness);
        }
    }

    /// If every node has exited without an action of the lab, returns the first node's failure, or
    /// `Ok` if all were shut down.
    pub(crate) fn has_ended(&self, cluster: &Cluster) -> Option<Result<(), LabError>> {
        let states = cluster.node_states();
        let processes = lock(&self.processes).clone();
        if !states.iter().all(|state| state.is_down())
            || processes.iter().any(|process| process.is_terminated())
        {
            return None;
        }
        match processes.iter().zip(states).find(|(_, state)| *state == NodeState::Failed) {
            Some((process, _)) => Some(Err(process.node.exit_error())),
            None => Some(Ok(())),
        }
    }

    /// Shuts down all nodes of a lab that is stopping, or kills them. Nodes that miss the timeout
    /// are killed in any case.
    pub(crate) fn shutdown(
        &self,
        cluster: &Cluster,
        termination: Termination,
    ) -> Result<(), LabError> {
        if self.terminate_all(cluster, termination) {
            return Ok(());
        }
        self.terminate_all(cluster, Termination::Kill);
        Err(LabError::Killed { seconds: STOP_TIMEOUT.as_secs() })
    }

    /// Stops or kills every process. Returns true if all nodes have exited within the timeout.
    fn terminate_all(&self, cluster: &Cluster, termination: Termination) -> bool {
        for process in lock(&self.processes).iter() {
            // An error means that the node has exited already.
            let _ = process.terminate(termination);
        }
        cluster.log.wait_until(STOP_TIMEOUT, |observed| {
            observed.nodes.iter().all(|node| node.state.is_down())
        })
    }
}

/// Links a node that is starting, and waits until it has synced.
fn link_and_sync(reconciler: &Reconciler, node: &Node, verb: &str) -> Result<Outcome, LabError> {
    reconciler.cluster.wait_until_up(node)?;
    reconciler.send_controls()?;
    reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
    let done = format!("{verb} node {} ({})", node.number, node.name());
    Ok(Outcome { node: Some(node.number), ..Outcome::done(done) })
}
