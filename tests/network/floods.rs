//! Flooding attacks: oversized requests, responses that are never read, and a million garbage
//! messages.

use std::cell::Cell;
use std::env;
use std::future::pending;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::join_all;
use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use quarry_core::consensus::ChainSpec;
use quarry_network::wire::{Protocol, Request, Response, Status};
use test_support::node::{LIMIT, Node, agree, spec, until};
use tokio::time::timeout;

use crate::fixture::{Fixture, settle};
use crate::isolated::{isolated, resident};
use crate::mock_peer::{
    Message, MockPeer, Rpc, Stream, honest, negotiate, protocol_id, read_frame, status, write_frame,
};

/// Opens a stream and sends a request without reading the response. Returns `None` if the node does
/// not accept the request.
async fn send_request(
    peer: &MockPeer,
    network: &str,
    protocol: Protocol,
    frame: &[u8],
) -> Option<Stream> {
    let asked = async {
        let mut stream = peer.stream().await?;
        negotiate(&mut stream, &protocol_id(network, protocol)).await.ok()?;
        write_frame(&mut stream, frame).await.ok()?;
        Some(stream)
    };
    timeout(Duration::from_secs(5), asked).await.ok()?
}

/// P13: a request with 50,000 hashes is rejected by its length prefix, before its body is read.
///
/// Covers scenario P13.
#[test]
fn oversized_request_gets_no_response() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        // Protobuf encoding of one hash in a blocks request: tag, length and 32 bytes.
        let item = [&[0x0a, 32][..], &[7; 32]].concat();
        let frame = item.repeat(50_000);
        for protocol in Protocol::ALL {
            let attacker = fixture.join(&Keypair::generate_ed25519()).await;
            let asked = async {
                let stream = attacker.stream().await;
                let mut stream = stream.expect("the connection is open");
                negotiate(&mut stream, &protocol_id(&fixture.network(), protocol))
                    .await
                    .expect("the node speaks it");
                let (mut reader, mut writer) = stream.split();
                // The node rejects the request by its length and stops reading, so the write may
                // block.
                let write = async {
                    let _ = write_frame(&mut writer, &frame).await;
                    pending().await
                };
                tokio::select! {
                    answer = read_frame(&mut reader) => answer,
                    () = write => unreachable!("this future never completes"),
                }
            };
            let answer = timeout(LIMIT, asked).await;
            assert!(matches!(answer, Ok(Err(_))), "{}: {answer:?}", protocol.name());
        }
        fixture.end(None).await;
    });
}

/// Concurrent requests per attacker: more than a node serves to one peer.
const OPEN: usize = 8;

