//! Wallet sync: missed events, externally broadcast and evicted transactions, and unconfirmed
//! chains.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quarry_chain::events::{ChainEvent, Event};
use quarry_chain::testing::{coinbase_coin, key, pay};
use quarry_core::keys::sign_input;
use quarry_core::os::files::temp_path;
use quarry_core::primitives::{COIN, Encode, OutPoint};
use quarry_wallet::{LOOKAHEAD, Outgoing, Wallet};
use serde_json::{Value, json};

use crate::sync_wallets;
use crate::tests::Node;

/// How long each of two branches stays active: enough to look up a wallet's blocks, but not to read
/// them all.
const STAY: Duration = Duration::from_millis(3);

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

impl Node {
    /// Overflows the event log, so that every subscriber misses events.
    pub(super) fn overflow_events(&self) {
        for _ in 0..9_000 {
            let event = ChainEvent::HeadersAdvanced { height: 0 };
            self.chain.handle().events().publish(Event::Chain(event));
        }
    }

    /// The txids in the default wallet's journal.
    fn recorded(&self) -> Vec<Value> {
        let wallet = Wallet::open(self.dir.path().join("wallet.json")).expect("valid wallet file");
        let chain = self.chain.reader().spec().chain_id();
        let recorded = wallet.outgoing(&chain);
        recorded.map(|sent| json!(sent.txid)).collect()
    }

    /// A signed transaction that has not been broadcast.
    fn unsent(&self, coins: u32) -> Value {
        let options = json!({ "add_to_wallet": false });
        let to = json!([{ EXTERNAL_ADDRESS: coins }]);
        let made = self.wallet_call("", "send", json!([to, null, null, null, options]));
        made["hex"].clone()
    }

    /// Expires all mempool transactions by advancing the clock two weeks.
    fn empty_mempool(&self) {
        self.chain.clock.fetch_add(337 * 3600, Ordering::Relaxed);
        self.chain.extend(1);
        assert_eq!(self.call("getrawmempool", json!([])), json!([]));
    }
}

/// A double spend by another copy of the wallet must appear in `walletconflicts`.
#[test]
fn walletconflicts_lists_external_double_spends() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let elsewhere = node.unsent(6);
    let lost = node.wallet_call("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 5]));
    let made = node.call("generateblock", json!([EXTERNAL_ADDRESS, [elsewhere]]));
    let block = node.call("getblock", json!([made["hash"]]));
    let mined = &block["tx"][1];
    for (txid, conflict) in [(&lost, mined), (mined, &lost)] {
        let rendered = node.wallet_call("", "gettransaction", json!([txid]));
        assert_eq!(rendered["walletconflicts"], json!([conflict]));
    }
}

