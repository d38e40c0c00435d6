//! Gossip and transport attacks by a mock peer on a node that also has an honest peer. In every
//! case the honest nodes keep their tip and their connection, memory stays flat, and the attacker
//! is logged once.

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use quarry_core::primitives::Encode;
use quarry_mempool::TxSource;
use quarry_network::wire::{BlockGossip, Protocol, encode_transaction_batch};
use test_support::node::{LIMIT, agree, all_hold, holds_within, pay, solve, to_us, until};

use crate::fixture::{Fixture, settle};
use crate::isolated::isolated;
use crate::mock_peer::{
    Control, Graft, Message, MockPeer, Prune, Rpc, Subscription, negotiate, protocol_id, secure,
};

/// Three requests that are undecodable or have an illegal length get their sender banned.
///
/// Covers scenario P1, P2.
#[test]
fn malformed_requests_are_penalized() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        let protocol = protocol_id(&fixture.network(), Protocol::Headers);
        let mut streams = Vec::new();
        for request in [&[0, 0, 0, 2, 0xff, 0xff][..], &[0xff; 4], &[0, 0, 0, 1, 7]] {
            let mut stream = attacker.stream().await.expect("the connection is open");
            negotiate(&mut stream, &protocol).await.expect("the protocol is supported");
            stream.write_all(request).await.expect("the node accepts the data");
            stream.flush().await.expect("the node accepts the data");
            streams.push(stream);
        }
        if fixture.test_env.is_public() {
            attacker.closed("three malformed requests").await;
        } else {
            let id = attacker.id;
            until("the attacker is logged", || !fixture.test_env.lines_about(id).is_empty()).await;
        }
        fixture.end(Some(&attacker)).await;
    });
}

/// Covers scenario P6.
#[test]
fn invalid_block_is_not_relayed_and_its_sender_is_banned() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let tip = fixture.victim.tip();
        let observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        // Invalid proof of work: a peer that relays this block cannot have checked its header.
        let mut block = fixture.block(1, false);
        let target = block.header.bits.to_target().expect("the target is valid");
        while target.is_met_by(&block.header.hash()) {
            block.header.nonce += 1;
        }
        let blocks = fixture.topic("blocks");
        assert!(attacker.gossip(&Rpc::block(&blocks, &BlockGossip::Whole(block))).await);
        if fixture.test_env.is_public() {
            attacker.closed("a block with invalid proof of work").await;
        } else {
            // Local peers are logged instead of banned, but their gossipsub score still drops.
            let id = attacker.id;
            until("the attacker is logged", || !fixture.test_env.lines_about(id).is_empty()).await;
            let info = fixture.info(&attacker).await.expect("the peer stays connected");
            assert!(info.gossip_score <= -90.0, "{info:?}");
        }
        settle().await;
        assert_eq!(observer.published(), [], "the invalid block was relayed");
        assert_eq!(fixture.victim.tip(), tip);
        fixture.end(Some(&attacker)).await;
    });
}

/// A mutated body must not block the genuine block with the same header. The gossipsub message ID
/// therefore cannot be the block hash.
///
/// Covers libp2p pitfall 9.
#[test]
fn mutated_body_does_not_block_the_genuine_one() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let mut observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        let blocks = fixture.topic("blocks");
        let good = fixture.block(1, false);
        let mut altered = good.clone();
        altered.transactions[0].lock_time = 7;
        attacker.gossip(&Rpc::block(&blocks, &BlockGossip::Whole(altered))).await;
        let id = attacker.id;
        until("the attacker is logged", || !fixture.test_env.lines_about(id).is_empty()).await;
        // A well-behaved mock peer sends the genuine block.
        let announcement = Rpc::block(&blocks, &BlockGossip::Whole(good.clone()));
        assert!(observer.gossip(&announcement).await);
        until("the genuine body is accepted", || fixture.victim.tip().1 == good.hash()).await;
        agree("the block is relayed", &[&fixture.victim, &fixture.witness]).await;
        fixture.end(Some(&attacker)).await;
    });
}

