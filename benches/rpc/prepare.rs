//! Fixture for the RPC benchmark: a data directory with a large wallet, and blocks that the node
//! has not seen.

use std::fs;
use std::path::Path;

use quarry_core::keys::Address;
use quarry_core::primitives::ChainId;
use quarry_core::primitives::{CompactTarget, Encode, PubkeyHash};
use quarry_wallet::Branch;
use quarry_wallet::Wallet;
use tempfile::TempDir;
use test_support::bench::chain::{self, Chain, owner};
use test_support::bench::datadir;
use test_support::bench::http::request;

use super::load::Kind;

/// Name of the benchmark's chain.
pub const CHAIN: &str = "bench-rpc";
/// A target that needs 2^24 hashes per block, so that the node's single mining thread finds fewer
/// blocks than the benchmark submits.
const TARGET: CompactTarget = CompactTarget(0x1e00_ffff);
/// Number of wallet addresses, which hold `COINS` coins in total.
const ADDRESSES: usize = 1_000;
const COINS: usize = 100_000;
/// Number of blocks to import, each with `TX_COUNT` transactions.
const BLOCKS: usize = 45;
const TX_COUNT: usize = 2_000;
/// One in this many transactions pays the wallet.
const TO_WALLET: usize = 100;
const FEE: u64 = 1_000;

pub struct Prepared {
    dir: TempDir,
    /// Hex-encoded blocks to import.
    pub blocks: Vec<String>,
    /// The node's mining address.
    pub miner: String,
    addresses: Vec<String>,
    /// The txids of each block in `blocks`, excluding the coinbase.
    txids: Vec<Vec<String>>,
}

impl Prepared {
    /// Builds the fixture, which takes a minute or two.
    pub fn new() -> Self {
        eprintln!("generating {COINS} coins and {BLOCKS} blocks");
        let dir = TempDir::new().expect("a temporary directory");
        let spec = chain::spec(CHAIN, TARGET);
        let mut wallet = Wallet::create(dir.path().join("wallet.json"), None)
            .expect("the directory is empty and writable");
        let hashes: Vec<PubkeyHash> = (0..ADDRESSES)
            .map(|_| {
                wallet
                    .new_address(ChainId::ZERO, spec.coin_type, Branch::External)
                    .expect("the directory is writable")
            })
            .collect();
        let mut chain = Chain::new(spec.clone());
        chain.coins(COINS, &hashes);
        let coins = chain.coins(BLOCKS * TX_COUNT, &[owner()]);
        let old = chain.blocks.len();
        let to = |number: usize| {
            if number.is_multiple_of(TO_WALLET) {
                [hashes[number / TO_WALLET % hashes.len()], owner()]
            } else {
                [owner(), owner()]
            }
        };
        let mut txs = chain::pay_all(&coins, &to, FEE);
        let mut txids = Vec::new();
        while !txs.is_empty() {
            let rest = txs.split_off(TX_COUNT.min(txs.len()));
            txids.push(txs.iter().map(|tx| tx.txid().to_string()).collect());
            chain.block(std::mem::replace(&mut txs, rest));
        }
        datadir::fill(dir.path(), &spec, &chain.blocks[..old]);
        let address = |hash: &PubkeyHash| Address::new(*hash, spec.address_version).to_string();
        let blocks = chain.blocks[old..].iter();
        Self {
            blocks: blocks.map(|block| hex::encode(block.to_bytes())).collect(),
            miner: address(&owner()),
            addresses: hashes.iter().map(address).collect(),
            txids,
            dir,
        }
    }

    /// Copies the data directory to `destination`.
    pub fn copy_to(&self, destination: &Path) {
        copy(self.dir.path(), destination);
    }

    /// Returns the requests to send, assuming that the node already has the first `blocks` blocks.
    pub fn kinds(&self, blocks: usize) -> Vec<Kind> {
        let kind = |name: &str, method: &str, params: Vec<String>| Kind {
            name: name.to_owned(),
            bodies: params.iter().map(|params| request(method, params)).collect(),
        };
        let one = |params: &str| vec![params.to_owned()];
        let txids = self.txids[..blocks].iter().flatten().step_by(7);
        let addresses = self.addresses.iter();
        vec![
            kind("getblockcount", "getblockcount", one("[]")),
            kind("getbalance", "getbalance", one("[]")),
            kind("getbalance, 6 confirmations", "getbalance", one(r#"["*",6]"#)),
            kind(
                "listunspent, 100 coins at most",
                "listunspent",
                one(r#"[1,9999999,[],true,{"maximumCount":100}]"#),
            ),
            kind(
                "listunspent of an address (100 coins)",
                "listunspent",
                addresses.map(|address| format!(r#"[1,9999999,["{address}"]]"#)).collect(),
            ),
            kind("listunspent, 3 confirmations at most", "listunspent", one("[0,3]")),
            kind(
                "getrawtransaction",
                "getrawtransaction",
                txids.map(|txid| format!(r#"["{txid}",1]"#)).collect(),
            ),
            kind("listtransactions", "listtransactions", one("[]")),
        ]
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the directory is writable");
    for entry in fs::read_dir(from).expect("the directory is readable") {
        let entry = entry.expect("the directory is readable");
        let destination = to.join(entry.file_name());
        if entry.file_type().expect("the directory is readable").is_dir() {
            copy(&entry.path(), &destination);
        } else {
            fs::copy(entry.path(), destination).expect("the directory is writable");
        }
    }
}
