//! Tests that the index follows the chain, and recovers from whatever happens to either database.

use std::fs;
use std::path::Path;

use quarry_chain::storage::IndexStore;
use quarry_core::primitives::{ChainId, OutPoint};
use serde_json::json;
use tempfile::TempDir;

use super::esplora::{script_hash_of, txids};
use super::*;

/// Starts an explorer with its index in `dir`, on a new chain of `blocks` blocks. Those are the
/// same on every call.
fn site_in(dir: &Path, blocks: u32) -> Site {
    let chain = TestChain::new();
    chain.extend(blocks);
    let config = Config { index_dir: Some(dir.join("index")), ..Config::default() };
    Site::start(chain, None, config)
}

/// Returns the confirmed transaction count and the received satoshis of a test key.
fn received(site: &Site, number: u8) -> (u64, u64) {
    let summary = site.api(&format!("/scripthash/{}", script_hash_of(number)));
    let field = |name: &str| summary["chain_stats"][name].as_u64().expect("a number");
    (field("tx_count"), field("funded_txo_sum"))
}

#[test]
fn index_is_created_by_the_first_request_that_needs_it() {
    let dir = TempDir::new().unwrap();
    let site = site_in(dir.path(), 30);
    site.mine(&[]);
    for path in ["/", "/block/3", "/metrics", "/api/blocks", "/api/mempool"] {
        site.page(path);
    }
    assert!(!dir.path().join("index").exists());
    assert_eq!(received(&site, 1), (31, 31 * 50 * COIN));
    assert!(dir.path().join("index").exists());
}

/// ```text
/// 1 - 2  - - - 3 - 4    2 pays key 2
///   \ 2' - 3'           2' pays the same coin to key 3
/// ```
#[test]
fn answers_follow_a_reorg_and_its_reversal() {
    let site = Site::new();
    let first = site.mine(&[]);
    let coin = coinbase_coin(&first);
    let [honest, rival] = [2, 3].map(|payee| pay(1, &[coin], &[(payee, 50 * COIN)]));
    let assert_winner = |winner: (&Transaction, u8), loser: (&Transaction, u8), block: &Block| {
        let spend = site.api(&format!("/tx/{}/outspend/0", coin.txid));
        assert_eq!(spend["txid"], json!(winner.0.txid()));
        assert_eq!(spend["status"]["block_hash"], json!(block.hash()));
        for ((tx, payee), count) in [(winner, 1), (loser, 0)] {
            let address = address_of(payee);
            let expected = vec![tx.txid().to_string(); count];
            for list in ["txs", "utxo"] {
                assert_eq!(txids(&site.api(&format!("/address/{address}/{list}"))), expected);
            }
            assert_eq!(received(&site, payee), (count as u64, count as u64 * 50 * COIN));
            let found = site.api(&format!("/address-prefix/{}", &address[..9]));
            assert_eq!(found, json!(vec![address; count]));
        }
        let lost = format!("/tx/{}", loser.0.txid());
        assert_eq!(get(site.address, &format!("/api{lost}")).status, 404);
        assert_eq!(site.api(&format!("{lost}/status")), json!({ "confirmed": false }));
        let height = u64::from(site.chain.reader().tip().height);
        assert_eq!(received(&site, 1), (height + 1, height * 50 * COIN));
    };
    let second = site.mine(&[&honest]);
    assert_winner((&honest, 2), (&rival, 3), &second);

    let other = site.mine_on(first.hash(), &[&rival], 9);
    site.mine_on(other.hash(), &[], 9);
    assert_winner((&rival, 3), (&honest, 2), &other);
    let stale = site.api(&format!("/block/{}/txs", second.hash()));
    assert_eq!(stale[1]["status"], json!({ "confirmed": false }));
    assert_eq!(stale[1]["vin"][0]["prevout"]["value"], 50 * COIN);
    let status = site.api(&format!("/block/{}/status", second.hash()));
    assert_eq!(status["in_best_chain"], false);

    let third = site.mine_on(second.hash(), &[], 0);
    site.mine_on(third.hash(), &[], 0);
    assert_winner((&honest, 2), (&rival, 3), &second);
}