/// The foreign input is double-spent in a block that involves no wallet address. The wallet's own
/// input must not stay reserved.
///
/// Covers scenario W6.
#[test]
fn double_spent_foreign_input_frees_the_wallet_input() {
    let node = Node::new();
    node.wallet_call("", "importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let blocks = node.chain.extend(2);
    let funding = pay(1, &[coinbase_coin(&blocks[0])], &[(5, 49 * COIN)]);
    let ours = OutPoint { txid: funding.txid(), vout: 0 };
    let funded = node.chain.block_on(blocks[1].hash(), vec![funding], 0);
    node.chain.submit(&funded).expect("a valid block");
    let theirs = coinbase_coin(&blocks[1]);
    let mut joint = pay(5, &[ours, theirs], &[(2, 98 * COIN)]);
    sign_input(&mut joint, 1, &key(1));
    let raw = hex::encode(joint.to_bytes());
    let txid = node.call("sendrawtransaction", json!([raw, 0]));
    let balance = || node.wallet_call("", "getbalance", json!([])).to_string();
    assert_eq!(balance(), "0.00000000");

    let conflict = pay(1, &[theirs], &[(3, 49 * COIN)]);
    let block = node.chain.block_on(funded.hash(), vec![conflict], 0);
    node.chain.submit(&block).expect("a valid block");
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    assert_eq!(balance(), "49.00000000");
    node.wallet_call("", "rescanblockchain", json!([]));
    let rendered = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!(rendered["confirmations"], json!(-1));
    node.call("invalidateblock", json!([block.hash().to_string()]));
    let rendered = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!(rendered["mempoolconflicts"], json!([block.transactions[1].txid()]));
    assert_eq!(balance(), "49.00000000");
    node.empty_mempool();
    assert_eq!(balance(), "0.00000000", "the transaction is pending again");
}

/// Covers scenario W6.
#[test]
fn sync_resumes_from_its_tip_after_missed_events() {
    let node = Node::new();
    node.wallet_call("", "importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let first = node.chain.extend(2);
    let transfer = pay(1, &[coinbase_coin(&first[0])], &[(5, 49 * COIN)]);
    let txid = node.call("sendrawtransaction", json!([hex::encode(transfer.to_bytes()), 0]));
    let unconfirmed = node.wallet_call("", "gettransaction", json!([txid]));
    let later = 5_000 + node.chain.clock.fetch_add(5_000, Ordering::Relaxed);
    let block = node.chain.block_with(first[1].hash(), vec![transfer], 7, |block| {
        block.header.time = u32::try_from(later).expect("before 2106");
    });
    node.chain.submit(&block).expect("a valid block");
    node.overflow_events();
    let mined = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!((&mined["confirmations"], &mined["blocktime"]), (&json!(1), &json!(later)));
    assert_eq!(mined["timereceived"], unconfirmed["timereceived"]);
}

/// Two branches alternate as the active chain while the wallet misses most events:
///
/// ```text
/// 0 ─ 1 ─ 2 ─ 3      all pay the wallet
///      └─ 2' ─ 3'    pay another address
/// ```
///
/// Covers scenario W6.
#[test]
fn sync_stays_consistent_during_continuous_reorgs() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let at = |height: u32| node.chain.reader().hash_at(height).expect("a block");
    let (fork, second, tip) = (at(1), at(2), at(3));
    let mut parent = fork;
    for salt in 0..2 {
        let block = node.chain.block_on(parent, Vec::new(), 9 + salt);
        node.chain.submit(&block).expect("a valid block");
        parent = block.hash();
    }
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let storm = scope.spawn(|| {
            let chain = node.chain.handle();
            while !stop.load(Ordering::Relaxed) {
                let went = chain.invalidate_block_blocking(second);
                std::thread::sleep(STAY);
                let back = chain.reconsider_block_blocking(second);
                assert!(went.is_ok() && back.is_ok());
                std::thread::sleep(STAY);
            }
        });
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..100 {
                node.overflow_events();
                let found = node.wallet_call("", "getbalances", json!([]));
                let sum = ["trusted", "immature"].map(|name| found["mine"][name].as_f64());
                let sum = sum.into_iter().flatten().sum::<f64>();
                let last = &found["lastprocessedblock"]["hash"];
                let expected = if *last == json!(tip) { 150.0 } else { 50.0 };
                assert!((sum - expected).abs() < 1e-9, "{found}");
            }
        }));
        stop.store(true, Ordering::Relaxed);
        storm.join().expect("no panic");
        checked.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    let followed = node.wallet_call("", "getbalances", json!([]));
    node.wallet_call("", "rescanblockchain", json!([]));
    assert_eq!(node.wallet_call("", "getbalances", json!([])), followed);
}