/// Requests blocks endlessly and reads only each response's length prefix. Counts the large
/// responses in `large`, and reconnects when disconnected.
async fn request_without_reading(node: &Node, request: &[u8], large: &Cell<usize>) {
    let network = node.spec.chain_id().short();
    let key = Keypair::generate_ed25519();
    let connect = || MockPeer::connect(node.socket(), &key, honest(node.chain.reader()));
    let mut attacker = connect().await;
    // Each stream, and whether its large response has begun.
    let mut held: Vec<(Instant, Stream, bool)> = Vec::new();
    loop {
        if attacker.is_closed() {
            held.clear();
            attacker = connect().await;
        }
        // The node has timed out older streams.
        held.retain(|(since, ..)| since.elapsed() < Duration::from_secs(31));
        if held.len() < OPEN
            && let Some(stream) = send_request(&attacker, &network, Protocol::Blocks, request).await
        {
            held.push((Instant::now(), stream, false));
        }
        held.retain_mut(|(_, stream, is_large)| {
            let mut length = [0; 4];
            if *is_large || stream.read_exact(&mut length).now_or_never().is_none() {
                return true;
            }
            *is_large = u32::from_be_bytes(length) > 100_000;
            large.set(large.get() + usize::from(*is_large));
            *is_large
        });
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Tracks this process's peak resident memory, in MiB.
async fn watch_memory(most: &Cell<u64>) {
    loop {
        most.set(most.get().max(resident().unwrap_or(0)));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Allowed memory growth with unread responses, in MiB: the node's response budget, plus as much
/// again for the allocator and for the attackers, which share this process.
const MAX_UNREAD_MIB: u64 = 120;

/// P13: sixteen peers request blocks at the maximum rate and never read them. Their memory use is
/// bounded, and an honest peer is served at once without any peer being disconnected.
///
/// Covers scenario P13.
#[test]
fn unread_responses_do_not_starve_other_peers() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let mut hashes = Vec::new();
        for salt in 100..124 {
            hashes.push(fixture.victim.mine(salt, 8_000).await.hash());
        }
        agree("the blocks are there", &[&fixture.victim, &fixture.witness]).await;
        let request = Request::Blocks { hashes: hashes[..16].to_vec(), compact: false }.encode();
        let link = fixture.witness.network.peers().await[0].number;
        let before = resident();
        let (large, most) = (Cell::new(0), Cell::new(0));
        let flood =
            join_all((0..16).map(|_| request_without_reading(&fixture.victim, &request, &large)));
        let sync = async {
            until("the attackers connect", || fixture.victim.peers() == 17).await;
            until("the attackers hold unread responses", || large.get() >= 8).await;
            settle().await;
            let under_flood = most.get();
            let start = Instant::now();
            let new_peer = Node::new(&[&fixture.victim]).await;
            agree("the new peer syncs", &[&fixture.victim, &new_peer]).await;
            (new_peer, under_flood, start.elapsed())
        };
        let (new_peer, under_flood, time) = tokio::select! {
            _ = flood => panic!("the flood never completes"),
            () = watch_memory(&most) => panic!("this future never completes"),
            served = sync => served,
        };
        println!(
            "{} unread responses; MiB before, under the flood, with a new peer: {before:?}, {under_flood}, {}; sync took {time:?}",
            large.get(),
            most.get()
        );
        if let Some(before) = before {
            assert!(
                under_flood < before + MAX_UNREAD_MIB,
                "memory grew from {before} to {under_flood} MiB"
            );
        }
        let cut = fixture.test_env.lines_with("are blocking other peers' requests");
        assert!(cut.is_empty(), "peers were disconnected despite free budget: {cut:#?}");
        let links = new_peer.network.peers().await;
        assert_eq!(links.len(), 1);
        assert_eq!(links[0].number, 1, "an honest peer was disconnected");
        assert_eq!(
            fixture.witness.network.peers().await[0].number,
            link,
            "an honest peer was disconnected"
        );
        assert_eq!(fixture.victim.tip(), fixture.witness.tip());
        for node in [new_peer, fixture.witness, fixture.victim] {
            node.stop().await;
        }
    });
}

/// P13: with blocks so large that five responses fill the shared half of the response budget, peers
/// that do not read are disconnected.
///
/// Covers scenario P13.
#[test]
fn non_reading_peers_are_disconnected_when_the_budget_is_full() {
    isolated(|test_env| async move {
        let large_blocks =
            ChainSpec { max_block_size: 4_000_000, max_block_sigops: 200_000, ..spec() };
        let victim = Node::start(large_blocks.clone(), None, &[]).await;
        let mut hashes = Vec::new();
        for salt in 0..16 {
            hashes.push(victim.mine(salt, 8_000).await.hash());
        }
        let request = Request::Blocks { hashes, compact: false }.encode();
        let large = Cell::new(0);
        let flood = join_all((0..6).map(|_| request_without_reading(&victim, &request, &large)));
        let sync = async {
            until("the attackers hold unread responses", || large.get() >= 5).await;
            let new_peer = Node::start(large_blocks, None, &[&victim]).await;
            let time = agree("the new peer syncs", &[&victim, &new_peer]).await;
            (new_peer, time)
        };
        let (new_peer, time) = tokio::select! {
            _ = flood => panic!("the flood never completes"),
            served = sync => served,
        };
        let cut = test_env.lines_with("are blocking other peers' requests");
        println!("{} peers were disconnected; the new peer synced in {time:?}", cut.len());
        assert!(!cut.is_empty(), "no attacker was disconnected");
        let id = new_peer.network.local_peer_id();
        assert!(cut.iter().all(|line| !line.contains(id)), "{cut:#?}");
        assert_eq!(new_peer.network.peers().await[0].number, 1);
        new_peer.stop().await;
        victim.stop().await;
    });
}

/// P10: stalled streams occupy the negotiation slots, followed by streams full of unread data. If
/// the node queued those, each would hold 256 KiB, or 30 MiB per connection.
///
/// Covers scenario P10.
#[test]
fn excess_streams_use_bounded_memory() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let before = resident();
        // Starts a multistream-select negotiation that never completes.
        let bytes = vec![19; 256 << 10];
        let mut attackers = Vec::new();
        for _ in 0..6 {
            let key = Keypair::generate_ed25519();
            let responder = honest(fixture.victim.chain.reader());
            let attacker = MockPeer::connect(fixture.victim.socket(), &key, responder).await;
            let mut streams = Vec::new();
            for number in 0..250 {
                let Some(mut stream) = attacker.stream().await else {
                    break;
                };
                let count = if number < 128 { 1 } else { bytes.len() };
                let write = async {
                    stream.write_all(&bytes[..count]).await?;
                    stream.flush().await
                };
                if !matches!(timeout(Duration::from_secs(5), write).await, Ok(Ok(()))) {
                    break;
                }
                streams.push(stream);
            }
            attackers.push((attacker, streams));
        }
        settle().await;
        let after = resident();
        let streams: Vec<_> = attackers.iter().map(|(_, streams)| streams.len()).collect();
        println!("MiB before and after: {before:?}, {after:?}; streams: {streams:?}");
        if let (Some(before), Some(after)) = (before, after) {
            assert!(after < before + 64, "from {before} to {after} MiB");
        }
        for (mut attacker, _streams) in attackers {
            attacker.closed("too many streams").await;
        }
        fixture.end(None).await;
    });
}

