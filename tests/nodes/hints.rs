//! Signature hints during sync. Peers that lack version 2 of the blocks protocol are tested in
//! `tests/network/blocks_versions.rs`.

use std::cell::RefCell;

use quarry_chain::storage::Store;
use quarry_core::consensus::ChainSpec;

use crate::support::{Node, eventually};

/// A regtest address outside the test wallets.
const EXTERNAL_ADDRESS: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";
/// Blocks with one transaction each, at the end of the chain.
const PAYMENTS: usize = 3;
const WARNING: &str = "wrong signature hints";

fn node() -> Node {
    let log = "info,quarry::network::sync::driver::block_responses=debug";
    Node::on_loopback("regtest", &["--no-mine", "--log-level", log])
}

fn mine_payments(node: &Node) {
    for _ in 0..PAYMENTS {
        node.call("sendtoaddress", &[EXTERNAL_ADDRESS, "1"]);
        node.generate(1, EXTERNAL_ADDRESS);
    }
}

/// Returns a stopped node whose chain ends in [`PAYMENTS`] blocks with signatures.
fn source() -> Node {
    let mut node = node();
    node.up(&[]);
    let address = node.ok(&["create-wallet"]);
    let address = address.strip_prefix("New address: ").expect("the address");
    node.generate(110, address);
    mine_payments(&node);
    node.stop();
    node
}

/// Replaces the hints of each block of a stopped node, and returns the previous ones.
fn rewrite_hints(node: &Node, change: impl Fn(Vec<u8>) -> Vec<u8>) -> Vec<Vec<u8>> {
    let spec = ChainSpec::regtest();
    let store = Store::open(&node.database(), &spec.chain_id(), &spec.to_toml());
    let store = store.expect("the database opens");
    let previous = RefCell::new(Vec::new());
    let rewritten = store.rewrite_hints(|hints| {
        previous.borrow_mut().push(hints.clone());
        change(hints)
    });
    rewritten.expect("the database is writable");
    previous.into_inner()
}

fn stored_hints(node: &Node) -> Vec<Vec<u8>> {
    rewrite_hints(node, |hints| hints)
}

fn falsify(mut hints: Vec<u8>) -> Vec<u8> {
    hints[31] ^= 1;
    hints
}

/// Starts a new node and waits until it has the chain of the running `peer`.
fn synced_from(peer: &Node) -> Node {
    let mut node = node();
    node.up(&["--peer", &peer.peer_address()]);
    eventually(60, "the new node has the tip", || node.tip() == peer.tip());
    node
}

/// Sums a field of the log lines about blocks responses.
fn received(node: &Node, field: &str) -> usize {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains("blocks received"));
    let words = lines.flat_map(str::split_whitespace);
    let values = words.filter_map(|word| word.strip_prefix(field)?.strip_prefix('='));
    let numbers = values.map(|value| value.parse::<usize>().expect("a number"));
    numbers.sum()
}

/// ```text
/// a ── b      then      b ── c
/// ```
#[test]
fn sync_passes_hints_on() {
    let mut a = source();
    let hints = stored_hints(&a);
    assert_eq!(hints.len(), PAYMENTS);
    a.up(&[]);
    let mut b = synced_from(&a);
    a.stop();
    let mut c = synced_from(&b);
    for node in [&mut b, &mut c] {
        node.stop();
        assert!(received(node, "hint_bytes") >= hints.concat().len());
        assert!(!node.log().contains(WARNING));
        assert_eq!(stored_hints(node), hints);
    }
}

#[test]
fn blocks_stored_without_hints_are_served_without() {
    let mut a = source();
    let hints = rewrite_hints(&a, |_| Vec::new());
    a.up(&[]);
    let mut b = synced_from(&a);
    b.stop();
    assert!(received(&b, "blocks") >= PAYMENTS);
    assert_eq!(received(&b, "hint_bytes"), 0);
    assert!(!b.log().contains(WARNING));
    assert_eq!(stored_hints(&b), hints, "the receiver computes the hints");
}

#[test]
fn peer_with_wrong_hints_loses_its_hints_and_nothing_else() {
    let mut liar = source();
    let hints = rewrite_hints(&liar, falsify);
    liar.up(&[]);
    let mut node = synced_from(&liar);
    eventually(60, "the wrong hints are logged", || node.log().contains(WARNING));
    assert_eq!(node.call("getconnectioncount", &[]), 1);
    let peers = node.call("getpeerinfo", &[]);
    assert_eq!(peers[0]["score"].as_f64(), Some(0.0), "{peers}");

    // After a reconnect, the node still downloads from the peer, but does not ask for hints.
    node.call("setnetworkactive", &["false"]);
    eventually(60, "the nodes disconnect", || liar.call("getconnectioncount", &[]) == 0);
    let hint_bytes = received(&node, "hint_bytes");
    mine_payments(&liar);
    // Gossip could still deliver the latest blocks, but not this many.
    liar.generate(20, EXTERNAL_ADDRESS);
    node.call("setnetworkactive", &["true"]);
    eventually(60, "the node catches up", || node.tip() == liar.tip());
    node.stop();
    assert_eq!(received(&node, "hint_bytes"), hint_bytes);
    assert_eq!(node.log().matches(WARNING).count(), 1);
    assert_eq!(stored_hints(&node)[..PAYMENTS], hints);
    node.assert_consistent();
}