/// Covers scenario P6.
#[test]
fn invalid_transactions_are_not_relayed_and_their_sender_is_banned() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        let txs = fixture.topic("txs");
        for (number, coin) in fixture.coins.iter().take(3).enumerate() {
            let mut tx = pay(*coin, 1_000);
            // Changing an output invalidates the signature.
            tx.outputs[0].value.0 -= 1;
            let batch = encode_transaction_batch(&[tx], 0);
            attacker.gossip(&Rpc::message(&txs, batch)).await;
            if number == 0 {
                let mut info = None;
                let is_validated = holds_within(LIMIT, async || {
                    info = fixture.info(&attacker).await;
                    info.as_ref().is_some_and(|info| info.score > 0.0)
                });
                assert!(is_validated.await, "the batch was not validated");
                let info = info.expect("the attacker is connected");
                assert!(info.score > 30.0 && info.gossip_score < 0.0, "{info:?}");
            }
        }
        if fixture.test_env.is_public() {
            attacker.closed("three batches with bad signatures").await;
        } else {
            let id = attacker.id;
            until("the attacker is logged", || !fixture.test_env.lines_about(id).is_empty()).await;
        }
        settle().await;
        assert_eq!(observer.published(), [], "invalid transactions were relayed");
        let waiting = fixture.victim.mempool.info().await.expect("the service is running");
        assert_eq!(waiting.count, 0);
        fixture.end(Some(&attacker)).await;
    });
}

/// Nodes relay a block after validating only its header, so a relaying peer cannot know that the
/// body is invalid.
///
/// Covers scenario P7.
#[test]
fn relaying_a_valid_header_with_an_invalid_body_is_not_penalized() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let tip = fixture.victim.tip();
        let observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut relay = fixture.join(&Keypair::generate_ed25519()).await;
        let blocks = fixture.topic("blocks");
        let mut sent = Vec::new();
        for (salt, large) in [(1, false), (2, true), (3, false)] {
            let mut block = fixture.block(salt, large);
            let coinbase = &mut block.transactions[0];
            if salt < 3 {
                // Claim one satoshi too much.
                coinbase.outputs[0].value.0 += 1;
            } else {
                // A 64-byte transaction looks like a merkle node, so the block is classed as
                // mutated. The relaying peer must not be blamed for that either.
                coinbase.inputs[0].script_sig = vec![0; 4].into();
                coinbase.outputs[0].script_pubkey = Vec::new().into();
                assert_eq!(coinbase.encoded_len(), 64);
            }
            block.header.merkle_root = block.compute_merkle_root().0;
            solve(&mut block.header);
            let gossip = BlockGossip::announce(&block, Some(3));
            assert!(relay.gossip(&Rpc::block(&blocks, &gossip)).await);
            sent.push(gossip.encode());
        }
        until("all messages are relayed", || observer.published().len() == 3).await;
        let mut relayed: Vec<_> = observer.published().into_iter().filter_map(|m| m.data).collect();
        relayed.sort();
        sent.sort();
        assert_eq!(relayed, sent);
        settle().await;
        let info = fixture.info(&relay).await.expect("the peer stays connected");
        assert!(info.score < 1.0 && info.gossip_score >= 0.0, "{info:?}");
        assert_eq!(fixture.victim.tip(), tip);
        assert!(!relay.is_closed());
        fixture.end(None).await;
    });
}

/// Sends a gossipsub RPC, reconnecting if the node has stopped reading from the attacker.
async fn send(fixture: &Fixture, attacker: &mut MockPeer, rpc: &Rpc) {
    for _ in 0..3 {
        if attacker.gossip(rpc).await {
            return;
        }
        *attacker = fixture.join(&Keypair::generate_ed25519()).await;
    }
    panic!("the node accepted the RPC on none of three connections");
}

