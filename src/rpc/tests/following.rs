//! Wallet sync: missed events, externally broadcast and evicted transactions, and unconfirmed
//! chains.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Node;
use crate::chain::testing::{coinbase_coin, key, pay};
use crate::chain::{ChainEvent, Event};
use crate::keys::sign_input;
use crate::os::files::unfinished;
use crate::primitives::{COIN, Encode, OutPoint};
use crate::rpc::follow_wallets;
use crate::wallet::Wallet;

/// How long each of two branches stays active: enough to look up a wallet's blocks, but not to read
/// them all.
const STAY: Duration = Duration::from_millis(3);

const SOMEBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

impl Node {
    /// Overflows the event log, so that every subscriber misses events.
    fn bury_events(&self) {
        for _ in 0..9_000 {
            let event = ChainEvent::HeadersAdvanced { height: 0 };
            self.chain.handle().events().publish(Event::Chain(event));
        }
    }

    /// The txids in the default wallet's journal.
    fn noted(&self) -> Vec<Value> {
        let wallet = Wallet::open(self.folder.path().join("wallet.json")).expect("it is whole");
        let chain = self.chain.reader().spec().chain_id();
        let noted = wallet.outgoing(&chain);
        noted.map(|sent| json!(sent.txid)).collect()
    }

    /// A signed transaction that has not been broadcast.
    fn unsent(&self, coins: u32) -> Value {
        let options = json!({ "add_to_wallet": false });
        let to = json!([{ SOMEBODY: coins }]);
        let made = self.ask("", "send", json!([to, null, null, null, options]));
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
fn a_payment_names_what_spent_its_coins_wherever_that_was_made() {
    let node = Node::new();
    node.rich("", 1);
    let elsewhere = node.unsent(6);
    let lost = node.ask("", "sendtoaddress", json!([SOMEBODY, 5]));
    let made = node.call("generateblock", json!([SOMEBODY, [elsewhere]]));
    let block = node.call("getblock", json!([made["hash"]]));
    let mined = &block["tx"][1];
    for (txid, rival) in [(&lost, mined), (mined, &lost)] {
        let shown = node.ask("", "gettransaction", json!([txid]));
        assert_eq!(shown["walletconflicts"], json!([rival]));
    }
}

/// The foreign input is double-spent in a block that involves no wallet address. The wallet's own
/// input must not stay reserved.
#[test]
fn w06_a_joint_payment_frees_its_coin_when_the_other_is_spent() {
    let node = Node::new();
    node.ask("", "importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let blocks = node.chain.extend(2);
    let funding = pay(1, &[coinbase_coin(&blocks[0])], &[(5, 49 * COIN)]);
    let ours = OutPoint {
        txid: funding.txid(),
        vout: 0,
    };
    let funded = node.chain.block_on(blocks[1].hash(), vec![funding], 0);
    node.chain.submit(&funded).expect("a valid block");
    let theirs = coinbase_coin(&blocks[1]);
    let mut joint = pay(5, &[ours, theirs], &[(2, 98 * COIN)]);
    sign_input(&mut joint, 1, &key(1));
    let raw = hex::encode(joint.to_bytes());
    let txid = node.call("sendrawtransaction", json!([raw, 0]));
    let balance = || node.ask("", "getbalance", json!([])).to_string();
    assert_eq!(balance(), "0.00000000");

    let rival = pay(1, &[theirs], &[(3, 49 * COIN)]);
    let block = node.chain.block_on(funded.hash(), vec![rival], 0);
    node.chain.submit(&block).expect("a valid block");
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    node.context.wallet.follow(&node.context, true);
    assert_eq!(balance(), "49.00000000");
    node.ask("", "rescanblockchain", json!([]));
    let shown = node.ask("", "gettransaction", json!([txid]));
    assert_eq!(shown["confirmations"], json!(-1));
    node.call("invalidateblock", json!([block.hash().to_string()]));
    assert_eq!(balance(), "0.00000000", "the transaction is pending again");
}

/// A full rescan would replace the first-seen time with the block time, which this test detects.
#[test]
fn w06_a_book_that_missed_events_goes_on_from_where_it_was() {
    let node = Node::new();
    node.ask("", "importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let first = node.chain.extend(2);
    let payment = pay(1, &[coinbase_coin(&first[0])], &[(5, 49 * COIN)]);
    let txid = node.call(
        "sendrawtransaction",
        json!([hex::encode(payment.to_bytes()), 0]),
    );
    let waiting = node.ask("", "gettransaction", json!([txid]));
    let later = 5_000 + node.chain.clock.fetch_add(5_000, Ordering::Relaxed);
    let block = node
        .chain
        .block_with(first[1].hash(), vec![payment], 7, |block| {
            block.header.time = u32::try_from(later).expect("before 2106");
        });
    node.chain.submit(&block).expect("a valid block");
    node.bury_events();
    let mined = node.ask("", "gettransaction", json!([txid]));
    assert_eq!(
        (&mined["confirmations"], &mined["blocktime"]),
        (&json!(1), &json!(later))
    );
    assert_eq!(mined["timereceived"], waiting["timereceived"]);
}

/// Two branches alternate as the active chain while the wallet misses most events:
///
/// ```text
/// 0 ─ 1 ─ 2 ─ 3      all pay the wallet
///      └─ 2' ─ 3'    pay another address
/// ```
#[test]
fn w06_a_book_reads_on_while_the_chain_goes_to_and_fro() {
    let node = Node::new();
    node.rich("", 3);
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
        let judged = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..100 {
                node.bury_events();
                let found = node.ask("", "getbalances", json!([]));
                let sum = ["trusted", "immature"].map(|name| found["mine"][name].as_f64());
                let sum = sum.into_iter().flatten().sum::<f64>();
                let last = &found["lastprocessedblock"]["hash"];
                let expected = if *last == json!(tip) { 150.0 } else { 50.0 };
                assert!((sum - expected).abs() < 1e-9, "{found}");
            }
        }));
        stop.store(true, Ordering::Relaxed);
        storm.join().expect("no panic");
        judged.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    let followed = node.ask("", "getbalances", json!([]));
    node.ask("", "rescanblockchain", json!([]));
    assert_eq!(node.ask("", "getbalances", json!([])), followed);
}

/// A transaction signed by the wallet and broadcast as raw belongs to the wallet. Peers may still
/// have it after eviction, so its inputs must stay reserved.
#[test]
fn w04_the_coins_of_a_raw_payment_stay_reserved_when_it_is_dropped() {
    let node = Node::new();
    node.rich("", 3);
    let raw = node.unsent(80);
    let txid = node.call("sendrawtransaction", json!([raw]));
    node.ask("", "getbalance", json!([]));
    assert_eq!(node.noted(), std::slice::from_ref(&txid));
    node.empty_mempool();
    assert_eq!(node.refusal("", "sendtoaddress", json!([SOMEBODY, 80])), -6);
    let shown = node.ask("", "gettransaction", json!([txid]));
    assert_eq!(shown["confirmations"], json!(0));

    node.context.wallet.follow(&node.context, true);
    let waiting = node.call("getrawmempool", json!([]));
    assert_eq!(waiting, json!([txid]), "the transaction was rebroadcast");
    node.empty_mempool();
    node.ask("", "abandontransaction", json!([txid]));
    node.context.wallet.follow(&node.context, true);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    node.ask("", "sendtoaddress", json!([SOMEBODY, 80]));
}

#[test]
fn w04_what_cannot_be_noted_is_not_sent_and_what_is_refused_is_not_noted() {
    let node = Node::new();
    node.rich("", 3);
    // A directory at the temporary file's path makes the write fail, even for root.
    let obstacle = unfinished(&node.folder.path().join("wallet.json.sent"));
    std::fs::create_dir(&obstacle).expect("a writable folder");
    assert_eq!(node.refusal("", "sendtoaddress", json!([SOMEBODY, 1])), -4);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    std::fs::remove_dir(&obstacle).expect("it is empty");

    // The mempool accepts a chain of at most 25 transactions.
    let mut noted = Vec::new();
    let mut coin = node.ask("", "listunspent", json!([]))[0].clone();
    loop {
        let inputs = json!([{ "txid": coin["txid"], "vout": coin["vout"] }]);
        let options = json!({ "inputs": inputs, "add_inputs": false, "change_position": 1 });
        let to = json!([{ SOMEBODY: 1 }]);
        let params = json!([to, null, null, null, options]);
        if noted.len() == 25 {
            assert_eq!(node.refusal("", "send", params), -4);
            break;
        }
        let txid = node.ask("", "send", params)["txid"].clone();
        coin = json!({ "txid": txid, "vout": 1 });
        noted.push(txid);
    }
    assert_eq!(node.noted(), noted);
    let free = node.ask("", "listunspent", json!([0]));
    let free = free.as_array().expect("a list");
    assert!(free.iter().any(|one| one["txid"] == coin["txid"]));
}

/// The smallest sufficient coin is always the change at the end of the longest unconfirmed chain.
/// Each of the three coins supports a chain of 25.
#[test]
fn change_that_too_many_payments_depend_on_is_left_for_other_change() {
    let node = Node::new();
    node.rich("", 3);
    let pays = |amount: f64| json!([SOMEBODY, amount]);
    for _ in 0..75 {
        node.ask("", "sendtoaddress", pays(0.1));
    }
    assert_eq!(node.refusal("", "sendtoaddress", pays(0.1)), -6);
    node.call("generatetoaddress", json!([1, SOMEBODY]));
    node.ask("", "sendtoaddress", pays(0.1));
}

/// An evicted transaction whose input has since been respent must not be rebroadcast, as it would
/// replace the newer one.
#[test]
fn w04_an_old_payment_does_not_come_back_over_a_newer_one() {
    let node = Node::new();
    let mine = node.rich("", 1);
    let mine = mine.as_str().expect("an address");
    let wish = json!({ "address": SOMEBODY, "amount": 20, "fee_rate": 10 });
    let old = node.ask("", "sendtoaddress", wish);
    node.empty_mempool();
    let old = node.ask("", "gettransaction", json!([old, null, true]));
    let spent = &old["decoded"]["vin"][0];
    let inputs = json!([{ "txid": spent["txid"], "vout": spent["vout"] }]);
    let raw = node.call("createrawtransaction", json!([inputs, { mine: 50 }]));
    let signed = node.ask("", "signrawtransactionwithwallet", json!([raw]));
    let new = node.call("sendrawtransaction", json!([signed["hex"]]));
    for _ in 0..2 {
        node.context.wallet.follow(&node.context, true);
        assert_eq!(node.call("getrawmempool", json!([])), json!([new]));
        // In the second round both transactions have been evicted.
        node.empty_mempool();
    }
}

/// If every unsent transaction used a new change address, 20 of them would push real change beyond
/// the gap limit of a restored wallet.
#[test]
fn w07_the_phrase_finds_change_however_many_payments_were_not_sent() {
    let node = Node::new();
    node.rich("", 3);
    for _ in 0..25 {
        node.unsent(1);
    }
    node.ask("", "sendtoaddress", json!([SOMEBODY, 1]));
    node.call("generatetoaddress", json!([1, SOMEBODY]));
    let wallet = Wallet::open(node.folder.path().join("wallet.json")).expect("it is whole");
    let phrase = wallet.recovery_phrase().expect("it has no passphrase");
    let place = node.folder.path().join("wallets").join("again.json");
    let mut restored = Wallet::restore(place, &phrase, None).expect("a writable folder");
    restored.new_address(1).expect("a writable folder");
    node.call("loadwallet", json!(["again"]));
    let balance = |wallet| node.ask(wallet, "getbalance", json!([])).to_string();
    assert_eq!(balance("again"), "149.00000000");
    assert_eq!(balance(""), "149.00000000");
}

/// After the journal is lost, address discovery must check the mempool as well as the chain.
#[test]
fn w07_change_that_waits_is_found_without_the_log() {
    let node = Node::new();
    node.rich("", 1);
    let folder = node.folder.path().join("wallets");
    let mut large = Wallet::create(folder.join("large.json"), None).expect("a writable folder");
    // No receiving address is used, and 2,000 change addresses are. The journal then holds up to 31
    // new ones.
    let mut asked = 0;
    let found = large.discover(1, |_| {
        asked += 1;
        (21..=2_020).contains(&asked)
    });
    assert_eq!(found.expect("a writable folder"), 2_000);
    let new: Vec<_> = (0..30)
        .map(|_| large.new_change_address(1).expect("noted"))
        .collect();
    std::fs::remove_file(folder.join("large.json.sent")).expect("it was there");
    node.ask(
        "",
        "sendtoaddress",
        json!([node.context.address(new[29]), 1]),
    );
    node.call("loadwallet", json!(["large"]));
    let sums = node.ask("large", "getbalances", json!([]));
    assert_eq!(sums["mine"]["untrusted_pending"].to_string(), "1.00000000");
}

/// A restored wallet has no account for a network until an address is requested. That first address
/// must be checked for history too.
#[test]
fn w07_the_phrase_finds_what_its_first_address_was_paid() {
    let node = Node::new();
    node.rich("", 3);
    let wallet = Wallet::open(node.folder.path().join("wallet.json")).expect("it is whole");
    let phrase = wallet.recovery_phrase().expect("it has no passphrase");
    let place = node.folder.path().join("wallets").join("again.json");
    Wallet::restore(place, &phrase, None).expect("a writable folder");
    node.call("loadwallet", json!(["again"]));
    let balance = || node.ask("again", "getbalance", json!([])).to_string();
    assert_eq!(balance(), "0.00000000");
    node.ask("again", "getnewaddress", json!([]));
    assert_eq!(balance(), "150.00000000");
}

/// 690 small confirmed coins would cover the amount but exceed the size limit, so the wallet must
/// fall back to its unconfirmed change.
#[test]
fn unconfirmed_change_pays_where_too_many_coins_would_have_to() {
    let node = Node::new();
    node.ask("", "importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let blocks = node.chain.extend(2);
    let mut outputs = vec![(5, COIN / 100); 700];
    outputs.push((2, 43 * COIN));
    let small = pay(1, &[coinbase_coin(&blocks[0])], &outputs);
    let block = node.chain.block_on(blocks[1].hash(), vec![small], 0);
    node.chain.submit(&block).expect("a valid block");
    let mine = node.rich("", 1);
    node.ask("", "sendtoaddress", json!([mine, 20]));
    let made = node.ask("", "sendtoaddress", json!([SOMEBODY, 6.9]));
    let spent = node.call("getrawtransaction", json!([made, 1]));
    assert_eq!(spent["vin"].as_array().map(Vec::len), Some(1));
}

/// Revealing addresses beyond an imported range must not trigger a full rescan, which would replace
/// first-seen times with block times.
#[test]
fn a_new_address_of_an_imported_range_is_no_reason_to_read_anew() {
    let node = Node::new();
    node.rich("", 2);
    node.call("createwallet", json!(["watch", true]));
    let listed = node.ask("", "listdescriptors", json!([]));
    let listed = listed["descriptors"].as_array().expect("a list");
    let mut texts = listed.iter().map(|one| &one["desc"]);
    let desc = texts.find(|text| text.to_string().contains("/0/*"));
    let import = json!({ "desc": desc, "timestamp": "now", "active": true, "range": [5, 6] });
    node.ask("watch", "importdescriptors", json!([[import]]));
    for _ in 0..3 {
        node.ask("watch", "getnewaddress", json!([]));
    }
    let address = node.ask("watch", "getnewaddress", json!([]));
    let txid = node.ask("", "sendtoaddress", json!([address, 1]));
    let shown = || node.ask("watch", "gettransaction", json!([txid]));
    let seen = shown()["timereceived"].clone();
    node.chain.clock.fetch_add(5_000, Ordering::Relaxed);
    node.call("generatetoaddress", json!([1, SOMEBODY]));
    for _ in 0..3 {
        node.ask("watch", "getnewaddress", json!([]));
        let mined = shown();
        assert_ne!(mined["blocktime"], seen);
        assert_eq!(mined["timereceived"], seen);
    }
    let paid = node.ask("watch", "getnewaddress", json!([]));
    node.ask("", "sendtoaddress", json!([paid, 2]));
    let pending = node.ask("watch", "getreceivedbyaddress", json!([paid, 0]));
    assert_eq!(pending.to_string(), "2.00000000");
}

#[test]
fn wallets_follow_while_nobody_asks_them() {
    let node = Node::new();
    node.rich("", 3);
    let raw = node.unsent(80);
    let following = node.runtime.spawn(follow_wallets(
        Arc::clone(&node.context),
        node.stop.child_token(),
    ));
    let txid = node.call("sendrawtransaction", json!([raw]));
    let start = Instant::now();
    while node.noted() != [txid.clone()] {
        assert!(start.elapsed() < Duration::from_secs(60), "the transaction was not recorded");
        std::thread::sleep(Duration::from_millis(10));
    }
    node.stop.cancel();
    let ended = node.runtime.block_on(following);
    ended.expect("no panic").expect("no panic");
}
