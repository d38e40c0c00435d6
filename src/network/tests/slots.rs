//! A node whose inbound slots are all in use.

use super::{Node, follow, until};
use crate::{Invitation, fetch_spec};

fn hub(slots: usize) -> Node {
    Node::start(None, |config| config.inbound_slots = slots)
}

fn has_condition(node: &Node, name: &str) -> bool {
    let conditions = node.network.diagnosis().conditions;
    conditions.iter().any(|it| it.name == name)
}

fn numbers(node: &Node) -> Vec<u64> {
    let mut numbers: Vec<_> = node.peers().iter().map(|peer| peer.number).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn both_sides_name_a_full_node_until_a_slot_is_free() {
    for is_bootnode in [false, true] {
        let hub = hub(2);
        hub.mine(3, 0);
        let mut homes = vec![Node::with_peers(&[&hub]), Node::with_peers(&[&hub])];
        follow(&homes, &hub);
        until("the hub is full", || hub.warns("all 2 slots"));
        let before = numbers(&hub);

        let neighbour = Node::with_peers(&[]);
        neighbour.mine(1, 1);
        let link = Node::start(None, |config| {
            config.peers = vec![neighbour.address()];
            let list = if is_bootnode { &mut config.bootnodes } else { &mut config.peers };
            list.push(hub.address());
        });
        until("the site knows why it is apart", || {
            link.warns("rejects this node (it is full)") && link.has_exactly(&[&neighbour])
        });
        assert!(has_condition(&link, "rejected") && !link.warns("key"));
        assert_eq!(numbers(&hub), before, "a home was evicted");

        homes.pop();
        follow(&[neighbour], &hub);
        until("the condition ends", || !has_condition(&link, "rejected"));
    }
}

#[test]
fn new_node_gets_the_spec_from_a_full_node_and_waits_for_its_chain() {
    let hub = hub(1);
    hub.mine(3, 0);
    let home = [Node::with_peers(&[&hub])];
    follow(&home, &hub);
    let spec = hub.chain.reader().spec();
    let invitation = Invitation::new(spec.chain_id(), &hub.address().parse().unwrap()).unwrap();
    let fetched = hub.runtime.block_on(fetch_spec(&invitation, None));
    assert_eq!(fetched.unwrap().spec.chain_id(), spec.chain_id());

    let new = Node::with_peers(&[&hub]);
    until("the new node waits", || new.warns("(it is full), so mining waits"));
    // The remedy of `full`: a manual peer needs no slot.
    assert_eq!(hub.runtime.block_on(hub.network.add_peer(&new.address())), Ok(true));
    let new = [new];
    follow(&new, &hub);
    until("the condition ends", || !has_condition(&new[0], "rejected"));
}

#[test]
fn peers_of_one_hub_leave_the_slots_of_a_second_to_its_own_peers() {
    let first = hub(4);
    first.mine(3, 0);
    let second = Node::start(None, |config| config.inbound_slots = 4);
    let address = second.address();
    let added = first.network.add_peer(&address);
    assert_eq!(first.runtime.block_on(added), Ok(true));
    let class: Vec<_> = (0..4).map(|_| Node::with_peers(&[&first])).collect();
    follow(&class, &first);
    until("the class has discovered the second hub", || second.peers().len() >= 3);
    let others: Vec<_> = (0..3).map(|_| Node::with_peers(&[&second])).collect();
    let has = |hub: &Node, node: &Node| hub.peers().iter().any(|it| it.peer_id == node.id());
    until("each node has its own hub", || {
        others.iter().all(|it| has(&second, it)) && class.iter().all(|it| has(&first, it))
    });
}

#[test]
fn second_connection_of_a_peer_takes_nobodys_slot() {
    let hub = Node::start(None, |config| {
        config.inbound_slots = 3;
        config.listen.push(([127, 0, 0, 1], 0).into());
    });
    until("both ports are open", || hub.network.listen_addresses().len() == 2);
    let addresses = hub.network.listen_addresses();
    let addresses = addresses.iter().map(|it| it.split("/p2p/").next().unwrap().to_owned());
    let mut homes = Vec::new();
    for count in 1..=3 {
        assert!(!has_condition(&hub, "full"));
        homes.push(Node::start(None, |config| config.peers = addresses.clone().collect()));
        until("the home connects", || hub.peers().len() == count);
        assert!(!has_condition(&homes[count - 1], "rejected"));
    }
}
