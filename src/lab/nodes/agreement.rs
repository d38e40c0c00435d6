//! The action `wait`: polls the nodes until those that can reach each other agree.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quarry_core::primitives::Txid;
use quarry_rpc::requests;
use quarry_rpc::results::GetBlockHash;
use quarry_sim::error::LabError;
use quarry_sim::model::action::Outcome;
use quarry_sim::model::agreement::{AGREED, NodeView, Wait};
use quarry_sim::model::condition::in_full;

use super::client::NodeClient;
use super::diagnosis;
use super::parallel::for_each;
use super::reconciler::{POLL_INTERVAL, Reconciler};

/// Timeout of one call. A frozen node delays the end of a wait by this much.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Polls until the nodes of each side meet the condition of `wait`. A side is a set of nodes that
/// can reach each other. At the timeout, the error says what still differs.
pub(super) fn wait(reconciler: &Reconciler, wait: Wait) -> Result<Outcome, LabError> {
    let begin = Instant::now();
    loop {
        let obstacle = match sides(reconciler) {
            Ok(sides) => wait.obstacle(&sides),
            Err(reason) => Some(reason),
        };
        let Some(obstacle) = obstacle else {
            return Ok(Outcome::done(AGREED));
        };
        if begin.elapsed() >= wait.timeout() {
            let down = describe_down(reconciler);
            let conditions = describe_conditions(reconciler);
            return Err(wait.timed_out(&format!("{obstacle}{down}{conditions}")));
        }
        reconciler.cluster.sleep(POLL_INTERVAL)?;
    }
}

/// Names the nodes that are not running, each after a semicolon.
fn describe_down(reconciler: &Reconciler) -> String {
    let nodes = reconciler.cluster.nodes();
    nodes
        .iter()
        .filter(|node| node.client().is_err())
        .map(|node| format!("; node {} is not running", node.number))
        .collect()
}

/// Lists the conditions that the running nodes have now, each after a line break.
fn describe_conditions(reconciler: &Reconciler) -> String {
    let responses = for_each(&reconciler.cluster.clients(), |client| {
        let conditions = diagnosis::query(reconciler, client)?;
        Some((client.number, conditions))
    });
    let by_node =
        responses.iter().flatten().map(|(node, conditions)| (*node, conditions.as_slice()));
    in_full(by_node).iter().map(|line| format!("\n{line}")).collect()
}

/// Queries the running nodes of each side, or says why that is not possible.
fn sides(reconciler: &Reconciler) -> Result<Vec<Vec<NodeView<Txid>>>, String> {
    let cluster = &reconciler.cluster;
    if !cluster.log.observed(|observed| observed.started) {
        return Err("the network is still starting".to_owned());
    }
    if let Some(node) = cluster.nodes().iter().find(|node| node.is_unresponsive()) {
        return Err(format!("node {} is not responding", node.number));
    }

    let mut views = BTreeMap::new();
    for view in for_each(&cluster.clients(), view) {
        let view = view.map_err(|error| error.to_string())?;
        views.insert(view.node, view);
    }
    let sides = reconciler.desired().components(views.keys().copied());
    let views_of = |side: &Vec<usize>| side.iter().filter_map(|node| views.remove(node)).collect();
    Ok(sides.iter().map(views_of).collect())
}

/// Reads a node's tip and mempool. Fails if the tip changes meanwhile.
fn view(client: &NodeClient) -> Result<NodeView<Txid>, LabError> {
    let node = client.number;
    let chain = client.get_within(&requests::getblockchaininfo(), CALL_TIMEOUT)?;
    let mempool = client.get_within(&requests::getrawmempool(), CALL_TIMEOUT)?;
    // A block in between could take a payment out of the mempool before any other node has it.
    let GetBlockHash(tip) = client.get_within(&requests::getbestblockhash(), CALL_TIMEOUT)?;
    if tip != chain.bestblockhash {
        return Err(LabError::invalid(format!("the tip of node {node} is still changing")));
    }
    Ok(NodeView { node, height: chain.blocks, tip, mempool: mempool.into_iter().collect() })
}
