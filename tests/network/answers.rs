//! Attacks through bad responses, false status claims and unusual header requests. Only the sender
//! is penalized, and the node keeps syncing from honest peers.

use std::{sync::Arc, time::Duration};

use libp2p::identity::Keypair;
use quarry::{
    primitives::{BlockHash, Work},
    wire::{HeadersRequest, Protocol, Request, Response, Status},
};

use crate::{
    alone::alone,
    field::Field,
    hostile::{Habits, Hostile, choose, honest, protocol_id, status, write_frame},
    node::{LIMIT, Node, agree, until},
};

/// Waits until the peer's misbehavior score at `node` exceeds `least`.
async fn blamed(node: &Node, peer: &Hostile, least: f64) {
    let id = peer.id.to_string();
    let is_blamed = async {
        loop {
            let peers = node.network.peers().await;
            let info = peers.into_iter().find(|info| info.peer_id == id);
            if info.is_some_and(|info| info.score > least) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let blamed = tokio::time::timeout(LIMIT, is_blamed).await;
    assert!(blamed.is_ok(), "the peer was not penalized");
}

/// Returns a status for the right chain that claims far more work than exists.
fn boast(field: &Field) -> Status {
    Status {
        best_hash: BlockHash::from_bytes([9; 32]),
        best_height: 1_000,
        total_work: Work::from_be_bytes([1; 32]),
        ..status(field.victim.chain.reader())
    }
}

/// P3: blocks in response to a headers request, and a response sent in place of a request.
#[test]
fn p03_answers_to_something_else_are_held_against_their_sender() {
    alone(|ground| async {
        let field = Field::new(ground).await;
        let block = Arc::new(field.block(1, false));
        let (claim, answered) = (boast(&field), Arc::clone(&block));
        let habits: Habits = Arc::new(move |request| match request {
            Request::Status(_) => Some(Response::Status(claim.clone())),
            _ => Some(Response::Blocks(vec![Arc::clone(&answered)])),
        });
        let key = Keypair::generate_ed25519();
        let attacker = Hostile::connect(field.address(), &key, habits).await;
        blamed(&field.victim, &attacker, 30.0).await;

        let other = field.join(&Keypair::generate_ed25519()).await;
        let mut stream = other.stream().await.expect("it is open");
        let protocol = protocol_id(&field.network(), Protocol::Headers);
        choose(&mut stream, &protocol).await.expect("it is spoken");
        let answer = Response::Headers(vec![block.header]).encode(Protocol::Headers);
        write_frame(&mut stream, &answer).await.expect("it is sent");
        blamed(&field.victim, &other, 30.0).await;
        field.end(None).await;
    });
}

/// P4: one peer serves mutated block bodies while another has the genuine ones.
///
/// ```text
/// source ── node ── attacker      the attacker advertises the source's chain
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn p04_altered_bodies_fall_on_their_sender_alone() {
    let source = Node::new(&[]).await;
    source.mine_many(0, 40).await;
    let node = Node::new(&[]).await;
    let true_answers = honest(source.chain.reader());
    let habits: Habits = Arc::new(move |request| match true_answers(request) {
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
    let attacker = Hostile::connect(node.socket(), &key, habits).await;
    blamed(&node, &attacker, 30.0).await;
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
#[test]
fn p12_odd_locators_get_a_bounded_answer_or_none() {
    alone(|ground| async {
        let field = Field::new(ground).await;
        field.victim.mine_many(3, 20).await;
        let peer = field.join(&Keypair::generate_ed25519()).await;
        let unknown = |number| BlockHash::from_bytes([number; 32]);
        let ask = |count: u8| {
            let request = Request::Headers(HeadersRequest {
                locator: (100..100 + count).map(unknown).collect(),
                stop: unknown(1),
            });
            let network = field.network();
            let peer = &peer;
            async move { peer.ask(&network, &request).await }
        };
        let height = field.victim.tip().0;
        for count in [0, 1, 64] {
            match ask(count).await {
                Some(Response::Headers(headers)) => {
                    assert_eq!(headers.len(), height as usize, "{count} hashes");
                }
                other => panic!("{other:?} for {count} hashes"),
            }
        }
        let refused = ask(102).await;
        assert!(refused.is_none(), "{refused:?}");
        blamed(&field.victim, &peer, 30.0).await;
        field.end(None).await;
    });
}

/// P16: one peer claims the most work but serves no headers; another is merely far behind.
#[test]
fn p16_claims_without_headers_change_nothing() {
    alone(|ground| async {
        let field = Field::new(ground).await;
        let tip = field.victim.tip();
        let claim = boast(&field);
        let habits: Habits = Arc::new(move |request| match request {
            Request::Status(_) => Some(Response::Status(claim.clone())),
            Request::Headers(_) => Some(Response::Headers(Vec::new())),
            _ => None,
        });
        let key = Keypair::generate_ed25519();
        let boaster = Hostile::connect(field.address(), &key, habits).await;
        let behind = Node::new(&[]).await;
        let key = Keypair::generate_ed25519();
        let late = honest(behind.chain.reader());
        let late = Hostile::connect(field.address(), &key, late).await;
        until("both peers connect", || field.victim.peers() == 3).await;
        blamed(&field.victim, &boaster, 5.0).await;
        let info = field.info(&late).await.expect("it is connected");
        assert!(info.score < 1.0, "a peer that is behind must not be penalized: {info:?}");
        assert_eq!(field.victim.tip(), tip);
        behind.stop().await;
        field.end(None).await;
    });
}
