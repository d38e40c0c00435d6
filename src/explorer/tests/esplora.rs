//! Tests of the Esplora API's formats, paging and access rules. `tests/clients` covers every
//! endpoint with third-party clients.

use quarry_core::primitives::{Encode, OutPoint, sha256};
use serde_json::json;

use super::*;
use crate::{BroadcastPolicy, CorsOrigin};

pub(super) fn script_hash_of(number: u8) -> String {
    hex::encode(sha256(Script::p2pkh(&key_hash(number)).as_bytes()))
}

pub(super) fn txids(list: &Value) -> Vec<String> {
    let list = list.as_array().expect("an array").iter();
    list.map(|tx| tx["txid"].as_str().expect("a txid").to_owned()).collect()
}

/// Sends a request with additional header lines.
pub(super) fn request(site: &Site, method_and_path: &str, headers: &str, body: &str) -> Response {
    let length = body.len();
    let head = format!("Host: localhost\r\n{headers}Content-Length: {length}\r\nConnection: close");
    let text = format!("{method_and_path} HTTP/1.1\r\n{head}\r\n\r\n{body}");
    exchange(site.address, text.as_bytes())
}

/// Returns a valid transaction in hexadecimal.
fn signed(site: &Site) -> String {
    let tx = pay(1, &[coinbase_coin(&site.mine(&[]))], &[(2, 50 * COIN - 500)]);
    hex::encode(tx.to_bytes())
}

#[test]
fn transaction_has_esplora_format_before_and_after_confirmation() {
    let site = Site::new();
    let coin = coinbase_coin(&site.mine(&[]));
    let tx = pay(1, &[coin], &[(2, 50 * COIN - 700)]);
    let output = |owner: u8, value: u64| {
        let hash = key_hash(owner);
        json!({
            "scriptpubkey": format!("76a914{hash}88ac"),
            "scriptpubkey_asm": format!("OP_DUP OP_HASH160 OP_PUSHBYTES_20 {hash} OP_EQUALVERIFY OP_CHECKSIG"),
            "scriptpubkey_type": "p2pkh", "scriptpubkey_address": address_of(owner), "value": value,
        })
    };
    let script = tx.inputs[0].script_sig.as_bytes();
    let mut expected = json!({
        "txid": tx.txid(), "version": 1, "locktime": 0,
        "vin": [{
            "txid": coin.txid, "vout": 0, "prevout": output(1, 50 * COIN),
            "scriptsig": hex::encode(script),
            "scriptsig_asm": bitcoin::Script::from_bytes(script).to_asm_string(),
            "is_coinbase": false, "sequence": u32::MAX,
        }],
        "vout": [output(2, 50 * COIN - 700)],
        "size": tx.encoded_len(), "weight": 4 * tx.encoded_len(), "fee": 700,
        "status": { "confirmed": false },
    });
    let path = format!("/tx/{}", tx.txid());
    site.submit(&tx);
    assert_eq!(site.api(&path), expected);
    let block = site.mine(&[&tx]);
    expected["status"] = json!({
        "confirmed": true, "block_height": 2, "block_hash": block.hash(), "block_time": block.header.time,
    });
    assert_eq!(site.api(&path), expected);
    let coinbase = site.api(&format!("/tx/{}", coin.txid));
    assert_eq!(coinbase["fee"], 0);
    assert_eq!(coinbase["vin"][0]["prevout"], Value::Null);
    assert_eq!(coinbase["vin"][0]["is_coinbase"], true);
    let genesis = site.chain.reader().spec().genesis_block().hash();
    let listed = site.api(&format!("/block/{genesis}/txs"));
    assert_eq!(listed[0]["vout"][0]["scriptpubkey_type"], "p2pk");
}

