//! QUIC and TCP, IPv6 and IPv4, configured external addresses, and Kademlia discovery.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use libp2p::identity::Keypair;
use quarry_core::primitives::unix_now;
use quarry_network::Config;
use quarry_network::wire::{Request, Response};
use serde_json::json;
use tempfile::TempDir;
use test_support::harness::skipped;
use test_support::node::{DataDir, LIMIT, Node, agree, holds_within, spec, until};

use crate::mock_peer::{MockPeer, honest};

async fn with_quic(change: impl FnOnce(&mut Config)) -> Node {
    Node::start_with(spec(), None, |config| {
        config.quic = true;
        change(config);
    })
    .await
}

/// Returns the transport of the node's only connection.
async fn transport(node: &Node) -> String {
    let peers = node.network.peers().await;
    assert_eq!(peers.len(), 1);
    peers[0].transport.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn quic_nodes_use_quic_and_others_use_tcp() {
    let a = with_quic(|_| {}).await;
    let by_quic = a.address_like("/ip4/127.0.0.1/udp/", "/quic-v1");
    let b = with_quic(|config| config.peers = vec![by_quic.clone()]).await;
    until("the nodes connect", || a.peers() == 1 && b.peers() == 1).await;
    assert_eq!(transport(&a).await, "quic-v1");
    assert_eq!(transport(&b).await, "quic-v1");
    a.mine(0, 3_000).await;
    agree("a large block passes", &[&a, &b]).await;
    b.mine(1, 0).await;
    agree("a block propagates in the other direction", &[&a, &b]).await;
    let block = 3_000 * 34;
    assert!(a.network.traffic().sent > block && b.network.traffic().received > block);

    let c =
        Node::start_with(spec(), None, |config| config.peers = vec![by_quic, a.address()]).await;
    until("the third is connected", || a.peers() == 2 && c.peers() == 1).await;
    assert_eq!(transport(&c).await, "tcp");
    agree("the new node syncs", &[&a, &c]).await;
    for node in [a, b, c] {
        node.stop().await;
    }
}

/// Creates a data directory whose address book lists `peer` at these addresses.
fn datadir_with_peer(peer: &Node, addresses: &[String]) -> DataDir {
    let dir = TempDir::new().expect("a directory can be created");
    let id = peer.network.local_peer_id();
    let now = unix_now();
    let known = json!({ "addresses": addresses, "last_seen": now, "reached": now });
    let file = json!({ "version": 1, "peers": { id: known } });
    std::fs::write(dir.path().join("peers.json"), file.to_string())
        .expect("the file is accessible");
    DataDir { dir, port: 0 }
}

fn without_id(address: &str) -> String {
    let (address, _) = address.split_once("/p2p/").expect("an id");
    address.to_owned()
}

/// If a peer has both addresses, QUIC is tried first, with TCP as the fallback when UDP is blocked.
#[tokio::test(flavor = "multi_thread")]
async fn quic_is_preferred_with_tcp_fallback() {
    let a = with_quic(|_| {}).await;
    let by_tcp = without_id(&a.address());
    let by_quic = without_id(&a.address_like("/ip4/127.0.0.1/udp/", "/quic-v1"));
    // A bound socket that never responds, to simulate blocked UDP.
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("it is bound").port();
    let dead = format!("/ip4/127.0.0.1/udp/{port}/quic-v1");
    for (quic, addresses, expected) in [
        (true, [by_tcp.clone(), by_quic.clone()], "quic-v1"),
        (true, [by_tcp.clone(), dead], "tcp"),
        (false, [by_quic, by_tcp], "tcp"),
    ] {
        let datadir = datadir_with_peer(&a, &addresses);
        let b = Node::start_with(spec(), Some(datadir), |config| config.quic = quic).await;
        let took = until("the nodes connect", || b.peers() == 1).await;
        println!("{expected} after {took:?}");
        assert_eq!(transport(&b).await, expected, "{addresses:?}");
        b.stop().await;
        until("the peer disconnects", || a.peers() == 0).await;
    }
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_connect_over_ipv6_with_tcp_and_quic() {
    let Ok(probe) = TcpListener::bind("[::1]:0") else {
        return skipped("QUIC and TCP by IPv6", "this machine has no IPv6, not even ::1");
    };
    drop(probe);
    let sixth: SocketAddr = "[::1]:0".parse().expect("an address");
    let a = with_quic(|config| config.listen.push(sixth)).await;
    for (part, expected) in [("/tcp/", "tcp"), ("/quic-v1", "quic-v1")] {
        let there = a.address_like("/ip6/::1/", part);
        let b = with_quic(|config| {
            config.listen.push(sixth);
            config.peers = vec![there];
        })
        .await;
        until("the nodes connect", || b.peers() == 1).await;
        let peer = &b.network.peers().await[0];
        assert!(peer.address.starts_with("/ip6/::1/"), "{peer:?}");
        assert_eq!(peer.transport, expected);
        a.mine(u32::from(expected == "tcp"), 0).await;
        agree("blocks pass", &[&a, &b]).await;
        b.stop().await;
        until("the peer disconnects", || a.peers() == 0).await;
    }
    a.stop().await;
}

/// A configured external address comes first in address responses.
#[tokio::test(flavor = "multi_thread")]
async fn configured_external_address_is_advertised() {
    let node = Node::start_with(spec(), None, |config| {
        config.external = vec!["203.0.113.5:7667".into()];
    })
    .await;
    let advertised = format!("/ip4/203.0.113.5/tcp/7667/p2p/{}", node.network.local_peer_id());
    until("the external address appears in the status", || {
        node.network.status().borrow().external == [advertised.clone()]
    })
    .await;
    let key = Keypair::generate_ed25519();
    let peer = MockPeer::connect(node.socket(), &key, honest(node.chain.reader())).await;
    until("the nodes connect", || node.peers() == 1).await;
    let answer =
        peer.send_and_receive(&node.spec.chain_id().short(), &Request::Addresses(64)).await;
    let Some(Response::Addresses(list)) = answer else {
        panic!("{answer:?}");
    };
    let first = &list[0];
    let id: libp2p::PeerId = node.network.local_peer_id().parse().expect("an id");
    assert_eq!(first.peer, id.to_bytes());
    let address = libp2p::Multiaddr::try_from(first.address.clone()).expect("an address");
    assert_eq!(address.to_string(), "/ip4/203.0.113.5/tcp/7667");
    node.stop().await;
}

/// ```text
/// b ── a ── c      b and c know only a, and address exchange is off: Kademlia connects them
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn peers_are_found_by_kademlia() {
    let node = async |peers: Vec<String>, kademlia| {
        Node::start_with(spec(), None, |config| {
            config.kademlia = kademlia;
            config.bootnodes = peers;
        })
        .await
    };
    let a = node(Vec::new(), true).await;
    let b = node(vec![a.address()], true).await;
    let c = node(vec![a.address()], true).await;
    // A node with Kademlia off is neither discovered nor queried.
    let silent = node(vec![a.address()], false).await;
    until("b and c find each other", || b.peers() == 2 && c.peers() == 2 && a.peers() == 3).await;
    // If c has dialled b, b learns its address only after the connection is made.
    let knows_both = async || {
        let known = b.network.known_peers().await;
        let ids: Vec<_> = known.iter().map(|peer| peer.peer_id.as_str()).collect();
        ids.contains(&a.network.local_peer_id()) && ids.contains(&c.network.local_peer_id())
    };
    assert!(holds_within(LIMIT, knows_both).await);
    assert_eq!(silent.peers(), 1);
    for node in [a, b, c, silent] {
        node.stop().await;
    }
}
