//! Blocks and transactions that gossip alone would not bring to every node, or only at a high cost.

use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libp2p::identity::Keypair;
use quarry_core::primitives::{BlockHeader, Encode, OutPoint, Transaction};
use quarry_mempool::ImportOptions;
use quarry_mempool::{Policy, Saved, TxSource, write_saved};
use quarry_network::wire::BlockGossip;
use test_support::block::{signed, to_us};
use test_support::node::{Node, OwnCoin, agree, all_hold, holds_within, pay, until};

use crate::mock_peer::{MockPeer, Rpc, honest};

/// Adds transactions to a mempool as if the node had relayed them and the gossip had been lost.
async fn hide(node: &Node, transactions: &[Transaction]) {
    let source = TxSource::Peer("a peer".into());
    let results = node.mempool.submit_many(transactions.to_vec(), source);
    let results = results.await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

fn payments(coins: &[OwnCoin]) -> Vec<Transaction> {
    coins.iter().map(|coin| pay(*coin, 1_000)).collect()
}

async fn received(node: &Node) -> u64 {
    let peers = node.network.peers().await;
    peers.iter().map(|peer| peer.bytes.received).sum()
}

/// The announcements of a block that a peer has received.
fn announced(peer: &MockPeer, header: BlockHeader) -> Vec<BlockGossip> {
    let messages = peer.published().into_iter().filter_map(|it| it.data);
    let decoded = messages.map(|data| BlockGossip::decode(&data).expect("it is valid"));
    decoded.filter(|it| *it.header() == header).collect()
}

/// Two nodes with `count` coins, which have finished their first mempool download.
async fn pair(count: usize) -> (Node, Node, Vec<OwnCoin>) {
    let first = Node::new(&[]).await;
    let mut coins = first.mine_coins(0, count + 1).await;
    hide(&first, &payments(&coins.split_off(count))).await;
    let second = Node::new(&[&first]).await;
    all_hold("the first download", 1, &[&second]).await;
    (first, second, coins)
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_fetches_a_missed_chain_but_not_the_shared_transactions() {
    let (first, second, coins) = pair(2_001).await;
    let shared = payments(&coins[1..]);
    for node in [&first, &second] {
        hide(node, &shared).await;
    }
    let mut chain = vec![pay(coins[0], 0)];
    for fee in 1..20 {
        let parent = chain.last().expect("the chain is not empty");
        chain.push(pay(OwnCoin::first_of(parent), fee * 100));
    }
    let before = received(&second).await;
    hide(&first, &chain).await;
    all_hold("the repair", 2_021, &[&first, &second]).await;
    let bytes = received(&second).await - before;
    assert!(bytes < 100_000, "{bytes} bytes for a mempool of 390 kB");
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conflicting_transaction_is_fetched_once() {
    let (first, second, coins) = pair(3).await;
    let large = signed(coins[0].outpoint, vec![to_us(coins[0].value / 2_500 - 10); 2_500]);
    // Neither can replace the other: this one has the higher fee rate, but the lower fee.
    hide(&second, &[pay(coins[0], 1_000)]).await;
    hide(&first, &[large.clone(), pay(coins[1], 1_000)]).await;
    all_hold("the first repair", 3, &[&second]).await;
    let before = received(&second).await;
    assert!(before > large.encoded_len() as u64);

    first.mine(1, 0).await;
    hide(&first, &[pay(coins[2], 1_000)]).await;
    all_hold("the second repair", 4, &[&second]).await;
    let bytes = received(&second).await - before;
    assert!(bytes < large.encoded_len() as u64 / 2, "{bytes} bytes");
    first.stop().await;
    second.stop().await;
}

/// Each node has its own 24 children of one parent, which is the limit until the parent confirms.
#[tokio::test(flavor = "multi_thread")]
async fn transactions_beyond_a_chain_limit_are_fetched_after_a_block() {
    let (first, second, coins) = pair(2).await;
    let value = coins[0].value / 48;
    let parent = signed(coins[0].outpoint, vec![to_us(value); 48]);
    let txid = parent.txid();
    let outputs = (0..48).map(|vout| OutPoint { txid, vout });
    let outputs: Vec<_> = outputs.map(|outpoint| OwnCoin { outpoint, value }).collect();
    // A repair in between would fill the second node's limit with the first node's children.
    second.network.set_active(false).await;
    until("the nodes are apart", || first.peers() + second.peers() == 0).await;
    for (node, outputs) in [(&first, &outputs[..24]), (&second, &outputs[24..])] {
        hide(node, &[vec![parent.clone()], payments(outputs)].concat()).await;
    }
    hide(&first, &[pay(coins[1], 1_000)]).await;
    second.network.set_active(true).await;
    all_hold("the first repair", 27, &[&second]).await;
    first.mine_payments(1, vec![parent]).await;
    all_hold("both nodes have all children", 50, &[&first, &second]).await;
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn downloaded_transaction_keeps_its_age_and_one_about_to_expire_stays_behind() {
    let first = Node::new(&[]).await;
    let transactions = payments(&first.mine_coins(0, 2).await);
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let (now, expiry) = (now.expect("after 1970").as_secs(), Policy::default().expiry);
    let times = [now - expiry / 2, now - expiry + 600];
    let saved = transactions.iter().zip(times).map(|(tx, time)| Saved {
        tx: Arc::new(tx.clone()),
        time,
        priority: 0,
        local: false,
    });
    let saved: Vec<_> = saved.collect();
    let path = first.datadir.dir.path().join("old.dat");
    let mut file = File::create(&path).expect("the directory is writable");
    write_saved(&mut file, saved.iter()).expect("the file is writable");
    let options =
        ImportOptions { use_current_time: false, apply_fee_deltas: false, keep_local: true };
    let import = || first.mempool.import_blocking(&path, options);
    tokio::task::block_in_place(import).expect("the file is valid");
    all_hold("the import", 2, &[&first]).await;

    let second = Node::new(&[&first]).await;
    all_hold("the download", 1, &[&second]).await;
    let entry = second.mempool.entry(transactions[0].txid()).await.unwrap();
    let time = entry.expect("the younger transaction arrives").time;
    assert!(time.abs_diff(times[0]) < 600, "{time} for {}", times[0]);
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_does_not_wait_for_gossip_of_what_is_older_than_the_connection() {
    let (first, second, coins) = pair(73).await;
    let late = Node::new(&[&first]).await;
    all_hold("the first download", 1, &[&late]).await;
    late.network.set_active(false).await;
    until("the node has left", || late.peers() == 0).await;
    let missed = pay(coins[0], 1_000);
    hide(&late, std::slice::from_ref(&missed)).await;
    late.network.set_active(true).await;
    until("the node is back", || late.peers() == 1).await;
    // Gossip keeps arriving for less than the 20 s for which it can be queued.
    for payment in payments(&coins[1..]) {
        let results = second.mempool.submit_many(vec![payment], TxSource::Local);
        assert!(results.await.iter().all(Result::is_ok));
        let has_arrived = async || first.mempool.entry(missed.txid()).await.unwrap().is_some();
        if holds_within(Duration::from_millis(250), has_arrived).await {
            break;
        }
    }
    let entry = first.mempool.entry(missed.txid()).await.unwrap();
    assert!(entry.is_some(), "the repair has left the payment to gossip");
    for node in [first, second, late] {
        node.stop().await;
    }
}

/// Only a status reports the block: the first node's gossip has gone to a third node.
#[tokio::test(flavor = "multi_thread")]
async fn block_that_gossip_has_missed_is_requested_as_a_compact_block() {
    let (first, second, coins) = pair(1_000).await;
    let transactions = payments(&coins);
    hide(&second, &transactions[1..]).await;
    second.network.set_active(false).await;
    until("the link is cut", || first.peers() + second.peers() == 0).await;
    let third = Node::new(&[&first]).await;
    agree("the third node syncs", &[&first, &third]).await;
    let block = first.mine_payments(1, transactions).await;
    agree("the block is gossiped", &[&first, &third]).await;
    third.stop().await;

    let before = second.network.traffic().received;
    second.network.set_active(true).await;
    agree("the block arrives", &[&first, &second]).await;
    let bytes = second.network.traffic().received - before;
    assert!(bytes < block.encoded_len() as u64 / 4, "{bytes} bytes");
    first.stop().await;
    second.stop().await;
}

/// The first peer publishes a small block in full, as a basic peer does.
#[tokio::test(flavor = "multi_thread")]
async fn hub_sends_every_grafted_peer_a_compact_block() {
    let hub = Node::new(&[]).await;
    let coins = hub.mine_coins(0, 300).await;
    let topic = format!("/quarry/{}/blocks/1", hub.spec.chain_id().short());
    let mut peers = Vec::new();
    for _ in 0..20 {
        let (key, responder) = (Keypair::generate_ed25519(), honest(hub.chain.reader()));
        let mut peer = MockPeer::connect(hub.socket(), &key, responder).await;
        assert!(peer.gossip(&Rpc::join(&topic)).await);
        peers.push(peer);
    }
    let mesh = || hub.network.status().borrow().metrics.mesh_blocks;
    until("all peers are in the mesh", || mesh() == peers.len()).await;
    let all_have =
        |peers: &[MockPeer], header| peers.iter().all(|it| !announced(it, header).is_empty());

    for transactions in [Vec::new(), payments(&coins)] {
        let is_empty = transactions.is_empty();
        let block = hub.next_block(2, vec![to_us(hub.subsidy())], transactions);
        let whole = BlockGossip::Whole(block.clone());
        assert!(peers[0].gossip(&Rpc::block(&topic, &whole)).await);
        until("all peers hear of it", || all_have(&peers[1..], block.header)).await;
        for message in peers.iter().flat_map(|it| announced(it, block.header)) {
            assert_eq!(matches!(message, BlockGossip::Whole(_)), is_empty);
        }
        until("the hub connects it", || hub.tip().1 == block.hash()).await;
    }
    hub.stop().await;
}

/// Twelve compact blocks in 10 s use up the quota for reconstructions that need a request.
#[tokio::test(flavor = "multi_thread")]
async fn quick_series_of_small_blocks_is_never_sent_in_full() {
    let (first, second, coins) = pair(3_000).await;
    let transactions = payments(&coins);
    for node in [&first, &second] {
        hide(node, &transactions).await;
    }
    let before = received(&second).await;
    for transactions in transactions.chunks(100) {
        first.mine_payments(1, transactions.to_vec()).await;
        agree("the block arrives", &[&first, &second]).await;
    }
    let bytes = received(&second).await - before;
    assert!(bytes < 190_000, "{bytes} bytes for 570 kB of blocks");
    first.stop().await;
    second.stop().await;
}
