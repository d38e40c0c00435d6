//! Compact block relay: large blocks are announced by the short IDs of their transactions.

use std::sync::Arc;

use libp2p::identity::Keypair;
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, COIN, Encode, Script, Transaction};
use quarry_mempool::TxSource;
use quarry_network::wire::{
    BlockGossip, BlockTransactionsRequest, CompactBlock, Request, Response,
};
use quarry_rpc::Client;
use serde_json::{Value, json};
use test_support::block::{signed, to_us};
use test_support::harness::{self, FREE_PORTS, Process, stdout_of};
use test_support::node::{Node, OwnCoin, agree, all_hold, pay, until};

use crate::mock_peer::{MockPeer, Rpc, honest};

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
        let results = a.mempool.submit_many(payments[..known].to_vec(), TxSource::Local).await;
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
        peer.send_and_receive(&network, &Request::BlockTransactions(request)).await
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
                let expected = expected.into_iter().map(|index: usize| &block.transactions[index]);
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

/// A real collision takes about 2^48 hashes, so the announcement lists the short ID of a mempool
/// transaction in place of the block's. The two pay the wallet different amounts from one coin.
#[tokio::test(flavor = "multi_thread")]
async fn short_id_collision_ends_in_the_right_block_and_balance() {
    let witness = Node::start(ChainSpec::regtest(), None, &[]).await;
    let coin = OwnCoin::first_of(&witness.mine(0, 0).await.transactions[0]);
    witness.mine_many(0, 100).await;

    let datadir = tempfile::tempdir().expect("a temporary directory can be created");
    let quarry = || {
        let mut command = harness::quarry();
        command.args(["--chain", "regtest", "--datadir"]).arg(datadir.path());
        command
    };
    stdout_of(quarry().arg("create-wallet"));
    let up = ["up", "--no-mine", "--no-mdns", "--peer", &witness.address()];
    let mut process = Process::spawn_logged(quarry().args(up).args(FREE_PORTS));
    let directory = datadir.path().join("regtest");
    process.wait_until_up(&directory).expect("the node starts");
    let client = Client::find(&directory).expect("the node runs");
    let call = |method: &str, params: Value| client.call_by_name(method, params).expect(method);
    until("the node syncs", || call("getblockcount", json!([])) == 101).await;

    let address = call("getnewaddress", json!([]));
    let address = Address::parse(address.as_str().expect("text"), witness.spec.address_version);
    let script = Script::p2pkh(&address.expect("an address").pubkey_hash());
    let [colliding, confirmed] = [10, 20].map(|coins| {
        let mut outputs = vec![to_us(coins * COIN), to_us(coin.value - coins * COIN - 1_000)];
        outputs[0].script_pubkey = script.clone();
        signed(coin.outpoint, outputs)
    });
    call("sendrawtransaction", json!([hex::encode(colliding.to_bytes())]));
    let block = witness.next_block(1, vec![to_us(witness.subsidy())], vec![confirmed]);
    let mut compact = CompactBlock {
        header: block.header,
        coinbase: block.transactions[0].clone(),
        nonce: 1,
        short_ids: Vec::new(),
    };
    compact.short_ids = vec![compact.key().short_id(&colliding.txid())];

    let (serve_chain, raw) = (honest(witness.chain.reader()), block.to_bytes());
    let serve = Arc::new(move |request: &Request| match request {
        Request::Blocks { .. } => Some(Response::RawBlocks(vec![raw.clone()])),
        other => serve_chain(other),
    });
    let socket = serde_json::from_value(call("getnodeinfo", json!([]))["p2p"].clone());
    let key = Keypair::generate_ed25519();
    let mut miner = MockPeer::connect(socket.expect("an address"), &key, serve).await;
    until("the miner connects", || call("getconnectioncount", json!([])) == 2).await;
    let topic = format!("/quarry/{}/blocks/1", witness.spec.chain_id().short());
    let announcement = Rpc::block(&topic, &BlockGossip::Compact(compact));
    assert!(miner.gossip(&announcement).await);

    until("both nodes have the block", || {
        witness.tip().1 == block.hash()
            && call("getbestblockhash", json!([])) == block.hash().to_string()
    })
    .await;
    let balances = &call("getbalances", json!([]))["mine"];
    let balance = |kind: &str| balances[kind].as_f64();
    assert_eq!(balance("trusted"), Some(20.0));
    assert_eq!(balance("untrusted_pending"), Some(0.0));
    for peer in call("getpeerinfo", json!([])).as_array().expect("a list") {
        assert_eq!(peer["score"], 0.0, "{peer}");
    }
    witness.stop().await;
}
