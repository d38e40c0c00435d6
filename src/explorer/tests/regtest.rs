//! Tests of the explorer on a development chain: automine, the faucet, labels and `reorg`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quarry_core::primitives::{Encode, OutPoint, Txid};
use quarry_miner::testing::wait_until;
use quarry_miner::{AutoMining, Regtest, ReorgChanges, ReorgOptions, faucet_payout};
use serde_json::json;

use super::esplora::request;
use super::*;
use crate::{BroadcastPolicy, CorsOrigin};

impl Site {
    fn regtest(config: Config) -> Self {
        Self::start(TestChain::with_spec(ChainSpec::regtest()), None, config)
    }

    fn miner(&self) -> &MinerHandle {
        &self.miner.as_ref().expect("a regtest site").0
    }

    fn tools(&self) -> Regtest {
        self.miner().regtest(self.chain.handle(), self.mempool.handle())
    }

    fn automine(&self) {
        self.miner().set_auto_mining(AutoMining { automine: true, ..AutoMining::default() });
    }

    fn post(&self, path: &str, body: &str) -> Response {
        request(self, &format!("POST /api{path}"), "", body)
    }

    /// Has the faucet pay one coin to test key 2.
    fn fund(&self) -> Txid {
        let response = self.post("/faucet", &json!({ "address": address_of(2) }).to_string());
        let paid: Value = serde_json::from_str(&response.body).expect("JSON");
        paid["txId"].as_str().unwrap().parse().unwrap()
    }

    fn height_of(&self, txid: Txid) -> Option<u64> {
        self.api(&format!("/tx/{txid}/status"))["block_height"].as_u64()
    }

    fn reorg(&self, depth: u32, drop: &[Txid], unconfirm: &[Txid]) {
        let changes = ReorgChanges {
            drop: drop.to_vec(),
            double_spend: Vec::new(),
            unconfirm: unconfirm.to_vec(),
        };
        let options = ReorgOptions {
            depth: Some(depth),
            payout: faucet_payout(),
            deadline: Instant::now() + Duration::from_secs(60),
            cancel: &AtomicBool::new(false),
        };
        self.tools().reorg(options, &changes, &|_| None).unwrap();
    }
}

/// Spends the first output of `parent` from test key 2 to itself.
fn spend(txid: Txid) -> Transaction {
    pay(2, &[OutPoint { txid, vout: 0 }], &[(2, COIN)])
}

fn raw(tx: &Transaction) -> String {
    hex::encode(tx.to_bytes())
}

#[test]
fn broadcasts_return_after_their_blocks_under_automine() {
    let site = Site::regtest(Config::default());
    let mut last = site.fund();
    site.automine();
    for height in (102..132).step_by(3) {
        let tx = spend(last);
        assert_eq!(site.post("/tx", &raw(&tx)).body, tx.txid().to_string());
        assert_eq!(site.height_of(tx.txid()), Some(height));
        let parent = spend(tx.txid());
        let child = spend(parent.txid());
        let package = json!([raw(&parent), raw(&child)]).to_string();
        assert_eq!(site.post("/txs/package", &package).status, 200);
        last = child.txid();
        let utxos = site.api(&format!("/address/{}/utxo", address_of(2)));
        assert_eq!(utxos[0]["txid"], json!(last));
        assert_eq!(utxos[0]["status"]["block_height"], height + 2);
        assert_eq!(site.api("/mempool/txids"), json!([]));
    }
}

#[test]
fn broadcast_reports_a_failed_automatic_block() {
    let site = Site::regtest(Config::default());
    let tx = spend(site.fund());
    site.automine();
    // No block can be dated a day before its parent.
    site.chain.clock.fetch_sub(86_400, Ordering::Relaxed);
    for (path, body) in [("/tx", raw(&tx)), ("/txs/package", json!([raw(&tx)]).to_string())] {
        let response = site.post(path, &body);
        let is_clear = response.body.contains(&format!("{} is in the mempool", tx.txid()));
        assert!(response.status == 500 && is_clear, "{response:?}");
    }
    site.chain.clock.fetch_add(86_400, Ordering::Relaxed);
    wait_until("the block", || site.height_of(tx.txid()) == Some(102));
}

