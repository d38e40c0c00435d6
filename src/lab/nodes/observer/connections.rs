//! Logs a connection between two nodes once both of them report it.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;

use quarry_core::util::sync::lock;
use quarry_sim::model::event::Event;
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
}

impl Connections {
    pub(super) fn new(log: Log) -> Self {
        Self { log, numbers: Mutex::default(), peers: Mutex::default() }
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

    /// Ends the connections of a node that has exited.
    pub(crate) fn forget_peers(&self, client: &NodeClient) {
        self.set_peers(client, &HashSet::new());
    }
}
