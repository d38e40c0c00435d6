//! The fast route: what a node gossips to which peer, and in which order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use libp2p::identity::Keypair;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, Transaction, Txid};
use quarry_mempool::TxSource;
use quarry_network::wire::{
    BlockGossip, CompactBlock, HintedBlocks, MempoolPage, MempoolRequest, Request, Response,
    Status, decode_transaction_batch, encode_transaction_batch,
};
use test_support::block::{signed, to_us};
use test_support::node::{Node, OwnCoin, agree, all_hold, holds_within, pay, spec, until};

use crate::fixture::settle;
use crate::mock_peer::{Control, IHave, MockPeer, Responder, Rpc, honest, status};

/// Less than the interval of the status poll, which would hide a failure.
const BEFORE_THE_POLL: Duration = Duration::from_secs(20);

async fn start(peers: &[&Node]) -> Node {
    let spec = ChainSpec { target_spacing: 30, ..spec() };
    Node::start(spec, None, peers).await
}

fn topic(node: &Node, name: &str) -> String {
    format!("/quarry/{}/{name}/1", node.spec.chain_id().short())
}

/// Connects a peer that subscribes to both topics, and leaves it to the node to graft it.
async fn subscribe(node: &Node, responder: Responder) -> MockPeer {
    let mesh = || node.network.status().borrow().metrics.mesh_blocks;
    let before = mesh();
    let mut peer = MockPeer::connect(node.socket(), &Keypair::generate_ed25519(), responder).await;
    for name in ["txs", "blocks"] {
        let subscription = Rpc { control: None, ..Rpc::join(&topic(node, name)) };
        assert!(peer.gossip(&subscription).await);
    }
    until("the node grafts the peer", || mesh() > before).await;
    peer
}

/// Like [`honest`], for a peer that is not a basic peer.
fn with_digest(node: &Node) -> Responder {
    with_this_digest(node, 0)
}

fn with_this_digest(node: &Node, digest: u64) -> Responder {
    let (chain, serve) = (node.chain.reader().clone(), honest(node.chain.reader()));
    Arc::new(move |request| match request {
        Request::Status(_) => {
            Some(Response::Status(Status { mempool_digest: Some(digest), ..status(&chain) }))
        }
        Request::Mempool(_) => Some(Response::Mempool(MempoolPage::default())),
        other => serve(other),
    })
}

fn batch(node: &Node, transactions: &[Transaction]) -> Rpc {
    let data = encode_transaction_batch(transactions, 0);
    Rpc::message(&topic(node, "txs"), data)
}

fn compact(block: &Block, nonce: u64) -> CompactBlock {
    let mut compact = CompactBlock {
        header: block.header,
        coinbase: block.transactions[0].clone(),
        nonce,
        short_ids: Vec::new(),
    };
    let (key, others) = (compact.key(), &block.transactions[1..]);
    compact.short_ids = others.iter().map(|tx| key.short_id(&tx.txid())).collect();
    compact
}

/// The gossip that a peer has received, in order: each transaction's ID, and `None` for a block.
fn received(peer: &MockPeer) -> Vec<Option<Txid>> {
    let mut all = Vec::new();
    for message in peer.published() {
        if message.topic.ends_with("/txs/1") {
            let batch = decode_transaction_batch(&message.data.unwrap_or_default());
            all.extend(batch.expect("it is valid").iter().map(|tx| Some(tx.txid())));
        } else {
            all.push(None);
        }
    }
    all
}

fn requests(peer: &MockPeer, is_counted: fn(&Request) -> bool) -> usize {
    peer.received(|it| it.requests.iter().filter(|it| is_counted(it)).count())
}

