//! Logs a connection between two nodes once both of them report it, and the *guests*: the peers that
//! are not the lab's nodes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Mutex;

use itertools::Itertools;
use quarry_core::util::sync::lock;
use quarry_sim::model::event::{Event, GuestNode};
use quarry_sim::model::log::Log;
use quarry_sim::model::topology::edge;

use crate::nodes::client::NodeClient;

/// The peers that each node has reported.
pub(crate) struct Connections {
    log: Log,
    /// The node number of each peer ID.
    numbers: Mutex<HashMap<String, usize>>,
    /// The IDs of the peers that each node reports, by its own ID. An attached lab may find a peer
    /// long after it has connected.
    peers: Mutex<HashMap<String, HashSet<String>>>,
    logged_guests: Mutex<Vec<GuestNode>>,
}

impl Connections {
    pub(super) fn new(log: Log) -> Self {
        Self {
            log,
            numbers: Mutex::default(),
            peers: Mutex::default(),
            logged_guests: Mutex::default(),
        }
    }

    /// Records which node has this client's peer ID.
    pub(super) fn add_node(&self, client: &NodeClient) {
        let mut numbers = lock(&self.numbers);
        numbers.retain(|_, number| *number != client.number);
        numbers.insert(client.peer_id.clone(), client.number);
    }

    /// Returns the node number of each peer ID, also for nodes that are down.
    pub(crate) fn numbers(&self) -> HashMap<String, usize> {
        lock(&self.numbers).clone()
    }

    pub(super) fn add_peer(&self, client: &NodeClient, peer: &str) {
        self.set_connected(client, peer, true);
    }

    pub(super) fn remove_peer(&self, client: &NodeClient, peer: &str) {
        self.set_connected(client, peer, false);
    }

    /// Records whether the node of `client` reports `peer`. Logs the change only if the peer
    /// reports this node too, so a connection begins with the second report and ends with the first
    /// loss.
    fn set_connected(&self, client: &NodeClient, peer: &str, connected: bool) {
        let mut peers = lock(&self.peers);
        let reported = peers.entry(client.peer_id.clone()).or_default();
        let has_changed =
            if connected { reported.insert(peer.to_owned()) } else { reported.remove(peer) };
        let is_reported_by_peer = peers.get(peer).is_some_and(|ids| ids.contains(&client.peer_id));
        if has_changed
            && is_reported_by_peer
            && let Some(peer_number) = lock(&self.numbers).get(peer)
        {
            let (a, b) = edge(client.number, *peer_number);
            self.log.push(Event::Connection { a, b, connected });
        }
    }

    /// Replaces the whole list of a node's peers.
    pub(super) fn set_peers(&self, client: &NodeClient, peers: &HashSet<&str>) {
        let known = lock(&self.peers).get(&client.peer_id).cloned();
        for peer in known.iter().flatten().filter(|peer| !peers.contains(peer.as_str())) {
            self.remove_peer(client, peer);
        }
        for peer in peers {
            self.add_peer(client, peer);
        }
    }

    /// Returns the connected guests, in the order of their peer IDs.
    pub(super) fn guests(&self) -> Vec<GuestNode> {
        let peers = lock(&self.peers);
        let numbers = lock(&self.numbers);
        let mut guests: BTreeMap<&String, Vec<usize>> = BTreeMap::new();
        for (id, number) in numbers.iter().sorted_by_key(|(_, number)| **number) {
            let reported = peers.get(id).into_iter().flatten();
            for guest in reported.filter(|peer| !numbers.contains_key(*peer)) {
                guests.entry(guest).or_default().push(*number);
            }
        }
        guests.into_iter().map(|(peer, nodes)| GuestNode { peer: peer.clone(), nodes }).collect()
    }

    /// Logs the guests if they have changed. A node that the lab has not found yet looks like a guest,
    /// so call this right after a search for nodes.
    pub(crate) fn log_guests(&self) {
        let guests = self.guests();
        let mut logged = lock(&self.logged_guests);
        if *logged != guests {
            logged.clone_from(&guests);
            self.log.push(Event::Guests { guests });
        }
    }

    /// Ends the connections of a node that has exited.
    pub(crate) fn forget_peers(&self, client: &NodeClient) {
        self.set_peers(client, &HashSet::new());
    }
}
