//! A node with all its inbound slots in use, mostly by one public address.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures::AsyncWriteExt;
use futures::future::join_all;
use libp2p::identity::Keypair;
use quarry_core::primitives::Encode;
use quarry_mempool::TxSource;
use quarry_network::wire::{Protocol, Response, encode_transaction_batch};
use test_support::block::{signed, to_us};
use test_support::node::{LIMIT, Node, agree, spec, until};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::fixture::Fixture;
use crate::isolated::{isolated, resident};
use crate::mock_peer::{
    Control, IHave, MockPeer, Received, Rpc, Stream, accept, honest, negotiate, protocol_id,
    read_frame, status, write_frame,
};

const SLOTS: usize = 112;

async fn connect(node: &Node, address: SocketAddr) -> MockPeer {
    let key = Keypair::generate_ed25519();
    MockPeer::connect(address, &key, honest(node.chain.reader())).await
}

fn closed(peers: &[MockPeer]) -> usize {
    peers.iter().filter(|peer| peer.is_closed()).count()
}

/// Covers scenario P8.
#[test]
fn one_address_may_fill_the_slots_but_keeps_nobody_else_out() {
    isolated(|test_env| async move {
        // A connection to a local address also comes from that address.
        let homes = ["198.51.100.2", "203.0.113.1"].map(|ip| format!("{ip}:7667"));
        let homes = homes.iter().filter(|_| test_env.is_public());
        for home in homes.clone() {
            let mut add = Command::new("ip");
            add.args(["address", "add", home.trim_end_matches(":7667"), "dev", "lo"]);
            assert!(add.status().is_ok_and(|status| status.success()));
        }
        let public = SocketAddr::new(test_env.ip, 7667);
        let hub = Node::start_with(spec(), None, |config| {
            let sockets = homes.clone().map(|it| it.parse::<SocketAddr>().expect("an address"));
            config.listen.extend(sockets);
            config.listen.extend(test_env.is_public().then_some(public));
        })
        .await;
        let address = if test_env.is_public() { public } else { hub.socket() };
        let mut class = Vec::new();
        for _ in 0..SLOTS {
            class.push(connect(&hub, address).await);
        }
        until("all slots are in use", || hub.peers() == SLOTS).await;
        for _ in 0..30 {
            class.push(connect(&hub, address).await);
        }
        until("the others are rejected", || closed(&class) == 30).await;
        assert_eq!((hub.peers(), closed(&class[..SLOTS])), (SLOTS, 0));
        until("the log says so", || test_env.lines_with("this node is full").len() == 1).await;
        let mut admitted = Vec::new();
        for home in homes {
            let (peers, before) = (vec![home.clone()], closed(&class));
            let home = Node::start_with(spec(), None, |config| config.peers = peers).await;
            hub.mine(0, 0).await;
            agree("the home has a slot", &[&hub, &home]).await;
            until("the class has lost one", || closed(&class) == before + 1).await;
            class.push(connect(&hub, address).await);
            until("it cannot take the slot back", || closed(&class) == before + 2).await;
            admitted.push(home);
        }
        for home in admitted {
            assert_eq!(home.network.peers().await[0].number, 1);
            home.stop().await;
        }
        hub.stop().await;
    });
}

/// Covers scenario P8.
#[test]
fn large_transactions_reach_a_hundred_peers_but_do_not_pile_up_for_one_that_reads_nothing() {
    const COUNT: usize = 20;
    isolated(|test_env| async move {
        let fixture = Fixture::new(test_env).await;
        let mut class = Vec::new();
        for _ in 0..99 {
            class.push(fixture.join(&Keypair::generate_ed25519()).await);
        }
        let (sender, mut unread) = mpsc::unbounded_channel();
        let status = Response::Status(status(fixture.victim.chain.reader()));
        let serve = move |mut stream: Stream| {
            let (sender, status) = (sender.clone(), status.encode(Protocol::Status));
            tokio::spawn(async move {
                let name = accept(&mut stream).await.unwrap_or_default();
                if name.starts_with("/meshsub/") {
                    let _ = sender.send(stream);
                } else if name.ends_with("/status/1") && read_frame(&mut stream).await.is_ok() {
                    let _ = write_frame(&mut stream, &status).await;
                    let _ = stream.close().await;
                }
            });
        };
        let key = Keypair::generate_ed25519();
        let mut idle = MockPeer::connect_with(fixture.address(), &key, serve).await;
        for name in ["txs", "blocks"] {
            assert!(idle.gossip(&Rpc::join(&fixture.topic(name))).await);
        }
        let mesh = || fixture.victim.network.status().borrow().metrics.mesh_blocks;
        until("all peers are in the mesh", || mesh() == 101).await;

        let has = |rpc: &Rpc, data: &[u8]| rpc.publish.iter().any(|it| it.data() == data);
        let mut last = Vec::new();
        for coin in &fixture.coins[..COUNT] {
            let outputs = vec![to_us((coin.value - 100_000) / 2_900); 2_900];
            let large = signed(coin.outpoint, outputs);
            assert!(large.encoded_len() > 98_000);
            last = encode_transaction_batch([&large], 0);
            let submitted = fixture.witness.mempool.submit(large, TxSource::Local);
            submitted.await.expect("it is valid");
            let arrived = |it: &Received| it.gossip.iter().any(|rpc| has(rpc, &last));
            until("the class has it", || class.iter().all(|peer| peer.received(arrived))).await;
        }

        let mut stream = unread.recv().await.expect("the node gossips");
        let mut count = 0;
        let read = async {
            loop {
                let rpc = Rpc::read(&mut stream).await.expect("the stream is open");
                count += rpc.publish.len();
                if has(&rpc, &last) {
                    return;
                }
            }
        };
        timeout(LIMIT, read).await.expect("the newest has waited");
        // Six fit into this peer's share of the queues, and three or four into the stream.
        assert!(!fixture.test_env.is_public() || count <= 12, "{count}");
    });
}

