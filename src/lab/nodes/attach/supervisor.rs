//! Manages the nodes of an attached lab, which connects to running nodes instead of starting its
//! own. Adds the nodes that appear, and restores their original settings at the end.
//!
//! A *target* is a host name or address at which the lab looks for nodes. *Controls* are the RPC
//! calls that set a node's peers, link shapes and hash rate.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Instant;

use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::desired::DesiredState;
use quarry_sim::model::event::{Level, NodeState};
use quarry_sim::model::topology::Topology;

use super::attachment::Attachment;
use super::discovery::{Discovery, SEARCH_INTERVAL, missing_before};
use super::follower::Follower;
use super::running_node::RunningNode;
use crate::nodes::cluster::{Cluster, START_TIMEOUT};
use crate::nodes::parallel::for_each;
use crate::nodes::reconciler::{POLL_INTERVAL, Reconciler, SETTLE_TIMEOUT};

/// A position in the lab's initial list of nodes.
struct Slot<'a> {
    name: Option<String>,
    /// `None` for a node that has not appeared yet.
    running: Option<&'a Arc<RunningNode>>,
}

/// Finds the running nodes, and keeps one `Follower` for each node of the lab.
pub(crate) struct AttachSupervisor {
    discovery: Discovery,
    /// The followers, in the order of the node numbers. The lock is held while a follower starts,
    /// so that a shutdown either sees its connection or prevents it.
    followers: Mutex<Vec<Arc<Follower>>>,
    /// The nodes for which a scenario has no role. Their miners are paused.
    spares: Mutex<Vec<Arc<RunningNode>>>,
    /// Whether the last search has found a node at every address of the targets.
    has_all_targets: AtomicBool,
}

impl AttachSupervisor {
    pub(crate) fn new(attachment: Attachment) -> Self {
        Self {
            discovery: Discovery::new(attachment),
            followers: Mutex::default(),
            spares: Mutex::default(),
            has_all_targets: AtomicBool::new(false),
        }
    }

    /// Returns true if the last search found a running node at every address of the targets. A node
    /// that is down is then no longer among the targets: it was removed, and has not just failed.
    pub(crate) fn has_all_targets(&self) -> bool {
        self.has_all_targets.load(Ordering::Relaxed)
    }

    pub(crate) const fn attachment(&self) -> &Attachment {
        &self.discovery.attachment
    }

    /// Waits for the first nodes, and replaces the desired state by one for them.
    pub(crate) fn attach_first_nodes(&self, reconciler: &Reconciler) -> Result<(), LabError> {
        let cluster = &reconciler.cluster;
        let config = &cluster.config;
        let attachment = self.attachment();
        let mut nodes = self.discovery.wait_for_nodes(cluster)?;
        if attachment.is_scenario {
            for spare in nodes.split_off(config.nodes.len()) {
                self.pause_spare(cluster, spare);
            }
        }

        let slots = self.assign_slots(&nodes);
        let mut names: Vec<_> = slots.iter().map(|slot| slot.name.as_deref()).collect();
        let desired = if attachment.is_scenario {
            DesiredState::initial(config)?
        } else if attachment.has_default_topology {
            DesiredState::for_found_nodes(config, &names, Topology::default_for(names.len()))?
        } else {
            DesiredState::for_found_nodes(config, &names, config.topology.clone())?
        };
        for (name, slot) in desired.names.iter().zip(&slots) {
            self.follow_new(cluster, name, slot.running)?;
        }

        // A scenario can keep a node without links, such as a miner that withholds blocks. That
        // node could never sync, so first link all nodes in a star until they have the same chain.
        if config.allow_disconnected {
            names.fill(None);
            *reconciler.desired() = DesiredState::for_found_nodes(config, &names, Topology::Star)?;
            cluster.wait_until_all_up()?;
            reconciler.send_controls()?;
            reconciler.wait_for_convergence(START_TIMEOUT)?;
        }
        *reconciler.desired() = desired;
        Ok(())
    }

