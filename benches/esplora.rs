//! Latency of the Esplora API for an address with 100,000 transactions: `make bench-esplora`.
//!
//! Each transaction pays the address and one of its own. The node starts on an imported chain
//! without an index, so the first request also shows how long the index takes to build.

use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{PubkeyHash, Script, hash160, sha256};
use serde_json::Value;
use tempfile::TempDir;
use test_support::bench::chain;
use test_support::bench::datadir;
use test_support::bench::node;
use ureq::Agent;

const CHAIN: &str = "bench";
const TRANSACTIONS: usize = 100_000;
/// Transactions per block; about 900 kB.
const PER_BLOCK: usize = 4_000;
/// Requests per measurement.
const REQUESTS: usize = 200;

fn main() {
    let spec = chain::spec(CHAIN, ChainSpec::regtest().pow_limit);
    let busy = hash160(b"busy");
    let dir = TempDir::new().expect("a temporary directory");
    {
        let mut chain = chain::Chain::new(spec.clone());
        let coins = chain.coins(TRANSACTIONS, &[chain::owner()]);
        let payees = |number: usize| -> [PubkeyHash; 2] { [busy, hash160(&number.to_le_bytes())] };
        for block in chain::pay_all(&coins, &payees, 500).chunks(PER_BLOCK) {
            chain.block(block.to_vec());
        }
        datadir::fill(dir.path(), &spec, &chain.blocks);
    }
    let spec_file = dir.path().join("spec.toml");
    let _node = node::start(dir.path(), spec_file.to_str().expect("a UTF-8 path"), &["--no-mine"]);
    let file = node::wait(|| node::file(dir.path(), CHAIN));
    let api = format!("http://{}/api", file["explorer"].as_str().expect("an address"));
    let agent = Agent::new_with_defaults();
    let get = |path: &str| {
        let mut response = agent.get(format!("{api}{path}")).call().ok()?;
        response.body_mut().read_to_string().ok()
    };
    let json = |text: String| serde_json::from_str::<Value>(&text).expect("JSON");

    let address = format!("/address/{}", Address::new(busy, spec.address_version));
    let script_hash =
        format!("/scripthash/{}", hex::encode(sha256(Script::p2pkh(&busy).as_bytes())));
    let start = Instant::now();
    let summary = json(node::wait(|| get(&address)));
    println!("index of {TRANSACTIONS} transactions built in {:.2?}", start.elapsed());
    assert_eq!(summary["chain_stats"]["tx_count"], TRANSACTIONS);
    let page = json(get(&format!("{address}/txs")).expect("the first page"));
    let last_seen = page[24]["txid"].as_str().expect("a full page");

    println!("{:<28} {:>9} {:>9}", "request", "median", "slowest");
    for (name, path) in [
        ("summary", address.clone()),
        ("first page", format!("{address}/txs")),
        ("second page", format!("{address}/txs/chain/{last_seen}")),
        ("summary by script hash", script_hash.clone()),
        ("first page by script hash", format!("{script_hash}/txs")),
    ] {
        let time = |_| {
            let start = Instant::now();
            get(&path).expect("the request succeeds");
            start.elapsed()
        };
        let mut times: Vec<Duration> = (0..REQUESTS).map(time).collect();
        times.sort_unstable();
        let (median, slowest) = (times[REQUESTS / 2], times[REQUESTS - 1]);
        println!("{name:<28} {median:>9.2?} {slowest:>9.2?}");
    }
}
