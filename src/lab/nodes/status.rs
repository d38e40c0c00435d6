//! Takes the snapshot that `quarry network status` shows, without calling any node.

use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::status::{NodeStatus, Status, explorer_url};

use super::cluster::Cluster;

/// Returns the status of the lab and of each node, according to the log. `dashboard` is the
/// dashboard's URL, and `pid` maps a node's number to its process ID.
pub(super) fn snapshot(
    cluster: &Cluster,
    dashboard: &str,
    connect_url: Option<String>,
    pid: impl Fn(usize) -> Option<u32>,
) -> Status {
    let observed = cluster.log.observed(ObservedState::clone);
    let nodes = cluster.nodes().into_iter().zip(observed.nodes).map(|(node, logged)| {
        let number = node.number;
        let client = node.client().ok();
        let common = NodeStatus::new(number, &logged, &observed.shares);
        let is_up = common.up;
        NodeStatus {
            reason: logged.reason,
            datadir: node.datadir.as_ref().map(|dir| dir.path().to_owned()),
            pid: pid(number),
            rpc: client.as_ref().map(|client| client.rpc.node().rpc),
            explorer: logged.explorer.or_else(|| is_up.then(|| explorer_url(dashboard, number))),
            clock_offset: client.map(|client| client.clock_offset()),
            version: logged.version,
            conditions: if is_up { logged.conditions } else { Vec::new() },
            ..common
        }
    });
    let interval = match cluster.config.interval() {
        Some(_) if cluster.lacks_miners() => None,
        interval => interval,
    };
    Status {
        nodes: nodes.collect(),
        dashboard: dashboard.to_owned(),
        connect_url,
        ready: observed.started,
        attached: cluster.is_attached,
        chain: cluster.config.chain.name.clone(),
        block_time: interval.map(|interval| interval.as_secs_f64()),
        mining: observed.mining,
        traffic: observed.traffic,
        partition: observed.groups,
        simulation: None,
        class: None,
    }
}
