//! Sends the nodes the peers, link shapes and hash rates of the desired state.
//!
//! Each such RPC call is a *control*. A network is *open* if the lab leaves the choice of peers to
//! the nodes. Otherwise each node may connect only to its neighbours in the desired topology.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use quarry_rpc::requests::{self, AddNodeCommand};
use quarry_rpc::results::LinkEntry;
use quarry_sim::error::LabError;
use quarry_sim::model::desired::{DesiredState, millis};
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::topology::Edge;
use quarry_sim::model::values::LinkShape;
use serde_json::Number;

use super::client::NodeClient;
use super::cluster::Cluster;
use super::parallel::for_each;

/// The largest network in which every unrestricted node stays connected to every other.
const MAX_OWN_MESH: usize = 10;

/// The far end of one of a node's open links.
struct Neighbour<'a> {
    number: usize,
    peer_id: &'a str,
    shape: LinkShape,
}

/// What one round of controls needs to know about the whole network.
struct Round<'a> {
    cluster: &'a Cluster,
    desired: &'a DesiredState,
    /// The result of [`is_open`].
    is_open: bool,
    /// The running nodes, by their numbers.
    running: BTreeMap<usize, &'a NodeClient>,
    /// The node number of each peer ID in the lab.
    numbers: &'a HashMap<String, usize>,
}

/// Returns true if the nodes may accept any peer, as they do without a lab. That requires that no
/// partition or broken link is in force. Beyond [`MAX_OWN_MESH`] nodes it also requires that no
/// link has a delay or a bandwidth limit, which the nodes would bypass through other connections.
pub(super) fn is_open(cluster: &Cluster, desired: &DesiredState) -> bool {
    let is_small = desired.names.len() <= MAX_OWN_MESH;
    cluster.nodes_choose_peers
        && desired.groups.is_empty()
        && desired
            .links
            .values()
            .all(|link| link.up && (is_small || link.shape == LinkShape::default()))
}

/// Sends each running node the controls that differ from those it has. `hash_rate` is the total of
/// all nodes at the start. Returns the errors: a node that fails does not keep the others from
/// following.
pub(super) fn follow(
    cluster: &Cluster,
    desired: &DesiredState,
    shares: &[f64],
    hash_rate: f64,
) -> Vec<LabError> {
    let clients = cluster.clients();
    let numbers = cluster.observer.connections.numbers();
    let round = Round {
        cluster,
        desired,
        is_open: is_open(cluster, desired),
        running: clients.iter().map(|client| (client.number, client.as_ref())).collect(),
        numbers: &numbers,
    };
    let neighbours = round.neighbours();

    let mut results = for_each(&clients, |client| {
        let neighbours = neighbours.get(&client.number).map(Vec::as_slice).unwrap_or_default();
        let node_hash_rate = match shares.get(client.number - 1) {
            Some(share) if desired.mining => share * hash_rate * desired.hash_rate,
            _ => 0.0,
        };
        round.send(client, neighbours, node_hash_rate)
    });
    if round.is_open {
        results.extend(round.dial_missing_links());
    }
    results.into_iter().filter_map(Result::err).collect()
}

impl<'a> Round<'a> {
    /// Returns the neighbours of each node, by its number.
    fn neighbours(&self) -> BTreeMap<usize, Vec<Neighbour<'a>>> {
        // An attached node that the lab has lost may still reach its peers, and is found through them.
        let peer_ids: BTreeMap<_, _> = self
            .numbers
            .iter()
            .filter(|(_, number)| self.cluster.is_attached || self.running.contains_key(number))
            .map(|(peer_id, number)| (*number, peer_id.as_str()))
            .collect();