    /// Lists `nodes` in order, with an empty slot for each gap in the numbers of their names.
    fn assign_slots<'a>(&self, nodes: &'a [Arc<RunningNode>]) -> Vec<Slot<'a>> {
        let mut slots = Vec::new();
        for running in nodes {
            // A scenario gives its roles to the nodes that are there.
            if !self.attachment().is_scenario {
                for name in missing_before(running.name.as_deref(), slots.len()) {
                    slots.push(Slot { name: Some(name), running: None });
                }
            }
            slots.push(Slot { name: running.name.clone(), running: Some(running) });
        }
        slots
    }

    /// Adds a node to the cluster, and starts to follow it. A node that is not `running` counts as
    /// stopped until one with its name appears.
    fn follow_new(
        &self,
        cluster: &Cluster,
        name: &str,
        running: Option<&Arc<RunningNode>>,
    ) -> Result<Arc<Follower>, LabError> {
        let mut followers = lock(&self.followers);
        let follower = Arc::new(Follower::new(cluster.add_attached_node(name)));
        followers.push(Arc::clone(&follower));
        cluster.check_running()?;
        match running {
            Some(running) => follower.start(Arc::clone(running), &cluster.observer)?,
            None => follower.node.report(NodeState::Stopped),
        }
        Ok(follower)
    }

    /// Pauses a node that has no role, so that its blocks cannot replace the scenario's.
    fn pause_spare(&self, cluster: &Cluster, spare: Arc<RunningNode>) {
        let mut spares = lock(&self.spares);
        // `shutdown` takes this lock too, so it either sees the node or prevents the pause.
        if !cluster.stop.is_cancelled() {
            if let Err(error) = spare.pause() {
                log::warn!(%error, "cannot pause a node that has no role in the scenario");
            }
            spares.push(spare);
        }
    }

    fn followers(&self) -> Vec<Arc<Follower>> {
        lock(&self.followers).clone()
    }

    /// Returns the nodes that the lab follows or has paused.
    fn in_use(&self) -> Vec<Arc<RunningNode>> {
        let followers = self.followers();
        let mut in_use: Vec<_> =
            followers.iter().filter_map(|follower| follower.running()).collect();
        in_use.extend(lock(&self.spares).iter().cloned());
        in_use
    }

    /// Returns the RPC addresses of nodes that count as down, but are peers of other nodes. Their
    /// name may no longer lead to them, as after `docker network connect`.
    fn locate_lost(&self, in_use: &[Arc<RunningNode>]) -> Vec<SocketAddr> {
        let mut lost = self.followers();
        lost.retain(|follower| follower.running().is_none());
        if lost.is_empty() {
            return Vec::new();
        }
        let peers: Vec<_> = for_each(in_use, RunningNode::peers).into_iter().flatten().collect();
        let locate = |follower: &Arc<Follower>| {
            let peer = peers.iter().find(|peer| follower.has_peer_id(&peer.peerid))?;
            let ip = peer.addr.parse::<SocketAddr>().ok()?.ip();
            // A peer's loopback interface need not be the lab's.
            (!ip.is_loopback()).then(|| SocketAddr::new(ip, follower.rpc_port()))
        };
        lost.iter().filter_map(locate).collect()
    }

    /// Adds the nodes that appear or return, until the lab stops.
    pub(crate) fn watch(&self, reconciler: &Reconciler) {
        let cluster = &reconciler.cluster;
        while cluster.sleep(SEARCH_INTERVAL).is_ok() {
            let in_use = self.in_use();
            let known_addresses = in_use.iter().map(|node| node.rpc_address()).collect();
            let lost_addresses = self.locate_lost(&in_use);
            let mut result = self.discovery.search(cluster, &lost_addresses, &known_addresses);
            self.has_all_targets.store(result.is_complete(), Ordering::Relaxed);

            for running in result.nodes {
                if in_use.iter().any(|node| node.peer_id == running.peer_id) {
                    continue;
                }
                if let Err(error) = self.attach(reconciler, &running) {
                    let address = running.rpc_address();
                    let text = format!("cannot attach the node at {address}: {error}");
                    result.unusable.push(text);
                }
            }
            if cluster.stop.is_cancelled() {
                return;
            }
            self.discovery.report(cluster, Level::Warning, result.unusable);
            cluster.observer.connections.log_guests();
        }
    }

    /// Attaches a node that a search has found: as a node that returns, as a spare without a role
    /// in the scenario, or as a new node.
    fn attach(&self, reconciler: &Reconciler, running: &Arc<RunningNode>) -> Result<(), LabError> {
        let followers = self.followers();
        let by_id = followers.iter().find(|follower| follower.has_peer_id(&running.peer_id));
        // A pod without a persistent volume returns with its name and a new peer ID.
        let by_name = || {
            followers.iter().find(|follower| {
                follower.running().is_none() && running.name == Some(follower.node.name())
            })
        };
        match by_id.or_else(by_name) {
            Some(follower) => self.attach_again(reconciler, follower, running),
            None if self.attachment().is_scenario => {
                self.pause_spare(&reconciler.cluster, Arc::clone(running));
                Ok(())
            }
            None => self.attach_new(reconciler, running),
        }
    }

    /// Adds a node that has appeared, and links it.
    fn attach_new(
        &self,
        reconciler: &Reconciler,
        running: &Arc<RunningNode>,
    ) -> Result<(), LabError> {
        let cluster = &reconciler.cluster;
        let add = |desired: &mut DesiredState, name: Option<&str>, running| {
            if self.attachment().has_default_topology {
                desired.topology = Topology::default_for(desired.names.len() + 1);
            }
            let number = desired.add_node(name)?;
            self.follow_new(cluster, &desired.names[number - 1], running)
        };
        let follower = reconciler.change(|desired| {
            let name = running.name.as_deref();
            for missing in missing_before(name, desired.names.len()) {
                add(desired, Some(&missing), None)?;
            }
            add(desired, name, Some(running))
        })?;
        cluster.wait_until_up(&follower.node)?;
        reconciler.send_controls()
    }

    /// Gives a node that has returned its links, its side of a partition and its share.
    fn attach_again(
        &self,
        reconciler: &Reconciler,
        follower: &Arc<Follower>,
        running: &Arc<RunningNode>,
    ) -> Result<(), LabError> {
        let cluster = &reconciler.cluster;
        let followers = lock(&self.followers);
        cluster.check_running()?;
        follower.start(Arc::clone(running), &cluster.observer)?;
        drop(followers);

        // A stream that fails again logs no event, so there is no record to wait for.
        let begin = Instant::now();
        while follower.node.client().is_err()
            && follower.running().is_some()
            && begin.elapsed() < SETTLE_TIMEOUT
        {
            sleep(POLL_INTERVAL);
        }
        reconciler.send_controls()
    }

    /// Detaches a lab that is stopping. The nodes get their own settings back, and keep running.
    pub(crate) fn shutdown(&self, reconciler: &Reconciler) {
        // Under this lock no controls are being sent.
        let _desired = reconciler.desired();
        // Without a recorded list of allowed peers, the heartbeats stop renewing its lease.
        reconciler.forget_controls();
        // A scenario that controls the nodes restores them when it ends.
        if !reconciler.is_scenario_running() {
            let results = for_each(&self.in_use(), RunningNode::restore_settings);
            for error in results.into_iter().filter_map(Result::err) {
                log::warn!(%error, "cannot restore a node's settings; a restart of the node does");
            }
        }
        for follower in self.followers() {
            follower.stop();
        }
    }
}
