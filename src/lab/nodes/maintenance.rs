//! The periodic check of the nodes' controls and miners.
//!
//! A *control* is an RPC call by which the lab sets a node's peers, link shapes or hash rate.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::log;
use quarry_rpc::requests;
use quarry_sim::model::event::Level;
use quarry_sim::model::names::format_groups;

use super::client::NodeClient;
use super::parallel::for_each;
use super::reconciler::Reconciler;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of miners that are checked.
const CHECKED_MINERS: usize = 16;

/// Returns whether a node's miner keeps its hash rate, if the node responds.
pub(super) fn keeps_rate(client: &NodeClient) -> Option<bool> {
    let status = client.get(&requests::getminingstatus()).ok()?;
    Some(status.keeps_rate)
}

/// The miners with the highest rates, which are the first to fall behind.
fn largest_miners(reconciler: &Reconciler) -> Vec<Arc<NodeClient>> {
    let shares = reconciler.desired().shares.clone();
    let share = |client: &NodeClient| shares.get(client.number - 1).copied().unwrap_or(0.0);
    let mut miners = reconciler.cluster.clients();
    miners.retain(|client| client.payout.is_some());
    miners.sort_by(|a, b| share(b).total_cmp(&share(a)));
    // Attached nodes do not share a machine, so one says nothing about another.
    if !reconciler.cluster.is_attached {
        miners.truncate(CHECKED_MINERS);
    }
    miners
}

/// Returns the numbers of the checked miners that fall behind their hash rate.
fn slow_miners(reconciler: &Reconciler) -> BTreeSet<usize> {
    let results = for_each(&largest_miners(reconciler), |client| {
        let is_slow = keeps_rate(client) == Some(false);
        is_slow.then_some(client.number)
    });
    results.into_iter().flatten().collect()
}

/// Until the lab stops, repeats controls that a node has missed, stops the dialling of nodes that
/// have exited, and reports miners that fall behind their rate.
pub(super) fn run(reconciler: &Reconciler) {
    let cluster = &reconciler.cluster;
    let mut previously_slow = BTreeSet::new();
    while cluster.sleep(CHECK_INTERVAL).is_ok() {
        if let Err(error) = reconciler.send_controls() {
            log::debug!(%error, "cannot update a node's controls");
        }
        let slow = slow_miners(reconciler);
        if !slow.is_subset(&previously_slow) {
            let nodes = format_groups(&[slow.iter().copied().collect()]);
            let text = format!(
                "miners cannot keep their hash rate, so shares and block times are off: \
                 nodes {nodes}"
            );
            cluster.log.note(Level::Warning, text);
        }
        previously_slow = slow;
    }
}
