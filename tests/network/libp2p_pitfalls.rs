//! Regression tests for libp2p pitfalls that appear only on real sockets. The other pitfalls are
//! tested next to the affected code; see `docs/dev/architecture.md`.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use prost::Message as _;
use quarry_core::consensus::ChainSpec;
use quarry_mempool::TxSource;
use quarry_network::LinkTimes;
use quarry_network::wire::{BlockGossip, Request, Response};
use test_support::node::{LIMIT, Node, agree, holds_within, pay, spec, until};
use tokio::net::{TcpListener, TcpStream};

use crate::fixture::settle;
use crate::isolated::isolated;
use crate::mock_peer::{MockPeer, Responder, Rpc, Stream, accept, honest, secure, status};

fn topic(node: &Node, name: &str) -> String {
    format!("/quarry/{}/{name}/1", node.spec.chain_id().short())
}

/// Starts a node with a short gossip silence timeout, and an unconnected node on the same chain.
async fn short_timeout_node_and_source() -> (Node, Node) {
    let quick = ChainSpec { target_spacing: 1, ..spec() };
    let node = Node::start_with(quick.clone(), None, |config| {
        config.link_times.gossip_silence = Duration::from_secs(1);
    })
    .await;
    (node, Node::start(quick, None, &[]).await)
}

/// A connection whose gossip has stalled looks healthy: the mesh stands and status polls work. A
/// peer whose status shows new blocks that its gossip never delivers is disconnected. A peer that
/// is silent because it has no new blocks is kept.
///
/// ```text
/// source ══ mute ── node ── quiet
/// ```
///
/// Covers libp2p pitfall 2.
#[tokio::test(flavor = "multi_thread")]
async fn connection_with_stalled_gossip_is_closed() {
    let (node, source) = short_timeout_node_and_source().await;
    let key = Keypair::generate_ed25519();
    let mut mute = MockPeer::connect(node.socket(), &key, honest(source.chain.reader())).await;
    let other_key = Keypair::generate_ed25519();
    let mut quiet = MockPeer::connect(node.socket(), &other_key, honest(node.chain.reader())).await;
    for peer in [&mut mute, &mut quiet] {
        assert!(peer.gossip(&Rpc::join(&topic(&node, "blocks"))).await);
    }
    until("the nodes connect", || node.peers() == 2).await;
    let mut salt = 0;
    let start = std::time::Instant::now();
    while !mute.is_closed() {
        assert!(start.elapsed() < 2 * LIMIT, "the stalled connection was never closed");
        // A status poll reveals the block, and sync downloads it.
        source.mine(salt, 0).await;
        salt += 1;
        until("sync works", || node.tip() == source.tip() || mute.is_closed()).await;
    }
    assert!(salt >= 3, "disconnected too early, after {salt} blocks");
    assert!(!quiet.is_closed());
    for peer in node.network.peers().await {
        assert!(peer.score < 10.0, "{peer:?}");
    }
    let again = MockPeer::connect(node.socket(), &key, honest(node.chain.reader())).await;
    until("the peer can reconnect", || node.peers() == 2).await;
    drop((again, quiet));
    node.stop().await;
    source.stop().await;
}