#[test]
fn history_is_paged_newest_first_after_the_mempool() {
    let site = Site::new();
    let blocks = site.chain.extend(55);
    let unconfirmed = [0, 1].map(|at| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 50 * COIN)]));
    let mut expected: Vec<String> = Vec::new();
    expected.extend(blocks.iter().map(|block| coinbase_coin(block).txid.to_string()));
    site.api("/mempool/recent");
    for tx in &unconfirmed {
        site.submit(tx);
        expected.push(tx.txid().to_string());
    }
    expected.reverse();
    assert_eq!(txids(&site.api("/mempool/recent")), expected[..2]);
    for base in
        [format!("/address/{}", address_of(1)), format!("/scripthash/{}", script_hash_of(1))]
    {
        let page = |path: &str| txids(&site.api(&format!("{base}/txs{path}")));
        let after = |at: usize| page(&format!("/chain/{}", expected[at]));
        assert_eq!(page(""), expected[..27]);
        assert_eq!(page("/mempool"), expected[..2]);
        assert_eq!(page("/chain"), expected[2..27]);
        assert_eq!(after(1), expected[2..27]);
        assert_eq!(after(26), expected[27..52]);
        assert_eq!(after(51), expected[52..]);
        assert!(after(56).is_empty());
        let after = |at: usize| page(&format!("?after_txid={}", expected[at]));
        assert_eq!(after(0), expected[1..27]);
        assert_eq!(after(26), expected[27..52]);
        assert_eq!(page("?max_txs=50&_=1"), expected[..50]);
        assert_eq!(page("?max_txs=&after_txid="), expected[..27]);
        assert_eq!(page("?max_txs=1"), expected[..1]);
        assert_eq!(page("?max_txs=1000000"), expected);
        for (path, rest) in [("", 1..4), ("/chain", 2..5), ("/mempool", 1..2)] {
            assert_eq!(
                page(&format!("{path}?max_txs=3&after_txid={}", expected[0])),
                expected[rest]
            );
        }
    }
}

#[test]
fn page_that_does_not_fit_is_an_error_instead_of_a_short_page() {
    let site = Site::new();
    let base = format!("/address/{}/txs", address_of(1));
    site.chain.extend(100);
    assert_eq!(txids(&site.api(&format!("{base}?max_txs=500"))).len(), 100);
    site.chain.extend(1);
    for path in [base.clone(), format!("{base}/chain")] {
        assert_eq!(txids(&site.api(&format!("{path}?max_txs=100"))).len(), 100);
        let response = get(site.address, &format!("/api{path}?max_txs=500"));
        assert!(response.status == 400 && response.body.contains("at most 100"), "{response:?}");
    }
}

#[test]
fn script_hash_that_only_the_mempool_pays_is_found() {
    let site = Site::new();
    let parent = pay(1, &[coinbase_coin(&site.mine(&[]))], &[(2, 30 * COIN), (2, 20 * COIN)]);
    let txid = parent.txid();
    let child = pay(2, &[OutPoint { txid, vout: 0 }], &[(3, 30 * COIN)]);
    let base = format!("/scripthash/{}", script_hash_of(2));
    assert_eq!(site.api(&format!("{base}/txs")), json!([]));
    site.submit(&parent);
    site.submit(&child);
    assert_eq!(
        site.api(&base),
        json!({
            "scripthash": script_hash_of(2),
            "chain_stats": {
                "funded_txo_count": 0, "funded_txo_sum": 0, "spent_txo_count": 0, "spent_txo_sum": 0, "tx_count": 0,
            },
            "mempool_stats": {
                "funded_txo_count": 2, "funded_txo_sum": 50 * COIN, "spent_txo_count": 1,
                "spent_txo_sum": 30 * COIN, "tx_count": 2,
            },
        })
    );
    assert_eq!(
        site.api(&format!("{base}/utxo")),
        json!([{ "txid": txid, "vout": 1, "status": { "confirmed": false }, "value": 20 * COIN }])
    );
    assert_eq!(
        site.api(&format!("/tx/{txid}/outspends")),
        json!([
            { "spent": true, "txid": child.txid(), "vin": 0, "status": { "confirmed": false } },
            { "spent": false },
        ])
    );
}

#[test]
fn utxos_name_their_active_blocks_across_gaps_and_stale_siblings() {
    let site = Site::new();
    let mut parent = site.mine(&[]);
    for height in 2..=40 {
        let tx = pay(1, &[coinbase_coin(&parent)], &[(2, COIN), (2, COIN)]);
        let paid = [2, 4, 40].contains(&height).then_some(&tx);
        let block = site.mine(paid.as_slice());
        site.mine_on(parent.hash(), &[], 1);
        parent = block;
    }
    let utxos = site.api(&format!("/address/{}/utxo", address_of(2)));
    assert_eq!(txids(&utxos).len(), 6);
    for (index, txid) in txids(&utxos).iter().enumerate() {
        assert_eq!(utxos[index]["status"], site.api(&format!("/tx/{txid}/status")));
    }
}

#[test]
fn mempool_summary_adds_up_transactions_of_one_fee_rate() {
    let site = Site::new();
    let coins = [(); 8].map(|()| coinbase_coin(&site.mine(&[])));
    let paid = coins.map(|coin| pay(1, &[coin], &[(2, 50 * COIN - 500)]));
    paid.iter().for_each(|tx| site.submit(tx));
    let bytes: usize = paid.iter().map(Encode::encoded_len).sum();
    let summary = site.api("/mempool");
    assert_eq!(summary["count"], 8);
    assert_eq!(summary["total_fee"], 4_000);
    assert_eq!(summary["vsize"], bytes);
    assert_eq!(summary["fee_histogram"][0][1], bytes);
}

