//! Deep reorgs on a full node (scenario B21): mempool and wallet state, and memory usage.
//!
//! The chain module's unit tests check the database contents after reorgs.
#![cfg(target_os = "linux")]

use std::collections::BTreeSet;
use std::fs::File;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, Block, Encode, PubkeyHash, Script, TxOut};
use quarry_node::write_record;
use quarry_rpc::Client;
use serde_json::{Value, json};
use test_support::block;

use crate::support::Node;

/// Transactions per branch. Each spends a coinbase from below the fork point.
const TRANSACTIONS: u64 = 40;
/// Reorg depths to test. The mempool and wallet unit tests cover shallower ones.
const DEPTHS: [u64; 2] = [100, 1_088];
/// Coinbase maturity, in blocks.
const MATURITY: u64 = 100;
/// An address outside the test wallet. Nothing is ever spent from it.
const EXTERNAL_ADDRESS: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";
/// Allowed increase of the node's peak memory during a reorg, in KiB.
const MAX_GROWTH_KIB: u64 = 48 << 10;
/// Depth of the reorgs of large blocks.
const LARGE_BLOCKS: u32 = 60;
/// Outputs per full block: the maximum that the sigop limit allows.
const FULL_OUTPUTS: usize = 20_000;

/// An RPC client for a node with a wallet.
struct WalletNode {
    client: Client,
    address: String,
}

/// All observable state that depends on the active chain and the mempool.
#[derive(Debug, PartialEq)]
struct State {
    tip: Value,
    coins: Value,
    balances: Value,
    unspent: BTreeSet<String>,
    mempool: BTreeSet<String>,
}

