//! Tests that peers learn of each tip change without the periodic poll, and of the metric that
//! counts the exceptions.

use std::sync::atomic::Ordering;

use futures::StreamExt;
use libp2p::identity::Keypair;
use libp2p::request_response::{Event as RequestEvent, Message};
use libp2p::swarm::SwarmEvent;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Work;

use super::*;
use crate::behaviour::{self, BehaviourEvent};
use crate::transport::{Bandwidth, Shaper};
use crate::wire::{Response, Status};

impl Node {
    fn poll_discoveries(&self) -> u64 {
        let counter = &self.network.counters().poll_discoveries;
        counter.load(Ordering::Relaxed)
    }
}

#[test]
fn starting_height_stays_that_of_the_handshake() {
    let a = Node::with_peers(&[]);
    a.mine(2, 0);
    let b = Node::with_peers(&[&a]);
    until("the blocks arrive", || b.tip() == a.tip());
    // A lower tip is reported in a status, like the one of the handshake.
    a.chain.handle().invalidate_block_blocking(a.tip()).unwrap();
    until("the lower tip is reported", || b.peers().iter().any(|peer| peer.height == 1));
    assert_eq!(b.peers()[0].starting_height, 2);
}

/// Gossip carries none of these tips, because it has carried each of them before.
#[test]
fn peer_learns_of_tips_that_move_back_and_return() {
    let a = Node::with_peers(&[]);
    let b = Node::with_peers(&[&a]);
    a.mine(3, 0);
    let (tip, handle) = (a.tip(), a.chain.handle());
    let sees = |height| b.peers().iter().any(|peer| peer.height == height);
    until("the blocks arrive", || b.tip() == tip);
    // Polls alone, one per 30 s, would exceed the timeout.
    let start = Instant::now();
    for _ in 0..4 {
        handle.invalidate_block_blocking(tip).unwrap();
        until("the lower tip is reported", || sees(2));
        handle.reconsider_block_blocking(tip).unwrap();
        until("the higher tip is reported", || sees(3));
    }
    assert!(start.elapsed() < TIMEOUT);
}

/// `reconsiderblock` publishes no event here, because the node's own branch remains the best that
/// it has stored.
///
/// ```text
/// genesis ── a1 (invalid for b) ── a2 … a4
///        └── b1 ── b2
/// ```
#[test]
fn peer_is_followed_after_each_reconsiderblock_that_leaves_the_tip_unchanged() {
    let a = Node::with_peers(&[]);
    let b = Node::with_peers(&[&a]);
    let handle = b.chain.handle();
    // Retries of a refuted claim alone, one per minute, would exceed the timeout.
    let start = Instant::now();
    for round in 0..4 {
        a.mine(1, 0);
        let invalid = a.tip();
        until("the block arrives", || b.tip() == invalid);
        handle.invalidate_block_blocking(invalid).unwrap();
        a.mine(3, 0);
        b.mine(2, 1 + round);
        until("the invalid block is named", || b.warns("invalidateblock"));
        handle.reconsider_block_blocking(invalid).unwrap();
        until("the peer is followed", || b.tip() == a.tip());
        until("the warning ends", || !b.warns("invalidateblock"));
    }
    assert!(start.elapsed() < TIMEOUT);
    assert_eq!(b.network.counters().penalties.load(Ordering::Relaxed), 0);
}

/// Connects a peer that never reports its tip by itself, and responds with a higher one to each
/// status.
async fn respond_with_higher_tips(address: String, spec: ChainSpec) {
    let dir = TempDir::new().unwrap();
    let mut config = Config::new(dir.path(), Vec::new());
    config.mdns = false;
    let (key, shaper) = (Keypair::generate_ed25519(), Shaper::new(false));
    let (chain_id, bandwidth) = (spec.chain_id(), Bandwidth::default());
    let mut swarm = behaviour::build(&config, &chain_id, key, None, bandwidth, shaper).unwrap();
    let address: libp2p::Multiaddr = address.parse().unwrap();
    swarm.dial(address).unwrap();
    let mut height = 0_u8;
    while height < u8::MAX {
        if let SwarmEvent::Behaviour(BehaviourEvent::Status(RequestEvent::Message {
            message: Message::Request { channel, .. },
            ..
        })) = swarm.select_next_some().await
        {
            let status = Response::Status(Status {
                chain_id,
                genesis: spec.genesis_block().hash(),
                best_hash: BlockHash::from_bytes([height; 32]),
                best_height: height.into(),
                total_work: Work::from_be_bytes([height; 32]),
                agent: String::new(),
                mempool_digest: None,
                is_optional: false,
            });
            let responses = &mut swarm.behaviour_mut().status;
            responses.send_response(channel, status).unwrap();
            height += 1;
        }
    }
}

#[test]
fn better_chain_that_only_the_poll_reveals_is_counted() {
    // The poll interval follows the target spacing.
    let spec = ChainSpec { target_spacing: 5, ..ChainSpec::regtest() };
    let node = Node::over(TestChain::with_spec(spec.clone()), None, |_| {});
    assert_eq!(node.poll_discoveries(), 0);
    node.runtime.spawn(respond_with_higher_tips(node.address(), spec));
    until("the poll is counted", || node.poll_discoveries() > 0);
}
