//! A block crosses a slow link only once. The tests assert on bytes and never on time, so that a
//! busy machine does not fail them. `benches/network/slow_link.rs` measures the time.

use std::time::Duration;

use test_support::shaped_network::{FLAGS, Link, MinedBlock, Network};

use crate::support::Node;

const LARGE_BLOCK: u64 = 480_000;
const SMALL_BLOCK: u64 = 60_000;
/// Bytes allowed for statuses and pings, which are significant only next to a small block.
const STATUS_ALLOWANCE: u64 = 4_000;
/// Timeout for the block to reach every node: three times what the slowest test needs.
const TIMEOUT: Duration = Duration::from_secs(180);

fn link(kbit_per_second: u64) -> Link {
    Link { bandwidth: Some(kbit_per_second * 1_000), latency: Duration::from_millis(50) }
}

/// Starts `count` isolated nodes, which run until the returned processes are dropped.
fn start(count: usize, link: Link) -> (Vec<Node>, Network) {
    let started = |_| {
        let mut node = Node::on_loopback("regtest", &FLAGS);
        node.up(&[]);
        node
    };
    let nodes: Vec<Node> = (0..count).map(started).collect();
    let network = Network::new(nodes.iter().map(Node::client).collect(), link);
    (nodes, network)
}

/// Asserts that every node gets `block`, and receives at most 1.2 times its size plus `allowance`.
#[track_caller]
fn assert_arrives_once(network: &Network, block: &MinedBlock, allowance: u64) {
    let transfer = network.measure(block, TIMEOUT);
    assert!(
        transfer.arrival.is_some(),
        "the block did not reach every node within {TIMEOUT:?}: {:?}",
        transfer.traffic
    );
    for (node, traffic) in transfer.traffic.iter().enumerate() {
        assert!(
            traffic.bytes() <= block.size * 12 / 10 + allowance,
            "node {node} got {:.2} times the block's {} bytes: {:?}",
            traffic.bytes() as f64 / block.size as f64,
            block.size,
            transfer.traffic
        );
    }
}

#[test]
fn block_that_takes_over_ten_seconds_is_sent_once_without_penalty() {
    let link = link(300);
    let (_nodes, network) = start(2, link);
    network.connect(&[(0, 1)]);
    let block = network.mine(LARGE_BLOCK);
    assert!(link.sending_time(block.size) > Duration::from_secs(10));
    assert_arrives_once(&network, &block, 0);
    for node in 0..2 {
        let peers = network.peers(node);
        let scores: Vec<_> = peers.iter().map(|peer| peer["score"].as_f64()).collect();
        assert_eq!(scores, [Some(0.0)], "scores of the peers of node {node}");
    }
}

/// Each Yamux frame takes 13 s, so pings and statuses time out behind the block.
#[test]
fn block_crosses_the_slowest_link_once() {
    let (_nodes, network) = start(2, link(10));
    network.connect(&[(0, 1)]);
    let block = network.mine(SMALL_BLOCK + 15_000);
    assert_arrives_once(&network, &block, STATUS_ALLOWANCE);
}

/// The last node requests the transactions while the middle node is still receiving them.
#[test]
fn block_reaches_each_node_of_a_line_once() {
    let (_nodes, network) = start(3, link(1_000));
    network.connect(&[(0, 1), (1, 2)]);
    let block = network.mine(LARGE_BLOCK);
    assert_arrives_once(&network, &block, 0);
}

/// Each receiver has two peers that announce the block.
#[test]
fn block_reaches_each_node_of_a_triangle_once() {
    let (_nodes, network) = start(3, link(1_000));
    network.connect(&[(0, 1), (0, 2), (1, 2)]);
    let block = network.mine(LARGE_BLOCK);
    assert_arrives_once(&network, &block, 0);
}

/// A response that is slow but still arriving must not count as stalled.
#[test]
fn sync_downloads_a_block_once_from_two_slow_peers() {
    let link = link(500);
    let (_nodes, network) = start(3, link);
    let block = network.mine(LARGE_BLOCK);
    assert!(link.sending_time(block.size) > Duration::from_secs(4));
    network.copy_block(&block.hash, [1]);
    network.allow(&[(0, 2), (1, 2)]);
    assert_arrives_once(&network, &block, 0);
}

/// Without latency, both peers' compact blocks often arrive before sync has requested the block.
#[test]
fn block_that_two_new_peers_announce_is_downloaded_once() {
    let latency = Duration::ZERO;
    let (_nodes, network) = start(3, Link { latency, ..link(2_000) });
    let block = network.mine(LARGE_BLOCK);
    network.copy_block(&block.hash, [1]);
    network.allow(&[(0, 2), (1, 2)]);
    assert_arrives_once(&network, &block, 0);
}

/// A status that reports the new tip must not start a download while gossip delivers the block.
#[test]
fn small_block_is_not_also_downloaded() {
    let (_nodes, network) = start(2, link(200));
    network.connect(&[(0, 1)]);
    let block = network.mine(SMALL_BLOCK);
    assert_arrives_once(&network, &block, STATUS_ALLOWANCE);
}

#[test]
fn burst_of_small_blocks_is_sent_once() {
    let (_nodes, network) = start(2, link(500));
    network.connect(&[(0, 1)]);
    let blocks = network.mine_burst(LARGE_BLOCK, 10);
    assert_arrives_once(&network, &blocks, 0);
}
