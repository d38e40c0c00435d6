//! Peer discovery, the address book, bans and connection limits.

use std::env;
use std::net::SocketAddr;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::identity::Keypair;
use quarry_core::primitives::unix_now;
use quarry_network::BanTarget;
use quarry_network::wire::{Request, Response};
use serde_json::json;
use tempfile::TempDir;
use test_support::node::{DataDir, LIMIT, Node, agree, spec, until};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::isolated::{TestEnv, isolated};
use crate::mock_peer::{MockPeer, honest};

/// Starts a node with address exchange enabled and `peers` as its bootnodes.
async fn discovering_node(peers: &[&Node]) -> Node {
    let bootnodes = peers.iter().map(|peer| peer.address()).collect();
    Node::start_with(spec(), None, |config| {
        config.ask_addresses = true;
        config.bootnodes = bootnodes;
    })
    .await
}

/// ```text
/// a ── b ── c      c knows only b, and discovers a
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn peers_are_discovered_by_address_exchange() {
    let a = discovering_node(&[]).await;
    let b = discovering_node(&[&a]).await;
    until("b connects to a", || b.peers() == 1).await;
    let c = discovering_node(&[&b]).await;
    until("all nodes are connected to each other", || {
        [&a, &b, &c].iter().all(|node| node.peers() == 2)
    })
    .await;
    let known = c.network.status().borrow().metrics.addresses;
    assert_eq!(known, 2);
    for node in [a, b, c] {
        node.stop().await;
    }
}

/// P15: anchors persist across restarts, so a restart gives an attacker no chance to eclipse the
/// node.
///
/// Covers scenario P15.
#[tokio::test(flavor = "multi_thread")]
async fn anchors_are_dialled_after_a_restart() {
    let a = Node::new(&[]).await;
    let b = discovering_node(&[&a]).await;
    until("they are connected", || b.peers() == 1).await;
    let datadir = b.stop().await;
    let file = std::fs::read_to_string(datadir.dir.path().join("peers.json"))
        .expect("the file is accessible");
    let file: serde_json::Value = serde_json::from_str(&file).expect("JSON");
    let id = a.network.local_peer_id();
    assert_eq!(file["anchors"], serde_json::json!([id]));
    assert!(file["peers"][id]["reached"].as_u64() > Some(0));
    // Restart without any configured peer.
    let b = Node::start(spec(), Some(datadir), &[]).await;
    until("the node reconnects to its anchor", || b.peers() == 1).await;
    let infos = b.network.peers().await;
    assert!(!infos[0].inbound);
    a.stop().await;
    b.stop().await;
}

/// A TCP-only node must count a QUIC-only address as a failed dial and back off. Otherwise it would
/// retry twice a second and never expire the entry.
#[tokio::test(flavor = "multi_thread")]
async fn undialable_address_is_backed_off() {
    let dir = TempDir::new().expect("a directory can be created");
    let path = dir.path().join("peers.json");
    let peer = PeerId::random().to_string();
    let id = peer.as_str();
    let known = json!({
        "addresses": ["/ip4/10.9.8.7/udp/7667/quic-v1"],
        "last_seen": unix_now(),
    });
    let file = json!({ "version": 1, "peers": { id: known } });
    std::fs::write(&path, file.to_string()).expect("the file is accessible");
    let node = Node::start(spec(), Some(DataDir { dir, port: 0 }), &[]).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let datadir = node.stop().await;
    let file = std::fs::read_to_string(datadir.dir.path().join("peers.json"))
        .expect("the file is accessible");
    let file: serde_json::Value = serde_json::from_str(&file).expect("JSON");
    assert_eq!(file["peers"][id]["failures"], 1, "{file}");
}

/// A DNS multiaddr with a peer ID grants manual-peer status, which bypasses limits and bans, only
/// to a peer with that ID.
#[tokio::test(flavor = "multi_thread")]
async fn dns_address_grants_manual_status_only_to_its_peer_id() {
    let a = Node::new(&[]).await;
    let id = a.network.local_peer_id().to_owned();
    for (expected, is_manual) in [(id, true), (PeerId::random().to_string(), false)] {
        let name = format!("/dns4/localhost/tcp/{}/p2p/{expected}", a.datadir.port);
        let b = Node::start_with(spec(), None, |config| config.peers = vec![name]).await;
        // A peer with another ID still connects, as an ordinary peer.
        until("the nodes connect", || b.peers() == 1).await;
        assert_eq!(b.network.peers().await[0].reserved, is_manual);
        b.stop().await;
        until("the peer disconnects", || a.peers() == 0).await;
    }
    a.stop().await;
}