/// A transaction signed by the wallet and broadcast as raw belongs to the wallet. Peers may still
/// have it after eviction, so its inputs must stay reserved.
///
/// Covers scenario W4.
#[test]
fn inputs_of_an_evicted_raw_transaction_stay_reserved() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let raw = node.unsent(80);
    let txid = node.call("sendrawtransaction", json!([raw]));
    node.wallet_call("", "getbalance", json!([]));
    assert_eq!(node.recorded(), std::slice::from_ref(&txid));
    node.empty_mempool();
    assert_eq!(node.wallet_error_code("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 80])), -6);
    let rendered = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!(rendered["confirmations"], json!(0));

    node.context.wallet.sync(&node.context.wallet_context(), true);
    let unconfirmed = node.call("getrawmempool", json!([]));
    assert_eq!(unconfirmed, json!([txid]), "the transaction was rebroadcast");
    node.empty_mempool();
    node.wallet_call("", "abandontransaction", json!([txid]));
    node.context.wallet.sync(&node.context.wallet_context(), true);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    node.wallet_call("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 80]));
}

/// Covers scenario W4.
#[test]
fn unrecorded_transaction_is_not_sent_and_rejected_one_is_not_recorded() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    // A directory at the temporary file's path makes the write fail, even for root.
    let obstacle = temp_path(&node.dir.path().join("wallet.json.sent"));
    std::fs::create_dir(&obstacle).expect("writable directory");
    assert_eq!(node.wallet_error_code("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 1])), -4);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    std::fs::remove_dir(&obstacle).expect("empty directory");

    // The mempool accepts a chain of at most 25 transactions.
    let mut recorded = Vec::new();
    let mut coin = node.wallet_call("", "listunspent", json!([]))[0].clone();
    loop {
        let inputs = json!([{ "txid": coin["txid"], "vout": coin["vout"] }]);
        let options = json!({ "inputs": inputs, "add_inputs": false, "change_position": 1 });
        let to = json!([{ EXTERNAL_ADDRESS: 1 }]);
        let params = json!([to, null, null, null, options]);
        if recorded.len() == 25 {
            assert_eq!(node.wallet_error_code("", "send", params), -4);
            break;
        }
        let txid = node.wallet_call("", "send", params)["txid"].clone();
        coin = json!({ "txid": txid, "vout": 1 });
        recorded.push(txid);
    }
    assert_eq!(node.recorded(), recorded);
    let free = node.wallet_call("", "listunspent", json!([0]));
    let free = free.as_array().expect("array");
    assert!(free.iter().any(|one| one["txid"] == coin["txid"]));
}

/// The smallest sufficient coin is always the change at the end of the longest unconfirmed chain.
/// Each of the three coins supports a chain of 25.
#[test]
fn coin_selection_avoids_change_at_the_mempool_chain_limit() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let pays = |amount: f64| json!([EXTERNAL_ADDRESS, amount]);
    for _ in 0..75 {
        node.wallet_call("", "sendtoaddress", pays(0.1));
    }
    assert_eq!(node.wallet_error_code("", "sendtoaddress", pays(0.1)), -6);
    node.call("generatetoaddress", json!([1, EXTERNAL_ADDRESS]));
    node.wallet_call("", "sendtoaddress", pays(0.1));
}

/// An evicted transaction whose input has since been respent must not be rebroadcast, as it would
/// replace the newer one.
///
/// Covers scenario W4.
#[test]
fn rebroadcast_does_not_replace_a_newer_transaction() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 1);
    let mine = mine.as_str().expect("an address");
    let wish = json!({ "address": EXTERNAL_ADDRESS, "amount": 20, "fee_rate": 10 });
    let old = node.wallet_call("", "sendtoaddress", wish);
    node.empty_mempool();
    let old = node.wallet_call("", "gettransaction", json!([old, null, true]));
    let spent = &old["decoded"]["vin"][0];
    let inputs = json!([{ "txid": spent["txid"], "vout": spent["vout"] }]);
    let raw = node.call("createrawtransaction", json!([inputs, { mine: 50 }]));
    let signed = node.wallet_call("", "signrawtransactionwithwallet", json!([raw]));
    let new = node.call("sendrawtransaction", json!([signed["hex"]]));
    for _ in 0..2 {
        node.context.wallet.sync(&node.context.wallet_context(), true);
        assert_eq!(node.call("getrawmempool", json!([])), json!([new]));
        // In the second round both transactions have been evicted.
        node.empty_mempool();
    }
}