#[test]
fn bad_api_requests_get_plain_text_that_names_the_cause() {
    let site = Site::new();
    let hash = site.mine(&[]).hash();
    let unknown = "11".repeat(32);
    let address = address_of(1);
    for (path, status, cause) in [
        ("/tx/zz", 400, "64 hexadecimal digits"),
        (&format!("/tx/{unknown}"), 404, "not found"),
        (&format!("/tx/{unknown}/merkle-proof"), 404, "unknown or unconfirmed"),
        ("/address/1111", 400, "1111"),
        ("/scripthash/00/utxo", 400, "Invalid script hash"),
        (&format!("/address/{address}/txs/chain/{unknown}"), 404, "first page again"),
        (&format!("/block/{unknown}"), 404, "not found"),
        (&format!("/block/{hash}/txs/1"), 400, "multiple of 25"),
        (&format!("/block/{hash}/txs/25"), 404, "last index is 0"),
        (&format!("/block/{hash}/txid/1"), 404, "last index is 0"),
        ("/block-height/2", 404, "tip is at height 1"),
        ("/blocks/2", 404, "tip is at height 1"),
        ("/blocks/-1", 400, "-1"),
        ("/tx/", 400, "value is required"),
        ("/address/", 400, "value is required"),
        (&format!("/block/{hash}/txid/"), 400, "value is required"),
        ("/mempool/", 404, "Endpoint not found"),
        (&format!("/address/{address}/txs?after_txid=x"), 400, "after_txid"),
        ("/nothing", 404, "Endpoint not found"),
    ] {
        let response = get(site.address, &format!("/api{path}"));
        let is_clear = response.head.contains("text/plain") && response.body.contains(cause);
        assert!(response.status == status && is_clear, "{path}: {response:?}");
    }
    let greedy = pay(1, &[coinbase_coin(&site.mine(&[]))], &[(2, COIN)]);
    let greedy = hex::encode(greedy.to_bytes());
    for (path, body, cause) in [
        ("/tx", "xyz", "expected hexadecimal"),
        ("/tx", "0100", "unexpected end"),
        ("/tx", &greedy, "max-fee-exceeded"),
        ("/txs/package", "[]", "1 to 25"),
        ("/txs/package", &json!([greedy, greedy]).to_string(), "topology"),
        ("/txs/package?maxfeerate=x", "[]", "maxfeerate"),
        ("/txs/package?maxfeerate=10", "[]", "1 coin/kvB or more"),
        ("/txs/package?maxfeerate=1e-400", "[]", "maxfeerate"),
        ("/txs/package?maxburnamount=-1", "[]", "maxburnamount"),
        ("/tx?maxfeerate=1", &greedy, "1 coin/kvB or more"),
        ("/tx?maxfeerate=1e-05", &signed(&site), "max-fee-exceeded"),
    ] {
        let response = request(&site, &format!("POST /api{path}"), "", body);
        let is_clear = response.status == 400 && response.body.contains(cause);
        assert!(is_clear, "{path}: {response:?}");
    }
}

#[test]
fn foreign_pages_and_proxied_clients_cannot_broadcast_by_default() {
    let site = Site::new();
    let tx = signed(&site);
    for header in
        ["Origin: http://other.example\r\n", "Origin: null\r\n", "X-Forwarded-For: 192.0.2.1\r\n"]
    {
        let response = request(&site, "POST /api/tx", header, &tx);
        assert_eq!(response.status, 403, "{header}");
        assert!(!response.head.contains("access-control"));
    }
    let from_nginx = format!("POST /api/tx HTTP/1.0\r\nContent-Length: {}\r\n\r\n{tx}", tx.len());
    let response = exchange(site.address, from_nginx.as_bytes());
    assert!(response.status == 403 && response.body.contains("HTTP/1.0"), "{response:?}");
    assert_eq!(site.api("/mempool/txids"), json!([]));
    let response = request(&site, "POST /api/tx", "", &format!("{tx}\n"));
    assert_eq!(site.api("/mempool/txids"), json!([response.body]));
}

