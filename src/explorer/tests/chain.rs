//! Tests of how the pages present blocks, forks and transactions.

use std::thread::sleep;
use std::time::Instant;

use quarry_core::primitives::{OutPoint, Txid};

use super::*;

/// ```text
/// 0 - 1 - 2 - 3         disconnected
///       \ 2' - 3' - 4'
/// ```
#[test]
fn home_page_lists_reorg() {
    let site = Site::new();
    assert!(site.page("/").contains("None since the node started."));
    let old = site.chain.extend(3);
    let mut parent = old[0].hash();
    for salt in 0..3 {
        let block = site.chain.block_on(parent, Vec::new(), 9 + salt);
        site.chain.submit(&block).expect("a valid block");
        parent = block.hash();
    }
    let short = |hash: String| format!("title=\"{hash}\">…{}</a>", &hash[52..]);
    let begin = Instant::now();
    let page = loop {
        // The counting task records the reorg asynchronously.
        let page = site.page("/");
        if page.contains("Disconnected") {
            break page;
        }
        assert!(begin.elapsed() < TEST_TIMEOUT, "{page}");
        sleep(Duration::from_millis(10));
    };
    for part in [
        short(old[2].hash().to_string()),
        short(parent.to_string()),
        format!("<a href=\"/block/{}\">1</a>", old[0].hash()),
        "<td class=\"number\">2</td><td class=\"number\">3</td>".into(),
    ] {
        assert!(page.contains(&part), "{part}\n{page}");
    }
}

#[test]
fn all_blocks_are_listed_page_by_page_with_their_miners() {
    let site = Site::new();
    site.chain.extend(60);
    let links = |page: &str| -> Vec<u32> {
        let rows = page.split("<tr id=").skip(1);
        rows.map(|row| row.split(['<', '>']).nth(3).expect("text").parse().expect("a height"))
            .collect()
    };
    let home = site.page("/");
    assert!(home.contains("href=\"/blocks?before=46\""), "{home}");
    let newest = site.page("/blocks");
    assert_eq!(links(&newest), (11..=60).rev().collect::<Vec<_>>());
    let miner = Address::new(key_hash(1), 0x6f).to_string();
    assert_eq!(newest.matches(&format!(">{miner}</a>")).count(), 50);
    assert!(newest.contains("href=\"/blocks?before=11\"") && !newest.contains("← newer"));
    let oldest = site.page("/blocks?before=11");
    assert_eq!(links(&oldest), (0..=10).rev().collect::<Vec<_>>());
    assert!(oldest.contains("href=\"/blocks?before=61\"") && !oldest.contains("older →"));
    assert_eq!(links(&site.page("/blocks?before=4294967295")).len(), 50);
    for (before, status) in [("0", 404), ("-1", 400), ("x", 400)] {
        let response = get(site.address, &format!("/blocks?before={before}"));
        assert_eq!(response.status, status, "{before}");
    }
}

/// The first output is spent in a block, the second is spent in the mempool, and the third is
/// unspent.
#[test]
fn pages_show_spend_status_and_balance_changes() {
    let site = Site::new();
    let first = site.chain.extend(1).remove(0);
    let outputs = [(2, 20 * COIN), (3, 25 * COIN), (1, 5 * COIN)];
    let funding = pay(1, &[coinbase_coin(&first)], &outputs);
    let txid = funding.txid();
    let coin = |vout| OutPoint { txid, vout };
    let confirm = |tx| {
        let parent = site.chain.reader().tip().hash;
        let block = site.chain.block_on(parent, vec![tx], 0);
        site.chain.submit(&block).expect("a valid block");
    };
    confirm(funding);
    let spend = pay(2, &[coin(0)], &[(3, 8 * COIN), (2, 12 * COIN)]);
    let spender = spend.txid();
    confirm(spend);
    let unconfirmed = pay(3, &[coin(1)], &[(2, 24 * COIN)]);
    let claimer = unconfirmed.txid();
    site.mempool
        .handle()
        .submit_blocking(unconfirmed, TxSource::Local)
        .expect("a valid transaction");

    let states = |txid: &Txid| -> Vec<String> {
        let flow = site.section(&format!("/tx/{txid}"), "flow");
        let outputs = flow.split_once("class=\"outputs\"").expect("a list").1;
        let cells = outputs.split(">output ").skip(1);
        cells.map(|cell| text_of(cell.split("</div>").next().expect("a state"))).collect()
    };
    let short = |txid: &Txid| format!("…{}", &txid.to_string()[52..]);
    assert_eq!(
        states(&txid),
        [
            format!("0: spent by {}", short(&spender)),
            format!("1: being spent by {}", short(&claimer)),
            "2: unspent".to_owned(),
        ]
    );
    assert_eq!(states(&claimer), ["0: unspent"]);

    let address = Address::new(key_hash(2), 0x6f);
    let page = site.page(&format!("/address/{address}"));
    let row = |txid: &Txid| {
        let rest = page.split(&format!(">{}</a></td>", short(txid))).nth(1);
        let cell = rest.and_then(|rest| rest.split("</td>").next());
        cell.expect("the transaction is listed").to_owned()
    };
    assert_eq!(row(&txid), "<td class=\"number\">+20");
    assert_eq!(row(&spender), "<td class=\"number\">−8");
    assert_eq!(page.matches(" UTC</td>").count(), 2);
}