/// If every unsent transaction used a new change address, 20 of them would push real change beyond
/// the gap limit of a restored wallet.
///
/// Covers scenario W7.
#[test]
fn restore_finds_change_after_many_unsent_transactions() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    for _ in 0..25 {
        node.unsent(1);
    }
    node.wallet_call("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 1]));
    node.call("generatetoaddress", json!([1, EXTERNAL_ADDRESS]));
    let wallet = Wallet::open(node.dir.path().join("wallet.json")).expect("valid wallet file");
    let phrase = wallet.recovery_phrase().expect("unencrypted wallet");
    let path = node.dir.path().join("wallets").join("again.json");
    let mut restored = Wallet::restore(
        path,
        std::path::Path::new(""),
        &phrase,
        None,
        quarry_wallet::KdfParams::DEFAULT,
    )
    .expect("writable directory");
    restored.draw(1).expect("writable directory");
    node.call("loadwallet", json!(["again"]));
    let balance = |wallet| node.wallet_call(wallet, "getbalance", json!([])).to_string();
    assert_eq!(balance("again"), "149.00000000");
    assert_eq!(balance(""), "149.00000000");
}

/// After the journal is lost, address discovery must check the mempool as well as the chain.
///
/// Covers scenario W7.
#[test]
fn unconfirmed_change_is_found_without_the_journal() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let dir = node.dir.path().join("wallets");
    let mut large = Wallet::create(dir.join("large.json"), None).expect("writable directory");
    // No receiving address is used, and 2,000 change addresses are. The journal then holds up to 31
    // new ones.
    large.ensure_account(1).expect("writable directory");
    let mut asked = 0;
    let found = large.discover(1, quarry_wallet::LOOKAHEAD, |_| {
        asked += 1;
        (LOOKAHEAD + 1..=LOOKAHEAD + 2_000).contains(&asked)
    });
    assert_eq!(found.expect("writable directory"), 2_000);
    let new: Vec<_> = (0..30).map(|_| large.draw_change(1).expect("address recorded")).collect();
    std::fs::remove_file(dir.join("large.json.sent")).expect("file exists");
    node.wallet_call("", "sendtoaddress", json!([node.context.address(new[29]), 1]));
    node.call("loadwallet", json!(["large"]));
    let sums = node.wallet_call("large", "getbalances", json!([]));
    assert_eq!(sums["mine"]["untrusted_pending"].to_string(), "1.00000000");
}

/// A restored wallet has no account for a network until an address is requested. That first address
/// must be checked for history too.
///
/// Covers scenario W7.
#[test]
fn restore_finds_payments_to_the_first_address() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let wallet = Wallet::open(node.dir.path().join("wallet.json")).expect("valid wallet file");
    let phrase = wallet.recovery_phrase().expect("unencrypted wallet");
    let path = node.dir.path().join("wallets").join("again.json");
    Wallet::restore(
        path,
        std::path::Path::new(""),
        &phrase,
        None,
        quarry_wallet::KdfParams::DEFAULT,
    )
    .expect("writable directory");
    node.call("loadwallet", json!(["again"]));
    let balance = || node.wallet_call("again", "getbalance", json!([])).to_string();
    assert_eq!(balance(), "0.00000000");
    node.wallet_call("again", "getnewaddress", json!([]));
    assert_eq!(balance(), "150.00000000");
}