fn chain_from(coin: OwnCoin, length: usize) -> Vec<Transaction> {
    let child = |parent: &Transaction| Some(pay(OwnCoin::first_of(parent), 1_000));
    let chain = std::iter::successors(Some(pay(coin, 1_000)), child);
    chain.take(length).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_link_carries_gossip_however_late_it_opens() {
    let node = start(&[]).await;
    let payment = pay(node.mine_coins(0, 1).await[0], 1_000);
    let mut peers = Vec::new();
    for _ in 0..16 {
        peers.push(subscribe(&node, honest(node.chain.reader())).await);
    }
    let block = node.next_block(1, vec![to_us(node.subsidy())], Vec::new());
    let announcement = Rpc::block(&topic(&node, "blocks"), &BlockGossip::Whole(block));
    let txid = Some(payment.txid());
    for rpc in [batch(&node, &[payment]), announcement] {
        assert!(peers[0].gossip(&rpc).await);
    }
    let has_both = |peer| [txid, None].iter().all(|it| received(peer).contains(it));
    until("all other peers have both", || peers[1..].iter().all(has_both)).await;
    node.stop().await;
}

/// The last payment exceeds the chain limit until the block confirms the others. A wait is bounded,
/// so a busy machine may break the order in a few rounds.
#[tokio::test(flavor = "multi_thread")]
async fn payments_and_blocks_pass_a_node_in_order_and_without_a_request() {
    const ROUNDS: usize = 12;
    let (node, miner) = (start(&[]).await, start(&[]).await);
    let coins = miner.mine_coins(0, ROUNDS).await;
    let mut source = subscribe(&node, honest(miner.chain.reader())).await;
    agree("the coins arrive", &[&node, &miner]).await;
    let observer = subscribe(&node, honest(node.chain.reader())).await;
    let mut in_order = 0;
    for (nonce, coin) in (1..).zip(coins) {
        let chain = chain_from(coin, 26);
        let (before, after) = chain.split_at(25);
        let block = miner.mine_payments(1, before.to_vec()).await;
        let compact = compact(&block, nonce);
        let compact = Rpc::block(&topic(&node, "blocks"), &BlockGossip::Compact(compact));
        let messages = [batch(&node, before), compact, batch(&node, after)];
        let rpc = Rpc {
            publish: messages.into_iter().flat_map(|it| it.publish).collect(),
            ..Rpc::default()
        };
        assert!(source.gossip(&rpc).await);
        agree("the block arrives", &[&node, &miner]).await;
        let expected = [Some(chain[24].txid()), None, Some(chain[25].txid())];
        let is_in_order = async || received(&observer).ends_with(&expected);
        in_order += usize::from(holds_within(Duration::from_secs(2), is_in_order).await);
    }
    assert!(in_order > ROUNDS / 2, "{in_order} of {ROUNDS}");
    let count = requests(&source, |it| matches!(it, Request::BlockTransactions(_)));
    assert!(count <= ROUNDS - in_order, "{count} requests");
    node.stop().await;
    miner.stop().await;
}

/// Beyond ten messages in two seconds, payments wait for each other.
#[tokio::test(flavor = "multi_thread")]
async fn own_block_follows_the_payments_that_it_confirms() {
    let node = start(&[]).await;
    let coins = node.mine_coins(0, 30).await;
    let observer = subscribe(&node, with_digest(&node)).await;
    let payments: Vec<_> = coins.iter().map(|coin| pay(*coin, 1_000)).collect();
    let mut expected = Vec::new();
    for payment in &payments {
        let accepted = node.mempool.submit(payment.clone(), TxSource::Local).await;
        expected.push(Some(accepted.expect("it is valid").txid));
    }
    node.mine_payments(1, payments).await;
    expected.push(None);
    until("the block comes last", || received(&observer).ends_with(&expected)).await;
    node.stop().await;
}

/// The node must gossip these itself: a download, the valid part of a batch, and an orphan.
#[tokio::test(flavor = "multi_thread")]
async fn no_transaction_returns_to_its_source() {
    let node = start(&[]).await;
    let coins = node.mine_coins(0, 3).await;
    let observer = subscribe(&node, with_digest(&node)).await;
    let (downloaded, serve) = (Arc::new(pay(coins[0], 1_000)), honest(node.chain.reader()));
    let serve = Arc::new(move |request: &Request| match request {
        Request::Mempool(_) => Some(Response::Mempool(MempoolPage {
            transactions: vec![Arc::clone(&downloaded)],
            ..MempoolPage::default()
        })),
        other => serve(other),
    });
    let mut source = subscribe(&node, serve).await;
    let chain = chain_from(coins[1], 2);
    for transactions in [&[pay(coins[2], 1_000), chain[1].clone()], &chain[..1]] {
        assert!(source.gossip(&batch(&node, transactions)).await);
    }
    until("the observer has all", || received(&observer).iter().flatten().count() == 4).await;
    settle().await;
    assert_eq!(received(&source).iter().flatten().count(), 0);
    node.stop().await;
}

/// Only some digests are current, as on a network whose mempool changes between the statuses.
#[tokio::test(flavor = "multi_thread")]
async fn joining_node_sends_its_peers_a_status_instead_of_their_mempool() {
    let (miner, node) = (start(&[]).await, start(&[]).await);
    let payment = Arc::new(pay(miner.mine_coins(0, 1).await[0], 1_000));
    let has_all_peers = Arc::new(AtomicBool::new(false));
    let mut peers = Vec::new();
    let current = payment.txid().as_bytes().first_chunk().copied().map(u64::from_be_bytes);
    let current = current.expect("a txid has more than 8 bytes");
    for digest in [1, 2, current, current] {
        let serve = with_this_digest(&miner, digest);
        let (payment, has_all_peers) = (Arc::clone(&payment), Arc::clone(&has_all_peers));
        let serve = Arc::new(move |request: &Request| match request {
            Request::Mempool(_) if !has_all_peers.load(Ordering::Relaxed) => {
                Some(Response::RateLimited)
            }
            Request::Mempool(_) => Some(Response::Mempool(MempoolPage {
                transactions: vec![Arc::clone(&payment)],
                ..MempoolPage::default()
            })),
            other => serve(other),
        });
        peers.push(subscribe(&node, serve).await);
        agree("the coins arrive", &[&node, &miner]).await;
    }
    until("the handshakes end", || node.peers() == peers.len()).await;
    has_all_peers.store(true, Ordering::Relaxed);
    all_hold("the download", 1, &[&node]).await;

    let has_it = |it: &Request| matches!(it, Request::Status(it) if it.mempool_digest > Some(0));
    let notified = || peers.iter().filter(|peer| requests(peer, has_it) > 0).count();
    let are_notified = async || notified() >= peers.len() - 1;
    assert!(holds_within(BEFORE_THE_POLL, are_notified).await, "all but the source get a status");
    settle().await;
    assert_eq!(peers.iter().flat_map(received).flatten().count(), 0);
    node.stop().await;
    miner.stop().await;
}

/// ```text
/// far_left ── left ── bridge ── right ── far_right     the bridge starts last
/// ```
#[tokio::test(flavor = "multi_thread")]
async fn joining_node_bridges_two_groups_with_different_mempools() {
    let (left, right) = (start(&[]).await, start(&[]).await);
    let (far_left, far_right) = (start(&[&left]).await, start(&[&right]).await);
    let coins = left.mine_coins(0, 2).await;
    for height in 1..=left.tip().0 {
        let reader = left.chain.reader();
        let hash = reader.hash_at(height).expect("the block is active");
        right.submit(&reader.block(&hash).expect("it is readable").expect("it is stored")).await;
    }
    agree("the coins arrive", &[&left, &right, &far_left, &far_right]).await;
    for (node, coin) in [&left, &right].into_iter().zip(coins) {
        node.mempool.submit(pay(coin, 1_000), TxSource::Local).await.expect("it is valid");
    }
    all_hold("each group has its payment", 1, &[&far_left, &far_right]).await;

    let bridge = start(&[&left, &right]).await;
    let nodes = [far_left, left, bridge, right, far_right];
    for node in &nodes {
        let has_both = async || node.mempool.info().await.is_ok_and(|info| info.count == 2);
        assert!(holds_within(BEFORE_THE_POLL, has_both).await);
    }
    for node in nodes {
        node.stop().await;
    }
}

/// A node requests up to 600 messages in one IWANT, and a peer may bundle its response.
#[tokio::test(flavor = "multi_thread")]
async fn bundle_of_600_messages_reaches_the_mempool() {
    let node = start(&[]).await;
    let coins = node.mine_coins(0, 600).await;
    let mut peer = subscribe(&node, honest(node.chain.reader())).await;
    let messages = coins.iter().flat_map(|coin| batch(&node, &[pay(*coin, 1_000)]).publish);
    assert!(peer.gossip(&Rpc { publish: messages.collect(), ..Rpc::default() }).await);
    all_hold("all payments arrive", 600, &[&node]).await;
    assert!(!peer.is_closed());
    node.stop().await;
}

/// Covers libp2p pitfall 2.
#[tokio::test(flavor = "multi_thread")]
async fn rpc_beyond_a_limit_closes_the_connection_instead_of_silencing_the_peer() {
    let node = start(&[]).await;
    let txs = topic(&node, "txs");
    let bundle = |count, bytes| {
        let messages = (0..count).flat_map(|_| Rpc::message(&txs, vec![0; bytes]).publish);
        Rpc { publish: messages.collect(), ..Rpc::default() }
    };
    let ihave = IHave { topic: Some(txs.clone()), ids: vec![vec![0; 20]; 3_000] };
    let control = Rpc::control(Control { ihave: vec![ihave], ..Control::default() });
    for rpc in [bundle(601, 200), bundle(17, 64 << 10), control] {
        let mut peer = subscribe(&node, honest(node.chain.reader())).await;
        // The node may disconnect before it has read everything.
        peer.gossip(&rpc).await;
        peer.closed("it no longer reads the peer's gossip").await;
        let mesh = || node.network.status().borrow().metrics.mesh_blocks;
        until("the peer leaves the mesh", || mesh() == 0).await;
    }
    assert_eq!(node.network.status().borrow().metrics.silent_links, 3);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gossiped_tip_is_reported_only_to_a_basic_peer() {
    let node = start(&[]).await;
    let full = subscribe(&node, with_digest(&node)).await;
    let basic = subscribe(&node, honest(node.chain.reader())).await;
    settle().await;
    let statuses = |peer| requests(peer, |it| matches!(it, Request::Status(_)));
    let before = statuses(&full);
    for salt in 0..6 {
        let before = statuses(&basic);
        node.mine(salt, 0).await;
        until("the tip is reported", || statuses(&basic) > before).await;
    }
    until("gossip has all blocks", || received(&full).len() == 6).await;
    // On a very busy machine, the status that follows the subscription is late, or a poll is due.
    assert!(statuses(&full) <= before + 2);
    node.stop().await;
}

/// On a slow link, the announcement would wait for the transactions, and the digests differ by them.
#[tokio::test(flavor = "multi_thread")]
async fn tip_behind_many_transactions_is_also_reported_and_they_are_not_compared() {
    let node = start(&[]).await;
    let coins = node.mine_coins(0, 4).await;
    let peer = subscribe(&node, with_this_digest(&node, 1)).await;
    // Ages are whole seconds, and at most that of the connection.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for coin in coins {
        let large = signed(coin.outpoint, vec![to_us(coin.value / 2_500 - 100); 2_500]);
        let accepted = node.mempool.submit(large, TxSource::Local).await;
        accepted.expect("it is valid");
    }
    let tip = node.mine(1, 0).await.hash();
    let has_tip = |it: &Request| matches!(it, Request::Status(status) if status.best_hash == tip);
    let is_reported = async || peer.received(|it| it.requests.iter().any(has_tip));
    assert!(holds_within(BEFORE_THE_POLL, is_reported).await);
    let skips_recent = |request: &Request| match request {
        Request::Mempool(MempoolRequest::Ids(_, filter)) => filter.min_age > 0,
        _ => false,
    };
    until("a comparison leaves them out", || requests(&peer, skips_recent) > 0).await;
    node.stop().await;
}

/// Both nodes forward the withholder's announcement, so the miner counts its peer as served.
#[tokio::test(flavor = "multi_thread")]
async fn node_finds_the_peer_that_has_a_withheld_block() {
    let miner = start(&[]).await;
    let node = start(&[&miner]).await;
    let coins = miner.mine_coins(0, 400).await;
    agree("the coins arrive", &[&node, &miner]).await;
    let mesh = || node.network.status().borrow().metrics.mesh_blocks;
    until("the mesh forms", || mesh() == 1).await;
    let mut withholder = subscribe(&node, honest(node.chain.reader())).await;
    let payments = coins.iter().map(|coin| pay(*coin, 1_000)).collect();
    let block = miner.next_block(1, vec![to_us(miner.subsidy())], payments);
    let compact = BlockGossip::announce(&block, Some(1));
    let announcement = Rpc::block(&topic(&node, "blocks"), &compact);
    assert!(withholder.gossip(&announcement).await);
    settle().await;
    miner.submit(&block).await;
    assert!(holds_within(BEFORE_THE_POLL, async || node.tip() == miner.tip()).await);
    node.stop().await;
    miner.stop().await;
}

/// With quick blocks, no status shows equal tips either.
#[tokio::test(flavor = "multi_thread")]
async fn mempools_converge_between_different_tips() {
    let first = start(&[]).await;
    let second = start(&[&first]).await;
    let coins = first.mine_coins(0, 1).await;
    agree("the coins arrive", &[&first, &second]).await;
    second.network.set_active(false).await;
    until("the link is cut", || first.peers() + second.peers() == 0).await;
    first.mine(1, 0).await;
    second.mine(2, 0).await;
    let submitted = first.mempool.submit(pay(coins[0], 1_000), TxSource::Local);
    submitted.await.expect("it is valid");
    second.network.set_active(true).await;
    all_hold("the payment arrives", 1, &[&second]).await;
    assert_ne!(first.tip(), second.tip());
    first.stop().await;
    second.stop().await;
}

/// Gossip that waited behind transactions can still arrive before the response.
#[tokio::test(flavor = "multi_thread")]
async fn requested_compact_block_is_dropped_if_the_block_has_arrived_meanwhile() {
    let miner = start(&[]).await;
    let chain = chain_from(miner.mine_coins(0, 1).await[0], 20);
    let node = start(&[&miner]).await;
    agree("the coins arrive", &[&node, &miner]).await;
    miner.network.set_active(false).await;
    until("the link is cut", || node.peers() + miner.peers() == 0).await;
    let submitted = node.mempool.submit(chain[0].clone(), TxSource::Local);
    submitted.await.expect("it is valid");
    let block = miner.mine_payments(1, chain).await;
    let (receiver, serve) = (node.chain.clone(), with_digest(&miner));
    let serve = Arc::new(move |request: &Request| match request {
        Request::Blocks { compact: true, .. } => {
            let submit = || futures::executor::block_on(receiver.submit_block(block.clone()));
            tokio::task::block_in_place(submit).expect("it is valid");
            Some(Response::HintedBlocks(HintedBlocks {
                blocks: Vec::new(),
                is_unmetered: false,
                compact: Some(Box::new(compact(&block, 1))),
            }))
        }
        other => serve(other),
    });
    let peer = MockPeer::connect(node.socket(), &Keypair::generate_ed25519(), serve).await;
    agree("the block arrives", &[&node, &miner]).await;
    settle().await;
    let count = requests(&peer, |it| matches!(it, Request::BlockTransactions(_)));
    assert_eq!(count, 0);
    node.stop().await;
    miner.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mempool_of_a_peer_that_lacks_many_confirmed_transactions_is_compared_later() {
    let node = start(&[]).await;
    let coins = node.mine_coins(0, 600).await;
    let (before, serve) = (status(node.chain.reader()), with_this_digest(&node, 1));
    let payments = coins[..300].iter().map(|coin| pay(*coin, 1_000)).collect();
    node.mine_payments(1, payments).await;
    let lagging = Arc::new(move |request: &Request| match request {
        Request::Status(_) => {
            Some(Response::Status(Status { mempool_digest: Some(1), ..before.clone() }))
        }
        other => serve(other),
    });
    let lagging = subscribe(&node, lagging).await;
    let current = subscribe(&node, with_this_digest(&node, 1)).await;
    let comparisons = |peer| requests(peer, |it| matches!(it, Request::Mempool(_)));
    until("the other is compared", || comparisons(&current) > 0).await;
    assert_eq!(comparisons(&lagging), 0);

    // When the peer has that block, the node already has another full one.
    let reached = Status { mempool_digest: Some(1), ..status(node.chain.reader()) };
    let payments = coins[300..].iter().map(|coin| pay(*coin, 1_000)).collect();
    node.mine_payments(2, payments).await;
    settle().await;
    let network = reached.chain_id.short();
    let request = Request::Status(reached);
    assert!(lagging.send_and_receive(&network, &request).await.is_some());
    until("the peer is compared", || comparisons(&lagging) > 0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn download_that_is_too_old_for_gossip_is_reported_at_once() {
    let node = start(&[]).await;
    let old = Arc::new(pay(node.mine_coins(0, 1).await[0], 1_000));
    let observer = subscribe(&node, with_digest(&node)).await;
    settle().await;
    let serve = with_this_digest(&node, 1);
    let serve = Arc::new(move |request: &Request| match request {
        Request::Mempool(_) => Some(Response::Mempool(MempoolPage {
            transactions: vec![Arc::clone(&old)],
            ages: vec![7_200],
            ..MempoolPage::default()
        })),
        other => serve(other),
    });
    let _source = subscribe(&node, serve).await;
    let has_it = |it: &Request| matches!(it, Request::Status(it) if it.mempool_digest > Some(0));
    let is_reported = async || observer.received(|it| it.requests.iter().any(has_it));
    assert!(holds_within(BEFORE_THE_POLL, is_reported).await);
    assert_eq!(received(&observer), []);
    node.stop().await;
}
