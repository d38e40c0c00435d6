//! Sends the nodes the peers, link shapes and hash rates of the desired state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::desired::{DesiredState, millis};
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::values::LinkShape;
use serde_json::{Value, json};

use super::client::NodeClient;
use super::parallel::for_each;

/// Sends each running node the controls that differ from those it has. `hash_rate` is the total of
/// all nodes at the start. Returns the errors: a node that fails does not keep the others from following.
pub(super) fn follow(
    desired: &DesiredState,
    clients: &[Arc<NodeClient>],
    hash_rate: f64,
    seed: u64,
) -> Vec<LabError> {
    let running: BTreeMap<_, _> = clients
        .iter()
        .map(|client| (client.number, client))
        .collect();
    let ids: BTreeSet<_> = clients.iter().map(|client| &client.peer_id).collect();
    let mut neighbours: BTreeMap<usize, Vec<(&NodeClient, LinkShape)>> = BTreeMap::new();
    for ((a, b), shape) in desired.open_links() {
        if let (Some(first), Some(second)) = (running.get(&a), running.get(&b)) {
            neighbours.entry(a).or_default().push((second, shape));
            neighbours.entry(b).or_default().push((first, shape));
        }
    }
    let results = for_each(clients, |client| {
        let neighbours = neighbours.get(&client.number).into_iter().flatten();
        let shaped = neighbours
            .clone()
            .filter(|(_, shape)| *shape != LinkShape::default());
        let links: Vec<_> = shaped
            .map(|(peer, shape)| link(&peer.peer_id, *shape))
            .collect();
        // Only the higher-numbered end dials, so that a link is one connection.
        let mut allowed: Vec<_> = neighbours
            .map(|(peer, _)| {
                if peer.number < client.number {
                    &peer.address
                } else {
                    &peer.peer_id
                }
            })
            .collect();
        // An attached node keeps its peers outside the lab, unless they could bridge a partition.
        let earlier = client.attached.iter().flat_map(|node| &node.earlier_peers);
        allowed.extend(earlier.filter(|id| desired.groups.is_empty() && !ids.contains(id)));
        let share = desired
            .shares
            .get(client.number - 1)
            .filter(|_| desired.mining);
        let rate = json!([share.map_or(0.0, |share| share * hash_rate * desired.hash_rate)]);
        let controls = [
            ("setlinks", json!([links, seed])),
            ("setallowedpeers", json!([allowed])),
            ("setnetworkactive", json!([true])),
        ];
        let rate = client.payout.is_some().then_some(("sethashrate", rate));
        let mut applied = lock(&client.applied);
        for (method, params) in controls.into_iter().chain(rate) {
            if applied.get(method) != Some(&params) {
                // After a timeout it is unknown what the node has.
                applied.remove(method);
                client.call(method, params.clone())?;
                applied.insert(method, params);
            }
        }
        Ok::<_, LabError>(())
    });
    results.into_iter().filter_map(Result::err).collect()
}

fn link(peer_id: &str, shape: LinkShape) -> Value {
    let mut link = json!({ "peer": peer_id, "latency": millis(shape.latency), "jitter": millis(shape.jitter) });
    if let Some(bandwidth) = shape.bandwidth {
        link["bandwidth"] = bandwidth.into();
    }
    link
}

/// Returns true if the running nodes are connected by exactly the desired state's open links.
pub(super) fn is_followed(desired: &DesiredState, observed: &ObservedState) -> bool {
    let running: BTreeSet<_> = observed.running().map(|(number, _)| number).collect();
    let is_running = |(a, b): &(usize, usize)| running.contains(a) && running.contains(b);
    let actual = observed
        .running()
        .flat_map(|(a, node)| node.peers.range(a..).map(move |b| (a, *b)));
    actual.filter(is_running).eq(desired
        .open_links()
        .map(|(edge, _)| edge)
        .filter(is_running))
}
