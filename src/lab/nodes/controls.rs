//! Sends the nodes the peers, link shapes and hash rates of the desired state.

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::desired::{DesiredState, millis};
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::topology::Edge;
use quarry_sim::model::values::LinkShape;
use serde_json::{Value, json};

use super::client::NodeClient;
use super::cluster::Cluster;
use super::parallel::for_each;

/// The largest network in which every unrestricted node stays connected to every other.
const MAX_OWN_MESH: usize = 10;

/// Returns true if the nodes accept any peer, as they do without a lab. A larger network than
/// [`MAX_OWN_MESH`] would bypass shaped links through connections of its own.
pub(super) fn is_open(cluster: &Cluster, desired: &DesiredState) -> bool {
    let is_small = desired.names.len() <= MAX_OWN_MESH;
    let mut links = desired.links.values();
    cluster.has_own_topology
        && desired.groups.is_empty()
        && links.all(|link| link.up && (is_small || link.shape == LinkShape::default()))
}

/// Sends each running node the controls that differ from those it has. `hash_rate` is the total of
/// all nodes at the start. Returns the errors: a node that fails does not keep the others from following.
pub(super) fn follow(
    cluster: &Cluster,
    desired: &DesiredState,
    shares: &[f64],
    hash_rate: f64,
) -> Vec<LabError> {
    let (clients, is_open) = (cluster.clients(), is_open(cluster, desired));
    let running: BTreeMap<_, _> = clients.iter().map(|client| (client.number, client)).collect();
    let numbers = cluster.observer.connections.numbers();
    // An attached node that the lab has lost may still reach its peers, and is found through them.
    let ids: BTreeMap<_, _> = numbers
        .iter()
        .filter(|(_, number)| cluster.is_attached || running.contains_key(number))
        .map(|(id, number)| (*number, id))
        .collect();
    let mut neighbours: BTreeMap<usize, Vec<(usize, &String, LinkShape)>> = BTreeMap::new();
    for ((a, b), shape) in desired.open_links() {
        if let (Some(first), Some(second)) = (ids.get(&a), ids.get(&b)) {
            neighbours.entry(a).or_default().push((b, second, shape));
            neighbours.entry(b).or_default().push((a, first, shape));
        }
    }
    let mut results = for_each(&clients, |client| {
        let neighbours = neighbours.get(&client.number).into_iter().flatten();
        let shaped = neighbours.clone().filter(|(.., shape)| *shape != LinkShape::default());
        let links: Vec<_> = shaped.map(|(_, id, shape)| link(id, *shape)).collect();
        let has_own_list = client.attached.as_ref().is_some_and(|node| node.is_restricted());
        let allowed = (!is_open || has_own_list).then(|| {
            // Only the higher-numbered end dials, so that a link is one connection.
            let linked = neighbours.map(|(number, id, _)| match running.get(number) {
                Some(peer) if *number < client.number => peer.address.clone(),
                _ => (*id).clone(),
            });
            // Peers outside the lab stay on the first side, so that they cannot bridge a partition.
            let first_side = desired.groups.first();
            let keeps_others = !cluster.has_scenario
                && first_side.is_none_or(|side| side.contains(&client.number));
            let others = earlier_peers(client).into_iter();
            let others = others.filter(|id| keeps_others && !numbers.contains_key(id));
            linked.chain(others).collect::<Vec<_>>()
        });
        let share = shares.get(client.number - 1).filter(|_| desired.mining);
        let rate = json!([share.map_or(0.0, |share| share * hash_rate * desired.hash_rate)]);
        let controls = [
            ("setlinks", json!([links, cluster.config.seed])),
            ("setallowedpeers", json!([allowed])),
            ("setnetworkactive", json!([true])),
        ];
        let rate = client.payout.is_some().then_some(("sethashrate", rate));
        send(client, controls.into_iter().chain(rate))?;
        client.renew_lease();
        Ok(())
    });
    if is_open {
        // Nodes without mDNS or a common peer cannot find each other.
        for (a, b) in cluster.log.observed(|observed| missing_links(desired, observed)) {
            if let (Some(listener), Some(dialer)) = (running.get(&a), running.get(&b)) {
                results.push(dialer.call("addnode", json!([listener.address, "onetry"])));
            }
        }
    }
    results.into_iter().filter_map(Result::err).collect()
}

/// Calls the methods whose parameters differ from those of the last call.
fn send(
    client: &NodeClient,
    controls: impl Iterator<Item = (&'static str, Value)>,
) -> Result<(), LabError> {
    let mut applied = lock(&client.applied);
    for (method, params) in controls {
        if applied.get(method) != Some(&params) {
            // After a timeout it is unknown what the node has.
            applied.remove(method);
            client.call(method, params.clone())?;
            applied.insert(method, params);
        }
    }
    Ok(())
}

/// Returns the peers that an attached node had before the lab restricted it.
fn earlier_peers(client: &NodeClient) -> Vec<String> {
    let list = lock(&client.applied).get("setallowedpeers").cloned();
    let mut earlier = lock(&client.earlier_peers);
    if let Some(node) = &client.attached
        && list.map_or(earlier.is_empty(), |params| params[0].is_null())
    {
        *earlier = node.peers().into_iter().map(|peer| peer.peerid).collect();
    }
    earlier.clone()
}

/// Returns the links between running nodes that an open network still needs: all of a small mesh,
/// and otherwise those between parts that cannot reach each other.
fn missing_links(desired: &DesiredState, observed: &ObservedState) -> Vec<Edge> {
    let parts = observed.components().into_iter().enumerate();
    let part: BTreeMap<_, _> =
        parts.flat_map(|(index, nodes)| nodes.into_iter().map(move |node| (node, index))).collect();
    let is_small = desired.names.len() <= MAX_OWN_MESH;
    let is_missing = |(a, b): &Edge| match (part.get(a), part.get(b), observed.node(*a)) {
        (Some(first), Some(second), Some(node)) => {
            first != second || is_small && !node.peers.contains(b)
        }
        _ => false,
    };
    desired.open_links().map(|(edge, _)| edge).filter(is_missing).collect()
}

fn link(peer_id: &str, shape: LinkShape) -> Value {
    let mut link = json!({ "peer": peer_id, "latency": millis(shape.latency), "jitter": millis(shape.jitter) });
    if let Some(bandwidth) = shape.bandwidth {
        link["bandwidth"] = bandwidth.into();
    }
    link
}

/// Returns true if the running nodes have the connections that the desired state asks for.
pub(super) fn is_followed(
    cluster: &Cluster,
    desired: &DesiredState,
    observed: &ObservedState,
) -> bool {
    if is_open(cluster, desired) {
        return missing_links(desired, observed).is_empty();
    }
    let running: BTreeSet<_> = observed.running().map(|(number, _)| number).collect();
    let is_running = |(a, b): &(usize, usize)| running.contains(a) && running.contains(b);
    let actual =
        observed.running().flat_map(|(a, node)| node.peers.range(a..).map(move |b| (a, *b)));
    actual.filter(is_running).eq(desired.open_links().map(|(edge, _)| edge).filter(is_running))
}
