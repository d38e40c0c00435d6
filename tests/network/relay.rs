//! Sync, relay and partition recovery between honest nodes.

use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::BlockHash;
use quarry_mempool::TxSource;
use quarry_network::{BanTarget, NetworkError, SyncStage};
use test_support::node::{Node, agree, all_hold, holds_within, pay, spec, spend, until};

/// Upper bound on gossip latency, even on a busy machine.
const SOON: Duration = Duration::from_secs(10);

/// Returns a chain spec for tests that must distinguish gossip from status polling. Polls follow
/// the target spacing, so a long spacing keeps them from masking lost gossip.
fn rarely_polled() -> ChainSpec {
    ChainSpec { target_spacing: 30, ..spec() }
}

async fn rarely_polling(peers: &[&Node]) -> Node {
    Node::start(rarely_polled(), None, peers).await
}

/// `c` knows `b` only, `b` knows `a` only.
#[tokio::test(flavor = "multi_thread")]
async fn late_joiners_sync_and_gossip_reaches_all_nodes() {
    let a = rarely_polling(&[]).await;
    a.mine_many(0, 300).await;
    let b = rarely_polling(&[&a]).await;
    let c = rarely_polling(&[&b]).await;
    agree("the late joiners sync", &[&a, &b, &c]).await;
    assert_eq!(c.tip().0, 300);

    for (salt, miner) in [&a, &b, &c].into_iter().enumerate() {
        let salt = u32::try_from(salt).expect("the value is small");
        miner.mine(salt, 0).await;
        let time = agree("a small block arrives", &[&a, &b, &c]).await;
        assert!(time < SOON, "small block after {time:?}");
        miner.mine(salt, 3_000).await;
        let time = agree("a block of 100 kB arrives", &[&a, &b, &c]).await;
        assert!(time < SOON, "large block after {time:?}");
    }

    let mut coins = Vec::new();
    for salt in 0..20 {
        coins.push(c.mine(salt, 0).await);
    }
    c.mine(0, 0).await;
    agree("the coins arrive", &[&a, &b, &c]).await;
    let payments: Vec<_> = coins.iter().map(|block| spend(block, 1_000)).collect();
    let results = c.mempool.submit_many(payments.clone(), TxSource::Local).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    let have_arrived = holds_within(SOON, async || {
        let there = a.mempool.ids().await.unwrap();
        payments.iter().all(|tx| there.contains(&tx.txid()))
    });
    assert!(have_arrived.await, "the transactions did not propagate");

    for peer in b.network.peers().await {
        assert!(peer.score < 1.0 && peer.gossip_score >= 0.0, "{peer:?}");
    }
    for node in [a, b, c] {
        node.stop().await;
    }
}

/// ```text
/// genesis ── 10 common ── 5  (a, b)
///                     └── 25 (c, d)     then b and c connect
/// ```
///
/// Covers scenario P17.
#[tokio::test(flavor = "multi_thread")]
async fn healed_partitions_converge_on_the_most_work() {
    let a = Node::new(&[]).await;
    let b = Node::new(&[&a]).await;
    let c = Node::new(&[]).await;
    let d = Node::new(&[&c]).await;
    a.mine_many(1, 15).await;
    c.mine_many(1, 10).await;
    c.mine_many(2, 25).await;
    agree("the first partition converges", &[&a, &b]).await;
    agree("the second partition converges", &[&c, &d]).await;
    let best = d.tip();
    b.network.add_peer(&c.address()).await.expect("an address");
    let time = agree("all nodes converge", &[&a, &b, &c, &d]).await;
    assert!(time < 2 * SOON, "healed after {time:?}");
    assert_eq!(a.tip(), best);
    a.mine(9, 0).await;
    agree("a new block crosses the healed partition", &[&a, &b, &c, &d]).await;
    for node in [a, b, c, d] {
        node.stop().await;
    }
}

/// Gossip must work in both directions after a node restarts with the same peer ID.
#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_rejoins_gossip() {
    let a = rarely_polling(&[]).await;
    let b = rarely_polling(&[&a]).await;
    until("the nodes connect", || a.peers() == 1 && b.peers() == 1).await;
    a.mine_many(0, 5).await;
    agree("the initial state", &[&a, &b]).await;
    let datadir = b.crash().await;
    a.mine_many(1, 5).await;
    let b = Node::start(rarely_polled(), Some(datadir), &[&a]).await;
    agree("the restarted node syncs", &[&a, &b]).await;
    for salt in 0..3 {
        a.mine(salt, 0).await;
        let time = agree("the restarted node receives a block", &[&a, &b]).await;
        assert!(time < SOON, "received after {time:?}");
        b.mine(salt, 0).await;
        let time = agree("the restarted node's block propagates", &[&a, &b]).await;
        assert!(time < SOON, "propagated after {time:?}");
    }
    a.stop().await;
    b.stop().await;
}