/// CVE-2026-33040 and CVE-2026-34219: PRUNE backoffs that overflow when added to the current time.
///
/// Covers scenario P9.
#[test]
fn overflowing_backoffs_and_topic_floods_are_harmless() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        let blocks = fixture.topic("blocks");
        let uptime = 60;
        let ends = [u64::MAX, u64::MAX - 1, i64::MAX as u64, i64::MAX as u64 - uptime, 1 << 62];
        for backoff in ends {
            let prune = Prune { topic: Some(blocks.clone()), backoff: Some(backoff) };
            let control = Control { prune: vec![prune], ..Control::default() };
            send(&fixture, &mut attacker, &Rpc::control(control)).await;
        }
        let topics = |range: std::ops::Range<u32>| range.map(|number| Some(format!("t{number}")));
        // Batch sizes within gossipsub's per-RPC limits, and far beyond them.
        for (at_once, until) in [(16, 100_000), (2_000, 1_000_000), (40_000, 1_000_000)] {
            for first in (0..until).step_by(at_once as usize) {
                let subscriptions = topics(first..first + at_once)
                    .map(|topic| Subscription { subscribe: Some(true), topic });
                let rpc = Rpc { subscriptions: subscriptions.collect(), ..Rpc::default() };
                send(&fixture, &mut attacker, &rpc).await;
            }
        }
        for first in (0..1_000_000).step_by(4_000) {
            let graft = topics(first..first + 4_000).map(|topic| Graft { topic });
            let control = Control { graft: graft.collect(), ..Control::default() };
            send(&fixture, &mut attacker, &Rpc::control(control)).await;
        }
        settle().await;
        fixture.end(None).await;
    });
}

/// Returns whether the Yamux frames contain a GoAway with code 1 (protocol error).
fn has_protocol_error(mut frames: &[u8]) -> bool {
    const HEADER: usize = 12;
    const DATA: u8 = 0;
    const GO_AWAY: u8 = 3;
    while let Some((header, rest)) = frames.split_at_checked(HEADER) {
        let length = u32::from_be_bytes(header[8..].try_into().expect("four bytes"));
        if header[1] == GO_AWAY {
            return length == 1;
        }
        let body = if header[1] == DATA { length as usize } else { 0 };
        frames = rest.get(body..).unwrap_or_default();
    }
    false
}

/// Sends raw Yamux frames. Returns whether the node closes the connection with a protocol error.
async fn is_penalized(fixture: &Fixture, frames: &[u8]) -> bool {
    let key = Keypair::generate_ed25519();
    let mut io = secure(fixture.address(), &key).await.expect("the node accepts the data");
    let chosen = negotiate(&mut io, "/yamux/1.0.0").await;
    chosen.expect("yamux is spoken");
    let (mut from, mut to) = io.split();
    let attack = async {
        // The node may close the connection before reading everything.
        let _ = to.write_all(frames).await;
        let _ = to.flush().await;
    };
    let listening = async {
        let (mut received, mut some) = (Vec::new(), [0; 4_096]);
        while let Ok(count @ 1..) = from.read(&mut some).await {
            received.extend_from_slice(&some[..count]);
        }
        received
    };
    let (received, ()) = futures::future::join(listening, attack).await;
    has_protocol_error(&received)
}

