//! Tests of allowed peers and link shaping.

use super::*;

/// Links the nodes in a line, in which each dials the next.
fn link_in_line(nodes: &[Node]) {
    for (at, node) in nodes.iter().enumerate() {
        let before = at.checked_sub(1).map(|at| nodes[at].id());
        let after = nodes.get(at + 1).map(Node::address);
        node.allow(&before.into_iter().chain(after).collect::<Vec<_>>());
    }
    until("the line is linked", || {
        nodes.iter().map(|node| node.peers().len()).sum::<usize>() == 2 * (nodes.len() - 1)
    });
}

#[test]
fn only_allowed_peers_connect_until_the_restriction_is_lifted() {
    let nodes = [(); 3].map(|()| Node::isolated());
    let [a, b, c] = &nodes;
    link_in_line(&nodes);
    // Neither a manual peer nor a list on one end alone makes a link.
    a.runtime.block_on(a.network.add_peer(&c.address())).unwrap();
    c.allow(&[a.address(), b.id(), c.id()]);
    a.mine(3, 0);
    follow(&nodes, a);
    sleep(ms(1_000));
    assert!(a.has_exactly(&[b]) && b.has_exactly(&[a, c]) && c.has_exactly(&[b]));
    let listed = c.network.controls().allowed.unwrap();
    assert_eq!(listed.iter().map(ToString::to_string).collect::<Vec<_>>(), [a.address(), b.id()]);

    let ban = BanTarget::Peer(b.id().parse().unwrap());
    assert!(!a.runtime.block_on(a.network.ban(ban, u64::MAX)));

    a.runtime.block_on(a.network.set_allowed_peers(None)).unwrap();
    assert_eq!(a.network.controls().allowed, None);
    until("the third link exists", || a.has_exactly(&[b, c]));
    a.allow(&[]);
    assert!(a.peers().is_empty());
    until("both peers notice", || b.has_exactly(&[c]) && c.has_exactly(&[b]));
}

/// Idle nodes with allowed peers tick slowly, and omit a status that a response has replaced.
#[test]
fn idle_nodes_learn_the_tips_of_their_peers_without_polls() {
    let nodes = [(); 3].map(|()| Node::isolated());
    link_in_line(&nodes);
    let sees = |node: &Node, height| node.peers().iter().all(|peer| peer.height == height);
    let all_see = |height| nodes.iter().all(|node| sees(node, height));
    let middle = nodes[1].chain.handle();
    // Polls alone, one per 30 s, would exceed the timeout.
    let start = Instant::now();
    for (height, miner) in (1..=6).zip(nodes.iter().cycle()) {
        miner.mine(1, 0);
        let tip = miner.tip();
        follow(&nodes, miner);
        until("both ends of each link know", || all_see(height));
        middle.invalidate_block_blocking(tip).unwrap();
        until("the lower tip is reported", || sees(&nodes[0], height - 1));
        middle.reconsider_block_blocking(tip).unwrap();
        until("the higher tip is reported", || all_see(height));
    }
    assert!(start.elapsed() < TIMEOUT);
}

#[test]
fn line_converges_after_each_cut_and_heal() {
    let nodes = [(); 4].map(|()| Node::isolated());
    let [a, b, c, d] = &nodes;
    link_in_line(&nodes);
    // The branches are shorter and longer than what is announced block by block.
    for (round, length) in [1, 3, 20, 1, 2, 12].into_iter().enumerate() {
        b.allow(&[a.id()]);
        c.allow(&[d.address()]);
        let (winner, loser) = if round % 2 == 0 { (a, d) } else { (d, a) };
        loser.mine(length, 1);
        winner.mine(length + 1, 2);
        until("each side agrees", || a.tip() == b.tip() && c.tip() == d.tip());
        assert_ne!(b.tip(), c.tip());
        let mut heals = [(b, [a.id(), c.address()]), (c, [b.id(), d.address()])];
        heals.rotate_left(round / 3);
        for (node, peers) in heals {
            node.allow(&peers);
        }
        follow(&nodes, winner);
    }
}

#[test]
fn hub_has_all_allowed_peers_in_its_mesh() {
    let hub = Node::isolated();
    let leaves: Vec<_> = (0..32).map(|_| Node::isolated()).collect();
    hub.allow(&leaves.iter().map(Node::id).collect::<Vec<_>>());
    for leaf in &leaves {
        leaf.allow(&[hub.address()]);
    }
    until("all leaves are linked", || hub.peers().len() == leaves.len());
    leaves[0].mine(1, 0);
    follow(&leaves, &leaves[0]);
    let mesh = || hub.network.status().borrow().metrics.mesh_blocks;
    until("the mesh is complete", || mesh() == leaves.len());
}

#[test]
fn latency_delays_what_a_node_sends_on_an_open_connection() {
    let nodes = [(); 3].map(|()| Node::isolated());
    link_in_line(&nodes);
    nodes[0].shape(&format!("{},latency=300ms", nodes[1].id()));
    nodes[1].shape("*,latency=200ms,bandwidth=1mbit");
    let start = Instant::now();
    nodes[0].mine(1, 0);
    follow(&nodes, &nodes[0]);
    // Load can only add to this.
    assert!(start.elapsed() >= ms(500));
    nodes[0].mine(50, 0);
    follow(&nodes, &nodes[0]);
}

/// Sync would not fetch these blocks, since their branch has no more work than the peer's.
#[test]
fn rival_branch_with_equal_work_reaches_the_peer() {
    let nodes = [(); 2].map(|()| Node::isolated());
    let [a, b] = &nodes;
    link_in_line(&nodes);
    a.mine(1, 0);
    follow(&nodes, a);
    let fork = a.tip();
    a.mine(2, 1);
    follow(&nodes, a);
    // A new attempt covers a branch that was published before the peer had subscribed.
    for salt in 2..50 {
        let mut end = fork;
        for _ in 0..2 {
            let block = a.chain.block_on(end, Vec::new(), salt);
            a.chain.submit(&block).unwrap();
            end = block.hash();
        }
        a.chain.handle().prefer_block_blocking(end).unwrap();
        sleep(ms(50) * salt);
        if b.chain.reader().block(&end).unwrap().is_some() {
            return;
        }
    }
    panic!("no rival branch arrived");
}

#[test]
fn rejected_node_is_meeting_its_peer_until_the_list_expires() {
    let old = Node::with_peers(&[]);
    old.allow(&[]);
    let lease = |time| old.runtime.block_on(old.network.lease_allowed_peers(time));
    assert!(lease(TIMEOUT));
    let new = Node::with_peers(&[&old]);
    until("the node is rejected", || {
        new.warns("closes the connection") && new.warns("mining waits for its chain")
    });
    let is_waiting = || new.network.sync_progress(new.chain.reader()).connecting;
    assert!(is_waiting());

    assert!(lease(Duration::ZERO));
    until("the list has expired", || new.has_exactly(&[&old]));
    old.mine(1, 0);
    until("the wait ends", || !is_waiting());
    assert!(!lease(TIMEOUT));
    old.allow(&[]);
    assert!(lease(TIMEOUT));
}