#[test]
fn faucet_pays_over_http_and_explains_bad_requests() {
    let site = Site::regtest(Config::default());
    let address = address_of(3);
    let post = |rest: &str| site.post("/faucet", &format!(r#"{{"address": "{address}"{rest}}}"#));
    for (rest, value) in [
        ("", COIN),
        (r#", "amount": 0.02, "asset": """#, 2_000_000),
        (r#", "amount": "2.5""#, 250_000_000),
        (r#", "amount": 1e-07"#, 10),
    ] {
        let paid: Value = serde_json::from_str(&post(rest).body).expect("JSON");
        assert_eq!(paid["txId"], paid["txid"]);
        let tx = site.api(&format!("/tx/{}", paid["txId"].as_str().unwrap()));
        assert_eq!(tx["status"]["block_hash"], paid["blockhash"]);
        assert_eq!(tx["vout"][0]["scriptpubkey_address"], address);
        assert_eq!(tx["vout"][0]["value"], value);
    }
    let tip = site.chain.reader().tip();
    for (response, cause) in [
        (post(r#", "amount": 0"#), "more than 0"),
        (post(r#", "amount": -1"#), "negative"),
        (post(r#", "amount": true"#), "Invalid amount"),
        (post(r#", "amount": 20000"#), "cannot pay"),
        (post(r#", "value": 2"#), "unknown field `value`"),
        (site.post("/faucet", r#"{"address": "1111"}"#), "1111"),
        (site.post("/faucet", "{}"), "missing field `address`"),
        (site.post("/faucet", ""), "Expected JSON"),
    ] {
        let is_clear = response.status == 400 && response.body.contains(cause);
        assert!(is_clear, "{cause}: {response:?}");
    }
    assert_eq!(site.chain.reader().tip(), tip);
    let elsewhere = Site::new().post("/faucet", "{}");
    assert!(elsewhere.status == 404 && elsewhere.body.contains("has no faucet"));
}

/// Both endpoints check the sender first, and reject the empty body of a permitted one with 400.
#[test]
fn faucet_has_the_access_rule_of_broadcasts() {
    let named = "http://localhost:5173";
    let senders = [
        String::new(),
        format!("Origin: {named}\r\n"),
        "Origin: http://other.example\r\n".to_owned(),
        "X-Forwarded-For: 192.0.2.1\r\n".to_owned(),
    ];
    let some = vec![named.parse().unwrap(), CorsOrigin::Any];
    for (broadcast, cors_origins, expected) in [
        (BroadcastPolicy::Loopback, Vec::new(), [400, 403, 403, 403]),
        (BroadcastPolicy::Loopback, some.clone(), [400, 400, 403, 403]),
        (BroadcastPolicy::All, Vec::new(), [400, 403, 403, 400]),
        (BroadcastPolicy::None, some, [403; 4]),
    ] {
        let site = Site::regtest(Config { cors_origins, broadcast, ..Config::default() });
        for line in ["POST /api/tx", "POST /api/faucet"] {
            let status = |headers: &String| request(&site, line, headers, "").status;
            let statuses = senders.each_ref().map(status);
            assert_eq!(statuses, expected, "{line} with {broadcast:?}");
        }
    }
}

#[test]
fn faucet_and_test_accounts_are_labelled_on_every_page() {
    let site = Site::regtest(Config {
        test_accounts: vec![key_hash(5), key_hash(2)],
        ..Config::default()
    });
    let tx = format!("/tx/{}", site.fund());
    let faucet = Address::new(faucet_payout(), 0x6f);
    let account = address_of(2);
    let text = |path: &str| text_of(&site.indexed(path).body);
    for (path, part) in [
        ("/", format!("{faucet} faucet")),
        ("/blocks", format!("{faucet} faucet")),
        ("/block/101", format!("{account} test account 1")),
        (&tx, format!("{faucet} faucet")),
        (&tx, format!("{account} test account 1")),
        (&tx, format!("{account} (test account 1)")),
        (&format!("/address/{faucet}"), "Address faucet".to_owned()),
    ] {
        assert!(text(path).contains(&part), "{path}: {part}");
    }
    let elsewhere = Site::new().page(&format!("/address/{faucet}"));
    assert!(!elsewhere.contains("faucet"));
}

#[test]
fn dropped_transactions_are_listed_and_explained_until_they_return() {
    let site = Site::regtest(Config::default());
    let mut family = vec![spend(site.fund())];
    for at in 0..11 {
        family.push(spend(family[at].txid()));
    }
    site.mine(&Vec::from_iter(&family));
    site.reorg(1, &[family[0].txid()], &[]);
    let is_listed = |at: usize| {
        let list = site.section("/", "dropped");
        list.contains(&family[at].txid().to_string())
    };
    let is_explained = |at: usize| {
        let page = site.indexed(&format!("/tx/{}", family[at].txid())).body;
        page.contains(">dropped</span></h1>") && page.contains("sendrawtransaction")
    };
    assert_eq!([0, 9, 10].map(is_listed), [true, true, false]);
    assert_eq!([0, 11].map(is_explained), [true, true]);
    site.submit(&family[0]);
    assert_eq!([0, 10].map(is_listed), [false, true]);
    assert_eq!([0, 11].map(is_explained), [false, true]);
}

#[test]
fn page_says_why_automine_leaves_a_returned_transaction() {
    let site = Site::regtest(Config::default());
    let txid = site.fund();
    site.automine();
    site.reorg(1, &[], &[txid]);
    let page = text_of(&site.indexed(&format!("/tx/{txid}")).body);
    assert!(page.contains("Automatic blocks leave it there"), "{page}");
}
