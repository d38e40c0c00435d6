//! Logs each node's conditions.
//!
//! A *condition* is a problem that a node reports about itself in `getblockchaininfo`, with a cause
//! and a remedy, such as having no peers.
//!
//! The node alone decides its conditions. The lab only leaves out those that it has caused on
//! purpose, whose remedies would undo the user's action, and those that have ended already.

use std::time::{Duration, Instant};

use quarry_core::util::sync::lock;
use quarry_rpc::requests;
use quarry_rpc::results::Condition;
use quarry_sim::model::condition::NodeCondition;
use quarry_sim::model::event::Event;

use super::client::NodeClient;
use super::controls;
use super::parallel::for_each;
use super::reconciler::Reconciler;

/// Interval between two queries of a node. An idle lab node updates its own diagnosis this often.
const INTERVAL: Duration = Duration::from_secs(2);
/// In a large lab, the interval is this long per node.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(30);
/// Timeout of one call. A frozen node delays the next round by this much.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What the lab knows about a node's surroundings.
#[derive(Clone, Copy)]
struct Situation {
    /// The lab allows the node no running peer.
    is_isolated: bool,
    /// The node has reported a peer, which its diagnosis may not have noticed yet.
    has_peers: bool,
    /// The lab has paused the miners, or divided them by a partition.
    lacks_hash_rate: bool,
}

impl Situation {
    /// Returns true if the lab has caused `condition` on purpose, or knows that it has ended.
    fn accounts_for(self, condition: &Condition) -> bool {
        match &*condition.name {
            Condition::ALONE | Condition::REMEMBERED_SETTING => self.is_isolated || self.has_peers,
            Condition::SLOW_BLOCKS => self.lacks_hash_rate,
            _ => false,
        }
    }
}

/// Returns the conditions of `node` for which the lab's own actions do not account.
pub(super) fn unexplained(
    reconciler: &Reconciler,
    node: usize,
    conditions: &[Condition],
) -> Vec<NodeCondition> {
    if conditions.is_empty() {
        return Vec::new();
    }
    let cluster = &reconciler.cluster;
    let has_peers = cluster
        .log
        .observed(|observed| observed.node(node).is_some_and(|node| !node.peers.is_empty()));
    // A scenario in another process sets links and hash rates of which this lab knows nothing.
    let is_scenario_running = reconciler.is_scenario_running();
    let has_no_link = reconciler.sides().contains(&vec![node]);
    let desired = reconciler.desired();
    let is_paused = !desired.mining && !cluster.lacks_miners();
    let situation = Situation {
        is_isolated: is_scenario_running || (has_no_link && !controls::is_open(cluster, &desired)),
        has_peers,
        lacks_hash_rate: is_scenario_running || is_paused || !desired.groups.is_empty(),
    };
    conditions
        .iter()
        .filter(|condition| !situation.accounts_for(condition))
        .map(|condition| NodeCondition {
            name: condition.name.clone(),
            cause: condition.cause.clone(),
            remedy: condition.remedy.clone(),
            blocking: condition.is_blocking(),
        })
        .collect()
}

/// Returns the [`unexplained`] conditions that a node has now, if it responds.
pub(super) fn query(reconciler: &Reconciler, client: &NodeClient) -> Option<Vec<NodeCondition>> {
    let chain = client.get_within(&requests::getblockchaininfo(), CALL_TIMEOUT).ok()?;
    Some(unexplained(reconciler, client.number, &chain.conditions))
}

/// Queries the running nodes, and logs each list of conditions that has changed.
pub(super) fn update(reconciler: &Reconciler) {
    for_each(&reconciler.cluster.clients(), |client| update_node(reconciler, client));
}

/// Queries one node, and logs its lasting conditions if they differ from the logged ones.
fn update_node(reconciler: &Reconciler, client: &NodeClient) {
    // The lock keeps two updates in the order of their responses.
    let mut onsets = lock(&client.onsets);
    let Some(mut conditions) = query(reconciler, client) else {
        return;
    };
    onsets.retain_lasting(&mut conditions, Instant::now());

    let log = &reconciler.cluster.log;
    let node = client.number;
    let version_if_changed = log.observed(|observed| {
        let logged = observed.node(node)?;
        (logged.conditions != conditions).then(|| logged.version.clone())
    });
    if let Some(version) = version_if_changed {
        log.push(Event::Diagnosis { node, version, conditions });
    }
}

/// Keeps the logged conditions current, until the lab stops.
pub(super) fn run(reconciler: &Reconciler) {
    let cluster = &reconciler.cluster;
    let interval = || INTERVAL.max(INTERVAL_PER_NODE.mul_f64(cluster.count() as f64));
    while cluster.sleep(interval()).is_ok() {
        update(reconciler);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_lab_has_caused_or_seen_end_is_left_out() {
        let shown = |is_isolated, has_peers, lacks_hash_rate| {
            let situation = Situation { is_isolated, has_peers, lacks_hash_rate };
            let mut names = vec!["alone", "slow_blocks", "low_disk_space"];
            names.retain(|name| !situation.accounts_for(&Condition::new(name, "", "")));
            names.join(" ")
        };
        assert_eq!(shown(false, false, false), "alone slow_blocks low_disk_space");
        assert_eq!(shown(true, false, false), "slow_blocks low_disk_space");
        assert_eq!(shown(false, true, false), "slow_blocks low_disk_space");
        assert_eq!(shown(false, false, true), "alone low_disk_space");
    }
}
