//! The actions that change the desired state: partitions, links, hash shares and mining.

use quarry_sim::error::LabError;
use quarry_sim::model::action::{LinkChange, Outcome};
use quarry_sim::model::desired::DesiredState;
use quarry_sim::model::event::Level;
use quarry_sim::model::names::format_groups;
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::values::{NodeRef, Percent};

use super::cluster::Cluster;
use super::payments::mining::Mining;
use super::reconciler::{Reconciler, SETTLE_TIMEOUT};

/// Whether a student's node takes part in the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Connected,
    Away,
}

/// Partitions the network into `groups`, or into halves if there are none. `fund` overrides whether
/// the nodes first mine coins that every side knows.
pub(super) fn cut(
    reconciler: &Reconciler,
    groups: &[Vec<NodeRef>],
    fund: Option<bool>,
) -> Result<Outcome, LabError> {
    let cluster = &reconciler.cluster;
    let running: Vec<_> = cluster.clients().iter().map(|client| client.number).collect();
    let partition = |desired: &mut DesiredState| {
        if groups.is_empty() {
            desired.cut_in_halves(&running)?;
        } else {
            desired.cut(groups)?;
        }
        Ok(desired.groups.clone())
    };

    // Try the partition on a copy first, so that an invalid one fails before any block is mined.
    let mut trial = reconciler.desired().clone();
    partition(&mut trial)?;
    // Students have their first coins already.
    let needs_coins = trial.mining
        && !cluster.lacks_miners()
        && !cluster.has_scenario
        && trial.students.nodes.is_empty();
    let funded = if fund.unwrap_or(needs_coins) {
        Mining::new(reconciler).fund_before_split()?
    } else {
        Vec::new()
    };

    let mut groups = reconciler.change(partition)?;
    reconciler.wait_for_links(SETTLE_TIMEOUT)?;

    // The outcome names nodes that are down only if their whole side is down.
    for group in &mut groups {
        if group.iter().any(|node| running.contains(node)) {
            group.retain(|node| running.contains(node));
        }
    }
    if !funded.is_empty() {
        let nodes = format_groups(&[funded]);
        let text = format!(
            "before the split, these nodes mined a block, so that they have a coin that every side \
             knows: {nodes}"
        );
        cluster.log.note(Level::Info, text);
    }
    Ok(reconciler.desired().cut_outcome(&groups, &running))
}

/// The action `link`: changes one link, and waits until the nodes' connections match.
pub(super) fn link(reconciler: &Reconciler, change: &LinkChange) -> Result<Outcome, LabError> {
    let (edge, link) = reconciler.change(|desired| desired.change_link(change))?;
    reconciler.wait_for_links(SETTLE_TIMEOUT)?;
    Ok(Outcome::link(edge, link.up, link.shape))
}

/// Disconnects a student's node, or connects it again.
pub(super) fn set_presence(
    reconciler: &Reconciler,
    node: &NodeRef,
    presence: Presence,
) -> Result<Outcome, LabError> {
    let number = reconciler.cluster.node(node)?.number;
    let is_away = presence == Presence::Away;
    reconciler
        .change(|desired| desired.change_student(number, |student| student.is_away = is_away))?;

    // Other students come and go meanwhile, so only this node's connections are awaited.
    let is_alone = reconciler.sides().contains(&vec![number]);
    let has_followed = |observed: &ObservedState| {
        observed.node(number).is_some_and(|node| node.peers.is_empty() == is_alone)
    };
    reconciler.cluster.wait_until(SETTLE_TIMEOUT, has_followed)?;
    let verb = if is_away { "left" } else { "returned to" };
    Ok(Outcome::done(format!("node {number} has {verb} the network")))
}

/// The action `shares`: divides the total hash rate among the nodes.
pub(super) fn set_shares(reconciler: &Reconciler, shares: &[Percent]) -> Result<Outcome, LabError> {
    require_miners(&reconciler.cluster)?;
    reconciler.change(|desired| {
        desired.set_shares(shares)?;
        Ok(Outcome::shares(&desired.shares))
    })
}

/// Changes the hash rate of one node or, without `node`, of the whole network by `factor`.
pub(super) fn scale_hash_rate(
    reconciler: &Reconciler,
    factor: f64,
    node: Option<&NodeRef>,
) -> Result<Outcome, LabError> {
    require_miners(&reconciler.cluster)?;
    let total = reconciler.change(|desired| desired.scale_hash_rate(factor, node))?;
    Ok(Outcome::hash_rate(total))
}

/// The action `mining`: pauses or resumes all miners.
pub(super) fn set_mining(reconciler: &Reconciler, on: bool) -> Result<Outcome, LabError> {
    require_miners(&reconciler.cluster)?;
    reconciler.change(|desired| {
        desired.mining = on;
        Ok(Outcome::mining(on))
    })
}

/// Fails unless the lab has miners whose hash rate it sets.
fn require_miners(cluster: &Cluster) -> Result<(), LabError> {
    if cluster.config.interval().is_none() {
        Err(LabError::no_miners())
    } else if cluster.lacks_miners() {
        Err(LabError::invalid(
            "no node has a miner; start the nodes with --hash-rate instead of --no-mine",
        ))
    } else {
        Ok(())
    }
}