#[test]
fn cors_opens_only_the_api_and_only_named_origins_broadcast() {
    let (named, other) = ("http://localhost:5173", "http://other.example");
    let site_with = |cors_origins: Vec<CorsOrigin>, broadcast| {
        Site::with_config(Config { cors_origins, broadcast, ..Config::default() })
    };
    let status = |site: &Site, line: &str, origin: &str| {
        let response = request(site, line, &format!("Origin: {origin}\r\n"), &signed(site));
        let header = format!("access-control-allow-origin: {origin}\r\n");
        (response.status, response.head.contains(&header))
    };
    let site = site_with(vec![named.parse().unwrap()], BroadcastPolicy::Loopback);
    assert_eq!(status(&site, "GET /api/blocks", named), (200, true));
    assert_eq!(status(&site, "OPTIONS /api/tx", named), (204, true));
    assert_eq!(status(&site, "POST /api/tx", named), (200, true));
    assert_eq!(status(&site, "GET /metrics", named), (403, false));
    assert_eq!(status(&site, "GET /api/blocks", other), (403, false));
    let site = site_with(vec![CorsOrigin::Any], BroadcastPolicy::Loopback);
    assert_eq!(status(&site, "GET /api/blocks", other), (200, true));
    assert_eq!(status(&site, "POST /api/tx", other), (403, true));
    let site = site_with(vec![CorsOrigin::Any], BroadcastPolicy::All);
    assert_eq!(status(&site, "POST /api/tx", other), (200, true));
}

#[test]
fn application_on_an_allowed_host_gets_cors_headers() {
    let origin = "http://team.example:3000";
    let site = Site::with_config(Config {
        allowed_hosts: vec!["team.example".to_owned()],
        cors_origins: vec![origin.parse().unwrap()],
        ..Config::default()
    });
    let response = request(&site, "GET /api/blocks", &format!("Origin: {origin}\r\n"), "");
    assert!(response.head.contains(&format!("access-control-allow-origin: {origin}\r\n")));
}

#[test]
fn misspelled_fee_limit_stops_a_broadcast() {
    let site = Site::new();
    let tx = signed(&site);
    assert_eq!(request(&site, "POST /api/tx?max_fee_rate=0.00001", "", &tx).status, 400);
    assert_eq!(site.api("/mempool/txids"), json!([]));
    assert_eq!(request(&site, "POST /api/tx?_=1", "", &tx).status, 200);
}

#[test]
fn empty_last_segment_leaves_an_optional_parameter_out() {
    let site = Site::new();
    let hash = site.mine(&[]).hash();
    for path in [
        "/blocks".to_owned(),
        format!("/block/{hash}/txs"),
        format!("/address/{}/txs/chain", address_of(1)),
        format!("/scripthash/{}/txs/chain", script_hash_of(1)),
    ] {
        assert_eq!(site.api(&format!("{path}/")), site.api(&path));
    }
    assert_eq!(site.api("/address-prefix/"), json!([address_of(1)]));
}

#[test]
fn recent_lists_the_last_ten_arrivals_even_after_their_block() {
    let site = Site::new();
    let blocks = site.chain.extend(11);
    let spend = |block| pay(1, &[coinbase_coin(block)], &[(2, 50 * COIN - 700)]);
    let sent: Vec<Transaction> = blocks.iter().map(spend).collect();
    for tx in &sent {
        site.submit(tx);
    }
    site.mine(&Vec::from_iter(&sent));
    assert_eq!(site.api("/mempool/txids"), json!([]));
    let expected = sent[1..].iter().rev().map(|tx| {
        json!({
            "txid": tx.txid(), "fee": 700, "vsize": tx.encoded_len(), "value": 50 * COIN - 700,
        })
    });
    assert_eq!(site.api("/mempool/recent"), Value::from_iter(expected));
}

/// A wallet would take a payment that is in neither the chain nor the mempool for evicted.
#[test]
fn payment_is_listed_once_while_it_moves_between_the_mempool_and_a_block() {
    let site = Site::new();
    let coin = coinbase_coin(&site.mine(&[]));
    let tx = pay(1, &[coin], &[(2, 50 * COIN - 700)]);
    let (block, chain) = (site.mine(&[&tx]).hash(), site.chain.handle());
    let (owner, expected) = (address_of(2), [tx.txid().to_string()]);
    std::thread::scope(|scope| {
        for round in 0..40 {
            let change = scope.spawn(move || match round % 2 {
                0 => chain.invalidate_block_blocking(block),
                _ => chain.reconsider_block_blocking(block),
            });
            for list in ["utxo", "txs"] {
                assert_eq!(txids(&site.api(&format!("/address/{owner}/{list}"))), expected);
            }
            assert_eq!(site.api(&format!("/tx/{}/outspend/0", coin.txid))["txid"], expected[0]);
            change.join().unwrap().unwrap();
        }
    });
    assert!(
        site.section(&format!("/address/{owner}"), "summary")
            .contains("49.999993 in 1 unspent output")
    );
}
