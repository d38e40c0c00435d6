//! Tests of the combined behaviour, using real swarms on loopback.

use std::collections::HashMap;
use std::time::Duration;

use futures::StreamExt;
use libp2p::identity::Keypair;
use libp2p::request_response::{Event as RequestEvent, Message};
use libp2p::swarm::SwarmEvent;
use libp2p::{PeerId, Swarm};
use quarry_core::primitives::{BlockHash, ChainId};

use super::{Behaviour, BehaviourEvent, build};
use crate::Config;
use crate::limits::max_streams;
use crate::req_resp::{Envelope, Version};
use crate::testing::listen;
use crate::transport::{Bandwidth, Shaper};
use crate::wire::{
    BlockTransactionsRequest, HeadersRequest, MempoolRequest, Protocol, Request, Response,
};

/// Upper bound on every wait, to turn a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(60);

fn swarm() -> Swarm<Behaviour> {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::new(dir.path(), Vec::new());
    config.mdns = false;
    let chain = ChainId::from_bytes([7; 32]);
    build(
        &config,
        &chain,
        Keypair::generate_ed25519(),
        None,
        Bandwidth::default(),
        Shaper::new(false),
    )
    .unwrap()
}

/// A behaviour listed before the gate would leak state for every denied connection.
///
/// Covers libp2p pitfall 5.
#[tokio::test]
async fn denied_connection_leaves_no_gossipsub_state() {
    let mut node = swarm();
    let address = listen(&mut node).await;
    for _ in 0..5 {
        let mut denied = swarm();
        let id = *denied.local_peer_id();
        node.behaviour_mut().gate.block_peer(id, TIMEOUT);
        denied.dial(address.clone()).unwrap();
        let attempt = async {
            let mut is_denied = false;
            while !is_denied {
                tokio::select! {
                    event = node.select_next_some() => {
                        is_denied = matches!(event, SwarmEvent::IncomingConnectionError { .. });
                        assert!(!matches!(event, SwarmEvent::ConnectionEstablished { .. }));
                    }
                    _ = denied.select_next_some() => {}
                }
            }
        };
        tokio::time::timeout(TIMEOUT, attempt).await.expect("the connection is denied");
    }
    assert_eq!(node.behaviour().gossip.all_peers().count(), 0);

    // Control: gossipsub does track a peer that is allowed to connect.
    let mut allowed = swarm();
    allowed.dial(address).unwrap();
    let attempt = async {
        while node.behaviour().gossip.all_peers().count() == 0 {
            tokio::select! {
                _ = node.select_next_some() => {}
                _ = allowed.select_next_some() => {}
            }
        }
    };
    tokio::time::timeout(TIMEOUT, attempt).await.expect("the connection is accepted");
}

fn request(protocol: Protocol) -> Request {
    let hash = BlockHash::from_bytes([1; 32]);
    match protocol {
        Protocol::Status => Request::Status(crate::wire::Status {
            chain_id: ChainId::from_bytes([7; 32]),
            genesis: hash,
            best_hash: hash,
            best_height: 1,
            total_work: quarry_core::primitives::Work::from_be_bytes([0; 32]),
            agent: String::new(),
            mempool_digest: None,
            is_optional: false,
        }),
        Protocol::Headers => {
            Request::Headers(HeadersRequest { locator: vec![hash], stop: hash, with_blocks: false })
        }
        Protocol::Blocks => Request::Blocks { hashes: vec![hash], compact: false },
        Protocol::BlockTransactions => {
            Request::BlockTransactions(BlockTransactionsRequest::new(hash, vec![1]).unwrap())
        }
        Protocol::Mempool => Request::Mempool(MempoolRequest::Page(None)),
        Protocol::Addresses => Request::Addresses(1),
    }
}

/// Inbound and outbound requests share a protocol's stream limit, and libp2p silently drops streams
/// over it. With half of the limit in each direction, all requests must arrive before the first
/// response is sent.
///
/// Covers libp2p pitfall 13.
#[tokio::test]
async fn concurrent_requests_in_both_directions_are_served() {
    let (mut a, mut b) = (swarm(), swarm());
    let address = listen(&mut a).await;
    b.dial(address).unwrap();
    let (a_id, b_id) = (*a.local_peer_id(), *b.local_peer_id());
    let at_once = |protocol| max_streams(protocol) / 2;
    let mut arrived = HashMap::new();
    let mut pending = Vec::new();
    let mut responses = 0;
    let expected = 2 * Protocol::ALL.map(at_once).iter().sum::<usize>();
    let send_requests = |swarm: &mut Swarm<Behaviour>, peer: PeerId| {
        for protocol in Protocol::ALL {
            for _ in 0..at_once(protocol) {
                let behaviour = swarm.behaviour_mut().requests(protocol);
                let request = Envelope::new(request(protocol), Version::V1);
                behaviour.send_request(&peer, Ok(request));
            }
        }
    };
    let exchange = async {
        while responses < expected {
            let (at_a, event) = tokio::select! {
                event = a.select_next_some() => (true, event),
                event = b.select_next_some() => (false, event),
            };
            let (protocol, event) = match event {
                SwarmEvent::ConnectionEstablished { .. } if at_a => {
                    send_requests(&mut a, b_id);
                    continue;
                }
                SwarmEvent::ConnectionEstablished { .. } => {
                    send_requests(&mut b, a_id);
                    continue;
                }
                SwarmEvent::Behaviour(BehaviourEvent::Status(event)) => (Protocol::Status, event),
                SwarmEvent::Behaviour(BehaviourEvent::Headers(event)) => (Protocol::Headers, event),
                SwarmEvent::Behaviour(BehaviourEvent::Blocks(event)) => (Protocol::Blocks, event),
                SwarmEvent::Behaviour(BehaviourEvent::BlockTransactions(event)) => {
                    (Protocol::BlockTransactions, event)
                }
                SwarmEvent::Behaviour(BehaviourEvent::Mempool(event)) => (Protocol::Mempool, event),
                SwarmEvent::Behaviour(BehaviourEvent::Addresses(event)) => {
                    (Protocol::Addresses, event)
                }
                _ => continue,
            };
            match event {
                RequestEvent::Message { message, .. } => match message {
                    Message::Request { channel, .. } => {
                        *arrived.entry((at_a, protocol)).or_insert(0) += 1;
                        pending.push((at_a, protocol, channel));
                    }
                    Message::Response { .. } => responses += 1,
                },
                RequestEvent::ResponseSent { .. } => {}
                failed => panic!("{failed:?}"),
            }
            if arrived.values().sum::<usize>() == expected {
                for (at_a, protocol, channel) in pending.drain(..) {
                    let swarm = if at_a { &mut a } else { &mut b };
                    let behaviour = swarm.behaviour_mut().requests(protocol);
                    behaviour.send_response(channel, Response::RateLimited).unwrap();
                }
            }
        }
    };
    let result = tokio::time::timeout(TIMEOUT, exchange).await;
    assert!(result.is_ok(), "requests: {arrived:?}, responses: {responses}");
    assert!(arrived.iter().all(|((_, protocol), count)| *count == at_once(*protocol)));
}
