//! Tests of the controls, with whole network tasks on loopback.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::*;
use crate::chain::testing::TestChain;
use crate::mempool::testing::Running;
use crate::network::testing::ms;
use crate::network::{BanTarget, Controls, NetworkConfig, NetworkHandle, PeerInfo};

/// Upper bound on every wait, to turn a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(120);

struct Node {
    network: NetworkHandle,
    runtime: Runtime,
    _mempool: Running,
    chain: TestChain,
    _dir: TempDir,
}

impl Node {
    /// Starts a node that allows no peers.
    fn isolated() -> Self {
        let chain = TestChain::new();
        let handle = chain.handle().clone();
        let mempool = Running::over(&chain);
        let dir = TempDir::new().unwrap();
        let mut config = NetworkConfig::new(dir.path(), vec![([127, 0, 0, 1], 0).into()]);
        config.mdns = false;
        let controls = Controls {
            allowed: Some(vec![AllowedPeer::Nobody]),
            links: Vec::new(),
        };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let (network, _) = {
            let _entered = runtime.enter();
            let cancel = CancellationToken::new();
            spawn_with_controls(config, handle, mempool.handle().clone(), cancel, controls).unwrap()
        };
        until("the node listens", || {
            !network.listen_addresses().is_empty()
        });
        Self {
            network,
            runtime,
            _mempool: mempool,
            chain,
            _dir: dir,
        }
    }

    fn id(&self) -> String {
        self.network.local_peer_id().into()
    }

    fn address(&self) -> String {
        self.network.listen_addresses().remove(0)
    }

    fn allow(&self, peers: &[String]) {
        let peers = peers.iter().map(|peer| peer.parse().unwrap()).collect();
        let done = self.network.set_allowed_peers(Some(peers));
        self.runtime.block_on(done).unwrap();
    }

    fn shape(&self, rule: &str) {
        let rules = vec![rule.parse().unwrap()];
        self.network.set_links(rules, None).unwrap();
    }

    fn peers(&self) -> Vec<PeerInfo> {
        self.runtime.block_on(self.network.peers())
    }

    fn has_exactly(&self, expected: &[&Self]) -> bool {
        let peers = self.peers();
        let has = |other: &&Self| peers.iter().any(|peer| peer.peer_id == other.id());
        peers.len() == expected.len() && expected.iter().all(has)
    }

    fn tip(&self) -> BlockHash {
        self.chain.reader().tip().hash
    }

    /// Mines `count` blocks that differ from those with another `salt`.
    fn mine(&self, count: u32, salt: u32) {
        for _ in 0..count {
            let block = self.chain.block_on(self.tip(), Vec::new(), salt);
            self.chain.submit(&block).unwrap();
        }
    }
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "timed out waiting until {what}");
        sleep(ms(2));
    }
}

fn follow(nodes: &[Node], leader: &Node) {
    until("all nodes follow", || {
        nodes.iter().all(|node| node.tip() == leader.tip())
    });
}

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
    a.runtime
        .block_on(a.network.add_peer(&c.address()))
        .unwrap();
    c.allow(&[a.address(), b.id(), c.id()]);
    a.mine(3, 0);
    follow(&nodes, a);
    sleep(ms(1_000));
    assert!(a.has_exactly(&[b]) && b.has_exactly(&[a, c]) && c.has_exactly(&[b]));
    let listed = c.runtime.block_on(c.network.allowed_peers()).unwrap();
    assert_eq!(
        listed.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [a.address(), b.id()]
    );

    let ban = BanTarget::Peer(b.id().parse().unwrap());
    assert!(!a.runtime.block_on(a.network.ban(ban, u64::MAX)));

    a.runtime
        .block_on(a.network.set_allowed_peers(None))
        .unwrap();
    assert_eq!(a.runtime.block_on(a.network.allowed_peers()), None);
    until("the third link exists", || a.has_exactly(&[b, c]));
    a.allow(&[]);
    assert!(a.peers().is_empty());
    until("both peers notice", || {
        b.has_exactly(&[c]) && c.has_exactly(&[b])
    });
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
        until("each side agrees", || {
            a.tip() == b.tip() && c.tip() == d.tip()
        });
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
fn hub_relays_to_more_peers_than_its_slots_and_its_mesh() {
    let hub = Node::isolated();
    let leaves: Vec<_> = (0..32).map(|_| Node::isolated()).collect();
    hub.allow(&leaves.iter().map(Node::id).collect::<Vec<_>>());
    for leaf in &leaves {
        leaf.allow(&[hub.address()]);
    }
    until("all leaves are linked", || {
        hub.peers().len() == leaves.len()
    });
    leaves[0].mine(1, 0);
    follow(&leaves, &leaves[0]);
    assert_eq!(
        hub.network.status().borrow().metrics.mesh_blocks,
        0,
        "no peer waits for a mesh"
    );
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