/// A mesh peer need not gossip a block that the node already got from another peer. Its status may
/// show that block while the node is still validating it, or just before gossip delivers it.
/// Neither case may be mistaken for stalled gossip.
///
/// ```text
/// source ══ first ── node ── second     only the first one's gossip brings blocks
/// ```
///
/// Covers libp2p pitfall 2.
#[tokio::test(flavor = "multi_thread")]
async fn peer_that_never_gossips_first_stays_connected() {
    let (node, source) = short_timeout_node_and_source().await;
    // A delayed body stands in for a block that is slow to validate.
    let is_late = Arc::new(AtomicBool::new(false));
    let responder = || -> Responder {
        let (honest, is_late) = (honest(source.chain.reader()), Arc::clone(&is_late));
        Arc::new(move |request: &Request| match request {
            Request::Blocks { .. } if is_late.load(Ordering::Relaxed) => {
                Some(Response::RawBlocks(Vec::new()))
            }
            request => honest(request),
        })
    };
    let blocks = topic(&node, "blocks");
    let mut first =
        MockPeer::connect(node.socket(), &Keypair::generate_ed25519(), responder()).await;
    let mut second =
        MockPeer::connect(node.socket(), &Keypair::generate_ed25519(), responder()).await;
    for peer in [&mut first, &mut second] {
        assert!(peer.gossip(&Rpc::join(&blocks)).await);
    }
    until("the nodes connect", || node.peers() == 2).await;
    let network = node.spec.chain_id().short();
    // Three strikes would disconnect the peer, so run three rounds of each ordering.
    for salt in 0..6 {
        is_late.store(true, Ordering::Relaxed);
        let block = source.mine(salt, 0).await;
        let observed = Request::Status(status(source.chain.reader()));
        let is_faster = salt >= 3;
        if is_faster {
            assert!(second.send_and_receive(&network, &observed).await.is_some());
        }
        let announcement = BlockGossip::Header(block.header);
        assert!(first.gossip(&Rpc::block(&blocks, &announcement)).await);
        until("the header is there", || node.chain.reader().best_header().hash == block.hash())
            .await;
        if !is_faster {
            assert!(second.send_and_receive(&network, &observed).await.is_some());
        }
        is_late.store(false, Ordering::Relaxed);
        agree("the block comes", &[&node, &source]).await;
        // Wait out the grace period in which gossip may still deliver the block.
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert!(!second.is_closed(), "after {} blocks", salt + 1);
    }
    drop((first, second));
    node.stop().await;
    source.stop().await;
}

/// Starts a proxy to `node` that keeps the node's side open after the client disconnects.
async fn half_open(node: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("the socket is listening");
    tokio::spawn(async move {
        while let Ok((mut from, _)) = listener.accept().await {
            let mut to = TcpStream::connect(node).await.expect("the node listens");
            tokio::spawn(async move {
                copy_until_gone(&mut from, &mut to).await;
                tokio::time::sleep(5 * LIMIT).await;
            });
        }
    });
    address
}

/// Copies data both ways until either side ends, without closing either socket.
async fn copy_until_gone(from: &mut TcpStream, to: &mut TcpStream) {
    let (mut from_read, mut from_write) = from.split();
    let (mut to_read, mut to_write) = to.split();
    tokio::select! {
        _ = tokio::io::copy(&mut from_read, &mut to_write) => {}
        _ = tokio::io::copy(&mut to_read, &mut from_write) => {}
    }
}

/// A peer crashes and reconnects while the node still holds its half-open connection. Gossipsub
/// sends subscriptions only on a peer's first connection, so gossip would stay dead. Transactions
/// are relayed by gossip only, so the test uses them as the probe.
///
/// ```text
/// restarted ── proxy ── node     the old connection, which the node holds open
///     └──────────────────┘       the new connection
/// ```
///
/// Covers libp2p pitfall 4.
#[tokio::test(flavor = "multi_thread")]
async fn gossip_resumes_after_a_reconnect_with_a_half_open_connection() {
    let short = LinkTimes { restart_age: Duration::from_millis(500), ..LinkTimes::default() };
    let node = Node::start_with(spec(), None, |config| config.link_times = short).await;
    let coins = node.mine_coins(0, 10).await;
    let proxy = half_open(node.socket()).await;
    let peer =
        Node::start_with(spec(), None, |config| config.peers = vec![proxy.to_string()]).await;
    until("the nodes connect", || node.peers() == 1 && peer.peers() == 1).await;
    agree("the initial state", &[&node, &peer]).await;
    tokio::time::sleep(2 * short.restart_age).await;
    let datadir = peer.crash().await;
    assert_eq!(node.peers(), 1, "the node noticed the crash too early");

    let peer = Node::start(spec(), Some(datadir), &[&node]).await;
    until("the nodes reconnect", || peer.peers() == 1).await;
    for (number, coin) in coins.iter().enumerate() {
        let (from, to) = if number % 2 == 0 { (&node, &peer) } else { (&peer, &node) };
        let tx = pay(*coin, 1_000);
        let txid = tx.txid();
        let taken = from.mempool.submit(tx, TxSource::Local).await;
        taken.expect("the transaction is valid");
        let arrived = holds_within(LIMIT, async || to.mempool.contains(txid).await.unwrap());
        assert!(arrived.await, "transaction {number} never arrived");
    }
    node.stop().await;
    peer.stop().await;
}