impl WalletNode {
    fn call(&self, method: &str, params: Value) -> Value {
        let response = self.client.call_by_name(method, params);
        response.unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    fn text(&self, method: &str, params: Value) -> String {
        text(&self.call(method, params))
    }

    /// Mines `count` blocks and returns their hashes.
    fn mine(&self, count: u64, address: &str) -> Vec<String> {
        texts(&self.call("generatetoaddress", json!([count, address])))
    }

    fn height(&self) -> u64 {
        self.call("getblockcount", json!([])).as_u64().expect("a height")
    }

    fn mempool(&self) -> BTreeSet<String> {
        texts(&self.call("getrawmempool", json!([]))).into_iter().collect()
    }

    /// Spends the coinbase at `height`: one coin to an external address, and the change to the
    /// wallet.
    fn pay_from(&self, height: u64) -> String {
        let hash = self.call("getblockhash", json!([height]));
        let block = self.call("getblock", json!([hash]));
        let coin = self.call("gettxout", json!([block["tx"][0], 0]));
        let value = coin["value"].as_f64().expect("a value");
        let change = self.text("getnewaddress", json!([]));
        let rest = format!("{:.8}", value - 1.001);
        let raw = self.call(
            "createrawtransaction",
            json!([[{"txid": block["tx"][0], "vout": 0}], {EXTERNAL_ADDRESS: "1", change: rest}]),
        );
        let signed = self.call("signrawtransactionwithwallet", json!([raw]));
        assert_eq!(signed["complete"], true, "{signed}");
        self.text("sendrawtransaction", json!([signed["hex"]]))
    }

    /// Returns the current state, and asserts that a rescan does not change the wallet's part.
    fn state(&self) -> State {
        let look = || {
            let unspent = self.call("listunspent", json!([0]));
            let unspent =
                unspent.as_array().expect("a list").iter().map(|coin| {
                    format!("{}:{} {}", coin["txid"], coin["vout"], coin["confirmations"])
                });
            (self.call("getbalances", json!([])), unspent.collect::<BTreeSet<_>>())
        };
        let followed = look();
        self.call("rescanblockchain", json!([]));
        assert_eq!(followed, look(), "the wallet state differs from a rescan");
        let (balances, unspent) = followed;
        let mut coins = self.call("gettxoutsetinfo", json!([]));
        coins.as_object_mut().expect("an object").remove("disk_size");
        State {
            tip: self.call("getbestblockhash", json!([])),
            coins,
            balances,
            unspent,
            mempool: self.mempool(),
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

fn texts(list: &Value) -> Vec<String> {
    list.as_array().expect("a list").iter().map(text).collect()
}

/// ```text
/// 0 ── … ── fork ── a1 … an            spends of pre-fork coinbases, and one of a1's coinbase
///             └──── b1 … bn ── b(n+1)  the pre-fork spends again, all in b1
/// ```
///
/// Covers scenario B21.
#[test]
fn mempool_and_wallet_follow_deep_reorgs() {
    for depth in DEPTHS {
        let mut node = Node::on_loopback("regtest", &["--no-mine"]);
        let said = node.ok(&["create-wallet"]);
        let address = said.strip_prefix("New address: ").expect("an address");
        node.up(&[]);
        let wallet_node = WalletNode { client: node.client(), address: address.to_owned() };
        wallet_node.mine(MATURITY + TRANSACTIONS, &wallet_node.address);
        let fork = wallet_node.height();

        let (mut a, mut txids) = (Vec::new(), BTreeSet::new());
        for number in 0..depth {
            if number % (depth / TRANSACTIONS) == 0
                && number / (depth / TRANSACTIONS) < TRANSACTIONS
            {
                txids.insert(wallet_node.pay_from(1 + number / (depth / TRANSACTIONS)));
            }
            a.extend(wallet_node.mine(1, &wallet_node.address));
        }
        assert_eq!(txids.len() as u64, TRANSACTIONS);
        // This transaction spends a coinbase of branch a, so the reorg must drop it.
        let of_branch = (depth > MATURITY).then(|| {
            let txid = wallet_node.pay_from(fork + 1);
            a.extend(wallet_node.mine(1, &wallet_node.address));
            txid
        });
        let length = a.len() as u64;
        let on_a = wallet_node.state();
        assert!(on_a.mempool.is_empty());

        let (_, before) = node.resident();
        wallet_node.call("invalidateblock", json!([a[0]]));
        assert_eq!(wallet_node.height(), fork);
        let between = wallet_node.state();
        assert_eq!(between.mempool, txids, "depth {depth}");

        let b = wallet_node.mine(length + 1, EXTERNAL_ADDRESS);
        let on_b = wallet_node.state();
        assert!(on_b.mempool.is_empty());
        for txid in &txids {
            let found = wallet_node.call("gettransaction", json!([txid]));
            assert_eq!(found["blockhash"], json!(b[0]), "{txid}");
        }
        if let Some(txid) = &of_branch {
            let found = wallet_node.client.call_by_name("getrawtransaction", json!([txid]));
            assert!(found.is_err(), "{txid} spends a coin that is not there");
        }
        wallet_node.call("reconsiderblock", json!([a[0]]));
        assert_eq!(wallet_node.state(), on_b, "less work changes nothing");

        // Each call is a single reorg: disconnect n + 1 blocks and connect n, then the reverse.
        wallet_node.call("invalidateblock", json!([b[0]]));
        assert_eq!(wallet_node.state(), on_a, "depth {depth}");
        wallet_node.call("reconsiderblock", json!([b[0]]));
        assert_eq!(wallet_node.state(), on_b, "depth {depth}");
        let more = node.resident().1.saturating_sub(before);
        eprintln!("depth {length}: peak memory rose by {more} KiB from {before} KiB");
        assert!(more < MAX_GROWTH_KIB, "{more} KiB");
        drop(wallet_node);
        node.stop();
        node.assert_consistent();
    }
}

/// Builds a chain on the genesis block whose blocks each create `outputs` coins.
fn large_blocks(count: u32, outputs: usize, salt: u8) -> Vec<Block> {
    let spec = ChainSpec::regtest();
    let mut parent = spec.genesis_block().hash();
    let blocks = (1..=count).map(|height| {
        let coin = |number: usize| {
            let mut owner = [salt; 20];
            owner[..8].copy_from_slice(&number.to_le_bytes());
            TxOut {
                value: Amount::from_units(1_000).expect("a thousand is little").into(),
                script_pubkey: Script::p2pkh(&PubkeyHash::from_bytes(owner)),
            }
        };
        let mut coinbase = block::coinbase(height, &[1, salt], coin(0));
        coinbase.outputs = (0..outputs).map(coin).collect();
        let block = block::mine(&spec, parent, spec.genesis.time + height, vec![coinbase]);
        parent = block.hash();
        block
    });
    blocks.collect()
}

/// Covers scenario B21.
#[test]
fn reorg_of_large_blocks_uses_bounded_memory() {
    let node = Node::on_loopback("regtest", &["--no-mine"]);
    assert_reorg_within(node, FULL_OUTPUTS / 10, 76 << 10);
}

#[test]
#[ignore = "`make test-long` runs it"]
fn reorg_of_full_blocks_uses_bounded_memory_long_variant() {
    let node = Node::on_loopback("regtest", &["--no-mine"]).with_shipped_limits();
    assert_reorg_within(node, FULL_OUTPUTS, 768 << 10);
}

/// Checks the increase of peak memory, which follows the node's limit for a write batch and not the
/// depth. A single batch would take about twice `max_growth_kib`.
///
/// ```text
/// 0 ── a1 … a60
///  └── b1 … b60 ── b61
/// ```
fn assert_reorg_within(mut node: Node, outputs: usize, max_growth_kib: u64) {
    node.up(&[]);
    let dir = tempfile::tempdir().expect("a directory can be created");
    let import = |blocks: &[Block]| {
        let path = dir.path().join("blocks.dat");
        let mut file = File::create(&path).expect("the file is accessible");
        for block in blocks {
            let magic = ChainSpec::regtest().magic();
            write_record(&mut file, magic, &block.to_bytes()).expect("the write succeeds");
        }
        node.ok(&["import-blocks", path.to_str().expect("text")]);
    };
    let a = large_blocks(LARGE_BLOCKS, outputs, 1);
    let b = large_blocks(LARGE_BLOCKS + 1, outputs, 2);
    let (last, rest) = b.split_last().expect("it has blocks");
    import(&a);
    import(rest);
    assert_eq!(node.tip(), a[a.len() - 1].hash().to_string());
    let (_, before) = node.resident();
    import(std::slice::from_ref(last));
    assert_eq!(node.tip(), last.hash().to_string());
    let more = node.resident().1.saturating_sub(before);
    eprintln!("peak memory rose by {more} KiB from {before} KiB");
    assert!(more < max_growth_kib, "{more} KiB");
    node.stop();
    node.assert_consistent();
}