#[test]
fn transaction_is_never_missing_or_doubled_while_it_confirms() {
    let site = Site::new();
    let path = format!("/scripthash/{}/txs", script_hash_of(2));
    for (count, block) in (1..).zip(site.chain.extend(12)) {
        let tx = pay(1, &[coinbase_coin(&block)], &[(2, 50 * COIN)]);
        site.submit(&tx);
        std::thread::scope(|scope| {
            let mining = scope.spawn(|| site.mine(&[&tx]));
            while !mining.is_finished() {
                assert_eq!(txids(&site.api(&path)).len(), count);
            }
        });
    }
}

#[test]
fn index_stays_correct_when_the_chain_database_is_replaced() {
    let dir = TempDir::new().unwrap();
    assert_eq!(received(&site_in(dir.path(), 9), 1), (9, 450 * COIN));
    // A shorter chain, which then takes another course.
    let site = site_in(dir.path(), 4);
    assert_eq!(received(&site, 1), (4, 200 * COIN));
    let block = site.mine_on(site.chain.reader().tip().hash, &[], 7);
    assert_eq!(received(&site, 1), (5, 250 * COIN));
    let history = txids(&site.api(&format!("/address/{}/txs", address_of(1))));
    assert_eq!(history.len(), 5);
    assert_eq!(history[0], coinbase_coin(&block).txid.to_string());
    drop(site);
    assert_eq!(received(&site_in(dir.path(), 12), 1), (12, 600 * COIN));
}

#[test]
fn index_recovers_from_a_torn_log_a_broken_manifest_and_another_network() {
    let dir = TempDir::new().unwrap();
    let index = dir.path().join("index");
    let assert_whole = || assert_eq!(received(&site_in(dir.path(), 9), 1), (9, 450 * COIN));
    assert_whole();
    // As after a power failure, the write-ahead log ends in the middle of a batch.
    let files = fs::read_dir(&index).unwrap().map(|file| file.unwrap().path());
    let logs: Vec<_> = files.filter(|path| path.extension() == Some("log".as_ref())).collect();
    let bytes = fs::read(&logs[0]).unwrap();
    assert!(logs.len() == 1 && bytes.len() > 1_000);
    fs::write(&logs[0], &bytes[..bytes.len() / 2]).unwrap();
    assert_whole();
    fs::write(index.join("CURRENT"), "garbage").unwrap();
    assert_whole();
    drop(IndexStore::open(Some(&index), &ChainId::ZERO).unwrap());
    assert_whole();
}

#[test]
fn corrupt_entry_is_rebuilt_within_the_request_that_finds_it() {
    let dir = TempDir::new().unwrap();
    let site = site_in(dir.path(), 2);
    let txid = coinbase_coin(&site.mine(&[])).txid;
    let expected = site.api(&format!("/tx/{txid}"));
    let id = site.chain.reader().spec().chain_id();
    drop(site);
    let store = IndexStore::open(Some(&dir.path().join("index")), &id).unwrap();
    store.corrupt_transaction(&txid);
    drop(store);
    assert_eq!(site_in(dir.path(), 3).api(&format!("/tx/{txid}")), expected);
}

#[test]
fn index_that_cannot_be_opened_fails_only_its_requests_until_it_can() {
    let dir = TempDir::new().unwrap();
    let site = site_in(dir.path(), 2);
    fs::write(dir.path().join("index"), "in the way").unwrap();
    let path = format!("/api/address/{}", address_of(1));
    assert_eq!(get(site.address, &path).status, 500);
    site.page(&format!("/tx/{}", coinbase_coin(&site.mine(&[])).txid));
    fs::remove_file(dir.path().join("index")).unwrap();
    assert_eq!(received(&site, 1), (3, 150 * COIN));
}