/// A node that dials an address and reaches an already connected peer closes the new connection.
/// The peer must not mistake that connection for a restart and close the old one too.
///
/// Covers libp2p pitfall 4.
#[tokio::test(flavor = "multi_thread")]
async fn connection_survives_a_duplicate_dial() {
    let short = LinkTimes { restart_age: Duration::from_millis(500), ..LinkTimes::default() };
    let node = Node::start_with(spec(), None, |config| config.link_times = short).await;
    let peer = Node::start_with(spec(), None, |config| {
        config.link_times = short;
        config.peers = vec![node.address()];
    })
    .await;
    until("the nodes connect", || node.peers() == 1 && peer.peers() == 1).await;
    tokio::time::sleep(2 * short.restart_age).await;

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let other_address = listener.local_addr().expect("the socket is listening");
    let socket = node.socket();
    let second = tokio::spawn(async move {
        let (mut from, _) = listener.accept().await.expect("the proxy is dialled");
        let mut to = TcpStream::connect(socket).await.expect("the node listens");
        // An I/O error also ends the connection.
        let _ = tokio::io::copy_bidirectional(&mut from, &mut to).await;
    });
    let tried = peer.network.try_peer(&other_address.to_string()).await;
    tried.expect("an address");
    let ended = tokio::time::timeout(LIMIT, second).await;
    ended.expect("the second connection ends").expect("the proxy task does not panic");
    settle().await;
    for side in [&node, &peer] {
        let links = side.network.peers().await;
        assert!(links.len() == 1 && links[0].number == 1, "{links:?}");
    }
    node.stop().await;
    peer.stop().await;
}