/// Responds to a status request. On the node's gossip stream, which the node never reads, sends the
/// whole window in frames of one byte.
async fn abuse_stream(mut stream: Stream, status: Arc<Vec<u8>>, has_tiny_frames: bool) {
    let name = accept(&mut stream).await.unwrap_or_default();
    if name.ends_with("/status/1") && read_frame(&mut stream).await.is_ok() {
        let _ = write_frame(&mut stream, &status).await;
        let _ = stream.close().await;
    } else if name.starts_with("/meshsub/") && has_tiny_frames {
        sleep(Duration::from_secs(10)).await;
        while stream.write_all(&[0]).await.is_ok() {}
    }
    sleep(Duration::from_secs(60)).await;
}

/// Leaves the largest requests unfinished, and then floods gossip with IDs and large frames.
async fn abuse(fixture: &Fixture, peer: &mut MockPeer, seed: usize) -> Option<()> {
    let mut unfinished = Vec::new();
    for (protocol, bytes) in
        [(Protocol::Mempool, 160 << 10), (Protocol::BlockTransactions, 64 << 10)]
    {
        for _ in 0..4 {
            let mut stream = peer.stream().await?;
            let id = protocol_id(&fixture.network(), protocol);
            negotiate(&mut stream, &id).await.ok()?;
            stream.write_all(&u32::to_be_bytes(bytes)).await.ok()?;
            stream.write_all(&vec![0; bytes as usize - 1]).await.ok()?;
            unfinished.push(stream);
        }
    }
    let topic = fixture.topic("txs");
    for round in 0..1_000_usize {
        let unique = |item: usize| [seed, round, item].map(usize::to_be_bytes).concat();
        let mut rpc = Rpc::control(Control {
            ihave: vec![IHave { topic: Some(topic.clone()), ids: (0..600).map(unique).collect() }],
            ..Control::default()
        });
        for item in 0..8 {
            let data = [unique(item), vec![0; 120_000]].concat();
            rpc.publish.extend(Rpc::message(&topic, data).publish);
        }
        peer.gossip(&rpc).await.then_some(())?;
    }
    Some(())
}

/// The figure includes the attackers, which share this process.
///
/// Covers scenario P10.
#[test]
#[ignore = "keeps two cores busy for half a minute"]
fn hostile_peers_in_all_slots_occupy_less_than_a_gibibyte_long_variant() {
    isolated(|test_env| async move {
        let fixture = Fixture::new(test_env).await;
        let before = resident().expect("/proc has the memory");
        let status = Response::Status(status(fixture.victim.chain.reader()));
        let status = Arc::new(status.encode(Protocol::Status));
        let mut attackers = Vec::new();
        for number in 1..SLOTS {
            let (key, status) = (Keypair::generate_ed25519(), Arc::clone(&status));
            let serve = move |stream| {
                tokio::spawn(abuse_stream(stream, Arc::clone(&status), number % 2 == 0));
            };
            attackers.push(MockPeer::connect_with(fixture.address(), &key, serve).await);
        }
        until("all slots are in use", || fixture.victim.peers() == SLOTS).await;
        let each = attackers.iter_mut().enumerate();
        let flood = join_all(each.map(|(seed, peer)| abuse(&fixture, peer, seed)));
        let mut most = before;
        let watch = async {
            for _ in 0..300 {
                most = most.max(resident().unwrap_or(0));
                sleep(Duration::from_millis(100)).await;
            }
        };
        let _ = tokio::join!(timeout(Duration::from_secs(30), flood), watch);
        println!("MiB before and at most: {before}, {most}");
        assert!(most < before + 1_024);
        fixture.victim.mine(1, 0).await;
        agree("an honest peer is served", &[&fixture.victim, &fixture.witness]).await;
    });
}
