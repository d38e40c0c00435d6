//! A new node joins a long chain of small blocks, most of which arrive in ranges. The tests assert
//! on counts and never on time.

use std::io::BufWriter;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Encode;
use quarry_node::write_record;
use serde_json::json;
use tempfile::NamedTempFile;
use test_support::block;

use crate::support::{Node, eventually};

/// A regtest address outside the test wallets.
const EXTERNAL_ADDRESS: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";
/// The start of each record in a block file of regtest.
const MAGIC: [u8; 4] = [0xfa, 0xbf, 0xb5, 0xda];
/// The headers of one response. The first response is never a range.
const RESPONSE: u32 = 2_000;
/// Seconds within which every join ends, also on a busy machine.
const TIMEOUT: u64 = 300;

fn stopped_node() -> Node {
    let log = "info,quarry::network::sync=debug";
    Node::on_loopback("regtest", &["--log-level", log]).with_shipped_limits()
}

fn start(flags: &[&str]) -> Node {
    let mut node = stopped_node();
    node.up(flags);
    node
}

/// Starts a node with `count` empty blocks. Those of another `miner` differ from the first one on.
fn start_with_blocks(count: u32, miner: &str) -> Node {
    let spec = ChainSpec::regtest();
    let file = NamedTempFile::new().expect("a file can be created");
    let mut writer = BufWriter::new(file.as_file());
    let mut parent = spec.genesis_block().header;
    for height in 1..=count {
        let coinbase = block::coinbase(height, miner.as_bytes(), block::to_us(0));
        let mined = block::mine(&spec, parent.hash(), parent.time + 10, vec![coinbase]);
        write_record(&mut writer, MAGIC, &mined.to_bytes()).expect("the file is writable");
        parent = mined.header;
    }
    writer.into_inner().expect("the file is writable");

    let mut node = stopped_node();
    node.ok(&["import-blocks", file.path().to_str().expect("the path is text")]);
    node.up(&[]);
    node
}

fn connect(node: &Node, peer: &Node) {
    node.call("addnode", &[&peer.peer_address(), "onetry"]);
}

fn await_chain(node: &Node, peer: &Node) {
    let tip = peer.tip();
    eventually(TIMEOUT, "the node has the tip", || node.tip() == tip);
}

/// Limits what `node` sends to each peer.
fn throttle(node: &Node, kbit_per_second: u32) {
    let rules = json!([{ "peer": "*", "latency": 50, "bandwidth": kbit_per_second * 1_000 }]);
    node.call("setlinks", &[&rules.to_string()]);
}

/// The number of blocks in all responses whose log lines have this `message`.
fn blocks_in(node: &Node, message: &str) -> u32 {
    let log = node.log();
    let words = log.lines().filter(|line| line.contains(message)).flat_map(str::split_whitespace);
    words.filter_map(|word| word.strip_prefix("blocks=")?.parse::<u32>().ok()).sum()
}

fn blocks_in_ranges(node: &Node) -> u32 {
    blocks_in(node, "range received")
}

fn assert_no_penalty(node: &Node) {
    let peers = node.call("getpeerinfo", &[]);
    let peers = peers.as_array().expect("a list");
    assert!(!peers.is_empty() && peers.iter().all(|peer| peer["score"] == json!(0.0)), "{peers:?}");
}

#[test]
fn payments_in_ranges_reach_the_chain_and_the_wallet() {
    let source = start(&[]);
    let miner = source.ok(&["create-wallet"]);
    source.generate(101, miner.strip_prefix("New address: ").expect("the address"));
    source.generate(RESPONSE + 500, EXTERNAL_ADDRESS);
    let mut node = start(&[]);
    let payee = node.ok(&["create-wallet"]);
    let payee = payee.strip_prefix("New address: ").expect("the address");
    for _ in 0..3 {
        source.call("sendtoaddress", &[payee, "1"]);
        source.generate(100, EXTERNAL_ADDRESS);
    }

    connect(&node, &source);
    await_chain(&node, &source);
    assert_eq!(blocks_in_ranges(&node), 901);
    assert_eq!(node.call("getbalance", &[]).as_f64(), Some(3.0));
    eventually(TIMEOUT, "the node is synced", || {
        node.call("getblockchaininfo", &[])["initialblockdownload"] == false
    });
    assert_no_penalty(&node);
    node.stop();
    node.assert_consistent();
}

#[test]
fn ranges_follow_the_presync_of_the_minimum_chain_work() {
    let source = start_with_blocks(3 * RESPONSE, "team");
    // A block of regtest has the work of two hashes.
    let minimum = format!("{:064x}", 2 * (RESPONSE + 1_000));
    let node = start(&["--minimum-chain-work", &minimum]);
    connect(&node, &source);
    await_chain(&node, &source);
    assert_eq!(blocks_in_ranges(&node), RESPONSE);
    assert_no_penalty(&node);
}

#[test]
fn ranges_follow_a_fork_that_is_deeper_than_a_response() {
    let source = start_with_blocks(4 * RESPONSE, "team");
    let mut node = start_with_blocks(RESPONSE + 100, "other");
    connect(&node, &source);
    await_chain(&node, &source);
    assert!(blocks_in_ranges(&node) >= RESPONSE);
    assert_no_penalty(&node);
    node.stop();
    node.assert_consistent();
}

#[test]
fn one_of_twelve_peers_sends_the_ranges() {
    let peers: Vec<_> = (0..12).map(|_| start_with_blocks(RESPONSE + 1_000, "team")).collect();
    let mut flags = Vec::new();
    for peer in &peers {
        flags.extend(["--peer".to_owned(), peer.peer_address()]);
    }

    let node = start(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    await_chain(&node, &peers[0]);
    assert_eq!(blocks_in_ranges(&node), 1_000);
    assert_no_penalty(&node);
}

/// Lets a node join from a slow peer, and calls `fail` while that peer is sending a range. A second
/// peer must deliver the rest.
fn join_from_a_failing_peer(fail: impl FnOnce(&mut Node)) {
    let mut failing = start_with_blocks(4 * RESPONSE, "team");
    let other = start_with_blocks(4 * RESPONSE, "team");
    let node = start(&["--allow-peer", "none"]);
    let allow = |peers: &[&Node]| {
        let addresses: Vec<_> = peers.iter().map(|peer| peer.peer_address()).collect();
        node.call("setallowedpeers", &[&json!(addresses).to_string()]);
    };

    throttle(&failing, 200);
    allow(&[&failing]);
    eventually(TIMEOUT, "a range is requested", || node.log().contains("with_blocks=true"));
    fail(&mut failing);

    allow(&[&failing, &other]);
    await_chain(&node, &other);
    assert!(blocks_in_ranges(&node) >= RESPONSE);
}

#[test]
fn second_peer_takes_over_from_one_that_leaves() {
    join_from_a_failing_peer(|peer| {
        peer.call("setnetworkactive", &["false"]);
    });
}

#[cfg(target_os = "linux")]
#[test]
fn second_peer_takes_over_from_one_that_stalls() {
    join_from_a_failing_peer(|peer| peer.process().signal("-STOP"));
}

/// The first response's blocks are requested by hash, and take over a minute.
#[test]
fn each_block_crosses_a_link_of_64_kbit_once() {
    let source = start_with_blocks(3 * RESPONSE, "team");
    let node = start(&[]);
    throttle(&source, 64);
    throttle(&node, 64);
    connect(&node, &source);
    await_chain(&node, &source);
    assert_eq!(blocks_in(&node, "blocks received"), RESPONSE);
    assert_eq!(blocks_in_ranges(&node), 2 * RESPONSE);
    assert_no_penalty(&node);
}