#[test]
fn stale_block_is_indexed_after_an_earlier_pass_over_the_side_branches() {
    let site = Site::new();
    let parent = site.mine(&[]).header.prev_block;
    for salt in 1..=3 {
        let txid = site.mine_on(parent, &[], salt).transactions[0].txid();
        assert_eq!(site.indexed(&format!("/tx/{txid}")).status, 200);
    }
}

#[test]
fn waiting_request_gets_the_progress_of_the_index() {
    let start = CancellationToken::new();
    let signal = start.clone().cancelled_owned();
    let site = Site::start_after(signal, TestChain::new(), None, Config::default());
    let txid = coinbase_coin(&site.mine(&[])).txid;
    let api = format!("/api/address/{}", address_of(1));
    let page = format!("/tx/{txid}");
    let unknown = format!("/tx/{}", "11".repeat(32));
    let search = "/search?q=abcdefabcdef".to_owned();
    let address = site.address;
    std::thread::scope(|scope| {
        for (path, status) in [(&api, 503), (&page, 200), (&unknown, 503), (&search, 503)] {
            scope.spawn(move || {
                let response = get(address, path);
                assert_eq!(response.status, status, "{path}");
                let progress = "The index is being built (opening its database)";
                assert!(response.body.contains(progress), "{path}: {response:?}");
                assert_eq!(response.head.contains("retry-after: 1"), status == 503, "{path}");
            });
        }
    });
    start.cancel();
    assert_eq!(received(&site, 1), (1, 50 * COIN));
}

/// The index copies a block with 130 outputs, and reads one with a single output from the chain.
///
/// ```text
/// 1 - 2  - 3  - - - 4 - 5    2 has the parent, and 3 its child
///   \ 2' - 3' - 4'
/// ```
#[test]
fn small_and_large_blocks_give_the_same_details_on_any_branch() {
    for output_count in [1, 130] {
        let site = Site::new();
        let first = site.mine(&[]);
        let parent = pay(1, &[coinbase_coin(&first)], &vec![(2, 9_000); output_count]);
        let coin = OutPoint { txid: parent.txid(), vout: 0 };
        let child = pay(2, &[coin], &vec![(3, 60); output_count]);
        site.mine(&[&parent]);
        let third = site.mine(&[&child]);

        let txid = child.txid().to_string();
        let block_path = format!("/block/{}/txs", third.hash());
        let assert_confirmed = || {
            let tx = site.api(&format!("/tx/{txid}"));
            assert_eq!(tx["status"]["block_height"], 3);
            assert_eq!(tx["vin"][0]["prevout"]["value"], 9_000);
            assert_eq!(site.api(&block_path)[1], tx);
            assert_eq!(site.api(&format!("/address/{}/txs", address_of(3))), json!([tx]));
            assert_eq!(site.api(&format!("/tx/{}/outspend/0", coin.txid))["txid"], json!(txid));
        };
        let assert_searchable = || {
            for digits in [&txid[..12], &txid[52..]] {
                let response = site.indexed(&format!("/search?q={digits}"));
                assert!(response.head.contains(&format!("location: /tx/{txid}")), "{response:?}");
            }
        };
        assert_confirmed();
        assert_searchable();

        // The rival keeps the parent and the child from returning to the mempool.
        let rival = pay(1, &[coinbase_coin(&first)], &[(4, 9_000)]);
        let mut other = site.mine_on(first.hash(), &[&rival], 9);
        for _ in 0..2 {
            other = site.mine_on(other.hash(), &[], 9);
        }
        let stale = site.api(&block_path);
        assert_eq!(stale[1]["status"], json!({ "confirmed": false }));
        assert_eq!(stale[1]["vin"][0]["prevout"]["value"], 9_000);
        assert_searchable();

        let fourth = site.mine_on(third.hash(), &[], 0);
        site.mine_on(fourth.hash(), &[], 0);
        assert_confirmed();
    }
}

#[test]
fn genesis_transaction_is_confirmed_at_height_0() {
    let site = Site::new();
    let txid = site.chain.reader().spec().genesis_block().transactions[0].txid();
    assert_eq!(site.api(&format!("/tx/{txid}"))["status"]["block_height"], 0);
}