/// The name of a headless Service resolves to all its nodes, the asking one included, and changes.
#[test]
fn manual_name_leads_to_all_of_its_changing_addresses() {
    isolated(|test_env: TestEnv| async move {
        // The name is defined in a hosts file that only this process's mount namespace sees.
        if !test_env.is_public() {
            return;
        }
        let hosts = tempfile::NamedTempFile::new().expect("a file can be created");
        let resolve_to = |numbers: &[u8]| {
            let lines = numbers.iter().map(|n| format!("127.0.1.{n} service.test\n"));
            std::fs::write(hosts.path(), lines.collect::<String>()).expect("the file is writable");
        };
        resolve_to(&[1]);
        let mut mount = std::process::Command::new("mount");
        let mounted = mount.arg("--bind").arg(hosts.path()).arg("/etc/hosts").status();
        assert!(mounted.is_ok_and(|status| status.success()));
        let start = |number: u8, peers: &'static [&str]| {
            Node::start_with(spec(), None, move |config| {
                config.listen.push(SocketAddr::from(([127, 0, 1, number], 7667)));
                config.peers = peers.iter().map(|&peer| peer.into()).collect();
            })
        };
        let node = start(1, &["service.test"]).await;
        let mut others = Vec::new();
        for number in 2..=4 {
            others.push(start(number, &[]).await);
        }
        resolve_to(&[1, 2, 3]);
        until("two addresses are connected", || node.peers() == 2).await;
        resolve_to(&[1, 3, 4]);
        until("the later address is connected", || node.peers() == 3).await;
        assert!(node.network.peers().await.iter().all(|peer| peer.reserved));
        assert_eq!(test_env.lines_with("WARN"), [""; 0]);
        for node in others.into_iter().chain([node]) {
            node.stop().await;
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn traffic_is_counted_on_both_sides() {
    let a = Node::new(&[]).await;
    a.mine(0, 3_000).await;
    let b = Node::new(&[&a]).await;
    agree("b has the block", &[&a, &b]).await;
    let block = 3_000 * 34;
    let (at_a, at_b) = (a.network.traffic(), b.network.traffic());
    assert!(at_a.sent > block && at_b.received > block, "{at_a:?} {at_b:?}");
    assert!(at_b.sent < block);
    let info = &b.network.peers().await[0];
    assert!(info.bytes.received > block && info.bytes.received <= b.network.traffic().received);
    assert_eq!(info.transport, "tcp");
    a.stop().await;
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_ban_persists_until_it_is_lifted() {
    let a = Node::new(&[]).await;
    let b = discovering_node(&[&a]).await;
    until("they are connected", || a.peers() == 1).await;
    let id = b.network.local_peer_id().to_owned();
    let target: BanTarget = id.parse().expect("an id");
    assert!(a.network.ban(target, unix_now() + 3_600).await);
    until("the banned peer is disconnected", || a.peers() == 0 && b.peers() == 0).await;
    assert_eq!(a.network.bans().await[0].target, id);
    // Bans persist across restarts.
    let datadir = a.stop().await;
    let a = Node::start(spec(), Some(datadir), &[]).await;
    assert_eq!(a.network.bans().await.len(), 1);
    assert_eq!(a.peers(), 0);
    assert!(a.network.unban(target).await && !a.network.unban(target).await);
    until("the unbanned peer reconnects", || a.peers() == 1).await;
    // Manual peers cannot be banned.
    assert!(a.network.add_peer(&b.address()).await.expect("an address"));
    let added = a.network.added_peers().await;
    assert_eq!(added.len(), 1);
    let kept: BanTarget = id.parse().expect("an id");
    assert!(!a.network.ban(kept, unix_now() + 3_600).await);
    let number = a.network.peers().await[0].number;
    assert!(a.network.disconnect_number(number).await);
    assert!(!a.network.disconnect("10.0.0.1:1").await);
    a.stop().await;
    b.stop().await;
}

/// P14: a peer gets addresses once per five minutes. Further requests are rate limited and
/// penalized.
///
/// Covers scenario P14.
#[test]
fn repeated_address_requests_are_rate_limited() {
    isolated(|test_env: TestEnv| async move {
        let attacked = SocketAddr::new(test_env.ip, 0);
        let node = Node::start_with(spec(), None, |config| {
            if test_env.is_public() {
                config.listen.push(attacked);
            }
        })
        .await;
        let network = node.spec.chain_id().short();
        let key = Keypair::generate_ed25519();
        let responder = honest(node.chain.reader());
        let attacker = MockPeer::connect(attacked_at(&node, &test_env), &key, responder).await;
        until("the status handshake completes", || node.peers() == 1).await;
        let send_and_receive = || attacker.send_and_receive(&network, &Request::Addresses(64));
        let first = send_and_receive().await;
        assert!(matches!(first, Some(Response::Addresses(_))), "{first:?}");
        for _ in 0..120 {
            let again = send_and_receive().await;
            assert!(matches!(again, Some(Response::RateLimited)), "{again:?}");
        }
        let info = &node.network.peers().await[0];
        assert!(info.score > 10.0, "{}", info.score);
        node.stop().await;
    });
}

/// Returns the node's address for attackers.
fn attacked_at(node: &Node, test_env: &TestEnv) -> SocketAddr {
    let ip = format!("/{}/tcp/", test_env.ip);
    let all = node.network.listen_addresses();
    let found = all.iter().find_map(|address| address.split_once(&ip));
    let (_, rest) = found.expect("the node listens there");
    let port = rest.split('/').next().expect("a port");
    SocketAddr::new(test_env.ip, port.parse().expect("a number"))
}

/// Default number of flood connections. `QUARRY_TEST_CONNECTIONS=10000` runs the full scenario.
const CONNECTIONS: usize = 500;

/// P8: one IP address opens many connections and sends nothing. The node keeps only a few pending,
/// for at most 5 s. It serves existing peers meanwhile, and accepts new peers afterwards.
///
/// Covers scenario P8.
#[test]
fn silent_connection_flood_does_not_block_other_peers() {
    isolated(|test_env: TestEnv| async move {
        let attacked = SocketAddr::new(test_env.ip, 0);
        let node = Node::start_with(spec(), None, |config| {
            if test_env.is_public() {
                config.listen.push(attacked);
            }
        })
        .await;
        let witness = Node::new(&[&node]).await;
        until("they are connected", || node.peers() == 1).await;
        let address = attacked_at(&node, &test_env);
        let count = env::var("QUARRY_TEST_CONNECTIONS")
            .map_or(CONNECTIONS, |text| text.parse().expect("a number"));
        // The limit is 4 per public IP address. Local addresses may use all pending slots.
        let most = if test_env.is_public() { 4 } else { 32 };
        let mut open = Vec::new();
        for number in 0..count {
            open.push(TcpStream::connect(address).await.expect("the socket is listening"));
            if number % 100 == 99 {
                node.mine(u32::try_from(number).expect("the value is small"), 0).await;
                agree("a peer is served meanwhile", &[&node, &witness]).await;
                open = still_open(open).await;
                assert!(open.len() <= most, "{} are open", open.len());
            }
        }
        // Silent connections time out.
        let silent = async {
            while !open.is_empty() {
                open = still_open(std::mem::take(&mut open)).await;
            }
        };
        assert!(timeout(LIMIT, silent).await.is_ok(), "silent connections were not closed");
        let key = Keypair::generate_ed25519();
        let _friend = MockPeer::connect(address, &key, honest(node.chain.reader())).await;
        until("a new peer can connect", || node.peers() == 2).await;
        node.stop().await;
        witness.stop().await;
    });
}

/// Returns the connections on which no EOF arrives within 100 ms.
async fn still_open(connections: Vec<TcpStream>) -> Vec<TcpStream> {
    let mut open = Vec::new();
    for mut connection in connections {
        let mut byte = [0; 256];
        let read = async {
            // The node may send negotiation bytes before it closes the connection.
            while let Ok(1..) = connection.read(&mut byte).await {}
        };
        if timeout(Duration::from_millis(100), read).await.is_err() {
            open.push(connection);
        }
    }
    open
}

/// ```text
/// 1 ─ a        both mine separately; once b's network is active again, the longer branch wins
///   └ b ─ b
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn inactive_network_isolates_the_node_until_reactivated() {
    let a = Node::new(&[]).await;
    let b = Node::new(&[&a]).await;
    a.mine(0, 0).await;
    agree("both have block 1", &[&a, &b]).await;
    b.network.set_active(false).await;
    until("the nodes disconnect", || a.peers() == 0 && b.peers() == 0).await;
    assert!(!b.network.status().borrow().active);
    // Neither direction connects, even though a dials b as a manual peer.
    let added = a.network.add_peer(&b.address()).await;
    assert_eq!(added, Ok(true));
    a.mine(1, 0).await;
    b.mine(2, 0).await;
    let last = b.mine(3, 0).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!((a.peers(), b.peers()), (0, 0));
    assert_eq!((a.tip().0, b.tip().0), (2, 3));
    b.network.set_active(true).await;
    agree("the nodes reconnect", &[&a, &b]).await;
    assert_eq!(a.tip(), (3, last.hash()));
    for node in [a, b] {
        node.stop().await;
    }
}
