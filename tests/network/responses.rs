//! Attacks through bad responses, false status claims and unusual header requests. Only the sender
//! is penalized, and the node keeps syncing from honest peers.

use std::sync::Arc;

use libp2p::identity::Keypair;
use quarry_core::primitives::{BlockHash, Encode, Work};
use quarry_network::wire::{HeadersRequest, Protocol, Request, Response, Status};
use test_support::node::{LIMIT, Node, agree, holds_within, until};

use crate::fixture::Fixture;
use crate::isolated::isolated;
use crate::mock_peer::{MockPeer, Responder, honest, negotiate, protocol_id, status, write_frame};

/// Waits until the peer's misbehavior score at `node` exceeds `least`.
async fn penalized(node: &Node, peer: &MockPeer, least: f64) {
    let id = peer.id.to_string();
    let is_penalized = holds_within(LIMIT, async || {
        let peers = node.network.peers().await;
        peers.iter().any(|info| info.peer_id == id && info.score > least)
    });
    assert!(is_penalized.await, "the peer was not penalized");
}

/// Returns a status for the right chain that claims far more work than exists.
fn inflated_status(fixture: &Fixture) -> Status {
    Status {
        best_hash: BlockHash::from_bytes([9; 32]),
        best_height: 1_000,
        total_work: Work::from_be_bytes([1; 32]),
        ..status(fixture.victim.chain.reader())
    }
}

/// P3: blocks in response to a headers request, and a response sent in place of a request.
///
/// Covers scenario P3.
#[test]
fn mismatched_responses_are_penalized() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let block = fixture.block(1, false);
        let (claim, answered) = (inflated_status(&fixture), block.to_bytes());
        let responder: Responder = Arc::new(move |request| match request {
            Request::Status(_) => Some(Response::Status(claim.clone())),
            _ => Some(Response::RawBlocks(vec![answered.clone()])),
        });
        let key = Keypair::generate_ed25519();
        let attacker = MockPeer::connect(fixture.address(), &key, responder).await;
        penalized(&fixture.victim, &attacker, 30.0).await;

        let other = fixture.join(&Keypair::generate_ed25519()).await;
        let mut stream = other.stream().await.expect("the connection is open");
        let protocol = protocol_id(&fixture.network(), Protocol::Headers);
        negotiate(&mut stream, &protocol).await.expect("the protocol is supported");
        let answer = Response::Headers(vec![block.header]).encode(Protocol::Headers);
        write_frame(&mut stream, &answer).await.expect("the frame is sent");
        penalized(&fixture.victim, &other, 30.0).await;
        fixture.end(None).await;
    });
}

/// P4: one peer serves mutated block bodies while another has the genuine ones.
///
/// ```text
/// source ── node ── attacker      the attacker advertises the source's chain
/// ```
///
/// Covers scenario P4.
#[tokio::test(flavor = "multi_thread")]
async fn mutated_bodies_penalize_only_their_sender() {
    let source = Node::new(&[]).await;
    source.mine_many(0, 40).await;
    let node = Node::new(&[]).await;
    let true_answers = honest(source.chain.reader());
    let responder: Responder = Arc::new(move |request| match true_answers(request) {
        Some(Response::RawBlocks(mut blocks)) => {
            for block in &mut blocks {
                // Flip a bit in the last transaction's lock time.
                if let Some(last) = block.last_mut() {
                    *last ^= 1;
                }
            }
            Some(Response::RawBlocks(blocks))
        }
        other => other,
    });
    let key = Keypair::generate_ed25519();
    let attacker = MockPeer::connect(node.socket(), &key, responder).await;
    penalized(&node, &attacker, 30.0).await;
    assert_eq!(node.tip().0, 0);
    let added = node.network.add_peer(&source.address()).await;
    assert!(added.expect("an address"));
    agree("the genuine bodies are accepted", &[&source, &node]).await;
    let id = source.network.local_peer_id();
    let peers = node.network.peers().await;
    let info = peers.iter().find(|info| info.peer_id == id);
    assert!(info.is_some_and(|info| info.score < 1.0), "{info:?}");
    source.stop().await;
    node.stop().await;
}

/// P12: an oversized locator is rejected. If no locator hash is known, the response starts after
/// genesis, whatever the stop hash.
///
/// Covers scenario P12.
#[test]
fn unusual_locators_are_rejected_or_get_a_bounded_response() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        fixture.victim.mine_many(3, 20).await;
        agree("the mined blocks", &[&fixture.victim, &fixture.witness]).await;
        let peer = fixture.join(&Keypair::generate_ed25519()).await;
        let unknown = |number| BlockHash::from_bytes([number; 32]);
        let send_and_receive = |count: u8| {
            let request = Request::Headers(HeadersRequest {
                locator: (100..100 + count).map(unknown).collect(),
                stop: unknown(1),
                with_blocks: false,
            });
            let network = fixture.network();
            let peer = &peer;
            async move { peer.send_and_receive(&network, &request).await }
        };
        let height = fixture.victim.tip().0;
        for count in [0, 1, 64] {
            match send_and_receive(count).await {
                Some(Response::Headers(headers)) => {
                    assert_eq!(headers.len(), height as usize, "{count} hashes");
                }
                other => panic!("{other:?} for {count} hashes"),
            }
        }
        let rejected = send_and_receive(102).await;
        assert!(rejected.is_none(), "{rejected:?}");
        penalized(&fixture.victim, &peer, 30.0).await;
        fixture.end(None).await;
    });
}

/// P16: one peer claims the most work but serves no headers; another is merely far behind.
///
/// Covers scenario P16.
#[test]
fn claimed_work_without_headers_is_penalized() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let tip = fixture.victim.tip();
        let claim = inflated_status(&fixture);
        let responder: Responder = Arc::new(move |request| match request {
            Request::Status(_) => Some(Response::Status(claim.clone())),
            Request::Headers(_) => Some(Response::Headers(Vec::new())),
            _ => None,
        });
        let key = Keypair::generate_ed25519();
        let liar = MockPeer::connect(fixture.address(), &key, responder).await;
        let behind = Node::new(&[]).await;
        let key = Keypair::generate_ed25519();
        let late = honest(behind.chain.reader());
        let late = MockPeer::connect(fixture.address(), &key, late).await;
        until("both peers connect", || fixture.victim.peers() == 3).await;
        penalized(&fixture.victim, &liar, 5.0).await;
        let info = fixture.info(&late).await.expect("the peer is connected");
        assert!(info.score < 1.0, "a peer that is behind must not be penalized: {info:?}");
        assert_eq!(fixture.victim.tip(), tip);
        behind.stop().await;
        fixture.end(None).await;
    });
}