/// Raw Yamux frames that exceed or overflow the window (CVE-2026-32314, CVE-2026-31814), or open
/// too many streams.
///
/// Covers scenario P10.
#[test]
fn invalid_yamux_frames_close_the_connection() {
    isolated(|test_env| async {
        const DATA: u8 = 0;
        const WINDOW: u8 = 1;
        const SYN: u16 = 1;
        let frame = |kind: u8, flags: u16, stream: u32, length: u32| {
            [&[0, kind][..], &flags.to_be_bytes(), &stream.to_be_bytes(), &length.to_be_bytes()]
                .concat()
        };
        let oversize = [frame(DATA, SYN, 1, 262_145), vec![0; 262_145]].concat();
        let overflow = [frame(WINDOW, SYN, 1, u32::MAX), frame(WINDOW, 0, 1, u32::MAX)].concat();
        let streams: Vec<u8> = (0..10_000).flat_map(|n| frame(WINDOW, SYN, 2 * n + 1, 0)).collect();
        let fixture = Fixture::new(test_env).await;
        for (what, bytes) in [
            ("a first frame beyond the window", oversize),
            ("a window that overflows", overflow),
            ("10,000 streams", streams),
        ] {
            // A slow node may hit its status handshake timeout first, and close without an error
            // code. Retry in that case.
            let penalized = async { while !is_penalized(&fixture, &bytes).await {} };
            let penalized = tokio::time::timeout(LIMIT, penalized).await;
            assert!(penalized.is_ok(), "no protocol error for {what}");
        }
        fixture.end(None).await;
    });
}

/// One block is sent in many distinct messages: with sequence numbers, which anonymous gossipsub
/// forbids, and as compact blocks with different nonces.
///
/// Covers scenario P11.
#[test]
fn a_block_in_many_messages_is_relayed_once() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        let blocks = fixture.topic("blocks");
        let numbered = fixture.block(1, false);
        for number in 0..50_u64 {
            let mut rpc = Rpc::block(&blocks, &BlockGossip::Whole(numbered.clone()));
            rpc.publish[0].seqno = Some(number.to_be_bytes().to_vec());
            attacker.gossip(&rpc).await;
        }
        // Messages with sequence numbers are rejected and lower the sender's score, so use a new
        // peer.
        let mut relay = fixture.join(&Keypair::generate_ed25519()).await;
        let large = fixture.block(2, true);
        for nonce in 0..50 {
            let gossip = BlockGossip::announce(&large, Some(nonce));
            relay.gossip(&Rpc::block(&blocks, &gossip)).await;
        }
        until("the large block is accepted", || fixture.victim.tip().1 == large.hash()).await;
        agree("both honest nodes have the block", &[&fixture.victim, &fixture.witness]).await;
        settle().await;
        let relayed = observer.published();
        assert_eq!(relayed.len(), 1, "expected exactly one relayed announcement");
        fixture.end(None).await;
    });
}

/// A known transaction repeated in thousands of distinct messages costs validation time and cache
/// memory, so the sender is disconnected. It must not be penalized: an attacker can make honest
/// peers relay duplicates by sending each a different message, and they would ban each other. Nor
/// may the sender's gossip be muted, because that would drop its blocks.
///
/// Covers scenario P11.
#[test]
fn duplicate_transaction_flood_disconnects_without_penalty() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        let tx = pay(fixture.coins[0], 1_000);
        let messages = |first: u32| {
            let message = |round| Message {
                data: Some(encode_transaction_batch([&tx], round)),
                seqno: None,
                topic: fixture.topic("txs"),
            };
            Rpc { publish: (first..first + 64).map(message).collect(), ..Rpc::default() }
        };
        // An honest peer could send this many within seconds. Its next block must still be
        // accepted.
        let mut sent = 0;
        while sent < 64 * 20 {
            assert!(attacker.gossip(&messages(sent)).await, "the peer was disconnected too early");
            sent += 64;
        }
        settle().await;
        let block = fixture.block(1, false);
        let announcement = Rpc::block(&fixture.topic("blocks"), &BlockGossip::Whole(block.clone()));
        assert!(attacker.gossip(&announcement).await);
        until("the peer's block is accepted", || fixture.victim.tip().1 == block.hash()).await;
        while !attacker.is_closed() {
            assert!(sent < 200_000, "the peer was never disconnected");
            attacker.gossip(&messages(sent)).await;
            sent += 64;
        }
        println!("{sent} messages");
        // Honest peers' transactions still propagate, and no peer was penalized for relaying.
        let other = pay(fixture.coins[1], 1_000);
        let taken = fixture.witness.mempool.submit(other, TxSource::Local).await;
        taken.expect("the transaction is valid");
        all_hold("the honest transaction propagates", 2, &[&fixture.victim, &fixture.witness])
            .await;
        until("all messages are relayed", || observer.published().len() >= 3).await;
        for info in fixture.victim.network.peers().await {
            let is_witness = info.peer_id == fixture.witness.network.local_peer_id();
            assert!(info.score < 1.0, "{info:?}");
            assert!(!is_witness || info.gossip_score >= 0.0, "{info:?}");
        }
        assert!(fixture.test_env.banned().is_empty());
        fixture.end(None).await;
    });
}