        let mut neighbours: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ((a, b), shape) in self.desired.open_links() {
            if let (Some(&id_of_a), Some(&id_of_b)) = (peer_ids.get(&a), peer_ids.get(&b)) {
                neighbours.entry(a).or_default().push(Neighbour {
                    number: b,
                    peer_id: id_of_b,
                    shape,
                });
                neighbours.entry(b).or_default().push(Neighbour {
                    number: a,
                    peer_id: id_of_a,
                    shape,
                });
            }
        }
        neighbours
    }

    /// Sends one node its link shapes, its allowed peers and its hash rate.
    fn send(
        &self,
        client: &NodeClient,
        neighbours: &[Neighbour<'_>],
        hash_rate: f64,
    ) -> Result<(), LabError> {
        let links: Vec<_> = neighbours
            .iter()
            .filter(|neighbour| neighbour.shape != LinkShape::default())
            .map(|neighbour| link(neighbour.peer_id, neighbour.shape))
            .collect();
        let allowed_peers = self.allowed_peers(client, neighbours);

        let mut controls = vec![
            requests::setlinks(&links, Some(self.cluster.config.seed)).ignore_result(),
            requests::setallowedpeers(allowed_peers.as_deref()).ignore_result(),
            requests::setnetworkactive(true).ignore_result(),
        ];
        if client.payout.is_some() {
            controls.push(requests::sethashrate(Some(hash_rate)).ignore_result());
        }
        client.send_controls(controls)?;
        client.renew_lease();
        Ok(())
    }

    /// Returns the peers that a node may have, or `None` if it may have any. The node dials an entry
    /// that is a multiaddr, and only accepts one that is a peer ID.
    fn allowed_peers(
        &self,
        client: &NodeClient,
        neighbours: &[Neighbour<'_>],
    ) -> Option<Vec<String>> {
        let was_started_restricted =
            client.attached.as_ref().is_some_and(|node| node.is_restricted());
        if self.is_open && !was_started_restricted {
            return None;
        }

        let mut allowed: Vec<_> = neighbours
            .iter()
            .map(|neighbour| match self.running.get(&neighbour.number) {
                // Only the higher-numbered end dials, so that a link is one connection.
                Some(peer) if neighbour.number < client.number => peer.address.clone(),
                _ => neighbour.peer_id.to_owned(),
            })
            .collect();

        // Peers outside the lab stay on the first side, so that they cannot bridge a partition.
        let earlier_peers = client.earlier_peers();
        let is_on_first_side =
            self.desired.groups.first().is_none_or(|side| side.contains(&client.number));
        if is_on_first_side && !self.cluster.has_scenario {
            allowed.extend(earlier_peers.into_iter().filter(|id| !self.numbers.contains_key(id)));
        }
        Some(allowed)
    }

    /// Connects the nodes of an open network, which cannot find each other without mDNS or a common
    /// peer. Returns the result of each call.
    fn dial_missing_links(&self) -> Vec<Result<(), LabError>> {
        let mut results = Vec::new();
        for (a, b) in self.cluster.log.observed(|observed| missing_links(self.desired, observed)) {
            if let (Some(listener), Some(dialer)) = (self.running.get(&a), self.running.get(&b)) {
                let dial = requests::addnode(&listener.address, AddNodeCommand::OneTry);
                results.push(dialer.get(&dial));
            }
        }
        results
    }
}

/// Returns the links between running nodes that an open network still needs: all of a small mesh,
/// and otherwise those between parts that cannot reach each other.
fn missing_links(desired: &DesiredState, observed: &ObservedState) -> Vec<Edge> {
    let mut component_of = BTreeMap::new();
    for (index, nodes) in observed.components().into_iter().enumerate() {
        component_of.extend(nodes.into_iter().map(|node| (node, index)));
    }

    let is_small = desired.names.len() <= MAX_OWN_MESH;
    let is_missing = |(a, b): &Edge| {
        let (Some(component_of_a), Some(component_of_b)) =
            (component_of.get(a), component_of.get(b))
        else {
            return false;
        };
        let Some(node) = observed.node(*a) else {
            return false;
        };
        component_of_a != component_of_b || (is_small && !node.peers.contains(b))
    };
    desired.open_links().map(|(edge, _)| edge).filter(is_missing).collect()
}

/// Returns one entry of the list that `setlinks` takes.
fn link(peer_id: &str, shape: LinkShape) -> LinkEntry {
    let in_millis =
        |delay: Duration| Number::from_f64(millis(delay)).expect("a duration is finite");
    LinkEntry {
        peer: peer_id.to_owned(),
        latency: in_millis(shape.latency),
        jitter: in_millis(shape.jitter),
        bandwidth: shape.bandwidth,
    }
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
    let has_running_ends = |(a, b): &Edge| running.contains(a) && running.contains(b);
    // Both iterators yield each link once, in ascending order.
    let actual =
        observed.running().flat_map(|(a, node)| node.peers.range(a..).map(move |b| (a, *b)));
    let wanted = desired.open_links().map(|(edge, _)| edge);
    actual.filter(has_running_ends).eq(wanted.filter(has_running_ends))
}
