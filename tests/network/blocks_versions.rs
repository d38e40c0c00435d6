//! The two versions of the blocks protocol. The mock peer speaks only version 1 unless a test
//! negotiates version 2 itself.

use libp2p::identity::Keypair;
use quarry_core::primitives::{Block, Encode};
use quarry_network::wire::{HintedBlocks, Protocol, Request, Response};
use test_support::node::{LIMIT, Node, agree, pay, until};

use crate::fixture::Fixture;
use crate::isolated::isolated;
use crate::mock_peer::{MockPeer, honest, negotiate, read_frame, write_frame};

/// Returns a node and its last two blocks, which have three signatures and none.
async fn node_with_payments() -> (Node, [Block; 2]) {
    let node = Node::new(&[]).await;
    let coins = node.mine_coins(0, 3).await;
    let payments = coins.into_iter().map(|coin| pay(coin, 1_000)).collect();
    let blocks = [node.mine_payments(0, payments).await, node.mine(0, 0).await];
    (node, blocks)
}

/// Connects to `node` a mock peer that serves the chain of `source`.
async fn connect(node: &Node, source: &Node) -> MockPeer {
    let key = Keypair::generate_ed25519();
    let peer = MockPeer::connect(node.socket(), &key, honest(source.chain.reader())).await;
    until("the handshake completes", || node.peers() == 1).await;
    peer
}

/// Requests `blocks` in a protocol version, and returns the undecoded response.
async fn request(peer: &MockPeer, node: &Node, version: u32, blocks: &[Block]) -> Vec<u8> {
    let protocol = format!("/quarry/{}/blocks/{version}", node.spec.chain_id().short());
    let request =
        Request::Blocks { hashes: blocks.iter().map(Block::hash).collect(), compact: false };
    let exchange = async {
        let mut stream = peer.stream().await.expect("the connection is open");
        negotiate(&mut stream, &protocol).await?;
        write_frame(&mut stream, &request.encode()).await?;
        read_frame(&mut stream).await
    };
    let response = tokio::time::timeout(LIMIT, exchange).await;
    response.expect("the node responds").expect("a response")
}

#[tokio::test(flavor = "multi_thread")]
async fn only_version_2_responses_carry_hints() {
    let (node, blocks) = node_with_payments().await;
    let peer = connect(&node, &node).await;
    let raw: Vec<_> = blocks.iter().map(Encode::to_bytes).collect();
    assert_eq!(
        request(&peer, &node, 1, &blocks).await,
        Response::RawBlocks(raw.clone()).encode(Protocol::Blocks)
    );
    let response = HintedBlocks::decode(&request(&peer, &node, 2, &blocks).await);
    let response = response.expect("well formed").expect("not rate-limited");
    assert!(response.is_unmetered, "the peer is on loopback");
    let sent = response.blocks.iter();
    let sent: Vec<_> = sent.map(|one| (&one.block, one.hints.len())).collect();
    assert_eq!(sent, [(&raw[0], 3 * 32), (&raw[1], 0)]);
    node.stop().await;
}

#[test]
fn responses_to_public_peers_are_metered() {
    isolated(|test_env| async {
        let fixture = Fixture::new(test_env).await;
        let peer = fixture.join(&Keypair::generate_ed25519()).await;
        let genesis = [fixture.victim.spec.genesis_block()];
        let response = HintedBlocks::decode(&request(&peer, &fixture.victim, 2, &genesis).await);
        let response = response.expect("well formed").expect("not rate-limited");
        assert_eq!(response.is_unmetered, !fixture.test_env.is_public());
        fixture.end(None).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn node_syncs_from_a_version_1_peer_and_computes_the_hints() {
    let (source, blocks) = node_with_payments().await;
    let node = Node::new(&[]).await;
    let basic = connect(&node, &source).await;
    agree("the node has the basic peer's chain", &[&node, &source]).await;
    let peers = node.network.peers().await;
    assert!(peers.len() == 1 && peers[0].score < 1.0, "{peers:?}");
    let observer = connect(&source, &source).await;
    assert_eq!(
        request(&basic, &node, 2, &blocks).await,
        request(&observer, &source, 2, &blocks).await
    );
    node.stop().await;
    source.stop().await;
}