/// Default number of flood messages; override with `QUARRY_TEST_MESSAGES`.
const MESSAGES: u64 = 1_000_000;
/// Maximum number of log lines for the whole flood. Each kind of line is rate limited, and hitting
/// a limit is logged once.
const LINES: usize = 150;

/// P19: garbage gossip and requests, connections with a foreign protocol, and a stream of new peer
/// IDs.
///
/// Covers scenario P19.
#[test]
fn message_flood_produces_bounded_log_output() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let before = fixture.test_env.lines_with("").len();
        let count = env::var("QUARRY_TEST_MESSAGES")
            .map_or(MESSAGES, |text| text.parse().expect("a number"));

        // Connect over loopback: local peers are never banned, so the flood can continue.
        let socket = fixture.victim.socket();
        let key = Keypair::generate_ed25519();
        let connect = || MockPeer::connect(socket, &key, honest(fixture.victim.chain.reader()));
        let mut attacker = connect().await;
        let topics = ["blocks", "txs"].map(|name| fixture.topic(name));
        let (mut sent, mut connections) = (0, 1);
        while sent < count {
            let message = |number: u64| Message {
                data: Some(number.to_be_bytes().to_vec()),
                seqno: None,
                topic: topics[usize::from(number % 2 == 1)].clone(),
            };
            let rpc = Rpc { publish: (sent..sent + 64).map(message).collect(), ..Rpc::default() };
            sent += 64;
            if attacker.is_closed() || !attacker.gossip(&rpc).await {
                connections += 1;
                assert!(connections < 1_000, "after {sent} messages");
                attacker = connect().await;
            }
        }
        println!("{sent} messages on {connections} connections");

        for _ in 0..500 {
            if attacker.is_closed() {
                attacker = connect().await;
            }
            for protocol in Protocol::ALL {
                drop(send_request(&attacker, &fixture.network(), protocol, &[0xff; 16]).await);
            }
        }
        for _ in 0..1_000 {
            let mut other =
                tokio::net::TcpStream::connect(socket).await.expect("the socket is listening");
            let _ =
                tokio::io::AsyncWriteExt::write_all(&mut other, b"GET / HTTP/1.1\r\n\r\n").await;
        }
        for _ in 0..300 {
            let other_chain =
                Status { genesis: Default::default(), ..status(fixture.victim.chain.reader()) };
            let responder = move |request: &Request| match request {
                Request::Status(_) => Some(Response::Status(other_chain.clone())),
                _ => None,
            };
            let key = Keypair::generate_ed25519();
            let mut other_chain =
                MockPeer::connect(socket, &key, std::sync::Arc::new(responder)).await;
            other_chain.closed("the peer is on another chain").await;
        }
        settle().await;
        let lines = fixture.test_env.lines_with("").len() - before;
        println!("{lines} lines");
        assert!(lines <= LINES, "{lines} lines");
        assert!(lines > 0, "nothing was logged");
        drop(attacker);
        fixture.end(None).await;
    });
}