/// P5: a peer that announces a compact block and withholds the missing transactions delays the
/// block by seconds at most.
///
/// Covers scenario P5.
#[test]
fn withheld_block_is_fetched_from_another_peer() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let mut attacker = fixture.join(&Keypair::generate_ed25519()).await;
        // No mempool has these transactions, so the node must request them.
        let count = 400;
        let coins = fixture.witness.mine_coins(9, count).await;
        agree("coins", &[&fixture.victim, &fixture.witness]).await;
        let payments = coins.iter().map(|coin| pay(*coin, 1_000)).collect();
        let outputs = vec![to_us(fixture.witness.subsidy())];
        let block = fixture.witness.next_block(5, outputs, payments);
        let gossip = BlockGossip::announce(&block, Some(1));
        assert!(matches!(&gossip, BlockGossip::Compact(c) if c.short_ids.len() == count));
        let announcement = Rpc::block(&fixture.topic("blocks"), &gossip);
        assert!(attacker.gossip(&announcement).await);
        let is_asked = || {
            attacker.received(|received| {
                let mut requests = received.requests.iter();
                requests.any(|request| {
                    matches!(request, quarry_network::wire::Request::BlockTransactions(_))
                })
            })
        };
        until("the node requests the missing transactions", is_asked).await;
        fixture.witness.submit(&block).await;
        agree("the block arrives from the honest peer", &[&fixture.victim, &fixture.witness]).await;
        let id = attacker.id;
        assert!(fixture.test_env.lines_about(id).len() <= 1);
        fixture.end(None).await;
    });
}

/// P5: an attacker is first to announce a new header, with a forged compact block body. The node
/// relays the forgery once, then the correct announcement.
///
/// Covers scenario P5.
#[test]
fn forged_compact_block_is_followed_by_the_correct_one() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let observer = fixture.join(&Keypair::generate_ed25519()).await;
        let mut forger = fixture.join(&Keypair::generate_ed25519()).await;
        let mut relay = fixture.join(&Keypair::generate_ed25519()).await;
        let topic = fixture.topic("blocks");
        let block = fixture.block(3, true);
        let right = BlockGossip::announce(&block, Some(1));
        let BlockGossip::Compact(mut copied) = right.clone() else {
            panic!("the block is large enough for compact relay");
        };
        let unknown = copied.coinbase.txid();
        copied.short_ids.push(copied.key().short_id(&unknown));
        copied.coinbase.lock_time += 1;
        let made_up = Rpc::block(&topic, &BlockGossip::Compact(copied));
        assert!(forger.gossip(&made_up).await);
        until("the forged announcement is relayed", || observer.published().len() == 1).await;
        assert!(relay.gossip(&Rpc::block(&topic, &right)).await);
        until("the block arrives", || fixture.victim.tip().1 == block.hash()).await;
        agree("both honest nodes have the block", &[&fixture.victim, &fixture.witness]).await;
        until("the correct announcement is relayed", || observer.published().len() == 2).await;
        let relayed_message = observer.published();
        let relayed_message = relayed_message[1].data.as_deref().expect("a message has data");
        match BlockGossip::decode(relayed_message) {
            Ok(BlockGossip::Compact(relayed_message)) => {
                assert_eq!(relayed_message.coinbase, block.transactions[0])
            }
            other => panic!("not {other:?}"),
        }
        fixture.end(None).await;
    });
}