/// The fee and the input address must be derived from the parent transaction in the mempool.
#[test]
fn child_of_unconfirmed_parent_shows_fee_and_inputs() {
    let site = Site::new();
    let first = site.chain.extend(1).remove(0);
    let parent = pay(1, &[coinbase_coin(&first)], &[(2, 50 * COIN)]);
    let txid = parent.txid();
    let child = pay(2, &[OutPoint { txid, vout: 0 }], &[(3, 49 * COIN)]);
    let path = format!("/tx/{}", child.txid());
    for tx in [parent, child] {
        let taken = site.mempool.handle().submit_blocking(tx, TxSource::Local);
        taken.expect("a valid transaction");
    }
    let page = site.page(&path);
    let payer = Address::new(key_hash(2), 0x6f).to_string();
    let is_whole = page.contains("<dt>Fee</dt><dd>1</dd>") && page.contains(&payer);
    assert!(is_whole && !page.contains("unknown"), "{page}");
}

/// The genesis output is P2PK, as in Bitcoin, so it never enters the UTXO set. The page must not
/// show it as spent.
#[test]
fn genesis_output_is_shown_as_unspendable() {
    let site = Site::new();
    let genesis = site.chain.reader().spec().genesis_block();
    let page = site.page(&format!("/tx/{}", genesis.transactions[0].txid()));
    assert!(page.contains("unspendable") && !page.contains(": spent"), "{page}");
}

/// ```text
/// 0 - 1 - 2  - 3
///       \ 2' - 3'     3' is invalid, 2' is not
/// ```
#[test]
fn fork_tree_shows_status_of_each_block() {
    let site = Site::new();
    let first = site.chain.extend(3)[0].hash();
    let good = site.chain.block_on(first, Vec::new(), 9);
    site.chain.submit(&good).expect("a valid block");
    let bad = site.chain.block_on(good.hash(), Vec::new(), 9);
    site.chain.submit(&bad).expect("a valid block");
    let marked = site.chain.handle().invalidate_block_blocking(bad.hash());
    marked.expect("the block is known");
    let page = site.page("/");
    for part in [format!("2 {} (stale)", good.hash()), format!("3 {} (invalid)", bad.hash())] {
        assert!(page.contains(&part), "{part}\n{page}");
    }
}

/// A coin is double-spent across two branches. The losing transaction exists only in its stale
/// block, whose page must link to it in a way that needs no index.
#[test]
fn side_branch_transaction_is_found_via_its_block() {
    // A file in the place of the index keeps it from opening.
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let site =
        Site::with_config(Config { index_dir: Some(file.path().to_owned()), ..Config::default() });
    let first = site.chain.extend(1).remove(0);
    let paid = |payee| pay(1, &[coinbase_coin(&first)], &[(payee, 50 * COIN)]);
    let undone = paid(2).txid();
    let left = site.chain.block_on(first.hash(), vec![paid(2)], 0);
    let other = site.chain.block_on(first.hash(), vec![paid(3)], 9);
    for block in [&left, &other] {
        site.chain.submit(block).expect("a valid block");
    }
    let last = site.chain.block_on(other.hash(), Vec::new(), 9);
    site.chain.submit(&last).expect("a valid block");

    let path = format!("/tx/{undone}?block={}", left.hash());
    let block = site.page(&format!("/block/{}", left.hash()));
    assert!(block.contains(&format!("href=\"{path}\"")), "{block}");
    let page = site.page(&path);
    let payer = Address::new(key_hash(1), 0x6f).to_string();
    assert!(
        page.contains("in neither the active chain nor the mempool") && page.contains(&payer),
        "{page}"
    );
    assert!(!page.contains("unspent"), "{page}");
    let elsewhere = format!("/tx/{undone}?block={}", last.hash());
    assert_eq!(site.indexed(&elsewhere).status, 500);
}

#[test]
fn rival_blocks_link_to_each_other_and_forks_lists_the_stale_one() {
    let site = Site::new();
    let first = site.mine(&[]).hash();
    let [active, stale] = [0, 9].map(|salt| site.mine_on(first, &[], salt).hash());
    site.chain.extend(2);
    for (block, rival, state) in [(active, stale, ">stale<"), (stale, active, ">active chain<")] {
        let rivals = site.section(&format!("/block/{block}"), "rivals");
        assert_eq!(rivals.matches("href=").count(), 1, "{rivals}");
        assert!(rivals.contains(&format!("/block/{rival}")) && rivals.contains(state));
    }
    assert!(!site.page("/block/1").contains("Rival") && !site.page("/block/3").contains("Rival"));
    let branches = text_of(&site.section("/forks", "branches"));
    assert!(branches.ends_with(&format!("2…{}stale11", &stale.to_string()[52..])), "{branches}");
}

#[test]
fn block_page_shows_the_header_bytes_and_the_digit_that_meets_the_target() {
    let site = Site::new();
    let genesis = site.chain.reader().spec().genesis_block();
    let proof = site.section("/block/0", "proof-of-work");
    // Bitcoin's regtest genesis hash is 0f9188f1…, and its target 7fffff00….
    assert!(
        proof.contains("<mark>0</mark>f9188f1") && proof.contains("<mark>7</mark>fffff00"),
        "{proof}"
    );
    for part in ["digit 1, where 0 &lt; 7", "0x7fffff × 25629", "1 in 2 hashes"] {
        assert!(text_of(&proof).contains(part), "{part}\n{proof}");
    }
    let bytes = text_of(&site.section("/block/0", "bytes"));
    assert!(bytes.contains(&hex::encode(genesis.header.to_array())));
    assert!(bytes.contains("72Bitsffff7f20") && bytes.contains("76Nonce02000000"), "{bytes}");
}

#[test]
fn every_page_names_its_node_as_text() {
    let site =
        Site::with_config(Config { node_name: Some("<b>alice".to_owned()), ..Config::default() });
    for path in ["/", "/block/0", "/nothing"] {
        let page = get(site.address, path).body;
        assert!(
            page.contains("&lt;b&gt;alice · Quarry</title>") && !page.contains("<b>"),
            "{path}"
        );
    }
}