/// The address book persists across restarts.
#[tokio::test(flavor = "multi_thread")]
async fn known_peers_are_dialled_after_a_restart() {
    let a = Node::new(&[]).await;
    let b = Node::new(&[&a]).await;
    until("the nodes connect", || a.peers() == 1 && b.peers() == 1).await;
    let datadir = b.stop().await;
    until("the peer disconnects", || a.peers() == 0).await;
    let b = Node::start(spec(), Some(datadir), &[]).await;
    until("the nodes reconnect", || a.peers() == 1 && b.peers() == 1).await;
    a.stop().await;
    b.stop().await;
}

/// P16: a peer on another chain is disconnected during the handshake.
///
/// Covers scenario P16.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_different_chains_do_not_connect() {
    let a = Node::new(&[]).await;
    let other = ChainSpec { name: "another".into(), halving_interval: 151, ..spec() };
    let b = Node::start(other, None, &[&a]).await;
    let c = Node::new(&[&a]).await;
    until("nodes of the same chain connect", || a.peers() == 1 && c.peers() == 1).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!((a.peers(), b.peers(), c.peers()), (1, 0, 1));
    for node in [a, b, c] {
        node.stop().await;
    }
}

/// A transaction submitted while the node has no peers reaches the first peer.
#[tokio::test(flavor = "multi_thread")]
async fn transaction_submitted_without_peers_is_relayed_later() {
    let a = Node::new(&[]).await;
    let coin = a.mine(0, 0).await;
    a.mine(0, 0).await;
    let tx = spend(&coin, 1_000);
    a.mempool.submit(tx.clone(), TxSource::Local).await.expect("the transaction is valid");
    tokio::time::sleep(Duration::from_millis(500)).await;
    let b = Node::new(&[&a]).await;
    agree("blocks", &[&a, &b]).await;
    let has_arrived = holds_within(SOON, async || b.mempool.contains(tx.txid()).await.unwrap());
    assert!(has_arrived.await, "the transaction did not propagate");
    a.stop().await;
    b.stop().await;
}

/// Gossip announces a transaction once. A new peer must therefore
/// obtain it through mempool sync.
///
/// ```text
/// origin ── keeper ── new_peer      the origin stops before the new peer starts
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn new_peer_syncs_the_mempool_without_the_origin() {
    let keeper = Node::new(&[]).await;
    let origin = Node::new(&[&keeper]).await;
    // More transactions than fit in one mempool response.
    let coins = keeper.mine_coins(0, 6_000).await;
    agree("coins", &[&keeper, &origin]).await;
    let payments: Vec<_> = coins.iter().map(|coin| pay(*coin, 1_000)).collect();
    let count = payments.len();
    let taken = origin.mempool.submit_many(payments, TxSource::Local).await;
    assert!(taken.iter().all(Result::is_ok));
    all_hold("the keeper has the transactions", count, &[&keeper]).await;
    origin.stop().await;
    let new_peer = Node::new(&[&keeper]).await;
    all_hold("the new peer receives all transactions", count, &[&new_peer]).await;
    keeper.stop().await;
    new_peer.stop().await;
}

