//! Compact block relay: large blocks are announced by the short IDs of their transactions.

use libp2p::identity::Keypair;
use quarry_core::primitives::{BlockHash, Transaction};
use quarry_node::mempool::TxSource;
use quarry_node::wire::{BlockTransactionsRequest, Request, Response};
use test_support::node::{Node, OwnCoin, agree, all_hold, pay, until};

use crate::mock_peer::{MockPeer, honest};

/// Enough transactions to make a block too large to gossip in full.
const TRANSACTIONS: usize = 500;

/// Starts a line of nodes `a` — `b` — `c`. `c` requests missing transactions from `b`, which has
/// just requested them from `a`.
async fn line() -> [Node; 3] {
    let a = Node::new(&[]).await;
    let b = Node::new(&[&a]).await;
    let c = Node::new(&[&b]).await;
    [a, b, c]
}

fn payments(coins: &[OwnCoin]) -> Vec<Transaction> {
    coins.iter().map(|coin| pay(*coin, 1_000)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn compact_blocks_relay_with_any_mempool_overlap() {
    let [a, b, c] = line().await;
    let nodes = [&a, &b, &c];
    let coins = a.mine_coins(0, 3 * TRANSACTIONS).await;
    agree("the coins arrive", &nodes).await;
    for (round, known) in [TRANSACTIONS, TRANSACTIONS / 2, 0].into_iter().enumerate() {
        let salt = u32::try_from(round).expect("the value is small");
        let payments = payments(&coins[round * TRANSACTIONS..][..TRANSACTIONS]);
        let results = a
            .mempool
            .submit_many(payments[..known].to_vec(), TxSource::Local)
            .await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        all_hold("the transactions propagate", known, &nodes).await;
        a.mine_payments(salt, payments).await;
        agree("the block arrives", &nodes).await;
        all_hold("the mempools are empty", 0, &nodes).await;
    }
    for node in nodes {
        for peer in node.network.peers().await {
            assert!(peer.score < 1.0 && peer.gossip_score >= 0.0, "{peer:?}");
        }
    }
    for node in [a, b, c] {
        node.stop().await;
    }
}

/// A peer may request any transactions of any stored block, sixteen times per ten seconds.
#[tokio::test(flavor = "multi_thread")]
async fn block_transactions_are_served_within_the_quota() {
    let node = Node::new(&[]).await;
    let coins = node.mine_coins(0, 3).await;
    let block = node.mine_payments(1, payments(&coins)).await;
    let key = Keypair::generate_ed25519();
    let peer = MockPeer::connect(node.socket(), &key, honest(node.chain.reader())).await;
    until("the nodes connect", || node.peers() == 1).await;
    let network = node.spec.chain_id().short();
    let send_and_receive = async |hash: BlockHash, indexes: Vec<u32>| {
        let request =
            BlockTransactionsRequest::new(hash, indexes).expect("the indexes are ascending");
        peer.send_and_receive(&network, &Request::BlockTransactions(request))
            .await
    };
    let unknown = BlockHash::from_bytes([9; 32]);
    for (hash, indexes, expected) in [
        (block.hash(), vec![0, 2, 3], vec![0, 2, 3]),
        (block.hash(), vec![1], vec![1]),
        (block.hash(), vec![1, 4], vec![]),
        (unknown, vec![0], vec![]),
    ] {
        match send_and_receive(hash, indexes).await {
            Some(Response::BlockTransactions(list)) => {
                let expected = expected
                    .into_iter()
                    .map(|index: usize| &block.transactions[index]);
                assert!(list.iter().eq(expected), "{list:?}");
            }
            other => panic!("{other:?}"),
        }
    }
    let mut rejected = 0;
    for _ in 0..200 {
        let answer = send_and_receive(block.hash(), vec![0]).await;
        rejected += u32::from(matches!(answer, Some(Response::RateLimited)));
    }
    assert!(rejected > 0, "200 requests were not rate limited");
    node.stop().await;
}