/// 690 small confirmed coins would cover the amount but exceed the size limit, so the wallet must
/// fall back to its unconfirmed change.
#[test]
fn unconfirmed_change_is_used_when_confirmed_coins_exceed_the_size_limit() {
    let node = Node::new();
    node.wallet_call("", "importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let blocks = node.chain.extend(2);
    let mut outputs = vec![(5, COIN / 100); 700];
    outputs.push((2, 43 * COIN));
    let small = pay(1, &[coinbase_coin(&blocks[0])], &outputs);
    let block = node.chain.block_on(blocks[1].hash(), vec![small], 0);
    node.chain.submit(&block).expect("a valid block");
    let mine = node.mine_to_wallet("", 1);
    node.wallet_call("", "sendtoaddress", json!([mine, 20]));
    let made = node.wallet_call("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 6.9]));
    let spent = node.call("getrawtransaction", json!([made, 1]));
    assert_eq!(spent["vin"].as_array().map(Vec::len), Some(1));
}

/// Revealing addresses beyond an imported range must keep the first-seen times, and watch the new
/// addresses.
#[test]
fn extending_an_imported_range_keeps_the_history() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    node.call("createwallet", json!(["watch", true]));
    let listed = node.wallet_call("", "listdescriptors", json!([]));
    let listed = listed["descriptors"].as_array().expect("array");
    let mut texts = listed.iter().map(|one| &one["desc"]);
    let desc = texts.find(|text| text.to_string().contains("/0/*"));
    let import = json!({ "desc": desc, "timestamp": "now", "active": true, "range": [5, 6] });
    node.wallet_call("watch", "importdescriptors", json!([[import]]));
    for _ in 0..3 {
        node.wallet_call("watch", "getnewaddress", json!([]));
    }
    let address = node.wallet_call("watch", "getnewaddress", json!([]));
    let txid = node.wallet_call("", "sendtoaddress", json!([address, 1]));
    let rendered = || node.wallet_call("watch", "gettransaction", json!([txid]));
    let seen = rendered()["timereceived"].clone();
    node.chain.clock.fetch_add(5_000, Ordering::Relaxed);
    node.call("generatetoaddress", json!([1, EXTERNAL_ADDRESS]));
    for _ in 0..3 {
        node.wallet_call("watch", "getnewaddress", json!([]));
        let mined = rendered();
        assert_ne!(mined["blocktime"], seen);
        assert_eq!(mined["timereceived"], seen);
    }
    let paid = node.wallet_call("watch", "getnewaddress", json!([]));
    node.wallet_call("", "sendtoaddress", json!([paid, 2]));
    let pending = node.wallet_call("watch", "getreceivedbyaddress", json!([paid, 0]));
    assert_eq!(pending.to_string(), "2.00000000");
}

#[test]
fn background_task_syncs_idle_wallets() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let raw = node.unsent(80);
    let sync_state =
        node.runtime.spawn(sync_wallets(Arc::clone(&node.context), node.stop.child_token()));
    let txid = node.call("sendrawtransaction", json!([raw]));
    let start = Instant::now();
    while node.recorded() != [txid.clone()] {
        assert!(start.elapsed() < Duration::from_secs(60), "the transaction was not recorded");
        std::thread::sleep(Duration::from_millis(10));
    }
    node.stop.cancel();
    let ended = node.runtime.block_on(sync_state);
    ended.expect("no panic").expect("no panic");
}

#[test]
fn journal_drops_large_transactions_once_they_are_buried() {
    let node = Node::new();
    node.call("importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let (mut sent, mut mined) = (Vec::new(), Vec::new());
    for block in node.chain.extend(7) {
        let mut tx = pay(1, &[coinbase_coin(&block)], &[(5, 1), (2, 1)]);
        tx.outputs.resize(2_300, tx.outputs[1].clone());
        sign_input(&mut tx, 0, &key(1));
        sent.push(Outgoing::new(tx.clone(), 0));
        mined.push(tx);
    }
    let reader = node.chain.reader();
    node.chain.submit(&node.chain.block_on(reader.tip().hash, mined, 0)).unwrap();
    sent[0].comment = "rent".to_owned();
    let mut wallet = Wallet::open(node.dir.path().join("wallet.json")).unwrap();
    wallet.record_outgoing(reader.spec().chain_id(), &sent, None, |_| false).unwrap();
    node.call("rescanblockchain", json!([]));
    assert_eq!(node.recorded().len(), 7);
    node.chain.extend(100);
    assert_eq!(node.call("getwalletinfo", json!([]))["txcount"], 7);
    assert_eq!(node.recorded(), [json!(sent[0].txid)]);
}