/// ```text
/// origin ── left  ╳  right ── far    right has more work; the origin stops before the heal
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn mempools_sync_across_a_healed_partition() {
    let right = Node::new(&[]).await;
    let far = Node::new(&[&right]).await;
    let left = Node::new(&[&right]).await;
    let coins = right.mine_coins(0, 1).await;
    agree("the common chain", &[&right, &far, &left]).await;
    let left_id = left.network.local_peer_id().parse().expect("an id");
    let cut = BanTarget::Peer(left_id);
    assert!(right.network.ban(cut, u64::MAX).await);
    until("the nodes are partitioned", || left.peers() == 0 && right.peers() == 1).await;
    let origin = Node::new(&[&left]).await;
    agree("the left half", &[&left, &origin]).await;
    let tx = pay(coins[0], 1_000);
    let taken = origin.mempool.submit(tx, TxSource::Local).await;
    taken.expect("the transaction is valid");
    all_hold("the left partition has the transaction", 1, &[&left]).await;
    origin.stop().await;
    right.mine_many(7, 5).await;
    assert!(right.network.unban(cut).await);
    agree("one chain", &[&right, &far, &left]).await;
    all_hold("all nodes have the transaction", 1, &[&right, &far, &left]).await;
    for node in [right, far, left] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_evicted_by_invalidateblock_returns_after_reconsiderblock() {
    let keeper = Node::new(&[]).await;
    let coins = keeper.mine_coins(0, 1).await;
    let origin = Node::new(&[&keeper]).await;
    let node = Node::new(&[&keeper]).await;
    agree("the common chain", &[&keeper, &origin, &node]).await;
    let accepted = origin.mempool.submit(pay(coins[0], 1_000), TxSource::Local);
    accepted.await.expect("the transaction is valid");
    all_hold("the transaction propagates", 1, &[&keeper, &node]).await;
    origin.stop().await;
    let funding = node.chain.reader().hash_at(1).expect("the block is active");
    node.chain.invalidate_block(funding).await.expect("known");
    all_hold("the transaction is evicted", 0, &[&node]).await;
    node.chain.reconsider_block(funding).await.expect("known");
    all_hold("the transaction returns", 1, &[&node]).await;
    for node in [keeper, node] {
        node.stop().await;
    }
}

/// ```text
/// common ── x1 ── x2    (both; `miner` invalidates x1 for a while)
///       └── y1          (the transaction; `other` never connects it)
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn transaction_of_a_disconnected_block_reaches_peers_that_never_had_it() {
    let other = Node::new(&[]).await;
    let miner = Node::new(&[&other]).await;
    let coins = other.mine_coins(0, 1).await;
    let x1 = other.mine(1, 0).await.hash();
    other.mine(1, 0).await;
    agree("the common chain", &[&other, &miner]).await;
    miner.chain.invalidate_block(x1).await.expect("known");
    miner.mine_payments(2, vec![pay(coins[0], 1_000)]).await;
    miner.chain.reconsider_block(x1).await.expect("known");
    all_hold("both nodes have the transaction", 1, &[&miner, &other]).await;
    for node in [other, miner] {
        node.stop().await;
    }
}

/// If gossipsub's maximum transmit size has too little headroom, a burst of messages near the limit
/// permanently breaks gossip on the connection.
///
/// Covers libp2p pitfall 1.
#[tokio::test(flavor = "multi_thread")]
async fn gossip_survives_a_burst_of_large_messages() {
    let a = rarely_polling(&[]).await;
    let b = rarely_polling(&[&a]).await;
    a.mine(0, 0).await;
    agree("the nodes connect", &[&a, &b]).await;
    for salt in 0..60 {
        // About 60,000 bytes: just below the limit for gossiping a full block.
        a.mine(salt, 1_760).await;
    }
    agree("the burst arrives", &[&a, &b]).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    for salt in 0..3 {
        a.mine(salt, 0).await;
        let time = agree("gossip is alive", &[&a, &b]).await;
        assert!(time < SOON, "after {time:?}");
    }
    a.stop().await;
    b.stop().await;
}

/// Headers with more work whose bodies are unavailable must not leave the node syncing forever,
/// which would stop its relay and mining.
///
/// ```text
/// genesis ── 3            (a, b)
///        └── 12 headers   (a; no connected peer has the bodies)
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn withheld_bodies_do_not_stop_block_relay() {
    let a = rarely_polling(&[]).await;
    let b = rarely_polling(&[&a]).await;
    a.mine_many(1, 3).await;
    agree("the initial state", &[&a, &b]).await;

    let gone = rarely_polling(&[]).await;
    gone.mine_many(2, 12).await;
    let headers = gone.chain.reader().headers_after(&[], &BlockHash::ZERO, 100);
    gone.stop().await;
    a.chain.submit_headers(headers).await.expect("good headers");
    assert_eq!(a.chain.reader().best_header().height, 12);
    tokio::time::sleep(Duration::from_secs(1)).await;
    until("the node reports that it is synced", || {
        let sync = a.network.sync_progress(a.chain.reader());
        (sync.state, sync.height, sync.target) == (SyncStage::Synced, 3, 3)
    })
    .await;

    for salt in 3..6 {
        a.mine(salt, 0).await;
        let time = agree("the node announces its blocks", &[&a, &b]).await;
        assert!(time < SOON, "after {time:?}");
        b.mine(salt, 0).await;
        agree("the node accepts its peer's blocks", &[&a, &b]).await;
    }
    a.stop().await;
    b.stop().await;
}

/// A port in use has its own error variant, so that the caller can try the next port.
#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_has_its_own_error() {
    let a = Node::new(&[]).await;
    let result = quarry_network::check_free(a.socket(), false);
    assert!(matches!(result, Err(NetworkError::PortBusy { .. })));
    a.stop().await;
}
