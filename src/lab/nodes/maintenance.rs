//! The periodic check of the nodes' controls and miners.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::client::NodeClient;
use super::parallel::for_each;
use super::reconciler::Reconciler;
use crate::lab::model::event::Level;
use crate::lab::model::names::format_groups;
use crate::rpc::results::GetMiningStatus;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Returns whether a node's miner keeps its hash rate, if the node says so.
pub(super) fn keeps_rate(client: &NodeClient) -> Option<bool> {
    let status: GetMiningStatus = client.get("getminingstatus", json!([])).ok()?;
    status.keeps_rate
}

/// Until the lab stops, repeats controls that a node has missed, stops the dialling of nodes that
/// have exited, and reports miners that fall behind their rate.
pub(super) fn run(reconciler: &Reconciler) {
    let cluster = &reconciler.cluster;
    let mut slow = BTreeSet::new();
    while cluster.sleep(CHECK_INTERVAL).is_ok() {
        if let Err(error) = reconciler.send_controls() {
            tracing::debug!(%error, "cannot update a node's controls");
        }
        let if_slow = |client: &NodeClient| {
            (client.payout.is_some() && keeps_rate(client) == Some(false)).then_some(client.number)
        };
        let now: BTreeSet<_> = for_each(&cluster.clients(), if_slow)
            .into_iter()
            .flatten()
            .collect();
        if !now.is_subset(&slow) {
            let nodes = format_groups(&[now.iter().copied().collect()]);
            let text = format!(
                "miners cannot keep their hash rate, so shares and block times are off: \
                 nodes {nodes}"
            );
            cluster.log.note(Level::Warning, text);
        }
        slow = now;
    }
}
