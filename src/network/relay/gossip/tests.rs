//! Tests of our gossipsub settings, using real swarms on loopback.

use std::collections::HashSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::SelectAll;
use libp2p::swarm::SwarmEvent;
use libp2p::{PeerId, Swarm, SwarmBuilder, gossipsub, noise, tcp, yamux};
use quarry_core::primitives::ChainId;

use super::{GossipBehaviour, Topics, build};
use crate::testing::listen;

/// Upper bound on every wait, to turn a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(60);
const PEERS: usize = 10;
/// Enough messages that their IDs exceed the default control message limit of 16 KiB.
const MESSAGES: u32 = 3_000;

fn topics() -> Topics {
    Topics::new(&ChainId::from_bytes([7; 32]))
}

fn swarm() -> Swarm<GossipBehaviour> {
    SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|_| build(&topics()).unwrap())
        .unwrap()
        .build()
}

/// A receiver closes the stream on oversized control data, but by default a sender puts up to 5,000
/// IDs in one message. Peers outside the mesh must still receive messages after a burst.
///
/// Covers libp2p pitfall 3.
#[tokio::test]
async fn message_burst_breaks_no_connection() {
    let topic = topics().transactions;
    let mut publisher = swarm();
    let address = listen(&mut publisher).await;
    let mut peers = SelectAll::new();
    for _ in 0..PEERS {
        let mut peer = swarm();
        peer.dial(address.clone()).unwrap();
        let id = *peer.local_peer_id();
        peers.push(peer.map(move |event| (id, event)));
    }
    let meet = async {
        while publisher.behaviour().all_peers().filter(|peer| !peer.1.is_empty()).count() < PEERS {
            tokio::select! {
                _ = publisher.select_next_some() => {}
                _ = peers.select_next_some() => {}
            }
        }
    };
    tokio::time::timeout(TIMEOUT, meet).await.expect("the peers connect and subscribe");

    for number in 0..MESSAGES {
        // The burst overflows the send queues; dropped messages are announced by IHAVE.
        let _ = publisher.behaviour_mut().publish(topic.hash(), number.to_be_bytes());
    }
    let mut heartbeats = tokio::time::interval(Duration::from_secs(1));
    let mut last = MESSAGES;
    let mut received: HashSet<PeerId> = HashSet::new();
    let all_hear = async {
        while received.len() < PEERS {
            tokio::select! {
                // Starting a few heartbeats after the burst, publish one probe per second.
                _ = heartbeats.tick() => {
                    last += 1;
                    if last > MESSAGES + 4 {
                        let _ = publisher.behaviour_mut().publish(topic.hash(), last.to_be_bytes());
                    }
                }
                event = publisher.select_next_some() => {
                    assert!(!matches!(event, SwarmEvent::ConnectionClosed { .. }), "{event:?}");
                }
                (id, event) = peers.select_next_some() => {
                    if let SwarmEvent::Behaviour(gossipsub::Event::Message { message, .. }) = event {
                        let number = message.data.try_into().map(u32::from_be_bytes).unwrap();
                        if number > MESSAGES + 4 {
                            received.insert(id);
                        }
                    }
                }
            }
        }
    };
    let result = tokio::time::timeout(TIMEOUT, all_hear).await;
    assert!(result.is_ok(), "only {} of {PEERS} links are alive", received.len());
}

/// Messages queued during a stall of a few seconds must not be dropped, because they are never
/// resent.
#[tokio::test]
async fn messages_queued_during_a_stall_are_delivered() {
    /// More than the transport buffers hold, but fewer than the send queue's limit.
    const QUEUED: u32 = 200;
    let topic = topics().transactions;
    let (mut publisher, mut peer) = (swarm(), swarm());
    let address = listen(&mut publisher).await;
    peer.dial(address).unwrap();
    let is_met = |publisher: &Swarm<GossipBehaviour>| {
        let mut peers = publisher.behaviour().all_peers();
        peers.any(|(_, topics)| !topics.is_empty())
    };
    let meet = async {
        while !is_met(&publisher) {
            tokio::select! {
                _ = publisher.select_next_some() => {}
                _ = peer.select_next_some() => {}
            }
        }
    };
    tokio::time::timeout(TIMEOUT, meet).await.expect("the peers connect and subscribe");
    for number in 0..QUEUED {
        let mut data = vec![0; 100_000];
        data[..4].copy_from_slice(&number.to_be_bytes());
        let published = publisher.behaviour_mut().publish(topic.hash(), data);
        published.expect("the send queue has capacity");
    }
    // Stall the connection by not polling the peer.
    let mut end = std::pin::pin!(tokio::time::sleep(Duration::from_secs(6)));
    loop {
        tokio::select! {
            () = &mut end => break,
            _ = publisher.select_next_some() => {}
        }
    }
    let mut received = HashSet::new();
    let hear = async {
        while received.len() < QUEUED as usize {
            tokio::select! {
                _ = publisher.select_next_some() => {}
                event = peer.select_next_some() => {
                    if let SwarmEvent::Behaviour(gossipsub::Event::Message { message, .. }) = event {
                        received.insert(message.data[..4].to_vec());
                    }
                }
            }
        }
    };
    let all = tokio::time::timeout(TIMEOUT, hear).await;
    assert!(all.is_ok(), "only {} of {QUEUED} arrived", received.len());
}