/// Gossipsub sends IDONTWANT, which avoids most duplicates of large messages, only under the
/// standard protocol ID.
///
/// Covers libp2p pitfall 6.
#[tokio::test(flavor = "multi_thread")]
async fn mesh_peers_receive_idontwant() {
    let node = Node::new(&[]).await;
    let key = Keypair::generate_ed25519();
    let mut peer = MockPeer::connect(node.socket(), &key, honest(node.chain.reader())).await;
    assert!(peer.gossip(&Rpc::join(&topic(&node, "blocks"))).await);
    until("the nodes connect", || node.peers() == 1).await;
    let has_idontwant = || {
        peer.received(|received| {
            let mut control = received.gossip.iter().filter_map(|rpc| rpc.control.as_ref());
            control.any(|control| !control.idontwant.is_empty())
        })
    };
    // The mesh forms after a few heartbeats, and IDONTWANT is sent only to mesh peers.
    let start = std::time::Instant::now();
    let mut salt = 0;
    while !has_idontwant() {
        assert!(start.elapsed() < LIMIT, "no IDONTWANT was received");
        node.mine(salt, 100).await;
        salt += 1;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    node.stop().await;
}

/// Default multistream-select waits for the protocol to be confirmed, so a request takes two round
/// trips. Quarry sends the request with the proposal, so it reaches even a peer that never
/// confirms.
///
/// Covers libp2p pitfall 7.
#[tokio::test(flavor = "multi_thread")]
async fn request_does_not_wait_for_protocol_negotiation() {
    let node = Node::new(&[]).await;
    let (sender, mut streams) = tokio::sync::mpsc::unbounded_channel::<Stream>();
    let key = Keypair::generate_ed25519();
    let peer = MockPeer::connect_with(node.socket(), &key, move |stream| {
        let _ = sender.send(stream);
    })
    .await;
    let chain_id = node.spec.chain_id().to_bytes();
    let arrived = Arc::new(Mutex::new(false));
    let seen = Arc::clone(&arrived);
    tokio::spawn(async move {
        while let Some(mut stream) = streams.recv().await {
            let seen = Arc::clone(&seen);
            tokio::spawn(async move {
                let mut all = Vec::new();
                let mut some = [0; 4_096];
                while let Ok(count @ 1..) = stream.read(&mut some).await {
                    all.extend_from_slice(&some[..count]);
                    if all.windows(chain_id.len()).any(|window| window == chain_id) {
                        *seen.lock().expect("the mutex is not poisoned") = true;
                    }
                }
            });
        }
    });
    until("the status request arrives", || *arrived.lock().expect("the mutex is not poisoned"))
        .await;
    drop(peer);
    node.stop().await;
}

/// Gossipsub's default topic score (P3, mesh message deliveries) permanently penalizes peers on a
/// quiet topic. Quarry's parameters must instead let quiet peers gain score over time.
///
/// Covers libp2p pitfall 8.
#[tokio::test(flavor = "multi_thread")]
async fn quiet_peers_gain_gossip_score() {
    let a = Node::new(&[]).await;
    let b = Node::new(&[&a]).await;
    let trusted = async {
        loop {
            let peers = [a.network.peers().await, b.network.peers().await].concat();
            assert!(peers.iter().all(|peer| peer.gossip_score >= 0.0), "{peers:?}");
            // A score of 2 takes twelve seconds in the mesh of both topics.
            if peers.len() == 2 && peers.iter().all(|peer| peer.gossip_score >= 2.0) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let trusted = tokio::time::timeout(LIMIT, trusted).await;
    assert!(trusted.is_ok(), "the score did not rise within a minute");
    a.stop().await;
    b.stop().await;
}

/// The identify message of a foreign libp2p application.
#[derive(Clone, PartialEq, prost::Message)]
struct Identify {
    #[prost(bytes, tag = "1")]
    public_key: Vec<u8>,
    #[prost(string, repeated, tag = "3")]
    protocols: Vec<String>,
    #[prost(string, tag = "5")]
    protocol_version: String,
    #[prost(string, tag = "6")]
    agent_version: String,
}

/// All libp2p applications on a LAN share one mDNS service name. The node must recognize foreign
/// peers and disconnect them.
///
/// Covers libp2p pitfall 10.
#[tokio::test(flavor = "multi_thread")]
async fn foreign_libp2p_application_is_disconnected() {
    let node = Node::new(&[]).await;
    let key = Keypair::generate_ed25519();
    let identify = Identify {
        public_key: key.public().encode_protobuf(),
        protocols: vec!["/ipfs/id/1.0.0".into(), "/other/1".into()],
        protocol_version: "other/1".into(),
        agent_version: "other/1".into(),
    };
    let mut other = MockPeer::connect_with(node.socket(), &key, move |mut stream| {
        let answer = identify.encode_length_delimited_to_vec();
        tokio::spawn(async move {
            match accept(&mut stream).await {
                Ok(name) if name == "/ipfs/id/1.0.0" => {
                    let _ = stream.write_all(&answer).await;
                    let _ = stream.close().await;
                }
                Ok(_) => tokio::time::sleep(LIMIT).await,
                Err(_) => {}
            }
        });
    })
    .await;
    other.closed("the peer is not a Quarry node").await;
    // A new connection is closed as soon as the peer ID is known.
    let again = async {
        let mut io = secure(node.socket(), &key).await?;
        crate::mock_peer::negotiate(&mut io, "/yamux/1.0.0").await?;
        let mut byte = [0];
        while io.read(&mut byte).await? > 0 {}
        Ok::<_, std::io::Error>(())
    };
    let again = tokio::time::timeout(LIMIT, again).await;
    assert!(again.is_ok(), "the foreign peer was accepted again");
    assert_eq!(node.peers(), 0);
    node.stop().await;
}

/// Two nodes with the same identity key cannot connect. The node logs the reason once.
///
/// Covers libp2p pitfall 10.
#[test]
fn duplicate_peer_id_is_logged_once() {
    isolated(|test_env| async move {
        let a = Node::new(&[]).await;
        let copy = tempfile::TempDir::new().expect("a directory can be created");
        let file = copy.path().join("node.key");
        std::fs::copy(a.datadir.dir.path().join("node.key"), &file).expect("a key to copy");
        let address = a.socket().to_string();
        let b = Node::start_with(spec(), None, |config| {
            config.identity_file = file;
            config.peers = vec![address];
        })
        .await;
        assert_eq!(a.network.local_peer_id(), b.network.local_peer_id());
        let observed = || test_env.lines_with("has our own peer ID").len();
        until("the duplicate peer ID is logged", || observed() > 0).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(observed(), 1, "the warning must not repeat with every redial");
        a.stop().await;
        b.stop().await;
    });
}
